//! The racks of the metadata servers, and whether a majority is left without some of them.

use std::collections::BTreeSet;

use placement::labels::{DEFAULT_SITE, look_alike};
use placement::{AdminState, ClusterMap, Node};
use proto::{ErrorCode, Failure, NodeId, wire};

/// A metadata server that lacks more entries than this needs a while before it can replace another one.
const ENTRIES_BEHIND_MAX: u64 = 1_000;

/// Gives the members their racks as SITE/RACK. A member that names no rack stands with the storage nodes of its host. A label
/// that no node has counts for the rack that it resembles.
pub fn with_racks(map: &ClusterMap, mut members: Vec<wire::MemberStatus>) -> Vec<wire::MemberStatus> {
    for member in &mut members {
        let racks_where = |holds: &dyn Fn(&Node) -> bool| {
            BTreeSet::from_iter(present_nodes(map).filter(|node| holds(node)).map(rack_of))
        };
        let mut racks = racks_where(&|node| match member.rack.as_str() {
            "" => member.is_on_host_of(&node.address),
            rack => node.rack.as_str() == rack || rack_of(node) == rack,
        });
        if racks.is_empty() && !member.rack.is_empty() {
            let label = member.rack.split_once('/').unwrap_or((DEFAULT_SITE, &member.rack));
            racks = racks_where(&|node| look_alike(label, (node.site.as_str(), node.rack.as_str())));
        }
        match racks.pop_first() {
            Some(rack) if racks.is_empty() => member.rack = rack,
            Some(_) => member.rack.clear(),
            None => {}
        }
    }
    members
}

fn present_nodes(map: &ClusterMap) -> impl Iterator<Item = &Node> {
    map.nodes().values().filter(|node| map.disks_of(node.id).any(|disk| disk.duty != AdminState::Retired))
}

fn rack_of(node: &Node) -> String {
    format!("{}/{}", node.site, node.rack)
}

/// The metadata servers, as the leader sees them.
#[derive(Clone, Debug, Default)]
pub struct Voters {
    /// The members, [with their racks](with_racks).
    pub members: Vec<wire::MemberStatus>,
    /// The end of the leader's log.
    pub last_index: u64,
    /// Members that have not answered for longer do not count.
    pub silence_max_ms: u64,
}

impl Voters {
    fn all(&self) -> impl Iterator<Item = (&wire::Member, &wire::MemberStatus)> {
        self.members.iter().filter_map(|status| Some((status.member.as_ref()?, status)))
    }

    /// The ids of the members for which a condition holds.
    pub fn ids(&self, holds: impl Fn(&wire::MemberStatus) -> bool) -> impl Iterator<Item = u64> {
        self.all().filter(move |(_, status)| holds(status)).map(|(member, _)| member.id)
    }

    /// The number of voters.
    pub(crate) fn count(&self) -> usize {
        self.all().filter(|(member, _)| member.voter).count()
    }

    /// The voters that answer and are up to date, with their ids.
    pub(crate) fn ready_voters(&self) -> impl Iterator<Item = (u64, &wire::MemberStatus)> {
        let ready = self.all().filter(|(member, status)| member.voter && self.is_ready(status));
        ready.map(|(member, status)| (member.id, status))
    }

    /// The members whose rack is not known.
    pub fn without_rack(&self) -> Vec<u64> {
        self.ids(|member| member.rack.is_empty()).collect()
    }

    /// The members that stand in the rack of one of these nodes.
    pub fn in_racks_of(&self, map: &ClusterMap, nodes: &BTreeSet<NodeId>) -> impl Iterator<Item = u64> {
        let racks = BTreeSet::from_iter(nodes.iter().filter_map(|node| map.nodes().get(node)).map(rack_of));
        self.ids(move |member| racks.contains(&member.rack))
    }

    /// The members that go away with the racks of these nodes. If these are all nodes of a site, that includes its members in racks
    /// without a node.
    pub fn beside(&self, map: &ClusterMap, nodes: &BTreeSet<NodeId>) -> BTreeSet<u64> {
        let (leaving, staying): (Vec<_>, Vec<_>) =
            present_nodes(map).partition(|node| nodes.contains(&node.id));
        let has_site = |nodes: &[&Node], site: &str| nodes.iter().any(|node| node.site.as_str() == site);
        let is_at_dark_site = |member: &wire::MemberStatus| {
            member.site().is_some_and(|site| has_site(&leaving, site) && !has_site(&staying, site))
        };
        self.in_racks_of(map, nodes).chain(self.ids(is_at_dark_site)).collect()
    }

    /// The sites that may fail now, in addition to the members `failed`, while a majority can continue at once.
    pub fn sites_tolerated(&self, failed: &[u64]) -> u32 {
        wire::MemberStatus::sites_tolerated(&self.members, |status| {
            self.is_ready(status) && status.member.as_ref().is_some_and(|member| !failed.contains(&member.id))
        })
    }

    /// The members on a host whose storage nodes are all among these.
    pub fn on_hosts_of(&self, map: &ClusterMap, nodes: &BTreeSet<NodeId>) -> impl Iterator<Item = u64> {
        self.ids(|member| {
            let mut beside = present_nodes(map).filter(|node| member.is_on_host_of(&node.address)).peekable();
            beside.peek().is_some() && beside.all(|node| nodes.contains(&node.id))
        })
    }

    /// Why these members may not stop now.
    ///
    /// # Errors
    ///
    /// `StaleNode` when there is no such server.
    pub fn obstacle_to_stop(&self, ids: &[u64]) -> Result<Option<String>, Failure> {
        if let Some(id) = ids.iter().find(|id| self.all().all(|(member, _)| member.id != **id)) {
            return Err(Failure::new(ErrorCode::StaleNode, format!("there is no metadata server {id}")));
        }
        let unsettled = self.all().find(|(member, _)| !member.voter).map(|(member, _)| {
            format!(
                "metadata server {} is joining or leaving: wait until `clusterctl meta ls` is settled",
                member.id
            )
        });
        Ok(unsettled.or_else(|| self.no_majority_without(ids)))
    }

    /// A voter that is unresponsive or far behind.
    pub fn absent(&self) -> Option<u64> {
        self.all()
            .find(|(member, status)| member.voter && !self.is_ready(status))
            .map(|(member, _)| member.id)
    }

    fn is_ready(&self, status: &wire::MemberStatus) -> bool {
        status.answered_ms_ago.is_some_and(|ago| ago <= self.silence_max_ms)
            && status.stalled_ms == 0
            && status.matched_index.saturating_add(ENTRIES_BEHIND_MAX) >= self.last_index
    }

    /// `None` if the other voters are a majority that can continue at once.
    pub fn no_majority_without(&self, ids: &[u64]) -> Option<String> {
        let voters = Vec::from_iter(self.all().filter(|(member, _)| member.voter));
        let (ready, away): (Vec<_>, Vec<_>) = voters
            .iter()
            .copied()
            .filter(|(member, _)| !ids.contains(&member.id))
            .partition(|(_, status)| self.is_ready(status));
        let mut text = format!(
            "{} of {} metadata servers would be left, which is no majority",
            ready.len(),
            voters.len()
        );
        if !away.is_empty() {
            text += "; unresponsive or far behind: ";
            text += &Vec::from_iter(away.iter().map(|(member, _)| member.id.to_string())).join(", ");
        }
        (ready.len() * 2 <= voters.len()).then_some(text)
    }
}
