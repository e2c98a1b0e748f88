//! Whether a gateway can serve, for load balancers.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Env, Monotonic};
use keys::{KeyError, KeyId};
use proto::ErrorCode;
use tokio::sync::Mutex;

use crate::access::Gateway;

/// The metadata service has this time to answer. The election of a leader takes less.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// A response is used this long, so that many checks cost the cluster no more than one.
const FRESH_FOR: Duration = Duration::from_secs(1);

/// The gateway's knowledge of its own health.
#[derive(Default)]
pub(crate) struct Health {
    last_probe: Mutex<Option<(Monotonic, Result<(), String>)>>,
    has_unsealed: AtomicBool,
    has_failed_to_unseal: AtomicBool,
    /// The cluster's sealing key if it is no active key of the gateway, or 0.
    missing_key: AtomicU64,
}

impl Health {
    /// Notes whether the sealing key has opened the secret of an access key.
    pub(crate) fn note_unsealing(&self, has_worked: bool) {
        if has_worked { &self.has_unsealed } else { &self.has_failed_to_unseal }
            .store(true, Ordering::Relaxed);
    }

    /// A gateway with new sealing keys gets requests again, so that it can try them.
    pub(crate) fn forget_unsealing(&self) {
        self.has_unsealed.store(false, Ordering::Relaxed);
        self.has_failed_to_unseal.store(false, Ordering::Relaxed);
    }

    pub(crate) fn note_missing_key(&self, id: u64) {
        self.missing_key.store(id, Ordering::Relaxed);
    }
}

impl<E: Env> Gateway<E> {
    /// Checks that the gateway can serve a further client.
    ///
    /// # Errors
    ///
    /// The reason why it cannot.
    pub async fn check_health(&self) -> Result<(), String> {
        let Health { last_probe, has_unsealed, has_failed_to_unseal, missing_key } = self.health();
        if has_failed_to_unseal.load(Ordering::Relaxed) && !has_unsealed.load(Ordering::Relaxed) {
            return Err(
                "the sealing key of this gateway cannot decrypt any access key: give all gateways the same sealing key file"
                    .to_owned(),
            );
        }
        // The cluster's choice of a key alone must not take all gateways out of service.
        if let id @ 1.. = missing_key.load(Ordering::Relaxed)
            && has_failed_to_unseal.load(Ordering::Relaxed)
        {
            return Err(KeyError::MissingSealingKey(KeyId(id)).to_string());
        }
        if !self.resources().has_capacity() {
            return Err("the gateway is at its limit of requests or memory".to_owned());
        }
        let (clock, mut last) = (self.env().clock(), last_probe.lock().await);
        if let Some((_, response)) = last.as_ref().filter(|(time, _)| clock.now().since(*time) < FRESH_FOR) {
            return response.clone();
        }
        // No key has an empty id. The query takes the same path as the first query of any request.
        let response = match clock.timeout(PROBE_TIMEOUT, self.cluster().access_key("")).await {
            Ok(Err(error)) if error.code() != Some(ErrorCode::NoSuchAccessKey) => {
                Err(format!("the metadata service refuses the gateway: {error}"))
            }
            Ok(_) => Ok(()),
            Err(_) => Err("the metadata service is not responding".to_owned()),
        };
        last.insert((clock.now(), response)).1.clone()
    }
}
