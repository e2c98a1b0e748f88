//! New access keys.

use client::Cluster;
use env::{Env, Rng};
use keys::{KeyError, SealingKeyRing, ensure_tenant_key};
use proto::network::Network;
use proto::text::hex;
use proto::wire::{AccessKey, Grant, Right};
use proto::{BucketName, InvalidInput};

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

/// The networks of a new key, as the cluster stores them. Each text may have several.
///
/// # Errors
///
/// See [`Network::of_key`].
pub fn networks(typed: &[String]) -> Result<Vec<String>, InvalidInput> {
    Ok(Network::of_key(typed.iter().map(String::as_str))?.iter().map(ToString::to_string).collect())
}

/// Seals the secret of an access key that has its id, tenant, grants, networks and expiry. The tenant gets its tenant key if it has none.
///
/// # Errors
///
/// When the cluster is unresponsive, or the ring lacks the cluster's sealing key.
pub async fn seal<E: Env>(
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    key: AccessKey,
    secret: &str,
) -> Result<AccessKey, KeyError> {
    ensure_tenant_key(cluster, ring, &key.tenant).await?;
    Ok(ring.current_key(cluster).await?.seal_secret(cluster.env().rng(), key, secret))
}
