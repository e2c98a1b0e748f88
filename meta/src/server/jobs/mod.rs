//! The loops that drive the [leader's jobs](crate::leader). They wait, call nodes and propose, and leave the decisions to the jobs.
//!
//! There are three loops, so that a slow job delays no repair.
//!
//! | loop | jobs |
//! | --- | --- |
//! | [`rounds`] | failure detection, repair, drain, rebalance, scrub, expiry |
//! | [`bulk`] | deletion and restore, whose commands take long |
//! | [`recoding`] | recoding, which waits for nodes |

pub(super) mod bulk;
pub(super) mod recoding;
pub(super) mod rounds;
