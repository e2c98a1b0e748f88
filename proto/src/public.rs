//! The objects and names that readers without a signature get. Gateways, `apply`, listings and plans all ask here.

use std::fmt;

use bytes::Bytes;

use crate::text::quoted;
use crate::wire::{Bucket, BucketPolicy, SetBucket};
use crate::{ErrorCode, Failure};

/// Stands between a tenant and its bucket in the public name `dijon_media`. Neither name can contain it.
pub const SEPARATOR: char = '_';
/// The longest document of a policy, as in Amazon S3.
pub const POLICY_BYTES_MAX: usize = 20 << 10;
/// The prefixes of one policy, and their total length.
pub const PREFIXES_MAX: usize = 32;
/// See [`PREFIXES_MAX`].
pub const PREFIXES_BYTES_MAX: usize = 2 << 10;

/// The public part of a bucket. Only the current version of a key is ever public.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// Everyone may read the objects with these prefixes.
    pub read_prefixes: Vec<Bytes>,
    /// Everyone may list the keys with these prefixes.
    pub list_prefixes: Vec<Bytes>,
    /// Everyone may read the objects with the ACL `public-read`.
    pub by_acl: bool,
}

impl Exposure {
    /// Whether nothing is public.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a prefix is public, for reads or for listings.
    pub fn has_prefixes(&self) -> bool {
        !self.read_prefixes.is_empty() || !self.list_prefixes.is_empty()
    }

    /// Whether the object with this key is public, whatever its ACL is.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.read_prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

/// `objects under "open/", listing of all keys, objects with public-read`.
impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |prefixes: &[Bytes], all: &str, some: &str| {
            if prefixes.iter().any(Bytes::is_empty) {
                return Some(all.to_owned());
            }
            let quoted = Vec::from_iter(prefixes.iter().map(quoted));
            (!quoted.is_empty()).then(|| format!("{some} under {}", quoted.join(" and ")))
        };
        let parts = [
            part(&self.read_prefixes, "all objects", "objects"),
            part(&self.list_prefixes, "listing of all keys", "listing"),
            (self.by_acl && !self.covers(b"")).then(|| "objects with public-read".to_owned()),
        ];
        let parts = Vec::from_iter(parts.into_iter().flatten());
        if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join(", ")) }
    }
}

impl BucketPolicy {
    /// The access that the policy gives in a bucket that allows it.
    pub fn exposure(&self) -> Exposure {
        Exposure {
            read_prefixes: self.read_prefixes.clone(),
            list_prefixes: self.list_prefixes.clone(),
            by_acl: false,
        }
    }
}

impl Bucket {
    /// The public part of the bucket, after its public access block.
    pub fn exposure(&self) -> Exposure {
        let block = self.public_access.unwrap_or_default();
        let policy = self.policy.as_ref().filter(|_| self.allows_public && !block.is_restricted);
        let mut exposure = policy.map(BucketPolicy::exposure).unwrap_or_default();
        exposure.by_acl = self.allows_public && !block.ignores_lists && !self.is_owner_enforced;
        if self.is_opened_by_operator() {
            exposure.read_prefixes = vec![Bytes::new()];
        }
        exposure
    }

    /// Whether any part of the bucket is public.
    pub fn is_public(&self) -> bool {
        !self.exposure().is_none()
    }

    /// Whether a gateway's setting `public` opens all objects, and no public access block overrides it.
    pub fn is_opened_by_operator(&self) -> bool {
        let block = self.public_access.unwrap_or_default();
        self.is_open_at_gateway && !block.ignores_lists && !block.is_restricted
    }

    /// Checks that an object may get the ACL `public-read`.
    ///
    /// # Errors
    ///
    /// `WrongBucketState`.
    pub fn check_public_acl(&self) -> Result<(), Failure> {
        if self.public_access.is_some_and(|block| block.blocks_lists) {
            return Err(self.refusal("has BlockPublicAcls: remove that setting, or keep the object private"));
        }
        if self.is_owner_enforced {
            return Err(self.refusal("enforces its owner, which disables ACLs: use a bucket policy"));
        }
        self.check_allows_public()
    }

    /// Checks that the bucket may get a policy.
    ///
    /// # Errors
    ///
    /// `WrongBucketState`.
    pub fn check_policy(&self) -> Result<(), Failure> {
        if self.public_access.is_some_and(|block| block.blocks_policies) {
            return Err(self.refusal("has BlockPublicPolicy: remove that setting first"));
        }
        self.check_allows_public()
    }

    /// Checks that an operator or the portal's administrator has allowed public access.
    ///
    /// # Errors
    ///
    /// `WrongBucketState`.
    pub fn check_allows_public(&self) -> Result<(), Failure> {
        if self.allows_public {
            return Ok(());
        }
        Err(self.refusal("does not allow public access: allow it in the portal, or ask an operator"))
    }

    fn refusal(&self, reason: &str) -> Failure {
        Failure::new(ErrorCode::WrongBucketState, format!("bucket {} {reason}", self.name))
    }
}

impl SetBucket {
    /// Whether the command has a field that needs level 4.
    pub fn is_about_publishing(&self) -> bool {
        self.allows_public.is_some()
            || self.policy.is_some()
            || self.website.is_some()
            || !self.echoes.is_empty()
    }

    /// Whether the command does nothing but end public access.
    pub fn is_withdrawal(&self) -> bool {
        let Self { tenant, bucket, command_id, .. } = self.clone();
        *self == Self { tenant, bucket, command_id, allows_public: Some(false), ..Self::default() }
    }
}
