//! Revoked certificates.
//!
//! A certificate is revoked by its serial number, or with all others that were issued to its holder until a time. From level 3
//! on, the two-person rule covers the certificates of servers, nodes and other operators, since the cluster needs them.

use proto::limits::{REVOKED_MAX, UNWITNESSED_MS_MAX};
use proto::{ErrorCode, Identity, Level, Serial, Timestamp, wire};
use wire::change_request::Change;

use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;

impl GuardLayer {
    pub(super) fn is_revoked(&self, holder: &wire::Holder) -> bool {
        let (serial, until_ms) =
            (Serial::new(&holder.serial), self.protection().revoked_holders.get(&holder.identity));
        self.revoked.contains(&serial) || until_ms.is_some_and(|ms| serial.issued().as_millis() <= *ms)
    }

    /// Whether one operator's signature is enough for a revocation.
    ///
    /// The second half of each list takes two operators. Otherwise a stolen certificate could fill the list, and could then not
    /// be revoked itself.
    pub(crate) fn may_revoke_alone(&self, change: &Change, signer: Option<&Identity>) -> bool {
        let (listed, is_harmless) = match change {
            Change::Revoke(serial) => (self.revoked.len(), Serial::new(serial).is_of_client()),
            Change::RevokeHolder(revoke) => (
                self.protection().revoked_holders.len(),
                revoke
                    .identity
                    .parse()
                    .is_ok_and(|holder: Identity| holder.is_client() || signer == Some(&holder)),
            ),
            _ => return false,
        };
        listed < REVOKED_MAX / 2
            && (is_harmless || !self.safeguards().needs_two_persons || self.level() < Level::RECOVERY)
    }

    /// A thief must not be able to reject the revocation of the stolen certificate.
    pub(crate) fn check_rejection(&self, change: &Change, caller: Option<&wire::Holder>) -> Result<()> {
        if self.level() >= Level::RECOVERY && revokes(change, caller) {
            let sentence = "the request revokes your certificate: only another operator can reject it";
            return Err(refuse(ErrorCode::Forbidden, sentence));
        }
        Ok(())
    }

    pub(crate) fn revoke(&mut self, tx: &mut Tx<'_>, serial: Serial) -> Result<()> {
        check_revocation(&Change::Revoke(serial.to_wire()), tx.caller.as_ref(), self.revoked.len())?;
        tx.put_bytes(t::REVOKED, t::revoked_key(&serial), serial.to_wire());
        self.revoked.insert(serial);
        Ok(())
    }

    pub(crate) fn revoke_holder(&mut self, tx: &mut Tx<'_>, revoke: &wire::RevokeHolder) -> Result<()> {
        let others = self.protection().revoked_holders.keys().filter(|holder| **holder != revoke.identity);
        check_revocation(&Change::RevokeHolder(revoke.clone()), tx.caller.as_ref(), others.count())?;
        if revoke.until_ms == 0 || revoke.until_ms > tx.now.as_millis().saturating_add(UNWITNESSED_MS_MAX) {
            return Err(invalid(format!("name a time after 1970, and not after cluster time {}", tx.now)));
        }
        // If the clocks return, the holder could get no valid certificate until that date.
        let settled = self.settled_time();
        if revoke.until_ms > settled.as_millis().saturating_add(UNWITNESSED_MS_MAX) {
            return Err(invalid(format!(
                "cluster time has jumped, and may be wrong: add --until {settled}, and revoke later certificates one by one; \
                 or check the clocks, and type `clusterctl protect release-time` first"
            )));
        }
        self.revoke_until(tx, revoke.identity.clone(), revoke.until_ms);
        Ok(())
    }

    /// Revokes the certificates of a tenant that is deleted, so that they do not open a new tenant of that name.
    pub(crate) fn revoke_tenant(&mut self, tx: &mut Tx<'_>, tenant: &str, now: Timestamp) {
        let has_room = self.protection().revoked_holders.len() < REVOKED_MAX / 2;
        if self.level() >= Level::RECOVERY && self.is_protected() && has_room {
            // A wrong cluster time would also revoke the certificates of the next tenant.
            let until_ms = self.settled_time_at(now).as_millis();
            for role in ["tenant", "writer"] {
                self.revoke_until(tx, format!("{role}/{tenant}"), until_ms);
            }
        }
    }

    fn revoke_until(&mut self, tx: &mut Tx<'_>, identity: String, until_ms: u64) {
        self.change_protection(tx, |row| {
            let known_ms = row.revoked_holders.entry(identity).or_default();
            *known_ms = until_ms.max(*known_ms);
        });
    }
}

/// Whether a change revokes this certificate.
fn revokes(change: &Change, holder: Option<&wire::Holder>) -> bool {
    let Some(holder) = holder else { return false };
    let own = Serial::new(&holder.serial);
    match change {
        Change::Revoke(serial) => Serial::new(serial) == own,
        Change::RevokeHolder(revoke) => {
            revoke.identity == holder.identity && own.issued().as_millis() <= revoke.until_ms
        }
        _ => false,
    }
}

fn check_revocation(change: &Change, caller: Option<&wire::Holder>, listed: usize) -> Result<()> {
    if revokes(change, caller) {
        return Err(invalid("this is your own certificate: issue a new one, and revoke the old one with it"));
    }
    if listed >= REVOKED_MAX {
        return Err(invalid(format!(
            "{REVOKED_MAX} certificates are revoked already: the cluster needs a new authority"
        )));
    }
    Ok(())
}
