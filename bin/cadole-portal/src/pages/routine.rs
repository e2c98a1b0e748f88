//! The routine of a bucket: the ordinary work of its program, which raises no alarm.

use maud::{Markup, html};
use proto::limits::DAY_MS;
use proto::wire::portal_request::Call;
use proto::wire::{Bucket, PortalSetRoutine, Routine};

use super::Page;
use crate::failure::Failure;
use crate::guide;
use crate::language::{Language, tr};
use crate::view::guide::chapter_link;
use crate::web::response::Outcome;

pub(super) fn fields(page: &Page<'_>, bucket: &Bucket) -> Markup {
    let l = page.language;
    let routine = bucket.routine.unwrap_or_default();
    let days = match routine.pruned_after_ms.div_ceil(DAY_MS) {
        0 => String::new(),
        days => format!("{days} {}", if days == 1 { l.pick("day", "jour") } else { l.pick("days", "jours") }),
    };
    let age = page.field(
        "pruned",
        l.pick(
            "The program deletes files that are older than",
            "Le logiciel supprime les fichiers de plus de",
        ),
    );
    let age_hint = l.pick(
        "For example 14 days. Such deletions raise no alarm; overwrites still do. Leave this empty if it deletes none, and for restic, which needs its old files, too.",
        "Par exemple 14 jours. Ces suppressions ne déclenchent pas d’alerte, contrairement aux écrasements. Laissez vide s’il n’en supprime pas, ainsi que pour restic, qui a aussi besoin de ses fichiers anciens.",
    );
    let alarms = l.pick(
        [
            ("usual", "At the organisation’s threshold", "This suits most buckets."),
            (
                "own",
                "At a threshold for this bucket",
                "For a program that rewrites much of its data each day.",
            ),
            ("off", "Never", "Only for data that can be made again, such as a cache."),
        ],
        [
            ("usual", "Au seuil de la collectivité", "Cela convient à la plupart des compartiments."),
            (
                "own",
                "À un seuil propre à ce compartiment",
                "Pour un logiciel qui réécrit chaque jour beaucoup de ses données.",
            ),
            ("off", "Jamais", "Seulement pour des données qui peuvent être recréées, comme un cache."),
        ],
    );
    let (present, percent) = match routine.alarm_percent {
        None => ("usual", String::new()),
        Some(0) => ("off", String::new()),
        Some(percent) => ("own", percent.to_string()),
    };
    let share = page.field(
        "percent",
        l.pick("Share that is lost in 24 hours, in percent", "Part perdue en 24 heures, en pourcentage"),
    );
    let checked = page.field(
        "checked",
        l.pick(
            "The program reads the whole bucket to check it",
            "Le logiciel relit tout le compartiment pour le vérifier",
        ),
    );
    let checked_hint = l.pick(
        "Such reads raise no alarm, unless they come from a new address.",
        "Ces lectures ne déclenchent pas d’alerte, sauf si elles viennent d’une nouvelle adresse.",
    );
    let grace = l.duration(page.overview.grace_ms);
    html! {
        p { (describe(l, bucket.routine)) " " (chapter_link(page.visit, guide::BACKUP)) }
        (age.optional().hint(age_hint).input("text", &days))
        (page.field("alarm", l.pick("Other losses raise the alarm", "Les autres pertes déclenchent l’alerte")).choices_with(present, &alarms))
        div.for-own-alarm { (share.optional().input("text", &percent)) }
        (checked.hint(checked_hint).checkbox(routine.is_checked))
        p { (tr!(l,
            "An intruder, too, raises no alarm if he deletes only files of that age, or stays below the threshold. Those files then stay restorable for {grace}.",
            "Un intrus non plus ne déclenche pas d’alerte s’il ne supprime que des fichiers de cet âge, ou s’il reste sous le seuil. Ces fichiers restent alors restaurables pendant {grace}.",
        )) }
    }
}

pub(super) async fn set(page: &Page<'_>) -> Outcome {
    let name = page.entry("name");
    let pruned_after_ms = u64::from(page.days("pruned")?.unwrap_or(0)) * DAY_MS;
    let routine = Some(Routine {
        pruned_after_ms,
        alarm_percent: alarm_percent(page)?,
        is_checked: page.entry("checked") == "yes",
    });
    page.change(Call::SetRoutine(PortalSetRoutine { bucket: name.to_owned(), routine })).await?;
    let url = page.url_with("buckets/settings", "name", name);
    Ok(page.done_at(&url, "The setting is saved.", "Le réglage est enregistré."))
}

/// A routine in words.
pub(super) fn describe(l: Language, routine: Option<Routine>) -> String {
    let Routine { pruned_after_ms, alarm_percent, is_checked } = routine.unwrap_or_default();
    let mut parts = Vec::new();
    if pruned_after_ms != 0 {
        let age = l.duration(pruned_after_ms);
        parts.push(tr!(
            l,
            "files older than {age} are deleted",
            "les fichiers de plus de {age} sont supprimés"
        ));
    }
    match alarm_percent {
        None => {}
        Some(0) => parts.push(l.pick("no alarm", "aucune alerte").to_owned()),
        Some(percent) => parts.push(tr!(l, "alarm at {percent}%", "alerte à {percent} %")),
    }
    if is_checked {
        parts.push(l.pick("read in full for checks", "relu en entier pour vérification").to_owned());
    }
    let parts = if parts.is_empty() { l.pick("none", "aucune").to_owned() } else { parts.join(", ") };
    tr!(l, "Declared routine: {parts}.", "Habitudes déclarées : {parts}.")
}

fn alarm_percent(page: &Page<'_>) -> Result<Option<u32>, Failure> {
    match page.entry("alarm") {
        "usual" => Ok(None),
        "off" => Ok(Some(0)),
        "own" => match page.entry("percent").trim_end_matches('%').trim_end().parse() {
            Ok(percent @ 1..) => Ok(Some(percent)),
            _ => Err(page.mistake(
                "percent",
                "Enter a whole number above 0, such as 50.",
                "Saisissez un nombre entier supérieur à 0, par exemple 50.",
            )),
        },
        _ => Err(page.unknown_choice("alarm")),
    }
}
