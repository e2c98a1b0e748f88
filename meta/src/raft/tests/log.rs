//! Tests of the log.

use env::rpc::Local;
use env::{Batch, DaemonEnv, Env, Kv, KvRead, Kvs};
use futures_util::StreamExt;
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use proto::MetaId;
use simhost::SimEnv;
use simhost::kv::{KvDamage, KvFaults, SimKv};

use super::{crashed, entry, log_id, on_servers};
use crate::raft::handle::User;
use crate::raft::log::LogStore;
use crate::raft::root::{LOG, RaftStore};
use crate::raft::testing::untimed;
use crate::raft::types::{LeaderId, Vote};

async fn open_root(server: &SimEnv, user: &User) -> RaftStore<SimKv> {
    RaftStore::open(server.kvs(), MetaId(1), user, &Local::new()).await.expect("root")
}

async fn open(server: &SimEnv) -> LogStore<SimKv> {
    let (user, _closed) = User::first();
    LogStore::open(server.spawn(), &open_root(server, &user).await, untimed()).expect("log")
}

/// Acknowledged writes survive a crash. An entry is acknowledged by its callback, and a vote by the return of its call.
#[test]
fn acknowledged_writes_survive_a_crash() {
    on_servers(async |server| {
        let mut log = open(&server).await;
        log.blocking_append([entry(0, 10), entry(1, 10)]).await.expect("append");
        let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 2 }, committed: false };
        log.save_vote(&vote).await.expect("vote");
        let mut again = open(&crashed(&server)).await;
        assert_eq!(again.get_log_state().await.expect("state").last_log_id, Some(log_id(1, 1)));
        assert_eq!(again.try_get_log_entries(0..2).await.expect("read"), vec![entry(0, 10), entry(1, 10)]);
        assert_eq!(again.read_vote().await.expect("vote"), Some(vote));
    });
}

/// Entries are readable as soon as `append` returns, before they are durable.
#[test]
fn entries_are_readable_at_once() {
    on_servers(async |server| {
        let mut log = open(&server).await;
        let mut reader = log.get_log_reader().await;
        log.append([entry(0, 10)], IOFlushed::noop()).await.expect("append");
        assert_eq!(reader.try_get_log_entries(..).await.expect("read"), vec![entry(0, 10)]);
    });
}

/// One message to a follower has a limited number of bytes, but at least one entry. A whole range is read page by page.
#[test]
fn reads_are_bounded() {
    on_servers(async |server| {
        let mut log = open(&server).await;
        let entries: Vec<_> = (0..200).map(|index| entry(index, 300_000)).collect();
        log.blocking_append(entries.clone()).await.expect("append");
        assert_eq!(log.limited_get_log_entries(0, 200).await.expect("read"), entries[..3]);
        log.blocking_append([entry(200, 2_000_000)]).await.expect("append");
        assert_eq!(log.limited_get_log_entries(200, 201).await.expect("read").len(), 1);
        let streamed: Vec<_> = log.entries_stream(0..200).await.collect().await;
        let streamed: Result<Vec<_>, _> = streamed.into_iter().collect();
        assert_eq!(streamed.expect("read"), entries);
    });
}

/// Purged and truncated entries stay deleted after a crash.
#[test]
fn ends_survive_a_crash() {
    on_servers(async |server| {
        let mut log = open(&server).await;
        log.blocking_append((0..10).map(|index| entry(index, 1))).await.expect("append");
        log.purge(log_id(1, 3)).await.expect("purge");
        log.truncate_after(Some(log_id(1, 6))).await.expect("truncate");
        log.blocking_append([entry(7, 2)]).await.expect("append");
        let mut log = open(&crashed(&server)).await;
        let state = log.get_log_state().await.expect("state");
        assert_eq!(state.last_purged_log_id, Some(log_id(1, 3)));
        assert_eq!(state.last_log_id, Some(log_id(1, 7)));
        let indices = log.try_get_log_entries(..).await.expect("read");
        let indices: Vec<u64> = indices.iter().map(|entry| entry.log_id.index).collect();
        assert_eq!(indices, [4, 5, 6, 7]);
    });
}

/// Every writer gets the error of a failing disk, later writers included. No write is acknowledged any more.
#[test]
fn failing_disk_acknowledges_nothing() {
    on_servers(async |server| {
        let mut log = open(&server).await;
        log.blocking_append([entry(0, 1)]).await.expect("append");
        // After a restart, the entry is only on the disk.
        let server = crashed(&server);
        let mut log = open(&server).await;
        let stores = server.life().host().kvs().clone();
        stores.configure(KvFaults { write_error_ppm: 1_000_000, ..KvFaults::default() });
        stores.damage("raft", KvDamage::Rows);
        assert!(log.blocking_append([entry(1, 1)]).await.is_err());
        let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 2 }, committed: false };
        assert!(log.save_vote(&vote).await.is_err());
        assert!(log.try_get_log_entries(..).await.is_err());
    });
}

/// A hole in the log is an error, never a shorter answer.
#[test]
fn hole_is_an_error() {
    on_servers(async |server| {
        let (user, _closed) = User::first();
        let root = open_root(&server, &user).await;
        let mut log = LogStore::open(server.spawn(), &root, untimed()).expect("log");
        log.blocking_append((0..4).map(|index| entry(index, 1))).await.expect("append");
        let mut batch = Batch::new();
        batch.delete(LOG, 2u64.to_be_bytes().to_vec());
        root.kv().write(batch).expect("write");
        assert_eq!(log.try_get_log_entries(..).await.expect("the entries are in memory").len(), 4);
        let mut reopened = LogStore::open(server.spawn(), &root, untimed()).expect("log");
        assert!(reopened.try_get_log_entries(..).await.is_err());
    });
}

/// The store is closed once its last user is gone, the flusher included.
#[test]
fn last_user_can_be_waited_for() {
    on_servers(async |server| {
        let (user, mut closed) = User::first();
        let root = open_root(&server, &user).await;
        let log = LogStore::open(server.spawn(), &root, untimed()).expect("log");
        assert!(server.kvs().open("raft", &[]).await.is_err());
        drop((user, root, log));
        closed.wait().await;
        let kv = server.kvs().open("raft", &[]).await.expect("free");
        assert!(kv.get("meta", b"server").expect("read").is_some());
    });
}
