//! TODO

pub(super) mod bulk;
pub(super) mod recoding;
pub(super) mod rounds;
