//! The changes that operators sign. `table.rs` has one row for each.
//!
//! Both operators read a text that is made from the signed bytes, and that names every field with an effect. The audit
//! contains the same text, so it changes only with a new level.

mod table;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::limits::{APPROVAL_MS, NULL_VERSION};
use crate::text::quoted;
use crate::time::Period;
use crate::wire::change_request::Change;
use crate::wire::command::Action;
use crate::wire::{AccessKey, BeginTask, ChangeRequest, SetBucketLock, SetLock, SignedChange, TaskKind};
use crate::{CommandId, InvalidInput, Timestamp};

impl ChangeRequest {
    /// Reads the bytes that are signed.
    ///
    /// # Errors
    ///
    /// When the bytes contain anything that this version would not show.
    pub fn parse(bytes: &[u8]) -> Result<(CommandId, Change), InvalidInput> {
        match Self::decode(bytes).ok().filter(|request| request.encode_to_vec() == bytes) {
            Some(Self { id, change: Some(change) }) if change.is_shown() => {
                Ok((CommandId::from_wire(&id)?, change))
            }
            _ => {
                Err(InvalidInput::new("the request has a change that this version does not know: upgrade it"))
            }
        }
    }

    /// The last moment at which the request with this id can be approved.
    pub fn lapses(id: CommandId) -> Timestamp {
        id.made().after(Duration::from_millis(APPROVAL_MS))
    }
}

/// The command that deletes a tenant or a bucket with all its objects.
fn deletion(kind: TaskKind, tenant: String, bucket: String, command_id: Bytes) -> Action {
    Action::BeginTask(BeginTask { kind: kind.into(), tenant, bucket, command_id, ..Default::default() })
}

impl SignedChange {
    /// Whether the change was carried out.
    pub fn is_done(&self) -> bool {
        self.done_index != 0
    }

    /// The operators who have signed, in their order.
    pub fn signers(&self) -> Vec<&str> {
        self.signatures
            .iter()
            .filter_map(|signature| Some(signature.holder.as_ref()?.identity.as_str()))
            .collect()
    }
}

impl fmt::Display for SetBucketLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, bucket, command_id: _, default_retention, longest_retention_ms } = self;
        write!(f, "bucket {}", path(tenant, bucket))?;
        default_retention.iter().try_for_each(|default| write!(f, ", default retention {default}"))?;
        match longest_retention_ms {
            None => Ok(()),
            Some(0) => f.write_str(", longest retention as for the cluster"),
            Some(ms) => write!(f, ", longest retention {}", Period(*ms)),
        }
    }
}

impl fmt::Display for SetLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, bucket, key, version, command_id: _, retention, hold, bypass } = self;
        write!(f, "{} in {}", quoted(key), path(tenant, bucket))?;
        match *version {
            0 => f.write_str(", latest version")?,
            NULL_VERSION => f.write_str(", version null")?,
            version => write!(f, ", version {version}")?,
        }
        retention.iter().try_for_each(|retention| write!(f, ", retention {retention}"))?;
        hold.iter().try_for_each(|hold| write!(f, ", legal hold {}", if *hold { "on" } else { "off" }))?;
        f.write_str(if *bypass { ", with bypass" } else { "" })
    }
}

impl AccessKey {
    /// Removes the fields that are no part of a new key. Servers of level 2 do not know them.
    #[must_use]
    pub fn into_new(self) -> Self {
        Self {
            rate_limit: None,
            limit: None,
            losses: Vec::new(),
            suspended_ms: 0,
            last_use: None,
            read_bytes_max: 0,
            reads: Vec::new(),
            ..self
        }
    }

    /// The level that knows all rights of the key, and its networks.
    pub fn level_of_rights(&self) -> crate::Level {
        if !self.networks.is_empty() {
            return crate::Level::TRAFFIC;
        }
        let mut rights = self.grants.iter().flat_map(crate::wire::Grant::rights);
        let is_newer = rights.any(|right| right == crate::wire::Right::DeleteVersions);
        if is_newer { crate::Level::SELF_SERVICE } else { crate::Level::S3 }
    }

    /// The level of the command that adds the key.
    pub(crate) fn level(&self) -> crate::Level {
        self.level_of_rights().max(self.rate_limit.map_or(crate::Level::S3, |_| crate::Level::TENANT_LIMITS))
    }
}

/// The text leaves out the secret.
impl fmt::Display for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            id,
            tenant,
            description,
            sealed_secret: _,
            grants,
            created_ms: _,
            expires_ms,
            rate_limit: _,
            limit: _,
            losses: _,
            suspended_ms: _,
            last_use: _,
            networks,
            read_bytes_max: _,
            reads: _,
        } = self;
        write!(f, "access key {} ({}) of tenant {}", quoted(id), quoted(description), quoted(tenant))?;
        if *expires_ms != 0 {
            write!(f, " until {}", Timestamp::from_millis(*expires_ms))?;
        }
        for grant in grants {
            f.write_str(";")?;
            for right in grant.rights() {
                write!(f, " {}", right.as_str_name().trim_start_matches("RIGHT_").to_ascii_lowercase())?;
            }
            let bucket =
                if grant.bucket.is_empty() { "all buckets".to_owned() } else { quoted(&grant.bucket) };
            write!(f, " in {bucket} under {}", quoted(&grant.prefix))?;
        }
        if !networks.is_empty() {
            write!(f, "; only from {}", quoted(networks.join(", ")))?;
        }
        Ok(())
    }
}

pub(crate) fn path(tenant: &str, bucket: &str) -> String {
    quoted(format!("{tenant}/{bucket}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Released servers refuse a change that they do not know. This pins the level of each field number that they know.
    #[test]
    fn changes_need_the_level_that_introduced_them() {
        for change in Change::all() {
            let mut bytes = Vec::new();
            change.encode(&mut bytes);
            let (number, _) = prost::encoding::decode_key(&mut &bytes[..]).unwrap();
            match number {
                10..=22 => assert_eq!(change.level().number(), 2, "{change:?}"),
                23..=25 | 30..=38 => assert_eq!(change.level().number(), 3, "{change:?}"),
                _ => assert!(change.level().number() > 3, "{change:?}"),
            }
        }
    }

    /// A request cannot hide anything from its second signer: neither in a name, nor in bytes that decoding would drop.
    #[test]
    fn nothing_is_hidden() {
        let key = "é\", legal hold on\r\u{202e}".into();
        let set =
            SetLock { tenant: "t".into(), bucket: "b".into(), key, hold: Some(false), ..Default::default() };
        let bytes =
            ChangeRequest { id: CommandId(7).to_wire(), change: Some(Change::SetLock(set)) }.encode_to_vec();
        let text = ChangeRequest::parse(&bytes).unwrap().1.to_string();
        assert_eq!(
            text,
            r#"set the lock of "é\", legal hold on\r\u{202e}" in "t/b", latest version, legal hold off"#
        );
        let earlier_change =
            ChangeRequest { change: Some(Change::GraceMs(0)), ..Default::default() }.encode_to_vec();
        for hidden in [earlier_change, vec![0xf8, 0x07, 1]] {
            assert!(ChangeRequest::parse(&[hidden, bytes.clone()].concat()).is_err());
        }
        let key = AccessKey { rate_limit: Some(Default::default()), ..Default::default() };
        let limited = ChangeRequest { id: CommandId(7).to_wire(), change: Some(Change::AddAccessKey(key)) };
        assert!(ChangeRequest::parse(&limited.encode_to_vec()).is_err());
    }
}
