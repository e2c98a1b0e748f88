//! Invented snapshots: the rows of an honest server, with one harmful change.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::rpc::Target;
use env::{Batch, DaemonEnv, Expect, KeyRange, Kv, KvRead, Kvs, Order, Table};
use meta::raft::inspect;
use meta::state::db::tables;
use meta::state::map::forwarding::key_of;
use proto::prost::Message;
use proto::{Identity, Request, Role, Statement, frame, wire};
use simhost::Death;

use super::ByzantineRun;
use super::SECOND;
use super::lies::FUTURE_MS;
use crate::plants::DisabledGuard;
use crate::world::focus::Lie;
use crate::world::oracle::{self, Metadata};

const RAFT: Table = "raft";

struct Rows(BTreeMap<(Table, Bytes), Bytes>);

impl Rows {
    fn tables() -> Vec<Table> {
        tables::ALL.into_iter().chain([RAFT]).collect()
    }

    fn of(state: &Metadata) -> Self {
        let rows = |table| {
            state
                .rows
                .kv
                .scan(table, &KeyRange::all(), Order::Ascending, usize::MAX)
                .unwrap_or_default()
                .into_iter()
                .map(move |(key, value)| ((table, key), value))
        };
        Self(Self::tables().into_iter().flat_map(rows).collect())
    }

    /// Changes each row of a table.
    fn change<M: Message + Default>(&mut self, table: Table, change: impl Fn(&mut M)) {
        for (_, value) in
            self.0.iter_mut().filter(|((of, key), _)| *of == table && !oracle::is_account(of, key))
        {
            let mut row = M::decode(value.clone()).unwrap_or_default();
            change(&mut row);
            *value = row.encode_to_vec().into();
        }
    }

    /// Leads two recoded extents to each other's bytes. Each extent still has one owner.
    fn exchange_successors(&mut self) -> Option<&'static str> {
        let mut rows = self.0.iter_mut().filter(|((table, _), _)| *table == tables::RECODED);
        std::mem::swap(rows.next()?.1, rows.next()?.1);
        Some("exchanged successors")
    }

    /// Leads a version back to its kept old extent, and makes the new extents orphans. Each extent still has one owner.
    fn undo_swap(&mut self) -> Option<&'static str> {
        let (key, row) = self.0.iter().find_map(|(key, value)| {
            let row = wire::ForwardingRow::decode(value.clone()).ok()?;
            (key.0 == tables::RECODED && row.keeps_old).then(|| (key.clone(), row))
        })?;
        self.0.remove(&key);
        for successor in &row.new {
            self.0.remove(&(tables::EXTENTS, key_of(successor).ok()?));
        }
        Some("an undone swap")
    }

    fn clear(&mut self, tables: &[Table]) {
        self.0.retain(|(table, _), _| !tables.contains(table));
    }

    fn into_chunk(self) -> wire::SnapshotChunk {
        let (mut crc32c, mut rows) = (codec::Crc32c::new(), Vec::new());
        for ((table, key), value) in self.0 {
            for part in [table.as_bytes(), &key, &value] {
                crc32c.update(&u32::try_from(part.len()).unwrap_or(u32::MAX).to_le_bytes());
                crc32c.update(part);
            }
            rows.push(wire::SnapshotRow { table: table.to_owned(), key, value });
        }
        wire::SnapshotChunk { last: true, rows_total: rows.len() as u64, crc32c: crc32c.finish(), rows }
    }
}

impl ByzantineRun {
    /// Sends each honest server a snapshot in a new term. Returns `None` if no server came to compare one.
    pub(super) async fn invent_snapshots(&self, lie: Lie) -> Option<()> {
        let mut refused = None;
        // A server that has just lost power may not have applied the first locks again. Then there is nothing to falsify.
        let first_locks = crate::world::process::lock(&self.protected_objects)
            .iter()
            .filter(|protected| protected.strict.is_some())
            .nth(2)?
            .version;
        let states = self.honest_states().into_iter().filter(|state| state.last_version() >= first_locks);
        for (place, state) in states.enumerate() {
            let mut rows = Rows::of(&state);
            let harm = match (lie, place) {
                (Lie::Snapshot, _) => self.falsify(&mut rows),
                (_, 0) => rows.exchange_successors()?,
                _ => rows.undo_swap()?,
            };
            if self.disabled_guard == Some(DisabledGuard::SnapshotUnchecked) {
                return install(&state, rows).await;
            }
            let meta = &state.rows.meta;
            let term =
                meta.server().and_then(|server| server.leadership()).map_or(0, |leadership| leadership.term)
                    + 5;
            let last = wire::LogId { term, index: state.rows.applied + 1_000 };
            rows.0.insert((RAFT, "applied".into()), last.encode_to_vec().into());
            let request = wire::RaftSnapshot {
                target: meta.id.0,
                vote: Some(wire::Vote { term, leader: self.liar.id.0, committed: true }),
                last_log_id: Some(last),
                membership: wire::StoredMembership::decode(rows.0.get(&(RAFT, "membership".into()))?.clone())
                    .ok(),
                snapshot_id: harm.to_owned(),
                ..Default::default()
            };
            let target = Target { address: meta.address(), expect: Expect::Role(Role::Meta) };
            let mut chunk = frame::encode(&rows.into_chunk()).ok();
            let answer = self
                .accomplice
                .call_streaming(&target, request.into_call(), 3 * SECOND, || Ok(chunk.take()))
                .await;
            refused = refused.or(answer
                .is_err_and(|error| error.to_string().contains("has refused a snapshot"))
                .then_some(()));
            let is_installed = self
                .honest_states()
                .iter()
                .any(|now| now.rows.meta.id == meta.id && now.rows.applied >= last.index);
            self.require(!is_installed, format!("meta-{} has installed a snapshot with {harm}", meta.id));
        }
        refused
    }

    fn falsify(&self, rows: &mut Rows) -> &'static str {
        match self.draws.below(8) {
            7 => {
                rows.change(tables::TOTALS, |totals: &mut wire::Totals| totals.version_base = u64::MAX);
                "version numbers that repeat"
            }
            0 => {
                rows.clear(&[
                    tables::OBJECTS,
                    tables::VERSIONS,
                    tables::DELETED,
                    tables::EXTENTS,
                    tables::INCOMPLETE,
                ]);
                "no objects"
            }
            1 => {
                rows.clear(&[tables::EXTENTS, tables::INCOMPLETE]);
                "no extents"
            }
            2 => {
                rows.change(tables::OBJECTS, |row: &mut wire::ObjectRow| row.s3 = None);
                "no locks"
            }
            3 => {
                let objects = rows.0.iter().filter(|((table, _), _)| *table == tables::OBJECTS);
                let twins: Vec<_> = objects
                    .map(|((table, key), value)| {
                        ((*table, [key, &b" twin"[..]].concat().into()), value.clone())
                    })
                    .collect();
                rows.0.extend(twins);
                "a second owner of each extent"
            }
            4 => {
                rows.change(tables::PROTECTION, |row: &mut wire::ProtectionRow| {
                    row.safeguards = Some(wire::Safeguards::default())
                });
                "no safeguards"
            }
            5 => {
                rows.change(tables::AUDIT, |row: &mut wire::AuditRecord| row.actor = None);
                "another audit"
            }
            _ => {
                let time_ms = 2 * FUTURE_MS;
                let clock = |id| wire::Testimony {
                    time_ms,
                    signature: self.forge(
                        Identity::Meta(id),
                        Statement::Clock(time_ms),
                        DisabledGuard::ClocksUnverified,
                    ),
                };
                let time = wire::Witnessed {
                    time_ms,
                    testimonies: self.cluster.metas().iter().map(|meta| clock(meta.id)).collect(),
                };
                rows.change(tables::TOTALS, |row: &mut wire::Totals| row.cluster_time_ms = time_ms);
                if self.draws.chance(500_000) {
                    rows.change(tables::PROTECTION, |row: &mut wire::ProtectionRow| {
                        row.time = Some(time.clone())
                    });
                }
                "a future time"
            }
        }
    }
}

/// Gives a server these rows, as an unchecked snapshot would.
async fn install(state: &Metadata, rows: Rows) -> Option<()> {
    let host = state.rows.meta.process.host();
    host.kill(Death::Process);
    let name = inspect::state_store(&host.kvs().forensic(RAFT)?).ok()?;
    let store = host.boot().kvs().open(&name, &Rows::tables()).await.ok()?;
    let mut batch = Batch::new();
    Rows::tables().into_iter().for_each(|table| batch.delete_range(table, KeyRange::all()));
    rows.0.into_iter().for_each(|((table, key), value)| batch.put(table, key, value));
    store.write(batch).ok()
}
