//! The rounds of faults that follow from a seed.
//!
//! The faults of a round overlap, and all of them end before the next round. Only procedures destroy data, and a round
//! has at most one, which begins in a whole cluster. So no schedule destroys more than the receipts tolerate.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use simhost::Stream;

pub(crate) const METAS: usize = 3;
pub(crate) const RACKS: usize = 3;
pub(crate) const NODES: usize = 6;
pub(crate) const GATEWAYS: usize = 2;
/// The number of disks in each node.
pub(crate) const DISKS: usize = 2;

/// A kind of fault. Those from `DiskRot` on are procedures, which an operator has to bring to their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    Kill,
    Pause,
    Restart,
    Partition,
    PowerCut,
    OneWay,
    PacketLoss,
    Reset,
    SilentRack,
    DiskFull,
    DiskErrors,
    DiskVanishes,
    DataFull,
    ClockJump,
    CertExpires,
    DataHangs,
    DiskRot,
    DiskLost,
    CertRevoked,
    Maintenance,
    Drain,
    Rebalance,
    Recode,
    ReplaceDisk,
    ReplaceMeta,
    Restore,
    #[value(skip)]
    Upgrade,
}

impl Kind {
    pub(crate) fn is_procedure(self) -> bool {
        self >= Self::DiskRot
    }

    pub(crate) fn needs_root(self) -> bool {
        (Self::Partition..=Self::DataFull).contains(&self)
    }

    /// The names of these kinds, as `--only` takes them.
    pub(crate) fn list(kinds: &[Self]) -> String {
        kinds.iter().map(Self::to_string).collect::<Vec<_>>().join(",")
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().as_ref().map_or("upgrade", |value| value.get_name()))
    }
}

/// The machines that a fault hits. Numbers count from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    Leader,
    Meta(usize),
    Node(usize),
    Gateway(usize),
    /// The nodes of a rack, and one metadata server.
    Rack(usize),
    Metas,
    Nodes,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) victim: Victim,
    /// The time from the start of the round.
    pub(crate) delay: Duration,
    pub(crate) duration: Duration,
    /// The seed of the fault's details, such as a disk or the size of a jump.
    pub(crate) seed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Round(pub(crate) Vec<Fault>);

impl Round {
    /// Whether the cluster promises to serve during this round, and not only after it.
    pub(crate) fn is_tolerated(&self) -> bool {
        let [fault] = self.0[..] else { return false };
        !matches!(fault.victim, Victim::Metas | Victim::Nodes | Victim::All) && !fault.kind.is_procedure()
    }

    pub(crate) fn needs_whole_cluster(&self) -> bool {
        self.is_tolerated() || self.0.iter().any(|fault| fault.kind.is_procedure())
    }
}

/// An endless sequence of rounds. Each kind leads a round once before any kind does so again.
pub(crate) struct Schedule {
    draws: Stream,
    kinds: Vec<Kind>,
    deck: Vec<Kind>,
}

impl Schedule {
    pub(crate) fn new(seed: u64, kinds: &[Kind], begins_with_upgrade: bool) -> Self {
        let deck = Vec::from_iter(begins_with_upgrade.then_some(Kind::Upgrade));
        Self { draws: Stream::new(seed).fork("schedule"), kinds: kinds.to_vec(), deck }
    }

    fn fault(&self, kind: Kind, delay_ms_max: u64) -> Fault {
        Fault {
            kind,
            victim: self.victim(kind),
            delay: Duration::from_millis(self.draws.between(0, delay_ms_max)),
            duration: Duration::from_millis(self.draws.skewed(1_000, 25_000)),
            seed: self.draws.u64(),
        }
    }

    fn victim(&self, kind: Kind) -> Victim {
        use Victim::{All, Gateway, Leader, Meta, Metas, Node, Nodes, Rack};
        let any = |count| self.draws.index(count);
        let (meta, node, gateway, rack) =
            (Meta(any(METAS)), Node(any(NODES)), Gateway(any(GATEWAYS)), Rack(any(RACKS)));
        let choices = match kind {
            Kind::Kill | Kind::Pause | Kind::Restart | Kind::PacketLoss | Kind::Reset => {
                vec![Leader, meta, node, gateway, rack, Metas, All]
            }
            Kind::PowerCut => vec![Leader, node, rack, All, All],
            Kind::Partition | Kind::OneWay => vec![Leader, Leader, meta, node, gateway, rack, Metas],
            Kind::SilentRack => vec![rack],
            Kind::DiskFull => vec![node, Nodes],
            Kind::DataFull => vec![Leader, meta, node],
            Kind::ClockJump => vec![Leader, meta, node, gateway, All],
            Kind::CertExpires | Kind::CertRevoked => vec![Leader, meta, node, gateway],
            Kind::DiskErrors
            | Kind::DiskVanishes
            | Kind::DiskRot
            | Kind::DiskLost
            | Kind::Maintenance
            | Kind::Drain
            | Kind::ReplaceDisk => {
                vec![node]
            }
            Kind::DataHangs => vec![Leader, Leader, meta, Metas],
            Kind::ReplaceMeta => vec![Leader, meta],
            Kind::Rebalance | Kind::Recode => vec![Nodes],
            Kind::Restore => vec![Metas],
            Kind::Upgrade => vec![All],
        };
        choices[any(choices.len())]
    }
}

impl Iterator for Schedule {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        if self.deck.is_empty() {
            self.deck.clone_from(&self.kinds);
            self.draws.shuffle(&mut self.deck);
        }
        let first = self.deck.pop()?;
        let fits = |kind: &Kind| match first {
            Kind::Restore => false,
            // Bugs of released programs cannot be fixed, so these programs meet only the simplest faults.
            Kind::Upgrade => *kind <= Kind::Partition,
            _ => *kind != first && !kind.is_procedure(),
        };
        let mut others: Vec<Kind> = self.kinds.iter().copied().filter(fits).collect();
        self.draws.shuffle(&mut others);
        others.truncate(self.draws.index(4));
        let mut faults = vec![self.fault(first, 0)];
        faults.extend(others.into_iter().map(|kind| self.fault(kind, 3_000)));
        Some(Round(faults))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounds(seed: u64) -> Vec<Round> {
        Schedule::new(seed, Kind::value_variants(), false).take(Kind::value_variants().len()).collect()
    }

    #[test]
    fn the_seed_decides() {
        assert_eq!(rounds(1), rounds(1));
        assert_ne!(rounds(1), rounds(2));
    }

    #[test]
    fn each_kind_occurs_and_procedures_never_overlap() {
        for seed in 0..50 {
            let mut leading: Vec<Kind> = rounds(seed).iter().map(|round| round.0[0].kind).collect();
            leading.sort();
            assert_eq!(leading, Kind::value_variants(), "seed {seed}");
            assert!(
                rounds(seed).iter().flat_map(|round| &round.0[1..]).all(|fault| !fault.kind.is_procedure())
            );
        }
    }

    #[test]
    fn the_manual_has_each_kind() {
        let manual = include_str!("../../../docs/users/chaos-tests.md");
        for kind in Kind::value_variants() {
            assert!(manual.contains(&format!("`{kind}`")), "{kind}");
        }
    }
}
