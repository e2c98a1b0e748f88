//! Labels, metadata servers and profiles that do not fit the hardware.

use std::collections::BTreeSet;

use placement::labels::{awaits_confirmation, look_alike};
use proto::wire;

use super::notices::of_cluster;
use super::{Problem, Subject};
use crate::space::Space;
use crate::summary::{counted_nodes, disks_up, is_member_up, racks, served_disks};
use crate::text::{count, size};

/// With fewer racks or voters, some rack always has half of the voters.
const RACKS_FOR_MAJORITY: usize = 3;

/// Nodes that take no slots until an operator confirms their label.
pub(super) fn unconfirmed(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    let waiting = served_disks(status).filter(|(disk, _)| awaits_confirmation(&disk.duty_reason));
    let waiting = BTreeSet::from_iter(waiting.map(|(disk, _)| disk.node));
    counted_nodes(status).filter(move |(node, _)| waiting.contains(&node.id)).map(|(wire::Node { id, site, rack, .. }, _)| Problem {
        code: "LABEL_UNCONFIRMED",
        subject: Subject::Node(*id),
        text: format!("node {id} takes no slots, because {site}/{rack} would be a new site, or resembles another rack"),
        next: format!("correct `site` and `rack` in its configuration and restart it; if they are right: clusterctl node confirm {id}"),
    })
}

pub(super) fn notices(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    [
        split_rack(status),
        voters_in_one_rack(status),
        voters_at_one_site(status),
        voters_without_rack(status),
        safer_domain(status),
        small_disks(status),
        small_reserve(status),
        crowded(status),
    ]
    .into_iter()
    .flatten()
}

fn split_rack(status: &wire::GetStatusReply) -> Option<Problem> {
    let racks = racks(status);
    let (left, right) =
        racks.keys().find_map(|left| Some((left, racks.keys().find(|right| look_alike(*left, **right))?)))?;
    let text = format!(
        "{}/{} and {}/{} count as two racks: if they are one, its failure may lose data",
        left.0, left.1, right.0, right.1
    );
    Some(of_cluster(
        "RACK_SPLIT",
        text,
        "give the nodes of one rack the same `site` and `rack`, and other racks clearly different names: clusterctl node ls",
    ))
}

/// The voters, in a cluster whose metadata could survive the failure of any rack.
fn voters(status: &wire::GetStatusReply) -> Vec<(&wire::Member, &wire::MemberStatus)> {
    let members = status.members.iter().filter_map(|status| Some((status.member.as_ref()?, status)));
    let voters = Vec::from_iter(members.filter(|(member, _)| member.voter));
    if voters.len().min(racks(status).len()) < RACKS_FOR_MAJORITY { Vec::new() } else { voters }
}

fn voters_in_one_rack(status: &wire::GetStatusReply) -> Option<Problem> {
    let voters = voters(status);
    let racks = voters.iter().map(|(_, of)| &of.rack).filter(|rack| !rack.is_empty());
    let (most, rack) =
        racks.clone().map(|rack| (racks.clone().filter(|other| *other == rack).count(), rack)).max()?;
    let text = format!(
        "{most} of {} metadata servers stand in rack {rack}: without it, no majority is left and the cluster answers nothing",
        voters.len()
    );
    (2 * most >= voters.len()).then(|| {
        of_cluster(
            "META_IN_ONE_RACK",
            text,
            "start a server in another rack, then clusterctl meta add, then clusterctl meta rm",
        )
    })
}

/// The shards would survive a site, and the metadata servers would not, even if all of them were up.
fn voters_at_one_site(status: &wire::GetStatusReply) -> Option<Problem> {
    let shards_survive = status.site_tolerance?.sites_of_shards > 0;
    if !shards_survive || wire::MemberStatus::sites_tolerated(&status.members, |_| true) > 0 {
        return None;
    }
    // A new leader has not heard the site of a server that is away. That server may stand in the right place.
    if status.members.iter().any(|of| of.site().is_none() && !is_member_up(of)) {
        return None;
    }
    let mut places = Vec::new();
    for of in &status.members {
        if let Some(member) = of.member.as_ref().filter(|member| member.voter) {
            places.push(format!("meta-{} at {}", member.id, of.site().unwrap_or("an unknown site")));
        }
    }
    Some(of_cluster(
        "META_AT_ONE_SITE",
        format!("the loss of a site may leave no majority of the metadata servers: {}", places.join(", ")),
        "they need three sites: set `site` and `rack` in their section [meta]; start a server at a further site, then clusterctl meta add, then clusterctl meta rm",
    ))
}

/// A trial on loopback has no racks, and an older leader knows none.
fn voters_without_rack(status: &wire::GetStatusReply) -> Option<Problem> {
    let is_trial = |member: &wire::Member| member.address.starts_with("127.0.0.1:");
    let unknown = voters(status)
        .into_iter()
        .filter(|(member, of)| of.rack.is_empty() && is_member_up(of) && !is_trial(member));
    let ids = Vec::from_iter(unknown.map(|(member, _)| member.id.to_string())).join(", ");
    let text = format!(
        "the racks of these metadata servers are not known, so whatif and can-stop cannot count them: {ids}"
    );
    (!ids.is_empty() && !status.profiles.is_empty()).then(|| {
        of_cluster(
            "META_RACK_UNKNOWN",
            text,
            "set `rack` in their section [meta], and restart them one by one",
        )
    })
}

fn safer_domain(status: &wire::GetStatusReply) -> Option<Problem> {
    let wire::ProfileSpace { name, safer_domain, .. } =
        status.profiles.iter().find(|profile| !profile.safer_domain.is_empty())?;
    let text = format!(
        "the hardware allows profile {name} to tolerate the failure of a {safer_domain}, which its policy does not ask for"
    );
    Some(of_cluster(
        "SAFER_DOMAIN",
        text,
        &format!("clusterctl profile set {name} --failure-domain {safer_domain}"),
    ))
}

/// Disks whose segments cannot hold a whole shard of some profile.
pub fn small_disks(status: &wire::GetStatusReply) -> Option<Problem> {
    let profile = status.profiles.iter().max_by_key(|profile| profile.shard_bytes)?;
    let disks = served_disks(status).filter(|(_, of)| of.slots > 0);
    let (bytes_max, disk) =
        disks.filter_map(|(disk, of)| Some((of.report.as_ref()?.shard_bytes_max?, disk.id))).min()?;
    let text = format!(
        "disk {disk} is so small that it takes shards of at most {}, and profile {} has shards of {}: puts of large objects may fail",
        size(bytes_max),
        profile.name,
        size(profile.shard_bytes.into())
    );
    (bytes_max < profile.shard_bytes.into()).then(|| {
        of_cluster("DISK_TOO_SMALL", text, "use larger disks, or a profile with a smaller --shard-size")
    })
}

/// Says how much of the data would not fit on the other racks if the largest one were lost.
pub(super) fn rack_would_not_fit(status: &wire::GetStatusReply) -> Option<String> {
    let level = status.fullness.map(|levels| levels.near_full_percent).filter(|level| *level > 0)?;
    let (rack, bytes) = Space::of(status).shortage_without_largest_rack(level)?;
    Some(format!("if {rack} were lost, {} would not fit on the other disks below {level} %", size(bytes)))
}

/// The racks are so unequal that no cluster of this size could keep the reserve. That is no worse than before the small rack came.
fn small_reserve(status: &wire::GetStatusReply) -> Option<Problem> {
    let space = Space::of(status);
    let (_, near) = space.without_largest_rack(status.fullness?.near_full_percent)?;
    if near < space.used_bytes {
        // SPACE_SHORT says it.
        return None;
    }
    let text = format!("{}, because the racks are few, or one is much smaller", rack_would_not_fit(status)?);
    let next = "puts go on; to make the repair of a rack possible, add nodes to the smallest rack, then clusterctl rebalance";
    Some(of_cluster("RACK_RESERVE_SHORT", text, next))
}

/// While disks are away or slots move, the best spread is not known.
fn crowded(status: &wire::GetStatusReply) -> Option<Problem> {
    let is_due = status.groups_crowded > 0 && status.slots_rebuilding == 0 && status.groups_below_policy == 0;
    let (up, all) = is_due.then(|| disks_up(status))?;
    let text =
        format!("{} could be spread more widely over racks and nodes", count(status.groups_crowded, "group"));
    (up == all).then(|| of_cluster("GROUPS_CROWDED", text, "clusterctl rebalance"))
}
