//! Requests and responses, and the rules that hold for all of them.

pub(crate) mod cookie;
pub(crate) mod fields;
pub(crate) mod limiter;
pub(crate) mod origin;
pub(crate) mod response;
pub(crate) mod secret;
