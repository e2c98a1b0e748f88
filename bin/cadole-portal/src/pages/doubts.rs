//! The files that a restore leaves in doubt, and what an administrator can do about each kind.

use maud::{Markup, html};
use proto::wire::{Doubt, DoubtfulFile, Restore, RestoreCounts};

use super::authors::{self, Authors};
use super::{Page, files, preview, undo};
use crate::language::{Language, tr};
use crate::view::elements::{Tone, action, notice, table};

/// A longer list is folded, so that the button of the form stays near.
const OPEN_FILES_MAX: usize = 5;

/// The doubts of a plan. A gateway names only the earliest files of each kind, and counts all.
pub(super) struct Doubts<'a> {
    pub(super) page: &'a Page<'a>,
    pub(super) files: &'a [DoubtfulFile],
    pub(super) counts: &'a RestoreCounts,
    pub(super) authors: &'a Authors,
}

impl Doubts<'_> {
    /// For a restore of all authors' changes, which only its time can get wrong.
    pub(super) fn of_moment(&self, restore: &Restore) -> Markup {
        let label =
            self.page.language.pick("Choose the moment before them.", "Choisir le moment qui les précède.");
        let remedy = html! {
            @if let Some(wider) = restore.widened(self.files, &[]) {
                a href=(preview::url_before(self.page, wider.as_of_ms + 1)) { (label) }
            }
        };
        self.section(Doubt::LossLeft, self.counts.losses_left, &remedy, None)
    }

    /// For a restore by author.
    pub(super) fn of_undo(&self, restore: &Restore) -> Markup {
        let (page, l) = (self.page, self.page.language);
        let widen = self.wider_restores(restore);
        let undoing = Restore { undoes_edits: true, ..restore.clone() };
        let undo_edits = html! {
            a href=(undo::url(page, &undoing)) { (l.pick("Go back to before the attack for all of them.", "Revenir avant l’attaque pour tous ces fichiers.")) }
        };
        let by_time = html! {
            a href=(page.url("emergency/restore")) { (l.pick("Go back to a moment, for all authors.", "Revenir à un moment donné, pour tous les auteurs.")) }
        };
        html! {
            (self.section(Doubt::LossLeft, self.counts.losses_left, &widen, None))
            (self.section(Doubt::Edited, self.counts.edited, &undo_edits, Some(&undoing)))
            (self.section(Doubt::OwnWork, self.counts.own_work, &html! {}, None))
            (self.section(Doubt::UnknownChange, self.counts.unknown_changes, &by_time, None))
        }
    }

    fn wider_restores(&self, restore: &Restore) -> Markup {
        let l = self.page.language;
        html! {
            @for (id, wider) in restore.widened_by_author(self.files, &self.authors.all()) {
                @if let Some(author) = self.authors.get(id) {
                    br;
                    a href=(undo::url(self.page, &wider)) {
                        (l.pick("Preview an undo that includes those by ", "Voir l’aperçu d’une annulation qui inclut celles de "))
                        (authors::title(l, author))
                    }
                }
            }
        }
    }

    /// With `for_one_file`, each row offers that restore for its file alone.
    fn section(&self, doubt: Doubt, count: u64, remedy: &Markup, for_one_file: Option<&Restore>) -> Markup {
        if count == 0 {
            return html! {};
        }
        let (page, l) = (self.page, self.page.language);
        let named = Vec::from_iter(self.files.iter().filter(|file| file.doubt() == doubt));
        let (title, explanation) = explain(l, doubt);
        let heading = format!("{title}{}{}", l.pick(": ", "\u{a0}: "), l.number(count));
        let tone = if doubt == Doubt::LossLeft { Tone::Bad } else { Tone::Warning };
        let columns =
            l.pick(["File", "Changed by", "Time", "Action"], ["Fichier", "Modifié par", "Date", "Action"]);
        let rows = named.iter().map(|file| {
            let choice = html! { @if let Some(restore) = for_one_file { (one_file(page, restore, file)) } };
            let time = html! { (page.time(file.time_ms)) };
            [files::title(page, &file.bucket, &file.key), self.authors.show(page, file.author), time, choice]
        });
        let more = count.saturating_sub(named.len() as u64);
        html! {
            (notice(tone, &heading, html! { (explanation) " " (remedy) }))
            details open[named.len() <= OPEN_FILES_MAX] {
                summary { (l.pick("Files concerned", "Fichiers concernés")) span.spoken { " " (title) } }
                (table(title, columns, rows))
                @if more > 0 {
                    @let more = l.number(more);
                    p { (tr!(l, "And {more} more. Support can list all of them.", "Et {more} de plus. L’assistance peut en fournir la liste complète.")) }
                }
            }
        }
    }
}

fn one_file(page: &Page<'_>, restore: &Restore, file: &DoubtfulFile) -> Markup {
    let only =
        Restore { bucket: file.bucket.clone(), prefix: file.key.clone(), is_key: true, ..restore.clone() };
    let label = page.language.pick("Go back for this file only", "Revenir en arrière pour ce seul fichier");
    action(&undo::url(page, &only), label, &String::from_utf8_lossy(&file.key))
}

#[rustfmt::skip]
fn explain(l: Language, doubt: Doubt) -> (&'static str, &'static str) {
    match doubt {
        Doubt::LossLeft => l.pick(
            ("Suspicious losses that stay", "They are unusual, but earlier than the chosen moment or by another author. They may be the intruder’s work, too."),
            ("Pertes suspectes qui subsistent", "Elles sont inhabituelles, mais antérieures au moment choisi ou dues à un autre auteur. Elles peuvent aussi venir de l’intrus.")),
        Doubt::Edited => l.pick(
            ("Files that others have edited since", "They stay as they are. That later work may be sound, or may only have saved a damaged file again."),
            ("Fichiers retouchés depuis par d’autres", "Ils restent tels quels. Ce travail peut être valable, ou n’avoir fait que réenregistrer un fichier abîmé.")),
        Doubt::OwnWork => l.pick(
            ("Changes that may be a program’s own work", "The author did such work before the attack, too. Afterwards, let the program check its data."),
            ("Modifications qui peuvent venir du logiciel lui-même", "Cet auteur faisait déjà ce travail avant l’attaque. Faites ensuite vérifier ses données par le logiciel.")),
        Doubt::UnknownChange | Doubt::Unspecified => l.pick(
            ("Changes without a known author", "They were made before the service recorded authors, so they stay."),
            ("Modifications sans auteur connu", "Elles datent d’avant l’enregistrement des auteurs et sont donc conservées.")),
    }
}
