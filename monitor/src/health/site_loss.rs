//! Sites that the leader has lost. Such a site is dark, or it runs behind a broken link.
//!
//! Its nodes look the same in both cases, but they need different advice: nobody should start or drain a node that is only cut off.
//! The followers tell the difference, since they still reach a metadata server behind a cut.

use std::collections::{BTreeMap, BTreeSet};

use proto::wire;

use super::{Problem, Subject};
use crate::summary::{are_all_down, counted_nodes, is_member_up};

/// The advice for a node behind a cut.
pub(super) const REPAIR_THE_LINK: &str =
    "repair the link to its site, as SITE_CUT says; the node probably runs";

/// Describes the cut if a server at another site runs, since a follower reaches it, but does not answer the leader.
pub(super) fn cut(status: &wire::GetStatusReply, member: &wire::MemberStatus) -> Option<String> {
    let leader_site = status.members.iter().find(|leader| leader.is_leader)?.site()?;
    // A leader that was elected during the cut has never heard the server's site.
    let site = member.site();
    if is_member_up(member) || site == Some(leader_site) {
        return None;
    }
    let witness = status.members.iter().find(|other| is_member_up(other) && other.reaches(member))?;
    let id = member.member.as_ref()?.id;
    let place = site.map(|site| format!(" at site {site}")).unwrap_or_default();
    Some(format!(
        "the leader at site {leader_site} cannot reach metadata server {id}{place}, although server {} can: the cluster goes on without that site",
        witness.member.as_ref()?.id
    ))
}

/// The sites of the servers that are cut off. A server whose site is unknown may stand at each site without an answering server.
pub(super) fn sites_behind_a_cut(status: &wire::GetStatusReply) -> BTreeSet<&str> {
    let answering = status.members.iter().filter(|member| is_member_up(member));
    let heard = BTreeSet::from_iter(answering.filter_map(wire::MemberStatus::site));
    let mut sites = BTreeSet::new();
    for member in status.members.iter().filter(|member| cut(status, member).is_some()) {
        match member.site() {
            Some(site) => sites.extend([site]),
            None => sites.extend(nodes_by_site(status).into_keys().filter(|site| !heard.contains(site))),
        }
    }
    sites
}

/// The sites whose nodes are all down without a known cause, with these nodes.
pub(crate) fn dark_sites(status: &wire::GetStatusReply) -> BTreeMap<&str, Vec<&wire::Node>> {
    let mut sites = nodes_by_site(status);
    if sites.len() < 2 {
        return BTreeMap::new();
    }
    let cut_off = sites_behind_a_cut(status);
    sites.retain(|site, nodes| {
        let is_announced = nodes.iter().all(|node| status.maintenance_of(node.id).is_some());
        // The loss of a site's only node is the loss of a node.
        nodes.len() > 1 && are_all_down(nodes) && !is_announced && !cut_off.contains(site)
    });
    sites
}

/// One problem for each dark site.
pub(super) fn silent_sites(status: &wire::GetStatusReply) -> Vec<Problem> {
    let problem = |(site, nodes): (&str, Vec<_>)| {
        Problem {
        code: "SITE_SILENT",
        subject: Subject::Site(site.to_owned()),
        text: format!("all {} nodes of site {site} are down", nodes.len()),
        next: "bring back the site's power or network, and stop nothing elsewhere; if it is destroyed, see \"A site never returns\" in the manual".to_owned(),
    }
    };
    dark_sites(status).into_iter().map(problem).collect()
}

fn nodes_by_site(status: &wire::GetStatusReply) -> BTreeMap<&str, Vec<&wire::Node>> {
    let mut sites: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (node, _) in counted_nodes(status) {
        sites.entry(node.site.as_str()).or_default().push(node);
    }
    sites
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Entry, notices, problems};
    use crate::tests::with_dark_site;

    fn codes(status: &wire::GetStatusReply) -> BTreeSet<&'static str> {
        problems(status).iter().map(|problem| problem.code).collect()
    }

    fn problem_of_node_7(status: &wire::GetStatusReply) -> Problem {
        problems(status).into_iter().find(|problem| problem.subject == Subject::Node(7)).unwrap()
    }

    #[test]
    fn a_dark_site_comes_before_its_daemons() {
        let status = with_dark_site();
        assert_eq!(problems(&status)[0].text, "all 4 nodes of site beaune are down");
        assert_eq!(problem_of_node_7(&status).text, "node 7 in rack beaune/r4 is down");
    }

    #[test]
    fn a_site_is_not_dark_if_a_node_answers_or_it_was_announced() {
        let mut status = with_dark_site();
        status.nodes[9].node.as_mut().unwrap().set_health(wire::Health::Up);
        assert!(!codes(&status).contains("SITE_SILENT"));

        let mut status = with_dark_site();
        status.upkeep.get_or_insert_default().maintenance =
            (7..=10).map(|node| wire::Maintenance { node, ..Default::default() }).collect();
        assert!(!codes(&status).contains("SITE_SILENT"));
    }

    #[test]
    fn the_unknown_site_of_an_absent_server_is_no_mistake() {
        let mut status = with_dark_site();
        status.site_tolerance = Some(wire::SiteTolerance { sites_of_shards: 1, ..Default::default() });
        for of in &mut status.members {
            of.member.as_mut().unwrap().voter = true;
        }
        status.members[2].rack.clear();
        let is_blamed =
            |status: &_| notices(status, &[]).iter().any(|notice| notice.code == "META_AT_ONE_SITE");
        assert!(!is_blamed(&status));
        status.members[2].answered_ms_ago = Some(0);
        assert!(is_blamed(&status));
    }

    /// The leader may or may not know the site of the server that it misses.
    #[test]
    fn nodes_behind_a_cut_get_no_advice_about_their_machines() {
        for rack in ["beaune/r4", ""] {
            let mut status = with_dark_site();
            status.members[1].reached = vec![3];
            status.members[2].rack = rack.into();
            status.nodes[6].is_unreachable = true;
            assert_eq!(codes(&status), BTreeSet::from(["SITE_CUT", "NODE_SILENT"]));
            let problem = problem_of_node_7(&status);
            assert_eq!(problem.next, REPAIR_THE_LINK);
            assert_eq!(Entry::from(&problem).command(), "clusterctl meta ls");
        }
    }
}
