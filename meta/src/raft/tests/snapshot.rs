//! Tests of snapshots: making, sending, receiving, installing and finding them again.

use env::rpc::Local;
use env::{Clock, DaemonEnv, Env, KeyRange, Kv, KvRead, Kvs, Order};
use futures_util::{future, stream};
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use proto::wire::command::Action;
use proto::{ClusterId, CommandId, ErrorCode, Failure, MetaId, Timestamp, frame, wire};
use simhost::{SimEnv, SimKvs};

use super::{command, crashed, new_server, on_server, on_servers};
use crate::raft::handle::User;
use crate::raft::machine::StateMachine;
use crate::raft::progress::{Progress, STALL_AFTER};
use crate::raft::replica::{TABLES, read_meta, store_name};
use crate::raft::root::RaftStore;
use crate::raft::snapshot::transfer::{Chunks, Receiver};
use crate::raft::snapshot::{SnapshotData, Source};
use crate::raft::types::Entry;

type Machine = StateMachine<SimKvs>;

async fn open(server: &SimEnv) -> Machine {
    let (user, _closed) = User::first();
    let root = RaftStore::open(server.kvs(), MetaId(1), &user, &Local::new()).await.expect("root");
    StateMachine::open(server.kvs().clone(), root, &user).await.expect("machine")
}

/// The entry at `index`, which creates `tenant-<index>`.
pub(super) fn create_tenant(index: u64) -> Entry {
    let command_id = CommandId::new(Timestamp::from_millis(1_000), index.into()).to_wire();
    command(index, Action::CreateTenant(wire::CreateTenant { tenant: format!("tenant-{index}"), command_id }))
}

/// A cluster with this many tenants.
pub(super) async fn populated(server: &SimEnv, tenants: u64) -> Machine {
    let mut machine = open(server).await;
    let found = Action::FoundCluster(wire::FoundCluster { cluster_id: ClusterId(9).to_wire(), level: 0 });
    let entries = [command(0, found)].into_iter().chain((1..=tenants).map(create_tenant));
    let entries = entries.map(|entry| Ok((entry, None)));
    machine.apply(stream::iter(entries)).await.expect("apply");
    machine
}

fn rows(machine: &Machine) -> Vec<(env::Table, Vec<env::Row>)> {
    let all = KeyRange::all();
    machine.replica().read(|_, kv| {
        let scan = |table| kv.scan(table, &all, Order::Ascending, usize::MAX).expect("scan");
        TABLES.into_iter().map(|table| (table, scan(table))).collect()
    })
}

async fn chunks(machine: &mut Machine) -> Vec<wire::SnapshotChunk> {
    let snapshot = machine.get_snapshot_builder().await.build_snapshot().await.expect("snapshot");
    let mut chunks = Chunks::new(snapshot.snapshot.open().await.expect("open"));
    let mut all = Vec::new();
    while let Some(chunk) = chunks.next(usize::MAX).expect("read") {
        all.push(frame::decode(chunk.slice(frame::LENGTH_BYTES..)).expect("a chunk"));
    }
    all
}

async fn receive(
    machine: &Machine,
    chunks: Vec<wire::SnapshotChunk>,
) -> Result<SnapshotData<SimKvs>, Failure> {
    let mut receiver = Receiver::start(machine.spares()).await?;
    for chunk in chunks {
        receiver.take(chunk)?;
    }
    receiver.finish().await.map(|spare| SnapshotData { source: Source::Received(spare) })
}

/// No entry is applied during the first snapshot, so a leader whose disk hangs then has to give way.
#[test]
fn a_hung_first_snapshot_is_a_stall() {
    on_server(0, async |server| {
        let clock = server.clock().clone();
        let progress = Progress::new(move || clock.now());
        let mut machine = populated(&server, 1).await.reporting_to(progress.clone());
        let host = server.life().host();
        host.kvs().set_stuck(true);
        let release = async {
            server.clock().sleep(2 * STALL_AFTER).await;
            assert!(progress.stall().is_some());
            host.kvs().set_stuck(false);
        };
        let (builder, ()) = future::join(machine.try_create_snapshot_builder(false), release).await;
        assert!(builder.is_some() && progress.stall().is_none());
    });
}

/// A received snapshot becomes the state, byte for byte, and survives a crash. No other files are left.
#[test]
fn snapshot_is_received_and_installed() {
    on_servers(async |server| {
        let mut leader = populated(&new_server(server.life().world()), 700).await;
        let sent = chunks(&mut leader).await;
        let meta = leader.get_current_snapshot().await.expect("read").expect("there is one").meta;

        let mut follower = populated(&server, 3).await;
        let snapshot = receive(&follower, sent).await.expect("whole");
        follower.install_snapshot(&meta, snapshot).await.expect("install");
        assert_eq!(rows(&follower), rows(&leader));
        let tenants = follower.replica().read_memory(|state| state::tenants::list::list_tenants(state));
        assert_eq!(tenants.expect("founded").tenants.len(), 700);

        let server = crashed(&server);
        let mut again = open(&server).await;
        assert_eq!(rows(&again), rows(&leader));
        assert_eq!(again.applied_state().await.expect("state").0, meta.last_log_id);
        assert_eq!(again.get_current_snapshot().await.expect("read").expect("kept").meta, meta);
        let names = server.kvs().list().await.expect("list");
        assert_eq!(names.len(), 3, "{names:?}");
    });
}

/// A state that is still being read is replaced at once, and removed later.
#[test]
fn a_state_in_use_goes_later() {
    on_server(1, async |server| {
        let mut leader = populated(&new_server(server.life().world()), 5).await;
        let sent = chunks(&mut leader).await;
        let meta = leader.get_current_snapshot().await.expect("read").expect("there is one").meta;
        let mut follower = populated(&server, 3).await;
        let reader = follower.replica().live().kv.clone();
        let before = store_name(follower.replica().live().number);
        let snapshot = receive(&follower, sent).await.expect("whole");
        follower.install_snapshot(&meta, snapshot).await.expect("install");
        assert!(server.kvs().list().await.expect("list").contains(&before));
        drop(reader);
        drop(follower.spares().open().await.expect("a spare"));
        assert!(!server.kvs().list().await.expect("list").contains(&before));
    });
}

/// Damage, a lost row, an early end and unknown tables are detected, and change nothing.
#[test]
fn damaged_snapshots_are_refused() {
    on_server(1, async |server| {
        let mut leader = populated(&new_server(server.life().world()), 5).await;
        let sent = chunks(&mut leader).await;
        let follower = populated(&server, 3).await;
        let before = rows(&follower);
        let mut flipped = sent.clone();
        flipped[0].rows[0].value = b"x"[..].into();
        let mut lost = sent.clone();
        lost[0].rows.pop();
        let mut unknown = sent.clone();
        unknown[0].rows[0].table = "tablets".to_owned();
        let mut early = sent.clone();
        early.iter_mut().for_each(|chunk| chunk.last = false);
        for (chunks, code) in [
            (flipped, ErrorCode::ChecksumMismatch),
            (lost, ErrorCode::ChecksumMismatch),
            (unknown, ErrorCode::InvalidRequest),
            (early, ErrorCode::InvalidRequest),
        ] {
            assert_eq!(receive(&follower, chunks).await.expect_err("damaged").code, code);
        }
        assert_eq!(rows(&follower), before);
        drop(follower);
        open(&server).await;
        let names = server.kvs().list().await.expect("list");
        assert_eq!(names, ["raft", "state-0"], "interrupted transfers are cleaned up at the start");
    });
}

/// A snapshot that differs from its announcement is not installed.
#[test]
fn wrong_snapshot_is_not_installed() {
    on_server(1, async |server| {
        let mut leader = populated(&new_server(server.life().world()), 5).await;
        let sent = chunks(&mut leader).await;
        let mut meta = leader.get_current_snapshot().await.expect("read").expect("there is one").meta;
        meta.last_log_id = Some(super::log_id(1, 99));
        let mut follower = populated(&server, 3).await;
        let snapshot = receive(&follower, sent).await.expect("whole");
        assert!(follower.install_snapshot(&meta, snapshot).await.is_err());
    });
}

/// The log up to a snapshot may be purged: after a crash, the state is at least as new as the snapshot. Only the newest snapshot
/// is kept.
#[test]
fn state_is_durable_behind_a_snapshot() {
    on_servers(async |server| {
        let mut machine = populated(&server, 5).await;
        drop(machine.get_snapshot_builder().await.build_snapshot().await.expect("first"));
        let meta = machine.get_snapshot_builder().await.build_snapshot().await.expect("second").meta;
        let server = crashed(&server);
        let mut again = open(&server).await;
        assert_eq!(again.applied_state().await.expect("state").0, meta.last_log_id);
        let names = server.kvs().list().await.expect("list");
        assert_eq!(names.iter().filter(|name| name.starts_with("snapshot-")).count(), 1, "{names:?}");
    });
}

/// A process may die between the checkpoint and the flush. The next process takes the checkpoint as its snapshot.
#[test]
fn state_is_durable_behind_an_interrupted_snapshot() {
    on_servers(async |server| {
        let machine = populated(&server, 5).await;
        let kv = machine.replica().live().kv.clone();
        kv.checkpoint("snapshot-5-1").await.expect("checkpoint");
        let host = server.life().host();
        host.kill(simhost::Death::Process);
        let server = host.boot();
        let snapshot = open(&server).await.get_current_snapshot().await.expect("read").expect("a snapshot");
        let mut again = open(&crashed(&server)).await;
        assert_eq!(again.applied_state().await.expect("state").0, snapshot.meta.last_log_id);
    });
}

/// A sender may wait long for its member before it opens the snapshot. Newer snapshots do not remove that one meanwhile.
#[test]
fn a_snapshot_stays_while_a_sender_has_it() {
    on_server(1, async |server| {
        let mut machine = populated(&server, 5).await;
        let held = machine.get_snapshot_builder().await.build_snapshot().await.expect("first");
        drop(machine.get_snapshot_builder().await.build_snapshot().await.expect("second"));
        assert_eq!(read_meta(&**held.snapshot.open().await.expect("open")).expect("read"), held.meta);
        drop(held);
        drop(machine.get_snapshot_builder().await.build_snapshot().await.expect("third"));
        let names = server.kvs().list().await.expect("list");
        assert_eq!(names.iter().filter(|name| name.starts_with("snapshot-")).count(), 1, "{names:?}");
    });
}

/// The rows are the same, however entries are spread over batches.
#[test]
fn batches_do_not_matter() {
    on_server(1, async |server| {
        let whole = populated(&new_server(server.life().world()), 150).await;
        let mut single = populated(&server, 0).await;
        for index in 1..=150 {
            let create = wire::CreateTenant {
                tenant: format!("tenant-{index}"),
                command_id: CommandId::new(Timestamp::from_millis(1_000), u128::from(index)).to_wire(),
            };
            let entry = command(index, Action::CreateTenant(create));
            single.apply(stream::iter([Ok((entry, None))])).await.expect("apply");
        }
        assert_eq!(rows(&single), rows(&whole));
    });
}
