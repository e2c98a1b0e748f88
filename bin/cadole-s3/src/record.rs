//! The facts about a request, and its lines in the log.
//!
//! The facts are noted as they become known, so a request that is refused or abandoned has a line with all that was known by then.
//! Text of clients is logged only as quoted values of bounded length: it can neither begin a line nor pose as a field, and the
//! journal does not split the line. Queries and headers are not logged, because they hold signatures and encryption keys.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use daemon::proxies::Proxies;
use env::Lock;
use http::Response;
use http::request::Parts;
use proto::limits::KEY_BYTES_MAX;
use s3::delete::Deletion;
use s3::{Caller, Code, Error};
use s3s::Body;
use tracing::{Level, field};

use crate::{text, xml};

/// The status of a request whose connection ended before its response, as nginx logs it.
const ABANDONED: u16 = 499;
/// The most bytes of a name or an id that are logged.
const NAME_BYTES_MAX: usize = 255;
/// The keys of a deletion continue on another line after this many bytes.
const LIST_BYTES: usize = 8 << 10;
/// A longer claimed key may be a secret in the wrong setting of a client, so only its beginning is logged.
const CLAIMED_BYTES_MAX: usize = 32;
const CLAIMED_START_BYTES: usize = 8;

/// The facts about a request. Clones are the same record.
#[derive(Clone)]
pub(crate) struct Record(Arc<Lock<Facts>>);

/// Logs the request when it is dropped.
pub(crate) struct LogOnDrop(Record, Instant);

#[derive(Default)]
struct Facts {
    id: String,
    client: Option<IpAddr>,
    proxy: Option<IpAddr>,
    tenant: Option<String>,
    access_key: Option<String>,
    unverified_key: Option<String>,
    operation: Option<&'static str>,
    bucket: Option<String>,
    key: Option<String>,
    version_id: Option<String>,
    source_bucket: Option<String>,
    source_key: Option<String>,
    source_version_id: Option<String>,
    /// The objects of `DeleteObjects` as they are logged, and whether each was refused.
    deletions: Vec<(String, bool)>,
    method: String,
    /// A proxy that changes the host makes every signature wrong.
    host: String,
    path: String,
    status: Option<u16>,
    error: Option<String>,
    /// The message of an error that is not the client's fault.
    reason: Option<String>,
}

/// Logs a line that says who asked for what, followed by further fields.
macro_rules! log_line {
    ($level:expr, $facts:ident, $($further:tt)*) => {
        tracing::event!(
            target: "requests",
            $level,
            id = $facts.id,
            client = $facts.client.map(field::display),
            proxy = $facts.proxy.map(field::display),
            tenant = $facts.tenant,
            access_key = $facts.access_key,
            unverified_key = $facts.unverified_key,
            operation = $facts.operation,
            bucket = $facts.bucket,
            key = $facts.key,
            version_id = $facts.version_id,
            source_bucket = $facts.source_bucket,
            source_key = $facts.source_key,
            source_version_id = $facts.source_version_id,
            $($further)*
        )
    };
}

impl Record {
    pub(crate) fn begin(id: &str, parts: &Parts, host: &str, proxies: &Proxies) -> Self {
        let peer = parts.extensions.get::<SocketAddr>().map(|peer| peer.ip().to_canonical());
        let client = peer.map(|peer| proxies.client(peer, &parts.headers));
        Self(Arc::new(Lock::new(Facts {
            id: id.to_owned(),
            client,
            proxy: peer.filter(|_| peer != client),
            method: clipped(parts.method.as_str(), NAME_BYTES_MAX),
            host: clipped(host, NAME_BYTES_MAX),
            path: clipped(parts.uri.path(), 4 * KEY_BYTES_MAX),
            ..Facts::default()
        })))
    }

    pub(crate) fn log_on_drop(&self) -> LogOnDrop {
        LogOnDrop(self.clone(), Instant::now())
    }

    pub(crate) fn client(&self) -> Option<IpAddr> {
        self.0.lock().client
    }

    pub(crate) fn note_operation(&self, operation: &'static str) {
        self.0.lock().operation = Some(operation);
    }

    pub(crate) fn note_target(&self, bucket: &str, version: Option<&str>) {
        let mut facts = self.0.lock();
        facts.bucket = name(bucket);
        facts.version_id = version.and_then(name);
    }

    pub(crate) fn note_source(&self, bucket: &str, key: &str, version: Option<&str>) {
        let mut facts = self.0.lock();
        facts.source_bucket = name(bucket);
        facts.source_key = object_key(key);
        facts.source_version_id = version.and_then(name);
    }

    /// Notes the access key and the object's key, as the head or a form gives them.
    pub(crate) fn note_claim(&self, access_key: Option<&str>, key: Option<&str>) {
        let mut facts = self.0.lock();
        (facts.unverified_key, facts.key) = (access_key.and_then(claimed), key.and_then(object_key));
    }

    /// Notes the tenant of a public bucket. An access key of another tenant stays in the record.
    pub(crate) fn note_reader(&self, caller: &Caller) {
        let mut facts = self.0.lock();
        facts.tenant = Some(caller.tenant.to_string());
        facts.unverified_key = None;
    }

    /// Notes the holder of a verified signature.
    pub(crate) fn note_caller(&self, caller: &Caller) {
        let mut facts = self.0.lock();
        (facts.tenant, facts.access_key) = (Some(caller.tenant.to_string()), caller.key.clone());
        facts.unverified_key = None;
    }

    /// Notes the objects of `DeleteObjects`, before any of them is deleted.
    pub(crate) fn note_deletions(&self, deletions: &[Deletion]) {
        let entry = |deletion: &Deletion| {
            let key = clipped(&deletion.key, KEY_BYTES_MAX);
            match deletion.version.as_deref().and_then(name) {
                Some(version) => (format!("{key:?} version {version:?}"), false),
                None => (format!("{key:?}"), false),
            }
        };
        self.0.lock().deletions = deletions.iter().map(entry).collect();
    }

    /// Notes for each of these objects whether its deletion was refused.
    pub(crate) fn note_refusals(&self, refusals: impl Iterator<Item = bool>) {
        for ((_, noted), is_refused) in self.0.lock().deletions.iter_mut().zip(refusals) {
            *noted = is_refused;
        }
    }

    pub(crate) fn note_response(&self, response: &Response<Body>) {
        let (status, mut facts) = (response.status(), self.0.lock());
        let answered = |header: &str| text::header(response.headers(), header);
        facts.status = Some(status.as_u16());
        facts.version_id = facts.version_id.take().or_else(|| answered("x-amz-version-id"));
        facts.source_version_id =
            facts.source_version_id.take().or_else(|| answered("x-amz-copy-source-version-id"));
        if status.as_u16() >= 400 {
            facts.error = xml::error_element(response, "Code");
        }
        if [500, 503].contains(&status.as_u16()) {
            facts.reason = xml::error_element(response, "Message").map(|text| clipped(&text, KEY_BYTES_MAX));
        }
    }

    /// Logs a read that has failed after its response began.
    pub(crate) fn log_broken_read(&self, error: &Error) {
        let facts = self.0.lock();
        log_line!(
            Level::ERROR,
            facts,
            reason = error.to_string(),
            "a read failed in the middle of an object; closing the connection so that the client notices"
        );
    }
}

impl Drop for LogOnDrop {
    fn drop(&mut self) {
        let ms = u64::try_from(self.1.elapsed().as_millis()).unwrap_or(u64::MAX);
        let facts = self.0.0.lock();
        for (keys, refused_keys) in lists(&facts.deletions) {
            log_line!(
                Level::INFO,
                facts,
                keys = keys.map(field::display),
                refused_keys = refused_keys.map(field::display),
                method = %facts.method,
                host = facts.host,
                path = facts.path,
                status = facts.status.unwrap_or(ABANDONED),
                error = facts.error,
                reason = facts.reason,
                ms
            );
        }
        if facts.error.as_deref() == Some(Code::InternalError.name()) {
            log_line!(
                Level::ERROR,
                facts,
                reason = facts.reason,
                "a request failed, or its outcome is unknown: check `clusterctl status`"
            );
        }
    }
}

/// The lists of the deleted and the refused objects for each line. There is at least one line.
fn lists(mut deletions: &[(String, bool)]) -> Vec<(Option<String>, Option<String>)> {
    let mut lines = Vec::new();
    while lines.is_empty() || !deletions.is_empty() {
        let mut bytes = 0;
        let fits = |(entry, _): &&(String, bool)| {
            let has_room = bytes < LIST_BYTES;
            bytes += entry.len() + ", ".len();
            has_room
        };
        let (some, rest) = deletions.split_at(deletions.iter().take_while(fits).count());
        let list = |refused: bool| {
            let entries: Vec<&str> = some
                .iter()
                .filter(|(_, is_refused)| *is_refused == refused)
                .map(|(entry, _)| &**entry)
                .collect();
            (!entries.is_empty()).then(|| format!("[{}]", entries.join(", ")))
        };
        lines.push((list(false), list(true)));
        deletions = rest;
    }
    lines
}

/// The access key that a request claims, without any signature that follows it in a malformed header.
fn claimed(text: &str) -> Option<String> {
    let id = text.split([',', ' ', ':', '&']).next().filter(|id| !id.is_empty())?;
    Some(if id.len() > CLAIMED_BYTES_MAX { clipped(id, CLAIMED_START_BYTES) } else { id.to_owned() })
}

fn name(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| clipped(text, NAME_BYTES_MAX))
}

fn object_key(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| clipped(text, KEY_BYTES_MAX))
}

fn clipped(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = (0..=bytes_max).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    format!("{}…", &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each key of the largest deletion is on exactly one line, and no line is so long that the journal splits it.
    #[test]
    fn all_keys_are_listed() {
        let deletions: Vec<_> = (0..1000).map(|index| (format!("\"{index:01024}\""), index == 7)).collect();
        let lines = lists(&deletions);
        let keys: Vec<&String> = lines.iter().filter_map(|line| line.0.as_ref()).collect();
        assert_eq!(keys.iter().map(|list| list.split(", ").count()).sum::<usize>(), 999);
        assert!(keys.iter().all(|list| list.len() < 2 * LIST_BYTES));
        assert_eq!(lines[0].1, Some(format!("[{}]", deletions[7].0)));
        assert_eq!(lists(&[]), [(None, None)]);
    }

    /// Neither a signature nor a secret passes for the id of a key.
    #[test]
    fn claims_hold_no_secrets() {
        assert_eq!(claimed("AKIA, SignedHeaders=host, Signature=5ec2e7").as_deref(), Some("AKIA"));
        assert_eq!(claimed(&"5e".repeat(20)).as_deref(), Some("5e5e5e5e…"));
        assert_eq!(claimed(&"€".repeat(20)).as_deref(), Some("€€…"));
        assert_eq!(claimed(""), None);
    }
}
