//! Access keys of S3 clients, and their grants.
//!
//! Secrets are stored sealed, so a copy of the metadata contains no usable key.

use std::collections::BTreeMap;

use proto::limits::{ACCESS_KEY_BYTES_MAX, GRANTS_MAX, KEY_BYTES_MAX, KEY_USES_MAX};
use proto::network::Network;
use proto::{BucketName, ErrorCode, Failure, InvalidInput, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::TenantLayer;

/// Longest description of a key.
const DESCRIPTION_BYTES_MAX: usize = 255;
/// Longest sealed secret.
pub(crate) const SECRET_BYTES_MAX: usize = 512;

impl TenantLayer {
    /// All access keys, by id.
    pub(crate) fn access_key_rows(&self) -> &BTreeMap<String, wire::AccessKey> {
        &self.access_keys
    }

    /// The tenant of an access key that exists.
    pub fn tenant_of_key(&self, id: &str) -> Option<&str> {
        self.access_keys.get(id).map(|key| key.tenant.as_str())
    }

    pub(crate) fn add_access_key(&mut self, tx: &mut Tx<'_>, add: wire::AddAccessKey) -> Result<Outcome> {
        let key = add.key.ok_or_else(|| invalid("the request has no access key"))?;
        check(&key)?;
        self.tenant(&key.tenant)?;
        if self.access_keys.contains_key(&key.id) {
            let sentence = format!("there is an access key {} already: take another id", key.id);
            return Err(refuse(ErrorCode::AlreadyExists, sentence));
        }
        self.check_sealed(&key.sealed_secret)?;
        self.adopt_sealing_key(tx, &key.sealed_secret);
        let key = wire::AccessKey { created_ms: tx.now.as_millis(), ..key.into_new() };
        self.put_access_key(tx, key);
        Ok(Outcome::Done(true))
    }

    pub(crate) fn put_access_key(&mut self, tx: &mut Tx<'_>, key: wire::AccessKey) {
        tx.put(t::ACCESS_KEYS, t::access_key(&key.id), &key);
        self.access_keys.insert(key.id.clone(), key);
    }

    pub(crate) fn delete_access_key(
        &mut self,
        tx: &mut Tx<'_>,
        delete: wire::DeleteAccessKey,
    ) -> Result<Outcome> {
        self.access_key(&delete.id)?;
        self.forget_access_key(tx, &delete.id);
        Ok(Outcome::Done(true))
    }

    /// Removes the access keys of a tenant that is deleted.
    pub(crate) fn forget_access_keys(&mut self, tx: &mut Tx<'_>, tenant: &str) {
        let own = self.access_keys.values().filter(|key| key.tenant == tenant);
        for id in own.map(|key| key.id.clone()).collect::<Vec<_>>() {
            self.forget_access_key(tx, &id);
        }
    }

    fn forget_access_key(&mut self, tx: &mut Tx<'_>, id: &str) {
        tx.delete(t::ACCESS_KEYS, t::access_key(id));
        self.access_keys.remove(id);
    }

    /// Changes a key, if it exists.
    pub(crate) fn change_access_key(
        &mut self,
        tx: &mut Tx<'_>,
        id: &str,
        change: impl FnOnce(&mut wire::AccessKey),
    ) {
        if let Some(key) = self.access_keys.get_mut(id) {
            change(key);
            tx.put(t::ACCESS_KEYS, t::access_key(id), key);
        }
    }

    /// Keeps the latest use of each key. Reports may come twice, or out of order.
    pub(crate) fn record_key_uses(&mut self, tx: &mut Tx<'_>, note: wire::NoteKeyUse) -> Result<Outcome> {
        let is_address = |address: &str| address.is_empty() || address.parse::<std::net::IpAddr>().is_ok();
        if note.uses.len() > KEY_USES_MAX || !note.uses.iter().all(|used| is_address(&used.address)) {
            return Err(invalid(format!(
                "the report has more than {KEY_USES_MAX} keys, or an invalid address"
            )));
        }
        let now_ms = tx.now.as_millis();
        for wire::KeyUse { id, time_ms, address } in note.uses {
            let time_ms = if time_ms == 0 { now_ms } else { time_ms.min(now_ms) };
            self.change_access_key(tx, &id, |key| {
                if key.last_use.as_ref().is_none_or(|last| last.time_ms <= time_ms || last.time_ms > now_ms) {
                    key.last_use = Some(wire::KeyUse { id: String::new(), time_ms, address });
                }
            });
        }
        Ok(Outcome::Done(true))
    }

    pub(crate) fn access_key(&self, id: &str) -> Result<&wire::AccessKey> {
        let missing = || refuse(ErrorCode::NoSuchAccessKey, format!("there is no access key {id}"));
        self.access_keys.get(id).ok_or_else(missing)
    }
}

pub(crate) fn check_not_suspended(key: &wire::AccessKey) -> Result<(), Failure> {
    if key.suspended_ms == 0 {
        return Ok(());
    }
    let since = Timestamp::from_millis(key.suspended_ms);
    Err(Failure::new(
        ErrorCode::Locked,
        format!("access key {} is suspended since {since}: ask an operator", key.id),
    ))
}

pub(crate) fn check(key: &wire::AccessKey) -> Result<(), InvalidInput> {
    let wrong = |problem: &str| Err(InvalidInput::new(format!("access key {:?}: {problem}", key.id)));
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if key.id.is_empty() || key.id.len() > ACCESS_KEY_BYTES_MAX || !key.id.chars().all(allowed) {
        return wrong(&format!("an id has 1 to {ACCESS_KEY_BYTES_MAX} of A-Z a-z 0-9 - _ ."));
    }
    if key.description.len() > DESCRIPTION_BYTES_MAX || key.description.chars().any(char::is_control) {
        return wrong(&format!(
            "its description has more than {DESCRIPTION_BYTES_MAX} bytes, or a control character"
        ));
    }
    if key.sealed_secret.is_empty() || key.sealed_secret.len() > SECRET_BYTES_MAX {
        return wrong(&format!("its sealed secret has {} bytes", key.sealed_secret.len()));
    }
    if key.grants.is_empty() || key.grants.len() > GRANTS_MAX {
        return wrong(&format!("it has {} grants, expected 1 to {GRANTS_MAX}", key.grants.len()));
    }
    let networks = Network::of_key(key.networks.iter().map(String::as_str))?;
    if !networks.iter().map(ToString::to_string).eq(key.networks.iter().cloned()) {
        return wrong("its networks are not written in their shortest form, or one appears twice");
    }
    // A secret of format 1 opens with any networks.
    if !networks.is_empty() && proto::keys::sealed_by(&key.sealed_secret) == 0 {
        return wrong(
            "a sealing key of 0.2 cannot seal networks: first type `clusterctl s3 sealing-key rotate`",
        );
    }
    for grant in &key.grants {
        if !grant.bucket.is_empty() {
            grant.bucket.parse::<BucketName>()?;
        }
        let is_right =
            |right: &i32| wire::Right::try_from(*right).is_ok_and(|r| r != wire::Right::Unspecified);
        if grant.prefix.len() > KEY_BYTES_MAX || grant.rights.is_empty() || !grant.rights.iter().all(is_right)
        {
            return wrong("one of its grants has no rights, unknown ones, or too long a prefix");
        }
    }
    Ok(())
}

/// One access key with the rate limit of its tenant, for a gateway.
///
/// # Errors
///
/// `NoSuchAccessKey`; `Locked` for a suspended key.
pub fn get(state: &TenantLayer, get: &wire::GetAccessKey) -> Result<wire::GetAccessKeyReply> {
    let key = state.access_key(&get.id)?;
    check_not_suspended(key)?;
    let rate_limit = state.tenants.get(&key.tenant).and_then(|tenant| tenant.rate_limit);
    Ok(wire::GetAccessKeyReply { key: Some(wire::AccessKey { rate_limit, ..key.clone().into_new() }) })
}

/// The access keys of a tenant or of all, without their secrets.
///
/// # Errors
///
/// `NoSuchTenant`.
pub fn list(state: &TenantLayer, list: &wire::ListAccessKeys) -> Result<wire::ListAccessKeysReply> {
    if !list.tenant.is_empty() {
        state.tenant(&list.tenant)?;
    }
    let asked = state.access_keys.values().filter(|key| list.tenant.is_empty() || key.tenant == list.tenant);
    let without_secret =
        |key: &wire::AccessKey| wire::AccessKey { sealed_secret: bytes::Bytes::new(), ..key.clone() };
    Ok(wire::ListAccessKeysReply { keys: asked.map(without_secret).collect() })
}
