//! Access control lists. Only one list exists here: the tenant may do everything. Requests for lists that change nothing are accepted.

use env::Env;

use crate::access::RequestContext;
use crate::error::{Code, Error};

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
    fn changes_nothing(&self, tenant: &str, is_public: bool) -> bool {
        let is_canned_kept = match self.canned.as_deref() {
            None | Some("" | "private" | "bucket-owner-full-control" | "bucket-owner-read") => true,
            Some("public-read") => is_public,
            Some(_) => false,
        };
        let is_kept = |grant: &AclGrant| match grant {
            AclGrant::Account(id) => id == tenant,
            AclGrant::PublicRead => is_public,
            AclGrant::Other => false,
        };
        is_canned_kept && self.grants.iter().all(is_kept)
    }
}

impl<E: Env> RequestContext<E> {
    /// Checks that a list for this bucket or one of its objects grants nothing that is not granted already.
    ///
    /// # Errors
    ///
    /// `AccessControlListNotSupported`.
    pub fn check_acl(&self, bucket: &str, acl: &Acl) -> Result<(), Error> {
        if acl.changes_nothing(self.caller.tenant.as_str(), self.is_public(bucket)) {
            return Ok(());
        }
        let text = "ACLs that grant access to others are not supported: ask an operator for an access key or a public bucket";
        Err(Error::new(Code::AccessControlListNotSupported, text))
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

    /// A list is accepted only if it grants nothing new.
    #[test]
    fn lists_grant_nothing() {
        let canned = |name: &str| Acl { canned: Some(name.to_owned()), grants: Vec::new() };
        let granting = |grant| Acl { canned: None, grants: vec![grant] };
        for (acl, when_private, when_public) in [
            (Acl::default(), true, true),
            (canned("private"), true, true),
            (canned("public-read"), false, true),
            (canned("public-read-write"), false, false),
            (granting(AclGrant::Account("dijon".into())), true, true),
            (granting(AclGrant::Account("beaune".into())), false, false),
            (granting(AclGrant::PublicRead), false, true),
            (granting(AclGrant::Other), false, false),
        ] {
            let found = [false, true].map(|is_public| acl.changes_nothing("dijon", is_public));
            assert_eq!(found, [when_private, when_public], "{acl:?}");
        }
    }
}
