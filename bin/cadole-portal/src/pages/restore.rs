//! A restore to a point in time: its form, its start and its progress.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{Actor, Ledger, MassDeletion, PortalEmpty, PortalRestore, Restore, Task, TaskState};

use super::authors::Authors;
use super::{Page, buckets, check, synchronising};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{DAY_MS, Language, tr, zoned};
use crate::view::elements::{Tone, action, badge, name, table};
use crate::view::typed;
use crate::web::response::{Outcome, redirect};

/// The fields of the form.
pub(super) const FIELDS: [&str; 6] = ["date", "time", "bucket", "path", "mode", "into"];
/// The list of restores warns of programs that synchronise for this long after a restore, and during a freeze.
const WARNING_MS: u64 = 7 * DAY_MS;

pub(super) async fn form(page: &Page<'_>) -> Outcome {
    page.require_administrator()?;
    // The Back button and the way through a freeze lead here without the entries.
    let draft = page.session.draft().filter(|draft| draft.starts_with(&page.url("")));
    if let Some(draft) = draft.filter(|_| !page.visit.is_form() && !page.visit.fields.has("mode")) {
        return Ok(redirect(&draft));
    }
    let l = page.language;
    let hint = l.pick(
        "“All buckets” also brings back deleted buckets.",
        "« Tous les compartiments » rétablit aussi les compartiments supprimés.",
    );
    let bucket = buckets::choice(page, hint).await?;
    let modes = l.pick(
        [
            ("keep", "In place, and keep newer files", "Files that were added since then stay. This needs a freeze."),
            ("remove", "In place, and delete newer files", "This removes ransom notes, but also your own newer files. It needs a freeze."),
            ("copy", "Into a new bucket", "The original stays unchanged, as evidence. The copy counts for your quota."),
        ],
        [
            ("keep", "Sur place, en gardant les fichiers plus récents", "Les fichiers ajoutés depuis sont conservés. Un gel est nécessaire."),
            ("remove", "Sur place, en supprimant les fichiers plus récents", "Les demandes de rançon disparaissent, mais vos propres fichiers récents aussi. Un gel est nécessaire."),
            ("copy", "Dans un nouveau compartiment", "L’original reste intact et peut servir de preuve. La copie compte dans votre quota."),
        ],
    );
    let into = page.field("into", l.pick("Name of the new bucket", "Nom du nouveau compartiment")).optional();
    let path = page.field("path", l.pick("Only this file or folder", "Seulement ce fichier ou ce dossier")).optional().hint(l.pick(
        "Its path in the bucket, such as 2026/budget.ods. A folder ends with a slash.",
        "Son chemin dans le compartiment, par exemple 2026/budget.ods. Un dossier se termine par une barre oblique.",
    ));
    let fields = html! {
        (moment_fields(page))
        (bucket)
        (path.input("text", ""))
        (page.field("mode", l.pick("How to restore", "Mode de restauration")).choices(&modes))
        (into.hint(l.pick("Only for a restore into a new bucket.", "Seulement pour une restauration dans un nouveau compartiment.")).input("text", ""))
    };
    let button = html! { button { (l.pick("Show the preview", "Afficher l’aperçu")) } };
    Ok(page.form(
        l.pick("Prepare a restore", "Préparer une restauration"),
        "emergency/preview",
        &fields,
        &button,
    ))
}

pub(super) async fn start(page: &Page<'_>) -> Outcome {
    let [versions_total, bytes_total] =
        ["versions", "bytes"].map(|name| page.entry(name).parse().unwrap_or_default());
    page.change(Call::StartRestore(PortalRestore { versions_total, bytes_total, ..requested(page)? }))
        .await?;
    page.session.set_draft(None);
    Ok(page.done(
        "The restore has begun. It goes on if you close this page.",
        "La restauration a commencé. Elle se poursuit même si vous fermez cette page.",
    ))
}

/// Whether one of the optional fields `date` and `time` is filled in.
pub(super) fn has_moment(page: &Page<'_>) -> bool {
    page.visit.fields.has("date") || page.visit.fields.has("time")
}

/// The moment in the fields `date` and `time`.
pub(super) fn moment(page: &Page<'_>) -> Result<u64, Failure> {
    let date = typed::date(page.entry("date")).ok_or_else(|| {
        page.mistake(
            "date",
            "Enter a valid date, such as 2026-12-28.",
            "Saisissez une date valide, par exemple 28/12/2026.",
        )
    })?;
    let time = typed::time(page.entry("time"));
    let time = time.ok_or_else(|| {
        page.mistake("time", "Enter a time such as 18:30:00.", "Saisissez une heure, par exemple 18:30:00.")
    })?;
    let as_of_ms = instant_ms(date.to_datetime(time), &page.visit.portal.zone)
        .filter(|time_ms| *time_ms <= page.overview.now_ms);
    as_of_ms.ok_or_else(|| {
        page.mistake(
            "date",
            "Choose a moment in the recent past.",
            "Choisissez un moment récent, situé dans le passé.",
        )
    })
}

/// The restore that the form describes.
pub(super) fn requested(page: &Page<'_>) -> Result<PortalRestore, Failure> {
    let as_of_ms = moment(page)?;
    let (bucket, mode) = (page.entry("bucket").to_owned(), page.entry("mode"));
    let into = match mode {
        "copy" if bucket.is_empty() => Err(page.mistake(
            "bucket",
            "Choose the one bucket to copy.",
            "Choisissez le compartiment à copier.",
        )),
        "copy" => buckets::new_name(page, "into"),
        "keep" | "remove" if page.entry("into").is_empty() => Ok(String::new()),
        "keep" | "remove" => Err(page.mistake(
            "into",
            "Clear this name, or choose “Into a new bucket”.",
            "Effacez ce nom, ou choisissez « Dans un nouveau compartiment ».",
        )),
        _ => Err(page.unknown_choice("mode")),
    }?;
    let path = page.entry("path");
    if !path.is_empty() && bucket.is_empty() {
        return Err(page.mistake(
            "bucket",
            "Choose the bucket of this path.",
            "Choisissez le compartiment de ce chemin.",
        ));
    }
    let bucket = if path.is_empty() { bucket } else { format!("{bucket}/{path}") };
    Ok(PortalRestore { bucket, as_of_ms, removes_newer: mode == "remove", into, ..Default::default() })
}

/// The tasks of the latest restores.
pub(super) async fn read(page: &Page<'_>) -> Result<Vec<Task>, Failure> {
    match page.read(Call::Restores(PortalEmpty {})).await? {
        Answer::Restores(restores) => Ok(restores.tasks),
        _ => Err(unexpected()),
    }
}

/// Whether this task has finished during the present freeze, and has undone all that the alarm knows of.
pub(super) fn has_undone_attack(task: &Task, ledger: &Ledger) -> bool {
    let (Some(restore), Some(frozen)) = (&task.restore, &ledger.frozen) else { return false };
    let has_succeeded = task.state() == TaskState::Done && task.reason.is_empty();
    let has_whole_buckets = restore.into.is_empty() && restore.prefix.is_empty();
    let covers_alarms = ledger.alarms().iter().all(|alarm| covers(restore, alarm));
    has_succeeded && has_whole_buckets && covers_alarms && task.created_ms >= frozen.since_ms
}

fn covers(restore: &Restore, alarm: &MassDeletion) -> bool {
    let has_bucket = restore.bucket.is_empty() || restore.bucket == alarm.bucket;
    let has_author =
        !restore.is_by_author() || alarm.actor.iter().any(|actor| restore.authors.contains(actor));
    has_bucket && has_author && restore.as_of_ms < alarm.began_ms
}

/// The table of these restores, if there are any.
pub(super) async fn latest(page: &Page<'_>, tasks: &[Task]) -> Result<Markup, Failure> {
    let l = page.language;
    let actors = tasks.iter().flat_map(|task| &task.restore).flat_map(|restore| &restore.authors);
    let ids = Vec::from_iter(actors.map(Actor::author_id));
    let authors = Authors::read(page, ids).await?;
    let title = l.pick("Restores", "Restaurations");
    let columns =
        l.pick(["Bucket", "Back to", "Begun", "State"], ["Compartiment", "Retour au", "Lancée le", "État"]);
    let rows = tasks.iter().filter_map(|task| {
        let restore = task.restore.as_ref()?;
        let times = [restore.as_of_ms, task.created_ms].map(|time_ms| page.time(time_ms));
        let subject = html! {
            (scope(l, restore))
            @if restore.is_by_author() { small { (l.pick("Only the changes by:", "Seulement les modifications de :")) } }
            @for actor in &restore.authors { div { (authors.show_actor(page, Some(actor))) } }
        };
        Some([subject, html! { (times[0]) }, html! { (times[1]) }, html! { (state(l, task)) (added_files(l, task, restore)) (link_to_check(page, task, restore)) }])
    });
    Ok(html! {
        @if !tasks.is_empty() {
            div.row { h2 { (title) } a href=(page.url("emergency")) { (l.pick("Refresh", "Actualiser")) } }
            @if tasks.iter().any(|task| is_at_risk(task, page.is_frozen(), page.overview.now_ms)) {
                (synchronising::warning(l))
            }
            (table(title, columns, rows))
        }
    })
}

/// Whether a program that synchronises may still undo this restore.
fn is_at_risk(task: &Task, is_frozen: bool, now_ms: u64) -> bool {
    // No program writes to a new bucket yet.
    let is_in_place = task.restore.as_ref().is_some_and(|restore| restore.into.is_empty());
    let is_recent = task.ended_ms == 0 || now_ms.saturating_sub(task.ended_ms) < WARNING_MS;
    is_in_place && (is_recent || is_frozen)
}

pub(super) fn scope(l: Language, Restore { bucket, prefix, into, .. }: &Restore) -> Markup {
    html! {
        (name(buckets::one_or_all(l, bucket)))
        @if !prefix.is_empty() { small { (name(&String::from_utf8_lossy(prefix))) } }
        @if !into.is_empty() { small { (l.pick("copied into ", "copié dans ")) (name(into)) } }
    }
}

/// With an alarm, the fields propose the last second before the beginning that it guesses.
fn moment_fields(page: &Page<'_>) -> Markup {
    let l = page.language;
    let before_alarm = page.ledger.advised_ms();
    let proposed = zoned(before_alarm.unwrap_or(page.overview.now_ms), &page.visit.portal.zone);
    let time = before_alarm.map(|_| proposed.strftime("%T").to_string()).unwrap_or_default();
    let zone = proposed.strftime("%Q");
    let hint = tr!(
        l,
        "Hours, minutes and seconds, in the time zone {zone}.",
        "Heures, minutes et secondes, dans le fuseau {zone}."
    );
    html! {
        p {
            (l.pick("Choose the last moment at which your files were intact. ", "Choisissez le dernier moment où vos fichiers étaient intacts. "))
            @if before_alarm.is_some() {
                (l.pick(
                    "The form proposes the second before the attack. That is a guess from the alarm, so check it.",
                    "Le formulaire propose la seconde qui précède l’attaque. C’est une estimation tirée de l’alerte : vérifiez-la.",
                ))
            }
        }
        (page.field("date", l.pick("Date (required)", "Date (obligatoire)")).input("date", &proposed.date().to_string()))
        (page.field("time", l.pick("Time (required)", "Heure (obligatoire)")).hint(&hint).input("time", &time))
    }
}

/// When the clocks change, a local time has two readings. The earlier one is certainly before the attack.
fn instant_ms(local: DateTime, zone: &TimeZone) -> Option<u64> {
    zone.to_ambiguous_timestamp(local).earlier().ok()?.as_millisecond().try_into().ok()
}

fn link_to_check(page: &Page<'_>, task: &Task, restore: &Restore) -> Markup {
    html! {
        @if task.state() == TaskState::Done && page.has_authors() && page.restores_files() {
            @let url = check::url(page, &check::of_restore(restore), &Default::default());
            (action(&url, page.language.pick("Check that the files are back", "Vérifier que les fichiers sont rétablis"), &page.time(task.created_ms)))
        }
    }
}

/// What has become of the files that did not exist at the time of the restore, such as a ransom note.
fn added_files(l: Language, task: &Task, restore: &Restore) -> Markup {
    let counts = task.restored.as_ref().and_then(|progress| progress.counts.as_ref());
    let count = counts.map_or(0, |counts| counts.newer_keys);
    let label = if restore.removes_newer {
        l.pick("Added files deleted: ", "Fichiers ajoutés supprimés : ")
    } else {
        l.pick("Added files kept: ", "Fichiers ajoutés conservés : ")
    };
    html! { @if count > 0 { small { (label) (l.number(count)) } } }
}

fn state(l: Language, task: &Task) -> Markup {
    let counts = task.restored.as_ref().and_then(|progress| progress.counts.clone()).unwrap_or_default();
    let (tone, text) = match task.state() {
        TaskState::Done if task.reason.is_empty() && counts.edited == 0 => {
            // Only the check tells whether the files are back.
            (Tone::Neutral, l.pick("Finished", "Terminée"))
        }
        TaskState::Done => {
            (Tone::Warning, l.pick("Finished, with exceptions", "Terminée, avec des réserves"))
        }
        TaskState::Running | TaskState::Unspecified => (Tone::Neutral, l.pick("Running", "En cours")),
        TaskState::Paused => (Tone::Warning, l.pick("Paused", "En pause")),
        TaskState::Cancelled => (Tone::Bad, l.pick("Cancelled", "Annulée")),
        TaskState::Failed => (Tone::Bad, l.pick("Failed", "En échec")),
    };
    html! {
        (badge(tone, text))
        @if task.ended_ms == 0 {
            progress max=(task.slots_total.max(1)) value=(task.slots_done) aria-label=(l.pick("Progress", "Avancement")) {}
        }
        small { (l.pick("Files restored: ", "Fichiers restaurés : ")) (l.number(counts.objects)) }
        @if counts.edited > 0 { small { (l.pick("Edited files left as they are: ", "Fichiers retouchés laissés tels quels : ")) (l.number(counts.edited)) } }
        @if !task.reason.is_empty() { small lang="en" { (name(&task.reason)) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restore in place has its warning while it runs, for a week after it, and as long as a freeze holds the programs back.
    #[test]
    fn only_recent_restores_in_place_are_at_risk() {
        for (into, ended_day, is_frozen, expected) in [
            ("", 0, false, true),
            ("", 94, false, true),
            ("", 93, false, false),
            ("", 93, true, true),
            ("copy", 99, true, false),
        ] {
            let restore = Restore { into: into.to_owned(), ..Default::default() };
            let task = Task { restore: Some(restore), ended_ms: ended_day * DAY_MS, ..Default::default() };
            assert_eq!(
                is_at_risk(&task, is_frozen, 100 * DAY_MS),
                expected,
                "{into:?} {ended_day} {is_frozen}"
            );
        }
    }

    /// The page calls the restore done only if it has the suspect, the bucket and the beginning of the alarm.
    #[test]
    fn only_a_whole_restore_undoes_an_attack() {
        let key = |id: &str| Actor { access_key: id.to_owned(), ..Default::default() };
        let alarm = MassDeletion {
            actor: Some(key("thief")),
            bucket: "a".into(),
            began_ms: 50,
            ..Default::default()
        };
        let mut ledger = Ledger { suspects: vec![alarm], ..Default::default() };
        ledger.frozen.get_or_insert_default().since_ms = 60;
        let whole = Restore { as_of_ms: 49, ..Default::default() };
        let done = Task { state: TaskState::Done.into(), created_ms: 70, ..Default::default() };
        for (restore, expected) in [
            (whole.clone(), true),
            (Restore { authors: vec![key("thief")], bucket: "a".into(), ..whole.clone() }, true),
            (Restore { authors: vec![key("other")], ..whole.clone() }, false),
            (Restore { bucket: "b".into(), ..whole.clone() }, false),
            (Restore { prefix: "folder/".into(), ..whole.clone() }, false),
            (Restore { into: "copy".into(), ..whole.clone() }, false),
            (Restore { as_of_ms: 50, ..whole.clone() }, false),
        ] {
            let task = Task { restore: Some(restore), ..done.clone() };
            assert_eq!(has_undone_attack(&task, &ledger), expected, "{task:?}");
        }
        let done = Task { restore: Some(whole), ..done };
        assert!(!has_undone_attack(&Task { state: TaskState::Failed.into(), ..done.clone() }, &ledger));
        assert!(!has_undone_attack(&Task { created_ms: 59, ..done }, &ledger));
    }

    /// Summer time counts, and an hour that is repeated or skipped never gives a later moment than the user may mean.
    #[test]
    fn a_local_time_has_its_earlier_reading() {
        let paris = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (local, utc) in [
            ("2026-12-01T12:00", "2026-12-01T11:00"),
            ("2026-07-01T12:00", "2026-07-01T10:00"),
            ("2026-10-25T02:30", "2026-10-25T00:30"),
            ("2026-03-29T02:30", "2026-03-29T00:30"),
        ] {
            let time_ms = instant_ms(local.parse().unwrap(), &paris).unwrap();
            assert_eq!(zoned(time_ms, &TimeZone::UTC).datetime(), utc.parse().unwrap(), "{local}");
        }
        assert_eq!(instant_ms("0026-12-01T12:00".parse().unwrap(), &paris), None);
    }
}
