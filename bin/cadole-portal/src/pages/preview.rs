//! The preview of a restore, which is also the form that starts it.

use maud::{Markup, html};
use proto::Level;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    Bucket, BucketChange, PlanRestoreReply, PortalListHistory, PortalProblem, Restore, RestoreCounts,
};

use super::authors::Authors;
use super::doubts::Doubts;
use super::restore::{self, FIELDS};
use super::{Page, buckets, overview, publishing, routine, settings, undo};
use crate::failure::{Failure, explain};
use crate::gateways::unexpected;
use crate::language::{DAY_MS, Language, tr, zoned};
use crate::view::elements::{Tone, facts, name, notice};
use crate::web::fields::link;
use crate::web::response::Outcome;

/// Changes of settings count as a part of an attack for this time before it.
const LOOK_BACK_MS: u64 = 7 * DAY_MS;

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    let (l, restore) = (page.language, restore::requested(page)?);
    let Answer::Preview(mut plan) = page.read(Call::PreviewRestore(restore.clone())).await? else {
        return Err(unexpected());
    };
    let restore = restore.of("", Level::HISTORIES);
    let choices = link(&page.url("emergency/restore"), FIELDS.map(|field| (field, page.entry(field))));
    page.session.set_draft(Some(choices.clone()));
    let counts = plan.progress.take().and_then(|progress| progress.counts).unwrap_or_default();
    let needs_freeze = restore.into.is_empty() && !page.is_frozen();
    let authors = Authors::read(page, Vec::from_iter(plan.files.iter().map(|file| file.author))).await?;
    let doubts = Doubts { page, files: &plan.files, counts: &counts, authors: &authors };
    let obstacle = obstacle(page, &restore, &plan, &counts);
    let fields = html! {
        @for field in FIELDS { (page.hidden(field)) }
        input type="hidden" name="versions" value=(counts.versions_read);
        input type="hidden" name="bytes" value=(counts.bytes);
        p { (l.pick("Nothing has been changed yet.", "Rien n’a encore été modifié.")) }
        (warnings(page, &restore, &plan))
        @if restore.into.is_empty() { (publications(page, &restore, &plan).await?) (earlier_moment(page, &restore).await?) }
        @if let Some((title, advice)) = obstacle { (notice(Tone::Bad, title, advice)) }
        (lasting_rules(page, &restore, &plan, &counts).await?)
        (effects(page, &restore, &doubts))
        (bucket_changes(l, &restore, &plan))
        (doubts.of_moment(&restore))
        @if needs_freeze {
            @let (title, advice) = explain(PortalProblem::NotFrozen, l);
            (notice(Tone::Warning, title, advice))
        }
    };
    let buttons = html! {
        @if needs_freeze && obstacle.is_none() { a.button.danger href=(page.url("emergency/freeze")) { (l.pick("Freeze the storage", "Geler le stockage")) } }
        @else if obstacle.is_none() { button.danger[restore.removes_newer] { (l.pick("Start the restore", "Lancer la restauration")) } }
        a.button.secondary href=(choices) {
            (l.pick("Change my choices", "Modifier mes choix"))
        }
    };
    Ok(page.form(
        l.pick("Preview of the restore", "Aperçu de la restauration"),
        "emergency/restore",
        &fields,
        &buttons,
    ))
}

/// Warns of the expiry rules that stay, and would delete the restored files again.
pub(super) async fn lasting_rules(
    page: &Page<'_>,
    restore: &Restore,
    plan: &PlanRestoreReply,
    counts: &RestoreCounts,
) -> Result<Markup, Failure> {
    let l = page.language;
    let brings_versions = restore.into.is_empty() && counts.objects + counts.older_versions > 0;
    let mut expiring = if brings_versions { buckets::with_expiry(page).await? } else { Vec::new() };
    expiring.retain(|name| restore.bucket.is_empty() || *name == restore.bucket);
    let has_only_later_rules = |change: &&BucketChange| change.lasting_rules().next().is_none();
    for now in plan.buckets.iter().filter(has_only_later_rules).flat_map(|change| &change.now) {
        expiring.retain(|name| *name != now.name);
    }
    let names = expiring.join(", ");
    Ok(html! {
        @if !expiring.is_empty() {
            (notice(Tone::Warning, l.pick("Old files may expire again", "D’anciens fichiers peuvent expirer de nouveau"), tr!(l,
                "Restored files keep their dates, and these buckets have rules that delete files by their age: {names}.",
                "Les fichiers restaurés gardent leur date, et ces compartiments ont des règles qui suppriment les fichiers selon leur âge\u{a0}: {names}.",
            )))
        }
    })
}

/// The reason why a restore would fail, or would bring nothing back.
fn obstacle(
    page: &Page<'_>,
    restore: &Restore,
    plan: &PlanRestoreReply,
    counts: &RestoreCounts,
) -> Option<(&'static str, &'static str)> {
    let l = page.language;
    let [bytes, versions] = overview::gauges(&page.tenant);
    if restore.into.is_empty() {
        (plan.is_done && restore.matches_nothing(counts)).then_some(l.pick(
            ("There is nothing to restore", "The bucket had no such file at that moment. Check the path, the date and the time."),
            ("Il n’y a rien à restaurer", "Le compartiment ne contenait pas ces fichiers à ce moment. Vérifiez le chemin, la date et l’heure."),
        ))
    } else if plan.is_done && counts.objects == 0 {
        Some(l.pick(
            ("There is nothing to copy", "The bucket had no such file at that moment, or did not exist. Check the date and the time."),
            ("Il n’y a rien à copier", "Le compartiment ne contenait pas ces fichiers à ce moment, ou n’existait pas. Vérifiez la date et l’heure."),
        ))
    } else {
        (!bytes.has_room_for(counts.bytes) || !versions.has_room_for(counts.objects)).then_some(l.pick(
            (
                "The copy does not fit into your quota",
                "Copy one folder, restore in place, or ask support for more space.",
            ),
            (
                "La copie dépasse votre quota",
                "Copiez un seul dossier, restaurez sur place, ou demandez plus d’espace à l’assistance.",
            ),
        ))
    }
}

/// Warns of each bucket that is public after the restore.
pub(super) async fn publications(
    page: &Page<'_>,
    restore: &Restore,
    plan: &PlanRestoreReply,
) -> Result<Markup, Failure> {
    let mut present = buckets::all(page).await?;
    present.retain(|now| restore.bucket.is_empty() || now.name == restore.bucket);
    let after = |now: &Bucket| {
        let change = plan.buckets.iter().find(|change| change.now.iter().any(|it| it.name == now.name));
        change.map_or_else(|| now.clone(), |change| change.outcome(restore, now))
    };
    Ok(html! { @for now in &present { (publishing::warning(page.language, &after(now))) } })
}

/// The source of an alarm may have changed settings before its first deletion. This offers the moment before those changes.
async fn earlier_moment(page: &Page<'_>, restore: &Restore) -> Result<Markup, Failure> {
    let suspect = page.ledger.alarm.as_ref().and_then(|alarm| alarm.actor.as_ref());
    if suspect.is_none() || !restore.prefix.is_empty() {
        return Ok(html! {});
    }
    let recent_ms = restore.as_of_ms.saturating_sub(LOOK_BACK_MS)..=restore.as_of_ms;
    let times_ms = if page.ledger.suspects.is_empty() {
        let Answer::History(history) = page.read(Call::History(PortalListHistory::default())).await? else {
            return Err(unexpected());
        };
        Vec::from_iter(history.events.iter().filter(|it| it.actor.as_ref() == suspect).map(|it| it.time_ms))
    } else {
        // From level 5 on, the alarm knows which changes have weakened something. The others are ordinary work.
        Vec::from_iter(page.ledger.suspects.iter().map(|suspect| suspect.prepared_ms))
    };
    let Some(first_ms) = times_ms.into_iter().filter(|ms| *ms != 0 && recent_ms.contains(ms)).min() else {
        return Ok(html! {});
    };
    let l = page.language;
    let first = page.time(first_ms);
    Ok(notice(
        Tone::Warning,
        l.pick("The attack may have begun earlier", "L’attaque a pu commencer plus tôt"),
        html! {
            (tr!(l, "The source of the alarm has changed settings since {first}. ", "L’origine de l’alerte a modifié des réglages dès le {first}. "))
            a href=(url_before(page, first_ms)) { (l.pick("Choose the moment before that.", "Choisir le moment qui précède.")) }
        },
    ))
}

/// The form with its present entries, and with the second before this time.
pub(super) fn url_before(page: &Page<'_>, time_ms: u64) -> String {
    let before = zoned(time_ms.saturating_sub(1), &page.visit.portal.zone);
    let [date, time] = ["%F", "%T"].map(|format| before.strftime(format).to_string());
    let entries = FIELDS.map(|field| (field, page.entry(field)));
    link(&page.url("emergency/restore"), entries.into_iter().chain([("date", &*date), ("time", &*time)]))
}

pub(super) fn warnings(page: &Page<'_>, restore: &Restore, plan: &PlanRestoreReply) -> Markup {
    let (l, from) = (page.language, page.time(plan.complete_from_ms));
    html! {
        @if restore.as_of_ms < plan.complete_from_ms {
            (notice(Tone::Bad, l.pick("Files may be missing", "Des fichiers peuvent manquer"), tr!(l,
                "Files that were deleted before {from} may be gone. Ask support whether an off-site copy has them.",
                "Les fichiers supprimés avant le {from} peuvent avoir disparu. Demandez à l’assistance si une copie hors site les contient.",
            )))
        }
        @for change in &plan.buckets {
            @if change.unexpected_rules(!restore.prefix.is_empty()).next().is_some() {
                @let bucket = change.then.as_ref().or(change.now.as_ref()).map_or("", |bucket| &bucket.name);
                (notice(Tone::Bad, l.pick("An expiry rule would delete files", "Une règle d’expiration supprimerait des fichiers"), tr!(l,
                    "After the restore, {bucket} has a rule that deletes files by itself. An intruder may have set it. If you do not know the rule, ask support, or restore into a new bucket.",
                    "Après la restauration, {bucket} aura une règle qui supprime des fichiers d’elle-même. Un intrus a pu la créer. Si vous ne la connaissez pas, contactez l’assistance ou restaurez dans un nouveau compartiment.",
                )))
            }
        }
        @if restore.removes_newer && restore.prefix.is_empty() && !restore.is_by_author() && plan.buckets.iter().any(|change| change.then.is_none()) {
            (notice(Tone::Bad, l.pick("A whole bucket would be emptied", "Un compartiment entier serait vidé"), l.pick(
                "It did not exist at the chosen moment. Check the date and the time.",
                "Il n’existait pas au moment choisi. Vérifiez la date et l’heure.",
            )))
        }
        @if !plan.is_done {
            (notice(Tone::Warning, l.pick("The real numbers may be higher", "Les chiffres réels peuvent être plus élevés"), l.pick(
                "The preview has examined only a part of your files. The restore will handle all of them.",
                "L’aperçu n’a examiné qu’une partie de vos fichiers. La restauration les traitera tous.",
            )))
        }
    }
}

pub(super) fn effects(page: &Page<'_>, restore: &Restore, doubts: &Doubts<'_>) -> Markup {
    let counts = doubts.counts;
    let (l, as_of) = (page.language, zoned(restore.as_of_ms, &page.visit.portal.zone));
    let newer_label = match (restore.is_by_author(), restore.removes_newer) {
        (false, true) => l.pick("Newer files to delete", "Fichiers plus récents à supprimer"),
        (false, false) => l.pick("Newer files that stay", "Fichiers plus récents conservés"),
        (true, true) => l.pick("Added files to delete", "Fichiers ajoutés à supprimer"),
        (true, false) => l.pick("Added files that stay", "Fichiers ajoutés conservés"),
    };
    let time_label = if restore.is_by_author() {
        l.pick("Changes after", "Modifications après le")
    } else {
        l.pick("Back to", "Retour au")
    };
    let newer = html! {
        (l.number(counts.newer_keys))
        @for example in &counts.newer_examples { small { (name(&String::from_utf8_lossy(example))) } }
        @if restore.is_by_author() && counts.newer_keys > 0 { (undo::choice_for_added(page, restore)) }
    };
    let removed_label = if restore.is_by_author() {
        l.pick("Versions by these authors, to remove", "Versions écrites par ces auteurs, à retirer")
    } else {
        l.pick("Versions written after that moment, to remove", "Versions écrites après ce moment, à retirer")
    };
    let always = [
        (time_label, html! { (l.time(&as_of)) (as_of.strftime(" (UTC%:z)").to_string()) }),
        (l.pick("Bucket", "Compartiment"), restore::scope(l, restore)),
        (
            l.pick("Files to restore", "Fichiers à restaurer"),
            html! { (l.number(counts.objects)) " (" (l.bytes(counts.bytes)) ")" },
        ),
        (newer_label, newer),
    ];
    let further = [
        (l.pick("Older versions to restore", "Anciennes versions à restaurer"), counts.older_versions),
        (removed_label, counts.removed_versions),
        (l.pick("Files whose tags return", "Fichiers dont les étiquettes sont rétablies"), counts.tags),
        (
            l.pick(
                "Files that become public or private again",
                "Fichiers qui redeviennent publics ou privés",
            ),
            counts.acls,
        ),
        (l.pick("Locks that return", "Verrous rétablis"), counts.locks),
        (l.pick("Later locks that stay", "Verrous plus récents maintenus"), counts.locks_kept),
        (
            l.pick("Buckets that will still differ", "Compartiments qui resteront différents"),
            counts.buckets_differing,
        ),
    ];
    let further = further.into_iter().filter(|(_, count)| *count > 0);
    // The plan looks for suspicious losses only if it knows a suspect.
    let has_looked = restore.is_by_author() || !page.ledger.suspects.is_empty();
    let further = further.chain(has_looked.then_some(doubts.unexplained_losses()));
    facts(always.into_iter().chain(further.map(|(label, count)| (label, html! { (l.number(count)) }))))
}

pub(super) fn bucket_changes(l: Language, restore: &Restore, plan: &PlanRestoreReply) -> Markup {
    html! {
        @if restore.into.is_empty() && !plan.buckets.is_empty() {
            ul { @for change in &plan.buckets { li { (bucket_change(l, change, restore)) } } }
        }
    }
}

fn bucket_change(l: Language, change: &BucketChange, restore: &Restore) -> Markup {
    let keeps_settings = !restore.prefix.is_empty();
    let (bucket, effect) = match (&change.then, &change.now) {
        (Some(then), None) => {
            (then, l.pick(" was deleted, and returns.", " a été supprimé et sera rétabli."))
        }
        (Some(_), Some(now)) if keeps_settings => {
            (now, l.pick(" keeps its present settings.", " conservera ses réglages actuels."))
        }
        (Some(then), Some(_)) => {
            (then, l.pick(" gets its earlier settings back.", " retrouvera ses anciens réglages."))
        }
        (None, Some(now)) if restore.is_by_author() => (
            now,
            l.pick(
                " was created by these authors, and stays.",
                " a été créé par ces auteurs et sera conservé.",
            ),
        ),
        (None, Some(now)) => (
            now,
            l.pick(
                " did not exist: all its files count as newer.",
                " n’existait pas : tous ses fichiers sont plus récents.",
            ),
        ),
        (None, None) => return html! {},
    };
    html! {
        strong { (name(&bucket.name)) } (effect)
        @if change.then.is_some() {
            @for setting in change.changed_settings() { small { (settings::describe(l, setting, bucket)) } }
            @if change.changes_routine() { small { (routine::describe(l, bucket.routine)) } }
        }
    }
}
