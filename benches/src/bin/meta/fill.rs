//! Writes the data directory of a server as a restore does, from rows that no command has made.
//!
//! Rows in the order of their keys are the fastest to write, but would all lie side by side in RocksDB's tree. In a store that has
//! grown, each level has keys from everywhere, and a tenth of the rows of the next level. So the rows come in four such passes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use env::kv::Change;
use env::{Batch, Clock, Kv, Kvs, Purpose, Table};
use meta::raft::Restore;
use meta::state::checks::verify;
use meta::state::db::tables as t;
use os::clock::OsClock;
use os::kv::OsKvs;
use proto::prost::Message;
use proto::{BucketId, GroupId, MetaId, Timestamp, wire};

use crate::model::{self, DISKS, Founded, NODES, Objects};
use crate::server::address;

const PAGE_ROWS: usize = 4096;
/// The objects of each pass, as thousandths.
const PASSES: [std::ops::Range<u64>; 4] = [0..900, 900..990, 990..999, 999..1000];
/// Up to this size the state is verified, which proves that the rows are those of commands.
const VERIFIED_MAX: u64 = 1_000_000;

/// Rows on their way into the store.
struct Writer {
    restore: Restore<OsKvs>,
    rows: Vec<wire::SnapshotRow>,
}

impl Writer {
    fn put(&mut self, table: Table, key: Bytes, value: impl Into<Bytes>) -> anyhow::Result<()> {
        self.rows.push(wire::SnapshotRow { table: table.to_owned(), key, value: value.into() });
        if self.rows.len() >= PAGE_ROWS { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> anyhow::Result<()> {
        Ok(self
            .restore
            .add(wire::BackupPage { rows: std::mem::take(&mut self.rows), entries: Vec::new() })?)
    }
}

pub(crate) async fn run(dir: &Path, objects: Objects) -> anyhow::Result<()> {
    let (began, now) = (Instant::now(), OsClock::new().wall());
    let mut state = Founded::new(DISKS, NODES, now)?;
    state.add_buckets()?;
    let map = state.state.map();
    let profile = map.profiles().values().find(|profile| profile.k() > 1).context("no profile")?.id();
    let groups: Vec<GroupId> =
        map.groups().values().filter(|group| group.profile == profile).map(|group| group.id).collect();
    let mut writer = Writer {
        restore: Restore::empty(OsKvs::new(Some(dir.to_owned())), MetaId(1)).await?,
        rows: Vec::new(),
    };
    // All grants were over a day ago.
    let first_grant = Timestamp::from_millis(now.as_millis() - objects.0 - proto::limits::DAY_MS);
    for pass in PASSES {
        eprintln!("filling {} of {} objects", objects.0 / 1000 * (pass.end - pass.start), objects.0);
        write_pass(&mut writer, objects, &groups, first_grant, |object| {
            pass.contains(&(model::hash(!object) % 1000))
        })?;
    }
    write_counted(&mut writer, objects, &groups, state)?;
    if objects.0 <= VERIFIED_MAX {
        let wrong = writer.restore.replica()?.read(|state, kv| verify::verify(state, kv))?;
        ensure!(wrong.is_empty(), "the rows contradict each other: {:?}", &wrong[..wrong.len().min(3)]);
    }
    wait_for_compactions().await?;
    // Files that have reached the last level without a merge are rewritten once, after the first read.
    writer.restore.replica()?.read(|_, _| ());
    wait_for_compactions().await?;
    let member = wire::Member { id: 1, address: address(1), voter: true };
    writer.restore.finish(&[member], OsClock::new().wall()).await?;
    forget_restore(dir).await?;
    eprintln!("filled in {:.0} s", began.elapsed().as_secs_f64());
    Ok(())
}

/// A restored server would purge nothing for a week.
async fn forget_restore(dir: &Path) -> anyhow::Result<()> {
    let state = OsKvs::new(Some(dir.to_owned())).open_for(Purpose::State, "state-1", &[t::UPKEEP]).await?;
    let mut batch = Batch::new();
    batch.delete(t::UPKEEP, t::totals_key());
    state.write(batch)?;
    Ok(state.flush().await?)
}

fn write_pass(
    writer: &mut Writer,
    objects: Objects,
    groups: &[GroupId],
    first_grant: Timestamp,
    is_in_pass: impl Fn(u64) -> bool,
) -> anyhow::Result<()> {
    for object in (0..objects.0).filter(|object| is_in_pass(*object)) {
        let (group, size) = (groups[object as usize % groups.len()], model::size(object));
        let row = wire::ObjectRow {
            version: object + 1,
            size,
            crc32c: model::hash(object) as u32,
            modified_ms: first_grant.as_millis() + object,
            content_type: "application/pdf".into(),
            extents: vec![wire::ExtentRef {
                id: model::extent(first_grant, object).to_wire(),
                group: group.0,
                length: size,
            }],
            ..Default::default()
        };
        writer.put(
            t::OBJECTS,
            t::object_key(BucketId(objects.bucket(object)), &model::key(object)),
            row.encode_to_vec(),
        )?;
    }
    for (first, group) in (0..).zip(groups) {
        for object in (first..objects.0).step_by(groups.len()).filter(|object| is_in_pass(*object)) {
            let (length, bucket, key) = (model::size(object), objects.bucket(object), model::key(object));
            let row = wire::ExtentRow { length, missing: 0, bucket, key, version: object + 1, payer: 0 };
            writer.put(
                t::EXTENTS,
                t::extent_key(*group, model::extent(first_grant, object)),
                row.encode_to_vec(),
            )?;
        }
    }
    Ok(())
}

/// Writes the rows of the state, with counters that include the objects.
fn write_counted(
    writer: &mut Writer,
    objects: Objects,
    groups: &[GroupId],
    state: Founded,
) -> anyhow::Result<()> {
    let (mut of_groups, mut of_buckets) = (vec![0_u64; groups.len()], BTreeMap::<u32, (u64, u64)>::new());
    for object in 0..objects.0 {
        of_groups[object as usize % groups.len()] += model::size(object);
        let (count, bytes) = of_buckets.entry(objects.bucket(object)).or_default();
        (*count, *bytes) = (*count + 1, *bytes + model::size(object));
    }
    for change in state.pending.into_batch().into_changes() {
        let Change::Put(table, key, value) = change else { continue };
        let value = match table {
            t::TOTALS => {
                let object_bytes = of_groups.iter().sum();
                wire::Totals {
                    objects: objects.0,
                    extents: objects.0,
                    object_bytes,
                    ..Message::decode(value)?
                }
                .encode_to_vec()
            }
            t::BUCKETS => {
                let row = wire::BucketRow::decode(value)?;
                let (objects, bytes) = of_buckets.get(&row.id).copied().unwrap_or_default();
                wire::BucketRow { objects, bytes, ..row }.encode_to_vec()
            }
            _ => value.to_vec(),
        };
        writer.put(table, key, value)?;
    }
    for (group, bytes) in groups.iter().zip(of_groups) {
        writer.put(t::GROUP_BYTES, t::number_key(group.0), bytes.to_be_bytes().to_vec())?;
    }
    writer.write()
}

/// Waits until RocksDB's threads are idle. They have a low priority, so on a busy machine they may be at work without running.
async fn wait_for_compactions() -> anyhow::Result<()> {
    let mut idle_looks = 0;
    while idle_looks < 20 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let stats = fs::read_dir("/proc/self/task")?
            .flatten()
            .flat_map(|thread| fs::read(thread.path().join("stat")));
        let sleeps = |stat: &Vec<u8>| stat.windows(3).any(|state| state == b") S");
        // This thread is running.
        idle_looks = if stats.filter(|stat| !sleeps(stat)).count() > 1 { 0 } else { idle_looks + 1 };
    }
    Ok(())
}
