//! The search for the leader when the asked server is unresponsive.
//!
//! A dead leader neither answers nor refuses. So a caller cannot tell whether an unresponsive leader is slow or
//! dead. The other servers know more, since they elect its successor. They are asked only for the leader, and
//! never for the result of the call. So a call is in progress at one server at a time, and a slow leader gets
//! no additional work.

use std::future::pending;
use std::time::Duration;

use futures_util::future::select_all;
use proto::wire::request::Call;
use proto::wire::response;
use proto::{Role, wire};

use super::caller::Target;
use super::leader::Leader;
use crate::net::Expect;
use crate::{Clock, Env};

/// How long a server may be unresponsive before other servers are asked for the leader. Most changes are
/// committed sooner.
const ASK_OTHERS_AFTER: Duration = Duration::from_millis(300);
/// The same time for a node that asks for its groups. Puts wait for the answer, after they have waited for the election.
const MAP_ASKS_OTHERS_AFTER: Duration = Duration::from_millis(50);
/// The pause between two questions to one server, as long as there may be an election.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of questions with that pause. If a server is unresponsive for longer, the call is slow, and there is
/// no election.
const QUESTIONS_MAX: u32 = 50;
/// The pause between two later questions.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// Time limit of one question, and of the connection that it may need.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the call waits for one server, before the search for a successor begins.
pub(super) fn search_after(call: &Call) -> Duration {
    if matches!(call, Call::GetNodeMap(_)) { MAP_ASKS_OTHERS_AFTER } else { ASK_OTHERS_AFTER }
}

impl<E: Env> Leader<E> {
    /// Waits until there is a better server to ask than the unresponsive server at `asked`, and returns its
    /// address. A better server is the leader or, with `anybody`, a server that answers. This method does not
    /// return while the other servers say that `asked` leads.
    ///
    /// However many calls wait for the unresponsive server, only one of them asks the others, on behalf of all.
    pub(super) async fn successor(&self, asked: &str, anybody: bool, after: Duration) -> String {
        self.caller().env().clock().sleep(after).await;
        let _turn = self.searching().lock().await;
        // An earlier search may have found the leader.
        let known = self.known_leader();
        if let Some(leader) = known.clone().filter(|leader| leader != asked) {
            return leader;
        }
        let taken_for = match known {
            _ if anybody => AskedAs::Anybody,
            Some(_) => AskedAs::Leader,
            None => AskedAs::Server,
        };
        let others: Vec<String> = self.metas().into_iter().filter(|meta| meta != asked).collect();
        if others.is_empty() {
            return pending().await;
        }
        let questions = others.iter().map(|other| Box::pin(self.ask_who_leads(other, asked, taken_for)));
        let (successor, ..) = select_all(questions).await;
        self.follow(asked, successor.clone());
        successor
    }

    /// Asks one server repeatedly, until it names a better server than `asked`.
    async fn ask_who_leads(&self, other: &str, asked: &str, taken_for: AskedAs) -> String {
        let target = Target { address: other.to_owned(), expect: Expect::Role(Role::Meta) };
        let mut questions = 0;
        loop {
            let question = Call::ClusterInfo(wire::ClusterInfo {});
            let reply = self.caller().call(&target, question, Vec::new(), QUESTION_TIMEOUT).await;
            if let Ok(response::Result::ClusterInfo(info)) = reply.map(|reply| reply.result)
                && let Some(successor) = successor_of(asked, taken_for, other, &info)
            {
                return successor;
            }
            questions += 1;
            let pause = if questions < QUESTIONS_MAX { PAUSE } else { LONG_PAUSE };
            self.caller().env().clock().sleep(pause).await;
        }
    }
}

/// The reason why the unresponsive server was asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AskedAs {
    /// The server was the leader, as far as this host knew.
    Leader,
    /// The server was one of those that may know the leader.
    Server,
    /// Any server can answer the call.
    Anybody,
}

/// Returns the server to ask instead of `asked`, which is unresponsive, after `other` has answered with `info`.
fn successor_of(
    asked: &str,
    taken_for: AskedAs,
    other: &str,
    info: &wire::ClusterInfoReply,
) -> Option<String> {
    if taken_for == AskedAs::Anybody {
        return Some(other.to_owned());
    }
    if info.cluster_id.is_empty() {
        // This server belongs to no cluster, and so has no part in an election.
        return None;
    }
    let is_leader = |member: &&wire::Member| info.leader_id != 0 && member.id == info.leader_id;
    let leader = info.members.iter().find(is_leader).map(|member| &member.address);
    match leader.filter(|address| !address.is_empty()) {
        Some(leader) => (leader != asked).then(|| leader.clone()),
        // During an election, no server is better than the known leader. If `asked` was not known as the
        // leader, any server that answers is better.
        None => (taken_for == AskedAs::Server).then(|| other.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An unresponsive leader is replaced by the leader that another server names, never because it is slow. A
    /// server that was not known as the leader is replaced by any server that answers.
    #[test]
    fn successors() {
        let info = |leader_id| wire::ClusterInfoReply {
            cluster_id: vec![1; 16].into(),
            leader_id,
            members: [(1, "a:1"), (2, "b:1")]
                .map(|(id, address)| wire::Member { id, address: address.into(), voter: true })
                .to_vec(),
            ..Default::default()
        };
        let after = |leader_id, taken_for| successor_of("a:1", taken_for, "c:1", &info(leader_id));
        assert_eq!(after(2, AskedAs::Leader).as_deref(), Some("b:1"));
        assert_eq!(after(1, AskedAs::Leader), None, "the others know of no better one");
        assert_eq!(after(0, AskedAs::Leader), None, "an election is under way");
        assert_eq!(after(0, AskedAs::Server).as_deref(), Some("c:1"));
        assert_eq!(after(1, AskedAs::Server), None);
        assert_eq!(after(1, AskedAs::Anybody).as_deref(), Some("c:1"));
        assert_eq!(after(7, AskedAs::Leader), None, "a leader without an address");
        let nobody = wire::ClusterInfoReply::default();
        assert_eq!(successor_of("a:1", AskedAs::Server, "c:1", &nobody), None, "a server without a cluster");
    }
}
