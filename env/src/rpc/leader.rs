//! Calls to the metadata service, which go to its current leader.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use proto::wire::request::Call;
use proto::wire::response;
use proto::{Detail, ErrorCode, Failure, Remedy, Request, Role, Timestamp, calls, wire};
use tracing::debug;

use super::caller::{CallError, Caller, Reply, Target};
use super::checkpoints::Checkpoints;
use super::followers::Followers;
use super::successor::search_after;
use crate::net::{Expect, NetError};
use crate::{BackOff, Clock, Env, Lock, LockGuard, Monotonic, Net};

/// Time limit of the first attempt. The limit grows each time that a server does not answer within it.
const ATTEMPT_MIN: Duration = Duration::from_secs(3);
const ATTEMPT: BackOff = BackOff::new(ATTEMPT_MIN, Duration::from_hours(1));
/// The pauses after a round in which no server helped.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(50), Duration::from_secs(1));
/// How long a list of servers is used, unless an answer says that there is a newer list.
const MEMBERS_FRESH: Duration = Duration::from_secs(300);
/// The pause between two requests for a newer list.
const MEMBERS_PAUSE: Duration = Duration::from_secs(1);
/// Time limit of a request for the list of servers, which is sent after another call.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit of a read at a follower. The leader is asked then.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of "internal error" answers before the caller gets the error.
const INTERNAL_MAX: u32 = 3;
/// Maximum number of servers that are taken from a list.
const METAS_MAX: usize = 64;

/// Sends calls to the metadata service. A `Leader` finds the leader and follows a change of the leader. It
/// repeats a call until the call is answered or its time is over. All clones share the knowledge about the
/// service.
///
/// Every call of the metadata service may be repeated: reads, reports that have no second effect, and commands
/// with a command id. Only `Bootstrap` is not for the leader, because there is none yet.
///
/// When the asked server is unresponsive, the other servers are asked for the leader, and the call is repeated
/// there: see [`successor`](super::successor).
///
/// In a cluster that allows it, lookups and listings go to all voters in turn. The pages of a full backup are read from the server
/// that has its checkpoint, also when that server no longer leads.
#[derive(Clone)]
pub struct Leader<E: Env> {
    caller: Caller<E>,
    known: Arc<Lock<ServiceView>>,
    /// Held by the one call that searches for a new leader on behalf of all calls.
    searching: Arc<tokio::sync::Mutex<()>>,
}

impl<E: Env> fmt::Debug for Leader<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leader").field("known", &*self.known()).finish_non_exhaustive()
    }
}

impl<E: Env> Leader<E> {
    /// Starts with the addresses `metas` (`host:port`). No request is sent yet.
    pub fn new(caller: Caller<E>, metas: Vec<String>) -> Self {
        Self { caller, known: Arc::new(Lock::new(ServiceView::new(metas))), searching: Arc::default() }
    }

    /// A handle with the same connections and knowledge, whose calls name the access key for which a gateway makes them.
    #[must_use]
    pub fn acting_for(&self, access_key: &str) -> Self {
        let caller = self.caller.acting_for(access_key);
        Self { caller, known: self.known.clone(), searching: self.searching.clone() }
    }

    /// Sends `call` to the leader and waits for its reply, at most for `timeout`.
    ///
    /// If the future is dropped, the call may or may not have been carried out.
    ///
    /// # Errors
    ///
    /// The refusal of the leader; or, when the time is over, the error of the last attempt.
    pub async fn call(&self, call: Call, timeout: Duration) -> Result<Reply, CallError> {
        // This future holds several requests and replies. Unboxed, it would be part of the future of every caller, and their
        // copies overflow the stack in an unoptimised program.
        Box::pin(self.call_until_answered(call, timeout, &mut Attempts::default())).await
    }

    /// Like [`ask`](Self::ask), for a command. Also returns whether its outcome is in doubt: after some refusals, an earlier
    /// attempt that got no answer may still be carried out.
    pub async fn ask_change<R: Request>(
        &self,
        request: R,
        timeout: Duration,
    ) -> (Result<R::Reply, CallError>, bool) {
        let mut attempts = Attempts::default();
        let answer = Box::pin(self.call_until_answered(request.into_call(), timeout, &mut attempts)).await;
        let error = match answer {
            Ok(reply) => return (reply.of::<R>().map(|(reply, _)| reply), false),
            Err(error) => error,
        };
        let is_in_doubt = match error.code() {
            // Each other attempt gets this refusal, too.
            Some(ErrorCode::PreconditionFailed | ErrorCode::StaleEpoch | ErrorCode::CommandExpired) => false,
            _ => attempts.unanswered || matches!(error.remedy(), Remedy::Retry | Remedy::FindLeader),
        };
        (Err(error), is_in_doubt)
    }

    async fn call_until_answered(
        &self,
        call: Call,
        timeout: Duration,
        attempts: &mut Attempts,
    ) -> Result<Reply, CallError> {
        let clock = self.caller.env().clock();
        let deadline = clock.now().after(timeout);
        if let Some(answer) = self.ask_follower(&call, timeout).await {
            return answer;
        }
        let holder = self.known().checkpoints.holder(&call);
        if let Some(address) = holder {
            return self.call_only(address, call, timeout).await;
        }
        let mut last: Option<(String, CallError)> = None;
        let mut renewals = self.caller.env().net().renewals();
        loop {
            let left = deadline.since(clock.now());
            if left.is_zero() {
                return Err(match last {
                    // The last attempt had only a part of the time.
                    Some((_, CallError::TimedOut { address, call, .. })) => {
                        CallError::TimedOut { address, call, after: timeout }
                    }
                    Some((server, error)) if attempts.unanswered => as_unavailable(&server, error),
                    Some((_, error)) => error,
                    None => self.timed_out(&call, timeout),
                });
            }
            let Some(address) = self.known().choose() else {
                return Err(
                    Failure::new(ErrorCode::InvalidRequest, "no metadata server is configured").into()
                );
            };
            let target = Target { address: address.clone(), expect: Expect::Role(Role::Meta) };
            let limit = left.min(attempts.limit());
            let servers = self.known().metas.len();
            let next = match self.ask_once(&target, call.clone(), limit).await {
                Ok(reply) => {
                    self.heard(&address, &reply);
                    self.keep_members_fresh(&target, reply.members_version, deadline).await;
                    return Ok(reply);
                }
                Err(AttemptError::Failed(error)) => {
                    let error = match self.caller.local().cluster() {
                        Some(_) => as_unavailable(&address, error),
                        None => error,
                    };
                    // An attempt with less than `ATTEMPT_MIN` had only the time that the earlier attempts left.
                    // The errors of the earlier attempts say more.
                    let is_rest = limit < ATTEMPT_MIN && matches!(error, CallError::TimedOut { .. });
                    let next = attempts.after(&address, &error, servers);
                    if next == Next::GiveUp && self.has_new_certificate(&error, &mut renewals).await {
                        attempts.refusals.clear();
                        continue;
                    }
                    if next == Next::GiveUp {
                        self.check_time(&target, &error, deadline).await;
                        return Err(attempts.final_error(&call, error));
                    }
                    debug!(%error, call = calls::rule(&call).name, "metadata call repeated");
                    last = last.filter(|_| is_rest).or(Some((address.clone(), error)));
                    next
                }
                Err(AttemptError::Silent { successor }) => {
                    debug!(silent = address, successor, "metadata call repeated at another server");
                    attempts.after_silence(successor)
                }
            };
            match next {
                Next::Follow(leader) => self.follow(&address, leader),
                Next::Elsewhere => self.known().leave(&address),
                Next::Again | Next::GiveUp => {}
            }
            if let Some(before) = attempts.pause(servers) {
                let pause = BACK_OFF.jittered(before, self.caller.env().rng());
                clock.sleep(pause.min(deadline.since(clock.now()))).await;
            }
        }
    }

    /// Whether the error refuses a certificate that has been replaced since `renewals` were counted. An operator puts the new files
    /// in place before the old certificate is revoked, so a refusal is the moment to look for them.
    async fn has_new_certificate(&self, error: &CallError, renewals: &mut u64) -> bool {
        let is_untrusted = matches!(error, CallError::Net { error: NetError::Untrusted { .. }, .. });
        if !is_untrusted && error.code() != Some(ErrorCode::Forbidden) {
            return false;
        }
        let net = self.caller.env().net();
        net.look_for_certificate().await;
        std::mem::replace(renewals, net.renewals()) != *renewals
    }

    /// Sends `request` to the leader, as [`call`](Self::call) does, and waits for its reply.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub async fn ask<R: Request>(&self, request: R, timeout: Duration) -> Result<R::Reply, CallError> {
        Ok(self.call(request.into_call(), timeout).await?.of::<R>()?.0)
    }

    /// Asks the follower whose turn it is, if the cluster allows that for this call. `None` when the leader has to answer.
    async fn ask_follower(&self, call: &Call, timeout: Duration) -> Option<Result<Reply, CallError>> {
        if !calls::is_follower_read(call) {
            return None;
        }
        let clock = self.caller.env().clock();
        let address = {
            let known = &mut *self.known();
            known.followers.next(known.leader.as_deref()?, clock.now())?
        };
        let target = Target { address, expect: Expect::Role(Role::Meta) };
        let limit = FOLLOWER_TIMEOUT.min(timeout / 4);
        match self.caller.call(&target, call.clone(), Vec::new(), limit).await {
            Ok(reply) => Some(Ok(reply)),
            Err(CallError::Failed(failure)) if failure.code == ErrorCode::NoSuchObject => {
                Some(Err(failure.into()))
            }
            Err(error) => {
                debug!(%error, "a follower has not answered a read");
                self.known().followers.avoid(&target.address, clock.now());
                None
            }
        }
    }

    /// Repeats a call that only the server at `address` can answer.
    async fn call_only(&self, address: String, call: Call, timeout: Duration) -> Result<Reply, CallError> {
        let clock = self.caller.env().clock();
        let deadline = clock.now().after(timeout);
        let target = Target { address, expect: Expect::Role(Role::Meta) };
        let mut attempts = Attempts::default();
        loop {
            let limit = attempts.limit().min(deadline.since(clock.now()));
            let error = match self.caller.call(&target, call.clone(), Vec::new(), limit).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            let next = attempts.after(&target.address, &error, 1);
            let pause = BACK_OFF.jittered(attempts.pause(1).unwrap_or(0), self.caller.env().rng());
            if next == Next::GiveUp || pause >= deadline.since(clock.now()) {
                return Err(match error {
                    // The last attempt had only a part of the time.
                    CallError::TimedOut { address, call, .. } => {
                        CallError::TimedOut { address, call, after: timeout }
                    }
                    error => error,
                });
            }
            clock.sleep(pause).await;
        }
    }

    /// Asks one server, until it answers or a better server is known.
    async fn ask_once(&self, target: &Target, call: Call, limit: Duration) -> Result<Reply, AttemptError> {
        // Any server knows the list of servers.
        let (anybody, after) = (matches!(call, Call::ClusterInfo(_)), search_after(&call));
        tokio::select! {
            biased;
            result = self.caller.call(target, call, Vec::new(), limit) => result.map_err(AttemptError::Failed),
            successor = self.successor(&target.address, anybody, after) => Err(AttemptError::Silent { successor }),
        }
    }

    /// The cluster time that was last received, plus the time that has passed on this host since then. Before
    /// the first answer, this is the wall clock of this host.
    pub fn cluster_now(&self) -> Timestamp {
        let clock = self.caller.env().clock();
        match self.known().heard {
            Some((time, at)) => {
                let passed = u64::try_from(clock.now().since(at).as_millis()).unwrap_or(u64::MAX);
                Timestamp::from_millis(time.as_millis().saturating_add(passed))
            }
            None => clock.wall(),
        }
    }

    /// The caller, for requests to other servers than the leader.
    pub fn caller(&self) -> &Caller<E> {
        &self.caller
    }

    /// The addresses that are currently known.
    pub fn metas(&self) -> Vec<String> {
        self.known().metas.clone()
    }

    pub(super) fn known_leader(&self) -> Option<String> {
        self.known().leader.clone()
    }

    /// The lock that a call holds while it searches for a new leader.
    pub(super) fn searching(&self) -> &tokio::sync::Mutex<()> {
        &self.searching
    }

    /// Calls go to `leader` from now on, and no longer to the server at `address`.
    pub(super) fn follow(&self, address: &str, leader: String) {
        self.known().follow(address, leader);
    }

    fn known(&self) -> LockGuard<'_, ServiceView> {
        self.known.lock()
    }

    fn timed_out(&self, call: &Call, after: Duration) -> CallError {
        let address = self.known().choose().unwrap_or_default();
        CallError::TimedOut { address, call: calls::rule(call).name, after }
    }

    fn heard(&self, address: &str, reply: &Reply) {
        let now = self.caller.env().clock().now();
        let mut known = self.known();
        match &reply.result {
            response::Result::ClusterInfo(info) => {
                self.caller.local().trust().learn(info);
                known.learn_members(info, now);
                known.members_version = reply.members_version;
                // Any server answers this call, and the cluster time of that server may lag behind.
                if known.heard.is_none() {
                    known.learn_time(reply.cluster_time_ms, now);
                }
            }
            result => {
                known.checkpoints.learn(result, address);
                known.confirm(address);
                known.learn_time(reply.cluster_time_ms, now);
            }
        }
    }

    /// Learns cluster time anew from a leader that may have refused a command for the time in its id. A refusal does not tell the
    /// time, so after a jump of the clocks, a client that sends only commands would be refused for ever.
    async fn check_time(&self, leader: &Target, error: &CallError, deadline: Monotonic) {
        let CallError::Failed(Failure {
            code: ErrorCode::InvalidRequest | ErrorCode::CommandExpired, ..
        }) = error
        else {
            return;
        };
        let clock = self.caller.env().clock();
        let (call, limit) = (Call::ClusterInfo(wire::ClusterInfo {}), deadline.since(clock.now()));
        match self.caller.call(leader, call, Vec::new(), limit.min(MEMBERS_TIMEOUT)).await {
            Ok(reply) => self.known().learn_time(reply.cluster_time_ms, clock.now()),
            Err(error) => debug!(%error, "cluster time not refreshed"),
        }
    }

    /// Asks for the list of servers when the known list is old. A failure has no consequence.
    async fn keep_members_fresh(&self, target: &Target, version: u64, deadline: Monotonic) {
        let now = self.caller.env().clock().now();
        let limit = MEMBERS_TIMEOUT.min(deadline.since(now));
        if limit.is_zero() || !self.known().take_turn_to_refresh(version, now) {
            return;
        }
        let call = Call::ClusterInfo(wire::ClusterInfo {});
        match self.caller.call(target, call, Vec::new(), limit).await {
            Ok(reply) => self.heard(&target.address, &reply),
            Err(error) => debug!(%error, "list of metadata servers not refreshed"),
        }
    }
}

/// The knowledge about the metadata service.
#[derive(Debug)]
struct ServiceView {
    /// The configured addresses. They are never forgotten, since the list that servers give may be out of date.
    configured: Vec<String>,
    metas: Vec<String>,
    /// Index in `metas` of the server to ask while no leader is known.
    turn: usize,
    leader: Option<String>,
    /// The cluster time that was last received, and the time of its arrival.
    heard: Option<(Timestamp, Monotonic)>,
    members_at: Option<Monotonic>,
    members_version: u64,
    followers: Followers,
    checkpoints: Checkpoints,
}

impl ServiceView {
    fn new(metas: Vec<String>) -> Self {
        Self {
            configured: metas.clone(),
            metas,
            turn: 0,
            leader: None,
            heard: None,
            members_at: None,
            members_version: 0,
            followers: Followers::default(),
            checkpoints: Checkpoints::default(),
        }
    }

    fn choose(&self) -> Option<String> {
        self.leader.clone().or_else(|| self.metas.get(self.turn % self.metas.len().max(1)).cloned())
    }

    /// The server at `address` currently does not help. Several callers may notice that at once. Together they
    /// move on by one server. A hint that led nowhere does not move the turn, so no server is skipped for ever.
    fn leave(&mut self, address: &str) {
        if self.leader.as_deref() == Some(address) {
            self.leader = None;
        }
        if self.leader.is_none() && self.choose().as_deref() == Some(address) {
            self.turn = (self.turn + 1) % self.metas.len();
        }
    }

    /// The server at `address` has answered as the leader. If it fails, the server after it is asked next.
    fn confirm(&mut self, address: &str) {
        self.leader = Some(address.to_owned());
        self.turn = self.metas.iter().position(|meta| meta == address).unwrap_or(self.turn);
    }

    /// The server at `address` names `leader` as the leader.
    fn follow(&mut self, address: &str, leader: String) {
        self.leave(address);
        if leader != address {
            self.leader = Some(leader);
        }
    }

    fn learn_time(&mut self, cluster_time_ms: u64, now: Monotonic) {
        if cluster_time_ms > 0 {
            self.heard = Some((Timestamp::from_millis(cluster_time_ms), now));
        }
    }

    fn learn_members(&mut self, info: &wire::ClusterInfoReply, now: Monotonic) {
        self.members_at = Some(now);
        self.followers.learn(info);
        let named = info.members.iter().filter(|member| !member.address.is_empty());
        let mut addresses: Vec<String> = named.clone().map(|m| m.address.clone()).take(METAS_MAX).collect();
        if !addresses.is_empty() {
            let missing = self.configured.iter().filter(|configured| !addresses.contains(configured));
            let missing: Vec<String> = missing.cloned().collect();
            addresses.extend(missing);
            self.metas = addresses;
        }
        if let Some(leader) = named.clone().find(|member| info.leader_id != 0 && member.id == info.leader_id)
        {
            self.leader = Some(leader.address.clone());
        }
    }

    /// Returns true to one caller each time that the list is old, or that the leader has another list.
    fn take_turn_to_refresh(&mut self, version: u64, now: Monotonic) -> bool {
        let limit = if version == self.members_version { MEMBERS_FRESH } else { MEMBERS_PAUSE };
        let old = self.members_at.is_none_or(|at| now.since(at) > limit);
        if old {
            self.members_at = Some(now);
        }
        old
    }
}

/// A server that belongs to no cluster does not know whether another server has carried out a call. Its refusal counts
/// as unavailability when there is a cluster, or when another server may have carried out the call.
fn as_unavailable(address: &str, error: CallError) -> CallError {
    match error {
        CallError::Failed(Failure { code: ErrorCode::NotBootstrapped, message, .. }) => {
            Failure::new(ErrorCode::Unavailable, format!("{address}: {message}")).into()
        }
        other => other,
    }
}

/// An attempt ended without a reply.
enum AttemptError {
    /// The attempt failed.
    Failed(CallError),
    /// The server was unresponsive, and `successor` is a better server to ask.
    Silent { successor: String },
}

/// The next step after a failed attempt.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    GiveUp,
    Follow(String),
    Elsewhere,
    Again,
}

/// The results of the attempts of one call.
#[derive(Debug, Default)]
struct Attempts {
    since_pause: usize,
    pauses: u32,
    timeouts: u32,
    internal: u32,
    /// The servers that refused this process or know no cluster, since any other error.
    refusals: BTreeSet<String>,
    /// A server may have carried out the call, and has not answered it.
    unanswered: bool,
}

impl Attempts {
    /// The time limit of the next attempt.
    fn limit(&self) -> Duration {
        ATTEMPT.pause(self.timeouts)
    }

    fn after(&mut self, address: &str, error: &CallError, servers: usize) -> Next {
        self.since_pause += 1;
        let refused = match error {
            CallError::Failed(failure) => matches!(
                failure.code,
                ErrorCode::WrongCluster | ErrorCode::VersionMismatch | ErrorCode::NotBootstrapped
            ),
            CallError::Net { error, .. } => matches!(error, NetError::Untrusted { .. }),
            CallError::TimedOut { .. } => false,
        };
        if refused {
            self.refusals.insert(address.to_owned());
        } else {
            self.refusals.clear();
        }
        match error {
            _ if refused && !self.unanswered && self.refusals.len() >= servers => Next::GiveUp,
            _ if refused => Next::Elsewhere,
            CallError::Net { error, .. } => {
                self.unanswered |= !matches!(error, NetError::Unreachable { .. });
                Next::Elsewhere
            }
            CallError::TimedOut { .. } => {
                self.unanswered = true;
                self.timeouts += 1;
                Next::Elsewhere
            }
            CallError::Failed(failure) => self.after_failure(failure),
        }
    }

    /// The cluster does not remember refusals for lack of room, or because of a freeze or a lock. An unanswered attempt may still
    /// arrive when the reason has passed, so such a refusal does not prove that the object stays as it is.
    fn final_error(&self, call: &Call, error: CallError) -> CallError {
        let may_arrive = self.unanswered && matches!(call, Call::CommitObject(_) | Call::DeleteObject(_));
        match error.code() {
            Some(ErrorCode::ClusterFull | ErrorCode::QuotaExceeded | ErrorCode::Locked) if may_arrive => {
                let text = format!("one attempt was not answered, and the next was refused: {error}");
                Failure::new(ErrorCode::Unavailable, text).into()
            }
            _ => error,
        }
    }

    /// The asked server was unresponsive, and `successor` is a better server to ask.
    fn after_silence(&mut self, successor: String) -> Next {
        self.since_pause += 1;
        self.unanswered = true;
        Next::Follow(successor)
    }

    fn after_failure(&mut self, failure: &Failure) -> Next {
        match (failure.code, &failure.detail) {
            (ErrorCode::NotLeader, Detail::Leader { address, .. }) if !address.is_empty() => {
                Next::Follow(address.clone())
            }
            (ErrorCode::NotLeader | ErrorCode::Unavailable | ErrorCode::DeadlineExceeded, _) => {
                Next::Elsewhere
            }
            (ErrorCode::Overloaded, _) => Next::Again,
            (ErrorCode::Internal, _) if self.internal < INTERNAL_MAX => {
                self.internal += 1;
                Next::Again
            }
            _ => Next::GiveUp,
        }
    }

    /// Returns the number of earlier pauses when a pause is due. A pause is due when every server has had its
    /// turn.
    fn pause(&mut self, servers: usize) -> Option<u32> {
        if self.since_pause < servers.max(2) {
            return None;
        }
        self.since_pause = 0;
        self.pauses += 1;
        Some(self.pauses - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(code: ErrorCode) -> CallError {
        Failure::new(code, "x").into()
    }

    fn known() -> ServiceView {
        ServiceView::new(vec!["a:1".into(), "b:1".into(), "c:1".into()])
    }

    /// Without a leader, the servers are asked in turn. Several callers that leave the same server move on by
    /// one server.
    #[test]
    fn servers_take_turns() {
        let mut known = known();
        assert_eq!(known.choose().as_deref(), Some("a:1"));
        known.leave("a:1");
        known.leave("a:1");
        assert_eq!(known.choose().as_deref(), Some("b:1"));
        known.leave("b:1");
        known.leave("c:1");
        assert_eq!(known.choose().as_deref(), Some("a:1"));
        assert_eq!(ServiceView::new(Vec::new()).choose(), None);
    }

    /// A hint is followed, and dropped when the named server does not help. A server that names itself is not
    /// believed.
    #[test]
    fn hints_are_followed() {
        let mut known = known();
        known.follow("a:1", "z:1".into());
        assert_eq!(known.choose().as_deref(), Some("z:1"));
        known.leave("a:1");
        assert_eq!(known.choose().as_deref(), Some("z:1"), "a late loser must not undo the hint");
        known.leave("z:1");
        assert_eq!(known.choose().as_deref(), Some("b:1"));
        known.follow("b:1", "b:1".into());
        assert_eq!(known.choose().as_deref(), Some("c:1"));
    }

    /// After a wrong hint, the turns go on where they were. After a real leader, they go on behind that leader.
    #[test]
    fn hints_skip_no_server() {
        let mut known = known();
        known.leave("a:1");
        known.follow("b:1", "a:1".into());
        known.leave("a:1");
        assert_eq!(known.choose().as_deref(), Some("c:1"));
        known.confirm("a:1");
        known.leave("a:1");
        assert_eq!(known.choose().as_deref(), Some("b:1"));
    }

    /// The servers of a list come before the configured ones, and the list names the leader. An empty list
    /// changes nothing.
    #[test]
    fn members_are_learned() {
        let mut known = known();
        known.learn_members(&wire::ClusterInfoReply::default(), Monotonic::default());
        assert_eq!(known.metas.len(), 3);
        let member = |id, address: &str| wire::Member { id, address: address.into(), voter: true };
        let info = wire::ClusterInfoReply {
            leader_id: 2,
            members: vec![member(1, "x:1"), member(2, "y:1"), member(3, "")],
            ..Default::default()
        };
        known.learn_members(&info, Monotonic::default());
        assert_eq!(known.metas, ["x:1", "y:1", "a:1", "b:1", "c:1"]);
        known.learn_members(&info, Monotonic::default());
        assert_eq!(known.metas.len(), 5, "none is there twice");
        assert_eq!(known.choose().as_deref(), Some("y:1"));
        assert!(!known.take_turn_to_refresh(0, Monotonic::new(MEMBERS_FRESH)));
        let later = Monotonic::new(MEMBERS_FRESH * 2);
        assert!(known.take_turn_to_refresh(0, later) && !known.take_turn_to_refresh(0, later));
        assert!(!known.take_turn_to_refresh(7, later.after(MEMBERS_PAUSE)));
        assert!(known.take_turn_to_refresh(7, later.after(MEMBERS_PAUSE * 2)), "the leader has a newer list");
    }

    /// Errors that the caller must correct are returned at once. After temporary errors, the call is repeated.
    #[test]
    fn only_what_may_help_is_repeated() {
        for (code, next) in [
            (ErrorCode::PreconditionFailed, Next::GiveUp),
            (ErrorCode::NoSuchBucket, Next::GiveUp),
            (ErrorCode::StaleEpoch, Next::GiveUp),
            (ErrorCode::CommandExpired, Next::GiveUp),
            (ErrorCode::NoLegalPlace, Next::GiveUp),
            (ErrorCode::NotLeader, Next::Elsewhere),
            (ErrorCode::Unavailable, Next::Elsewhere),
            (ErrorCode::Overloaded, Next::Again),
            (ErrorCode::Internal, Next::Again),
        ] {
            assert_eq!(Attempts::default().after("a:1", &failed(code), 3), next, "{}", code.name());
        }
    }

    #[test]
    fn a_passing_refusal_proves_nothing_about_an_unanswered_attempt() {
        let commit = wire::CommitObject::default().into_call();
        let codes = [ErrorCode::ClusterFull, ErrorCode::Locked, ErrorCode::PreconditionFailed];
        let last = |attempts: &Attempts| {
            codes.map(|code| attempts.final_error(&commit, failed(code)).code().unwrap())
        };
        let mut attempts = Attempts::default();
        assert_eq!(last(&attempts), codes);
        attempts.after_silence("a:1".into());
        assert_eq!(
            last(&attempts),
            [ErrorCode::Unavailable, ErrorCode::Unavailable, ErrorCode::PreconditionFailed]
        );
    }

    /// Servers that refuse end a call when all of them do, however often one is asked, and only if no other server
    /// may have carried out the call. An internal error ends it when it persists.
    #[test]
    fn refusals_end_when_all_agree() {
        let refused = failed(ErrorCode::NotBootstrapped);
        let mut attempts = Attempts::default();
        assert_eq!(attempts.after("a:1", &refused, 2), Next::Elsewhere);
        assert_eq!(attempts.after("b:1", &failed(ErrorCode::Unavailable), 2), Next::Elsewhere);
        assert_eq!(attempts.after("a:1", &refused, 2), Next::Elsewhere);
        assert_eq!(attempts.after("a:1", &refused, 2), Next::Elsewhere);
        assert_eq!(attempts.after("b:1", &refused, 2), Next::GiveUp);
        let mut attempts = Attempts::default();
        attempts.after_silence("a:1".into());
        assert_eq!(attempts.after("a:1", &refused, 1), Next::Elsewhere, "the silent server may have done it");
        let mut attempts = Attempts::default();
        let tries =
            (0..10).take_while(|_| attempts.after("a:1", &failed(ErrorCode::Internal), 3) == Next::Again);
        assert_eq!(tries.count(), 3);
    }

    /// There is one pause in each round, and the pauses are counted.
    #[test]
    fn pauses_come_once_a_round() {
        let mut attempts = Attempts::default();
        for round in 0..20 {
            for _ in 0..2 {
                attempts.after("a:1", &failed(ErrorCode::Unavailable), 3);
                assert_eq!(attempts.pause(3), None);
            }
            attempts.after("a:1", &failed(ErrorCode::Unavailable), 3);
            assert_eq!(attempts.pause(3), Some(round));
        }
    }

    /// After a server did not answer in time, the next attempt has a longer limit.
    #[test]
    fn silence_is_waited_for_longer() {
        let mut attempts = Attempts::default();
        let silent = CallError::TimedOut { address: "a".into(), call: "x", after: ATTEMPT_MIN };
        assert_eq!(attempts.limit(), ATTEMPT_MIN);
        assert_eq!(attempts.after("a:1", &silent, 3), Next::Elsewhere);
        assert_eq!(attempts.limit(), ATTEMPT_MIN * 2);
    }
}
