//! The documented public API of the crates `cadole`, `client` and `os` in the third released version.
//!
//! Every later version must compile this program unchanged. When it fails, correct the library, never this program. It
//! calls each function with the released types, builds each struct that allows it, matches each closed enum without a
//! fallback, and names the traits of each type. The programs of the earlier releases check the behaviour on a cluster, and
//! the first one implements `client::Source`.

// The compiler is the test, so nothing is called.
#![allow(dead_code)]

mod client_admin;
mod client_calls;
mod client_errors;
mod client_values;
mod host;
mod library;
mod signature;

fn main() {}
