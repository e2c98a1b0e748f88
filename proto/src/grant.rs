//! Grants, with which the metadata service lets one client read or write certain shards for an hour.
//!
//! ```text
//! grant     end u64 | HMAC-SHA-256 of the message, 32 bytes
//! message   "r" or "w" | end u64 | extent, or time of the extents, u128 | holder
//! ```
//!
//! Numbers are little endian, and times are milliseconds of cluster time. Metadata servers and nodes have the key. For a
//! confined certificate, the key is the HMAC of "c" and the text of its confinement.

use bytes::Bytes;
use ring::hmac;

use crate::limits::GRANT_MS;
use crate::{Confinement, ErrorCode, ExtentId, Failure, Identity, Timestamp};

/// The shards that a grant is for.
#[derive(Clone, Copy, Debug)]
pub enum Scope {
    /// Reading the shards of an extent.
    Read(ExtentId),
    /// Writing the shards of extents whose ids have this time.
    Write(Timestamp),
}

/// The key of a cluster's grants.
#[derive(Clone, Debug)]
pub struct GrantKey(hmac::Key);

impl GrantKey {
    /// From the bytes in the replicated state.
    pub fn new(key: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// The key for certificates with this confinement. Their grants fit no other certificate of the tenant, and the reverse.
    #[must_use]
    pub fn confined_to(&self, confinement: &Confinement) -> Self {
        Self::new(hmac::sign(&self.0, format!("c{}", confinement.query()).as_bytes()).as_ref())
    }

    /// Makes a grant that is valid for an hour from `now`.
    pub fn issue(&self, holder: &Identity, scope: Scope, now: Timestamp) -> Bytes {
        let end = now.as_millis().saturating_add(GRANT_MS).to_le_bytes();
        [&end[..], hmac::sign(&self.0, &message(holder, scope, end)).as_ref()].concat().into()
    }

    /// Checks a grant.
    ///
    /// # Errors
    ///
    /// `Forbidden` when the grant is missing, or is for another holder or scope; `GrantExpired`.
    pub fn check(
        &self,
        grant: &[u8],
        holder: &Identity,
        scope: Scope,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let Some((end, tag)) = grant.split_first_chunk() else {
            let text = "this cluster requires grants, and the client has sent none: upgrade the client to 0.2.0 or later";
            return Err(Failure::new(ErrorCode::Forbidden, text));
        };
        if hmac::verify(&self.0, &message(holder, scope, *end), tag).is_err() {
            return Err(Failure::new(ErrorCode::Forbidden, format!("{holder} has no grant for this shard")));
        }
        let end = Timestamp::from_millis(u64::from_le_bytes(*end));
        if end < now {
            return Err(Failure::new(
                ErrorCode::GrantExpired,
                format!("the grant for this shard ended at {end}"),
            ));
        }
        Ok(())
    }
}

fn message(holder: &Identity, scope: Scope, end: [u8; 8]) -> Vec<u8> {
    let (kind, number) = match scope {
        Scope::Read(extent) => (b"r", extent.0),
        Scope::Write(granted) => (b"w", granted.as_millis().into()),
    };
    [&kind[..], &end, &number.to_le_bytes(), holder.to_string().as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A grant has frozen bytes, and holds for one key, holder, scope and hour.
    #[test]
    fn a_grant_is_for_one_purpose() {
        let (key, now) = (GrantKey::new(b"key"), Timestamp::from_millis(1000));
        let [dijon, beaune] = ["tenant/dijon", "tenant/beaune"].map(|name| name.parse::<Identity>().unwrap());
        let write = Scope::Write(now);
        let grant = key.issue(&dijon, write, now);
        assert_eq!(
            format!("{grant:x}"),
            "68f2360000000000a57d5315c00f9a7038c18886d49ad4af307d17da9deea6cea322ea6b79443a24"
        );
        let at =
            |ms| key.check(&grant, &dijon, write, Timestamp::from_millis(ms)).map_err(|failure| failure.code);
        assert_eq!((at(1000 + GRANT_MS), at(1001 + GRANT_MS)), (Ok(()), Err(ErrorCode::GrantExpired)));
        let longer = [&[0xff; 8], &grant[8..]].concat();
        for refused in [
            key.check(&[], &dijon, write, now),
            key.check(&grant[..8], &dijon, write, now),
            key.check(&longer, &dijon, write, now),
            key.check(&grant, &beaune, write, now),
            key.check(&grant, &dijon, Scope::Write(Timestamp::ZERO), now),
            key.check(&grant, &dijon, Scope::Read(ExtentId(1000)), now),
            GrantKey::new(b"other").check(&grant, &dijon, write, now),
            key.confined_to(&Confinement::parse("rights=write").unwrap()).check(&grant, &dijon, write, now),
        ] {
            assert_eq!(refused.unwrap_err().code, ErrorCode::Forbidden);
        }
    }
}
