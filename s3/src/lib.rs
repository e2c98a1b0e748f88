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
//! * `limits`, `shares`, `rate`: how tenants share a gateway. `health`: whether it can serve.
//! * [`put`], [`get`], [`copy`], [`delete`], [`uploads`], [`complete`], [`list`], [`versions`], [`buckets`], `locks`: the operations.
//!   `long`: large objects that come in one request.
//! * [`acl`], [`cors`], [`expiry`], [`etag`]: further rules of S3.

pub mod access;
pub mod acl;
pub mod buckets;
pub mod cipher;
pub mod complete;
pub mod copy;
pub mod cors;
pub mod delete;
pub mod digest;
pub mod error;
pub mod etag;
pub mod expiry;
pub mod get;
mod health;
pub mod keys;
mod limits;
pub mod list;
mod locks;
mod long;
pub mod put;
mod rate;
pub mod seal;
mod shares;
pub mod uploads;
mod verify;
pub mod versions;

pub use access::{Caller, Gateway, Settings, Work};
pub use error::{Code, Refusal};
pub use limits::Limits;
pub use seal::SealingKey;
pub use shares::Turn;
