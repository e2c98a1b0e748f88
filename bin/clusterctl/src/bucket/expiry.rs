//! `clusterctl bucket expiry`: shows and removes the expiry rules of a bucket.

use std::collections::BTreeMap;

use anyhow::ensure;
use proto::text::quoted;
use proto::{BucketName, wire};
use serde::Serialize;

use crate::shared::bucket_settings::{effect, selection};
use crate::shared::output::{count, table};
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct ExpiryArguments {
    /// Name of the bucket.
    name: BucketName,
    /// Remove the rule with this id.
    #[arg(long, value_name = "ID")]
    remove: Vec<String>,
    /// Remove all rules.
    #[arg(long, conflicts_with = "remove")]
    remove_all: bool,
}

/// Removes the expiry rules that are named, and prints the others.
pub(crate) async fn run(session: &Session, arguments: &ExpiryArguments) -> anyhow::Result<()> {
    let ExpiryArguments { name, remove, remove_all } = arguments;
    let bucket = session.tenant().await?.bucket(name.clone());
    let rules = bucket.settings().await?.expiry;
    for id in remove {
        let is_known = rules.iter().any(|rule| rule.id == *id);
        ensure!(
            is_known,
            "there is no rule {}: see the rules with the same command, without --remove",
            quoted(id)
        );
    }
    let (removed, rules): (Vec<_>, Vec<_>) =
        rules.into_iter().partition(|rule| *remove_all || remove.contains(&rule.id));
    if !removed.is_empty() {
        let expiry = Some(wire::ExpiryRules { rules: rules.clone() });
        bucket.set(wire::SetBucket { expiry, ..Default::default() }).await?;
    }
    let list = |rules: &[wire::ExpiryRule]| rules.iter().map(rule_json).collect();
    session.format.print(
        &ExpiryJson { bucket: name.as_str().to_owned(), rules: list(&rules), removed: list(&removed) },
        || {
            let row = |rule: &wire::ExpiryRule| vec![rule.id.clone(), selection(rule), effect(rule)];
            let left = match rules[..] {
                [] => format!("bucket {name} has no expiry rules"),
                _ => table(&["rule", "applies to", "deletes"], &[], rules.iter().map(row).collect()),
            };
            if removed.is_empty() {
                left
            } else {
                format!("removed {}\n{left}", count(removed.len() as u64, "rule"))
            }
        },
    );
    Ok(())
}

/// The reply of `bucket expiry`.
#[derive(Serialize)]
struct ExpiryJson {
    bucket: String,
    rules: Vec<RuleJson>,
    removed: Vec<RuleJson>,
}

fn rule_json(rule: &wire::ExpiryRule) -> RuleJson {
    let given = |ms: u64| (ms != 0).then_some(ms);
    RuleJson {
        id: rule.id.clone(),
        enabled: !rule.is_off,
        prefix: String::from_utf8_lossy(&rule.prefix).into_owned(),
        tags: rule.tags.clone(),
        larger_than: rule.larger_than,
        smaller_than: rule.smaller_than,
        after_ms: given(rule.after_ms),
        from_ms: given(rule.from_ms),
        markers: rule.markers,
        older_after_ms: given(rule.older_after_ms),
        older_kept: rule.older_kept,
        uploads_after_ms: given(rule.uploads_after_ms),
    }
}

/// An expiry rule.
#[derive(Serialize)]
struct RuleJson {
    id: String,
    enabled: bool,
    prefix: String,
    tags: BTreeMap<String, String>,
    larger_than: Option<u64>,
    smaller_than: Option<u64>,
    after_ms: Option<u64>,
    from_ms: Option<u64>,
    markers: bool,
    older_after_ms: Option<u64>,
    older_kept: u32,
    uploads_after_ms: Option<u64>,
}
