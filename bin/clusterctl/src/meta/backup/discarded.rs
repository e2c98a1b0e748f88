//! Shows the commands that `--before-entry` discards.

use std::collections::BTreeMap;

use meta::raft::Discarded;
use meta::state::Subject;
use serde::Serialize;

use crate::shared::output::{count, table};

/// The most commands in the text.
const ROWS_MAX: usize = 20;

pub(super) fn to_json(discarded: &Discarded) -> DiscardedJson {
    let command = |(entry, subject): &(u64, Subject)| CommandJson {
        entry: *entry,
        command: subject.command.clone(),
        tenant: subject.tenant.clone(),
        bucket: subject.bucket.clone(),
        key: subject.key.clone(),
        more_keys: subject.more_keys,
    };
    DiscardedJson {
        first_entry: discarded.first_index,
        entries: discarded.entries,
        commands: discarded.commands,
        listed: discarded.listed.iter().map(command).collect(),
        tenants: discarded.tenants.clone(),
        unreadable_rest: discarded.has_unreadable_rest,
    }
}

/// The discarded end of the log.
#[derive(Serialize)]
pub(super) struct DiscardedJson {
    first_entry: u64,
    entries: u64,
    commands: u64,
    listed: Vec<CommandJson>,
    /// The number of commands of each tenant.
    tenants: BTreeMap<String, u64>,
    unreadable_rest: bool,
}

/// A discarded command.
#[derive(Serialize)]
struct CommandJson {
    entry: u64,
    command: String,
    tenant: String,
    bucket: String,
    key: String,
    more_keys: usize,
}

pub(super) fn text(discarded: &Discarded) -> String {
    let row = |(entry, subject): (u64, Subject)| {
        let more_keys = if subject.more_keys == 0 { String::new() } else { subject.more_keys.to_string() };
        vec![entry.to_string(), subject.command, subject.tenant, subject.bucket, subject.key, more_keys]
    };
    let rows = discarded.listed.iter().take(ROWS_MAX).cloned().map(row).collect();
    let mut lines = vec![
        format!(
            "log      is discarded from entry {} on: {}",
            discarded.first_index,
            count(discarded.commands, "command")
        ),
        table(&["entry", "command", "tenant", "bucket", "key", "more keys"], &[0, 5], rows),
    ];
    if let more @ 1.. = discarded.commands.saturating_sub(ROWS_MAX as u64) {
        let listed = discarded.listed.len();
        lines.push(format!("         and {more} more; --json lists the first {listed}, and counts the commands of each tenant"));
    }
    if discarded.has_unreadable_rest {
        lines.push(format!(
            "unknown  the log is unreadable from entry {} on",
            discarded.first_index + discarded.entries
        ));
    }
    lines.join("\n")
}
