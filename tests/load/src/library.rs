//! Operations through the client library. An operation succeeds if the cluster has answered it, even with a refusal.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use client::{Bucket, GetError, GetOptions, ListOptions, ObjectInfo, PutOptions, Receipt, S3Object};
use history::outcome::{self, Ended, ledger_receipt, precondition};
use history::verify::{VALUE, range_of};
use history::{Condition, Key, Listed, Op, OpIndex, Outcome, Page, PageRequest};
use os::Host;
use simhost::Stream;

use crate::{Book, Content, Kept, Promise, draw_range, lock};

/// A client of the library.
pub struct Library {
    /// The record that all clients share.
    pub book: Arc<Book>,
    /// The number of this client in the ledger.
    pub number: u32,
    /// The buckets, in the order of their numbers.
    pub buckets: Vec<Bucket<Host>>,
    /// The time limit of puts and gets.
    pub timeout: Duration,
}

impl Library {
    /// Runs a random operation on the key. A put has `size` bytes. Without a size, the operation is neither a put nor a get.
    pub async fn any(&self, key: &Key, size: Option<u64>, draws: &Stream) -> anyhow::Result<()> {
        let condition = match (draws.below(6), self.book.newest(key)) {
            (0, _) => Condition::MustNotExist,
            (1 | 2, Some((version, _))) => Condition::IfVersion(version),
            _ => Condition::Any,
        };
        match (draws.below(13), size) {
            (0..=4, Some(size)) => self.put(key, size, condition).await.map(drop),
            (5..=8, Some(_)) => self.get(key, draw_range(draws)).await,
            (9 | 10, _) if condition != Condition::MustNotExist => self.delete(key, condition).await,
            (11, _) => self.list(key).await,
            _ => self.head(key).await,
        }
    }

    /// Puts a new value. There is no receipt if the condition does not hold.
    pub async fn put(&self, key: &Key, size: u64, condition: Condition) -> anyhow::Result<Option<Receipt>> {
        let (index, value) = self.book.begin_put(self.number, key, size, condition);
        let options = PutOptions {
            user_metadata: BTreeMap::from([(VALUE.to_owned(), value.0.to_string())]),
            precondition: precondition(condition),
            timeout: Some(self.timeout),
            ..PutOptions::default()
        };
        match self.bucket(key).put(&key.name, Content::new(value.0, size).source(), options).await {
            Ok(receipt) => {
                self.book.end(index, Outcome::Acknowledged(ledger_receipt(&receipt)));
                self.book.keep(
                    Kept { key: key.clone(), version: receipt.version, value, size, is_locked: false },
                    None,
                );
                Ok(Some(receipt))
            }
            Err(error) => self.failed(index, outcome::of_put(&error), error.into()).map(|()| None),
        }
    }

    /// Gets an object or a range of it, and compares the bytes with those of its put.
    pub async fn get(&self, key: &Key, range: Option<Range<u64>>) -> anyhow::Result<()> {
        let index = self.book.begin(self.number, key, Op::Get { range: range.clone() });
        let options = GetOptions { range: range.clone(), timeout: Some(self.timeout) };
        let mut stream = match self.bucket(key).get(&key.name, options).await {
            Ok(stream) => stream,
            Err(error) => return self.read_failed(index, range.as_ref(), error),
        };
        let mut pieces = Vec::new();
        let end = loop {
            match stream.next().await {
                Ok(Some(piece)) => pieces.push(piece),
                Err(error) if pieces.is_empty() => return self.read_failed(index, range.as_ref(), error),
                end => break end,
            }
        };
        let found = self.book.check_read(key, stream.info(), range.as_ref(), &pieces, end.is_ok())?;
        self.book.end(index, Outcome::Read(Some(found)));
        Ok(end.map(drop)?)
    }

    async fn head(&self, key: &Key) -> anyhow::Result<()> {
        let index = self.book.begin(self.number, key, Op::Head);
        match self.bucket(key).describe(&key.name, 0).await {
            Ok((object, _)) => {
                let found =
                    (!object.is_marker).then(|| self.book.check_info(key, &as_put(object))).transpose()?;
                self.book.end(index, Outcome::Read(found));
            }
            Err(error) => self.read_failed(index, None, error)?,
        }
        Ok(())
    }

    async fn delete(&self, key: &Key, condition: Condition) -> anyhow::Result<()> {
        let index = self.book.begin(self.number, key, Op::Delete { condition });
        match self.bucket(key).delete(&key.name, precondition(condition)).await {
            Ok(existed) => self.book.end(index, Outcome::Deleted { existed }),
            Err(error) => self.failed(index, outcome::of_delete(&error), error.into())?,
        }
        Ok(())
    }

    /// Lists all pages under the prefix that ends at the last slash of the key.
    async fn list(&self, key: &Key) -> anyhow::Result<()> {
        let name = key.name.as_bytes();
        let prefix = name.slice(..name.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1));
        let mut request =
            PageRequest { bucket: key.bucket, prefix: prefix.clone(), ..PageRequest::default() };
        let mut listing = self.bucket(key).list(ListOptions { prefix, ..ListOptions::default() });
        loop {
            let index = lock(&self.book.ledger).begin_page(self.number, request.clone(), self.book.now());
            let found =
                listing.next_s3_page().await?.context("the listing has ended after a page with a token")?;
            let listed = |info: ObjectInfo| Listed { name: info.key, version: info.version, size: info.size };
            let objects = found.objects.into_iter().map(as_put).map(listed).collect();
            request.token = found.token.clone();
            let page = Page { objects, prefixes: found.prefixes, token: found.token };
            lock(&self.book.ledger).end_page(index, Some(page), self.book.now());
            if request.token.is_empty() {
                return Ok(());
            }
        }
    }

    fn bucket(&self, key: &Key) -> &Bucket<Host> {
        &self.buckets[key.bucket as usize]
    }

    fn read_failed(&self, index: OpIndex, range: Option<&Range<u64>>, error: GetError) -> anyhow::Result<()> {
        match error {
            GetError::BadRange { size, .. } if range_of(range, size).is_err() => {
                self.book.end(index, Outcome::Failed);
                Ok(())
            }
            GetError::BadRange { .. } => Err(Promise::RULES.broken(error.to_string()).into()),
            GetError::Damaged(_) | GetError::NoSuchBucket(_) => {
                Err(Promise::DURABLE.broken(error.to_string()).into())
            }
            _ => self.failed(index, outcome::of_get(&error), error.into()),
        }
    }

    fn failed(&self, index: OpIndex, ended: Ended, error: anyhow::Error) -> anyhow::Result<()> {
        self.book.end(index, ended.outcome);
        match ended.outcome {
            _ if ended.misleads() => {
                Err(Promise::RULES.broken(format!("{ended:?} misleads: {error}")).into())
            }
            Outcome::Failed | Outcome::Unknown => Err(error),
            _ => Ok(()),
        }
    }
}

/// The library reports the stored size, which includes the tags of an encrypted object.
fn as_put(S3Object { mut info, facts, .. }: S3Object) -> ObjectInfo {
    info.size = proto::keys::plain_size(info.size, Some(&facts));
    info
}
