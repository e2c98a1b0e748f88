//! Records the operations of clients, and decides whether their results are correct.
//!
//! The simulator and the chaos test both use these checkers. They neither wait, draw random numbers, nor use a host.
//!
//! * [`content`]: generates the bytes of each value from its id. So no object must be stored for a comparison, and
//!   wrong bytes can be traced to the value that they belong to.
//! * [`Ledger`]: every operation of every client, from its begin to its end. Its owner protects it with a lock.
//! * [`outcome`]: the meaning of each result of the client library.
//! * [`verify`]: compares the bytes and metadata of a read with those of its put.
//! * [`linear`]: decides whether the history of one key is that of an atomic register.
//! * [`Report`]: the result for all keys of a ledger.
//!
//! A workload makes these calls for each operation:
//!
//! ```text
//! let value = ledger.new_value();
//! let index = ledger.begin(client, key, Op::Put { value, size, condition: Condition::Any }, now);
//! let result = bucket.put(key, Content::new(value, size) …).await;
//! ledger.end(index, Outcome::Acknowledged(receipt), now);
//! ```
//!
//! [`Ledger::begin_page`] and [`Ledger::end_page`] do the same for a page of a listing. At the end,
//! `Report::of(&ledger, Limits::default())` returns the result. Operations that never ended count as
//! [`Outcome::Unknown`].
//!
//! This crate does not check whether receipts promise too much, nor consistency between several keys. The service
//! reads a page of a listing at one instant, but this crate treats it as an independent read of each key.

pub mod content;
mod ledger;
pub mod linear;
mod operation;
pub mod outcome;
mod page;
mod report;
#[cfg(test)]
mod tests;
pub mod verify;

pub use content::ValueId;
pub use ledger::Ledger;
pub use linear::{Limits, Verdict};
pub use operation::{Condition, Key, ObjectRead, Op, OpIndex, Operation, Outcome, Receipt};
pub use page::{Listed, Page, PageFault, PageIndex, PageRequest};
pub use report::{KeyFault, Report};
