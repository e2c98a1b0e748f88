//! New access keys.

use env::Rng;
use proto::text::hex;
use proto::wire::{AccessKey, Grant, Right};
use proto::{BucketName, InvalidInput, TenantName};

use crate::seal::SealingKey;

/// Prefix of the ids of new keys.
const ID: &str = "CADOLE";

/// Named sets of rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// All rights but the bypass of locks, which no preset has.
    Full,
    /// Read, write, delete and list, as backup tools need them.
    Backup,
    /// Read and list.
    Read,
}

impl Preset {
    const fn rights(self) -> &'static [Right] {
        match self {
            Self::Full => {
                &[Right::Read, Right::Write, Right::Delete, Right::List, Right::Configure, Right::Lock]
            }
            Self::Backup => &[Right::Read, Right::Write, Right::Delete, Right::List],
            Self::Read => &[Right::Read, Right::List],
        }
    }

    /// A grant of these rights for one bucket or all, limited to keys that begin with `prefix`.
    pub fn grant(self, bucket: Option<&BucketName>, prefix: &str) -> Grant {
        Grant {
            bucket: bucket.map(ToString::to_string).unwrap_or_default(),
            prefix: prefix.to_owned().into(),
            rights: self.rights().iter().map(|right| i32::from(*right)).collect(),
        }
    }
}

/// A random id and a random secret.
pub fn random(rng: &impl Rng) -> (String, String) {
    let mut bytes = [0; 27];
    rng.fill(&mut bytes);
    let (id, secret) = bytes.split_at(7);
    (format!("{ID}{}", hex(id).to_uppercase()), hex(secret))
}

/// An access key as the cluster keeps it.
///
/// # Errors
///
/// When the secret cannot be sealed.
pub fn sealed(
    sealing: &SealingKey,
    rng: &impl Rng,
    tenant: &TenantName,
    (id, secret): (&str, &str),
    grants: Vec<Grant>,
) -> Result<AccessKey, InvalidInput> {
    let mut nonce = [0; 12];
    rng.fill(&mut nonce);
    let sealed_secret = sealing.seal(id, secret, nonce)?;
    Ok(AccessKey {
        id: id.to_owned(),
        tenant: tenant.to_string(),
        sealed_secret,
        grants,
        ..Default::default()
    })
}
