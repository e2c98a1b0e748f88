//! Access control lists. An object is `private` or `public-read`. A bucket has no list of its own: its tenant may do everything.

use env::Env;
use proto::wire::{Bucket, Right};

use crate::access::RequestContext;
use crate::error::{Code, Error};
use crate::get::{GetRequest, Head, missing};
use crate::policy::opened_by_operator;

/// The access control list that a request asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl {
    /// The name of a canned list, such as `private`.
    pub canned: Option<String>,
    /// The grants.
    pub grants: Vec<AclGrant>,
}

/// One grant of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclGrant {
    /// Any permission for the account with this id. The id of a tenant is its name.
    Account(String),
    /// Permission to read, for everyone.
    PublicRead,
    /// Any other grant.
    Other,
}

impl Acl {
    /// Whether the list lets everyone read. Any other grant to others is refused.
    fn is_public(&self, tenant: &str) -> Result<bool, Error> {
        let canned = match self.canned.as_deref() {
            None | Some("" | "private" | "bucket-owner-full-control" | "bucket-owner-read") => Some(false),
            Some("public-read") => Some(true),
            Some(_) => None,
        };
        let of_grant = |grant: &AclGrant| match grant {
            AclGrant::Account(id) if id == tenant => Some(false),
            AclGrant::PublicRead => Some(true),
            _ => None,
        };
        let all = self.grants.iter().map(of_grant).chain([canned]).try_fold(false, |any, it| Some(any | it?));
        all.ok_or_else(|| {
            unsupported(
                "only the ACLs private and public-read are supported: give other accounts an access key",
            )
        })
    }
}

fn unsupported(text: impl Into<String>) -> Error {
    Error::new(Code::AccessControlListNotSupported, text)
}

/// Whether a version stores a requested `public-read`. A bucket that an operator has opened as a whole needs no stored ACL.
fn stores_public(bucket: &Bucket) -> Result<bool, Error> {
    match bucket.check_public_acl() {
        Ok(()) => Ok(true),
        Err(refusal) if bucket.public_access.is_some_and(|block| block.blocks_lists) => {
            Err(Error::new(Code::AccessDenied, refusal.message))
        }
        Err(_) if bucket.is_open_at_gateway => Ok(false),
        Err(refusal) => Err(unsupported(refusal.message)),
    }
}

/// Whether a policy or an operator has opened the version, whatever its ACL is.
fn is_covered(bucket: &Bucket, request: &GetRequest, head: &Head) -> bool {
    (request.version == 0 || head.object.is_latest) && bucket.exposure().covers(request.key.as_bytes())
}

impl<E: Env> RequestContext<E> {
    /// Checks the list of a new object, and returns whether the object stores `public-read`. Clients send `private` by habit, so
    /// it is accepted even where a policy makes the object public.
    ///
    /// # Errors
    ///
    /// `AccessControlListNotSupported`; `AccessDenied` for a bucket that blocks public ACLs.
    pub async fn check_new_acl(&self, bucket: &str, acl: &Acl) -> Result<bool, Error> {
        Ok(acl.is_public(self.caller.tenant.as_str())?
            && stores_public(&Box::pin(self.head_bucket(bucket)).await?)?)
    }

    /// Checks that a list for a bucket grants nothing that is not granted already.
    ///
    /// # Errors
    ///
    /// `AccessControlListNotSupported`.
    pub fn check_bucket_acl(&self, bucket: &str, acl: &Acl) -> Result<(), Error> {
        if acl.is_public(self.caller.tenant.as_str())? && !self.is_open_here(bucket) {
            return Err(unsupported(
                "a bucket cannot have a public ACL: use a bucket policy, or ACLs for its objects; for rclone, set no_check_bucket",
            ));
        }
        Ok(())
    }

    /// Whether a version is public, by its ACL or otherwise. An older version with `public-read` is served once it is current.
    ///
    /// # Errors
    ///
    /// `NoSuchKey`, `NoSuchVersion`, `AccessDenied`.
    pub async fn is_object_public(&self, bucket: &str, request: &GetRequest) -> Result<bool, Error> {
        let head = self.describe(bucket, request).await?;
        let settings = self.head_bucket(bucket).await?;
        Ok(is_covered(&settings, request, &head) || head.object.facts.is_public && settings.exposure().by_acl)
    }

    /// Replaces the list of a version.
    ///
    /// # Errors
    ///
    /// As [`check_new_acl`](Self::check_new_acl); `AccessControlListNotSupported` for `private` if the object would stay public.
    pub async fn put_object_acl(&self, bucket: &str, request: &GetRequest, acl: &Acl) -> Result<(), Error> {
        let wants_public = acl.is_public(self.caller.tenant.as_str())?;
        let head = self.describe(bucket, request).await?;
        let settings = self.head_bucket(bucket).await?;
        if !wants_public && is_covered(&settings, request, &head) {
            return Err(if settings.is_opened_by_operator() {
                opened_by_operator(Code::AccessControlListNotSupported)
            } else {
                unsupported("the bucket's policy keeps this object public: narrow or remove the policy first")
            });
        }
        let is_public = wants_public && stores_public(&settings)?;
        if is_public == head.object.facts.is_public || wants_public && !is_public {
            return Ok(());
        }
        let bucket = self.bucket(Right::Write, bucket, request.key.as_bytes())?;
        let set = bucket.set_public(&request.key, request.version, is_public).await;
        set.map_err(|error| missing(error.into(), request.version))
    }

    /// Checks the account that a request expects to own its bucket.
    ///
    /// # Errors
    ///
    /// `AccessDenied` for any other name than that of the caller's tenant.
    pub fn check_owner(&self, expected: &str) -> Result<(), Error> {
        if expected == self.caller.tenant.as_str() {
            return Ok(());
        }
        let text = format!(
            "the bucket does not belong to {expected:?}: use the name of the tenant as the expected bucket owner"
        );
        Err(Error::new(Code::AccessDenied, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list is private or public, and any other grant is refused.
    #[test]
    fn lists_have_two_meanings() {
        let canned = |name: &str| Acl { canned: Some(name.to_owned()), grants: Vec::new() };
        let granting = |grant| Acl { canned: None, grants: vec![AclGrant::Account("dijon".into()), grant] };
        for (acl, expected) in [
            (Acl::default(), Some(false)),
            (canned("private"), Some(false)),
            (canned("public-read"), Some(true)),
            (canned("public-read-write"), None),
            (granting(AclGrant::Account("dijon".into())), Some(false)),
            (granting(AclGrant::Account("beaune".into())), None),
            (granting(AclGrant::PublicRead), Some(true)),
            (granting(AclGrant::Other), None),
        ] {
            assert_eq!(acl.is_public("dijon").ok(), expected, "{acl:?}");
        }
    }
}
