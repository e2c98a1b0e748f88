//! `clusterctl object put`.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use client::{Bucket, GetError, Precondition, PutError, PutOptions, Receipt, SiteTolerance};
use indicatif::ProgressBar;
use os::Host;
use proto::limits::INLINE_BYTES_MAX;
use proto::{ErrorCode, Failure, ObjectKey, Version, printable};
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tokio::signal::unix::{SignalKind, signal};

use super::source::{Change, FileSource, Input};
use super::tree::{EMPTY_DIRECTORY, LeftOut, Tree, TreeFile, UNFINISHED_COPY};
use crate::shared::json::{ErrorJson, ObjectSitesJson, ToleranceJson};
use crate::shared::many::{Outcome, Tally};
use crate::shared::object_path::Path;
use crate::shared::output::{Format, count, note, or_sites, size};
use crate::shared::progress::bar;
use crate::shared::session::Session;
use crate::shared::signals;

/// The most omitted entries that the text output names. JSON has all of them.
const LEFT_OUT_NAMED: usize = 20;

/// The arguments of `object put`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The source: a file, or - for standard input. With --recursive a directory.
    source: PathBuf,
    /// The target: BUCKET/KEY. For BUCKET or BUCKET/PREFIX/, the file's name is added to the key. With --recursive: BUCKET or
    /// BUCKET/PREFIX.
    target: Path,
    /// Store all files below a directory. The key of each file is PREFIX/ and its path.
    #[arg(long, short)]
    recursive: bool,
    /// Store only if there is no such object. With --recursive, files whose objects already exist are skipped. Use this to
    /// continue an interrupted run.
    #[arg(long, conflicts_with = "if_version")]
    if_absent: bool,
    /// Store only if the object has this version.
    #[arg(long, conflicts_with = "recursive")]
    if_version: Option<u64>,
    /// Also store files that change while they are read, such as the files of a database. The stored content may mix old and
    /// new data.
    #[arg(long)]
    allow_changes: bool,
    /// MIME type of the object.
    #[arg(long, default_value = "")]
    content_type: String,
    /// User metadata of the object as NAME=VALUE; may be repeated.
    #[arg(long = "meta", value_parser = parse_pair)]
    user_metadata: Vec<(String, String)>,
    /// Number of files that are stored at the same time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    jobs: u32,
}

fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Arguments {
    fn options(&self, session: &Session) -> PutOptions {
        let precondition = match (self.if_absent, self.if_version) {
            (true, _) => Precondition::IfAbsent,
            (false, Some(version)) => Precondition::IfVersion(Version(version)),
            (false, None) => Precondition::None,
        };
        PutOptions {
            content_type: self.content_type.clone(),
            user_metadata: self.user_metadata.iter().cloned().collect::<BTreeMap<_, _>>(),
            precondition,
            size_hint: None,
            timeout: Some(session.timeout),
        }
    }

    /// The key of a single object. If the target ends with a slash, the file's name is added.
    fn key(&self) -> anyhow::Result<ObjectKey> {
        let key = &self.target.key;
        if !key.is_empty() && !key.ends_with('/') {
            return Ok(ObjectKey::parse(key.clone())?);
        }
        let name = self.source.file_name().filter(|_| self.source.as_os_str() != "-");
        let name = name.with_context(|| format!("name the object: {}/{key}NAME", self.target.bucket))?;
        let name =
            name.to_str().context("the file's name is not UTF-8, which a key must be: name the object")?;
        Ok(ObjectKey::parse(format!("{key}{name}"))?)
    }
}

/// Stores a file or a tree.
///
/// # Errors
///
/// When the file cannot be read, or the cluster refuses. For a tree, only errors that concern the whole tree.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    // A mistake in the name of the file is reported even if the cluster does not answer.
    let bucket = OnceCell::new();
    let connect = async || {
        let found = arguments.target.bucket(session).await?;
        check_is_plain(&found).await?;
        Ok(bucket.get_or_init(|| found).clone())
    };
    let put = async {
        if arguments.recursive {
            put_tree(session, arguments, connect).await
        } else {
            put_one(session, arguments, connect).await
        }
    };
    let ended = tokio::select! {
        biased;
        signal = stop_signal(SIGINT) => Err(signal),
        signal = stop_signal(SIGTERM) => Err(signal),
        signal = stop_signal(SIGHUP) => Err(signal),
        outcome = put => Ok(outcome),
    };
    // Slow puts that have not ended remove their parts.
    if let Some(bucket) = bucket.get() {
        bucket.settle().await;
    }
    ended.or_else(|signal| {
        signal_hook::low_level::emulate_default_handler(signal).map(|()| Ok(ExitCode::FAILURE))
    })?
}

/// This command has no keys. The cluster would refuse its plain bytes only when they are on the disks, and not for operators.
async fn check_is_plain(bucket: &Bucket<Host>) -> Result<(), PutError> {
    match bucket.settings().await {
        Ok(settings) if settings.encrypts => {
            let text = format!(
                "bucket {} asks for encryption, and this command cannot encrypt: use an S3 client, or the crate cadole",
                bucket.name()
            );
            Err(client::Error::Refused(Failure::new(ErrorCode::WrongBucketState, text)).into())
        }
        Err(error @ client::Error::Unavailable(_)) => Err(error.into()),
        // The put reports a refusal in its own words.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Waits for a signal, unless the parent process has had it ignored.
async fn stop_signal(number: i32) -> i32 {
    if !signals::is_ignored(number)
        && let Ok(mut signal) = signal(SignalKind::from_raw(number))
        && signal.recv().await.is_some()
    {
        return number;
    }
    std::future::pending().await
}

/// Puts files into a bucket, with the same options for all.
#[derive(Clone)]
struct Putter {
    bucket: Bucket<Host>,
    options: PutOptions,
    allows_changes: bool,
    bar: ProgressBar,
}

/// A file is stored.
struct Stored {
    receipt: Receipt,
    sites: SiteTolerance,
    /// The receipt in words.
    text: String,
    change: Option<Change>,
}

impl Putter {
    fn new(session: &Session, arguments: &Arguments, bucket: Bucket<Host>, bar: ProgressBar) -> Self {
        Self { bucket, options: arguments.options(session), allows_changes: arguments.allow_changes, bar }
    }

    async fn put(&self, key: &ObjectKey, input: Input) -> Result<Stored, PutError> {
        let mut options = PutOptions { size_hint: input.size, ..self.options.clone() };
        input.attributes.add_to(&mut options.user_metadata);
        let source = FileSource::new(input, self.bar.clone(), self.allows_changes);
        let change = source.change();
        let full = self.bucket.put_in_full(key, source, options, None, std::future::ready(Ok(None))).await?;
        Ok(Stored {
            text: full.to_string(),
            receipt: full.receipt,
            sites: full.sites,
            change: change.get().copied(),
        })
    }

    /// Puts a file of a tree. Returns `None` for a file that has an object already if `--if-absent` is given.
    async fn put_absent(&self, key: &ObjectKey, file: &TreeFile) -> anyhow::Result<Option<Stored>> {
        let only_absent = self.options.precondition == Precondition::IfAbsent;
        // The cluster checks the condition at the end of a put. This check avoids a long put that would be refused.
        if only_absent && file.size > INLINE_BYTES_MAX as u64 {
            match self.bucket.head(key).await {
                Ok(_) => return Ok(None),
                Err(GetError::NoSuchObject(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        match self.put(key, Input::open(&file.path)?).await {
            Err(PutError::PreconditionFailed(_)) if only_absent => Ok(None),
            stored => Ok(Some(stored?)),
        }
    }
}

async fn put_one(
    session: &Session,
    arguments: &Arguments,
    connect: impl AsyncFn() -> anyhow::Result<Bucket<Host>>,
) -> anyhow::Result<ExitCode> {
    let key = arguments.key()?;
    let input = Input::open(&arguments.source)?;
    let bucket = connect().await?;
    let bar = bar(key.as_str(), input.size.unwrap_or_default());
    let stored = Putter::new(session, arguments, bucket.clone(), bar.clone()).put(&key, input).await;
    bar.finish_and_clear();
    let Stored { receipt, sites, text, change } = match stored {
        Err(error @ PutError::Source(_)) => {
            return Err(anyhow::Error::new(error).context(arguments.source.display().to_string()));
        }
        stored => stored?,
    };
    let mut value = receipt_json(&key, &receipt, sites);
    value.changed = change.map(|change| change.to_string());
    let is_whole = change.is_none() || arguments.allow_changes;
    if !is_whole {
        value.error = value.changed.clone().map(|error| ErrorJson { error, code: None });
    }
    session.format.print(&value, || {
        format!(
            "stored {}/{}, version {}, {}; {text}",
            bucket.name(),
            printable(key.as_str()),
            receipt.version,
            size(receipt.size)
        )
    });
    if let Some(change) = change {
        note(&format!("clusterctl: {}: {change}", arguments.source.display()));
    }
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn receipt_json(key: &ObjectKey, receipt: &Receipt, sites: SiteTolerance) -> ReceiptJson {
    ReceiptJson {
        key: key.as_str().to_owned(),
        version: receipt.version.0,
        size: receipt.size,
        crc32c: format!("{:08x}", receipt.crc32c),
        modified_ms: receipt.modified.as_millis(),
        tolerates: ToleranceJson {
            disks: receipt.tolerates.disks,
            nodes: receipt.tolerates.nodes,
            racks: receipt.tolerates.racks,
        },
        site_tolerance: sites.into(),
        below_policy: receipt.below_policy,
        slots_missing: receipt.slots_missing,
        changed: None,
        error: None,
    }
}

/// The reply for one file.
#[derive(Serialize)]
struct ReceiptJson {
    key: String,
    version: u64,
    size: u64,
    crc32c: String,
    modified_ms: u64,
    tolerates: ToleranceJson,
    site_tolerance: ObjectSitesJson,
    below_policy: bool,
    slots_missing: usize,
    /// How the file changed while it was read.
    changed: Option<String>,
    #[serde(flatten)]
    error: Option<ErrorJson>,
}

async fn put_tree(
    session: &Session,
    arguments: &Arguments,
    connect: impl AsyncFn() -> anyhow::Result<Bucket<Host>>,
) -> anyhow::Result<ExitCode> {
    let tree = Tree::read(&arguments.source)?;
    let bucket = connect().await?;
    let bar = bar("storing", tree.files.iter().map(|file| file.size).sum());
    let mut tally = Tally::new(bar.clone());
    for (path, error) in &tree.unreadable {
        tally.fail(path.display().to_string(), error);
    }
    let putter = Putter::new(session, arguments, bucket, bar.clone());
    let prefix = arguments.target.directory();
    let work = |file: TreeFile| {
        let (name, putter) = (file.path.display().to_string(), putter.clone());
        let key = ObjectKey::parse(format!("{prefix}{}", file.name));
        (name, async move { Ok((putter.put_absent(&key?, &file).await?, file)) })
    };
    let mut summary = Summary::default();
    let ended =
        tally.run(arguments.jobs, tree.files, work, |(stored, file)| summary.add(stored, &file)).await;
    bar.finish_and_clear();
    ended?;
    if session.format == Format::Text {
        summary.name_others(&tree.left_out);
    }
    let changed = count(summary.changed.len() as u64, "file") + " changed while being read";
    let outcome = Outcome {
        value: summary.reply(&tree.left_out),
        text: summary.to_text(&tree.left_out),
        done: summary.files + summary.existed,
        noun: "file",
        verb: "stored",
        problem: (!arguments.allow_changes && !summary.changed.is_empty()).then_some(changed),
    };
    Ok(tally.report(session.format, outcome))
}

/// The result of storing a tree.
#[derive(Default)]
struct Summary {
    files: u64,
    bytes: u64,
    /// Of `files`, those that are stored in the metadata record.
    inline: u64,
    /// Files that had an object already and were skipped because of `--if-absent`.
    existed: u64,
    /// Of `files`, those that changed while they were read, and the change.
    changed: Vec<(String, String)>,
    /// The fewest failures of disks and racks that any of the other files tolerates.
    tolerates: Option<(u32, u32)>,
    /// The fewest sites that any of the other files tolerates.
    sites: Option<SiteTolerance>,
}

impl Summary {
    fn add(&mut self, stored: Option<Stored>, file: &TreeFile) {
        let Some(Stored { receipt, sites, change, .. }) = stored else {
            self.existed += 1;
            return;
        };
        self.files += 1;
        self.bytes += receipt.size;
        self.changed.extend(change.map(|change| (file.path.display().to_string(), change.to_string())));
        if receipt.size <= INLINE_BYTES_MAX as u64 {
            self.inline += 1;
            return;
        }
        let (disks, racks) = self.tolerates.unwrap_or((u32::MAX, u32::MAX));
        self.tolerates = Some((receipt.tolerates.disks.min(disks), receipt.tolerates.racks.min(racks)));
        self.sites = Some(sites.min_of(self.sites.unwrap_or(sites)));
    }

    fn reply(&self, left_out: &[LeftOut]) -> TreeJson {
        let changed = |(file, how): &(String, String)| ChangedJson { name: file.clone(), how: how.clone() };
        let entry =
            |entry: &LeftOut| LeftOutJson { name: entry.path.display().to_string(), kind: entry.kind };
        TreeJson {
            files: self.files,
            bytes: self.bytes,
            inline: self.inline,
            existed: self.existed,
            passed_over: passed_over(left_out),
            others_tolerate_at_least: self
                .tolerates
                .map(|(disks, racks)| LeastToleranceJson { disks, racks }),
            others_site_tolerance: self.sites.map(Into::into),
            left_out: left_out.iter().map(entry).collect(),
            changed: self.changed.iter().map(changed).collect(),
        }
    }

    fn to_text(&self, left_out: &[LeftOut]) -> String {
        let mut line = format!("stored {}, {}", count(self.files, "file"), size(self.bytes));
        if self.inline > 0 {
            line += &format!("; {} of them in the metadata record", self.inline);
        }
        if let Some((disks, racks)) = self.tolerates {
            let (disks, racks) = (count(disks.into(), "disk"), count(racks.into(), "rack"));
            let other = if self.inline > 0 { "other " } else { "" };
            line += &format!("; each {other}file tolerates at least: {disks}, {racks}");
            line += &or_sites(self.sites.unwrap_or_default());
        }
        if self.existed > 0 {
            line += &format!("; skipped {} whose objects already exist", count(self.existed, "file"));
        }
        if !left_out.is_empty() {
            let entries = if left_out.len() == 1 {
                "1 entry".to_owned()
            } else {
                format!("{} entries", left_out.len())
            };
            line += &format!("; left out {entries}");
        }
        line
    }

    /// Prints the omitted entries, and the files that changed.
    fn name_others(&self, left_out: &[LeftOut]) {
        for LeftOut { path, kind } in left_out.iter().take(LEFT_OUT_NAMED) {
            note(&format!("clusterctl: {}: left out: {kind}", path.display()));
        }
        if left_out.len() > LEFT_OUT_NAMED {
            note(&format!(
                "clusterctl: {} more were left out: --json lists them all",
                left_out.len() - LEFT_OUT_NAMED
            ));
        }
        for (file, how) in &self.changed {
            note(&format!("clusterctl: {file}: {how}"));
        }
    }
}

/// The reply for a tree.
#[derive(Serialize)]
struct TreeJson {
    files: u64,
    bytes: u64,
    inline: u64,
    existed: u64,
    passed_over: usize,
    /// Covers the files that are not inline.
    others_tolerate_at_least: Option<LeastToleranceJson>,
    others_site_tolerance: Option<ObjectSitesJson>,
    left_out: Vec<LeftOutJson>,
    changed: Vec<ChangedJson>,
}

/// The fewest failures that any of the stored files tolerates.
#[derive(Serialize)]
struct LeastToleranceJson {
    disks: u32,
    racks: u32,
}

/// An entry of the tree that is not stored.
#[derive(Serialize)]
struct LeftOutJson {
    name: String,
    kind: &'static str,
}

/// A file that changed while it was read.
#[derive(Serialize)]
struct ChangedJson {
    name: String,
    how: String,
}

/// Entries that are neither files nor directories.
fn passed_over(left_out: &[LeftOut]) -> usize {
    left_out.iter().filter(|entry| !matches!(entry.kind, EMPTY_DIRECTORY | UNFINISHED_COPY)).count()
}

#[cfg(test)]
mod tests {
    use proto::Timestamp;
    use serde_json::{Value, json};

    use super::*;

    impl Summary {
        fn to_json(&self, left_out: &[LeftOut]) -> Value {
            json!(self.reply(left_out))
        }
    }

    fn stored(size: u64, disks: u32) -> Stored {
        let tolerates = client::Tolerance { disks, nodes: disks, racks: 1 };
        let (version, modified) = (Version(1), Timestamp::ZERO);
        let receipt =
            Receipt { version, size, crc32c: 0, modified, tolerates, below_policy: false, slots_missing: 0 };
        Stored { receipt, sites: SiteTolerance::default(), text: String::new(), change: None }
    }

    /// The tolerated failures are those of files outside the metadata record. Without such files there is no number.
    #[test]
    fn only_the_others_tolerate_losses() {
        let file = TreeFile { path: "t/a".into(), name: "a".to_owned(), size: 1 };
        let mut summary = Summary::default();
        summary.add(Some(stored(1, 0)), &file);
        summary.add(None, &file);
        let json = summary.to_json(&[]);
        assert_eq!(
            (&json["others_tolerate_at_least"], &json["files"], &json["existed"]),
            (&Value::Null, &json!(1), &json!(1))
        );
        summary.add(Some(stored(5000, 2)), &file);
        summary.add(Some(stored(5000, 1)), &file);
        assert_eq!(summary.to_json(&[])["others_tolerate_at_least"], json!({ "disks": 1, "racks": 1 }));
    }
}
