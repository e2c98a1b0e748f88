//! Tests of the log, the state machine and the runtime on simulated servers, whose stores may lose unflushed writes in a crash.

mod log;
mod queries;
mod runtime;
mod snapshot;

use std::time::Duration;

use bytes::Bytes;
use env::Env;
use openraft::EntryPayload;
use proto::{Identity, MetaId, wire};
use simhost::{Death, SimEnv, World, WorldOptions};

use super::runtime::{host, scope};
use super::types::{CommittedLeaderId, Entry, LogId, Proposal};

/// Virtual time after which a test has failed.
const GIVE_UP_AFTER: Duration = Duration::from_secs(3600);

/// Runs a test on a new server, which has no stores yet, with the server's runtime for openraft.
pub(super) fn on_server<T>(seed: u64, test: impl AsyncFnOnce(SimEnv) -> T) -> T {
    println!("seed {seed}");
    let world = World::new(WorldOptions::new(seed));
    let env = new_server(&world);
    let runtime = host(env.spawn().clone(), env.clock().clone());
    world.run(GIVE_UP_AFTER, scope(runtime, seed, test(env))).expect("the test ends")
}

/// Runs a test with several seeds, since the seed decides how many of the unflushed writes a crash takes.
pub(super) fn on_servers(test: impl AsyncFn(SimEnv)) {
    (0..16).for_each(|seed| on_server(seed, &test));
}

/// A new server without stores.
pub(super) fn new_server(world: &World) -> SimEnv {
    world.add_host("meta", Identity::Meta(MetaId(1))).boot()
}

/// The server after a power failure, which keeps all flushed writes and perhaps some of the others.
pub(super) fn crashed(server: &SimEnv) -> SimEnv {
    let host = server.life().host();
    host.kill(Death::Power);
    host.boot()
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(term), index }
}

fn entry(index: u64, bytes: usize) -> Entry {
    let payload = EntryPayload::Normal(Proposal(Bytes::from(vec![7; bytes])));
    Entry { log_id: log_id(1, index), payload }
}

fn command(index: u64, action: wire::command::Action) -> Entry {
    let command = wire::Command { proposed_ms: 1_000 + index, action: Some(action), ..Default::default() };
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Proposal::new(&command)) }
}
