//! Parts of the audit records of commands. The records are stored and hashed, so these texts change only with a new level.

use std::fmt::Display;

use crate::change::path;
use crate::limits::NO_QUOTA;
use crate::text::quoted;
use crate::time::Period;
use crate::wire::can_stop::Daemons;
use crate::{Level, Timestamp, wire};

pub(super) fn bypass(is_set: bool) -> &'static str {
    if is_set { ", with bypass" } else { "" }
}

pub(super) fn signed_change(sign: &wire::SignChange) -> String {
    wire::ChangeRequest::parse(&sign.request).map(|(_, change)| change.to_string()).unwrap_or_default()
}

pub(super) fn task_change(set: &wire::SetTask) -> String {
    format!(
        "task {}, {}{}",
        set.id,
        set.state().as_str_name(),
        named("bytes a second", set.limit_bytes_per_s)
    )
}

fn named(name: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!(", {name} {value}")).unwrap_or_default()
}

pub(super) fn span<'a>(mut keys: impl ExactSizeIterator<Item = &'a bytes::Bytes>) -> String {
    [
        named("keys", Some(keys.len())),
        named("first", keys.next().map(quoted)),
        named("last", keys.last().map(quoted)),
    ]
    .concat()
}

pub(super) fn quota(quota: Option<wire::Quota>) -> String {
    let wire::Quota { bytes, objects } = quota.unwrap_or_default();
    named("quota of bytes", bytes) + &named("quota of objects", objects)
}

pub(super) fn rate_limit(limit: Option<wire::RateLimit>) -> String {
    let wire::RateLimit { requests_per_s, bytes_per_s } = limit.unwrap_or_default();
    let text = |limit: u64| if limit == NO_QUOTA { "unlimited".to_owned() } else { limit.to_string() };
    named("requests a second", requests_per_s.map(text)) + &named("bytes a second", bytes_per_s.map(text))
}

pub(super) fn task(begin: &wire::BeginTask) -> String {
    let number = |name, id| named(name, Some(id).filter(|id| *id != 0));
    let text = |name, text: &str| named(name, (!text.is_empty()).then(|| quoted(text)));
    let kind = begin.kind().as_str_name().to_owned();
    [
        kind,
        number("node", begin.node),
        number("disk", begin.disk),
        text("tenant", &begin.tenant),
        text("bucket", &begin.bucket),
    ]
    .concat()
}

/// Empty for 0, as in the records of the levels without that setting.
pub(super) fn further_disks(disks: u32) -> String {
    if disks == 0 { String::new() } else { format!(", further disks {disks}") }
}

pub(super) fn daemons(of: Option<&wire::CanStop>) -> String {
    match of.and_then(|of| of.daemons.as_ref()) {
        Some(Daemons::Meta(id)) => format!("metadata server {id}"),
        Some(Daemons::Node(id)) => format!("node {id}"),
        Some(Daemons::Rack(rack)) => format!("rack {}", quoted(rack)),
        Some(Daemons::Site(site)) => format!("site {}", quoted(site)),
        None => String::new(),
    }
}

pub(super) fn maintenance(start: &wire::StartMaintenance) -> String {
    let forced = if start.force { ", forced" } else { "" };
    format!(
        "{} for {}{forced}, {}",
        daemons(start.of.as_ref()),
        Period(start.duration_ms),
        quoted(&start.reason)
    )
}

pub(super) fn node_limits(set: &wire::SetNodeLimits) -> String {
    let Some(changes) = set.changes else { return "as configured".to_owned() };
    let rate = |(name, rate): (&str, Option<u64>)| match rate? {
        0 => Some(format!("{name} without a limit")),
        rate => Some(format!("{name} at {rate} bytes a second")),
    };
    let rates = [
        ("repairs", changes.repair_bytes_per_s),
        ("moves", changes.move_bytes_per_s),
        ("work between sites", changes.link_bytes_per_s),
    ];
    Vec::from_iter(rates.into_iter().filter_map(rate)).join(", ")
}

/// The text of an expiry rule below level 3.
fn short_rule(rule: &wire::ExpiryRule) -> String {
    rule_ages(rule, |ms| Period(ms).to_string())
}

fn rule_ages(rule: &wire::ExpiryRule, age: fn(u64) -> String) -> String {
    let (after, older) = (age(rule.after_ms), age(rule.older_after_ms));
    let from = named("from", (rule.from_ms != 0).then(|| Timestamp::from_millis(rule.from_ms)));
    format!(
        "; {} under {}: objects {after}{from}, older versions {older}",
        quoted(&rule.id),
        quoted(&rule.prefix)
    )
}

/// The text of an expiry rule with all that decides what it deletes. A rule that is off deletes nothing, and has no text.
fn whole_rule(rule: &wire::ExpiryRule) -> String {
    let wire::ExpiryRule {
        is_off,
        tags,
        larger_than,
        smaller_than,
        markers,
        older_kept,
        uploads_after_ms,
        // The short text has these.
        id: _,
        prefix: _,
        after_ms: _,
        from_ms: _,
        older_after_ms: _,
        // This only affects how S3 clients read the rule.
        is_plain: _,
    } = rule;
    if *is_off {
        return String::new();
    }
    [
        rule_ages(rule, |ms| if ms == 0 { "not by age".to_owned() } else { Period(ms).to_string() }),
        named("keeping the newest", Some(older_kept).filter(|kept| **kept != 0)),
        named("delete markers", markers.then_some("too")),
        named("uploads", (*uploads_after_ms != 0).then_some(Period(*uploads_after_ms))),
        named("larger than", *larger_than),
        named("smaller than", *smaller_than),
        tags.iter().map(|(name, value)| format!(", tag {} = {}", quoted(name), quoted(value))).collect(),
    ]
    .concat()
}

pub(super) fn settings(set: &wire::SetBucket, level: Level) -> String {
    let is_whole = level >= Level::TENANT_LIMITS;
    let rule = if is_whole { whole_rule } else { short_rule };
    let rules = || set.expiry.iter().flat_map(|expiry| &expiry.rules);
    let off = rules().filter(|rule| is_whole && rule.is_off).count();
    [
        path(&set.tenant, &set.bucket),
        named("versioning", set.versioning.map(|_| set.versioning().as_str_name())),
        quota(set.quota),
        named("tags", set.tags.as_ref().map(|tags| tags.tags.len())),
        named("CORS rules", set.cors.as_ref().map(|cors| cors.rules.len())),
        named("encrypts", set.encrypts),
        named("public access", set.public_access.map(|_| "changed")),
        named("owner enforced", set.is_owner_enforced),
        named(
            "publishing",
            set.allows_public.map(|is_allowed| if is_allowed { "allowed" } else { "withdrawn" }),
        ),
        named("public by policy", set.policy.as_ref()),
        named("index document", set.website.as_ref().map(|website| quoted(&website.index))),
        named("routine:", set.routine),
        named("expiry rules", set.expiry.as_ref().map(|expiry| expiry.rules.len())),
        named("disabled", Some(off).filter(|off| *off != 0)),
        rules().map(rule).collect(),
    ]
    .concat()
}

pub(super) fn one_or_all(tenant: &str) -> String {
    if tenant.is_empty() { "all tenants".to_owned() } else { quoted(tenant) }
}

pub(super) fn loss_rules(set: &wire::SetLossRules) -> String {
    [
        quoted(&set.tenant),
        named("limit", set.limit),
        named(
            "alarm",
            set.alarm_percent.map(|it| if it == 0 { "off".to_owned() } else { format!("at {it} %") }),
        ),
        named("alarm", set.closes_alarm.then_some("closed")),
        set.clears.iter().map(|actor| format!(", alarm of {} closed", quoted(actor.to_string()))).collect(),
        set.clears_thefts
            .iter()
            .map(|actor| format!(", alarm for the reads of {} closed", quoted(actor.to_string())))
            .collect(),
    ]
    .concat()
}

pub(super) fn key_change(set: &wire::SetAccessKey) -> String {
    let reads =
        set.read_bytes_max.map(|max| if max == 0 { "none".to_owned() } else { format!("{max} bytes") });
    quoted(&set.id)
        + &named("limit", set.limit)
        + &named("limit on reads", reads)
        + &named("suspended", set.is_suspended)
}
