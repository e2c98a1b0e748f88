//! Operations through the client library. An operation succeeds if the cluster has answered it, even with a refusal.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use client::{Bucket, GetError, GetOptions, ListOptions, ObjectInfo, PutOptions, S3Object};
use history::outcome::{self, Ended, ledger_receipt, precondition};
use history::verify::{VALUE, range_of};
use history::{Condition, Key, Listed, Op, OpIndex, Outcome, Page, PageRequest};
use os::Host;
use simhost::Stream;

use super::book::{Book, Kept, PLAIN, bytes_of, draw_range, draw_size};
use super::s3::Encryption;
use crate::journal::Promise;
use crate::system::lock;

pub(super) struct Library {
    pub(super) book: Arc<Book>,
    /// The number of this client in the ledger.
    pub(super) number: u32,
    pub(super) plain: Bucket<Host>,
    pub(super) versioned: Bucket<Host>,
}

impl Library {
    /// Runs a random operation on the key.
    pub(super) async fn any(&self, key: &Key, draws: &Stream) -> anyhow::Result<()> {
        let condition = match (draws.below(6), self.book.newest(key)) {
            (0, _) => Condition::MustNotExist,
            (1 | 2, Some((version, _))) => Condition::IfVersion(version),
            _ => Condition::Any,
        };
        // The library can neither read nor write the encrypted objects of gateways.
        let has_bytes = key.bucket == PLAIN || Encryption::of(key) == Encryption::None;
        match draws.below(12) {
            0..=4 if has_bytes => self.put(key, draw_size(draws), condition).await,
            5..=8 if has_bytes => self.get(key, draw_range(draws)).await,
            9 if condition != Condition::MustNotExist => self.delete(key, condition).await,
            10 => self.list(key).await,
            _ => self.head(key).await,
        }
    }

    pub(super) async fn put(&self, key: &Key, size: u64, condition: Condition) -> anyhow::Result<()> {
        let (index, value) = self.book.begin_put(self.number, key, size, condition);
        let user_metadata = BTreeMap::from([(VALUE.to_owned(), value.0.to_string())]);
        let options =
            PutOptions { user_metadata, precondition: precondition(condition), ..PutOptions::default() };
        match self.bucket(key).put(&key.name, bytes_of(value, size), options).await {
            Ok(receipt) => {
                self.book.end(index, Outcome::Acknowledged(ledger_receipt(&receipt)));
                self.book.keep(
                    Kept { key: key.clone(), version: receipt.version, value, size, is_locked: false },
                    None,
                );
                Ok(())
            }
            Err(error) => self.failed(index, outcome::of_put(&error), error.into()),
        }
    }

    pub(super) async fn get(&self, key: &Key, range: Option<Range<u64>>) -> anyhow::Result<()> {
        let index = self.book.begin(self.number, key, Op::Get { range: range.clone() });
        let options = GetOptions { range: range.clone(), timeout: None };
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

    /// Lists the directory of the key.
    async fn list(&self, key: &Key) -> anyhow::Result<()> {
        let name = key.name.as_bytes();
        let prefix = name.slice(..name.len() - 1);
        let request = PageRequest { bucket: key.bucket, prefix: prefix.clone(), ..PageRequest::default() };
        let index = lock(&self.book.ledger).begin_page(self.number, request, self.book.journal.now());
        let found =
            self.bucket(key).list(ListOptions { prefix, ..ListOptions::default() }).next_s3_page().await?;
        let page = found.map(|page| Page {
            objects: page
                .objects
                .into_iter()
                .map(as_put)
                .map(|info| Listed { name: info.key, version: info.version, size: info.size })
                .collect(),
            prefixes: page.prefixes,
            token: page.token,
        });
        lock(&self.book.ledger).end_page(index, page, self.book.journal.now());
        Ok(())
    }

    fn bucket(&self, key: &Key) -> &Bucket<Host> {
        if key.bucket == PLAIN { &self.plain } else { &self.versioned }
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
