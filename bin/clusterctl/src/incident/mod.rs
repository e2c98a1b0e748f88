//! The commands that stop an attack on a tenant, examine it, and undo it. They need level 3.

pub(crate) mod freeze;
pub(crate) mod purge;
pub(crate) mod report;
pub(crate) mod restore;
