//! The settings of buckets as text.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::ensure;
use meta::state::features::later_settings::{self, AppliedSetting};
use proto::settings::Setting;
use proto::text::quoted;
use proto::time::Period;
use proto::wire;

use super::output::{count, size, time};

/// The characters of a setting in the text. JSON has all.
const SETTING_CHARS_MAX: usize = 300;

/// The parts that are present, or `otherwise`.
fn joined(parts: impl IntoIterator<Item = Option<String>>, separator: &str, otherwise: &str) -> String {
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { otherwise.to_owned() } else { parts.join(separator) }
}

fn tags_text(tags: &BTreeMap<String, String>) -> String {
    joined(
        tags.iter().map(|(name, value)| Some(format!("{} = {}", quoted(name), quoted(value)))),
        ", ",
        "none",
    )
}

pub(crate) fn selection(rule: &wire::ExpiryRule) -> String {
    let conditions = [
        (!rule.prefix.is_empty()).then(|| format!("prefix {}", quoted(&rule.prefix))),
        (!rule.tags.is_empty()).then(|| format!("tags {}", tags_text(&rule.tags))),
        rule.larger_than.map(|bytes| format!("more than {bytes} bytes")),
        rule.smaller_than.map(|bytes| format!("fewer than {bytes} bytes")),
    ];
    joined(conditions, ", ", "all keys")
}

pub(crate) fn effect(rule: &wire::ExpiryRule) -> String {
    let after = |what: &str, ms: u64| (ms != 0).then(|| format!("{what} after {}", Period(ms).in_words()));
    let kept =
        if rule.older_kept == 0 { String::new() } else { format!(" except the newest {}", rule.older_kept) };
    let effects = [
        after("objects", rule.after_ms),
        (rule.from_ms != 0).then(|| format!("objects from {}", time(rule.from_ms))),
        after(&format!("older versions{kept}"), rule.older_after_ms),
        rule.markers.then(|| "lone delete markers".to_owned()),
        after("incomplete uploads", rule.uploads_after_ms),
    ];
    joined(effects, ", ", "nothing") + if rule.is_off { " (disabled)" } else { "" }
}

/// `"old" for prefix "logs/" deletes objects after 30 days`.
pub(crate) fn rule_text(rule: &wire::ExpiryRule) -> String {
    format!("{} for {} deletes {}", quoted(&rule.id), selection(rule), effect(rule))
}

fn cors_text(rule: &wire::CorsRule) -> String {
    let wire::CorsRule { id, origins, methods, headers, exposed, max_age_s } = rule;
    let list =
        |name: &str, items: &[String]| (!items.is_empty()).then(|| format!("{name} {}", items.join(" ")));
    let parts = [
        (!id.is_empty()).then(|| quoted(id)),
        list("origins", origins),
        list("methods", methods),
        list("headers", headers),
        list("exposes", exposed),
        max_age_s.map(|seconds| format!("cached for {seconds} s")),
    ];
    joined(parts, ", ", "")
}

fn setting_text(setting: &AppliedSetting) -> String {
    match setting {
        AppliedSetting::DefaultRetention(retention) => format!("a default retention ({retention})"),
        AppliedSetting::ExpiryRule(rule) => format!("an expiry rule ({})", rule_text(rule)),
        AppliedSetting::PublicAccess(exposure) => format!("public access ({exposure})"),
    }
}

/// The settings of a bucket that lock, delete or publish a new version.
pub(crate) fn applied_settings(bucket: &wire::Bucket) -> Vec<String> {
    later_settings::applied(bucket).iter().map(setting_text).collect()
}

/// Explains the refusal of the state's guard against [`later_settings`].
pub(crate) fn refuse_later_settings(
    then: Option<&wire::Bucket>,
    now: &wire::Bucket,
    remedy: &str,
) -> anyhow::Result<()> {
    let later = Vec::from_iter(later_settings::between(then, now).iter().map(setting_text));
    ensure!(
        later.is_empty(),
        "the restored objects would get settings that were made after that time: {}. {remedy}; to accept them, add --apply-later-settings",
        later.join("; ")
    );
    Ok(())
}

/// The name of a setting, and its value in a bucket.
fn describe(setting: Setting, bucket: &wire::Bucket) -> (&'static str, String) {
    let switch = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
    let versioning = bucket.versioning().as_str_name().trim_start_matches("VERSIONING_").to_ascii_lowercase();
    let wire::Quota { bytes, objects } = bucket.quota.unwrap_or_default();
    let wire::PublicAccess { blocks_lists, ignores_lists, blocks_policies, is_restricted } =
        bucket.public_access.unwrap_or_default();
    let blocks = [
        (blocks_lists, "BlockPublicAcls"),
        (ignores_lists, "IgnorePublicAcls"),
        (blocks_policies, "BlockPublicPolicy"),
        (is_restricted, "RestrictPublicBuckets"),
    ];
    match setting {
        Setting::Versioning => ("versioning", versioning),
        Setting::ObjectLock => ("object lock", switch(bucket.lock.is_some())),
        Setting::DefaultRetention => {
            ("default retention", bucket.default_retention().unwrap_or_default().to_string())
        }
        Setting::ExpiryRules => {
            ("expiry rules", joined(bucket.expiry.iter().map(|rule| Some(rule_text(rule))), "; ", "none"))
        }
        Setting::CorsRules => {
            ("CORS rules", joined(bucket.cors.iter().map(|rule| Some(cors_text(rule))), "; ", "none"))
        }
        Setting::Tags => ("tags", tags_text(&bucket.tags)),
        Setting::Quota => (
            "quota",
            joined([bytes.map(size), objects.map(|objects| count(objects, "object"))], ", ", "none"),
        ),
        Setting::DefaultEncryption => ("default encryption", switch(bucket.encrypts)),
        Setting::PublicAccessBlock => (
            "public access block",
            joined(blocks.map(|(is_on, name)| is_on.then(|| name.to_owned())), ", ", "none"),
        ),
        Setting::OwnerEnforced => ("owner enforced", switch(bucket.is_owner_enforced)),
        Setting::PublicAccess => (
            "public access",
            match (bucket.allows_public, &bucket.policy) {
                (false, _) => "not allowed".to_owned(),
                (true, None) => "allowed, without a policy".to_owned(),
                (true, Some(policy)) => format!("allowed, with a policy for {}", policy.exposure()),
            },
        ),
        Setting::Website => (
            "index and error documents",
            bucket.website.as_ref().map_or_else(
                || "none".to_owned(),
                |it| format!("{}, {}", quoted(&it.index), quoted(&it.error)),
            ),
        ),
    }
}

/// A setting that has changed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) setting: &'static str,
    pub(crate) then: String,
    pub(crate) now: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: then {}; now {}", self.setting, shortened(&self.then), shortened(&self.now))
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SETTING_CHARS_MAX) {
        Some((end, _)) => format!("{} … (--json shows all)", &text[..end]),
        None => text.to_owned(),
    }
}

/// The settings that differ. A bucket that does not exist counts as one without settings.
pub(crate) fn differences(change: &wire::BucketChange) -> Vec<Difference> {
    let buckets = [&change.then, &change.now].map(|bucket| bucket.clone().unwrap_or_default());
    let difference = |setting| {
        let [(setting, then), (_, now)] = buckets.each_ref().map(|bucket| describe(setting, bucket));
        Difference { setting, then, now }
    };
    let mut differences = Vec::from_iter(change.changed_settings().into_iter().map(difference));
    if change.changes_routine() {
        let [then, now] = buckets.each_ref().map(|bucket| bucket.routine.unwrap_or_default().to_string());
        differences.push(Difference { setting: "routine", then, now });
    }
    differences
}

#[cfg(test)]
mod tests {
    use proto::limits::DAY_MS;

    use super::*;

    /// Only the settings that differ are named, and a rule is shown with its conditions.
    #[test]
    fn changed_settings_are_named() {
        let then = wire::Bucket { encrypts: true, objects: 7, ..Default::default() };
        let rule =
            wire::ExpiryRule { id: "x".into(), prefix: "a/".into(), after_ms: DAY_MS, ..Default::default() };
        let now = wire::Bucket { expiry: vec![rule], objects: 0, ..then.clone() };
        let found = differences(&wire::BucketChange { then: Some(then), now: Some(now) });
        let now = r#""x" for prefix "a/" deletes objects after 1 day"#.to_owned();
        assert_eq!(found, [Difference { setting: "expiry rules", then: "none".to_owned(), now }]);
    }
}
