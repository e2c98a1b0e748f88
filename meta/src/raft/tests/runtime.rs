//! openraft on a simulated server, without tasks and timers of tokio: with virtual time, and on one thread.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, DaemonEnv, Env};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::rt::testing::{DetsimSuite, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{Config, Instant, OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2};
use proto::wire;
use simhost::{Death, SimKvs};

use super::on_server;
use crate::raft::machine::StateMachine;
use crate::raft::runtime::{Dropped, HostRuntime};
use crate::raft::snapshot::SnapshotData;
use crate::raft::testing::open;
use crate::raft::types::{Proposal, RaftPeer, Snapshot, TypeConfig, Vote};

type SuiteStep = fn() -> Pin<Box<dyn Future<Output = ()>>>;

macro_rules! steps {
    ($($step:ident)*) => {
        [$((stringify!($step), (|| Box::pin(Suite::<HostRuntime>::$step())) as SuiteStep)),*]
    };
}

/// openraft's suite for runtimes passes on the seam, in virtual time, so its time limits are exact.
#[test]
fn openraft_runtime_suite() {
    let steps = steps! {
        test_spawn_join_handle test_thread_rng test_sleep test_instant test_instant_arithmetic
        test_instant_sub_instant test_instant_saturating_duration_since test_instant_ord
        test_sleep_until test_timeout test_timeout_at
        test_mpsc_recv_empty test_mpsc_recv_channel_closed
        test_mpsc_weak_sender_wont_prevent_channel_close test_mpsc_weak_sender_upgrade test_mpsc_send
        test_mpsc_send_to_closed_channel test_mpsc_backpressure
        test_watch_init_value test_watch_overwrite_init_value test_watch_send_error_no_receiver
        test_watch_send_if_modified test_watch_wait_until_ge test_watch_wait_until
        test_watch_changed_marks_as_seen test_watch_borrow_and_update_marks_seen
        test_watch_changed_returns_immediately_when_unseen test_watch_multiple_borrow_then_changed
        test_watch_wait_loop_pattern test_watch_multiple_receivers test_watch_subscribe
        test_watch_send_if_different test_watch_send_if_greater
        test_oneshot_drop_tx test_oneshot test_oneshot_send_from_another_task
        test_oneshot_send_to_dropped_rx test_mutex test_mutex_contention test_mutex_lock_owned
        test_task_local test_task_local_on_completion_drop test_task_local_take_value
        test_task_local_poll_after_take_value test_task_local_get_value
    };
    for (name, step) in steps {
        println!("{name}");
        on_server(1, async |_| step().await);
    }
}

/// Randomness comes from the seed on the host for openraft's own suites, also in tasks.
#[test]
fn openraft_seeds_suite() {
    DetsimSuite::<HostRuntime>::test_all();
}

/// A task's sleep takes the host's time, and a task of a task has the same host.
#[test]
fn tasks_inherit_the_host() {
    let (elapsed, by_host) = on_server(1, async |server| {
        let (start, by_host) = (TypeConfig::now(), server.clock().now());
        let inner = async { TypeConfig::sleep(Duration::from_millis(70)).await };
        let outer = TypeConfig::spawn(async { TypeConfig::spawn(inner).await });
        outer.await.expect("outer").expect("inner");
        (start.elapsed(), server.clock().now().since(by_host))
    });
    let expected = Duration::from_millis(70)..Duration::from_millis(75);
    assert!(expected.contains(&elapsed), "{elapsed:?}");
    assert_eq!(elapsed, by_host);
}

/// A sleep counts from its creation, not from its first poll.
#[test]
fn sleep_counts_from_its_making() {
    on_server(1, async |_| {
        let start = TypeConfig::now();
        let first = TypeConfig::sleep(Duration::from_millis(50));
        TypeConfig::sleep(Duration::from_millis(50)).await;
        first.await;
        let elapsed = start.elapsed();
        assert!(elapsed < Duration::from_millis(60), "{elapsed:?}");
    });
}

/// A task that waits for another task of a dead host gets an error, and nothing panics.
#[test]
fn tasks_die_with_the_host() {
    let ended = on_server(1, async |server| {
        let waiting = TypeConfig::spawn(std::future::pending::<u64>());
        TypeConfig::sleep(Duration::from_millis(1)).await;
        server.life().host().kill(Death::Process);
        waiting.await
    });
    assert_eq!(ended, Err(Dropped));
}

/// Asking for time outside of a scope is a bug. The panic message says what to do.
#[test]
#[should_panic(expected = "outside of a host's scope")]
fn no_time_outside_of_a_scope() {
    TypeConfig::now();
}

/// The network of a cluster with one server, which calls no other server.
struct Nobody;

impl RaftNetworkFactory<TypeConfig> for Nobody {
    type Network = Self;

    async fn new_client(&mut self, target: u64, _: &RaftPeer) -> Self {
        unreachable!("a client for {target}");
    }
}

impl RaftNetworkV2<TypeConfig> for Nobody {
    type SnapshotData = SnapshotData<SimKvs>;

    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("append")
    }

    async fn vote(
        &mut self,
        _: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        unreachable!("vote")
    }

    async fn full_snapshot(
        &mut self,
        _: Vote,
        _: Snapshot<SnapshotData<SimKvs>>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        unreachable!("snapshot")
    }
}

/// The events of a lone server from its start to its end, with their times.
fn lone_server(seed: u64) -> Vec<(Duration, u64, u64)> {
    on_server(seed, async |server| {
        let (log, state) = open(server.kvs().clone(), server.spawn()).await.expect("stores");
        let config = Config { enable_pre_vote: Some(true), ..Config::default() };
        let config = Arc::new(config.validate().expect("settings"));
        let raft: Raft<TypeConfig, StateMachine<SimKvs>> =
            Raft::new(1, config, Nobody, log, state).await.expect("start");
        raft.initialize(BTreeMap::from([(1, RaftPeer::default())])).await.expect("first member");
        raft.wait(Some(Duration::from_secs(5))).current_leader(1, "it leads").await.expect("leader");
        let mut seen = Vec::new();
        for _ in 0..3 {
            let tick = wire::command::Action::Tick(wire::Tick {});
            let command = wire::Command { action: Some(tick), ..Default::default() };
            let written = raft.client_write(Proposal::new(&command)).await.expect("write");
            let term = raft.metrics().borrow_watched().current_term;
            seen.push((server.clock().now().since_start(), term, written.log_id.index));
            TypeConfig::sleep(Duration::from_secs(2)).await;
        }
        raft.shutdown().await.expect("end");
        seen
    })
}

/// openraft elects, commits and ends on the seam alone. The run is the same each time, and takes no real time.
#[test]
fn lone_server_in_virtual_time() {
    for seed in 1..=3 {
        let seen = lone_server(seed);
        assert_eq!(seen.len(), 3, "{seen:?}");
        assert!(seen.is_sorted_by(|before, after| before.0 < after.0 && before.2 < after.2), "{seen:?}");
        assert_eq!(seen, lone_server(seed));
    }
}
