//! The greeting, which both sides of a connection exchange first.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use proto::level::SOFTWARE;
use proto::{ClusterId, ErrorCode, Failure, InvalidInput, Level, Role, wire};

use super::{Requests, Tally, Trust};
use crate::fair::LoadMeter;
use crate::site::SiteMeter;
use crate::traffic::TrafficMeter;

/// The facts about this process that each greeting contains, and its knowledge of peers. All clones refer to the same process.
#[derive(Clone, Debug)]
pub struct Local {
    cluster: Arc<OnceLock<ClusterId>>,
    /// The newest level that this process knows.
    knows: Level,
    /// Daemons that do not know this level are refused.
    required: Arc<AtomicU32>,
    trust: Arc<Trust>,
    tally: Arc<Tally>,
    requests: Arc<Requests>,
    load: Arc<LoadMeter>,
    traffic: Arc<TrafficMeter>,
    site: Arc<SiteMeter>,
}

/// The software of a peer, as its greeting says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Software {
    /// Name and version, for operators.
    pub name: String,
    /// The newest level that the software knows.
    pub level: Level,
}

impl Default for Local {
    fn default() -> Self {
        Self::knowing(Level::NEWEST)
    }
}

impl Local {
    /// Creates the facts about a process that does not know its cluster yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates the facts about a process whose newest level is `knows`.
    pub fn knowing(knows: Level) -> Self {
        Self {
            cluster: Arc::default(),
            knows,
            required: Arc::new(AtomicU32::new(Level::FIRST.number())),
            trust: Arc::default(),
            tally: Arc::default(),
            requests: Arc::default(),
            load: Arc::default(),
            traffic: Arc::default(),
            site: Arc::default(),
        }
    }

    /// The certificates that this process refuses.
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// The calls that this process has counted for the audit.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The requests that this process has answered.
    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// The load of each tenant that this process has not reported yet.
    pub fn load(&self) -> &LoadMeter {
        &self.load
    }

    /// The traffic of each access key and certificate that the cluster has not counted yet.
    pub fn traffic(&self) -> &Arc<TrafficMeter> {
        &self.traffic
    }

    /// The site of this process, and its traffic with other sites.
    pub fn site(&self) -> &SiteMeter {
        &self.site
    }

    /// Records the cluster of this process. Only the first call sets it.
    ///
    /// # Errors
    ///
    /// [`ErrorCode::WrongCluster`] when the process belongs to another cluster.
    pub fn join(&self, cluster: ClusterId) -> Result<(), Failure> {
        let own = *self.cluster.get_or_init(|| cluster);
        if own == cluster { Ok(()) } else { Err(wrong_cluster(own, cluster)) }
    }

    /// The cluster, once known.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// The software of this process.
    pub fn software(&self) -> Software {
        Software { name: SOFTWARE.to_owned(), level: self.knows }
    }

    /// The newest level that this process knows.
    pub fn knows(&self) -> Level {
        self.knows
    }

    /// Records that the cluster has reached `level`. From now on, metadata servers and storage nodes that do
    /// not know this level are refused, also on existing connections. Clients are never refused for their
    /// level. A lower level than before changes nothing.
    pub fn require(&self, level: Level) {
        self.required.fetch_max(level.number(), Ordering::SeqCst);
    }

    /// The level that metadata servers and storage nodes have to know.
    pub fn required(&self) -> Level {
        Level::from_wire(self.required.load(Ordering::SeqCst))
    }

    /// The oldest level that a peer of this role has to know.
    fn least(&self, peer: Role) -> Level {
        match peer {
            Role::Meta | Role::Node => self.required(),
            Role::Tenant | Role::Operator => Level::FIRST,
        }
    }

    pub(super) fn hello(&self, to: Role) -> wire::Hello {
        wire::Hello {
            version_min: self.least(to).number(),
            version_max: self.knows.number(),
            software: SOFTWARE.to_owned(),
            cluster_id: self.cluster().map(ClusterId::to_wire).unwrap_or_default(),
        }
    }

    /// Checks whether both sides can work together. Returns the software of the peer.
    pub(super) fn check(&self, peer: &wire::Hello, role: Role) -> Result<Software, Failure> {
        if let (Some(own), Some(theirs)) = (self.cluster(), parse_cluster(peer)?)
            && own != theirs
        {
            return Err(wrong_cluster(own, theirs));
        }
        let software = Software { name: peer.software.clone(), level: Level::from_wire(peer.version_max) };
        self.accept(&software, role)?;
        if self.knows < Level::from_wire(peer.version_min) {
            return Err(Failure::new(
                ErrorCode::VersionMismatch,
                format!(
                    "the peer ({:?}) speaks to daemons from level {} on, this process ({SOFTWARE:?}) knows level {}: \
                     upgrade this one",
                    peer.software, peer.version_min, self.knows
                ),
            ));
        }
        Ok(software)
    }

    /// Checks whether the software of a peer knows the level that is currently required.
    pub(super) fn accept(&self, peer: &Software, role: Role) -> Result<(), Failure> {
        let least = self.least(role);
        if peer.level >= least {
            return Ok(());
        }
        let release = least.release().map(|release| format!(" to {release} or later")).unwrap_or_default();
        let sentence = format!(
            "the peer ({:?}) knows level {}, the cluster has reached level {least}: upgrade the peer{release}",
            peer.name, peer.level
        );
        Err(Failure::new(ErrorCode::VersionMismatch, sentence))
    }
}

pub(super) fn parse_cluster(peer: &wire::Hello) -> Result<Option<ClusterId>, InvalidInput> {
    if peer.cluster_id.is_empty() { Ok(None) } else { ClusterId::from_wire(&peer.cluster_id).map(Some) }
}

fn wrong_cluster(own: ClusterId, theirs: ClusterId) -> Failure {
    Failure::new(
        ErrorCode::WrongCluster,
        format!(
            "the peer belongs to cluster {theirs}, this process to {own}: check the addresses and the data directory"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(min: u32, max: u32, cluster: Option<ClusterId>) -> wire::Hello {
        let cluster_id = cluster.map(ClusterId::to_wire).unwrap_or_default();
        wire::Hello { version_min: min, version_max: max, cluster_id, ..Default::default() }
    }

    /// Peers whose levels overlap are accepted. Other peers, and peers of other clusters, are refused.
    #[test]
    fn greeting_is_checked() {
        let local = Local::new();
        let check = |hello: &wire::Hello| local.check(hello, Role::Meta).map(drop).map_err(|f| f.code);
        assert_eq!(check(&hello(1, 9, None)), Ok(()));
        assert_eq!(check(&hello(9, 9, None)), Err(ErrorCode::VersionMismatch));
        assert_eq!(check(&hello(1, 1, Some(ClusterId(5)))), Ok(()));
        assert_eq!(local.join(ClusterId(5)), Ok(()));
        assert_eq!(local.join(ClusterId(6)).map_err(|f| f.code), Err(ErrorCode::WrongCluster));
        assert_eq!(check(&hello(1, 1, Some(ClusterId(6)))), Err(ErrorCode::WrongCluster));
        let torn = wire::Hello { cluster_id: vec![1, 2].into(), ..hello(1, 1, None) };
        assert!(check(&torn).is_err());
    }

    /// Once the cluster has reached a level, daemons that do not know this level are refused, and learn the
    /// reason. Released clients are never refused.
    #[test]
    fn old_daemons_are_refused() {
        let local = Local::new();
        local.require(Level::REMOVAL);
        local.require(Level::FIRST);
        for (role, is_accepted) in
            [(Role::Meta, false), (Role::Node, false), (Role::Tenant, true), (Role::Operator, true)]
        {
            let checked = local.check(&hello(1, 1, None), role);
            assert_eq!(checked.is_ok(), is_accepted, "{role:?}: {checked:?}");
            // The first release checks only the minimum version.
            assert_eq!(local.hello(role).version_min <= 1, is_accepted, "{role:?}");
            assert!(local.check(&hello(1, 2, None), role).is_ok());
        }
        let refusal = local.check(&hello(1, 1, None), Role::Node).expect_err("refused");
        assert!(refusal.message.contains("0.2.0"), "{refusal}");
        // An old process knows that it is too old.
        let old = Local::knowing(Level::FIRST);
        assert!(old.check(&local.hello(Role::Meta), Role::Meta).is_err());
        assert!(old.check(&local.hello(Role::Operator), Role::Meta).is_ok());
    }
}
