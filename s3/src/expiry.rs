//! The date on which an object expires, which responses report. The metadata service carries out the rules.

use std::collections::BTreeMap;

use env::Env;
use proto::Timestamp;
use proto::limits::DAY_MS;
use proto::wire::ExpiryRule;

use crate::access::RequestContext;

/// The properties of an object that expiry rules look at.
#[derive(Clone, Copy, Debug)]
pub struct Expiring<'a> {
    /// Its key.
    pub key: &'a str,
    /// Its length in bytes.
    pub size: u64,
    /// When it was stored.
    pub modified: Timestamp,
    /// Its tags.
    pub tags: &'a BTreeMap<String, String>,
}

impl Expiring<'_> {
    /// The earliest rule, and its date in whole seconds. A day of the rules has `day_ms`, and is reported as a real day.
    fn first_rule<'a>(&self, rules: &'a [ExpiryRule], day_ms: u64) -> Option<(Timestamp, &'a ExpiryRule)> {
        let due_ms = |rule: &ExpiryRule| match (rule.after_ms, rule.from_ms) {
            (0, 0) => None,
            (0, from_ms) => Some(from_ms),
            (after_ms, _) => {
                Some(self.modified.as_millis().saturating_add((after_ms / day_ms).saturating_mul(DAY_MS)))
            }
        };
        let rules = rules.iter().filter(|rule| rule.is_for(self.key.as_bytes(), self.size, Some(self.tags)));
        let (ms, rule) = rules.filter_map(|rule| Some((due_ms(rule)?, rule))).min_by_key(|(ms, _)| *ms)?;
        Some((Timestamp::from_millis(ms.checked_next_multiple_of(1000)?), rule))
    }
}

impl<E: Env> RequestContext<E> {
    /// When the latest version of an object expires, and the id of the rule. `None` also when the rules cannot be read just now.
    pub async fn expiry(
        &self,
        bucket: &str,
        object: Expiring<'_>,
        day_ms: u64,
    ) -> Option<(Timestamp, String)> {
        let settings = self.settings(&bucket.parse().ok()?).await.ok()?;
        object.first_rule(&settings.expiry, day_ms).map(|(date, rule)| (date, rule.id.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The earliest of the rules that select the object counts.
    #[test]
    fn the_earliest_rule_counts() {
        let rule = |id: &str, prefix: &'static str, days: u64| ExpiryRule {
            id: id.into(),
            prefix: prefix.into(),
            after_ms: days * DAY_MS,
            ..Default::default()
        };
        let rules = [rule("all", "", 9), rule("logs", "logs/", 2), rule("uploads", "", 0)];
        let found = |key| {
            let object =
                Expiring { key, size: 1, modified: Timestamp::from_millis(1), tags: &BTreeMap::new() };
            object.first_rule(&rules, DAY_MS).map(|(date, rule)| (date.as_millis(), rule.id.as_str()))
        };
        assert_eq!(found("logs/a"), Some((2 * DAY_MS + 1000, "logs")));
        assert_eq!(found("deeds/a"), Some((9 * DAY_MS + 1000, "all")));
    }
}
