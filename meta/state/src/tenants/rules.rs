//! Checks the tags and the expiry rules that clients send, before they are stored.

use std::collections::{BTreeMap, BTreeSet};

use proto::limits::{
    EXPIRY_RULE_ID_BYTES_MAX, EXPIRY_RULES_MAX, KEY_BYTES_MAX, OLDER_KEPT_MAX, TAG_NAME_CHARS_MAX,
    TAG_VALUE_CHARS_MAX, TAGS_MAX,
};
use proto::{InvalidInput, wire};
use wire::ExpiryRule;

use crate::db::error::Result;

pub(crate) fn check_tags(tags: &BTreeMap<String, String>, most: usize) -> Result<(), InvalidInput> {
    if tags.len() > most {
        return Err(InvalidInput::new(format!("{} tags; at most {most} are allowed", tags.len())));
    }
    for (name, value) in tags {
        let (name_chars, value_chars) = (name.chars().count(), value.chars().count());
        if !(1..=TAG_NAME_CHARS_MAX).contains(&name_chars) || value_chars > TAG_VALUE_CHARS_MAX {
            return Err(InvalidInput::new(format!(
                "tag {name:?}: a name has 1 to {TAG_NAME_CHARS_MAX} characters, a value at most {TAG_VALUE_CHARS_MAX}"
            )));
        }
    }
    Ok(())
}

/// Checks that the rules are valid.
pub(crate) fn check_expiry_rules(rules: &[ExpiryRule]) -> Result<(), InvalidInput> {
    let wrong = |text: String| Err(InvalidInput::new(text));
    if rules.len() > EXPIRY_RULES_MAX {
        return wrong(format!("{} expiry rules; at most {EXPIRY_RULES_MAX} are allowed", rules.len()));
    }
    let mut ids = BTreeSet::new();
    for rule in rules {
        let id = &rule.id;
        if id.len() > EXPIRY_RULE_ID_BYTES_MAX || rule.prefix.len() > KEY_BYTES_MAX {
            return wrong(format!(
                "an expiry rule has an id of {} and a prefix of {} bytes; at most {EXPIRY_RULE_ID_BYTES_MAX} and \
                 {KEY_BYTES_MAX} are allowed",
                id.len(),
                rule.prefix.len()
            ));
        }
        if !ids.insert(id) {
            return wrong(format!("two expiry rules have the id {id:?}: give each its own"));
        }
        check_tags(&rule.tags, TAGS_MAX)?;
        if rule.older_kept > OLDER_KEPT_MAX {
            return wrong(format!("expiry rule {id:?} keeps more than {OLDER_KEPT_MAX} older versions"));
        }
        let times = [rule.after_ms, rule.from_ms, rule.older_after_ms, rule.uploads_after_ms];
        if times == [0; 4] && !rule.markers {
            return wrong(format!("expiry rule {id:?} deletes nothing: say what expires, and when"));
        }
    }
    Ok(())
}
