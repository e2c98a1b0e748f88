//! The reasons why a value cannot be sealed or opened.

use std::fmt;

use crate::key_id::KeyId;

const SAME_FILE: &str = "all gateways and operators must use the same sealing key file";

/// Why a key is not available, or does not open a value.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyError {
    /// The metadata service has refused a call, or is unresponsive.
    Cluster(client::Error),
    /// The file lacks this sealing key.
    MissingSealingKey(KeyId),
    /// The file marks this sealing key as retired.
    RetiredSealingKey(KeyId),
    /// The file lacks the right key for format 1, whose values do not name their key.
    MissingLegacyKey,
    /// The tenant has no key with this id.
    MissingTenantKey(String, KeyId),
    /// Operators have erased this key of the tenant.
    Erased(String, KeyId),
    /// The cluster still seals with a legacy key, which never wraps a tenant key.
    NoTenantKeys,
    /// The value names this key, but its bytes, its owner or its rights were changed.
    NotAuthentic(KeyId),
    /// These gateways lack the new sealing key.
    Lagging(Vec<String>),
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::MissingSealingKey(id) => {
                write!(f, "a different sealing key is needed, with the id {id}: {SAME_FILE}")
            }
            Self::RetiredSealingKey(id) => write!(
                f,
                "sealing key {id} is retired: a server has replayed an old value, or the metadata was restored; \
                 after a restore, run `clusterctl s3 sealing-key rotate --after-restore`"
            ),
            Self::MissingLegacyKey => write!(f, "a different sealing key is needed, a legacy one: {SAME_FILE}"),
            Self::MissingTenantKey(tenant, id) => {
                write!(f, "key {id} of tenant {tenant} is missing: it may be in a backup or in the vault")
            }
            Self::Erased(tenant, id) => write!(f, "key {id} of tenant {tenant} was erased"),
            Self::NoTenantKeys => f.write_str(
                "the cluster has no tenant keys yet: finalize the upgrade, and run `clusterctl s3 sealing-key rotate`",
            ),
            Self::NotAuthentic(id) => write!(
                f,
                "a value that key {id} has sealed is not authentic: it is damaged, or its owner or its rights were changed"
            ),
            Self::Lagging(names) => {
                write!(f, "copy the sealing key file to the gateways that lack the new key: {}", names.join(", "))
            }
        }
    }
}

impl std::error::Error for KeyError {}

impl From<client::Error> for KeyError {
    fn from(error: client::Error) -> Self {
        Self::Cluster(error)
    }
}
