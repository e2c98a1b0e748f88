//! Commands of operators. Each has an id, and is repeated until a server answers. Some commands are repeated later, too. A repeated
//! command gets the first reply again, and has no second effect.

use std::mem::discriminant;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use env::rpc::{CallError, Caller, Leader, Local};
use proto::error::{ErrorCode, Remedy};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{CommandId, Failure};
use simhost::{SimEnv, Stream};

use crate::world::cluster::Cluster;
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::traffic::rules::FENCING;
use crate::world::verdict::Kind;

/// Timeout for one attempt.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(500);
/// How often a command is repeated later, in a million.
const AGAIN_PPM: u32 = 350_000;
/// Delay of the repetition, in milliseconds.
const AGAIN_MS: (u64, u64) = (1, 15_000);

/// The result of a command: a reply, or a refusal that is final.
pub(super) type Answer = Result<Reply, Failure>;

/// Sends a command until a server answers, at most until the faults end, unless `insists`. Returns `None` without an answer; the
/// command may still have been executed. `make` gets the command's id.
pub(super) async fn order(
    cluster: &Arc<Cluster>,
    draws: &Stream,
    insists: bool,
    make: impl FnOnce(Bytes) -> Call,
) -> Option<Answer> {
    let now = oracle::latest(cluster)?.machine.cluster_time();
    let call = make(CommandId::new(now, draws.u128()).to_wire());
    cluster.faults.orders.fetch_add(1, Ordering::Relaxed);
    let answer = until_answered(cluster, &call, insists).await;
    cluster.faults.orders.fetch_sub(1, Ordering::Relaxed);
    cluster.world.tell(None, || format!("people: {call:?}: {answer:?}"));
    let answer = answer?;
    if draws.chance(AGAIN_PPM) {
        let wait = Duration::from_millis(draws.skewed(AGAIN_MS.0, AGAIN_MS.1));
        once_more(cluster, wait, call, answer.clone());
    }
    Some(answer)
}

async fn until_answered(cluster: &Cluster, call: &Call, insists: bool) -> Option<Answer> {
    loop {
        match ask(cluster, call.clone()).await {
            Ok(reply) => return Some(Ok(reply)),
            Err(CallError::Failed(failure)) if is_final(&failure) => return Some(Err(failure)),
            Err(_) => {}
        }
        if cluster.faults.is_calm() && !insists {
            return None;
        }
        cluster.world.sleep(RETRY).await;
    }
}

/// Sends a call to the leader of the metadata servers, as an operator.
pub(crate) async fn ask(cluster: &Cluster, call: Call) -> Result<Reply, CallError> {
    let leader = Leader::new(caller(cluster), cluster.meta_addresses());
    leader.call(call, TIMEOUT).await.map(|reply| reply.result)
}

/// The connection of an operator, on a machine without faults.
fn caller(cluster: &Cluster) -> Caller<SimEnv> {
    let mut known = lock(&cluster.faults.admin);
    let made = || {
        // This name is valid.
        let identity = "operator/bob".parse().unwrap_or_else(|error| unreachable!("{error}"));
        Caller::new(cluster.world.add_host("people", identity).boot(), Local::new())
    };
    known.get_or_insert_with(made).clone()
}

/// Returns true if repeating the command cannot change the answer. A server without a cluster cannot give a final
/// answer.
fn is_final(failure: &Failure) -> bool {
    failure.code != ErrorCode::NotBootstrapped
        && !matches!(failure.remedy(), Remedy::Retry | Remedy::FindLeader)
}

/// Repeats a command after a delay. If the first answer was a success, the second must match it.
fn once_more(cluster: &Arc<Cluster>, wait: Duration, call: Call, first: Answer) {
    let cluster = cluster.clone();
    cluster.world.clone().spawn("late command", async move {
        cluster.world.sleep(wait).await;
        if cluster.faults.is_calm() {
            return;
        }
        let again = match ask(&cluster, call.clone()).await {
            Ok(reply) => Ok(reply),
            Err(CallError::Failed(failure)) if is_final(&failure) => Err(failure),
            Err(_) => return,
        };
        cluster.world.probe("a command of people came again");
        if let Some(text) = differs(&first, &again) {
            let text = format!("{call:?} was answered with {first:?}, and when it came again {text}");
            cluster.findings.report(&cluster.world, Kind::Correctness, FENCING, text);
        }
    });
}

/// Describes an error in the second answer to a command. A command that was refused may succeed later.
fn differs(first: &Answer, again: &Answer) -> Option<String> {
    match (first, again) {
        // `FinalizeUpgrade` has no command id. Its reply is the level that the answering server has seen.
        (Err(_) | Ok(Reply::FinalizeUpgrade(_)), _) => None,
        (Ok(_), Err(failure)) => {
            (failure.code != ErrorCode::CommandExpired).then(|| format!("refused: {failure}"))
        }
        (Ok(first), Ok(again)) => {
            let same = match (first, again) {
                (Reply::BeginTask(first), Reply::BeginTask(again)) => first.task == again.task,
                // A server with a simulated bug may return a reply of the wrong type, which says nothing about the
                // command.
                _ if discriminant(first) != discriminant(again) => true,
                _ => first == again,
            };
            (!same).then(|| format!("with {again:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::wire;

    use super::*;

    fn begun(id: u32) -> Answer {
        let task = Some(wire::Task { id, ..Default::default() });
        Ok(Reply::BeginTask(wire::BeginTaskReply { task, plan: None }))
    }

    /// A command that was executed always gets the same answer, even if its plan would be different now. A refused
    /// command may get another answer.
    #[test]
    fn one_answer_for_a_command() {
        let refused = |code| Err(Failure::new(code, "no"));
        assert!(differs(&begun(3), &begun(3)).is_none());
        assert!(differs(&begun(3), &begun(4)).is_some());
        assert!(differs(&begun(3), &refused(ErrorCode::InvalidRequest)).is_some());
        assert!(differs(&begun(3), &refused(ErrorCode::CommandExpired)).is_none());
        assert!(differs(&refused(ErrorCode::InvalidRequest), &begun(3)).is_none());
    }
}
