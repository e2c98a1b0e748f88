//! Objects that no client replaces or deletes.
//!
//! Clients replace most objects within seconds. These ones go through every move, repair and recoding of a run, and the audit reads
//! them at its end.

use client::{Bucket, PutError, PutOptions, Receipt};
use simhost::SimEnv;

use super::ledger_receipt;
use super::verify::VALUE;
use crate::history::{Condition, Key, Op, Outcome, content};
use crate::world::cluster::Cluster;
use crate::world::process::lock;

/// The number of the client that puts these objects, and reads all objects at the end.
pub(crate) const AUDITOR: u32 = 0;

/// Puts an object, and records that in the ledger.
pub(crate) async fn put(
    cluster: &Cluster,
    bucket: &Bucket<SimEnv>,
    key: &Key,
    size: u64,
) -> Result<Receipt, PutError> {
    let (value, index) = {
        let mut ledger = lock(&cluster.ledger);
        let value = ledger.new_value();
        let op = Op::Put { value, size, condition: Condition::Any };
        (value, ledger.begin(AUDITOR, key.clone(), op, cluster.world.now()))
    };
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
    content::fill(value, 0, &mut bytes);
    let mut options = PutOptions::default();
    options.user_metadata.insert(VALUE.to_owned(), value.0.to_string());
    let receipt = bucket.put(&key.name, bytes::Bytes::from(bytes), options).await;
    let outcome = match &receipt {
        Ok(receipt) => Outcome::Acknowledged(ledger_receipt(receipt)),
        Err(_) => Outcome::Unknown,
    };
    lock(&cluster.ledger).end(index, outcome, cluster.world.now());
    receipt
}
