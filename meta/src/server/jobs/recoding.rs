//! The leader carries out the decisions of the [`Recoder`]: it calls the two nodes of each job, and proposes their signed swaps.

use std::time::Duration;

use env::rpc::{Caller, Target};
use env::{Clock, DaemonEnv, Expect};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::prost::Message;
use proto::text::{quoted, with_causes};
use proto::wire::command::Action;
use proto::{Failure, Identity, NodeId, wire};
use state::db::tables as t;
use state::db::tx::row;
use state::map::forwarding::key_of;
use state::shortened;
use tracing::debug;

use crate::leader::recode::job::Job;
use crate::leader::recode::{Recoder, Round};
use crate::server::jobs::rounds::{propose, round_pause};
use crate::server::service::{ServerState, Service, failed};

/// The shortest pause between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest problem that a node can put into the list of tasks.
const PROBLEM_BYTES_MAX: usize = 400;

/// The first swaps of a job that both nodes have signed, and the problem of the next one.
#[derive(Default)]
struct Signed {
    command: wire::SwapExtents,
    count: usize,
    problem: Option<String>,
    /// New extents were written in vain. The rest of the job then waits for the next pass, too.
    is_wasted: bool,
}

/// Runs until the service stops. The jobs end with the leader's term.
pub(in crate::server) async fn run<E: DaemonEnv>(service: Service<E>) {
    let mut term = None;
    let mut recoder = Recoder::default();
    let mut running = FuturesUnordered::new();
    let mut ended = Vec::new();
    while let Some(shared) = service.shared() {
        let leadership = shared.raft.leadership();
        if term != leadership.leads.then_some(leadership.term) {
            term = leadership.leads.then_some(leadership.term);
            recoder = Recoder::default();
            running.clear();
            ended.clear();
        }
        for (job, signed) in ended.drain(..) {
            let Signed { count, mut problem, is_wasted, .. } = commit(&shared, signed).await;
            if !is_wasted {
                problem = problem.map(|problem| with_object(&shared, &job, count, problem));
                recoder.requeue_after(&job, count);
            }
            recoder.ended(
                &job,
                count,
                problem.inspect(|problem| debug!(problem, "an extent is not recoded")),
            );
        }
        let mut pause = round_pause(&shared.options);
        if let Some(term) = term.filter(|_| shared.raft.is_followed()) {
            match round(&shared, term, &mut recoder).await {
                Ok((jobs, has_more)) => {
                    let timeout = shared.options.recoding.lease / 3;
                    running.extend(jobs.into_iter().map(|job| perform(shared.caller.clone(), job, timeout)));
                    pause = if has_more { Duration::ZERO } else { pause };
                }
                Err(failure) => {
                    debug!(%failure, "a round of recodings was aborted");
                    recoder = Recoder::default();
                }
            }
        }
        let clock = shared.env.clock().clone();
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        let began = clock.now();
        loop {
            let until = began.after(if ended.is_empty() { pause.max(PAUSE_MIN) } else { PAUSE_MIN });
            tokio::select! {
                biased;
                Some(end) = running.next() => ended.push(end),
                () = clock.sleep_until(until) => break,
            }
        }
    }
}

/// Decides one round, and proposes its commands. Returns the new jobs, and whether there is more to do at once.
async fn round<E: DaemonEnv>(
    shared: &ServerState<E>,
    term: u64,
    recoder: &mut Recoder,
) -> Result<(Vec<Job>, bool), Failure> {
    if !shared.raft.replica().read(|state, kv| Recoder::is_needed(state, kv)).map_err(failed)? {
        return Ok((Vec::new(), false));
    }
    let is_metadata_short = shared.space.room.lock().is_short();
    let wall = shared.raft.wall();
    let decided = shared.read_long(|state, kv| {
        recoder.next(&Round {
            state,
            kv,
            fills: &shared.fills(state),
            limits: shared.options.recoding,
            now: shared.env.clock().now(),
            wall: wall.max(state.cluster_time()),
            is_metadata_short,
            absent_voter: shared.voters(state).absent(),
            rng: shared.env.rng(),
        })
    });
    let decisions = decided.map_err(failed)?;
    {
        let pace = &mut shared.leader_state(term).pace;
        pace.recodings_waiting = decisions.waits;
        pace.recodings_blocked = decisions.blocked;
    }
    for action in decisions.commands {
        shared.try_out(&action);
        if propose(shared, action).await.is_err() {
            break;
        }
    }
    Ok((decisions.jobs, decisions.has_more))
}

/// Has the first node write the new extents, and the second node compare them.
async fn perform<E: DaemonEnv>(caller: Caller<E>, job: Job, timeout: Duration) -> (Job, Signed) {
    let ask = async |(node, address): &(NodeId, String), call: wire::RecodeExtents| {
        let target = Target { address: address.clone(), expect: Expect::Exactly(Identity::Node(*node)) };
        let reply = caller.ask(&target, call, timeout).await;
        let reply = reply.unwrap_or_else(|error| wire::RecodeExtentsReply {
            problem: with_causes(&error),
            ..Default::default()
        });
        let problem = format!("node {node}: {}", shortened(&reply.problem, PROBLEM_BYTES_MAX));
        ((!reply.problem.is_empty()).then_some(problem), reply)
    };
    let (problem, written) = ask(&job.nodes[0], job.call.clone()).await;
    let swaps = wire::Swaps::decode(written.swaps.clone()).unwrap_or_default().swaps;
    let count = swaps.len();
    let mut signed = Signed { problem, ..Signed::default() };
    if count > 0 {
        let (problem, compared) =
            ask(&job.nodes[1], wire::RecodeExtents { swaps, granted_ms: 0, ..job.call.clone() }).await;
        if compared.swaps == written.swaps {
            let signatures = written.signature.into_iter().chain(compared.signature).collect();
            signed =
                Signed { command: wire::SwapExtents { swaps: written.swaps, signatures }, count, ..signed };
        } else {
            let problem = problem.unwrap_or_else(|| "the statements differ".to_owned());
            signed.is_wasted = true;
            signed.problem =
                Some(format!("the new shards of node {} are not confirmed: {problem}", job.nodes[0].0));
        }
    }
    (job, signed)
}

/// Proposes the swaps. Followers would blame the leader for a forged signature, so it verifies them first.
async fn commit<E: DaemonEnv>(shared: &ServerState<E>, mut signed: Signed) -> Signed {
    if signed.count == 0 {
        return signed;
    }
    let action = Action::SwapExtents(std::mem::take(&mut signed.command));
    let proposal = async {
        shared.raft.guard().verify(&action.signatures())?;
        shared.propose(action).await
    };
    match proposal.await {
        Ok(_) => signed,
        Err(failure) => Signed { problem: Some(failure.message), is_wasted: true, ..Signed::default() },
    }
}

/// Adds the name of the object at which a job has stopped.
fn with_object<E: DaemonEnv>(shared: &ServerState<E>, job: &Job, place: usize, problem: String) -> String {
    let name = shared.raft.replica().read(|state, kv| {
        let key = key_of(job.call.swaps.get(place)?.old.as_ref()?).ok()?;
        let row: wire::ExtentRow = row(kv, t::EXTENTS, &key).ok()??;
        let (tenant, bucket) = state.names_of(proto::BucketId(row.bucket))?;
        Some(format!("{tenant}/{bucket}/{}", quoted(&row.key)))
    });
    name.map_or_else(|| problem.clone(), |name| format!("a job has stopped at {name}: {problem}"))
}
