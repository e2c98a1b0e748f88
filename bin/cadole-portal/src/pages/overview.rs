//! The first page of a tenant: its alarms, its quota, and its usage over time.

use maud::{Markup, html};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalEmpty, PortalUsageDay, Tenant};

use super::{Page, alarms, files};
use crate::gateways::unexpected;
use crate::language::{Language, tr};
use crate::view::elements::table;
use crate::view::{chart, form};
use crate::web::response::Outcome;

/// The periods that the chart offers.
const PERIODS_DAYS: [u16; 3] = [30, 90, 365];

/// A quantity, and its quota.
pub(super) struct Gauge {
    used: u64,
    quota: Option<u64>,
}

impl Gauge {
    pub(super) fn percent(&self) -> Option<u64> {
        Some(self.used.saturating_mul(100).checked_div(self.quota?).unwrap_or(100))
    }

    pub(super) fn has_room_for(&self, more: u64) -> bool {
        self.quota.is_none_or(|quota| self.used.saturating_add(more) <= quota)
    }

    fn show(&self, l: Language, written: fn(Language, u64) -> String) -> Markup {
        html! {
            strong { (written(l, self.used)) }
            @if let Some((percent, quota)) = self.percent().zip(self.quota.map(|quota| written(l, quota))) {
                progress max="100" value=(percent.min(100)) aria-hidden="true" {}
                small { (tr!(l, "{percent}% of the quota of {quota}", "{percent} % du quota de {quota}")) }
            } @else {
                small { (l.pick("No quota", "Sans quota")) }
            }
        }
    }
}

/// The bytes and the versions of a tenant, as its quota counts them.
pub(super) fn gauges(tenant: &Tenant) -> [Gauge; 2] {
    let quota = tenant.quota.unwrap_or_default();
    [
        Gauge {
            used: tenant.bytes.saturating_add(tenant.older_bytes).saturating_add(tenant.upload_bytes),
            quota: quota.bytes,
        },
        Gauge { used: tenant.objects.saturating_add(tenant.older_versions), quota: quota.objects },
    ]
}

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    let Answer::Usage(usage) = page.read(Call::Usage(PortalEmpty {})).await? else {
        return Err(unexpected());
    };
    Ok(page.section(&html! {
        (alarms::all(page).await?)
        (figures(page))
        @if page.restores_files() && page.has_self_service() { (files::search_form(page).await?) }
        (usage_over_time(page, &usage.days))
        @if page.has_traffic() {
            p { a href=(page.url("keys/traffic")) { (page.language.pick("See the traffic over time", "Voir l’évolution du trafic")) } }
        }
    }))
}

/// The age of the vault's copy.
pub(super) fn vault_age(page: &Page<'_>, point_ms: Option<u64>) -> String {
    let l = page.language;
    match point_ms {
        None => l.pick("None", "Aucune").to_owned(),
        Some(0) => l.pick("Not yet", "Pas encore").to_owned(),
        Some(point_ms) => {
            let age = l.duration(page.overview.now_ms.saturating_sub(point_ms));
            tr!(l, "{age} ago", "Il y a {age}")
        }
    }
}

fn figures(page: &Page<'_>) -> Markup {
    let (l, [bytes, versions]) = (page.language, gauges(&page.tenant));
    html! {
        dl.figures {
            div.card { dt { (l.pick("Space used", "Espace utilisé")) } dd { (bytes.show(l, Language::bytes)) } }
            div.card { dt { (l.pick("Files and versions", "Fichiers et versions")) } dd { (versions.show(l, Language::number)) } }
            div.card {
                dt { (l.pick("Off-site copy", "Copie hors site")) }
                dd {
                    strong { (vault_age(page, page.overview.vault_point_ms)) }
                    small {
                        @match page.overview.vault_point_ms {
                            None => (l.pick("No second site copies this storage", "Aucun second site ne copie ce stockage")),
                            Some(0) => (l.pick("The first copy is not complete", "La première copie n’est pas terminée")),
                            Some(point_ms) => { (l.pick("As of ", "État du ")) (page.time(point_ms)) }
                        }
                    }
                }
            }
            div.card {
                dt { (l.pick("Recovery period", "Délai de récupération")) }
                dd {
                    strong { (l.duration(page.overview.grace_ms)) }
                    small { (l.pick("to restore deleted or replaced files", "pour restaurer un fichier supprimé ou remplacé")) }
                }
            }
        }
    }
}

fn usage_over_time(page: &Page<'_>, days: &[PortalUsageDay]) -> Markup {
    let l = page.language;
    let period =
        page.entry("days").parse().ok().filter(|days| PERIODS_DAYS.contains(days)).unwrap_or(PERIODS_DAYS[0]);
    let days = &days[days.len().saturating_sub(period.into())..];
    let title = l.pick("Usage over time", "Évolution de l’espace utilisé");
    let columns = l.pick(
        ["Day (UTC)", "Current files", "Space used"],
        ["Jour (UTC)", "Fichiers actuels", "Espace utilisé"],
    );
    let rows = days.iter().rev().map(|day| {
        [l.date(&chart::midnight(day.day)), l.bytes(day.bytes), l.bytes(chart::total_bytes(day))]
            .map(|text| html! { (text) })
    });
    let exports = html! {
        div.row {
            button.secondary name="by" value="day" { (l.pick("Export by day (CSV)", "Exporter par jour (CSV)")) }
            button.secondary name="by" value="bucket" { (l.pick("Export by bucket (CSV)", "Exporter par compartiment (CSV)")) }
        }
    };
    html! {
        section.card {
            div.row {
                h2 { (title) }
                @for days in PERIODS_DAYS {
                    a href=(page.url_with("", "days", &days.to_string())) aria-current=[(days == period).then_some("true")] {
                        (l.count(days.into(), "day", "jour"))
                    }
                }
            }
            (chart::usage(l, days, period.into()))
            details { summary { (l.pick("Show as a table", "Afficher sous forme de tableau")) } (table(title, columns, rows)) }
            @if page.administers() { (form::post(page.session, &page.url("export"), &exports)) }
        }
    }
}
