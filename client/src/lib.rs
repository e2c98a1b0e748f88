//! The client logic: put, get, delete, list and the calls of operators. It is generic over `env`, so it also runs
//! in the simulator. Services use the crate `cadole`, which binds it to the real machine.
//!
//! A [`Cluster`] is reached through its metadata servers. A cluster has [`Tenant`]s, a tenant has [`Bucket`]s,
//! and a bucket has objects under keys. [`Admin`] is for operators. Objects are immutable: a put creates a new
//! version. The operations on each key are linearizable.
//!
//! # What is promised
//!
//! - When a put returns, its [`Receipt`] says which simultaneous failures the object tolerates from now on
//!   (`tolerates: 2 disks, 1 rack`). Before that, no part of the object is visible. Only [`PutError::Unknown`]
//!   leaves open whether the object is visible: the commit was sent, but not answered.
//! - A get returns correct bytes or an error, never wrong bytes. Each 64 KiB block is verified when it arrives.
//!   Missing blocks are reconstructed from verified blocks. The last piece of a whole object is returned only
//!   when the checksum of the object is correct.
//! - A put or a get holds at most three stripes in memory, and at most 128 MiB with their parity, whatever the
//!   size of the object.
//! - On a slow link, the stripes of all transfers wait for each other, and their time limits do not run meanwhile.
//! - A put may take up to a week. A slow put commits its stripes as the parts of a hidden upload.
//! - One slow or dead disk stops neither a put nor a get. A get asks other shards after three times the median
//!   latency, at most after a second. A put moves to another group, or continues without the disk as long as
//!   the profile's `min_durable` shards of each stripe are durable. Failed places are avoided for some seconds,
//!   so that not every stripe waits for them.
//!
//! # How an object is stored
//!
//! An object of at most 4 KiB is stored in the metadata record. A larger object, up to the profile's limit for
//! small objects, is replicated. All other objects are erasure-coded. The client cuts them into stripes of `k`
//! data shards, and adds `m` parity shards to each stripe. It writes the shards of a stripe in parallel to the
//! disks of one placement group, and sends the next stripes while the first ones are still on their way. A get
//! fetches only the blocks of the data shards that hold wanted bytes, and decodes only when one of these shards
//! does not arrive.
//!
//! # Example
//!
//! ```no_run
//! use bytes::Bytes;
//! use client::{Cluster, GetOptions, Options, PutOptions};
//! use env::Env;
//!
//! async fn example<E: Env>(env: E) -> Result<(), Box<dyn std::error::Error>> {
//!     let options = Options::new(vec!["meta-1.example:7101".to_owned()]);
//!     let cluster = Cluster::connect(env, options).await?;
//!     let tenant = cluster.tenant("dijon".parse()?);
//!     tenant.create_bucket(&"archive".parse()?, &"rs-4-2".parse()?).await?;
//!     let bucket = tenant.bucket("archive".parse()?);
//!
//!     let key = "2026/minutes.txt".parse()?;
//!     let receipt = bucket.put(&key, Bytes::from("The session is opened."), PutOptions::default()).await?;
//!     assert!(receipt.to_string().starts_with("tolerates: "));
//!
//!     let mut stream = bucket.get(&key, GetOptions::default()).await?;
//!     while let Some(bytes) = stream.next().await? {
//!         println!("{} bytes", bytes.len());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! # Inside
//!
//! Decisions are plain code with tests of its own: which slots have which stripes (`put/progress`), which group
//! takes an extent (`put/choice`), when a put gives up (`put/retries`), which shard to ask next (`get/stripe`),
//! and where the bytes are stored (`get/plan`). The async code around them (`put/extent`, `get/fetch`) waits,
//! and carries out the decisions.
//! The caller reads and writes files: this crate takes a [`Source`] and returns [`bytes::Bytes`].

mod admin;
mod bucket;
mod cluster;
mod copy_plan;
#[doc(hidden)]
pub mod copying;
mod doubts;
mod error;
mod exact;
mod get;
mod group;
mod incident;
mod keys;
mod lanes;
mod latency;
mod leases;
mod link;
mod listing;
mod lookups;
mod maintenance;
mod memory;
mod object;
mod options;
mod portal;
mod protect;
mod put;
#[doc(hidden)]
pub mod read_back;
mod resumable;
#[doc(hidden)]
pub mod rewrite;
mod session;
mod source;
mod suspects;
mod tenant;
mod upkeep;
mod upload;

pub use admin::Admin;
pub use bucket::Bucket;
pub use cluster::Cluster;
#[doc(hidden)]
pub use copy_plan::{CopyPlan, CopySource, Pieces};
pub use env::rpc::CallError;
pub use error::{DeleteError, Error, GetError, PutError, Reasons, SourceError};
pub use exact::{CopyError, Selection};
pub use get::ObjectStream;
pub use listing::{ListOptions, Listing, Page, S3ObjectPage, VersionsPage};
#[doc(hidden)]
pub use memory::Lender;
pub use object::{
    FullReceipt, ObjectInfo, ObjectStat, Precondition, Receipt, S3Object, SiteTolerance, Tolerance,
};
pub use options::{GetOptions, Options, PutOptions};
#[doc(hidden)]
pub use put::{commit_error, span::Span};
pub use resumable::{Resumable, Resumed};
pub use source::Source;
pub use tenant::Tenant;
pub use upload::CreatedVersion;
