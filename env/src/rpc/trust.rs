//! The certificates that no longer count, although they are genuine.

use std::collections::BTreeSet;

use proto::limits::REVOKED_MAX;
use proto::{ErrorCode, Failure, Identity, Serial, wire};

use crate::Lock;

/// The revoked certificates and the removed metadata servers, as far as this process knows them.
#[derive(Debug, Default)]
pub struct Trust {
    revoked: Lock<BTreeSet<Serial>>,
    former_members: Lock<Vec<u64>>,
}

impl Trust {
    /// Learns from a metadata server's answer. An older answer takes no revocation back.
    pub fn learn(&self, info: &wire::ClusterInfoReply) {
        self.former_members.lock().clone_from(&info.former_members);
        let mut revoked = self.revoked.lock();
        if revoked.len() < REVOKED_MAX {
            revoked.extend(info.revoked.iter().take(REVOKED_MAX).map(|serial| Serial::new(serial)));
        }
    }

    pub(super) fn is_revoked(&self, serial: &Serial) -> bool {
        self.revoked.lock().contains(serial)
    }

    /// Checks the certificate of a peer that sends a request.
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the reason.
    pub fn check(&self, peer: &Identity, serial: &Serial) -> Result<(), Failure> {
        let text = match peer {
            _ if self.is_revoked(serial) => {
                format!("certificate {serial} of {peer} is revoked: ask an operator for a new one")
            }
            Identity::Meta(id) if self.former_members.lock().contains(&id.0) => {
                format!("{peer} was removed from the cluster: stop it")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(ErrorCode::Forbidden, text))
    }
}
