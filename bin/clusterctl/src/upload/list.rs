//! `clusterctl upload ls`.

use proto::text::shell_word;
use proto::{Timestamp, printable};
use serde::Serialize;

use super::open::{OpenUpload, Total, UploadJson};
use super::search::{Filter, Search};
use crate::shared::object_path::Path;
use crate::shared::output::{Format, line};
use crate::shared::session::Session;

/// The arguments of `upload ls`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// BUCKET or BUCKET/PREFIX. Default: all buckets of the tenant.
    prefix: Option<Path>,
    #[command(flatten)]
    filter: Filter,
    /// The maximum number of uploads to list. The total counts all.
    #[arg(long, value_name = "COUNT")]
    max: Option<usize>,
}

/// Lists uploads, and prints each page when it arrives.
///
/// # Errors
///
/// When the tenant or the bucket does not exist, or no metadata server answers.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let mut search = Search::begin(session, arguments.prefix.as_ref(), arguments.filter).await?;
    let mut left = arguments.max.unwrap_or(usize::MAX);
    let mut table = OpenUpload::table();
    let mut total = Total::default();
    let mut listed = Vec::new();
    let mut example = None;
    while let Some(mut page) = search.next_page().await? {
        let now = search.now();
        page.iter().for_each(|upload| total.add(upload));
        page.truncate(left);
        left -= page.len();
        if session.format == Format::Json {
            listed.extend(page.iter().map(OpenUpload::reply));
        } else if !page.is_empty() {
            let rows = Vec::from_iter(page.iter().map(|upload| upload.row(now)));
            if !line(&table.page(&rows)) {
                return Ok(());
            }
        }
        example = most_forgotten(example.into_iter().chain(page), now);
    }
    let value = ListingJson { uploads: listed, total_uploads: total.uploads, total_bytes: total.bytes() };
    session.format.print(&value, || match total.uploads {
        0 => search.found_nothing(),
        _ => format!("in all: {}", total.to_text()),
    });
    if let Some(example) = example {
        session.say(&advice(&example, arguments.prefix.as_ref(), &session.flags()));
    }
    Ok(())
}

/// The reply of `upload ls`. The totals also cover the uploads beyond `--max`.
#[derive(Serialize)]
struct ListingJson {
    uploads: Vec<UploadJson>,
    total_uploads: u64,
    total_bytes: Option<u64>,
}

/// The upload that has been idle for the longest time, among those that take bytes if there are any.
fn most_forgotten(uploads: impl Iterator<Item = OpenUpload>, now: Timestamp) -> Option<OpenUpload> {
    uploads.max_by_key(|upload| (upload.details.is_some_and(|details| details.bytes > 0), upload.idle(now)))
}

/// The commands that abort the `example`, and that abort many uploads.
fn advice(example: &OpenUpload, prefix: Option<&Path>, flags: &str) -> String {
    let upload_id = example.id;
    // An escaped key would be another key, and the bucket is enough to find the upload.
    let is_escaped = printable(example.key.as_str()) != example.key.as_str();
    let path = if is_escaped { example.bucket.to_string() } else { shell_word(&example.path()) };
    let mut lines = vec![
        "an abort frees the quota, and a client that still sends the upload fails".to_owned(),
        format!("to abort one: clusterctl upload abort {path} {upload_id}") + flags,
    ];
    if example.details.is_some() {
        let mut many = "to abort all that are idle: clusterctl upload abort --idle 1h".to_owned();
        if let Some(Path { bucket, key }) = prefix {
            many += &format!(" {}", shell_word(&format!("{bucket}/{key}")));
        }
        lines.push(many + flags);
    } else {
        lines.push(
            "the leader has a version before 0.5.0, which tells only the key and the id of an upload"
                .to_owned(),
        );
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use proto::wire::UploadKind::Multipart;

    use super::*;
    use crate::upload::open::tests::{NOW, upload};

    /// The advice names an upload that frees bytes and is least likely to run, in words that a shell passes on unchanged.
    #[test]
    fn the_advice_names_a_forgotten_upload() {
        let all = [
            upload("running", Multipart, 9, 1),
            upload("a b", Multipart, 1, 500),
            upload("empty", Multipart, 0, 900),
        ];
        let example = most_forgotten(all.into_iter(), NOW).expect("an upload");
        let text = advice(&example, "share".parse().ok().as_ref(), " --tenant dijon");
        assert!(
            text.contains(&format!("upload abort 'share/a b' {} --tenant dijon\n", example.id)),
            "{text}"
        );
        assert!(text.ends_with("upload abort --idle 1h share/ --tenant dijon"), "{text}");
        let escaped = advice(&upload("a\nb", Multipart, 1, 1), None, "");
        assert!(escaped.contains(&format!("upload abort share {}\n", example.id)), "{escaped}");
        let old = advice(&OpenUpload { details: None, ..example }, None, "");
        assert!(old.contains("before 0.5.0") && !old.contains("--idle"), "{old}");
    }
}
