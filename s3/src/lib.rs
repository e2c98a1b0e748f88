//! S3 semantics of buckets, objects and access keys, over the client library.
//!
//! [`Gateway`] finds out who signs with an access key; a [`Caller`] may do what its grants say, and works on the buckets of its
//! tenant alone. Each operation is a method of [`Work`]: it takes what an S3 request says, parsed, and answers with what S3
//! wants to hear, or with a [`Refusal`] that has S3's code and a sentence that says what to do.
//!
//! There is no HTTP here and no XML: `gateway` has both. So all of this runs in the simulator.
//!
//! * [`access`]: authentication and grants. [`keys`]: new access keys. [`seal`]: secrets that metadata servers cannot read.
//!   [`cipher`]: encryption of objects.
//! * [`digest`]: MD5 and the other checksums, computed beside the put, and compared before anything becomes visible.
//! * `locks`: object lock. `turns`: how requests share the memory of a gateway. `long`: large objects that come in one request.
//! * [`put`], [`get`], [`delete`], [`uploads`], [`list`], [`versions`], [`buckets`], [`cors`]: the operations. [`etag`]: what clients compare.

pub mod access;
pub mod buckets;
pub mod cipher;
pub mod cors;
pub mod delete;
pub mod digest;
pub mod error;
pub mod etag;
pub mod get;
pub mod keys;
pub mod list;
mod locks;
mod long;
pub mod put;
pub mod seal;
mod turns;
pub mod uploads;
pub mod versions;

pub use access::{Caller, Gateway, Limits, Settings, Work};
pub use error::{Code, Refusal};
pub use seal::SealingKey;
