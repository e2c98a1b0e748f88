//! `clusterctl object get`.

use std::fs;
use std::ops::Range;
use std::path::{Path as FilePath, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use bytes::Bytes;
use client::{Bucket, GetOptions, ListOptions, ObjectInfo};
use indicatif::ProgressBar;
use os::Host;
use proto::text::shell_word;
use proto::{ErrorCode, ObjectKey, printable};
use serde::Serialize;

use super::attributes::Attributes;
use super::target::{FileTarget, file_for};
use super::tree::below;
use crate::shared::exit::code_of;
use crate::shared::many::{Outcome, Tally};
use crate::shared::object_path::Path;
use crate::shared::output::{count, note, size, write};
use crate::shared::progress::bar;
use crate::shared::session::Session;

/// The arguments of `object get`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// BUCKET/KEY; with --recursive BUCKET or BUCKET/PREFIX.
    source: Path,
    /// The target: a file, a directory, or - for standard output. With --recursive a directory.
    target: PathBuf,
    /// Read all objects below a prefix into a directory.
    #[arg(long, short, conflicts_with = "range")]
    recursive: bool,
    /// Read only these bytes: START-END, without the byte at END.
    #[arg(long, value_parser = parse_range)]
    range: Option<Range<u64>>,
    /// Number of objects that are read at the same time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    jobs: u32,
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let parsed = text.split_once('-').and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?));
    parsed.ok_or_else(|| format!("{text:?} is not a range: write START-END, for example 0-1048576"))
}

/// Reads an object or a tree.
///
/// # Errors
///
/// When the object cannot be read or the file cannot be written. An incomplete file is removed. For a tree, only errors that
/// concern the whole tree.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    if arguments.recursive {
        return get_tree(session, arguments).await;
    }
    get_one(session, arguments).await.map(|()| ExitCode::SUCCESS)
}

async fn get_one(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let (bucket, key) = arguments.source.object(session).await?;
    let options = GetOptions { range: arguments.range.clone(), timeout: Some(session.timeout) };
    if arguments.target.as_os_str() == "-" {
        let mut stream = bucket.get(&key, options).await?;
        while let Some(bytes) = stream.next().await? {
            if !write(&bytes) {
                break;
            }
        }
        return Ok(());
    }
    let file = file_for(&arguments.target, &key)?;
    let bar = bar(key.as_str(), 0);
    let read = copy(&bucket, &key, options, &file, &bar, true).await;
    bar.finish_and_clear();
    if let Err(error) = &read
        && code_of(error) == Some(ErrorCode::NoSuchObject)
        && let Some(tree) = arguments.source.tree(&bucket).await
    {
        let command =
            format!("clusterctl object get --recursive {} DIRECTORY", shell_word(&tree)) + &session.flags();
        note(&format!("clusterctl: there are objects below {tree}; to read them: {command}"));
    }
    let (bytes, file) = (read?, file.display().to_string());
    let value = FileJson { key: key.as_str().to_owned(), bytes, file: file.clone() };
    session.format.print(&value, || format!("read {} into {}", size(bytes), printable(&file)));
    Ok(())
}

/// The reply for one object.
#[derive(Serialize)]
struct FileJson {
    key: String,
    bytes: u64,
    file: String,
}

/// Reads one object into a file, and returns how many bytes it was.
async fn copy(
    bucket: &Bucket<Host>,
    key: &ObjectKey,
    options: GetOptions,
    path: &FilePath,
    bar: &ProgressBar,
    sets_length: bool,
) -> anyhow::Result<u64> {
    let is_part = options.range.is_some();
    let mut stream = bucket.get(key, options).await?;
    // The version of the object is known once the first bytes have arrived.
    let mut next = stream.next().await?;
    if sets_length {
        let range = stream.range();
        bar.set_length(range.end - range.start);
    }
    let attributes =
        if is_part { Attributes::default() } else { Attributes::of_object(&stream.info().user_metadata) };
    let mut target = FileTarget::create(path, attributes)?;
    let mut total = 0;
    while let Some(bytes) = next {
        total += bytes.len() as u64;
        bar.inc(bytes.len() as u64);
        target.write(bytes).await?;
        next = stream.next().await?;
    }
    target.finish()?;
    Ok(total)
}

async fn get_tree(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let bucket = arguments.source.bucket(session).await?;
    let prefix = arguments.source.directory();
    let objects = list_all(&bucket, &prefix).await?;
    if objects.is_empty() {
        note(&format!("clusterctl: there are no objects below {}/{prefix}", bucket.name()));
    }
    let bar = bar("reading", objects.iter().map(|object| object.size).sum());
    let mut tally = Tally::new(bar.clone());
    let work = |object: ObjectInfo| {
        let name = format!("{}/{}", bucket.name(), object.key);
        let below = object.key.as_str().strip_prefix(&prefix).unwrap_or_default();
        let place = Target::of(&arguments.target, below, object.size);
        let options = GetOptions { range: None, timeout: Some(session.timeout) };
        let (bucket, bar) = (bucket.clone(), bar.clone());
        let read = async move {
            match place? {
                Target::File(path) => copy(&bucket, &object.key, options, &path, &bar, false).await,
                Target::Directory(path) => {
                    let made = fs::create_dir_all(&path);
                    made.with_context(|| format!("cannot create {}", path.display())).map(|()| 0)
                }
            }
        };
        (name, read)
    };
    let (mut files, mut bytes) = (0, 0);
    let ended =
        tally.run(arguments.jobs, objects, work, |read| (files, bytes) = (files + 1, bytes + read)).await;
    bar.finish_and_clear();
    ended?;
    let target = printable(&arguments.target.display().to_string()).into_owned();
    let outcome = Outcome {
        value: TreeJson { files, bytes },
        text: format!("read {}, {}, into {target}", count(files, "file"), size(bytes)),
        done: files,
        noun: "object",
        verb: "read",
        problem: None,
    };
    Ok(tally.report(session.format, outcome))
}

/// The reply for a tree.
#[derive(Serialize)]
struct TreeJson {
    files: u64,
    bytes: u64,
}

async fn list_all(bucket: &Bucket<Host>, prefix: &str) -> anyhow::Result<Vec<ObjectInfo>> {
    let options = ListOptions { prefix: Bytes::from(prefix.to_owned()), ..ListOptions::default() };
    let mut listing = bucket.list(options);
    let mut objects = Vec::new();
    while let Some(page) = listing.next_page().await? {
        objects.extend(page.objects);
    }
    Ok(objects)
}

/// What an object of a tree is written as.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    File(PathBuf),
    /// An empty object whose key ends with a slash. S3 clients mark directories in this way.
    Directory(PathBuf),
}

impl Target {
    fn of(root: &FilePath, name: &str, bytes: u64) -> anyhow::Result<Self> {
        match name.strip_suffix('/') {
            _ if name.is_empty() && bytes == 0 => Ok(Self::Directory(root.to_owned())),
            Some(directory) if bytes == 0 => below(root, directory).map(Self::Directory),
            _ => below(root, name).map(Self::File),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty object whose key ends with a slash is a directory. If it has bytes, it cannot be written.
    #[test]
    fn directories_are_made() {
        let root = FilePath::new("/to");
        let place = |name, bytes| Target::of(root, name, bytes).ok();
        assert_eq!(place("a/b", 0), Some(Target::File("/to/a/b".into())));
        assert_eq!(place("a/b/", 0), Some(Target::Directory("/to/a/b".into())));
        assert_eq!(place("", 0), Some(Target::Directory("/to".into())));
        for (name, bytes) in [("a/", 1), ("", 1), ("/", 0), ("../", 0), ("a//", 0)] {
            assert_eq!(place(name, bytes), None, "{name:?}");
        }
    }

    /// Ranges are parsed. The error for any other text contains the correct form.
    #[test]
    fn ranges_parse() {
        assert_eq!(parse_range("5-10"), Ok(5..10));
        for bad in ["", "5", "-5", "a-b"] {
            assert!(parse_range(bad).is_err(), "{bad:?} was taken");
        }
    }
}
