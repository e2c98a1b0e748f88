//! Certificates that open only a part of a tenant, as access keys do.
//!
//! A stolen certificate should open no more than its service needs. So the certificate of a tenant or a writer may name a bucket, a
//! prefix and rights. They stand in its URI:
//!
//! ```text
//! cadole:confined-tenant/dijon?bucket=payroll&prefix=323032362f&rights=read,list
//! ```
//!
//! The prefix is in hexadecimal. Servers before 0.5.0 know no role `confined-tenant`, so they refuse the certificate instead of
//! ignoring its limits.

use std::fmt;

use bytes::Bytes;

use crate::limits::KEY_BYTES_MAX;
use crate::text::{from_hex, hex, quoted};
use crate::wire::request::Call;
use crate::wire::{self, Right};
use crate::{BucketName, ErrorCode, Failure, Identity, InvalidInput, ObjectHint, calls};

const ROLE_PREFIX: &str = "confined-";
/// The rights that a certificate can have. No tenant's certificate bypasses locks.
const RIGHTS: [(Right, &str); 7] = [
    (Right::Read, "read"),
    (Right::Write, "write"),
    (Right::Delete, "delete"),
    (Right::List, "list"),
    (Right::Configure, "configure"),
    (Right::Lock, "lock"),
    (Right::DeleteVersions, "delete-versions"),
];

/// The part of its tenant that a certificate opens. It only takes rights away from the certificate's role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confinement {
    /// `None` for all buckets.
    bucket: Option<BucketName>,
    prefix: Bytes,
    /// In the order of [`RIGHTS`].
    rights: Vec<Right>,
}

impl Confinement {
    /// The confinement that allows what this grant of an access key allows.
    ///
    /// # Errors
    ///
    /// When the grant has no right, a right that certificates cannot have, or a prefix without a bucket.
    pub fn of_grant(grant: &wire::Grant) -> Result<Self, InvalidInput> {
        let bucket = if grant.bucket.is_empty() { None } else { Some(grant.bucket.parse()?) };
        if bucket.is_none() && !grant.prefix.is_empty() {
            return Err(InvalidInput::new("a prefix needs a bucket"));
        }
        if grant.prefix.len() > KEY_BYTES_MAX {
            return Err(InvalidInput::new(format!("a prefix has at most {KEY_BYTES_MAX} bytes")));
        }
        let known = RIGHTS.map(|(right, _)| right);
        let is_known = |number: &i32| known.iter().any(|right| i32::from(*right) == *number);
        if grant.rights.is_empty() || !grant.rights.iter().all(is_known) {
            return Err(InvalidInput::new("a certificate needs a right, and cannot bypass locks"));
        }
        let rights = known.into_iter().filter(|right| grant.rights.contains(&i32::from(*right))).collect();
        Ok(Self { bucket, prefix: grant.prefix.clone(), rights })
    }

    /// Parses the part of a URI behind its `?`.
    ///
    /// # Errors
    ///
    /// When a name or a value is unknown. A later version may add limits, which this one must not ignore.
    pub fn parse(query: &str) -> Result<Self, InvalidInput> {
        let unknown =
            || InvalidInput::new(format!("this version does not know the limits {}", quoted(query)));
        let mut grant = wire::Grant::default();
        for field in query.split('&') {
            match field.split_once('=').ok_or_else(unknown)? {
                ("bucket", name) => grant.bucket = name.to_owned(),
                ("prefix", digits) => grant.prefix = from_hex(digits).ok_or_else(unknown)?.into(),
                ("rights", names) => {
                    for name in names.split(',') {
                        let (right, _) = RIGHTS.iter().find(|known| known.1 == name).ok_or_else(unknown)?;
                        grant.rights.push(i32::from(*right));
                    }
                }
                _ => return Err(unknown()),
            }
        }
        // With one text for each confinement, a field that is empty or appears twice cannot be read in two ways.
        let confinement = Self::of_grant(&grant)?;
        if confinement.query() == query { Ok(confinement) } else { Err(unknown()) }
    }

    /// Parses the URI of any certificate, without its scheme.
    ///
    /// # Errors
    ///
    /// When the text names no holder, or has limits that do not fit it.
    pub fn parse_holder(text: &str) -> Result<(Identity, Option<Self>), InvalidInput> {
        let Some(confined) = text.strip_prefix(ROLE_PREFIX) else { return Ok((text.parse()?, None)) };
        let (holder, query) = confined.split_once('?').unwrap_or((confined, ""));
        let holder = holder.parse()?;
        check_holder(&holder)?;
        Ok((holder, Some(Self::parse(query)?)))
    }

    /// The URI of a certificate with this confinement, without its scheme.
    ///
    /// # Errors
    ///
    /// When the holder is neither a tenant nor a writer.
    pub fn holder_text(&self, holder: &Identity) -> Result<String, InvalidInput> {
        check_holder(holder)?;
        Ok(format!("{ROLE_PREFIX}{holder}?{}", self.query()))
    }

    pub(crate) fn query(&self) -> String {
        let mut query = String::new();
        if let Some(bucket) = &self.bucket {
            query += &format!("bucket={bucket}&");
        }
        if !self.prefix.is_empty() {
            query += &format!("prefix={}&", hex(&self.prefix));
        }
        query + "rights=" + &self.names_of_rights().join(",")
    }

    fn names_of_rights(&self) -> Vec<&'static str> {
        RIGHTS.iter().filter(|(right, _)| self.rights.contains(right)).map(|(_, name)| *name).collect()
    }

    /// Whether the certificate has the right for the keys of a bucket that begin with `key`.
    pub fn allows(&self, right: Right, bucket: &str, key: &[u8]) -> bool {
        self.rights.contains(&right) && self.has_bucket(bucket) && key.starts_with(&self.prefix)
    }

    fn has_bucket(&self, bucket: &str) -> bool {
        self.bucket.as_ref().is_none_or(|own| own.as_str() == bucket)
    }

    /// Checks a call that the role of the certificate allows. A request for all buckets becomes one for the certificate's bucket.
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the limits of the certificate.
    pub fn admit(&self, call: &mut Call) -> Result<(), Failure> {
        if let (Call::ListBuckets(list), Some(own)) = (&mut *call, &self.bucket)
            && list.bucket.is_empty()
        {
            list.bucket = own.to_string();
        }
        if self.allows_call(call) {
            return Ok(());
        }
        let text = format!(
            "the certificate does not allow this {}, since it is limited to {self}: stay within these limits, or ask an operator \
             for another certificate",
            calls::rule(call).name
        );
        Err(Failure::new(ErrorCode::Forbidden, text))
    }

    /// A call that is not named here is refused, so a new call widens no certificate.
    fn allows_call(&self, call: &Call) -> bool {
        let has = |right| self.rights.contains(&right);
        match call {
            Call::ClusterInfo(_) | Call::GetPlacement(_) => true,
            Call::FetchKeys(_) => has(Right::Read) || has(Right::Write),
            Call::Withdraw(_) => self.rights.iter().any(|right| ![Right::Read, Right::List].contains(right)),
            Call::ListBuckets(list) => self.has_bucket(&list.bucket),

            Call::GetObject(get) => self.allows(Right::Read, &get.bucket, &get.key),
            Call::ListObjects(wire::ListObjects { bucket, prefix, .. })
            | Call::ListVersions(wire::ListVersions { bucket, prefix, .. })
            | Call::ListUploads(wire::ListUploads { bucket, prefix, .. }) => {
                self.allows(Right::List, bucket, prefix)
            }

            // The lease for a further extent names no key. The nodes check the key in each shard.
            Call::OpenPut(open) if open.key.is_empty() => {
                self.allows(Right::Write, &open.bucket, &self.prefix)
            }
            Call::OpenPut(wire::OpenPut { bucket, key, .. })
            | Call::ListParts(wire::ListParts { bucket, key, .. })
            | Call::CompleteUpload(wire::CompleteUpload { bucket, key, .. })
            | Call::AbortUpload(wire::AbortUpload { bucket, key, .. })
            | Call::SetObjectTags(wire::SetObjectTags { bucket, key, .. }) => {
                self.allows(Right::Write, bucket, key)
            }
            Call::CommitObject(wire::CommitObject { bucket, key, s3, .. })
            | Call::CreateUpload(wire::CreateUpload { bucket, key, s3, .. }) => {
                self.allows_object(bucket, key, s3.as_ref())
            }
            Call::CopyObject(copy) => {
                self.allows(Right::Read, &copy.from_bucket, &copy.from_key)
                    && self.allows_object(&copy.bucket, &copy.key, copy.s3.as_ref())
            }

            Call::DeleteObject(delete) => self.allows_delete(&delete.bucket, &delete.key, delete.version),
            Call::DeleteObjects(delete) => {
                let versions = delete.versions.iter().copied().chain(std::iter::repeat(0));
                let allows = |(key, version): (&Bytes, u64)| self.allows_delete(&delete.bucket, key, version);
                self.allows(Right::Delete, &delete.bucket, &self.prefix)
                    && delete.keys.iter().zip(versions).all(allows)
            }
            Call::SetLock(set) => self.allows(Right::Lock, &set.bucket, &set.key),
            Call::SetObjectAccess(set) => self.allows(Right::Configure, &set.bucket, &set.key),
            // A setting affects all keys, so a certificate with a prefix changes none.
            Call::CreateBucket(wire::CreateBucket { bucket, .. })
            | Call::SetBucket(wire::SetBucket { bucket, .. })
            | Call::SetBucketLock(wire::SetBucketLock { bucket, .. })
            | Call::DeleteBucket(wire::DeleteBucket { bucket, .. }) => {
                self.allows(Right::Configure, bucket, b"")
            }

            // A node knows no keys of objects. It relies on the grant, which the metadata service gives only for an allowed key.
            Call::ReadShard(read) => has(Right::Read) && read.following == 0,
            // A salvage would make an object under the key in the hint.
            Call::WriteShard(write) => match ObjectHint::decode(crate::hint::without_digests(&write.hint)) {
                Ok(hint) if !write.is_salvage && !write.is_offer => {
                    self.allows(Right::Write, hint.bucket.as_str(), hint.key.as_bytes())
                }
                _ => false,
            },
            _ => false,
        }
    }

    fn allows_object(&self, bucket: &str, key: &[u8], facts: Option<&wire::S3Facts>) -> bool {
        let may = |right| self.allows(right, bucket, key);
        let is_locked = facts.is_some_and(|facts| facts.lock.is_some());
        let is_public = facts.is_some_and(|facts| facts.is_public);
        may(Right::Write) && (!is_locked || may(Right::Lock)) && (!is_public || may(Right::Configure))
    }

    fn allows_delete(&self, bucket: &str, key: &[u8], version: u64) -> bool {
        let may = |right| self.allows(right, bucket, key);
        may(Right::Delete) && (version == 0 || may(Right::DeleteVersions) || may(Right::Configure))
    }
}

fn check_holder(holder: &Identity) -> Result<(), InvalidInput> {
    match holder {
        Identity::Tenant(_) | Identity::Writer(_) => Ok(()),
        _ => Err(InvalidInput::new(format!(
            "only the roles tenant and writer can be limited to a bucket, a prefix or rights, and {holder} cannot"
        ))),
    }
}

/// `read, list in bucket payroll at "2026/"`.
impl fmt::Display for Confinement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names_of_rights().join(", "))?;
        match &self.bucket {
            None => f.write_str(" in all buckets"),
            Some(bucket) if self.prefix.is_empty() => write!(f, " in bucket {bucket}"),
            Some(bucket) => write!(f, " in bucket {bucket} at {}", quoted(&self.prefix)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URI: &str = "confined-tenant/dijon?bucket=payroll&prefix=323032362f&rights=read,list";

    /// Issued certificates keep their meaning, and the parser of earlier releases refuses them.
    #[test]
    fn golden_uri() {
        let (holder, confinement) = Confinement::parse_holder(URI).unwrap();
        let confinement = confinement.unwrap();
        assert_eq!(holder.to_string(), "tenant/dijon");
        assert_eq!(confinement.to_string(), "read, list in bucket payroll at \"2026/\"");
        assert_eq!(confinement.holder_text(&holder).unwrap(), URI);
        assert!(URI.parse::<Identity>().is_err());
        assert_eq!(Confinement::parse_holder("tenant/dijon").unwrap().1, None);
    }

    /// No limit is ignored.
    #[test]
    fn unknown_limits_are_refused() {
        for text in [
            "confined-tenant/dijon",
            "confined-operator/alice?rights=read",
            "tenant/dijon?rights=read",
            "confined-tenant/dijon?rights=read&network=10.0.0.0",
            "confined-tenant/dijon?rights=bypass",
            "confined-tenant/dijon?prefix=61&rights=read",
            "confined-tenant/dijon?bucket=payroll&bucket=&rights=read",
        ] {
            assert!(Confinement::parse_holder(text).is_err(), "{text}");
        }
    }

    /// An empty call is for another bucket. Only the calls that name no data pass.
    #[test]
    fn calls_are_refused_by_default() {
        let all_rights = RIGHTS.map(|(_, name)| name).join(",");
        let confinement = Confinement::parse(&format!("bucket=payroll&rights={all_rights}")).unwrap();
        let mut admitted = Vec::new();
        for mut call in calls::all("dijon", 1) {
            if confinement.admit(&mut call).is_ok() {
                admitted.push(calls::rule(&call).name);
            }
        }
        assert_eq!(
            admitted,
            ["read-shard", "cluster-info", "list-buckets", "get-placement", "fetch-keys", "withdraw"]
        );
    }

    proptest::proptest! {
        /// Any text is refused, or is the one text of its confinement.
        #[test]
        fn texts_are_unambiguous(query in "((bucket|prefix|rights|x)=(abc|61|read|write|,|%)*&?){0,4}") {
            if let Ok(confinement) = Confinement::parse(&query) {
                proptest::prop_assert_eq!(confinement.query(), query);
            }
        }
    }
}
