//! A released server and a server of this version apply the same random logs, and have equal rows.
//!
//! Servers of two versions share one log during an upgrade. So each rule of `apply` has to stay as it was, up to the level of the
//! release. The test writes a committed log into the stores of a stopped server. The server applies it when it starts, and can add
//! nothing to it, since the other two voters never run.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Batch, KeyRange, Kv, KvRead, Kvs, Order, Purpose, Table};
use meta::raft::inspect;
use meta::state::db::tables;
use os::kv::OsKvs;
use prerequisites::RELEASES;
use proto::prost::Message;
use proto::wire;
use proto::wire::entry::Payload;
use sim::checkers::rules::{RandomLog, random_logs};
use tests::released::Released;
use tests::{TestCluster, eventually, shape};

/// The level of the first release whose servers agree with all later ones. Earlier ones stop at some commands.
const FIRST_LEVEL: u32 = 4;
const COMMANDS: usize = 50_000;
const SEED: u64 = 1;
const TERM: u64 = 1;
const OLD: &str = "meta-1";
const NEW: &str = "meta-2";

type Rows = BTreeMap<(Table, Bytes), Bytes>;

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_two_versions_have_equal_rows() {
    for release in RELEASES.iter().filter(|release| release.level >= FIRST_LEVEL) {
        if let Some(released) = Released::find(release.version) {
            compare_with(&released).await;
        }
    }
}

async fn compare_with(released: &Released) {
    let cluster = TestCluster::make(shape()).await;
    let old_program = released.programs(cluster.path()).join("cadoled");
    let logs = random_logs(SEED, released.level(), COMMANDS).expect("logs");
    let mut filled = BTreeSet::new();
    for (number, log) in logs.iter().enumerate() {
        let (old, new) = tokio::join!(
            rows_after(&cluster, OLD, Some(&old_program), log),
            rows_after(&cluster, NEW, None, log)
        );
        for name in old.keys().chain(new.keys()) {
            assert_eq!(
                new.get(name),
                old.get(name),
                "after log {number}, {} has another row {name:?}",
                released.name()
            );
        }
        filled.extend(old.keys().map(|(table, _)| *table));
    }
    let commands: usize = logs.iter().map(RandomLog::commands).sum();
    eprintln!(
        "{}: {commands} commands in {} logs have filled the tables {filled:?}",
        released.name(),
        logs.len()
    );
}

/// Lets a server without data apply the log. `program` is `None` for this version.
async fn rows_after(cluster: &TestCluster, server: &str, program: Option<&Path>, log: &RandomLog) -> Rows {
    let data = cluster.path().join(server).join("data");
    write_log(&data, log).await;

    let starts = || cluster.log_of(server).matches("metadata server started").count();
    let starts_before = starts();
    match program {
        Some(program) => cluster.spawn_as(server, program),
        None => cluster.spawn(server),
    }
    eventually("the server has started", async || (starts() > starts_before).then_some(())).await;
    cluster.stop(server);

    let rows = read_rows(data.clone(), log.entries.len() as u64).await;
    fs::remove_dir_all(&data).expect("removed");
    rows
}

/// Writes the store `raft`, whose format `meta::raft::root` describes.
async fn write_log(data: &Path, log: &RandomLog) {
    // The addresses are those of no server, so the two servers of the test do not find each other.
    let members = (1..=3).map(|id| wire::MemberAddress { id, address: format!("127.0.0.1:{id}") }).collect();
    let voters = Payload::Membership(wire::Membership {
        configs: vec![wire::VoterSet { ids: vec![1, 2, 3] }],
        members,
    });
    let commands = log.entries.iter().map(|command| Payload::Command(command.encode_to_vec().into()));

    let mut batch = Batch::new();
    for (index, payload) in (0_u64..).zip([voters].into_iter().chain(commands)) {
        let entry = wire::Entry { log_id: Some(wire::LogId { term: TERM, index }), payload: Some(payload) };
        batch.put("log", index.to_be_bytes().to_vec(), entry.encode_to_vec());
    }
    let last = wire::LogId { term: TERM, index: log.entries.len() as u64 };
    batch.put("meta", "committed", last.encode_to_vec());
    batch.put("meta", "vote", wire::Vote { term: TERM, leader: 3, committed: true }.encode_to_vec());

    fs::create_dir_all(data).expect("made");
    let stores = OsKvs::new(Some(data.to_owned()));
    let raft = stores.open_for(Purpose::Log, "raft", &["log", "meta"]).await.expect("a store");
    raft.write(batch).expect("written");
    raft.flush().await.expect("flushed");
}

/// All rows of a state that has applied the entries up to `last_index`.
async fn read_rows(data: PathBuf, last_index: u64) -> Rows {
    let all_tables = [&tables::ALL[..], &["raft"]].concat();
    let state =
        OsKvs::new(Some(data)).open_for(Purpose::State, "state-0", &all_tables).await.expect("a state");
    assert_eq!(inspect::applied(&state).expect("readable").map(|applied| applied.index), Some(last_index));
    let mut rows = Rows::new();
    for table in tables::ALL {
        for (key, value) in state.scan(table, &KeyRange::all(), Order::Ascending, usize::MAX).expect("rows") {
            rows.insert((table, key), value);
        }
    }
    rows
}
