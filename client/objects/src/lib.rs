//! Objects as a service sees them: with their plain bytes and sizes, whether their bucket encrypts or not.
//!
//! The crate `client` moves stored bytes, and knows no keys. This crate adds what one service needs on top of it: encryption, one
//! limit for its memory, and the advice after an error. It is generic over `env`, so all of that runs in the simulator. The crate
//! `cadole` binds it to the real machine, and is the only stable API of it.
//!
//! | module | task |
//! | --- | --- |
//! | `service` | the state that all calls of a service share |
//! | `tenant_keys` | gets the tenant's keys from a gateway, and drops those that were erased |
//! | `put`, `download`, `copy` | encrypt and decrypt whole objects and ranges |
//! | `parts`, `upload` | do so for multipart uploads, and for uploads that outlast their process |
//! | `memory` | lends memory to the transfers |
//! | `error` | says what a caller may do |

mod copy;
mod download;
mod error;
mod memory;
mod parts;
mod put;
mod service;
mod tenant_keys;
mod upload;

pub use download::{Download, Found, show_plain};
pub use error::{Advice, Cause, Error};
pub use service::{Bucket, Holder, Service};
pub use upload::Upload;
