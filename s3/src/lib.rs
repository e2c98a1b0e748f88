//! S3 semantics of buckets, objects and access keys, over the client library.
//!
//! [`Gateway`] looks up the holder of an access key. A [`Caller`] has the permissions of that key, within the buckets of its
//! tenant. Each operation is a method of [`RequestContext`]. It takes a parsed S3 request, and returns the values for the
//! response, or an [`Error`] with S3's code and a message that names the remedy.
//!
//! HTTP and XML belong to the program `bin/cadole-s3`, so all of this crate runs in the simulator.
//!
//! * [`access`]: authentication and grants. [`access_keys`]: new access keys. `access_key_use`: reports of their last use.
//! * `traffic`: the counts of each key, and its networks. [`records`]: which objects each key has read.
//! * [`encryption`]: which requests encrypt, and with which key. `key_cache`: the keys in a gateway's memory. The keys themselves and
//!   the cipher are in the crate [`keys`].
//! * [`digest`]: MD5 and the other checksums, computed beside the put, and compared before anything becomes visible.
//! * `limits`, `memory`, `rate`: how tenants share a gateway. `health`: whether it can serve.
//! * [`put`], [`get`], [`copy`], [`delete`], [`uploads`], [`complete`], [`list`], [`versions`], [`buckets`], `locks`: the operations.
//!   `long`: large objects that come in one request.
//! * [`public`]: readers without a signature. [`policy`], [`acl`]: how tenants publish.
//! * [`veeam`]: the documents that Veeam reads. [`cors`], [`expiry`], [`etag`]: further rules of S3.

pub mod access;
mod access_key_use;
pub mod access_keys;
pub mod acl;
pub mod buckets;
pub mod complete;
pub mod copy;
pub mod cors;
pub mod delete;
pub mod digest;
pub mod encryption;
pub mod error;
pub mod etag;
pub mod expiry;
pub mod get;
mod health;
mod key_cache;
mod limits;
pub mod list;
mod locks;
mod md5_lanes;
mod memory;
pub mod policy;
pub mod portal;
pub mod public;
pub mod put;
mod rate;
pub mod records;
mod traffic;
pub mod uploads;
pub mod veeam;
pub mod versions;

pub use access::{Caller, Gateway, RequestContext, Settings};
pub use error::{Code, Error};
pub use key_cache::TENANT_KEY_TTL;
pub use limits::Limits;
