//! The steps to take in an attack, and the freeze.

use maud::{Markup, html};
use proto::wire::PortalEmpty;
use proto::wire::portal_request::Call;

use super::{Page, alarms, restore};
use crate::view::elements::{Tone, badge, facts, name};
use crate::view::layout::support;
use crate::web::response::{Outcome, Response};

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    let restores = restore::latest(page).await?;
    Ok(page.section(&html! {
        @if let Some(alarm) = alarms::mass_deletion(page) { (alarm) }
        @if page.ledger.alarm.is_none() && !page.is_frozen() && page.has_self_service() {
            div.row {
                a href=(page.url("files")) { (page.language.pick("A few lost files come back without a freeze.", "Quelques fichiers perdus se retrouvent sans gel.")) }
                @if page.has_authors() {
                    a href=(page.url("emergency/losses")) { (page.language.pick("See the losses over time", "Voir l’évolution des pertes")) }
                }
            }
        }
        // Until the freeze, its button comes first.
        @if page.is_frozen() { (restores) (steps(page)) } @else { (steps(page)) (restores) }
    }))
}

pub(super) fn freeze_form(page: &Page<'_>) -> Response {
    let l = page.language;
    let effects = l.pick(
        [
            "No program can change or delete a file any more. Files stay readable; restic needs --no-lock for that.",
            "Access keys can be removed, but no new key can be created.",
            "Files that were deleted recently stay restorable during the whole freeze.",
            "New backups fail until support ends the freeze. You cannot end it yourself.",
        ],
        [
            "Plus aucun logiciel ne pourra modifier ni supprimer un fichier. Les fichiers resteront lisibles, avec l’option --no-lock pour restic.",
            "Les clés d’accès pourront être supprimées, mais aucune ne pourra être créée.",
            "Les fichiers supprimés récemment resteront restaurables pendant toute la durée du gel.",
            "Les nouvelles sauvegardes échoueront jusqu’à ce que l’assistance lève le gel. Vous ne pourrez pas le lever vous-même.",
        ],
    );
    let fields = html! {
        (facts([(l.pick("Organisation", "Collectivité"), name(&page.tenant.name))]))
        ul { @for effect in effects { li { (effect) } } }
    };
    let button = html! { button.danger { (l.pick("Freeze now", "Geler maintenant")) } };
    page.form(l.pick("Freeze the storage?", "Geler le stockage ?"), "emergency/freeze", &fields, &button)
}

pub(super) async fn freeze(page: &Page<'_>) -> Outcome {
    page.change(Call::Freeze(PortalEmpty {})).await?;
    Ok(page.done(
        "The freeze is in effect. Now call support.",
        "Le gel est effectif. Appelez maintenant l’assistance.",
    ))
}

fn steps(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        ol.steps {
            li.card {
                h2 { (l.pick("Stop the damage", "Arrêter les dégâts")) @if page.is_frozen() { (badge(Tone::Good, l.pick("Done", "Fait"))) } }
                p { (l.pick(
                    "Do you see a ransom note, unreadable files or unexpected deletions? If in doubt, freeze the storage: a freeze deletes nothing.",
                    "Une demande de rançon, des fichiers illisibles, des suppressions inattendues ? Dans le doute, gelez le stockage : un gel ne supprime rien.",
                )) }
                @if !page.is_frozen() { a.button.danger href=(page.url("emergency/freeze")) { (l.pick("Freeze the storage", "Geler le stockage")) } }
            }
            li.card {
                h2 { (l.pick("Call support", "Appeler l’assistance")) }
                p {
                    (l.pick(
                        "Say what you have seen, and when. A stolen key can still read your files, so an administrator should ",
                        "Dites ce que vous avez constaté, et quand. Une clé volée peut encore lire vos fichiers : un administrateur doit ",
                    ))
                    a href=(page.url("keys")) { (l.pick("remove the keys of affected computers", "supprimer les clés des ordinateurs touchés")) } ". "
                    (l.pick("New keys can be created only after the freeze.", "De nouvelles clés ne pourront être créées qu’après la levée du gel."))
                }
                (support(page.visit, l))
            }
            li.card {
                h2 { (l.pick("Restore the files", "Restaurer les fichiers")) }
                @if page.ledger.advised_undo().is_some() { (undo_step(page)) } @else { (restore_step(page)) }
            }
        }
    }
}

/// The alarm knows the suspects, so only their changes have to go.
fn undo_step(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        p { (l.pick(
            "An administrator can undo the changes of the authors whom the alarm names. Everyone else’s work stays. A preview first shows what would change.",
            "Un administrateur peut annuler les modifications des auteurs que l’alerte désigne. Le travail des autres est conservé. Un aperçu montre d’abord ce qui changerait.",
        )) }
        @if page.administers() {
            div.row {
                a.button.secondary[!page.is_frozen()] href=(page.url("emergency/undo")) { (l.pick("Undo their changes", "Annuler leurs modifications")) }
                a href=(page.url("emergency/restore")) { (l.pick("Or go back to a moment, for all authors", "Ou revenir à un moment donné, pour tous les auteurs")) }
            }
        }
    }
}

fn restore_step(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        p { (l.pick(
            "An administrator can bring the files back to their state before the attack. A preview first shows what would change.",
            "Un administrateur peut remettre les fichiers dans leur état d’avant l’attaque. Un aperçu montre d’abord ce qui changerait.",
        )) }
        @if page.administers() {
            a.button.secondary[!page.is_frozen()] href=(page.url("emergency/restore")) { (l.pick("Prepare a restore", "Préparer une restauration")) }
        }
    }
}
