//! The promises of Raft, checked in the stores of the servers: each term has one leader; committed entries are the
//! same on all servers and never change; servers that have applied the same entries have the same state.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use env::{KvRead, Order};
use meta::raft::inspect;
use meta::state::db::tables;
use proto::MetaId;
use proto::prost::Message;

use crate::world::cluster::Cluster;
use crate::world::oracle::Rows;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "raft";

/// The known part of the log.
#[derive(Default)]
pub(super) struct Raft {
    leaders: BTreeMap<u64, MetaId>,
    /// The term and a hash of each committed entry.
    committed: BTreeMap<u64, (u64, u64)>,
    /// For each server, the last entry that was compared.
    compared: BTreeMap<MetaId, u64>,
}

impl Raft {
    /// Compares the stores of the servers with one another, and with the earlier samples.
    pub(super) fn check(&mut self, cluster: &Cluster, all: &[Rows]) {
        let broken = |text: String| cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        self.leaders(cluster).err().into_iter().for_each(broken);
        for rows in all {
            self.log(rows).err().into_iter().for_each(broken);
        }
        equal_states(all).err().into_iter().for_each(broken);
    }

    fn leaders(&mut self, cluster: &Cluster) -> Result<(), String> {
        for meta in cluster.metas() {
            let Some(leadership) = meta.server().and_then(|server| server.leadership()) else { continue };
            if !leadership.leads {
                continue;
            }
            let leader = *self.leaders.entry(leadership.term).or_insert(meta.id);
            if leader != meta.id {
                return Err(format!("term {} has two leaders, {leader} and {}", leadership.term, meta.id));
            }
        }
        Ok(())
    }

    /// The entries that a server has applied are committed, so all servers must have the same ones.
    fn log(&mut self, rows: &Rows) -> Result<(), String> {
        let Some(root) = rows.meta.process.host().kvs().forensic("raft") else { return Ok(()) };
        nothing_is_left(&root).map_err(|text| format!("the log of {}: {text}", rows.meta.id))?;
        if !is_log_of_state(&root, rows) {
            return Ok(());
        }
        let next = self.compared.entry(rows.meta.id).or_insert(0);
        if *next > rows.applied {
            // The server lost entries that it had not flushed, and will apply them again.
            *next = 0;
        }
        let first = *next;
        let entries = inspect::entries(&root, first, usize::MAX)
            .map_err(|error| format!("the log of {}: {error}", rows.meta.id))?;
        for entry in entries.iter().filter(|entry| entry.log_id.index <= rows.applied) {
            let (index, term) = (entry.log_id.index, entry.log_id.leader_id.term);
            let mut hasher = DefaultHasher::new();
            meta::raft::encoding::entry(entry).encode_to_vec().hash(&mut hasher);
            let found = (term, hasher.finish());
            let known = *self.committed.entry(index).or_insert(found);
            if known != found {
                let text = format!(
                    "entry {index} is committed in term {}, {} has applied another one, of term {term}",
                    known.0, rows.meta.id
                );
                return Err(text);
            }
            *self.compared.entry(rows.meta.id).or_insert(0) = index + 1;
        }
        Ok(())
    }
}

/// Purged entries use no space.
fn nothing_is_left(root: &impl KvRead) -> Result<(), String> {
    let purged = inspect::purged(root).map_err(|error| error.to_string())?;
    let first = inspect::entries(root, 0, 1).map_err(|error| error.to_string())?;
    match (purged, first.first()) {
        (Some(purged), Some(first)) if first.log_id.index <= purged.index => {
            Err(format!("{} is there, and everything up to {purged} was purged", first.log_id))
        }
        _ => Ok(()),
    }
}

/// Returns true if the log contains the last applied entry. A server that has just adopted a snapshot may still have
/// older entries that were never committed, until it purges them. Purged entries are not checked.
pub(super) fn is_log_of_state(root: &impl KvRead, rows: &Rows) -> bool {
    let applied = inspect::applied(&rows.kv).ok().flatten();
    applied.is_some_and(|applied| inspect::entry_id(root, applied.index).ok().flatten() == Some(applied))
}

/// Servers that have applied the same entries have the same rows.
pub(super) fn equal_states(all: &[Rows]) -> Result<(), String> {
    for pair in all.windows(2) {
        let [a, b] = pair else { continue };
        if a.applied != b.applied {
            continue;
        }
        for table in tables::ALL {
            let all = |rows: &Rows| {
                rows.kv.scan(table, &tables::whole_table(), Order::Ascending, usize::MAX).unwrap_or_default()
            };
            let (of_a, of_b) = (all(a), all(b));
            if of_a != of_b {
                let differing = of_a.iter().zip(&of_b).position(|(x, y)| x != y);
                let text = format!(
                    "{} and {} have both applied entry {}, and their tables {table} differ: {} and {} rows, the first difference at row {differing:?}",
                    a.meta.id,
                    b.meta.id,
                    a.applied,
                    of_a.len(),
                    of_b.len()
                );
                return Err(text);
            }
        }
    }
    Ok(())
}
