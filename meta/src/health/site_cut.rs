//! Two sites that have lost each other, while both reach the leader at a third site.
//!
//! The leader then hears all nodes, and calls the cluster healthy. But neither site can write a whole stripe, or read the shards
//! of the other one. So the leader hands over to one of the two sites. The new leader misses the nodes of the other site, and
//! handles the cut like the loss of that site (decision 51).

use std::cmp::Reverse;

use placement::{ClusterMap, Health};
use proto::{MetaId, wire};

use crate::planning::voters::Voters;

/// The voter that should lead instead of the present leader; `None` if no two sites have lost each other.
pub(crate) fn successor(map: &ClusterMap, voters: &Voters) -> Option<MetaId> {
    choose(voters, |site| {
        let nodes = map.nodes().values().filter(|node| node.site.as_str() == site);
        let disks = nodes.flat_map(|node| map.disks_of(node.id));
        let serving = disks.filter(|disk| disk.duty != placement::AdminState::Retired);
        serving.filter(|disk| map.disk_health(disk.id) == Health::Up).count()
    })
}

/// The site with more working disks goes on. `disks_at` counts them.
fn choose(voters: &Voters, disks_at: impl Fn(&str) -> usize) -> Option<MetaId> {
    let leader_site = voters.members.iter().find(|status| status.is_leader)?.site();
    let mut followers = Vec::new();
    for (id, status) in voters.ready_voters() {
        // A site without working disks has no part in any put.
        if let Some(site) = status.site()
            && Some(site) != leader_site
            && disks_at(site) > 0
        {
            followers.push((id, status, disks_at(site)));
        }
    }
    let mut candidates = Vec::new();
    for (id, status, disks) in &followers {
        let is_cut_off = followers.iter().any(|(_, other, _)| have_lost_each_other(status, other));
        // The candidate can count on itself and on the present leader.
        let votes = 2 + voters.ready_voters().filter(|(_, other)| status.reaches(other)).count();
        if is_cut_off && 2 * votes > voters.count() {
            candidates.push((*disks, Reverse(*id)));
        }
    }
    candidates.into_iter().max().map(|(_, Reverse(id))| MetaId(id))
}

/// Both must say so, since one report may be old or false.
fn have_lost_each_other(one: &wire::MemberStatus, other: &wire::MemberStatus) -> bool {
    one.site() != other.site() && one.misses(other) && other.misses(one)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voter 1 leads. Each voter is given as its site, and the ids that it misses. It reaches all other followers.
    fn successor_among(voters: &[(&str, &[u64])]) -> Option<u64> {
        let mut members = Vec::new();
        for (id, (site, unreached)) in (1..).zip(voters) {
            let others = (2..=voters.len() as u64).filter(|other| *other != id && !unreached.contains(other));
            members.push(wire::MemberStatus {
                member: Some(wire::Member { id, voter: true, ..Default::default() }),
                is_leader: id == 1,
                answered_ms_ago: Some(0),
                rack: format!("{site}/r"),
                reached: others.collect(),
                unreached: unreached.to_vec(),
                ..Default::default()
            });
        }
        let disks_at = |site: &str| match site {
            "office" => 0,
            "large" => 20,
            _ => 10,
        };
        choose(&Voters { members, ..Default::default() }, disks_at).map(|id| id.0)
    }

    #[test]
    fn the_larger_site_goes_on() {
        assert_eq!(successor_among(&[("office", &[]), ("a", &[3]), ("b", &[2])]), Some(2));
        assert_eq!(successor_among(&[("office", &[]), ("a", &[3]), ("large", &[2])]), Some(3));
    }

    #[test]
    fn the_leader_stays_unless_two_storage_sites_agree_on_the_cut() {
        assert_eq!(successor_among(&[("office", &[]), ("a", &[3]), ("b", &[])]), None);
        assert_eq!(successor_among(&[("a", &[]), ("office", &[3]), ("b", &[2])]), None);
        assert_eq!(successor_among(&[("office", &[]), ("a", &[3]), ("a", &[2])]), None);
        assert_eq!(successor_among(&[("a", &[]), ("a", &[3]), ("b", &[2])]), None);
    }

    #[test]
    fn the_successor_needs_a_majority() {
        let cut: [(_, &[u64]); 5] =
            [("office", &[]), ("large", &[3, 4, 5]), ("b", &[2]), ("b", &[2]), ("b", &[2])];
        assert_eq!(successor_among(&cut), Some(3));
    }
}
