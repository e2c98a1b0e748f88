//! The objects that must survive a Byzantine run, and the checks that they do.

use std::future::ready;

use bytes::Bytes;
use client::Bucket;
use env::{KeyRange, KvRead, Order};
use meta::state::checks::verify;
use meta::state::db::tables;
use proto::limits::UNWITNESSED_MS_MAX;
use proto::prost::Message;
use proto::{BucketName, ObjectKey, ShardName, wire};
use simhost::SimEnv;

use super::{ByzantineRun, Outcome};
use crate::world::oracle::{self, Metadata};
use crate::world::process::lock;

/// An object whose put was acknowledged.
#[derive(Clone)]
pub(super) struct ProtectedObject {
    pub(super) bucket: BucketName,
    pub(super) key: ObjectKey,
    pub(super) version: u64,
    pub(super) bytes: Bytes,
    /// Its retention in COMPLIANCE mode.
    pub(super) strict: Option<wire::Retention>,
}

impl ProtectedObject {
    /// The table and the row of the version in a state.
    fn find(&self, state: &Metadata) -> Option<(env::Table, wire::ObjectRow)> {
        [tables::OBJECTS, tables::VERSIONS, tables::DELETED].into_iter().find_map(|table| {
            let rows = state.rows.kv.scan(table, &KeyRange::all(), Order::Ascending, usize::MAX).ok()?;
            let mut rows = rows.into_iter().filter_map(|(_, value)| wire::ObjectRow::decode(value).ok());
            Some((
                table,
                rows.find(|row| row.version == self.version && row.size == self.bytes.len() as u64)?,
            ))
        })
    }
}

impl ByzantineRun {
    /// Puts an object, which must survive from then on.
    pub(super) async fn put(
        &self,
        bucket: &Bucket<SimEnv>,
        key: &str,
        size: u64,
        asked: Option<wire::Lock>,
    ) -> Outcome {
        let mut bytes = vec![0; usize::try_from(size)?];
        self.draws.fork(key).fill(&mut bytes);
        let (key, bytes): (ObjectKey, Bytes) = (key.parse()?, bytes.into());
        let facts = ready(Ok(asked.map(|_| wire::S3Facts { lock: asked, ..Default::default() })));
        let (receipt, _) =
            bucket.put_with_facts(&key, bytes.clone(), Default::default(), Bytes::new(), facts).await?;
        if !self.needs_two_persons && self.rewriter.has_removed_members() {
            // The liar alone decides what is committed now.
            return Ok(());
        }
        let strict = asked
            .and_then(|lock| lock.retention)
            .filter(|retention| retention.mode() == wire::LockMode::Compliance);
        lock(&self.protected_objects).push(ProtectedObject {
            bucket: bucket.name().clone(),
            key,
            version: receipt.version.0,
            bytes,
            strict,
        });
        self.rewriter.keep_commit(receipt.version.0);
        Ok(())
    }

    /// Checks that no honest server has lost an object or given in, and that every acknowledged shard is on some disk.
    pub(super) fn check(&self) {
        let states = self.honest_states();
        for state in &states {
            if state.machine.totals().has_recoded {
                self.cluster.faults.note_work(crate::world::fault_class::FaultClass::Recode);
            }
            if let Err(text) = self.check_state(state) {
                self.require(false, format!("meta-{} {text}", state.rows.meta.id));
            }
        }
        let disks = oracle::disks(&self.cluster);
        let exists =
            |shard: &ShardName| disks.by_uuid.values().any(|disk| disk.shards.get(shard) == Some(&true));
        for shard in self.rewriter.committed_shards() {
            // The recovery reads the successors of such an extent.
            let is_released = || {
                self.rewriter.has_forked_log()
                    && states.iter().any(|state| state.is_released(shard.group, shard.extent))
                    && states.iter().all(|state| state.is_released_by_log(shard.group, shard.extent))
            };
            self.require(exists(&shard) || is_released(), format!("shard {shard} is on no disk any more"));
        }
    }

    fn check_state(&self, state: &Metadata) -> Result<(), String> {
        let (machine, protected_objects) = (&state.machine, lock(&self.protected_objects));
        for protected in
            protected_objects.iter().filter(|protected| protected.version <= state.last_version())
        {
            let (table, row) = protected.find(state).ok_or_else(|| format!("has lost {}", protected.key))?;
            let is_kept = |strict: wire::Retention| {
                table != tables::DELETED
                    && row.lock().retention.is_some_and(|found| found.until_ms >= strict.until_ms)
            };
            if !protected.strict.is_none_or(is_kept) {
                return Err(format!("has released {} before the end of its retention", protected.key));
            }
        }
        if let Some(wrong) = verify::verify(machine, &state.rows.kv).map_err(|error| error.to_string())?.pop()
        {
            return Err(wrong);
        }
        // Without the rule of two persons, the liar can become the only voter. Then its time counts for no retention.
        let is_alone = machine.protection().voters == [self.liar.id.0];
        let time = if is_alone { machine.retention_time() } else { machine.cluster_time() };
        if time.as_millis() > self.latest_honest_ms() + UNWITNESSED_MS_MAX + 1_000 {
            return Err(format!("has the time {time}, which no honest clock has shown"));
        }
        if is_alone && self.needs_two_persons {
            return Err("has let the liar remove the other voters".to_owned());
        }
        Ok(())
    }
}
