//! The objects that a test has put, and their check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use client::{Bucket, Receipt};
use futures_util::{StreamExt, stream};
use history::{Condition, Key, Outcome};
use load::{Book, Content, Library, PLAIN, lock};
use os::Host;

use crate::TIMEOUT;

/// The record of all operations on one bucket.
pub struct Ledger(Arc<Book>);

impl Default for Ledger {
    fn default() -> Self {
        Self(Arc::new(Book::new(Instant::now())))
    }
}

impl Ledger {
    /// Puts an object, which has to succeed.
    pub async fn put(&self, bucket: &Bucket<Host>, name: &str, size: u64) -> Receipt {
        let put = self.client(bucket, 0).put(&key(name), size, Condition::Any).await;
        put.unwrap_or_else(|error| panic!("put {name}: {error:#}")).expect("a put without a condition")
    }

    /// Puts an object of each size, `at_once` at a time.
    pub async fn fill(&self, bucket: &Bucket<Host>, sizes: impl IntoIterator<Item = u64>, at_once: usize) {
        let put = async |(number, size)| {
            self.put(bucket, &format!("fill/{number}"), size).await;
        };
        stream::iter((self.operation_count()..).zip(sizes)).for_each_concurrent(at_once, put).await;
    }

    /// Reads every key back, and fails if a read fails or the history of any key is impossible.
    pub async fn check(&self, bucket: &Bucket<Host>, when: &str) {
        let client = self.client(bucket, 0);
        let keys = lock(&self.0.ledger).keys();
        let read = async |key| client.get(key, None).await.err().map(|error| format!("{key}: {error:#}"));
        let failures: Vec<Option<String>> = stream::iter(&keys).map(read).buffer_unordered(6).collect().await;
        self.judge(failures.into_iter().flatten().collect(), when);
        eprintln!("{when}: {} keys are right", keys.len());
    }

    /// Fails if there are `failures`, or if the history of any key is impossible.
    pub(crate) fn judge(&self, mut failures: Vec<String>, when: &str) {
        failures.extend(self.0.check_history().expect(when).into_iter().map(|finding| finding.text));
        assert!(failures.is_empty(), "{when}: {} faults:\n{}", failures.len(), failures.join("\n"));
    }

    /// The objects that the last read of each key has found, by their names. Call [`check`](Self::check) first.
    pub fn objects(&self) -> BTreeMap<String, Content> {
        let mut objects = BTreeMap::new();
        for operation in lock(&self.0.ledger).operations() {
            let Outcome::Read(found) = &operation.outcome else { continue };
            let name = operation.key.name.to_string();
            match found.as_ref().and_then(|found| Some(Content::new(found.value?.0, found.size))) {
                Some(content) => objects.insert(name, content),
                None => objects.remove(&name),
            };
        }
        assert!(!objects.is_empty(), "no read has found an object");
        objects
    }

    pub(crate) fn client(&self, bucket: &Bucket<Host>, number: u32) -> Library {
        Library { book: self.0.clone(), number, buckets: vec![bucket.clone()], timeout: TIMEOUT }
    }

    pub(crate) fn operation_count(&self) -> usize {
        lock(&self.0.ledger).operations().len()
    }
}

pub(crate) fn key(name: &str) -> Key {
    Key { bucket: PLAIN, name: crate::key(name) }
}
