//! The identity provider, and the sessions of the people who have signed in there.

mod answers;
pub(crate) mod provider;
mod sessions;

pub(crate) use provider::{Account, Provider};
pub(crate) use sessions::{Confirmation, Session, Sessions};
