//! Operations through a gateway: versions, locks, parts, copies, encryption and conditions.
//!
//! An operation that returns early never ends in the ledger, so its outcome is unknown.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use bytes::Bytes;
use client::ObjectInfo;
use history::verify::VALUE;
use history::{Condition, Key, ObjectRead, Op, Outcome, Receipt};
use http::Method;
use load::{Book, Content, Kept, Promise, draw_range, draw_size, lock};
use proto::{Timestamp, Version};
use simhost::Stream;

use super::http::{Answer, Endpoint, Headers};

/// The least size of a part that is not the last one.
const PART_BYTES: usize = 5 << 20;
/// Two smaller values may have the same bytes, and so the same ETag.
const UNIQUE_BYTES: u64 = 16;
const RETENTION_MS: u64 = 30 * 24 * 3600 * 1000;
const VERSION_ID: &str = "x-amz-version-id";
const VALUE_HEADER: &str = "x-amz-meta-value";
const SSE: &str = "x-amz-server-side-encryption";
/// The algorithm, the key and the key's MD5 for SSE-C.
const CUSTOMER_KEY: [&str; 3] =
    ["AES256", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=", "hRasmdxgYDKV3nvbahU1MA=="];
const OWN_KEY: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const SOURCE_KEY: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

/// The encryption of all versions of a key. It follows from the name, so that a reader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    None,
    Gateway,
    Customer,
}

impl Encryption {
    pub(super) fn of(key: &Key) -> Self {
        match key.name.as_bytes().last() {
            Some(b'1' | b'6') => Self::Gateway,
            Some(b'3' | b'8') => Self::Customer,
            _ => Self::None,
        }
    }
}

/// The headers with the customer's key, if the object needs it.
fn customer_key(key: &Key, names: [&'static str; 3]) -> Headers {
    let headers = names.into_iter().zip(CUSTOMER_KEY.map(str::to_owned));
    headers.filter(|_| Encryption::of(key) == Encryption::Customer).collect()
}

/// The way in which a new version is made.
pub(super) struct Upload<'a> {
    size: u64,
    source: Option<&'a Kept>,
    is_in_parts: bool,
    condition: (Condition, Headers),
    lock: Headers,
}

impl Upload<'_> {
    pub(super) fn plain(size: u64) -> Self {
        Self {
            size,
            source: None,
            is_in_parts: false,
            condition: (Condition::Any, Vec::new()),
            lock: Vec::new(),
        }
    }
}

pub(super) struct S3 {
    pub(super) book: Arc<Book>,
    /// The number of this client in the ledger.
    pub(super) number: u32,
    pub(super) endpoint: Endpoint,
}

impl S3 {
    /// Runs a random operation on the key, or on an earlier version of any key.
    pub(super) async fn any(&self, key: &Key, draws: &Stream) -> anyhow::Result<()> {
        let (book, choice) = (&self.book, draws.below(20));
        let taken = match choice {
            0..=1 => book.take(draws, |kept| may_be_copied(kept, key)),
            2..=3 | 15 => book.take(draws, |_| true),
            // Deleting a version below the newest one does not change the register of its key.
            4..=7 => book
                .take(draws, |kept| book.newest(&kept.key).is_some_and(|(newest, _)| newest > kept.version)),
            8..=13 => return self.put(key, self.draw_upload(key, None, draws)).await,
            14 => return self.delete(key).await,
            _ => None,
        };
        let Some(kept) = taken else { return self.get(key, draw_range(draws)).await };
        let result = match choice {
            0..=1 => self.put(key, self.draw_upload(key, Some(&kept), draws)).await,
            2..=3 => self.get_version(&kept).await,
            15 => self.list_version(&kept).await,
            _ if kept.is_locked => self.delete_version(&kept).await,
            _ => return self.delete_version(&kept).await,
        };
        lock(&book.versions).push(kept);
        result
    }

    fn draw_upload<'a>(&self, key: &Key, source: Option<&'a Kept>, draws: &Stream) -> Upload<'a> {
        let is_in_parts = source.is_none() && draws.chance(300_000);
        let first_part = if is_in_parts && draws.chance(50_000) { PART_BYTES as u64 } else { 0 };
        let condition = match (draws.below(6), self.book.newest(key)) {
            (0, _) => (Condition::MustNotExist, vec![("if-none-match", "*".to_owned())]),
            (1..=3, Some((version, Some(etag)))) => (Condition::IfVersion(version), vec![("if-match", etag)]),
            _ => (Condition::Any, Vec::new()),
        };
        let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let until = Timestamp::from_millis(now_s * 1000 + RETENTION_MS).to_string();
        let retention = |mode: &str| {
            vec![("x-amz-object-lock-mode", mode.to_owned()), ("x-amz-object-lock-retain-until-date", until)]
        };
        let lock = match draws.below(24) {
            0 => retention("COMPLIANCE"),
            1 => retention("GOVERNANCE"),
            2 => vec![("x-amz-object-lock-legal-hold", "ON".to_owned())],
            _ => Vec::new(),
        };
        let size = source.map_or_else(|| first_part + draw_size(draws), |source| source.size);
        Upload { size, source, is_in_parts, condition, lock }
    }

    pub(super) async fn put(&self, key: &Key, upload: Upload<'_>) -> anyhow::Result<()> {
        let Upload { size, source, is_in_parts, condition: (condition, conditional), lock } = upload;
        let (index, value) = self.book.begin_put(self.number, key, size, condition);
        let is_locked = !lock.is_empty();
        let mut headers =
            [lock, customer_key(key, OWN_KEY), vec![(VALUE_HEADER, value.0.to_string())]].concat();
        headers.extend((Encryption::of(key) == Encryption::Gateway).then(|| (SSE, "AES256".to_owned())));
        let mut body = Bytes::new();
        if let Some(source) = source {
            self.book.note_copy(value, source.value);
            headers.push(("x-amz-copy-source", format!("versioned/{}", target(source))));
            headers.push(("x-amz-metadata-directive", "REPLACE".to_owned()));
            headers.extend(customer_key(&source.key, SOURCE_KEY));
        } else {
            body = Content::new(value.0, size).bytes();
        }
        let answer = if is_in_parts {
            let parts = self.put_parts(key, &headers, body).await;
            let (upload, list) = parts.inspect_err(|_| self.book.end(index, Outcome::Failed))?;
            self.endpoint
                .send(Method::POST, &upload, &[conditional, customer_key(key, OWN_KEY)].concat(), list)
                .await?
        } else {
            self.endpoint.send(Method::PUT, key.name.as_str(), &[conditional, headers].concat(), body).await?
        };
        if answer.is("PreconditionFailed") || answer.is("NoSuchKey") {
            self.book.end(index, Outcome::Refused);
            return Ok(());
        }
        let answer = answer.success()?;
        let version = version_of(&answer)?;
        // S3 has no receipts.
        self.book.end(
            index,
            Outcome::Acknowledged(Receipt { version, disks: 0, nodes: 0, racks: 0, slots_missing: 0 }),
        );
        let etag = answer.header("etag").ok().filter(|_| source.is_none() && size >= UNIQUE_BYTES);
        self.book.keep(Kept { key: key.clone(), version, value, size, is_locked }, etag.map(str::to_owned));
        Ok(())
    }

    /// Creates an upload with its parts. Returns the target and the body of the request that completes it.
    async fn put_parts(
        &self,
        key: &Key,
        headers: &Headers,
        mut rest: Bytes,
    ) -> anyhow::Result<(String, Bytes)> {
        let name = key.name.as_str();
        let created =
            self.endpoint.send(Method::POST, &format!("{name}?uploads="), headers, Bytes::new()).await?;
        let upload = format!("{name}?uploadId={}", created.success()?.element("UploadId")?);
        let mut list = String::new();
        for number in 1..=rest.len().div_ceil(PART_BYTES).max(1) {
            let (target, part) =
                (format!("{upload}&partNumber={number}"), rest.split_to(rest.len().min(PART_BYTES)));
            let answer = self
                .endpoint
                .send(Method::PUT, &target, &customer_key(key, OWN_KEY), part)
                .await?
                .success()?;
            list += &format!(
                "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
                answer.header("etag")?
            );
        }
        Ok((upload, format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>").into()))
    }

    pub(super) async fn get(&self, key: &Key, range: Option<Range<u64>>) -> anyhow::Result<()> {
        let index = self.book.begin(self.number, key, Op::Get { range: range.clone() });
        let mut headers = customer_key(key, OWN_KEY);
        headers
            .extend(range.iter().map(|range| ("range", format!("bytes={}-{}", range.start, range.end - 1))));
        let answer = self.endpoint.send(Method::GET, key.name.as_str(), &headers, Bytes::new()).await?;
        let outcome = match answer.error.as_deref() {
            Some("NoSuchKey") => Outcome::Read(None),
            Some("InvalidRange") if range.is_some() => Outcome::Failed,
            _ => Outcome::Read(Some(self.check(key, range.as_ref(), answer)?)),
        };
        self.book.end(index, outcome);
        Ok(())
    }

    pub(super) async fn get_version(&self, kept: &Kept) -> anyhow::Result<()> {
        let answer = self
            .endpoint
            .send(Method::GET, &target(kept), &customer_key(&kept.key, OWN_KEY), Bytes::new())
            .await?;
        ensure!(
            !answer.is("NoSuchVersion") && !answer.is("NoSuchKey"),
            Promise::DURABLE.broken(format!("{kept} is gone"))
        );
        let found = self.check(&kept.key, None, answer)?;
        ensure!(
            found.value == Some(kept.value),
            Promise::BYTES.broken(format!("{kept} was read as {found:?}"))
        );
        Ok(())
    }

    /// The listing of a key's versions has this version exactly once, while other clients add and delete versions between its pages.
    async fn list_version(&self, kept: &Kept) -> anyhow::Result<()> {
        let name = kept.key.name.as_str();
        let mut ids = Vec::new();
        let mut markers = String::new();
        loop {
            let page = self.endpoint.list(&format!("versions=&max-keys=4&prefix={name}{markers}")).await?;
            ids.extend(page.elements("VersionId"));
            if page.element("IsTruncated")? != "true" {
                break;
            }
            markers =
                format!("&key-marker={name}&version-id-marker={}", page.element("NextVersionIdMarker")?);
        }
        let count = ids.iter().filter(|id| u64::from_str_radix(id, 16) == Ok(kept.version.0)).count();
        ensure!(count == 1, Promise::ORDER.broken(format!("{kept} is listed {count} times: {ids:?}")));
        Ok(())
    }

    /// Gives the answer to a get to the checkers of the library's reads.
    fn check(&self, key: &Key, range: Option<&Range<u64>>, answer: Answer) -> anyhow::Result<ObjectRead> {
        let answer = answer.success()?;
        let size = answer.header(if range.is_some() { "content-range" } else { "content-length" })?;
        if Encryption::of(key) == Encryption::Gateway {
            answer.header(SSE)?;
        }
        let info = ObjectInfo {
            key: key.name.clone(),
            version: version_of(&answer)?,
            size: size.rsplit('/').next().unwrap_or_default().parse()?,
            crc32c: 0,
            modified: Timestamp::ZERO,
            content_type: String::new(),
            user_metadata: BTreeMap::from([(VALUE.to_owned(), answer.header(VALUE_HEADER)?.to_owned())]),
        };
        let found = self.book.check_read(key, &info, range, &[answer.body], answer.is_complete)?;
        ensure!(answer.is_complete, "{key}: the download broke off");
        Ok(found)
    }

    /// S3 does not say whether the key had an object. So the ledger gets a delete that may have had an effect, and a read
    /// that has found nothing during the same time.
    async fn delete(&self, key: &Key) -> anyhow::Result<()> {
        self.book.begin(self.number, key, Op::Delete { condition: Condition::Any });
        let read = self.book.begin(self.number, key, Op::Head);
        self.endpoint.send(Method::DELETE, key.name.as_str(), &Vec::new(), Bytes::new()).await?.success()?;
        self.book.end(read, Outcome::Read(None));
        Ok(())
    }

    async fn delete_version(&self, kept: &Kept) -> anyhow::Result<()> {
        let answer = self.endpoint.send(Method::DELETE, &target(kept), &Vec::new(), Bytes::new()).await?;
        if kept.is_locked && answer.is("AccessDenied") {
            return Ok(());
        }
        answer.success()?;
        ensure!(!kept.is_locked, Promise::RULES.broken(format!("{kept} was locked, and is deleted")));
        Ok(())
    }
}

fn target(kept: &Kept) -> String {
    format!("{}?versionId={:016x}", kept.key.name.as_str(), kept.version.0)
}

fn version_of(answer: &Answer) -> anyhow::Result<Version> {
    Ok(Version(u64::from_str_radix(answer.header(VERSION_ID)?, 16)?))
}

/// A copy never returns to the key of its original, so the original's ETag stays unique there. A copy inherits SSE-S3, which
/// has to fit its key.
fn may_be_copied(source: &Kept, to: &Key) -> bool {
    let encryptions = (Encryption::of(&source.key), Encryption::of(to));
    source.key < *to
        && source.size < PART_BYTES as u64
        && encryptions != (Encryption::Gateway, Encryption::None)
}
