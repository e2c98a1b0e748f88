//! The membership of the node in its cluster: the identity under which it is registered, and the node map that it has received.
//!
//! [`agent`] registers the node and sends heartbeats. [`map`] is the part of the cluster map that concerns the node.
//! [`quorum`] asks all metadata servers before shards are dropped.

pub(crate) mod agent;
pub(crate) mod map;
pub(crate) mod quorum;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::rpc::{Caller, Leader, Local};
use env::{Clock, Env, Lock, Monotonic};
use proto::grant::GrantKey;
use proto::{ClusterId, Failure, GroupId, Incarnation, Level, NodeId, Request, wire};
use tokio::sync::{Notify, SetOnce};

use crate::coalesce::Coalesced;
use crate::failure::to_failure;
use crate::options::Options;
use map::{NodeMap, Placement};

/// How long the node waits for an answer of the metadata service.
pub(crate) const META_TIMEOUT: Duration = Duration::from_secs(5);
/// Least time between two refreshes of the node map, for all callers together.
const REFRESH_PAUSE: Duration = Duration::from_millis(50);

/// The identity of the node in its cluster, and the part of the cluster map that the node has received.
pub(crate) struct Membership<E: Env> {
    env: E,
    node: NodeId,
    /// `host:port` under which peers reach this node.
    pub(crate) advertised: String,
    pub(crate) local: Local,
    pub(crate) leader: Leader<E>,
    /// Set once the node has learned its cluster.
    pub(crate) cluster: SetOnce<ClusterId>,
    /// Set once a heartbeat has told this process the level of the cluster.
    knows_level: SetOnce<()>,
    /// Notified when a heartbeat was answered.
    pub(crate) heard: Notify,
    /// Notified when the metadata service has a newer map.
    pub(crate) outdated: Notify,
    /// The key of grants, once the cluster has one, and whether it requires them of all clients.
    pub(crate) grant_key: Lock<Option<(Arc<GrantKey>, bool)>>,
    /// The power that the machine draws, for heartbeats.
    pub(crate) power: Lock<Option<wire::Power>>,
    /// The metadata servers of the configuration.
    configured: Vec<String>,
    /// The most extents whose drop the servers confirm at once.
    confirmed_extents_max: usize,
    voters: tokio::sync::Mutex<quorum::KnownVoters>,
    /// Held by the one task that waits for the servers which answer after a majority.
    late_calls: Arc<tokio::sync::Mutex<()>>,
    map: Lock<Arc<NodeMap>>,
    refresh: Coalesced,
    refreshed: Lock<Option<Monotonic>>,
    incarnation: AtomicU64,
    registered: AtomicBool,
    catch_up_ms: AtomicU64,
}

impl<E: Env> Membership<E> {
    pub(crate) fn new(env: E, options: &Options, advertised: String) -> Self {
        let local = Local::knowing(options.knows);
        local.site().set_own(options.site.clone());
        Self {
            leader: Leader::new(Caller::new(env.clone(), local.clone()), options.metas.clone()),
            node: options.id,
            cluster: SetOnce::new(),
            knows_level: SetOnce::new(),
            heard: Notify::new(),
            outdated: Notify::new(),
            grant_key: Lock::default(),
            power: Lock::default(),
            configured: options.metas.clone(),
            confirmed_extents_max: options.limits.pages.confirmed_extents,
            late_calls: Arc::default(),
            voters: tokio::sync::Mutex::default(),
            map: Lock::default(),
            refresh: Coalesced::default(),
            refreshed: Lock::default(),
            incarnation: AtomicU64::new(env.clock().wall().as_millis()),
            registered: AtomicBool::new(false),
            catch_up_ms: AtomicU64::new(1_000),
            env,
            advertised,
            local,
        }
    }

    /// Takes over the level of the cluster.
    pub(crate) fn set_level(&self, level: Level) {
        self.local.require(level);
        // Only the first heartbeat finds the cell empty.
        let _ = self.knows_level.set(());
    }

    /// Takes over whether grants are required.
    pub(crate) fn set_grant_rules(&self, rules: Option<wire::GrantRules>) {
        *self.grant_key.lock() = rules.map(|rules| (Arc::new(GrantKey::new(&rules.key)), rules.is_required));
    }

    /// The newest node map that was received.
    pub(crate) fn map(&self) -> Arc<NodeMap> {
        self.map.lock().clone()
    }

    /// The placement of the group in the newest node map.
    pub(crate) fn placement(&self, group: GroupId) -> Option<Placement> {
        self.map().groups.get(&group).map(|placement| Placement::clone(placement))
    }

    /// Fetches the node map. Returns when the node has a map that is no older than this call.
    ///
    /// # Errors
    ///
    /// When the metadata service does not answer.
    pub(crate) async fn refresh_map(&self) -> Result<(), Failure> {
        self.refresh.run(|| self.fetch_map()).await
    }

    async fn fetch_map(&self) -> Result<(), Failure> {
        // Peers can cause a refresh. The pause bounds how often they can.
        let before = *self.refreshed.lock();
        if let Some(before) = before {
            self.env.clock().sleep_until(before.after(REFRESH_PAUSE)).await;
        }
        *self.refreshed.lock() = Some(self.env.clock().now());
        let mut map = NodeMap::clone(&self.map());
        let (known_version, known_source) = (map.version, map.source);
        let mut next = Some(GroupId(0));
        while let Some(after) = next {
            let get = wire::GetNodeMap { node: self.node.0, after: after.0, known_version, known_source };
            next = map.add_page(after, self.ask(get).await?)?;
        }
        map.index(self.node);
        let mut known = self.map.lock();
        if map.version >= known.version {
            *known = Arc::new(map);
        }
        Ok(())
    }

    /// Asks the leader of the metadata service.
    ///
    /// # Errors
    ///
    /// The refusal of the leader, or `Unavailable` when the leader cannot be reached.
    pub(crate) async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, Failure> {
        self.leader.ask(request, META_TIMEOUT).await.map_err(to_failure)
    }

    /// Distinguishes this process from earlier ones with the same node id. The incarnation is the wall clock at the
    /// start, or cluster time if that is later. It is raised when the metadata service has seen a later one. So the
    /// node does not need to keep it on a disk.
    pub(crate) fn incarnation(&self) -> Incarnation {
        Incarnation(self.incarnation.load(Ordering::SeqCst))
    }

    /// Raises the incarnation past that of an earlier process whose clock was ahead. Each call doubles the step. A
    /// process that was registered once never does this, because the later incarnation may belong to a process that
    /// runs beside it. Metadata servers that know whether such a process runs name the incarnation to pass.
    pub(crate) fn pass_predecessor(&self) {
        if !self.registered.load(Ordering::SeqCst) {
            let step_ms = self.catch_up_ms.load(Ordering::SeqCst);
            self.catch_up_ms.store(step_ms.saturating_mul(2), Ordering::SeqCst);
            self.raise_incarnation(self.incarnation().0.saturating_add(step_ms));
        }
    }

    /// Records that the metadata service has registered this process.
    pub(crate) fn set_registered(&self) {
        self.registered.store(true, Ordering::SeqCst);
    }

    /// Raises the incarnation to at least `least_ms`.
    pub(crate) fn raise_incarnation(&self, least_ms: u64) {
        self.incarnation.fetch_max(least_ms, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use simhost::{World, WorldOptions};

    use super::*;

    /// A process passes its predecessor in growing steps, but no daemon that has replaced it.
    #[test]
    fn only_new_processes_raise_their_incarnation() {
        let world = World::new(WorldOptions::new(1));
        let env = world.add_host("node", "node/1".parse().unwrap()).boot();
        let label = || "a".parse().unwrap();
        let options = Options::new(NodeId(1), label(), label(), "a:1", vec!["b:1".into()], Vec::new());
        let membership = Membership::new(env, &options, "a:1".into());
        let first = membership.incarnation().0;
        let pass = || {
            membership.pass_predecessor();
            membership.incarnation().0 - first
        };
        assert_eq!([pass(), pass()], [1000, 3000]);
        membership.set_registered();
        assert_eq!(pass(), 3000);
    }

    /// A process that has stored no voters decides on no drop before it knows the level of the cluster.
    #[test]
    fn drops_wait_for_the_level() {
        for (level, needs_quorum) in [(Level::FIRST, false), (Level::PROTECTION, true)] {
            let world = World::new(WorldOptions::new(1));
            let env = world.add_host("node", "node/1".parse().unwrap()).boot();
            let label = || "a".parse().unwrap();
            let options = Options::new(NodeId(1), label(), label(), "a:1", vec!["b:1".into()], Vec::new());
            let membership = Membership::new(env, &options, "a:1".into());
            let heartbeat = async {
                world.sleep(Duration::from_secs(1)).await;
                membership.set_level(level);
            };
            let story = async {
                let (answer, ()) = futures_util::future::join(membership.needs_quorum(), heartbeat).await;
                assert_eq!(answer, needs_quorum, "level {level}");
            };
            assert!(world.run(Duration::from_secs(10), story).is_ok());
        }
    }
}
