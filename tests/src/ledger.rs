//! Records acknowledged operations, and compares them with the objects in a bucket.

use std::collections::BTreeMap;

use client::{Bucket, GetError};
use futures_util::{StreamExt, stream};
use os::Host;

use crate::Content;

/// The expected content of each key. A key has only one writer at a time.
#[derive(Debug, Default)]
pub struct Ledger {
    keys: BTreeMap<String, Entry>,
}

#[derive(Debug, Default)]
struct Entry {
    acknowledged: Option<Content>,
    /// Requested puts without an acknowledgement. Each of them may exist or not.
    open: Vec<Content>,
}

/// The result of reading all objects back.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Number of objects that match their acknowledged content.
    pub right: usize,
    /// Number of unacknowledged puts that created a complete object.
    pub whole_unacknowledged: usize,
    /// Number of unacknowledged puts that left no object.
    pub absent_unacknowledged: usize,
    /// One line for each broken promise.
    pub wrong: Vec<String>,
}

impl Ledger {
    /// Creates an empty ledger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Puts and records an object of each size, `at_once` at a time.
    pub async fn fill(
        &mut self,
        bucket: &Bucket<Host>,
        sizes: impl IntoIterator<Item = u64>,
        at_once: usize,
    ) {
        let puts = (self.keys.len() as u64..).zip(sizes).map(|(number, size)| async move {
            let name = format!("fill/{number}");
            let content = Content::new(number, size);
            crate::put(bucket, &name, content).await.expect("a put of a cluster that can serve");
            (name, content)
        });
        let mut puts = stream::iter(puts).buffer_unordered(at_once);
        while let Some((name, content)) = puts.next().await {
            self.acknowledge(&name, content);
        }
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Records the start of a put.
    pub fn begin(&mut self, key: &str, content: Content) {
        self.keys.entry(key.to_owned()).or_default().open.push(content);
    }

    /// Records the acknowledgement of a put.
    pub fn acknowledge(&mut self, key: &str, content: Content) {
        let entry = self.keys.entry(key.to_owned()).or_default();
        entry.open.retain(|open| *open != content);
        entry.acknowledged = Some(content);
    }

    /// Records the acknowledgement of a delete: the key has no object.
    pub fn delete(&mut self, key: &str) {
        self.keys.insert(key.to_owned(), Entry::default());
    }

    /// Keys with an acknowledged object, and their contents.
    pub fn acknowledged(&self) -> impl Iterator<Item = (&str, Content)> {
        self.keys.iter().filter_map(|(key, entry)| Some((key.as_str(), entry.acknowledged?)))
    }

    /// Reads every key back, several at a time.
    pub async fn read_back(&self, bucket: &Bucket<Host>) -> Verdict {
        let reads =
            self.keys.iter().map(|(key, entry)| async move { (key, entry, crate::get(bucket, key).await) });
        let mut verdict = Verdict::default();
        let mut reads = stream::iter(reads).buffer_unordered(6);
        while let Some((key, entry, read)) = reads.next().await {
            verdict.judge(key, entry, read.as_deref());
        }
        verdict
    }

    /// Reads every key back, and fails if any object breaks its promise.
    pub async fn check(&self, bucket: &Bucket<Host>, when: &str) {
        let verdict = self.read_back(bucket).await;
        assert!(
            verdict.wrong.is_empty(),
            "{when}: {} of {} keys are wrong:\n{}",
            verdict.wrong.len(),
            self.keys.len(),
            verdict.wrong.join("\n")
        );
        eprintln!(
            "{when}: {} objects right; unacknowledged: {} whole, {} absent",
            verdict.right, verdict.whole_unacknowledged, verdict.absent_unacknowledged
        );
    }
}

impl Verdict {
    fn judge(&mut self, key: &str, entry: &Entry, read: Result<&[u8], &GetError>) {
        let matches = |content: &Content, bytes| content.difference(bytes).is_none();
        match (read, &entry.acknowledged) {
            (Ok(bytes), Some(acknowledged)) if matches(acknowledged, bytes) => self.right += 1,
            (Ok(bytes), _) if entry.open.iter().any(|open| matches(open, bytes)) => {
                self.whole_unacknowledged += 1;
            }
            (Err(GetError::NoSuchObject(_)), None) => self.absent_unacknowledged += 1,
            (Ok(bytes), Some(acknowledged)) => {
                let difference = acknowledged.difference(bytes).unwrap_or_default();
                self.wrong.push(format!("{key}: WRONG BYTES: {difference}"));
            }
            (Ok(bytes), None) => {
                self.wrong.push(format!("{key}: {} bytes that nobody wrote", bytes.len()));
            }
            (Err(error), Some(_)) => self.wrong.push(format!("{key}: acknowledged, but: {error}")),
            (Err(error), None) => self.wrong.push(format!("{key}: cannot tell whether it is there: {error}")),
        }
    }
}
