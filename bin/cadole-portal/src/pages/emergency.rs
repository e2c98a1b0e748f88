//! The steps to take in an attack, and the freeze.

use maud::{Markup, html};
use proto::wire::PortalEmpty;
use proto::wire::portal_request::Call;

use super::{Page, alarms, keys, restore};
use crate::failure::Failure;
use crate::language::Language;
use crate::view::elements::{Tone, badge, facts, name};
use crate::view::layout::support;
use crate::web::response::{Outcome, Response};

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    let tasks = restore::read(page).await?;
    let restores = restore::latest(page, &tasks).await?;
    let is_restored = tasks.iter().any(|task| restore::has_undone_attack(task, &page.ledger));
    let steps = steps(page, is_restored).await?;
    Ok(page.section(&html! {
        @if let Some(alarm) = alarms::mass_deletion(page) { (alarm) }
        @if page.ledger.alarm.is_none() && !page.is_frozen() && page.has_self_service() {
            div.row {
                a href=(page.url("files")) { (page.language.pick("Have you lost only a few files? You need no freeze: open “Lost files”.", "Vous n’avez perdu que quelques fichiers ? Inutile de geler : ouvrez « Fichiers perdus ».")) }
                @if page.has_authors() {
                    a href=(page.url("emergency/losses")) { (page.language.pick("See the losses over time", "Voir l’évolution des pertes")) }
                }
            }
        }
        // Until the freeze, its button comes first.
        @if page.is_frozen() { (restores) (steps) } @else { (steps) (restores) }
    }))
}

pub(super) fn freeze_form(page: &Page<'_>) -> Response {
    let l = page.language;
    let effects = l.pick(
        [
            "No program can change or delete a file any more. Files stay readable.",
            "Access keys can be removed, but no new key can be created.",
            "Files that were deleted recently stay restorable during the whole freeze.",
            "New backups fail until support ends the freeze. You cannot end it yourself.",
        ],
        [
            "Plus aucun logiciel ne pourra modifier ni supprimer un fichier. Les fichiers resteront lisibles.",
            "Les clés d’accès pourront être supprimées, mais aucune ne pourra être créée.",
            "Les fichiers supprimés récemment resteront restaurables pendant toute la durée du gel.",
            "Les nouvelles sauvegardes échoueront jusqu’à ce que l’assistance lève le gel. Vous ne pourrez pas le lever vous-même.",
        ],
    );
    let fields = html! {
        (facts([(l.pick("Organisation", "Collectivité"), name(&page.tenant.name))]))
        ul { @for effect in effects { li { (effect) } } }
        p { small { (l.pick(
            "For your technician, later: during a freeze, restic reads only with --no-lock.",
            "Pour votre informaticien, plus tard : pendant un gel, restic ne lit qu’avec l’option --no-lock.",
        )) } }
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

async fn steps(page: &Page<'_>, is_restored: bool) -> Result<Markup, Failure> {
    let l = page.language;
    let restore = if is_restored {
        restored_step(page)
    } else if page.ledger.advised_undo().is_some() {
        undo_step(page)
    } else {
        restore_step(page)
    };
    Ok(html! {
        ol.steps {
            li.card {
                (heading(l, l.pick("Stop the damage", "Arrêter les dégâts"), page.is_frozen()))
                p { (l.pick(
                    "Do you see a ransom note, unreadable files or unexpected deletions? If in doubt, freeze the storage: a freeze deletes nothing.",
                    "Une demande de rançon, des fichiers illisibles, des suppressions inattendues ? Dans le doute, gelez le stockage : un gel ne supprime rien.",
                )) }
                @if !page.is_frozen() { a.button.danger href=(page.url("emergency/freeze")) { (l.pick("Freeze the storage", "Geler le stockage")) } }
            }
            li.card { (support_step(page)) }
            li.card { (keys_step(page).await?) }
            li.card { (heading(l, l.pick("Restore the files", "Restaurer les fichiers"), is_restored)) (restore) }
            li.card {
                h2 { (l.pick("Go back to work", "Reprendre le travail")) }
                p { (l.pick(
                    "Have the automatic copies stopped, and the computers cleaned. Then ask support to end the freeze: only then can an administrator create new keys. Start backups and copies again only when the computers are restored.",
                    "Faites arrêter les copies automatiques et nettoyer les ordinateurs. Demandez alors à l’assistance de lever le gel : un administrateur pourra ensuite créer de nouvelles clés. Ne relancez les sauvegardes et les copies qu’une fois les ordinateurs restaurés.",
                )) }
            }
        }
    })
}

fn heading(l: Language, title: &str, is_done: bool) -> Markup {
    html! { h2 { (title) @if is_done { (badge(Tone::Good, l.pick("Done", "Fait"))) } } }
}

fn support_step(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        h2 { (l.pick("Call support", "Appeler l’assistance")) }
        p { (l.pick("Say what you have seen, and when.", "Dites ce que vous avez constaté, et quand.")) }
        (support(page.visit, l))
        @if page.visit.portal.config.support.is_none() {
            p { (l.pick(
                "Support has not entered its contact in this portal. Look on your printed emergency sheet, or in your contract.",
                "L’assistance n’a pas indiqué ses coordonnées dans ce portail. Cherchez-les sur votre fiche d’urgence imprimée, ou dans votre contrat.",
            )) }
        }
    }
}

/// The portal does not know the affected computers, so the step counts as done when the keys of the alarm are gone.
async fn keys_step(page: &Page<'_>) -> Result<Markup, Failure> {
    let l = page.language;
    let names_key =
        page.ledger.alarms().iter().flat_map(|alarm| &alarm.actor).any(|actor| !actor.access_key.is_empty());
    let is_done = names_key && !keys::read(page).await?.keys.iter().any(|key| keys::is_suspect(page, key));
    let advice = if is_done {
        l.pick(
            "The keys that the alarm names are removed. Check that those of the affected computers are, too.",
            "Les clés que l’alerte désigne sont supprimées. Vérifiez que celles des ordinateurs touchés le sont aussi.",
        )
    } else if names_key {
        keys::removal_advice(l)
    } else {
        l.pick(
            "Remove the keys of the affected computers. If in doubt, remove them all.",
            "Supprimez les clés des ordinateurs touchés. Dans le doute, supprimez-les toutes.",
        )
    };
    Ok(html! {
        (heading(l, l.pick("Remove the stolen keys", "Supprimer les clés volées"), is_done))
        p {
            (l.pick(
                "A stolen key can read your files even during a freeze. Only an administrator can remove it. ",
                "Une clé volée lit encore vos fichiers, malgré le gel. Seul un administrateur peut la supprimer. ",
            ))
            (advice)
        }
        a href=(page.url("keys")) { (l.pick("See the access keys", "Voir les clés d’accès")) }
    })
}

fn restored_step(page: &Page<'_>) -> Markup {
    let l = page.language;
    let path = if page.ledger.advised_undo().is_some() { "emergency/undo" } else { "emergency/restore" };
    html! {
        p { (l.pick(
            "The restore has finished. The table above has its result, and the link that checks the files. Only support can close an alarm.",
            "La restauration est terminée. Le tableau ci-dessus en donne le résultat, et le lien qui vérifie les fichiers. Seule l’assistance peut clore une alerte.",
        )) }
        @if page.administers() {
            a href=(page.url(path)) { (l.pick("Is something still wrong? Prepare another restore", "Il reste un problème ? Préparer une autre restauration")) }
        }
    }
}

/// The alarm knows the suspects, so only their changes have to go.
fn undo_step(page: &Page<'_>) -> Markup {
    let l = page.language;
    html! {
        p { (l.pick(
            "An administrator can undo the changes of the keys or people that the alarm names. Everyone else’s work stays. A preview first shows what would change.",
            "Un administrateur peut annuler les modifications des clés ou des personnes que l’alerte désigne. Le travail des autres est conservé. Un aperçu montre d’abord ce qui changerait.",
        )) }
        @if page.administers() {
            p { a.button.secondary[!page.is_frozen()] href=(page.url("emergency/undo")) { (l.pick("Undo the suspicious changes", "Annuler les modifications suspectes")) } }
            p {
                (l.pick("To go back to a moment instead, and undo everyone’s work: ", "Pour revenir plutôt à un moment donné, en annulant le travail de tous : "))
                a href=(page.url("emergency/restore")) { (l.pick("Prepare a restore", "Préparer une restauration")) }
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
