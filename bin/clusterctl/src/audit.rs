//! `clusterctl audit`: reads, exports and verifies the chain of records.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use proto::audit::hash;
use proto::text::{from_hex, hex};
use proto::{Timestamp, wire};
use serde::{Deserialize, Serialize};

use crate::shared::arguments;
use crate::shared::output::{Format, line, note, sorted_json, table};
use crate::shared::progress::spinner;
use crate::shared::session::Session;

/// No line of an export is longer.
const LINE_BYTES_MAX: u64 = 64 * 1024;
/// Most records that `ls` shows.
const LISTED_MAX: u64 = 100_000;
/// Records that `ls` reads at once, on its way from the newest to older ones.
const BLOCK: u64 = 256;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show the newest records.
    Ls {
        /// How many. Default: 50, or 100000 with --since.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..=LISTED_MAX))]
        last: Option<u64>,
        /// Only the records from this time on.
        #[arg(long, value_name = "TIME", value_parser = arguments::parse_time)]
        since: Option<Timestamp>,
        /// Also show the counts of successful calls. JSON always has them.
        #[arg(long)]
        calls: bool,
    },
    /// Print the records as JSON lines.
    Export {
        /// Only the records behind this number, to continue an earlier export.
        #[arg(long, default_value_t = 0, value_name = "NUMBER")]
        after: u64,
    },
    /// Verify that no record was changed or removed. Exit status 1 if one was.
    Verify {
        /// An export to verify, which needs no cluster. Default: the records of the cluster.
        file: Option<PathBuf>,
        /// A record that must be there, as syslog has it. Only this reveals a chain that was cut off or written anew.
        #[arg(long, value_name = "NUMBER:HASH", value_parser = parse_anchor)]
        anchor: Vec<(u64, Bytes)>,
    },
}

/// A line of an export.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Line {
    number: u64,
    time: String,
    time_ms: u64,
    actor: String,
    serial: String,
    act: String,
    detail: String,
    refusal: String,
    previous: String,
    hash: String,
}

impl Line {
    pub(crate) fn of(record: wire::AuditRecord) -> Self {
        let hash = hex(&hash(&record));
        let wire::AuditRecord { number, time_ms, actor, act, detail, refusal, previous, payer: _ } = record;
        let wire::Holder { identity: actor, serial } = actor.unwrap_or_default();
        Self {
            number,
            time: Timestamp::from_millis(time_ms).to_string(),
            time_ms,
            actor,
            serial: hex(&serial),
            act,
            detail,
            refusal,
            previous: hex(&previous),
            hash,
        }
    }

    fn parse(text: &str) -> anyhow::Result<wire::AuditRecord> {
        let line: Self = serde_json::from_str(text).context("it is no record of the audit")?;
        let bytes = |text: &str| Bytes::from(from_hex(text).unwrap_or_default());
        let record = wire::AuditRecord {
            number: line.number,
            time_ms: line.time_ms,
            actor: Some(wire::Holder { identity: line.actor.clone(), serial: bytes(&line.serial) }),
            act: line.act.clone(),
            detail: line.detail.clone(),
            refusal: line.refusal.clone(),
            previous: bytes(&line.previous),
            payer: 0,
        };
        ensure!(
            Self::of(record.clone()) == line,
            "record {} does not match its hash: it was changed",
            line.number
        );
        Ok(record)
    }
}

/// Verifies records one after the other.
#[derive(Default)]
struct Chain {
    /// The anchors that have not come yet.
    anchors: Vec<(u64, Bytes)>,
    first: Option<u64>,
    last: Option<(u64, Bytes)>,
}

impl Chain {
    fn add(&mut self, record: &wire::AuditRecord) -> anyhow::Result<()> {
        let (number, hash) = (record.number, hash(record));
        if let Some((before, previous)) = &self.last {
            ensure!(
                before.checked_add(1) == Some(number),
                "record {number} follows record {before}: records were removed or repeated"
            );
            ensure!(
                *previous == record.previous,
                "record {number} does not have the hash of record {before}: one of them was changed"
            );
        }
        let fits = self.anchors.extract_if(.., |anchor| anchor.0 == number).all(|anchor| anchor.1 == hash);
        ensure!(fits, "record {number} does not match its anchor: this record or an earlier one was changed");
        self.first.get_or_insert(number);
        self.last = Some((number, hash));
        Ok(())
    }

    fn add_export(&mut self, mut export: impl BufRead) -> anyhow::Result<()> {
        for number in 1_u64.. {
            let mut bytes = Vec::new();
            if export.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)? == 0 {
                break;
            }
            let text = str::from_utf8(&bytes).ok().filter(|text| !text.contains('\0'));
            let text = text.with_context(|| {
                format!("line {number} is not UTF-8: save the file as UTF-8, not as UTF-16 or in a code page")
            })?;
            let text = text.trim_start_matches('\u{feff}').trim();
            if !text.is_empty() {
                Line::parse(text)
                    .and_then(|record| self.add(&record))
                    .with_context(|| format!("line {number}"))?;
            }
        }
        Ok(())
    }

    /// The numbers of the first and the last record, and the last hash.
    fn finish(self) -> anyhow::Result<(u64, u64, Bytes)> {
        let (first, (last, hash)) = self.first.zip(self.last).context("there is no record")?;
        if let Some((number, _)) = self.anchors.first() {
            bail!("record {number} is missing: there are only the records {first} to {last}");
        }
        Ok((first, last, hash))
    }
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Ls { last, since, calls } => {
            let selection = Selection {
                room: last.unwrap_or(if since.is_some() { LISTED_MAX } else { 50 }),
                since_ms: since.map_or(0, Timestamp::as_millis),
                with_calls: calls || session.format == Format::Json,
                ..Selection::default()
            };
            list(session, selection).await
        }
        Command::Export { after } => {
            read(session, |_| after, |record| Ok(line(&serde_json::to_string(&Line::of(record))?)))
                .await
                .map(drop)
        }
        Command::Verify { file, anchor } => verify(session, file.as_deref(), anchor).await,
    }
}

/// Visits the records behind `after(newest)` up to the newest one, as long as `visit` returns true. Returns the number and hash
/// of the newest record.
async fn read(
    session: &Session,
    after: impl FnOnce(u64) -> u64,
    mut visit: impl FnMut(wire::AuditRecord) -> anyhow::Result<bool>,
) -> anyhow::Result<(u64, Bytes)> {
    let admin = session.admin().await?;
    let wire::ListAuditReply { newest, newest_hash, .. } = admin.audit(u64::MAX).await?;
    let mut after = after(newest);
    'pages: while after < newest {
        let records = admin.audit(after).await?.records;
        let last = records.last().map(|record| record.number).filter(|last| *last > after);
        after = last.with_context(|| format!("the records behind {after} are missing"))?;
        for record in records.into_iter().filter(|record| record.number <= newest) {
            if !visit(record)? {
                break 'pages;
            }
        }
    }
    Ok((newest, newest_hash))
}

/// Chooses the records that `ls` shows, from the newest to the oldest.
#[derive(Default)]
struct Selection {
    room: u64,
    since_ms: u64,
    with_calls: bool,
    lines: Vec<Line>,
    has_hidden: bool,
}

impl Selection {
    /// Returns whether older records are wanted.
    fn offer(&mut self, record: wire::AuditRecord) -> bool {
        if record.time_ms < self.since_ms {
            return false;
        }
        if record.act == "calls" && record.refusal.is_empty() && !self.with_calls {
            self.has_hidden = true;
        } else {
            self.lines.push(Line::of(record));
        }
        (self.lines.len() as u64) < self.room
    }
}

async fn list(session: &Session, mut selection: Selection) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let mut end = admin.audit(u64::MAX).await?.newest;
    while end > 0 {
        let (start, mut block) = (end.saturating_sub(BLOCK), Vec::new());
        let mut after = start;
        while after < end {
            let records = admin.audit(after).await?.records;
            after = records.last().map(|record| record.number).filter(|last| *last > after).unwrap_or(end);
            block.extend(records.into_iter().filter(|record| record.number <= end));
        }
        if block.is_empty() || !block.into_iter().rev().all(|record| selection.offer(record)) {
            break;
        }
        end = start;
    }
    if selection.has_hidden {
        note("counts of successful calls are left out: add --calls to see them");
    }
    let mut lines = selection.lines;
    lines.reverse();
    if lines.len() as u64 == LISTED_MAX {
        note("older records are left out: `clusterctl audit export` prints all");
    }
    let row = |line: Line| {
        vec![line.number.to_string(), line.time, line.actor, line.act, line.refusal, line.detail]
    };
    session.format.print(&sorted_json(&lines), || {
        table(
            &["record", "time", "by", "act", "refused", "detail"],
            &[0],
            lines.into_iter().map(row).collect(),
        )
    });
    Ok(())
}

async fn verify(session: &Session, file: Option<&Path>, anchors: Vec<(u64, Bytes)>) -> anyhow::Result<()> {
    let anchored = anchors.iter().map(|(number, _)| *number).max();
    let (spinner, mut chain) = (spinner("verifying"), Chain { anchors, ..Chain::default() });
    if let Some(file) = file {
        let export =
            File::open(file).map_err(Into::into).and_then(|export| chain.add_export(BufReader::new(export)));
        export.with_context(|| file.display().to_string())?;
    } else {
        let newest = read(session, |_| 0, |record| chain.add(&record).map(|()| true)).await?;
        ensure!(
            chain.last.as_ref().is_none_or(|last| *last == newest),
            "the newest record does not have the cluster's newest hash"
        );
    }
    spinner.finish_and_clear();
    let (first, last, hash) = chain.finish()?;
    session.format.print(&VerifiedJson { first, last, hash: hex(&hash), anchored_to: anchored }, || {
let anchor = match anchored {
Some(number) => format!("the records up to {number} are those of the anchor"),
None => "not known: whether the chain was cut off or written anew; add --anchor with a hash from syslog".to_owned(),
};
format!("the records {first} to {last} form a chain that ends with {last}:{hash:x}\n{anchor}")
});
    Ok(())
}

/// The reply of `audit verify`.
#[derive(Serialize)]
struct VerifiedJson {
    first: u64,
    last: u64,
    hash: String,
    anchored_to: Option<u64>,
}

fn parse_anchor(text: &str) -> Result<(u64, Bytes), String> {
    let parse = |(number, hash): (&str, &str)| {
        Some((number.parse().ok()?, from_hex(hash).filter(|hash| hash.len() == 32)?.into()))
    };
    text.trim()
        .split_once(':')
        .and_then(parse)
        .ok_or_else(|| "expected a number, a colon and 64 hexadecimal digits".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of a chain, and its anchor.
    fn export(details: &[&str]) -> (Vec<String>, (u64, Bytes)) {
        let (mut lines, mut last) = (Vec::new(), (0, Bytes::new()));
        for detail in details {
            let record = wire::AuditRecord {
                number: last.0 + 1,
                detail: (*detail).into(),
                previous: last.1,
                ..Default::default()
            };
            last = (record.number, hash(&record));
            lines.push(serde_json::to_string(&Line::of(record)).unwrap());
        }
        (lines, last)
    }

    fn check(bytes: impl AsRef<[u8]>, anchor: &(u64, Bytes)) -> String {
        let mut chain = Chain { anchors: vec![anchor.clone()], ..Chain::default() };
        chain
            .add_export(bytes.as_ref())
            .and_then(|()| chain.finish())
            .map_or_else(|error| format!("{error:#}"), |_| "whole".into())
    }

    /// Counts of successful calls take no room in a listing, and the listing ends at the first record that is too old.
    #[test]
    fn a_listing_shows_actions() {
        let shown = |mut selection: Selection| {
            let records = [
                (5, "calls", ""),
                (4, "calls", "forbidden"),
                (3, "calls", ""),
                (2, "freeze", ""),
                (1, "thaw", ""),
            ];
            let is_wanted = records.into_iter().all(|(time_ms, act, refusal)| {
                selection.offer(wire::AuditRecord {
                    time_ms,
                    act: act.into(),
                    refusal: refusal.into(),
                    ..Default::default()
                })
            });
            assert!(!is_wanted);
            selection.lines.iter().map(|line| line.time_ms).collect::<Vec<_>>()
        };
        assert_eq!(shown(Selection { room: 2, ..Selection::default() }), [4, 2]);
        assert_eq!(
            shown(Selection { room: 9, since_ms: 3, with_calls: true, ..Selection::default() }),
            [5, 4, 3]
        );
    }

    /// An export verifies however it was saved. Every changed byte, gap, cut and rewritten chain is found.
    #[test]
    fn tampering_is_found() {
        let (lines, anchor) = export(&["a", "é\n", "c"]);
        let whole = lines.join("\n");
        assert_eq!(check(format!("\u{feff}{}\r\n\r\n", lines.join(" \r\n")), &anchor), "whole");
        assert!(
            check(whole.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(), &anchor)
                .contains("UTF-16")
        );
        for place in 0..whole.len() {
            let mut changed = whole.clone().into_bytes();
            changed[place] ^= 1;
            assert_ne!(check(changed, &anchor), "whole", "byte {place}");
        }
        let (forged, _) = export(&["a", "b", "c"]);
        assert!(check([&*lines[0], &lines[2]].join("\n"), &anchor).contains("removed"));
        assert!(check([&*lines[0], &forged[1], &lines[2]].join("\n"), &anchor).contains("hash of record 2"));
        assert!(check(lines[..2].join("\n"), &anchor).contains("record 3 is missing"));
        assert!(check(forged.join("\n"), &anchor).contains("does not match its anchor"));
    }
}
