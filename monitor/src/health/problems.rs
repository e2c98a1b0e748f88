//! Finds problems in the metadata and in the reports of disks.

use std::collections::BTreeSet;

use placement::DiskSpace;
use proto::limits::{DAMAGE_MS, DAMAGED_EXTENTS_MAX, SLOW_FLUSH_MS};
use proto::{ShardName, wire};
use wire::{DiskTrouble, Duty};

use super::certificates::certificates;
use super::{Problem, Subject, site_loss};
use crate::maintenance::is_in_maintenance;
use crate::space::Space;
use crate::summary::{awaited_disks, counted_nodes, is_member_up, served_disks};
use crate::text::{count, disk_place, health, node_place, size};

/// A node whose last heartbeat is at most this many milliseconds old is responsive.
const HEARD_MS_MAX: u64 = 2_500;
/// The most nodes that one line names.
const NODES_NAMED_MAX: usize = 8;
pub(super) const HEALS: &str =
    "nothing to do: the cluster repairs this when the disks answer; to watch it: clusterctl status --watch";
const MAKE_ROOM: &str =
    "add disks, then clusterctl rebalance; or delete objects, then clusterctl tenant purge TENANT";

/// Returns the problems, the worst first.
pub fn problems(status: &wire::GetStatusReply) -> Vec<Problem> {
    let mut list = List(Vec::new());
    redundancy(status, &mut list);
    list.0.extend(super::tenants::mass_deletions(status));
    list.0.extend(super::tenants::stolen_data(status));
    list.0.extend(super::vault::alarms(status));
    list.0.extend(super::protection::protection(status));
    list.0.extend(site_loss::silent_sites(status));
    members(status, &mut list);
    breaches(status, &mut list);
    nodes(status, &mut list);
    twins(status, &mut list);
    list.0.extend(super::topology::unconfirmed(status));
    volumes(status, &mut list);
    outage(status, &mut list);
    list.0.extend(certificates(status));
    list.0.extend(super::protection::backup(status));
    for (disk, status_of) in served_disks(status) {
        let report = status_of.report.clone().unwrap_or_default();
        disk_problems(status, disk, &report, status_of.slots, &mut list);
    }
    refused_disks(status, &mut list);
    list.0.extend(super::wear::worn_disks(status));
    list.0.extend(super::tasks::blocked(status));
    room(status, &mut list);
    list.0.extend(super::tenants::restrictions(status));
    list.0.extend(super::vault::delays(status));
    list.0.extend(super::vault::undrilled(status, true));
    healing(status, &mut list);
    list.0
}

struct List(Vec<Problem>);

impl List {
    fn add(&mut self, code: &'static str, subject: Subject, text: String, next: &str) {
        self.0.push(Problem { code, subject, text, next: next.to_owned() });
    }
}

fn redundancy(status: &wire::GetStatusReply, list: &mut List) {
    if status.groups_unreadable > 0 {
        let groups = count(status.groups_unreadable, "group");
        let text = format!("{groups} with {} cannot be read completely", size(status.bytes_unreadable));
        list.add(
            "UNREADABLE",
            Subject::Cluster,
            text,
            &after_salvage(status, "start the unresponsive nodes and disks again: the data cannot be reconstructed without them; if they are lost, see \"Data is gone\" in the manual"),
        );
    }
    if !status.unwritable_profiles.is_empty() {
        let profiles = status.unwritable_profiles.join(", ");
        list.add(
            "UNWRITABLE",
            Subject::Cluster,
            format!("too few disks are left for new objects of profile {profiles}"),
            "start the unresponsive nodes and disks again, or add nodes",
        );
    }
}

/// In the days after a restore of the metadata, a salvage comes before any other advice about lost shards.
fn after_salvage(status: &wire::GetStatusReply, advice: &str) -> String {
    if super::notices::recent_restore(status).is_some() {
        return format!(
            "first type `clusterctl meta salvage`, which rebuilds data that was recoded since the restored backup; then {advice}"
        );
    }
    advice.to_owned()
}

fn breaches(status: &wire::GetStatusReply, list: &mut List) {
    for wire::Breach { tenant, text, last_ms_ago } in &status.breaches {
        let subject = if tenant.is_empty() { Subject::Cluster } else { Subject::Tenant(tenant.clone()) };
        let at = proto::Timestamp::from_millis(status.cluster_time_ms.saturating_sub(*last_ms_ago));
        let text = format!("a command has met a bug, last at {at}, and has changed nothing: {text}");
        list.add(
            "COMMAND_FAILED",
            subject,
            text,
            "other commands go on; report this message, as docs/reference/invariants.md describes",
        );
    }
}

fn members(status: &wire::GetStatusReply, list: &mut List) {
    for member in &status.members {
        let id = member.member.as_ref().map_or(0, |member| member.id);
        if member.stalled_ms > 0 {
            let seconds = member.stalled_ms / 1000;
            let text = format!(
                "metadata server {id} is stalled: a flush, a read or a command has not ended for {seconds} s"
            );
            list.add(
                "META_STALLED",
                Subject::Meta(id),
                text,
                "check its disk and the kernel's log; if the disk has failed, replace the server",
            );
        } else if !is_member_up(member) && is_in_maintenance(status, member) {
            let text = format!(
                "metadata server {id} is away during the maintenance of its machine, its rack or its site"
            );
            list.add("META_AWAY", Subject::Meta(id), text, "start it before the maintenance ends");
        } else if let Some(cut) = site_loss::cut(status, member) {
            let next = "repair the link between the two sites; until then, send all clients to the gateways at the leader's site";
            list.add("SITE_CUT", Subject::Meta(id), cut, next);
        } else if !is_member_up(member) {
            let text = format!("metadata server {id} does not answer the leader");
            list.add(
                "META_SILENT",
                Subject::Meta(id),
                text,
                "start it again, or replace it under a new id if it has lost its data; if it runs, its log says what is wrong",
            );
        }
    }
    for member in status.members.iter().filter(|member| member.flush_ms >= SLOW_FLUSH_MS) {
        let id = member.member.as_ref().map_or(0, |member| member.id);
        let text = format!(
            "metadata server {id} takes {} ms to flush its log: this delays all changes, and may cause elections",
            member.flush_ms
        );
        list.add("META_SLOW", Subject::Meta(id), text, "put its data directory on an SSD of its own");
    }
}

fn nodes(status: &wire::GetStatusReply, list: &mut List) {
    let awaited: BTreeSet<u32> = awaited_disks(status).iter().map(|disk| disk.node).collect();
    let cut_off = site_loss::sites_behind_a_cut(status);
    for (node, of) in status.nodes.iter().filter_map(|status| Some((status.node.as_ref()?, status))) {
        let place = node_place(status, node);
        let is_missed = of.is_unreachable || health(node.health) != "up";
        // A node that was removed, or has no disk, stores nothing.
        let keeps = served_disks(status).any(|(disk, _)| disk.node == node.id);
        let is_heard = of.heard_ms_ago.is_some_and(|ms| ms <= HEARD_MS_MAX);
        let maintenance = status.maintenance_of(node.id).filter(|_| health(node.health) != "up" && !is_heard);
        if let Some(maintenance) = maintenance.filter(|_| keeps) {
            let until = proto::Timestamp::from_millis(maintenance.until_ms);
            let text = format!(
                "{place} is away for maintenance: its slots stay until {until}, unless a further failure endangers their groups"
            );
            let next = format!(
                "start it before then; for more time: clusterctl maintenance start node {} --for 4h",
                node.id
            );
            list.add("NODE_AWAY", Subject::Node(node.id), text, &next);
        } else if keeps && is_missed && cut_off.contains(node.site.as_str()) {
            let text = format!("{place} does not answer, and its site is cut off");
            list.add("NODE_SILENT", Subject::Node(node.id), text, site_loss::REPAIR_THE_LINK);
        } else if keeps && of.is_unreachable {
            let text = format!(
                "{place} does not answer the leader at {}, though it has registered or sends heartbeats",
                node.address
            );
            list.add("NODE_UNREACHABLE", Subject::Node(node.id), text, "open that port in the firewalls, or correct `advertise` in the node's configuration and restart it");
        } else if keeps && health(node.health) == "suspect" && is_heard {
            let text = format!(
                "{place} has just stopped answering, or stops again and again: clients avoid it for up to a minute"
            );
            list.add(
                "NODE_UNSTEADY",
                Subject::Node(node.id),
                text,
                "if this continues, check the log, the power supply and the network of the node",
            );
        } else if keeps && health(node.health) != "up" {
            let text = format!("{place} is {}", health(node.health));
            if is_repair_stalled(status, node.id) {
                list.0.push(stalled_repair(node.id, &text));
                continue;
            }
            let empty = if awaited.contains(&node.id) {
                format!("clusterctl node drain {}", node.id)
            } else {
                "wait until its slots are on other nodes".to_owned()
            };
            let next = format!(
                "start it again; if it is lost permanently, {empty}, then clusterctl node rm {}",
                node.id
            );
            list.add("NODE_SILENT", Subject::Node(node.id), text, &next);
        }
    }
}

/// Whether the cluster no longer waits for the node's disks, and yet moves none of their slots. Unreadable groups have their own
/// problem.
fn is_repair_stalled(status: &wire::GetStatusReply, node: u32) -> bool {
    if status.slots_rebuilding > 0 || status.groups_unreadable > 0 {
        return false;
    }
    let mut with_slots = served_disks(status).filter(|(disk, of)| disk.node == node && of.slots > 0);
    with_slots.any(|(disk, _)| status.disks_out.contains(&disk.id))
}

/// The status does not say why no slot moves, but the plan of a drain does.
fn stalled_repair(node: u32, state: &str) -> Problem {
    Problem {
        code: "NODE_SILENT",
        subject: Subject::Node(node),
        text: format!("{state}, and the repair of its slots is due, but stands still"),
        next: format!(
            "start it again; if it is lost permanently, probably no other disk can take its slots: clusterctl node drain {node} --dry-run; \
             add disks to its rack, wait for the repair, then clusterctl node rm {node}"
        ),
    }
}

/// Nodes whose id two daemons use.
fn twins(status: &wire::GetStatusReply, list: &mut List) {
    for (node, rival) in
        status.nodes.iter().filter_map(|status| Some((status.node.as_ref()?, status.rival.as_ref()?)))
    {
        if rival.is_beside {
            let text = format!(
                "two daemons use the id of node {}: the cluster uses the daemon at {}, and refuses the daemon at {}",
                node.id, node.address, rival.address
            );
            list.add(
                "NODE_TWICE",
                Subject::Node(node.id),
                text,
                "stop the wrong daemon, or give it its own id and disks",
            );
        }
    }
}

/// File systems that the daemons themselves need.
fn volumes(status: &wire::GetStatusReply, list: &mut List) {
    let near_full_percent = u128::from(status.fullness.unwrap_or_default().near_full_percent);
    let mut look = |volumes: &[wire::Volume], subject: Subject, whose: String, without: &str| {
        for volume in volumes {
            let capacity = u128::from(volume.capacity_bytes);
            let used = capacity.saturating_sub(volume.available_bytes.into());
            if near_full_percent > 0 && capacity > 0 && used * 100 >= capacity * near_full_percent {
                let text = format!(
                    "the file system of {} is {} % full, and {} needs it: {without}",
                    volume.path,
                    used * 100 / capacity,
                    whose
                );
                list.add(
                    "DATA_NEAR_FULL",
                    subject.clone(),
                    text,
                    "delete other files there, or enlarge the file system",
                );
            }
        }
    };
    for member in &status.members {
        let id = member.member.as_ref().map_or(0, |member| member.id);
        look(
            &member.volumes,
            Subject::Meta(id),
            format!("metadata server {id}"),
            "the server stops when the file system is full",
        );
    }
    for node in &status.nodes {
        let id = node.node.as_ref().map_or(0, |node| node.id);
        look(
            &node.volumes,
            Subject::Node(id),
            format!("node {id}"),
            "its disks refuse writes when the file system is full",
        );
    }
}

/// Nodes with disks that are down but not marked out, because so many disks are down that it looks like an outage.
fn nodes_held_back(status: &wire::GetStatusReply) -> BTreeSet<u32> {
    let held_back: BTreeSet<u32> = status.disks_held_back.iter().copied().collect();
    served_disks(status).filter(|(disk, _)| held_back.contains(&disk.id)).map(|(disk, _)| disk.node).collect()
}

fn outage(status: &wire::GetStatusReply, list: &mut List) {
    let nodes = nodes_held_back(status);
    if nodes.is_empty() {
        return;
    }
    let text = format!(
        "the slots of {} on {} are not rebuilt on other disks: the cluster treats the loss of a whole rack or site, or of more than \
         {} % of all disks, as an outage",
        count(status.disks_held_back.len() as u64, "disk"),
        count(nodes.len() as u64, "node"),
        status.out_share_max_percent
    );
    let mut ids: Vec<String> = nodes.iter().take(NODES_NAMED_MAX).map(u32::to_string).collect();
    if nodes.len() > NODES_NAMED_MAX {
        ids.push("others".to_owned());
    }
    let next = format!(
        "start them again; for each node that is lost permanently, of {}, run clusterctl node drain",
        ids.join(", ")
    );
    list.add("OUTAGE", Subject::Cluster, text, &next);
}

fn disk_problems(
    status: &wire::GetStatusReply,
    disk: &wire::Disk,
    report: &wire::DiskReport,
    slots: u32,
    list: &mut List,
) {
    let place = disk_place(disk);
    if disk.duty() == Duty::Failed {
        let left = if slots == 0 {
            String::new()
        } else {
            format!(", {} still to move", count(slots.into(), "slot"))
        };
        let text = format!("{place} is marked as failed{left}: {}", disk.duty_reason);
        list.add(
            "DISK_GIVEN_UP",
            Subject::Disk(disk.id),
            text,
            &format!("clusterctl disk replace {}", disk.id),
        );
    } else if health(disk.health) == "suspect" {
        let text = format!("{place} is slow, and clients avoid it: {}", disk.reason);
        let next = "wait; if it stays slow, clusterctl disk replace ".to_owned() + &disk.id.to_string();
        list.add("DISK_SLOW", Subject::Disk(disk.id), text, &next);
    } else if !disk.reason.is_empty() {
        let (code, next) = advice(disk, report.trouble());
        list.add(code, Subject::Disk(disk.id), format!("{place}: {}", disk.reason), &next);
    } else {
        fullness(status, disk, report, &place, list);
        damaging(status, disk, &place, list);
    }
    if let Some(aside) = report.set_aside.first() {
        let stripes = count(report.set_aside_total.into(), "stripe");
        let of =
            if aside.object.is_empty() { String::new() } else { format!(", of object {}", aside.object) };
        let text = format!(
            "shards of {stripes} cannot be reconstructed on {place}; the first{of}: {}",
            aside.reason
        );
        let next = "start unresponsive nodes and disks again; the cluster then tries again. If all nodes and disks answer, the object \
                    is lost: delete it, or put it again. The problem then ends with the grace period, or with clusterctl tenant purge TENANT; to list all: clusterctl disk ls --json";
        list.add("SET_ASIDE", Subject::Disk(disk.id), text, &after_salvage(status, next));
    }
    contradictions(disk, &place, report, list);
}

/// Disks that the map does not have in their bays: copies, retired disks, and those of other clusters.
fn refused_disks(status: &wire::GetStatusReply, list: &mut List) {
    for (node, of_node) in counted_nodes(status).filter(|(node, _)| node.health() != wire::Health::Down) {
        for wire::DiskRefusal { name, reason, .. } in &of_node.refused_disks {
            let text = format!("node {} refuses the disk in {name}: {reason}", node.id);
            let next =
                format!("on node {}, unmount the disk in {name}, or mount an empty one there", node.id);
            list.add("DISK_NOT_SERVED", Subject::Node(node.id), text, &next);
        }
    }
}

/// The code of a disk that does not serve, and what to do. Only a failed disk must be replaced.
fn advice(disk: &wire::Disk, trouble: DiskTrouble) -> (&'static str, String) {
    let replace = format!("clusterctl disk replace {}", disk.id);
    let next = match trouble {
        DiskTrouble::Broken => {
            let next = format!(
                "{replace}; but if the kernel's log shows that it has only lost its connection and is back, unmount it, and \
                 type on its machine: cadoled setup disks DEVICE"
            );
            return ("DISK_FAILED", next);
        }
        DiskTrouble::Unspecified => {
            let next = format!("read the log of node {}; if the disk has failed, {replace}", disk.node);
            return ("DISK_FAILED", next);
        }
        DiskTrouble::Opening => "wait: the node is opening the disk".to_owned(),
        DiskTrouble::NotMounted => format!("mount it; if it has failed, {replace}"),
        DiskTrouble::NotPermitted => {
            "change the owner of the directory and its files to the user of the daemon".to_owned()
        }
        DiskTrouble::InUse => "stop the other process that has it open (fuser names it)".to_owned(),
        DiskTrouble::OpenFiles => {
            format!(
                "raise the limit of open files (LimitNOFILE) of node {}, and restart its daemon",
                disk.node
            )
        }
        DiskTrouble::ReadOnly => {
            format!(
                "read the reason in the kernel's log, and remount it writable; if it has failed, {replace}"
            )
        }
        DiskTrouble::Index => {
            format!("free space in the data directory of node {}, or repair its drive", disk.node)
        }
        DiskTrouble::Refused => format!(
            "follow the message, or mount the right disk in {}; then restart the daemon of node {}",
            disk.name, disk.node
        ),
    };
    ("DISK_NOT_SERVED", next)
}

/// The cluster marks such a disk as failed by itself, unless too many other disks are down.
fn damaging(status: &wire::GetStatusReply, disk: &wire::Disk, place: &str, list: &mut List) {
    let is_recent = status.cluster_time_ms.saturating_sub(disk.damaged_since_ms) <= DAMAGE_MS;
    if disk.duty() == Duty::Unspecified && disk.damaged_shards > DAMAGED_EXTENTS_MAX && is_recent {
        let text = format!(
            "{place} damages its data, {} within a day, and stays in use only because too many other disks are down or failed",
            count(disk.damaged_shards.into(), "extent")
        );
        let next = format!("start the other disks again, then clusterctl disk replace {}", disk.id);
        list.add("DISK_DAMAGING", Subject::Disk(disk.id), text, &next);
    }
}

fn contradictions(disk: &wire::Disk, place: &str, report: &wire::DiskReport, list: &mut List) {
    let Some(scrub) = report.scrub.as_ref().filter(|scrub| scrub.contradictions > 0) else { return };
    let shard = scrub.contradiction.clone().and_then(|shard| ShardName::try_from(shard).ok());
    let first = shard.map_or(String::new(), |shard| format!("; the first has shard {shard}"));
    let stripes = count(scrub.contradictions, "stripe");
    let text = format!(
        "the shards of {stripes} on {place} contradict one another, and it is not known which shards are wrong{first}"
    );
    let next = format!(
        "verify the contents of the objects, and put wrong ones again; after the grace period of the replaced versions: clusterctl scrub start --deep --disk {}",
        disk.id
    );
    list.add("CONTRADICTION", Subject::Disk(disk.id), text, &next);
}

fn fullness(
    status: &wire::GetStatusReply,
    disk: &wire::Disk,
    report: &wire::DiskReport,
    place: &str,
    list: &mut List,
) {
    let fullness = status.fullness.unwrap_or_default();
    let percent = DiskSpace::of(report, fullness.full_percent).percent();
    let filled = |level: u32| level > 0 && percent >= level;
    let without_room = match report.groups_without_room.len() {
        0 => String::new(),
        groups => format!(", {} cannot be repaired there", count(groups as u64, "group")),
    };
    if report.full || filled(fullness.full_percent) {
        let text = format!("{place} is full ({percent} %){without_room}");
        list.add("DISK_FULL", Subject::Disk(disk.id), text, MAKE_ROOM);
    } else if filled(fullness.backfill_full_percent) {
        list.add(
            "DISK_BACKFILL_FULL",
            Subject::Disk(disk.id),
            format!("{place} accepts no more slots ({percent} % full)"),
            MAKE_ROOM,
        );
    } else if filled(fullness.near_full_percent) {
        list.add("DISK_NEAR_FULL", Subject::Disk(disk.id), format!("{place} is {percent} % full"), MAKE_ROOM);
    }
}

/// Checks whether the other racks have room for the data of the largest rack if it is lost.
fn room(status: &wire::GetStatusReply, list: &mut List) {
    let (space, fullness) = (Space::of(status), status.fullness.unwrap_or_default());
    let Some((_, near)) = space.without_largest_rack(fullness.near_full_percent) else { return };
    if near < space.used_bytes
        && let Some(text) = super::topology::rack_would_not_fit(status)
    {
        list.add("SPACE_SHORT", Subject::Cluster, text, MAKE_ROOM);
    }
}

fn healing(status: &wire::GetStatusReply, list: &mut List) {
    if status.slots_missing > 0 {
        let slots = match status.slots_missing {
            1 => "misses 1 slot".to_owned(),
            slots => format!("miss {slots} slots"),
        };
        let text = format!("{} in total {slots}", count(status.extents_incomplete, "extent"));
        list.add("SHARDS_MISSING", Subject::Cluster, text, HEALS);
    }
    list.0.extend(super::tasks::rebuilding(status));
    if status.groups_below_policy > 0 {
        let groups = count(status.groups_below_policy, "group");
        let shortage = status.profiles.iter().map(|profile| &profile.shortage).find(|text| !text.is_empty());
        list.add(
            "BELOW_POLICY",
            Subject::Cluster,
            format!("{groups} with slots on disks that the profile does not allow"),
            &shortage.map_or(
                "nothing to do: the cluster moves these slots; to watch it: clusterctl group ls".to_owned(),
                |shortage| format!("bring back the nodes that are down, if there are any; {shortage}"),
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn disk(id: u32, used_percent: u64) -> wire::DiskStatus {
        let disk =
            wire::Disk { id, node: id, name: "bay".into(), capacity_bytes: 1000, ..Default::default() };
        let report =
            wire::DiskReport { used_bytes: used_percent * 10, capacity_bytes: 1000, ..Default::default() };
        wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots: 1 }
    }

    fn node(id: u32, health: wire::Health) -> wire::NodeStatus {
        let node = wire::Node { id, rack: format!("r{id}"), health: health.into(), ..Default::default() };
        wire::NodeStatus { node: Some(node), ..Default::default() }
    }

    /// Three nodes in three racks, with one disk each.
    fn status() -> wire::GetStatusReply {
        let fullness = wire::Fullness { near_full_percent: 85, backfill_full_percent: 90, full_percent: 95 };
        wire::GetStatusReply {
            nodes: [1, 2, 3].map(|id| node(id, wire::Health::Up)).to_vec(),
            disks: [1, 2, 3].map(|id| disk(id, 10)).to_vec(),
            fullness: Some(fullness),
            profiles: vec![wire::ProfileSpace {
                reserve_rack: "rack r3".into(),
                size_without_rack_bytes: 2000,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn codes(status: &wire::GetStatusReply) -> Vec<&'static str> {
        problems(status).iter().map(|problem| problem.code).collect()
    }

    fn disk_of(status: &mut wire::GetStatusReply, at: usize) -> &mut wire::Disk {
        status.disks[at].disk.as_mut().expect("a disk")
    }

    /// Each level of fullness has its own code, from its percentage on.
    #[test]
    fn levels_of_fullness() {
        assert_eq!(codes(&status()), Vec::<&str>::new());
        for (percent, code) in [
            (84, None),
            (85, Some("DISK_NEAR_FULL")),
            (90, Some("DISK_BACKFILL_FULL")),
            (95, Some("DISK_FULL")),
        ] {
            let mut status = status();
            status.disks[1] = disk(2, percent);
            assert_eq!(codes(&status), code.into_iter().collect::<Vec<_>>(), "{percent}");
        }
        let mut status = status();
        status.disks[1].report.as_mut().expect("a report").full = true;
        assert_eq!(codes(&status), ["DISK_FULL"]);
    }

    /// Free space is computed as if the largest rack were lost.
    #[test]
    fn room_without_a_rack() {
        let mut status = status();
        status.disks = [1, 2, 3].map(|id| disk(id, 60)).to_vec();
        let problems = problems(&status);
        assert_eq!(problems[0].code, "SPACE_SHORT");
        assert!(problems[0].text.contains("100 B would not fit"), "{}", problems[0].text);
    }

    /// An unresponsive node is a problem only if it has a disk in service. A failed disk is reported with the reason, and with
    /// the command that replaces it.
    #[test]
    fn what_is_gone_is_forgotten() {
        let mut status = status();
        status.nodes[0] = node(1, wire::Health::Down);
        disk_of(&mut status, 0).reason = "silent".into();
        assert_eq!(codes(&status), ["NODE_SILENT", "DISK_FAILED"]);
        disk_of(&mut status, 0).duty = Duty::Retired.into();
        assert_eq!(codes(&status), Vec::<&str>::new());
        let failed = disk_of(&mut status, 1);
        (failed.duty, failed.duty_reason) = (Duty::Failed.into(), "task 3".into());
        let problems = problems(&status);
        assert_eq!(
            (problems[0].code, problems[0].next.as_str()),
            ("DISK_GIVEN_UP", "clusterctl disk replace 2")
        );
    }

    /// In a possible outage, the next step says how to continue without the missing nodes.
    #[test]
    fn outages_have_a_way_out() {
        let mut status = status();
        (status.nodes[0], status.nodes[1]) = (node(1, wire::Health::Down), node(2, wire::Health::Down));
        (status.disks_held_back, status.out_share_max_percent) = (vec![1], 100);
        let problems = problems(&status);
        let found: Vec<_> = problems.iter().map(|problem| (problem.code, problem.next.as_str())).collect();
        let next = "start it again; if it is lost permanently, ";
        let silent = [
            format!("{next}clusterctl node drain 1, then clusterctl node rm 1"),
            format!("{next}wait until its slots are on other nodes, then clusterctl node rm 2"),
        ];
        assert_eq!(found[..2], [("NODE_SILENT", &silent[0][..]), ("NODE_SILENT", &silent[1][..])]);
        assert_eq!(found[2].0, "OUTAGE");
        assert!(found[2].1.ends_with("of 1, run clusterctl node drain"), "{}", found[2].1);
        assert!(
            problems[2].text.starts_with("the slots of 1 disk on 1 node are not"),
            "{}",
            problems[2].text
        );
    }

    /// Nobody is told to wait for a repair that finds no place.
    #[test]
    fn a_stalled_repair_is_named() {
        let mut status = status();
        status.nodes[0] = node(1, wire::Health::Down);
        status.disks_out = vec![1];
        let stalled = problems(&status).remove(0);
        assert!(
            stalled.text.ends_with("stands still") && stalled.next.contains("add disks to its rack"),
            "{stalled:?}"
        );
        status.slots_rebuilding = 1;
        assert!(problems(&status)[0].text.ends_with("is down"));
    }

    /// Only a failed disk must be replaced. Each other cause has its own next step.
    #[test]
    fn causes_have_their_steps() {
        for (trouble, code, step) in [
            (DiskTrouble::Broken, "DISK_FAILED", "clusterctl disk replace 2"),
            (DiskTrouble::Unspecified, "DISK_FAILED", "read the log of node 2"),
            (DiskTrouble::Opening, "DISK_NOT_SERVED", "wait"),
            (DiskTrouble::NotMounted, "DISK_NOT_SERVED", "mount it"),
            (DiskTrouble::NotPermitted, "DISK_NOT_SERVED", "change the owner"),
            (DiskTrouble::InUse, "DISK_NOT_SERVED", "stop the other process"),
            (DiskTrouble::OpenFiles, "DISK_NOT_SERVED", "raise the limit"),
            (DiskTrouble::ReadOnly, "DISK_NOT_SERVED", "read the reason in the kernel's log"),
            (DiskTrouble::Index, "DISK_NOT_SERVED", "free space in the data directory of node 2"),
            (DiskTrouble::Refused, "DISK_NOT_SERVED", "follow the message"),
        ] {
            let mut status = status();
            disk_of(&mut status, 1).reason = "the reason".into();
            status.disks[1].report.as_mut().expect("a report").set_trouble(trouble);
            let problems = problems(&status);
            assert_eq!((problems.len(), problems[0].code), (1, code), "{trouble:?}");
            assert!(problems[0].text.ends_with(": the reason"), "{problems:?}");
            assert!(problems[0].next.starts_with(step), "{problems:?}");
        }
    }

    /// Two daemons that use one id are reported with their addresses, once both are known to run.
    #[test]
    fn twins_are_named() {
        let mut status = status();
        status.nodes[1].node.as_mut().expect("a node").address = "a:1".into();
        let rival = |is_beside| wire::Rival { address: "b:2".into(), is_beside, ..Default::default() };
        status.nodes[1].rival = Some(rival(false));
        assert_eq!(codes(&status), Vec::<&str>::new());
        status.nodes[1].rival = Some(rival(true));
        let problems = problems(&status);
        assert_eq!(problems[0].code, "NODE_TWICE");
        assert!(["node 2", "a:1", "b:2"].iter().all(|part| problems[0].text.contains(part)), "{problems:?}");
    }

    /// The file systems of the daemons' data directories are checked like disks.
    #[test]
    fn data_directories_are_watched() {
        let volume = |available_bytes| {
            vec![wire::Volume { path: "/var/lib/x".into(), capacity_bytes: 1000, available_bytes }]
        };
        let mut status = status();
        status.members = vec![wire::MemberStatus { is_leader: true, ..Default::default() }];
        (status.members[0].volumes, status.nodes[2].volumes) = (volume(151), volume(151));
        assert_eq!(codes(&status), Vec::<&str>::new());
        (status.members[0].volumes, status.nodes[2].volumes) = (volume(150), volume(0));
        let problems = problems(&status);
        assert!(problems.iter().all(|problem| problem.code == "DATA_NEAR_FULL"), "{problems:?}");
        assert!(problems[0].text.contains("85 % full, and metadata server 0"), "{problems:?}");
        assert!(problems[1].text.contains("100 % full, and node 3"), "{problems:?}");
    }

    /// Every possible problem has a line in docs/health.md and in the table of codes. Unreadable groups are reported first.
    #[test]
    fn problems_are_documented() {
        let mut all = status();
        all.members =
            vec![wire::MemberStatus { flush_ms: SLOW_FLUSH_MS, certificate_end_ms: 1, ..Default::default() }];
        all.members[0].member = Some(wire::Member::default());
        all.members.push(wire::MemberStatus { stalled_ms: 5_000, ..Default::default() });
        all.nodes[0] = node(1, wire::Health::Down);
        all.disks_held_back = vec![1];
        all.cluster_time_ms = 1;
        let time_ms = all.cluster_time_ms;
        let alarm = Some(wire::Alarm { time_ms, text: String::new() });
        all.protection = Some(wire::ProtectionStatus {
            alarm,
            held_back_ms: 86_400_000,
            full_ms: time_ms,
            ..Default::default()
        });
        all.disks = [(1, 10), (2, 85), (3, 90), (4, 95), (5, 10)].map(|(id, used)| disk(id, used)).to_vec();
        disk_of(&mut all, 0).reason = "silent".into();
        disk_of(&mut all, 4).duty = Duty::Failed.into();
        let report = all.disks[4].report.as_mut().expect("a report");
        (report.set_aside, report.set_aside_total) = (vec![wire::SetAside::default()], 1);
        report.scrub = Some(wire::ScrubReport { contradictions: 1, ..Default::default() });
        (all.groups_unreadable, all.slots_missing, all.slots_rebuilding, all.groups_below_policy) =
            (1, 1, 1, 1);
        all.unwritable_profiles = vec!["rs-4-2".into()];
        let mut codes = codes(&all);
        assert_eq!(codes[0], "UNREADABLE");
        let mut avoided = status();
        avoided.nodes[1] = node(2, wire::Health::Suspect);
        avoided.nodes[1].heard_ms_ago = Some(900);
        let slow = disk_of(&mut avoided, 2);
        (slow.health, slow.reason) = (wire::Health::Suspect.into(), "slow".into());
        assert_eq!(self::codes(&avoided), ["NODE_UNSTEADY", "DISK_SLOW"]);
        let events = [wire::DiskEventKind::Slow; 3].into_iter().chain([wire::DiskEventKind::DefectsGrew]);
        let events = events.map(|kind| wire::DiskEvent { kind: kind.into(), ..Default::default() }).collect();
        avoided.disks[2].history = Some(wire::DiskHistory { events, ..Default::default() });
        codes.extend(self::codes(&avoided));
        let mut held = status();
        held.blocked_tasks = vec![wire::TaskPace::default()];
        held.moves =
            vec![wire::MovesUnderWay { state: wire::TaskState::Paused.into(), ..Default::default() }];
        held.disks[0].report.get_or_insert_default().smart =
            Some(wire::Smart { is_hot: true, ..Default::default() });
        (held.profiles[0].size_without_rack_bytes, held.profiles[0].size_without_reserve_bytes) = (100, 2000);
        assert_eq!(self::codes(&held), ["DISK_HOT", "TASK_BLOCKED"]);
        codes.extend(self::codes(&held));
        let mut damaging = status();
        disk_of(&mut damaging, 1).damaged_shards = 17;
        assert_eq!(self::codes(&damaging), ["DISK_DAMAGING"]);
        codes.extend(self::codes(&damaging));
        damaging.cluster_time_ms = DAMAGE_MS + 1;
        assert_eq!(self::codes(&damaging), Vec::<&str>::new());
        let mut short = status();
        short.disks = [1, 2, 3].map(|id| disk(id, 60)).to_vec();
        codes.extend(self::codes(&short));
        let mut daemons = status();
        daemons.breaches = vec![wire::Breach::default()];
        daemons.nodes[0].rival = Some(wire::Rival { is_beside: true, ..Default::default() });
        daemons.nodes[0].volumes = vec![wire::Volume { capacity_bytes: 1, ..Default::default() }];
        disk_of(&mut daemons, 1).reason = "not mounted".into();
        daemons.disks[1].report.as_mut().expect("a report").set_trouble(DiskTrouble::NotMounted);
        codes.extend(self::codes(&daemons));
        let upkeep = Some(wire::Upkeep { backup_ms: 1, ..Default::default() });
        codes.extend(self::codes(&wire::GetStatusReply {
            upkeep,
            cluster_time_ms: 2 * DAMAGE_MS,
            ..status()
        }));
        let protection = Some(wire::ProtectionStatus { clock_ms: 1, ..Default::default() });
        codes.extend(self::codes(&wire::GetStatusReply {
            protection,
            cluster_time_ms: DAMAGE_MS,
            ..status()
        }));
        for tenants_refused in [0, 1] {
            let metadata_shortage = Some(wire::MetadataShortage { tenants_refused, ..Default::default() });
            codes.extend(self::codes(&wire::GetStatusReply { metadata_shortage, ..status() }));
        }
        let troubled = crate::tests::troubled();
        codes.extend(self::codes(&troubled));
        codes.extend(self::codes(&crate::tests::mislabelled()));
        codes.extend(self::codes(&crate::tests::with_dark_site()));
        codes.extend(self::codes(&crate::tests::alarmed_vault()));
        codes.extend(self::codes(&crate::tests::robbed()));
        let mut undrilled = crate::tests::alarmed_vault();
        undrilled.sites.as_mut().expect("a vault").undrilled_tenants = 1;
        codes.extend(self::codes(&undrilled));
        undrilled.sites.iter_mut().flat_map(|sites| &mut sites.vault).for_each(|vault| vault.drill_ms = 0);
        let keys = Some(wire::KeysStatus {
            sealing: None,
            values_behind: 1,
            gateways_behind: vec!["s3".into()],
            open_erasures: vec!["dijon".into()],
        });
        let mut announced = status();
        announced.nodes[0] = node(1, wire::Health::Down);
        announced.upkeep.get_or_insert_default().maintenance =
            vec![wire::Maintenance { node: 1, ..Default::default() }];
        assert_eq!(self::codes(&announced), ["NODE_AWAY"]);
        codes.extend(self::codes(&announced));
        codes.extend(self::codes(&crate::maintenance::tests::machine_is_away()));
        let limits = wire::NodeLimits { move_bytes_per_s: Some(1), ..Default::default() };
        announced.upkeep.get_or_insert_default().node_limits = Some(limits);
        announced.disks[1].report.get_or_insert_default().smart =
            Some(wire::Smart { read_ms: u64::MAX, ..Default::default() });
        let gateways = vec![wire::GatewayStatus { is_too_old: true, ..Default::default() }];
        for status in [
            troubled,
            undrilled,
            announced,
            held,
            crate::tests::mislabelled(),
            wire::GetStatusReply { keys, gateways, ..status() },
        ] {
            let notices = crate::health::notices(&status, &crate::tests::towns());
            codes.extend(notices.iter().map(|notice| notice.code));
        }
        let page = include_str!("../../../docs/health.md");
        let (page, _) = page.split_once("## Alerts without a health code").expect("the last section");
        let documented: BTreeSet<&str> = page
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split_once('`'))
            .map(|(code, _)| code)
            .collect();
        assert_eq!(codes.into_iter().collect::<BTreeSet<_>>(), documented);
        assert_eq!(crate::health::CODES.iter().map(|code| code.name).collect::<BTreeSet<_>>(), documented);
    }
}
