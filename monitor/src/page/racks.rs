//! The picture of racks, nodes and disks.
//!
//! It is made of boxes, so it wraps on a phone. Each state but the normal one has a sign and a sentence, so neither colour nor
//! sight is needed.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use proto::{printable, wire};

use super::{Language, Page};
use crate::health::{Severity, Subject};
use crate::space::disk_space;
use crate::summary::{are_all_down, is_down, is_up, racks, served_disks};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DiskState {
    Working,
    Down,
    Troubled,
    Draining,
    Unused,
}

impl DiskState {
    /// The class of the style sheet, the sign, and the meaning.
    fn look(self, language: Language) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Working => (
                "disk",
                "",
                language.pick("working, with its fill level", "en service, avec son remplissage"),
            ),
            Self::Down => ("disk down", "×", language.pick("out of service", "hors service")),
            Self::Troubled => ("disk troubled", "!", language.pick("needs attention", "à surveiller")),
            Self::Draining => ("disk idle", "↓", language.pick("being emptied", "en cours de vidage")),
            Self::Unused => ("disk idle", "+", language.pick("not used yet", "pas encore utilisé")),
        }
    }
}

/// A disk in the picture.
struct Bay<'a> {
    name: &'a str,
    state: DiskState,
    percent: u64,
}

impl Page<'_> {
    pub(super) fn racks(&self) -> Markup {
        let (language, bays) = (self.language, self.bays());
        let states = BTreeSet::from_iter(bays.values().flatten().map(|bay| bay.state));
        html! {
            @if !bays.is_empty() {
                h2 { (language.pick("Racks, servers and disks", "Armoires, serveurs et disques")) }
                p.legend aria-hidden="true" { @for state in states {
                    @let (class, sign, meaning) = state.look(language);
                    span { span class=(class) style="--fill:50%" { (sign) } " " (meaning) }
                } }
                div.racks { @for ((site, rack), nodes) in racks(self.status) {
                    @let is_down = are_all_down(&nodes);
                    section.rack.down[is_down] {
                        h3 { (language.pick("Rack ", "Armoire ")) (rack) " " small { (site) } }
                        @if is_down { p.alert { (language.pick("The rack does not answer", "L’armoire ne répond pas")) } }
                        @for node in nodes { (self.node(node, bays.get(&node.id).map_or(&[][..], Vec::as_slice))) }
                    }
                } }
            }
        }
    }

    /// The disks of each node.
    fn bays(&self) -> BTreeMap<u32, Vec<Bay<'_>>> {
        let serious = self.problems.iter().filter(|problem| problem.severity() > Severity::Info);
        let troubled = BTreeSet::from_iter(serious.map(|problem| &problem.subject));
        let mut bays: BTreeMap<u32, Vec<Bay<'_>>> = BTreeMap::new();
        for (disk, of) in served_disks(self.status) {
            let state = match disk.duty() {
                wire::Duty::Failed => DiskState::Down,
                _ if is_down(self.status, disk) => DiskState::Down,
                _ if !is_up(self.status, disk) => DiskState::Troubled,
                _ if troubled.contains(&Subject::Disk(disk.id)) => DiskState::Troubled,
                wire::Duty::Draining => DiskState::Draining,
                _ if of.slots == 0 => DiskState::Unused,
                _ => DiskState::Working,
            };
            let percent = disk_space(self.status, of).percent().min(100).into();
            bays.entry(disk.node).or_default().push(Bay { name: &disk.name, state, percent });
        }
        bays
    }

    fn node(&self, node: &wire::Node, bays: &[Bay<'_>]) -> Markup {
        let language = self.language;
        let mut unusual: BTreeMap<DiskState, Vec<&str>> = BTreeMap::new();
        for bay in bays.iter().filter(|bay| bay.state != DiskState::Working) {
            unusual.entry(bay.state).or_default().push(bay.name);
        }
        let disks = language.count(bays.len() as u64, "disk", "disque");
        let fullest = bays.iter().map(|bay| bay.percent).max().unwrap_or(0);
        let summary = language.pick(
            format!("{disks}, the fullest at {fullest}\u{a0}%"),
            format!("{disks}, le plus plein à {fullest}\u{a0}%"),
        );
        html! { div.node {
            p {
                (language.pick("Server ", "Serveur ")) (node.id) " "
                @match node.health() {
                    wire::Health::Up => { small aria-hidden="true" { "(" (disks) ")" } }
                    wire::Health::Suspect => { strong { (language.pick("is unreliable", "est instable")) } }
                    _ => { strong { (language.pick("does not answer", "ne répond pas")) } }
                }
            }
            div.disks role="img" aria-label=(summary) { @for bay in bays {
                @let (class, sign, _) = bay.state.look(language);
                span class=(class) style={ "--fill:" (bay.percent) "%" } title={ (printable(bay.name)) ", " (bay.percent) " %" } { (sign) }
            } }
            @if node.health() == wire::Health::Up { @for (state, names) in unusual {
                p { small {
                    @if names.len() > 1 && names.len() == bays.len() {
                        (language.pick("Each disk", "Chaque disque"))
                    } @else {
                        (printable(&names.join(", ")))
                    }
                    (language.pick(": ", "\u{a0}: ")) (state.look(language).2)
                } }
            } }
        } }
    }
}
