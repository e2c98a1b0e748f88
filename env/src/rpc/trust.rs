//! The certificates that no longer count, although they are genuine.

use std::collections::{BTreeMap, BTreeSet};

use proto::limits::REVOKED_MAX;
use proto::marks::REVOKED;
use proto::{ErrorCode, Failure, Identity, Serial, Timestamp, wire};

use crate::net::Connection;
use crate::{Lock, SharedLock};

/// Most clients whose certificates are remembered.
const CLIENTS_MAX: usize = 10_000;

/// The revoked certificates and the removed metadata servers, as far as this process knows them.
#[derive(Debug, Default)]
pub struct Trust {
    revoked: SharedLock<BTreeSet<Serial>>,
    /// For each holder, the time until which the certificates that were issued to it are revoked.
    revoked_holders: SharedLock<BTreeMap<Identity, Timestamp>>,
    former_members: SharedLock<Vec<u64>>,
    /// The longest-lived certificate that each client or operator has shown, and its end.
    shown: Lock<BTreeMap<Identity, (Serial, Timestamp)>>,
}

impl Trust {
    /// Learns from a metadata server's answer. An older answer takes no revocation back.
    pub fn learn(&self, info: &wire::ClusterInfoReply) {
        self.former_members.write().clone_from(&info.former_members);
        for (holder, until_ms) in info.revoked_holders.iter().take(REVOKED_MAX) {
            let Ok(holder) = holder.parse::<Identity>() else { continue };
            let mut holders = self.revoked_holders.write();
            if holders.len() < REVOKED_MAX || holders.contains_key(&holder) {
                let until = holders.entry(holder).or_default();
                *until = Timestamp::from_millis(*until_ms).max(*until);
            }
        }
        let mut revoked = self.revoked.write();
        if revoked.len() < REVOKED_MAX {
            revoked.extend(info.revoked.iter().take(REVOKED_MAX).map(|serial| Serial::new(serial)));
        }
    }

    pub(super) fn is_revoked(&self, serial: &Serial) -> bool {
        self.revoked.read().contains(serial)
    }

    /// The time of a revocation of the holder's certificates, if it covers this one.
    fn revoked_until(&self, holder: &Identity, serial: &Serial) -> Option<Timestamp> {
        self.revoked_holders.read().get(holder).copied().filter(|until| serial.issued() <= *until)
    }

    fn has_revoked(&self, holder: &Identity, serial: &Serial) -> bool {
        self.is_revoked(serial) || self.revoked_until(holder, serial).is_some()
    }

    /// Whether the peer's certificate is revoked, alone or with the others of its holder.
    pub(super) fn refuses(&self, connection: &impl Connection) -> bool {
        self.has_revoked(connection.peer(), connection.peer_serial())
    }

    /// Remembers when the certificate of a client or operator ends. Servers and nodes report their own.
    pub(super) fn note_certificate(&self, connection: &impl Connection) {
        if let Some(end) = connection.peer_certificate_end() {
            self.note(connection.peer(), connection.peer_serial(), end);
        }
    }

    fn note(&self, holder: &Identity, serial: &Serial, end: Timestamp) {
        if matches!(holder, Identity::Meta(_) | Identity::Node(_)) || self.has_revoked(holder, serial) {
            return;
        }
        let mut shown = self.shown.lock();
        let replaces =
            |(known, known_end): &(Serial, Timestamp)| *known_end < end || self.has_revoked(holder, known);
        if shown.get(holder).map_or(shown.len() < CLIENTS_MAX, replaces) {
            shown.insert(holder.clone(), (serial.clone(), end));
        }
    }

    /// The clients and operators that have connected to this process, and the end of the longest-lived certificate of each.
    /// Revoked certificates are left out.
    pub fn certificate_ends(&self) -> Vec<(Identity, Timestamp)> {
        let shown = self.shown.lock();
        let valid = shown.iter().filter(|(holder, (serial, _))| !self.has_revoked(holder, serial));
        valid.map(|(holder, (_, end))| (holder.clone(), *end)).collect()
    }

    /// Checks the certificate of a peer that sends a request.
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the reason.
    pub fn check(&self, peer: &Identity, serial: &Serial) -> Result<(), Failure> {
        let text = match (peer, self.revoked_until(peer, serial)) {
            (_, Some(until)) => format!(
                "certificate {serial} {REVOKED}, like all that were issued to {peer} until {until}: ask an operator \
                 for a new one, issued with cadoled 0.3.0 or later"
            ),
            _ if self.is_revoked(serial) => {
                format!("certificate {serial} of {peer} {REVOKED}: ask an operator for a new one")
            }
            (Identity::Meta(id), _) if self.former_members.read().contains(&id.0) => {
                format!("{peer} was removed from the cluster: stop it")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(ErrorCode::Forbidden, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revoke(trust: &Trust, holder: &Identity, until_ms: u64) {
        let revoked_holders = [(holder.to_string(), until_ms)].into();
        trust.learn(&wire::ClusterInfoReply { revoked_holders, ..Default::default() });
    }

    /// The revocation of a holder covers its earlier and undated certificates, and an older answer does not take it back.
    #[test]
    fn a_holder_is_revoked_until_a_time() {
        let (trust, [tenant, writer]) =
            (Trust::default(), ["tenant/t", "writer/t"].map(|text| text.parse().unwrap()));
        revoke(&trust, &tenant, 1_000);
        revoke(&trust, &tenant, 10);
        let accepts =
            |holder, ms| trust.check(holder, &Serial::issue(holder, Timestamp::from_millis(ms), 0)).is_ok();
        assert_eq!(
            [accepts(&tenant, 1_000), accepts(&tenant, 1_001), accepts(&writer, 1_000)],
            [false, true, true]
        );
        assert!(trust.check(&tenant, &Serial::new(&[0x4a; 16])).is_err());
    }

    /// A longer-lived certificate replaces the older one, and a revoked one does not count.
    #[test]
    fn the_longest_lived_certificate_counts() {
        let (trust, tenant, at) = (Trust::default(), "tenant/t".parse().unwrap(), Timestamp::from_millis);
        let show = |issued, end| trust.note(&tenant, &Serial::issue(&tenant, at(issued), 0), at(end));
        for (issued, end) in [(1, 100), (2, 200), (1, 100)] {
            show(issued, end);
        }
        assert_eq!(trust.certificate_ends(), [(tenant.clone(), at(200))]);
        revoke(&trust, &tenant, 2);
        assert_eq!(trust.certificate_ends(), []);
        show(3, 50);
        assert_eq!(trust.certificate_ends(), [(tenant.clone(), at(50))]);
    }
}
