//! The objects and names that readers without a signature get. Gateways, `apply`, listings and plans all ask here.

use std::fmt;

use bytes::Bytes;

use crate::text::quoted;
use crate::wire::{Bucket, BucketPolicy, SetBucket};
use crate::{ErrorCode, Failure, Level};

/// Stands between a tenant and its bucket in the public name `dijon_media`. Neither name can contain it.
pub const SEPARATOR: char = '_';
/// The longest document of a policy, as in Amazon S3.
pub const POLICY_BYTES_MAX: usize = 20 << 10;
/// The prefixes of one policy, and their total length.
pub const PREFIXES_MAX: usize = 32;
/// See [`PREFIXES_MAX`].
pub const PREFIXES_BYTES_MAX: usize = 2 << 10;
/// Ends an entry of [`Exposure::read_prefixes`] that stands for a single key. The fields of `Exposure` are released API, so single
/// keys cannot have their own. No key contains this byte, since it is not UTF-8: code that takes the entry for a prefix opens nothing.
const END_OF_KEY: u8 = 0xff;

/// The public part of a bucket. Only the current version of a key is ever public.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// Everyone may read the objects with these prefixes. Single objects follow the prefixes; [`Self::readable`] tells them apart.
    pub read_prefixes: Vec<Bytes>,
    /// Everyone may list the keys with these prefixes.
    pub list_prefixes: Vec<Bytes>,
    /// Everyone may read the objects with the ACL `public-read`.
    pub by_acl: bool,
}

/// Objects that everyone may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readable<'a> {
    /// All objects with this prefix.
    Prefix(&'a [u8]),
    /// The object with exactly this key.
    Key(&'a [u8]),
}

impl Exposure {
    /// The prefixes and the single objects that everyone may read.
    pub fn readable(&self) -> impl Iterator<Item = Readable<'_>> {
        self.read_prefixes.iter().map(|entry| match entry.strip_suffix(&[END_OF_KEY]) {
            Some(key) => Readable::Key(key),
            None => Readable::Prefix(entry),
        })
    }

    /// Whether nothing is public.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a prefix or a single key is public, for reads or for listings.
    pub fn has_prefixes(&self) -> bool {
        !self.read_prefixes.is_empty() || !self.list_prefixes.is_empty()
    }

    /// Whether the object with this key is public, whatever its ACL is.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.readable().any(|readable| match readable {
            Readable::Prefix(prefix) => key.starts_with(prefix),
            Readable::Key(public) => key == public,
        })
    }
}

/// `objects under "open/", single objects such as "logo.png", listing of all keys, objects with public-read`.
impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut policy = BucketPolicy { list_prefixes: self.list_prefixes.clone(), ..Default::default() };
        for readable in self.readable() {
            match readable {
                Readable::Prefix(prefix) => policy.read_prefixes.push(Bytes::copy_from_slice(prefix)),
                Readable::Key(key) => policy.read_keys.push(Bytes::copy_from_slice(key)),
            }
        }
        let mut parts = policy.described_parts();
        if self.by_acl && !self.covers(b"") {
            parts.push("objects with public-read".to_owned());
        }
        write_parts(f, &parts)
    }
}

/// The access that the policy gives, in the words of [`Exposure`]. Audit records store this text.
impl fmt::Display for BucketPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_parts(f, &self.described_parts())
    }
}

fn write_parts(f: &mut fmt::Formatter<'_>, parts: &[String]) -> fmt::Result {
    if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join(", ")) }
}

fn describe_prefixes(prefixes: &[Bytes], all: &str, some: &str) -> Option<String> {
    if prefixes.iter().any(Bytes::is_empty) {
        return Some(all.to_owned());
    }
    let quoted = Vec::from_iter(prefixes.iter().map(quoted));
    (!quoted.is_empty()).then(|| format!("{some} under {}", quoted.join(" and ")))
}

impl BucketPolicy {
    /// The access that the policy gives in a bucket that allows it.
    pub fn exposure(&self) -> Exposure {
        let keys = self.read_keys.iter().map(|key| Bytes::from([key, &[END_OF_KEY][..]].concat()));
        Exposure {
            read_prefixes: self.read_prefixes.iter().cloned().chain(keys).collect(),
            list_prefixes: self.list_prefixes.clone(),
            by_acl: false,
        }
    }

    /// The level that a cluster needs to store the policy.
    pub fn level(&self) -> Level {
        if self.read_keys.is_empty() { Level::PUBLISHING } else { Level::PUBLIC_OBJECTS }
    }

    fn described_parts(&self) -> Vec<String> {
        let parts = [
            describe_prefixes(&self.read_prefixes, "all objects", "objects"),
            // A policy may name hundreds, and a listing of buckets has only the first.
            self.read_keys.first().map(|key| format!("single objects such as {}", quoted(key))),
            describe_prefixes(&self.list_prefixes, "listing of all keys", "listing"),
        ];
        parts.into_iter().flatten().collect()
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
    /// The level that the cluster must have reached.
    pub(crate) fn level(&self) -> Level {
        if self.routine.is_some() {
            return Level::AUTHORS;
        }
        match &self.policy {
            Some(policy) => policy.level(),
            None if self.is_about_publishing() => Level::PUBLISHING,
            None => Level::S3,
        }
    }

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
