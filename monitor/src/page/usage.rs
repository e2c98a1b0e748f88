//! The used space: now, in the last weeks, and by tenant.

use std::cmp::Reverse;

use maud::{Markup, html};
use proto::limits::DAY_MS;
use proto::wire;

use super::{Language, Page};
use crate::sites::following;
use crate::space::{
    Space, days_until_full, deleted_bytes, growth_bytes_per_day, percent, quota_percent, tenant_bytes,
};

/// A forecast reaches no further.
const FORECAST_DAYS_MAX: u64 = 3650;
/// The chart leaves out samples that are older, or that lie in the future after a jump of the clocks.
const CHART_MS: u64 = 42 * DAY_MS;
const HOUR_MS: u64 = DAY_MS / 24;

impl Page<'_> {
    /// The percentage is that of all disks. The room for repairs is a mark on the same scale.
    pub(super) fn space(&self) -> Markup {
        let (language, space) = (self.language, Space::of(self.status));
        if space.capacity_bytes == 0 {
            return html! {};
        }
        let usable = space.usable_bytes();
        let [percent, mark] =
            [space.used_bytes, usable].map(|bytes| percent(bytes, space.capacity_bytes).min(100));
        let [used, all, limit] =
            [space.used_bytes, space.capacity_bytes, usable].map(|bytes| language.size(bytes));
        let meaning = if space
            .without_largest_rack(self.status.fullness.unwrap_or_default().full_percent)
            .is_none_or(|(_, bytes)| bytes > usable)
        {
            language.pick(
                format!("Beyond the mark, at {limit}, the disks accept no new files."),
                format!("Au-delà du repère, à {limit}, les disques n’acceptent plus de fichiers."),
            )
        } else {
            language.pick(
                format!("Beyond the mark, at {limit}, too little room is left to repair a whole rack."),
                format!("Au-delà du repère, à {limit}, la place manque pour réparer une armoire entière."),
            )
        };
        html! {
            h2 { (language.pick("How full is the storage?", "Le stockage est-il plein\u{a0}?")) }
            div.gauge.over[space.used_bytes >= usable] style={ "--fill:" (percent) "%;--mark:" (mark) "%" } {}
            p {
                strong { (language.pick(
                    format!("The disks are {percent}\u{a0}% full: {used} of {all}."),
                    format!("Les disques sont pleins à {percent}\u{a0}%\u{a0}: {used} sur {all}."),
                )) }
                (language.pick(
                    " This includes older versions, deleted files, and the spare parts that protect all files.",
                    " Cela inclut les anciennes versions, les fichiers supprimés et la redondance qui protège tous les fichiers.",
                ))
            }
            p { (meaning) " " (self.forecast(usable.saturating_sub(space.used_bytes))) }
            @if let Some(protection) = &self.status.protection { p { (self.deleted(protection)) } }
        }
    }

    fn forecast(&self, free_bytes: u64) -> String {
        let (language, growth) = (self.language, growth_bytes_per_day(self.status));
        let (english, french) = match days_until_full(free_bytes, growth) {
            Some(0) => ("More space is needed now.", "Il faut davantage de place dès maintenant."),
            Some(days) if days <= FORECAST_DAYS_MAX => {
                let time = language.duration(days * 86_400);
                return language.pick(
                    format!("At the recent growth, it is reached in about {time}."),
                    format!("Au rythme récent, il sera atteint dans {time} environ."),
                );
            }
            _ if growth.is_some() => (
                "At the recent growth, it is not reached within ten years.",
                "Au rythme récent, il ne sera pas atteint avant dix ans.",
            ),
            _ => (
                "A forecast needs the measurements of two days.",
                "Une prévision demande deux jours de mesures.",
            ),
        };
        language.pick(english, french).to_owned()
    }

    fn deleted(&self, protection: &wire::ProtectionStatus) -> String {
        let language = self.language;
        let size = language.size(protection.deleted_bytes);
        let grace = language.duration(protection.safeguards.unwrap_or_default().grace_ms / 1000);
        language.pick(
            format!("Deleted and replaced files take {size}, plus their spare parts. They are normally kept for {grace}, so that they can be restored."),
            format!("Les fichiers supprimés ou remplacés occupent {size}, hors redondance. Ils sont normalement conservés {grace}, pour pouvoir être restaurés."),
        )
    }

    /// One bar for each daily sample. The labels are outside the drawing, so that they keep their size on a phone.
    pub(super) fn history(&self) -> Markup {
        let (language, now_ms) = (self.language, self.status.cluster_time_ms);
        let samples = self.status.upkeep.iter().flat_map(|upkeep| &upkeep.usage);
        let mut samples = Vec::from_iter(
            samples.filter(|sample| (now_ms.saturating_sub(CHART_MS)..=now_ms).contains(&sample.time_ms)),
        );
        samples.sort_by_key(|sample| sample.time_ms);
        let [first, .., last] = samples[..] else { return html! {} };
        let top = samples.iter().map(|sample| sample.bytes).max().unwrap_or(0);
        let hours = |sample: &wire::UsageSample| (sample.time_ms - first.time_ms) / HOUR_MS;
        let [from, to] = [first, last].map(|sample| Language::date(sample.time_ms));
        let [then, now, peak] = [first.bytes, last.bytes, top].map(|bytes| language.size(bytes));
        let summary = language.pick(
            format!("The used space went from {then} on {from} to {now} on {to}."),
            format!("L’espace occupé est passé de {then} le {from} à {now} le {to}."),
        );
        html! {
            h2 { (language.pick("The last weeks", "Les dernières semaines")) }
            figure {
                div.axis aria-hidden="true" { span { (peak) } span { "0" } }
                svg role="img" aria-labelledby="history" viewBox={ "0 0 " (hours(last) + 24) " 100" } preserveAspectRatio="none" {
                    @for sample in &samples {
                        @let height = percent(sample.bytes, top.max(1));
                        rect x=(hours(sample) + 3) y=(100 - height) width="18" height=(height) {}
                    }
                }
                div.dates aria-hidden="true" { span { (from) } span { (to) } }
                figcaption #history { (summary) }
            }
            details {
                summary { (language.pick("The figures of each day", "Les chiffres de chaque jour")) }
                @for sample in &samples {
                    p { (Language::date(sample.time_ms)) (language.pick(": ", "\u{a0}: ")) (language.size(sample.bytes)) }
                }
            }
        }
    }

    pub(super) fn tenants(&self) -> Markup {
        // A vault has copies instead of tenants.
        if following(self.status).is_some() {
            return html! {};
        }
        let (language, mut tenants) = (self.language, Vec::from_iter(self.tenants));
        tenants.sort_by_key(|tenant| {
            Reverse(tenant_bytes(tenant).saturating_add(deleted_bytes(tenant).unwrap_or(0)))
        });
        let size = |bytes: Option<u64>| bytes.map_or("–".to_owned(), |bytes| language.size(bytes));
        let titles = language.pick(
            ["Organisation", "Files", "Size", "Deleted", "Quota"],
            ["Collectivité", "Fichiers", "Taille", "Supprimés", "Quota"],
        );
        // The deleted versions of a tenant outlive it.
        let listed = tenants.iter().filter_map(|tenant| deleted_bytes(tenant)).fold(0, u64::saturating_add);
        let protection = self.status.protection.as_ref().filter(|protection| protection.has_ledgers);
        let unlisted = protection.map_or(0, |protection| protection.deleted_bytes.saturating_sub(listed));
        html! {
            h2 { (language.pick("Who uses what?", "Qui utilise quoi\u{a0}?")) }
            @if tenants.is_empty() {
                p { (language.pick("There is no organisation.", "Il n’y a pas de collectivité.")) }
            } @else {
                table {
                    thead { tr { @for title in titles { th scope="col" { (title) } } } }
                    tbody { @for tenant in tenants { tr {
                        td { (tenant.name) }
                        td { (language.number(tenant.objects)) }
                        td { (language.size(tenant_bytes(tenant))) }
                        td { (size(deleted_bytes(tenant))) }
                        td { (self.quota(tenant)) }
                    } } }
                }
            }
            @if unlisted > 0 { p {
                (language.pick("Deleted files of former organisations: ", "Fichiers supprimés d’anciennes collectivités\u{a0}: "))
                (language.size(unlisted)) "."
            } }
        }
    }

    fn quota(&self, tenant: &wire::Tenant) -> Markup {
        let (language, quota) = (self.language, tenant.quota.unwrap_or_default());
        let Some(percent) = quota_percent(tenant) else { return html! { "–" } };
        html! {
            @if let Some(bytes) = quota.bytes { (language.size(bytes)) br; }
            @if let Some(objects) = quota.objects { (language.number(objects)) (language.pick(" files", " fichiers")) br; }
            small { (percent) (language.pick("\u{a0}% used", "\u{a0}% utilisés")) }
        }
    }
}
