//! The files that a restore leaves in doubt, and what an administrator can do about each kind.

use maud::{Markup, html};
use proto::wire::{Author, Doubt, DoubtfulFile, Restore, RestoreCounts};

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

/// The files of one notice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    /// The files of one doubt, without the two groups below.
    Of(Doubt),
    /// Losses that the viewer has caused. In the portal, a person replaces versions only by a restore.
    OwnRestores,
    /// Losses that other people have caused in the portal.
    OthersRestores,
}

const SUSPICIOUS: Group = Group::Of(Doubt::LossLeft);

impl Doubts<'_> {
    /// For a restore of all authors' changes, which only its time can get wrong.
    pub(super) fn of_moment(&self, restore: &Restore) -> Markup {
        self.losses(|files| {
            let label = self
                .page
                .language
                .pick("Choose the moment before them.", "Choisir le moment qui les précède.");
            html! {
                @if let Some(wider) = restore.widened(files, &[]) {
                    a href=(preview::url_before(self.page, wider.as_of_ms + 1)) { (label) }
                }
            }
        })
    }

    /// For a restore by author.
    pub(super) fn of_undo(&self, restore: &Restore) -> Markup {
        let (page, l) = (self.page, self.page.language);
        let undoing = Restore { undoes_edits: true, ..restore.clone() };
        let undo_edits = html! {
            a href=(undo::url(page, &undoing)) { (l.pick("Go back to before the attack for all of them.", "Revenir avant l’attaque pour tous ces fichiers.")) }
        };
        let by_time = html! {
            a href=(page.url("emergency/restore")) { (l.pick("Go back to a moment, for all authors.", "Revenir à un moment donné, pour tous les auteurs.")) }
        };
        html! {
            (self.losses(|files| self.wider_restores(restore, files)))
            (self.section(Group::Of(Doubt::Edited), &undo_edits, Some(&undoing)))
            (self.section(Group::Of(Doubt::OwnWork), &html! {}, None))
            (self.section(Group::Of(Doubt::UnknownChange), &by_time, None))
        }
    }

    /// The label and the number of the losses that no person's restore is known to explain.
    pub(super) fn unexplained_losses(&self) -> (&'static str, u64) {
        let l = self.page.language;
        let label = if self.has_only_unlisted_losses() {
            l.pick("Losses whose author is not listed", "Pertes dont l’auteur n’est pas détaillé")
        } else {
            l.pick("Suspicious losses left in place", "Pertes suspectes non annulées")
        };
        (label, self.count(SUSPICIOUS))
    }

    /// Whether the restores of people have filled the list. The losses behind its end may then have any author.
    fn has_only_unlisted_losses(&self) -> bool {
        self.named(SUSPICIOUS).is_empty() && self.count(SUSPICIOUS) > 0
    }

    /// `widen` offers the restores that also undo the losses that it is given.
    fn losses(&self, widen: impl Fn(&[DoubtfulFile]) -> Markup) -> Markup {
        let l = self.page.language;
        let has_only_unlisted = self.has_only_unlisted_losses();
        html! {
            @if !has_only_unlisted { (self.section(SUSPICIOUS, &widen(&self.named(SUSPICIOUS)), None)) }
            (self.section(Group::OthersRestores, &widen(&self.named(Group::OthersRestores)), None))
            (self.section(Group::OwnRestores, &html! {}, None))
            @if has_only_unlisted {
                @let (label, count) = self.unexplained_losses();
                (notice(Tone::Warning, &heading(l, label, count), l.pick(
                    "The preview lists only the earliest losses. The others may come from the same restores, or from another author. Support can list all of them.",
                    "L’aperçu ne détaille que les premières pertes. Les suivantes peuvent venir des mêmes restaurations, ou d’un autre auteur. L’assistance peut en fournir la liste complète.",
                )))
            }
        }
    }

    fn group(&self, file: &DoubtfulFile) -> Group {
        let person = self.authors.get(file.author).and_then(|author| self.unsuspected_person(author));
        match (file.doubt(), person) {
            (Doubt::LossLeft, Some(person)) if person == self.page.member.name => Group::OwnRestores,
            (Doubt::LossLeft, Some(_)) => Group::OthersRestores,
            (doubt, _) => Group::Of(doubt),
        }
    }

    /// The name of a person of the portal, unless the alarm names that person: an account can be stolen, too.
    fn unsuspected_person(&self, author: &Author) -> Option<String> {
        if self.page.ledger.alarms().iter().any(|alarm| alarm.actor == author.actor) {
            return None;
        }
        authors::member_name(&author.actor.as_ref()?.identity)
    }

    fn named(&self, group: Group) -> Vec<DoubtfulFile> {
        self.files.iter().filter(|file| self.group(file) == group).cloned().collect()
    }

    /// A loss that the gateway has not named has no known author, so it never counts as a person's.
    fn count(&self, group: Group) -> u64 {
        match group {
            Group::OwnRestores | Group::OthersRestores => self.named(group).len() as u64,
            Group::Of(Doubt::LossLeft) => {
                let of_people = self.count(Group::OwnRestores) + self.count(Group::OthersRestores);
                self.counts.losses_left.saturating_sub(of_people)
            }
            Group::Of(Doubt::Edited) => self.counts.edited,
            Group::Of(Doubt::OwnWork) => self.counts.own_work,
            Group::Of(Doubt::UnknownChange | Doubt::Unspecified) => self.counts.unknown_changes,
        }
    }

    fn wider_restores(&self, restore: &Restore, files: &[DoubtfulFile]) -> Markup {
        let l = self.page.language;
        html! {
            @for (id, wider) in restore.widened_by_author(files, &self.authors.all()) {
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
    fn section(&self, group: Group, remedy: &Markup, for_one_file: Option<&Restore>) -> Markup {
        let count = self.count(group);
        if count == 0 {
            return html! {};
        }
        let (page, l) = (self.page, self.page.language);
        let named = self.named(group);
        let (title, explanation) = explain(l, group);
        let tone = match group {
            Group::Of(Doubt::LossLeft) => Tone::Bad,
            Group::OwnRestores => Tone::Neutral,
            Group::Of(_) | Group::OthersRestores => Tone::Warning,
        };
        let summary = if group == Group::Of(Doubt::OwnWork) {
            l.pick("Files to look at", "Fichiers à examiner")
        } else {
            l.pick(
                "Changes that this restore does not undo",
                "Modifications que cette restauration n’annule pas",
            )
        };
        let columns =
            l.pick(["File", "Changed by", "Time", "Action"], ["Fichier", "Modifié par", "Date", "Action"]);
        let rows = named.iter().map(|file| {
            let choice = html! { @if let Some(restore) = for_one_file { (one_file(page, restore, file)) } };
            let time = html! { (page.time(file.time_ms)) };
            [files::title(page, &file.bucket, &file.key), self.authors.show(page, file.author), time, choice]
        });
        let more = count.saturating_sub(named.len() as u64);
        html! {
            (notice(tone, &heading(l, title, count), html! { (explanation) " " (remedy) }))
            details open[named.len() <= OPEN_FILES_MAX] {
                summary { (summary) span.spoken { " " (title) } }
                (table(title, columns, rows))
                @if more > 0 {
                    @let more = l.number(more);
                    p { (tr!(l, "And {more} more. Support can list all of them.", "Et {more} de plus. L’assistance peut en fournir la liste complète.")) }
                }
            }
        }
    }
}

fn heading(l: Language, title: &str, count: u64) -> String {
    format!("{title}{}{}", l.pick(": ", "\u{a0}: "), l.number(count))
}

fn one_file(page: &Page<'_>, restore: &Restore, file: &DoubtfulFile) -> Markup {
    let only =
        Restore { bucket: file.bucket.clone(), prefix: file.key.clone(), is_key: true, ..restore.clone() };
    let label = page.language.pick("Go back for this file only", "Revenir en arrière pour ce seul fichier");
    action(&undo::url(page, &only), label, &String::from_utf8_lossy(&file.key))
}

#[rustfmt::skip]
fn explain(l: Language, group: Group) -> (&'static str, &'static str) {
    match group {
        Group::OwnRestores => l.pick(
            ("Versions that your own restores have replaced", "Each restore replaces the version that was there, so this is normal. If you have made no such restore, someone else uses your account: call support."),
            ("Versions remplacées par vos propres restaurations", "Chaque restauration remplace la version qui était en place : c’est donc normal. Si vous n’avez pas fait ces restaurations, quelqu’un utilise votre compte : appelez l’assistance.")),
        Group::OthersRestores => l.pick(
            ("Versions that other people’s restores have replaced", "Ask these people whether they have made these restores in the portal. If not, their account may be stolen."),
            ("Versions remplacées par les restaurations d’autres personnes", "Demandez à ces personnes si elles ont bien fait ces restaurations dans le portail. Sinon, leur compte a pu être volé.")),
        Group::Of(Doubt::LossLeft) => l.pick(
            ("Suspicious losses that stay", "They are unusual, but earlier than the chosen moment or by another author. They may be the intruder’s work, too."),
            ("Pertes suspectes qui subsistent", "Elles sont inhabituelles, mais antérieures au moment choisi ou dues à un autre auteur. Elles peuvent aussi venir de l’intrus.")),
        Group::Of(Doubt::Edited) => l.pick(
            ("Files that others have edited since", "They stay as they are. That later work may be sound, or may only have saved a damaged file again."),
            ("Fichiers retouchés depuis par d’autres", "Ils restent tels quels. Ce travail peut être valable, ou n’avoir fait que réenregistrer un fichier abîmé.")),
        Group::Of(Doubt::OwnWork) => l.pick(
            ("Changes by the intruder, or by your own program", "One of your programs already used this key, and the service cannot tell its work from the intruder’s. If the list has only the intruder’s work, such as a ransom note, go on. Otherwise, let the program check its data after the restore."),
            ("Modifications de l’intrus, ou de votre propre logiciel", "Un de vos logiciels utilisait déjà cette clé, et le service ne distingue pas son travail de celui de l’intrus. Si la liste ne montre que le travail de l’intrus, par exemple une demande de rançon, continuez. Sinon, faites vérifier les données de ce logiciel après la restauration.")),
        Group::Of(Doubt::UnknownChange | Doubt::Unspecified) => l.pick(
            ("Changes without a known author", "They were made before the service recorded authors, so they stay."),
            ("Modifications sans auteur connu", "Elles datent d’avant l’enregistrement des auteurs et sont donc conservées.")),
    }
}
