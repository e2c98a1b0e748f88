//! The settings of a bucket in words, for the preview of a restore.

use maud::{Markup, html};
use proto::limits::DAY_MS;
use proto::settings::Setting;
use proto::wire::{Bucket, ExpiryRule, Versioning};

use super::publishing;
use crate::language::{Language, tr};
use crate::view::elements::name;

/// Further expiry rules are left out.
const RULES_MAX: usize = 10;

/// The name of a setting, and the value that it has in the bucket.
pub(super) fn describe(l: Language, setting: Setting, bucket: &Bucket) -> Markup {
    let switch = |is_on| html! { (if is_on { l.pick("yes", "oui") } else { l.pick("no", "non") }) };
    let number = |count: usize| html! { (l.number(count as u64)) };
    let (label, value) = match setting {
        Setting::Versioning => {
            (l.pick("Versioning", "Gestion des versions"), switch(bucket.versioning() == Versioning::Enabled))
        }
        Setting::ObjectLock => (l.pick("Object lock", "Verrouillage"), switch(bucket.lock.is_some())),
        Setting::DefaultRetention => (
            l.pick("Days for which new files are locked", "Jours de verrouillage des nouveaux fichiers"),
            html! { (l.number(bucket.default_retention().map_or(0, |it| it.period_ms.div_ceil(DAY_MS)))) },
        ),
        Setting::ExpiryRules => (
            l.pick("Expiry rules", "Règles d’expiration"),
            html! { (number(bucket.expiry.len())) @for rule in bucket.deleting_rules().take(RULES_MAX) { ". " (describe_rule(l, rule)) } },
        ),
        Setting::CorsRules => (
            l.pick("Rules for web sites (CORS)", "Règles pour les sites web (CORS)"),
            number(bucket.cors.len()),
        ),
        Setting::Tags => (l.pick("Tags", "Étiquettes"), number(bucket.tags.len())),
        Setting::Quota => (
            "Quota",
            bucket
                .quota
                .and_then(|it| it.bytes)
                .map_or_else(|| switch(bucket.quota.is_some()), |bytes| html! { (l.bytes(bytes)) }),
        ),
        Setting::DefaultEncryption => (l.pick("Encryption", "Chiffrement"), switch(bucket.encrypts)),
        Setting::PublicAccessBlock => (
            l.pick("Block of public access", "Blocage de l’accès public"),
            switch(bucket.public_access.is_some()),
        ),
        Setting::OwnerEnforced => {
            (l.pick("Owner enforced", "Propriétaire imposé"), switch(bucket.is_owner_enforced))
        }
        Setting::PublicAccess => (
            l.pick("Public access", "Accès public"),
            html! { (switch(bucket.is_public())) (publishing::exposure(l, bucket)) },
        ),
        Setting::Website => (l.pick("Web site", "Site web"), switch(bucket.website.is_some())),
    };
    html! { (label) (l.pick(": ", " : ")) (value) }
}

pub(super) fn describe_rule(l: Language, rule: &ExpiryRule) -> Markup {
    let [days, older_days] = [rule.after_ms, rule.older_after_ms].map(|ms| l.number(ms.div_ceil(DAY_MS)));
    html! {
        (name(&rule.id)) " "
        @if rule.after_ms != 0 { (tr!(l, "deletes files after {days} day(s)", "supprime les fichiers après {days} jour(s)")) }
        @else if rule.from_ms != 0 { (l.pick("deletes files from a fixed date", "supprime les fichiers à partir d’une date fixe")) }
        @else { (tr!(l, "deletes older versions after {older_days} day(s)", "supprime les anciennes versions après {older_days} jour(s)")) }
        @if !rule.prefix.is_empty() { (l.pick(" in ", " dans ")) (name(&String::from_utf8_lossy(&rule.prefix))) }
    }
}
