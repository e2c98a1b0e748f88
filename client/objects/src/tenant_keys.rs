//! The keys of the service's tenant.
//!
//! A gateway delivers them once. After that, the service only asks the leader whether they still exist, so it goes on while no gateway
//! runs, and stops using an erased key as soon as gateways do.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Lock, Monotonic};
use keys::cipher::Cipher;
use keys::delivery::KeyOrder;
use keys::{KeyId, TenantKeychain};
use proto::limits::KEY_REPORT_LIFE_MS;
use proto::{ErrorCode, Failure, ObjectKey, TenantName, wire};

use crate::error::{Error, passing};
use crate::service::{Bucket, Holder};

/// Keys are used for this time after the leader was asked for their ids. This bounds the delay of an erasure.
const CHECKED_FOR: Duration = Duration::from_secs(10);
/// The pause between two questions for a gateway's answer.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// A leader that has heard of no gateway for this time has none.
const NO_GATEWAY_AFTER: Duration = Duration::from_millis(KEY_REPORT_LIFE_MS);

#[derive(Default)]
pub(crate) struct TenantKeys {
    held: Lock<Option<Held>>,
    /// Many calls that need a key send one request.
    asking: tokio::sync::Mutex<()>,
    /// Since then, no reply of a leader has named a gateway.
    without_gateway_since: Lock<Option<Monotonic>>,
}

impl TenantKeys {
    /// Returns the time since which the leaders have had no gateway.
    fn note_gateway(&self, has_gateway: bool, now: Monotonic) -> Option<Monotonic> {
        let mut since = self.without_gateway_since.lock();
        *since = if has_gateway { None } else { since.or(Some(now)) };
        *since
    }
}

#[derive(Clone)]
struct Held {
    keychain: Arc<TenantKeychain>,
    /// The key for new objects, which the keychain may lack.
    newest: Option<KeyId>,
    /// `None` if the cluster has refused one of the keys since.
    checked_at: Option<Monotonic>,
}

/// The key that a call needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Newest,
    Key(KeyId),
}

impl Held {
    fn new(keychain: &TenantKeychain, tenant: &TenantName, ids: &[u64], checked_at: Monotonic) -> Self {
        let keychain = Arc::new(keychain.with_only(tenant.as_str(), ids));
        Self { keychain, newest: ids.last().copied().map(KeyId), checked_at: Some(checked_at) }
    }

    fn serves(&self, tenant: &TenantName, need: Need) -> bool {
        let id = match need {
            Need::Newest => self.newest,
            Need::Key(id) => Some(id),
        };
        id.is_some_and(|id| self.keychain.has_open_key(tenant.as_str(), id))
    }
}

impl<E: Env> Bucket<E> {
    /// Makes the key of a new object, and its sealed form.
    pub(crate) async fn new_cipher(&self, timeout: Duration) -> Result<(Cipher, wire::Encryption), Error> {
        let tenant = self.client.tenant().as_str();
        if self.shared.holder != Holder::Service {
            return Err(Error::NoKey(format!(
                "bucket {} encrypts, and only a service of its tenant gets the key: use a certificate from \
                 `cadoled ca issue --role tenant --id {tenant}`",
                self.client.name()
            )));
        }
        let keychain = self.keychain(Need::Newest, timeout).await?;
        let encryption = keychain.new_object_key(self.client.env().rng(), tenant, None).map_err(no_key)?;
        Ok((keychain.open(tenant, &encryption).map_err(no_key)?, encryption))
    }

    /// Opens the key of the object or the upload under `key`.
    pub(crate) async fn cipher_of(
        &self,
        key: &ObjectKey,
        encryption: &wire::Encryption,
        timeout: Duration,
    ) -> Result<Cipher, Error> {
        // The first format needs the sealing key, and SSE-C the key of an S3 client.
        let id = match encryption.tenant_key() {
            Some(id) if !encryption.is_customers && self.shared.holder == Holder::Service => KeyId(id),
            _ => return Err(Error::Foreign(key.clone())),
        };
        let keychain = match self.keychain(Need::Key(id), timeout).await {
            Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => {
                return Err(Error::Foreign(key.clone()));
            }
            keychain => keychain?,
        };
        keychain.open(self.client.tenant().as_str(), encryption).map_err(no_key)
    }

    /// Makes the next call ask which keys exist, if this error says that the cluster has others.
    pub(crate) fn note_key_refusal(&self, error: &Error) {
        if matches!(error.code(), Some(ErrorCode::StaleKey | ErrorCode::KeyErased))
            && let Some(held) = &mut *self.shared.keys.held.lock()
        {
            held.checked_at = None;
        }
    }

    async fn keychain(&self, need: Need, timeout: Duration) -> Result<Arc<TenantKeychain>, Error> {
        if let Some(keychain) = self.checked_keychain(need) {
            return Ok(keychain);
        }
        let clock = self.client.env().clock();
        let deadline = clock.now().after(timeout);
        let Ok(_alone) = clock.timeout(timeout, self.shared.keys.asking.lock()).await else {
            return Err(not_in_time(timeout));
        };
        match self.checked_keychain(need) {
            Some(keychain) => Ok(keychain),
            // Few calls get here, so the others need no room for this future.
            None => Box::pin(self.renew_keychain(need, deadline, timeout)).await,
        }
    }

    fn checked_keychain(&self, need: Need) -> Option<Arc<TenantKeychain>> {
        let held = self.shared.keys.held.lock().clone()?;
        let is_checked = self.client.env().clock().now().since(held.checked_at?) < CHECKED_FOR;
        if is_checked && held.serves(self.client.tenant(), need) { Some(held.keychain) } else { None }
    }

    /// Checks the keys that the service has, and gets the needed one if that is missing.
    async fn renew_keychain(
        &self,
        need: Need,
        deadline: Monotonic,
        timeout: Duration,
    ) -> Result<Arc<TenantKeychain>, Error> {
        let cluster = &self.shared.cluster;
        let tenant = self.client.tenant();
        let clock = self.client.env().clock();
        let began = clock.now();
        let mut order: Option<KeyOrder> = None;
        loop {
            let asked_at = clock.now();
            let request = order.as_ref().map(|order| order.request().clone());
            let fetch = wire::FetchKeys { tenant: tenant.to_string(), request };
            // The error of a call names its own time limit, which should not be a few milliseconds.
            let reply = cluster.ask_within(fetch, deadline.since(asked_at).max(timeout / 4)).await?;

            let without_gateway_since = self.shared.keys.note_gateway(reply.has_gateway, asked_at);

            let delivered = match (&order, &reply.answer) {
                (Some(order), Some(answer)) => Some(Arc::new(order.open(cluster, answer).map_err(no_key)?)),
                _ => None,
            };
            let known = delivered
                .clone()
                .or_else(|| self.shared.keys.held.lock().as_ref().map(|held| held.keychain.clone()));
            if let Some(keychain) = known {
                let held = Held::new(&keychain, tenant, &reply.keys, asked_at);
                *self.shared.keys.held.lock() = Some(held.clone());
                if held.serves(tenant, need) {
                    return Ok(held.keychain);
                }
            }
            check_existence(tenant, need, &reply, delivered.is_some())?;

            // A new leader has not heard of the gateways yet, so a call waits for them. One with less time relies on the calls before it.
            let is_over = clock.now() >= deadline;
            let since = without_gateway_since.map(|since| if is_over { since } else { since.max(began) });
            if since.is_some_and(|since| asked_at.since(since) >= NO_GATEWAY_AFTER) {
                return Err(no_gateway(tenant, &reply));
            }
            if is_over {
                return Err(not_in_time(timeout));
            }
            if order.is_none() || delivered.is_some() {
                order = Some(KeyOrder::new(cluster, tenant, need == Need::Newest)?);
            } else {
                clock.sleep(POLL_EVERY).await;
            }
        }
    }
}

/// Fails if no further request would bring the key of an object.
fn check_existence(
    tenant: &TenantName,
    need: Need,
    reply: &wire::FetchKeysReply,
    was_answered: bool,
) -> Result<(), Error> {
    let Need::Key(id) = need else { return Ok(()) };
    if reply.erased.contains(&id.0) {
        let text = format!("key {id} of tenant {tenant} was erased, so its objects cannot be read");
        return Err(client::Error::Refused(Failure::new(ErrorCode::KeyErased, text)).into());
    }
    if !reply.keys.contains(&id.0) || was_answered {
        return Err(no_key(format!(
            "key {id} is missing, or no gateway opens it: ask an operator to run `clusterctl s3 sealing-key status`"
        )));
    }
    Ok(())
}

fn no_gateway(tenant: &TenantName, reply: &wire::FetchKeysReply) -> Error {
    if reply.keys.is_empty() && !reply.erased.is_empty() {
        return no_key(format!("all keys of tenant {tenant} were erased: ask an operator"));
    }
    no_key(
        "no S3 gateway of 0.5.0 or later runs, and only a gateway can open it: ask an operator to start one",
    )
}

fn no_key(reason: impl std::fmt::Display) -> Error {
    Error::NoKey(format!("the tenant's encryption key is not available: {reason}"))
}

fn not_in_time(timeout: Duration) -> Error {
    passing(format!("no gateway has delivered the tenant's encryption key within {} ms", timeout.as_millis()))
        .into()
}
