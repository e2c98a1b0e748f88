//! Cadole is an erasure-coded, distributed object store. Services use it through this crate.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = cadole::Cluster::from_env().await?; // or ::open("client.toml")
//! let bucket = cluster.bucket("archives")?;
//!
//! let receipt = bucket.put("2026/minutes.pdf", tokio::fs::File::open("minutes.pdf").await?).await?;
//! println!("{receipt}"); // tolerates: 2 disks, 1 rack
//!
//! let minutes = bucket.get("2026/minutes.pdf").await?.bytes().await?;
//! println!("{} bytes", minutes.len());
//! # Ok(())
//! # }
//! ```
//!
//! A [`Cluster`] has [`Bucket`]s, and a bucket has objects under keys. An operation starts when it is awaited.
//! Its options are methods that are called before the `await`: `bucket.put(key, file).if_absent().await`. All
//! types are [`Send`], and work from any runtime or executor: the library keeps its connections on threads of its own.
//!
//! # Promises
//!
//! - When a put returns, the object is durable. Its [`Receipt`] says how many disks and racks may fail at the
//!   same time from now on. Before that, no part of the object is visible.
//! - A get returns correct bytes or an error, never wrong bytes.
//! - A put or get holds at most three stripes in memory (18 MiB with the profile `rs-4-2`, and never more
//!   than 128 MiB), whatever the size of the object. A put may have 5 TiB, and take a week.
//! - Every operation may be dropped at any time. Its documentation says what may have happened by then.
//! - [`Error::remedy`] says what the caller may do: repeat the operation, correct the request, or call an operator. A repeated
//!   change takes effect once, and a repeated read goes on where it has failed.
//! - Objects are encrypted if their bucket or their tenant asks for that. S3 clients read them, and the reverse.
//!
//! # Configuration
//!
//! [`Cluster::from_env`] reads the configuration file of `clusterctl`, and environment variables: see
//! [`Config`]. [`Cluster::builder`] takes the settings from the program. When a certificate is renewed on disk, the program uses
//! the new one within an hour, or as soon as the old one is refused.
//!
//! Each call has a `tracing` span `cadole`, with the fields `call`, `bucket`, `key` and `error`. [`Cluster::metrics`] has counters.
//!
//! # Features
//!
//! | feature | adds |
//! | --- | --- |
//! | `object_store` | [`Bucket::object_store`], for DataFusion, delta-rs, Lance and others |
//! | `aws-lc` | faster encryption on processors with AVX-512; needs a C compiler and a minute to compile |

mod body;
mod bucket;
mod builder;
mod calls;
mod cluster;
mod config;
mod copy;
mod delete;
mod error;
mod get;
mod list;
mod lock;
mod put;
mod reader;
mod settings;
#[cfg(feature = "object_store")]
pub mod store;
mod upload;
mod versions;
mod writer;

pub use body::Body;
pub use bucket::Bucket;
pub use builder::Builder;
pub use bytes::Bytes;
pub use calls::{CallMetrics, Metrics};
pub use client::{
    CallError, DeleteError, Error as ServiceError, FullReceipt, GetError, ObjectInfo, PutError, Reasons,
    Receipt, Resumed, SiteTolerance, SourceError, Tolerance,
};
pub use cluster::Cluster;
pub use config::{Config, ConfigError, S3, Tls};
pub use copy::CopyObject;
pub use delete::Delete;
pub use error::{Error, ErrorKind};
pub use get::{Get, Object};
pub use list::{Entries, Entry, Objects};
pub use lock::{Lock, LockMode, Retention};
#[cfg(feature = "object_store")]
pub use object_store;
pub use os::{CredentialsError, StartError};
pub use proto::{
    BucketName, ErrorCode, Failure, InvalidInput, ObjectKey, ProfileName, Remedy, StripeIndex, TenantName,
    Timestamp, Version,
};
pub use put::Put;
pub use reader::Reader;
pub use settings::{ExpiryRule, Settings};
pub use upload::{Upload, UploadId};
pub use versions::{ObjectVersion, Versions};
pub use writer::Writer;

/// The kinds of a [`Put`], which decide about its options. A program need not name them.
pub mod kind {
    pub use crate::put::{Commits, Describes};
    pub use crate::upload::{Later, Rest};
    pub use crate::writer::Written;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program may move every value and every future of this library to another thread. This function compiles only
    /// while that is true.
    #[allow(dead_code)]
    fn all_is_send(cluster: &Cluster, bucket: &Bucket, object: Object) {
        fn is_send(_: impl Send) {}
        is_send((cluster.clone(), bucket.clone(), bucket.list(""), bucket.list_folder("")));
        is_send((Cluster::from_env(), Cluster::open(""), cluster.buckets(), cluster.create_bucket("", "")));
        is_send((cluster.delete_bucket(""), cluster.clone().close()));
        is_send((
            bucket.put("", "").into_future(),
            bucket.get("").into_future(),
            bucket.delete("").into_future(),
        ));
        is_send((bucket.writer("").into_future(), bucket.reader(""), bucket.versions(""), bucket.settings()));
        is_send((
            bucket.create_upload("").into_future(),
            bucket.copy("", "").into_future(),
            bucket.uploads(""),
        ));
        is_send((bucket.delete_many([""]), bucket.set_tags("", None, [("", "")]), bucket.set_expiry([])));
        is_send((object.bytes(), Cluster::builder().connect(), bucket.delete_versions([("", Version(1))])));
        is_send((
            cluster.ensure_bucket(""),
            bucket.set_encryption(true),
            bucket.lock_of("", None),
            bucket.legal_hold("", None),
        ));
    }

    /// A future that holds a reference to a handle is `Send` only if the handle is `Sync`.
    #[test]
    fn handles_are_sync() {
        fn is_sync<T: Sync>() {}
        is_sync::<(Object, Reader, Writer, Objects, Entries, Versions, Upload)>();
    }
}
