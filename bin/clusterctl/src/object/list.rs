//! `clusterctl object ls`.

use bytes::Bytes;
use client::{ListOptions, ObjectInfo, Page};
use serde::Serialize;

use crate::shared::object_path::Path;
use crate::shared::output::{Format, PagedTable, line, size};
use crate::shared::session::Session;

/// Widths of a size, as `1023.9 KiB`, and of a time.
const WIDTHS: [usize; 3] = [10, 20, 0];

/// The arguments of `object ls`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// BUCKET or BUCKET/PREFIX.
    prefix: Path,
    /// List all objects below the prefix, not only the next level.
    #[arg(long, short)]
    recursive: bool,
    /// The maximum number of entries to list.
    #[arg(long = "max", alias = "limit", value_name = "COUNT")]
    limit: Option<usize>,
}

/// Lists objects, and prints each page when it arrives.
///
/// # Errors
///
/// When the bucket does not exist, or no metadata server answers.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let bucket = arguments.prefix.bucket(session).await?;
    let delimiter = if arguments.recursive { Bytes::new() } else { Bytes::from_static(b"/") };
    let prefix = Bytes::from(arguments.prefix.key.clone());
    let mut left = arguments.limit.unwrap_or(usize::MAX);
    let mut listing =
        bucket.list(ListOptions { prefix, delimiter, page: arguments.limit, ..ListOptions::default() });
    let (mut objects, mut prefixes) = (Vec::new(), Vec::new());
    let mut table = PagedTable::new(&[], &[0], &WIDTHS);
    while left > 0
        && let Some(page) = listing.next_page().await?
    {
        let Page { objects: mut more, prefixes: folded, .. } = page;
        more.truncate(left);
        left -= more.len();
        let folded: Vec<String> =
            folded.iter().take(left).map(|p| String::from_utf8_lossy(p).into_owned()).collect();
        left -= folded.len();
        if session.format == Format::Text {
            let rows = rows(&more, &folded);
            if !rows.is_empty() && !line(&table.page(&rows)) {
                break;
            }
        } else {
            objects.extend(more);
            prefixes.extend(folded);
        }
    }
    if session.format == Format::Json {
        let object = |o: &ObjectInfo| ObjectJson {
            key: o.key.as_str().to_owned(),
            size: o.size,
            version: o.version.0,
            modified_ms: o.modified.as_millis(),
            crc32c: format!("{:08x}", o.crc32c),
        };
        let value = ListingJson { objects: objects.iter().map(object).collect(), prefixes };
        session.format.print(&value, String::new);
    }
    Ok(())
}

/// The reply of `object ls`.
#[derive(Serialize)]
struct ListingJson {
    objects: Vec<ObjectJson>,
    prefixes: Vec<String>,
}

/// An object in a listing.
#[derive(Serialize)]
struct ObjectJson {
    key: String,
    size: u64,
    version: u64,
    modified_ms: u64,
    crc32c: String,
}

/// A row with size, time and key. A prefix has only the key.
fn rows(objects: &[ObjectInfo], prefixes: &[String]) -> Vec<Vec<String>> {
    let folded = prefixes.iter().map(|prefix| vec![String::new(), String::new(), prefix.clone()]);
    let whole = objects.iter().map(|o| vec![size(o.size), o.modified.to_string(), o.key.to_string()]);
    let mut rows: Vec<Vec<String>> = folded.chain(whole).collect();
    rows.sort_by(|a, b| a[2].cmp(&b[2]));
    rows
}
