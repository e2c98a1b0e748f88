//! `clusterctl object rm`.

use std::process::ExitCode;

use bytes::Bytes;
use client::{Bucket, DeleteError, ListOptions, ObjectInfo, Precondition};
use os::Host;
use proto::text::shell_word;
use proto::{ObjectKey, Timestamp, Version, printable};
use serde::Serialize;

use crate::shared::many::{Outcome, Tally};
use crate::shared::object_path::Path;
use crate::shared::output::{Format, count, note, size};
use crate::shared::progress::{counter, spinner};
use crate::shared::question::ask;
use crate::shared::session::Session;

/// Number of deletions at the same time. They share the flushes of the metadata servers.
const JOBS: u32 = 32;

/// The arguments of `object rm`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// BUCKET/KEY; with --recursive BUCKET or BUCKET/PREFIX.
    #[arg(required = true)]
    objects: Vec<Path>,
    /// Delete only if the object has this version.
    #[arg(long, conflicts_with = "recursive")]
    if_version: Option<u64>,
    /// Delete all objects below a prefix. The command counts them and asks first.
    #[arg(long, short)]
    recursive: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, requires = "recursive")]
    yes: bool,
}

/// Deletes objects, or all objects below prefixes.
///
/// # Errors
///
/// When a single object cannot be deleted. For several objects, only errors that concern all of them, or when the operator
/// does not confirm.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    match &arguments.objects[..] {
        _ if arguments.recursive => remove_trees(session, arguments).await,
        _ if arguments.if_version.is_some() && arguments.objects.len() > 1 => {
            anyhow::bail!("--if-version needs exactly one object")
        }
        objects => remove_objects(session, objects, arguments.if_version).await,
    }
}

/// The result for one object of the command line.
struct Removed {
    object: String,
    existed: bool,
    /// The command that deletes the objects below this key, if there are such objects but no object with this key.
    below: Option<String>,
}

async fn remove_objects(
    session: &Session,
    objects: &[Path],
    if_version: Option<u64>,
) -> anyhow::Result<ExitCode> {
    let precondition = if_version.map_or(Precondition::None, |v| Precondition::IfVersion(Version(v)));
    let tenant = session.tenant().await?;
    let work = |object: Path| {
        let bucket = tenant.bucket(object.bucket.clone());
        (format!("{}/{}", object.bucket, object.key), remove_object(bucket, object, precondition))
    };
    let mut removed = Vec::new();
    let mut tally = Tally::new(indicatif::ProgressBar::hidden());
    if let [object] = objects {
        removed.push(work(object.clone()).1.await?);
    } else {
        // One after the other, since the same key may be given twice.
        tally.run(1, objects.iter().cloned(), work, |one| removed.push(one)).await?;
    }
    let value: Vec<_> = removed.iter().map(Removed::to_json).collect();
    let text = removed.iter().map(Removed::to_text).collect::<Vec<_>>().join("\n");
    if session.format == Format::Text {
        removed
            .iter()
            .filter_map(|one| one.below.as_ref())
            .for_each(|hint| note(&format!("clusterctl: {hint}{}", session.flags())));
    }
    if tally.failed() == 0 {
        session.format.print(&value, || text);
        return Ok(ExitCode::SUCCESS);
    }
    let value = PartlyRemovedJson { objects: value };
    let done = removed.len() as u64;
    Ok(tally.report(
        session.format,
        Outcome { value, text, done, noun: "object", verb: "deleted", problem: None },
    ))
}

/// The reply if some objects could not be deleted. Without a failure, the reply is the bare list.
#[derive(Serialize)]
struct PartlyRemovedJson {
    objects: Vec<RemovedJson>,
}

async fn remove_object(
    bucket: Bucket<Host>,
    object: Path,
    precondition: Precondition,
) -> anyhow::Result<Removed> {
    let key = ObjectKey::parse(object.key.clone())?;
    let existed = bucket.delete(&key, precondition).await?;
    let below = if existed { None } else { object.tree(&bucket).await };
    let below = below.map(|tree| {
        format!(
            "there are objects below {tree}; to delete them: clusterctl object rm --recursive {}",
            shell_word(&tree)
        )
    });
    Ok(Removed { object: format!("{}/{key}", object.bucket), existed, below })
}

impl Removed {
    fn to_text(&self) -> String {
        let object = printable(&self.object);
        if self.existed { format!("deleted {object}") } else { format!("{object} did not exist") }
    }

    fn to_json(&self) -> RemovedJson {
        RemovedJson {
            object: self.object.clone(),
            existed: self.existed,
            objects_below: self.below.is_some(),
        }
    }
}

/// One object of the command line.
#[derive(Serialize)]
struct RemovedJson {
    object: String,
    existed: bool,
    objects_below: bool,
}

/// All counted objects below a prefix.
struct Tree {
    bucket: Bucket<Host>,
    prefix: String,
    objects: u64,
    bytes: u64,
    /// The time of the last counted put. Objects that were put later were not counted, and stay.
    newest: Timestamp,
}

async fn remove_trees(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let tenant = session.tenant().await?;
    let spinner = spinner("counting");
    let mut trees = Vec::new();
    for path in &arguments.objects {
        trees.push(Tree::count(tenant.bucket(path.bucket.clone()), path.directory()).await?);
    }
    spinner.finish_and_clear();
    for (tree, path) in trees.iter().zip(&arguments.objects).filter(|(tree, _)| tree.objects == 0) {
        note(&format!("clusterctl: {}", tree.why_empty(path).await));
    }
    let names: Vec<String> =
        trees.iter().map(|tree| format!("{}/{}", tree.bucket.name(), tree.prefix)).collect();
    let (objects, bytes) = trees.iter().fold((0, 0), |sum, tree| (sum.0 + tree.objects, sum.1 + tree.bytes));
    let plan =
        format!("{}, {}, below {}", count(objects, "object"), size(bytes), printable(&names.join(" ")));
    if objects > 0 {
        let words: Vec<String> = names.iter().map(|name| shell_word(name.trim_end_matches('/'))).collect();
        let command =
            format!("clusterctl object rm --recursive --yes {}", words.join(" ")) + &session.flags();
        ask(session, arguments.yes, &format!("delete {plan}?"), &format!("to delete {plan}: {command}"))?;
    }
    let bar = counter("deleting", objects);
    let (mut tally, mut gone) = (Tally::new(bar.clone()), Gone::default());
    let mut ended = Ok(());
    for tree in &trees {
        if ended.is_ok() {
            ended = tree.remove(&mut tally, &mut gone).await;
        }
    }
    bar.finish_and_clear();
    ended?;
    tally.expect_all(objects, gone.objects + gone.changed);
    let mut text = format!("deleted {}, {}", count(gone.objects, "object"), size(gone.bytes));
    if gone.changed > 0 {
        text += &format!("; {} changed meanwhile and not deleted", count(gone.changed, "object"));
    }
    let outcome = Outcome {
        value: TreesJson { deleted: gone.objects, bytes: gone.bytes, changed: gone.changed },
        text,
        done: gone.objects,
        noun: "object",
        verb: "deleted",
        problem: None,
    };
    Ok(tally.report(session.format, outcome))
}

/// The reply with `--recursive`.
#[derive(Serialize)]
struct TreesJson {
    deleted: u64,
    bytes: u64,
    changed: u64,
}

/// The deleted objects.
#[derive(Default)]
struct Gone {
    objects: u64,
    bytes: u64,
    /// Objects that were put or deleted by other clients since they were counted.
    changed: u64,
}

impl Tree {
    async fn count(bucket: Bucket<Host>, prefix: String) -> anyhow::Result<Self> {
        let mut tree = Self { bucket, prefix, objects: 0, bytes: 0, newest: Timestamp::ZERO };
        let mut listing = tree.bucket.list(tree.all());
        while let Some(page) = listing.next_page().await? {
            for object in page.objects {
                tree.objects += 1;
                tree.bytes += object.size;
                tree.newest = tree.newest.max(object.modified);
            }
        }
        Ok(tree)
    }

    /// Explains why there is nothing to delete.
    async fn why_empty(&self, path: &Path) -> String {
        let key = ObjectKey::parse(path.key.clone());
        let is_object = match &key {
            Ok(key) => self.bucket.head(key).await.is_ok(),
            Err(_) => false,
        };
        let name = format!("{}/{}", self.bucket.name(), path.key);
        if is_object {
            return format!(
                "{name} is an object, and there are no objects below it: run the command without --recursive"
            );
        }
        format!("there are no objects below {}/{}", self.bucket.name(), self.prefix)
    }

    fn all(&self) -> ListOptions {
        ListOptions { prefix: Bytes::from(self.prefix.clone()), ..ListOptions::default() }
    }

    /// Deletes the counted objects, page by page.
    async fn remove(&self, tally: &mut Tally, gone: &mut Gone) -> anyhow::Result<()> {
        let mut listing = self.bucket.list(self.all());
        let bar = tally.bar().clone();
        while !tally.is_hopeless()
            && let Some(page) = listing.next_page().await?
        {
            let (counted, since): (Vec<_>, Vec<_>) =
                page.objects.into_iter().partition(|object| object.modified <= self.newest);
            gone.changed += since.len() as u64;
            let work = |object: ObjectInfo| {
                let name = format!("{}/{}", self.bucket.name(), object.key);
                (name, remove_version(self.bucket.clone(), object))
            };
            let done = |bytes: Option<u64>| {
                bar.inc(1);
                match bytes {
                    Some(bytes) => (gone.objects, gone.bytes) = (gone.objects + 1, gone.bytes + bytes),
                    None => gone.changed += 1,
                }
            };
            tally.run(JOBS, counted, work, done).await?;
        }
        Ok(())
    }
}

/// Deletes an object unless it has changed. Returns its size if it was deleted.
async fn remove_version(bucket: Bucket<Host>, object: ObjectInfo) -> anyhow::Result<Option<u64>> {
    match bucket.delete(&object.key, Precondition::IfVersion(object.version)).await {
        Ok(true) => Ok(Some(object.size)),
        Ok(false) | Err(DeleteError::PreconditionFailed(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
