//! The problems as a person should see them: one sentence on the whole, then each kind of trouble once, the worst first.
//!
//! A rack that fails is twelve nodes with the same problem. Listed one by one, they push the one bad disk off the screen.

use std::cmp::Reverse;

use proto::wire;

use super::site_loss::REPAIR_THE_LINK;
use super::{Code, Problem, Severity, Subject};
use crate::summary::disks_tolerated;
use crate::text::count;

/// A problem, and the further nodes, disks or servers that have the same one.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// The first of the problems.
    pub problem: &'a Problem,
    /// The ids of the other subjects.
    others: Vec<u64>,
}

impl<'a> From<&'a Problem> for Entry<'a> {
    fn from(problem: &'a Problem) -> Self {
        Self { problem, others: Vec::new() }
    }
}

impl Entry<'_> {
    /// The description, with the other subjects.
    pub fn text(&self) -> String {
        match self.problem.subject.numbered() {
            Some((noun, _)) if !self.others.is_empty() => {
                format!("{}; likewise {}", self.problem.text, named(noun, &self.others))
            }
            _ => self.problem.text.clone(),
        }
    }

    /// The one command to type first. [`Problem::next`] has the whole advice.
    pub fn command(&self) -> String {
        let Problem { code, subject, next, .. } = self.problem;
        let on_each = |command: &str| {
            let (noun, id) = subject.numbered().unwrap_or_default();
            format!("on {}: {command}", named(noun, &[&[id], &self.others[..]].concat()))
        };
        match *code {
            "NODE_SILENT" if next == REPAIR_THE_LINK => return "clusterctl meta ls".to_owned(),
            "NODE_SILENT" | "NODE_AWAY" => return on_each("systemctl start cadole-node"),
            "META_SILENT" | "META_AWAY" => return on_each("systemctl start cadole-meta"),
            "NODE_UNSTEADY" => return on_each("journalctl --unit cadole-node"),
            "UNREADABLE" => return "clusterctl recover".to_owned(),
            "UNWRITABLE" | "OUTAGE" => return "clusterctl tree --problems".to_owned(),
            "REBUILDING" | "SHARDS_MISSING" => return "clusterctl status --watch".to_owned(),
            _ => {}
        }
        if let Some((command, _)) = next.split_once("; but if ")
            && command.starts_with("clusterctl ")
        {
            return command.to_owned();
        }
        if next.starts_with("clusterctl ") && !next.contains([',', ';']) {
            return next.clone();
        }
        let command = Code::named(code).map_or(ALL_ADVICE, |code| code.command);
        match (subject, subject.numbered()) {
            (Subject::Tenant(name), _) => command.replace("{id}", name),
            (_, Some((_, id))) => command.replace("{id}", &id.to_string()),
            _ if command.contains("{id}") => ALL_ADVICE.to_owned(),
            _ => command.to_owned(),
        }
    }
}

const ALL_ADVICE: &str = "clusterctl health";

impl Subject {
    fn numbered(&self) -> Option<(&'static str, u64)> {
        match *self {
            Self::Meta(id) => Some(("metadata server", id)),
            Self::Node(id) => Some(("node", id.into())),
            Self::Disk(id) => Some(("disk", id.into())),
            _ => None,
        }
    }
}

/// Groups the problems that differ only in their numbers. Nodes of different racks stay apart. The most urgent entries come first.
pub fn digest<'a>(status: &wire::GetStatusReply, problems: &'a [Problem]) -> Vec<Entry<'a>> {
    let mut entries: Vec<(_, Entry<'a>)> = Vec::new();
    for problem in problems {
        let numbered = problem.subject.numbered();
        let rack = match (&problem.subject, problem.subject.locate(status)) {
            (Subject::Node(_), (Some(node), _)) => Some((&node.site, &node.rack)),
            _ => None,
        };
        let words = problem.text.replace(|letter: char| letter.is_ascii_digit(), "");
        let key = (problem.code, numbered.map(|(noun, _)| noun), rack, words);
        let id = numbered.map(|(_, id)| id);
        // Two problems of one subject are never the same.
        let same = entries.iter_mut().find(|(other, entry)| {
            *other == key
                && entry.problem.subject != problem.subject
                && id.is_some_and(|id| !entry.others.contains(&id))
        });
        match same {
            Some((_, entry)) => entry.others.extend(id),
            None => entries.push((key, problem.into())),
        }
    }
    let mut entries = Vec::from_iter(entries.into_iter().map(|(_, entry)| entry));
    entries.sort_by_key(|entry| Reverse(entry.problem.severity()));
    entries
}

/// `node 7`, `nodes 7–12, 15`.
fn named(noun: &str, ids: &[u64]) -> String {
    let runs = ids.chunk_by(|id, next| id.checked_add(1) == Some(*next)).map(|run| match run {
        [first, _, .., last] => format!("{first}–{last}"),
        _ => Vec::from_iter(run.iter().map(u64::to_string)).join(", "),
    });
    format!("{noun}{} {}", if ids.len() == 1 { "" } else { "s" }, Vec::from_iter(runs).join(", "))
}

/// The state of the cluster in one line of at most 80 characters. It says *healthy* only if everything is known.
pub fn verdict(status: &wire::GetStatusReply, problems: &[Problem], not_known: &[String]) -> String {
    let urgency = match problems.iter().map(Problem::severity).max() {
        None if not_known.is_empty() => {
            return "healthy: every node and disk answers, and all shards are present and verified"
                .to_owned();
        }
        None => {
            return "no known problem, but not all disks are verified yet: clusterctl scrub status"
                .to_owned();
        }
        Some(Severity::Critical) => "CRITICAL",
        Some(Severity::Warning) => "WARNING",
        Some(Severity::Info) => "IN PROGRESS",
    };
    let may_be_lost = problems.iter().any(|problem| matches!(problem.code, "SET_ASIDE" | "CONTRADICTION"));
    let data = match disks_tolerated(status) {
        _ if status.bytes_unreadable > 0 => "; some data cannot be read".to_owned(),
        _ if may_be_lost => "; some data may be lost".to_owned(),
        None => String::new(),
        Some(0) => "; some data tolerates no further failure".to_owned(),
        Some(disks) => format!("; all data tolerates the failure of {}", count(disks as u64, "more disk")),
    };
    format!("{urgency}: {}{data}", count(digest(status, problems).len() as u64, "problem"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::CODES;

    fn problem(code: &'static str, subject: Subject, text: &str) -> Problem {
        Problem { code, subject, text: text.to_owned(), next: "do this; or that".to_owned() }
    }

    #[test]
    fn equal_problems_are_one_entry() {
        let node = |id: u32| {
            let rack = format!("r{}", id / 10);
            wire::NodeStatus {
                node: Some(wire::Node { id, rack, ..Default::default() }),
                ..Default::default()
            }
        };
        let ids = [1, 2, 3, 4, 7, 11];
        let status = wire::GetStatusReply { nodes: ids.map(node).into(), ..Default::default() };
        let mut problems =
            Vec::from(ids.map(|id| problem("NODE_SILENT", Subject::Node(id), &format!("node {id} is down"))));
        problems.push(problem("DISK_FULL", Subject::Disk(5), "disk 5 is full"));
        let entries = digest(&status, &problems);
        let texts = Vec::from_iter(entries.iter().map(Entry::text));
        assert_eq!(texts, ["disk 5 is full", "node 1 is down; likewise nodes 2–4, 7", "node 11 is down"]);
        assert_eq!(entries[1].command(), "on nodes 1–4, 7: systemctl start cadole-node");
        assert_eq!(verdict(&status, &problems, &[]), "CRITICAL: 3 problems");
    }

    /// Two suspects of one tenant each keep their line.
    #[test]
    fn tenants_are_never_grouped() {
        let problems =
            ["key 1", "key 2"].map(|text| problem("MASS_DELETION", Subject::Tenant("dijon".into()), text));
        let entries = digest(&wire::GetStatusReply::default(), &problems);
        assert_eq!(Vec::from_iter(entries.iter().map(Entry::command)), ["clusterctl tenant freeze dijon"; 2]);
    }

    #[test]
    fn no_command_has_a_gap() {
        for code in CODES {
            for subject in [Subject::Cluster, Subject::Disk(3), Subject::Tenant("dijon".into())] {
                let command = Entry::from(&problem(code.name, subject, "")).command();
                assert!(!command.contains(['{', ';']), "{}: {command}", code.name);
            }
        }
    }

    /// The verdict says "healthy" only if there is no problem and everything is known.
    #[test]
    fn healthy_is_a_large_word() {
        let status = wire::GetStatusReply { bytes_by_disks_tolerated: vec![0, 0, 5], ..Default::default() };
        let problems = [problem("REBUILDING", Subject::Cluster, "")];
        let verdicts = [
            verdict(&status, &[], &[]),
            verdict(&status, &[], &[String::new()]),
            verdict(&status, &problems, &[]),
        ];
        assert_eq!(verdicts.each_ref().map(|verdict| verdict.contains("healthy")), [true, false, false]);
        assert!(verdicts.iter().all(|verdict| verdict.len() <= 80), "{verdicts:?}");
    }
}
