//! The states of a tenant that need attention.

use maud::{Markup, html};
use proto::wire::{KeyNotice, LedgerStatus, MassDeletion, PortalProblem};

use super::{Page, authors, keys, overview, traffic};
use crate::failure::{Failure, explain};
use crate::language::{DAY_MS, tr};
use crate::view::elements::{Tone, name, notice};
use crate::view::layout::sign_in_link;

/// A quota is nearly used up from this share on.
const QUOTA_WARNING_PERCENT: u64 = 90;

/// The states that restrict what the person can do.
pub(super) fn on_each_page(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        @if let Some(frozen) = &page.ledger.frozen {
            @let since = page.time(frozen.since_ms);
            (notice(Tone::Warning, l.pick("The storage is frozen", "Le stockage est gelé"), tr!(l,
                "Since {since}, programs can read your files, but cannot add, change or delete any. Only support can end the freeze.",
                "Depuis le {since}, les logiciels peuvent lire vos fichiers, mais pas en ajouter, en modifier ni en supprimer. Seule l’assistance peut lever le gel.",
            )))
        }
        @if let Err(problem @ PortalProblem::SecondFactorMissing) = page.require_administrator() {
            (notice(Tone::Neutral, l.pick("You have the rights of a member for now", "Vous avez pour l’instant les droits d’un membre"), html! {
                (explain(problem, l).1) " "
                a href=(sign_in_link(true)) { (l.pick("Confirm my identity", "Confirmer mon identité")) }
                small { (l.pick(
                    "If this message stays afterwards, your identity provider reports no recent second factor: tell support.",
                    "Si ce message reste affiché ensuite, votre fournisseur d’identité n’atteste pas de double authentification récente : prévenez l’assistance.",
                )) }
            }))
        }
    }
}

/// All alarms, or the statement that there is none.
pub(super) async fn all(page: &Page<'_>) -> Result<Markup, Failure> {
    let l = page.language;
    let keys = key_notices(page).await?;
    let keys = keys.iter().map(|key| ending_key(page, key));
    let alarms: Vec<_> =
        [mass_deletion(page), traffic::alarm(page), refused_writes(page), full_quota(page), late_vault(page)]
            .into_iter()
            .flatten()
            .chain(page.overview.full_buckets.iter().map(|bucket| full_bucket(page, bucket)))
            .chain(keys)
            .collect();
    Ok(html! {
        @if alarms.is_empty() && !page.is_frozen() {
            (notice(Tone::Good, l.pick("No alarm", "Aucune alerte"), l.pick(
                "No mass deletion is reported, no quota is nearly used up, and no access key needs replacing.",
                "Aucune suppression massive n’est signalée, aucun quota n’est près d’être atteint et aucune clé n’est à remplacer.",
            )))
        }
        @for alarm in alarms { (alarm) }
    })
}

/// The keys that are suspended, or whose end someone has to prepare for.
async fn key_notices(page: &Page<'_>) -> Result<Vec<KeyNotice>, Failure> {
    let mut notices = page.overview.key_notices.clone();
    if notices.is_empty() {
        return Ok(notices);
    }
    for key in keys::read(page).await?.keys {
        if key.suspended_ms == 0 && keys::is_for_one_fetch(&key) {
            notices.retain(|notice| notice.id != key.id);
        }
    }
    Ok(notices)
}

/// The alarm for lost files, with each suspect.
pub(super) fn mass_deletion(page: &Page<'_>) -> Option<Markup> {
    let l = page.language;
    let suspects = page.ledger.alarms();
    if suspects.is_empty() {
        return None;
    }
    Some(html! {
        div.notice.(Tone::Bad) {
            strong { (l.pick("Many files were deleted or replaced", "De nombreux fichiers ont été supprimés ou remplacés")) }
            ul { @for alarm in suspects { li { (suspect(page, alarm)) } } }
            p { (l.pick(
                "The beginning is only a guess: an attack may have begun earlier, and more slowly.",
                "Le début n’est qu’une estimation : une attaque a pu commencer plus tôt, et plus lentement.",
            )) }
            div.row {
                @if !page.is_frozen() {
                    a href=(page.url("emergency/freeze")) { (l.pick("If you did not expect this, freeze the storage.", "Si ce n’était pas prévu, gelez le stockage.")) }
                }
                @if page.has_authors() {
                    a href=(page.url("emergency/losses")) { (l.pick("See the losses over time", "Voir l’évolution des pertes")) }
                }
            }
        }
    })
}

fn suspect(page: &Page<'_>, alarm: &MassDeletion) -> Markup {
    let l = page.language;
    let since = page.time(alarm.began_ms);
    let files = l.count(alarm.versions, "file", "fichier");
    let size = l.bytes(alarm.bytes);
    html! {
        (authors::linked(page, &alarm.author()))
        div {
            (files) " (" (size) ")"
            @if !alarm.bucket.is_empty() { (l.pick(" in ", " dans ")) strong { (name(&alarm.bucket)) } }
            @else if !page.ledger.suspects.is_empty() { (l.pick(" in several buckets", " dans plusieurs compartiments")) }
            (tr!(l, ", probably since {since}.", ", probablement depuis le {since}."))
            @if (1..alarm.began_ms).contains(&alarm.prepared_ms) {
                @let prepared = page.time(alarm.prepared_ms);
                (tr!(l, " This author had weakened a protection on {prepared}.", " Cet auteur avait affaibli une protection le {prepared}."))
            }
        }
    }
}

fn refused_writes(page: &Page<'_>) -> Option<Markup> {
    let l = page.language;
    let title = l.pick("New files are refused", "Les nouveaux fichiers sont refusés");
    let advice = l.pick(
        "The service has no more room for your deleted and replaced files, so backups fail. Call support.",
        "Le service n’a plus de place pour vos fichiers supprimés ou remplacés, et les sauvegardes échouent. Appelez l’assistance.",
    );
    if page.tenant.ledger.as_ref().is_some_and(LedgerStatus::is_refused) {
        return Some(notice(Tone::Bad, title, advice));
    }
    let advice = l.pick(
        "The service cannot store files at present, so backups fail. Call support.",
        "Le service ne peut pas enregistrer de fichiers actuellement, et les sauvegardes échouent. Appelez l’assistance.",
    );
    // A freeze has its own notice.
    (page.overview.refuses_puts && !page.is_frozen()).then(|| notice(Tone::Bad, title, advice))
}

fn full_quota(page: &Page<'_>) -> Option<Markup> {
    let l = page.language;
    let fullest = overview::gauges(&page.tenant).iter().filter_map(overview::Gauge::percent).max();
    let percent = fullest.filter(|percent| *percent >= QUOTA_WARNING_PERCENT)?;
    let title = tr!(l, "{percent}% of the quota is used", "Le quota est utilisé à {percent} %");
    Some(notice(if percent < 100 { Tone::Warning } else { Tone::Bad }, &title, quota_advice(page)))
}

fn full_bucket(page: &Page<'_>, bucket: &str) -> Markup {
    let l = page.language;
    let title =
        tr!(l, "The bucket {bucket} is full, or nearly", "Le compartiment {bucket} est plein, ou presque");
    notice(Tone::Warning, &title, quota_advice(page))
}

fn quota_advice(page: &Page<'_>) -> Markup {
    let l = page.language;
    let older = l.bytes(page.tenant.older_bytes);
    html! {
        (l.pick(
            "At the quota, new backups fail. Delete the files that you no longer need, or ask support for more space.",
            "Une fois le quota atteint, les nouvelles sauvegardes échouent. Supprimez ce qui ne sert plus, ou demandez plus d’espace à l’assistance.",
        ))
        @if page.tenant.older_versions > 0 {
            (tr!(l, " With versioning, a deleted file still counts: older versions take {older}. ", " Avec le versionnage, un fichier supprimé compte encore : les anciennes versions occupent {older}. "))
            a href=(page.url("buckets")) { (l.pick("Keep them for a shorter time.", "Conservez-les moins longtemps.")) }
        }
    }
}

fn late_vault(page: &Page<'_>) -> Option<Markup> {
    let l = page.language;
    let point_ms = page.overview.vault_point_ms?.max(page.tenant.created_ms);
    let title = l
        .pick("The off-site copy is more than a day behind", "La copie hors site a plus d’un jour de retard");
    let advice = l.pick(
        "Newer files may exist only at the main site. Tell support.",
        "Les fichiers récents peuvent n’exister que sur le site principal. Prévenez l’assistance.",
    );
    (page.overview.now_ms.saturating_sub(point_ms) > DAY_MS).then(|| notice(Tone::Warning, title, advice))
}

fn ending_key(page: &Page<'_>, key: &KeyNotice) -> Markup {
    let (l, date) = (page.language, page.date(key.expires_ms));
    let title = if key.suspended_ms != 0 {
        l.pick("An access key is suspended", "Une clé d’accès est suspendue").to_owned()
    } else if key.expires_ms <= page.overview.now_ms {
        tr!(l, "An access key ended on {date}", "Une clé d’accès a expiré le {date}")
    } else {
        tr!(l, "An access key ends on {date}", "Une clé d’accès expire le {date}")
    };
    let body = html! {
        (name(keys::label(&key.description, &key.id))) ". "
        a href=(page.url("keys")) { (l.pick("See the access keys", "Voir les clés d’accès")) }
    };
    notice(Tone::Warning, &title, body)
}
