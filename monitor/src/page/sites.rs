//! The recovery points, on the pages of a vault and of its source.

use maud::{Markup, html};
use proto::wire::{BucketPoint, CopyStatus, SitePhase, VaultRow};
use proto::{printable, wire};

use super::Page;
use crate::sites::{common_point_ms, copies, following, is_behind, unlisted_buckets};

/// A longer table of points is folded.
const OPEN_ROWS_MAX: usize = 12;

/// Removes the texts that may name an object, which the readers of the page must not learn.
pub(super) fn without_object_names(mut status: wire::GetStatusReply) -> wire::GetStatusReply {
    if let Some(sites) = &mut status.sites {
        for alarm in &mut sites.alarms {
            alarm.conflict.clear();
            alarm.gap.clear();
        }
        sites.copies.iter_mut().flat_map(|copy| &mut copy.points).for_each(|point| point.trouble.clear());
    }
    status
}

impl Page<'_> {
    pub(super) fn sites(&self) -> Markup {
        let language = self.language;
        html! { @if let Some(sites) = &self.status.sites {
            h2 { (language.pick("The copy at a second site", "La copie sur un second site")) }
            @if let Some(row) = &sites.vault { p { (self.role(row)) } }
            @for copy in copies(self.status) { (self.copy(copy)) (self.points(copy)) }
            @if let Some(row) = following(self.status) {
                p { (language.pick("Last test of the copy: ", "Dernier essai de la copie\u{a0}: ")) (self.ago(row.drill_ms)) "." }
            }
        } }
    }

    fn role(&self, row: &VaultRow) -> &'static str {
        let (english, french) = match row.phase() {
            SitePhase::Following => (
                "This site is a vault: it copies the files of the main site.",
                "Ce site est un site de secours\u{a0}: il copie les fichiers du site principal.",
            ),
            SitePhase::Converting => {
                ("This site is becoming a vault.", "Ce site devient un site de secours.")
            }
            SitePhase::TakingOver => {
                ("This site is taking over from the main site.", "Ce site prend le relais du site principal.")
            }
            SitePhase::Serving if copies(self.status).next().is_none() => (
                "This site has taken over from another one. No vault copies its files.",
                "Ce site a pris le relais d’un autre. Aucun site de secours ne copie ses fichiers.",
            ),
            SitePhase::Serving => {
                ("This site has taken over from another one.", "Ce site a pris le relais d’un autre.")
            }
        };
        self.language.pick(english, french)
    }

    fn copy(&self, copy: &CopyStatus) -> Markup {
        let language = self.language;
        html! {
            @if !copy.vault.is_empty() {
                h3 { (language.pick("As reported by the vault ", "Selon le site de secours ")) (printable(&copy.vault)) }
            }
            p { @if let Some(point_ms) = common_point_ms(self.status, copy) {
                (language.pick("The copy has all changes before ", "La copie contient toutes les modifications antérieures au "))
                strong { (self.time(point_ms)) } " (" (self.ago(point_ms)) ")."
            } @else {
                span.alert { (language.pick("There is no complete copy.", "Il n’existe pas de copie complète.")) }
            } }
            p { (language.pick("Last report: ", "Dernier rapport\u{a0}: ")) (self.ago(copy.reported_ms)) "." }
        }
    }

    fn points(&self, copy: &CopyStatus) -> Markup {
        let (language, unlisted) = (self.language, unlisted_buckets(copy));
        let titles = language
            .pick(["Bucket", "Recovery point", "Age"], ["Compartiment", "Point de reprise", "Ancienneté"]);
        html! { @if !copy.points.is_empty() {
            details open[copy.points.len() <= OPEN_ROWS_MAX] {
                summary { (language.pick("Each bucket, the oldest copy first", "Chaque compartiment, en commençant par la copie la plus ancienne")) }
                table.points {
                    thead { tr { @for title in titles { th scope="col" { (title) } } } }
                    tbody { @for point in &copy.points { (self.point(point)) } }
                }
                @if unlisted > 0 {
                    p { (language.pick(format!("And {unlisted} more."), format!("Et {unlisted} de plus."))) }
                }
            }
        } }
    }

    fn point(&self, point: &BucketPoint) -> Markup {
        let (language, now_ms) = (self.language, self.status.cluster_time_ms);
        let (time, age) = match point.point_ms {
            0 => (language.pick("none yet", "pas encore").to_owned(), "–".to_owned()),
            point_ms => (self.time(point_ms), language.duration(now_ms.saturating_sub(point_ms) / 1000)),
        };
        html! { tr {
            td {
                (printable(&point.tenant))
                @if point.bucket.is_empty() {
                    small { (language.pick(" (keys and settings)", " (clés et réglages)")) }
                } @else {
                    "/" (printable(&point.bucket))
                }
                @if is_behind(point, now_ms) { " " span.alert { (language.pick("behind", "en retard")) } }
            }
            td { (time) }
            td { (age) }
        } }
    }
}
