//! The state behind the portal of tenants, from level 3 on.
//!
//! | module | subject |
//! | --- | --- |
//! | [`rows`] | the keys of the table `portal` |
//! | [`roster`] | the members and invitations of a tenant |
//! | [`sessions`] | sign-in and sign-out; an ID token works once |
//! | [`acts`] | the changes that members make |
//! | [`buckets`] | their buckets and settings |
//! | [`search`] | the search for lost files |
//! | [`files`] | their versions, and their undelete |
//! | [`copies`] | the restore of a version under a new name |
//! | [`authors`] | the changes and the losses of each author, and the restore by author |
//! | [`manage`] | the changes that operators make |
//! | [`events`] | the audit records, and the history that a tenant sees |
//! | [`usage`] | one sample of a tenant's usage for each day |
//! | [`views`] | the answers to the queries of members |
//!
//! A gateway has verified the person before a request arrives here. The state checks the session, the membership and the role again,
//! so a removal takes effect in the order of the log. An act passes the same handler as the command of an operator or an S3 client,
//! and therefore the freeze, too.

mod acts;
mod authors;
mod buckets;
mod copies;
mod events;
mod files;
mod manage;
mod roster;
pub(super) mod rows;
mod search;
mod sessions;
mod usage;
pub(crate) mod views;

use env::StorageError;
use proto::wire::PortalRefusal;
use proto::{Failure, InvalidInput};

use crate::db::error::Error;
use crate::db::tx::{Notice, Tx};
use crate::features::portal::events::show_in_portal;
use crate::features::portal::roster::forget_roster;
use crate::sites::SiteLayer;

pub use manage::list_rosters;
pub use views::read_portal;

pub(crate) use acts::portal_act;
pub(crate) use manage::manage_portal;
pub(crate) use usage::sample_tenants;
pub use views::bucket_of_each_profile;

/// A step of `apply`: takes the notices that the lower layers have left during the command.
pub(crate) fn take_notices(state: &SiteLayer, tx: &mut Tx<'_>) -> Result<(), StorageError> {
    for notice in std::mem::take(&mut tx.notices) {
        match notice {
            Notice::Changed { tenant, event } => show_in_portal(state, tx, &tenant, &event)?,
            Notice::MembersEnd { tenant } => forget_roster(state, tx, &tenant)?,
        }
    }
    Ok(())
}

/// Why a member's request has no result.
#[derive(Debug)]
enum PortalError {
    Refused(PortalRefusal),
    Storage(StorageError),
}

type PortalResult<T> = Result<T, PortalError>;

/// Separates a refusal, which is an answer, from a failure of the store.
fn settled<T>(result: PortalResult<T>) -> Result<Result<T, PortalRefusal>, StorageError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(PortalError::Refused(refusal)) => Ok(Err(refusal)),
        Err(PortalError::Storage(error)) => Err(error),
    }
}

impl From<PortalRefusal> for PortalError {
    fn from(refusal: PortalRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Failure> for PortalError {
    fn from(failure: Failure) -> Self {
        Self::Refused(failure.into())
    }
}

impl From<InvalidInput> for PortalError {
    fn from(error: InvalidInput) -> Self {
        Self::Refused(error.into())
    }
}

impl From<StorageError> for PortalError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<Error> for PortalError {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(failure) => failure.into(),
            Error::Storage(error) => error.into(),
        }
    }
}

impl From<PortalRefusal> for Error {
    fn from(refusal: PortalRefusal) -> Self {
        Failure::new(refusal.problem().code(), refusal.message).into()
    }
}
