//! Tells the effects of an announced maintenance from failures. Only failures are a reason to wake an operator.

use proto::wire;

use crate::summary::{is_down, served_disks};

/// Whether a maintenance covers the machine or the rack of this metadata server.
pub(crate) fn is_in_maintenance(status: &wire::GetStatusReply, member: &wire::MemberStatus) -> bool {
    for node in status.nodes.iter().filter_map(|status| status.node.as_ref()) {
        let Some(maintenance) = status.maintenance_of(node.id) else { continue };
        let is_in_rack = maintenance.with_rack && member.rack == format!("{}/{}", node.site, node.rack);
        if is_in_rack || member.is_on_host_of(&node.address) {
            return true;
        }
    }
    false
}

/// Whether a maintenance runs, and is the only reason why shards are out of reach. The operator has then accepted the lower
/// tolerance, and the shards come back with their nodes.
pub(crate) fn explains_all_absences(status: &wire::GetStatusReply) -> bool {
    if status.maintenance().is_empty() || status.slots_rebuilding > 0 {
        return false;
    }
    for (disk, of_disk) in served_disks(status) {
        // A node reports a broken disk also during its maintenance, and the shards of that one do not come back.
        let is_announced = status.maintenance_of(disk.node).is_some() && disk.health() != wire::Health::Down;
        if of_disk.slots > 0 && is_down(status, disk) && !is_announced {
            return false;
        }
    }
    true
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::health::problems;

    /// Two machines, each with a metadata server, a node and a disk. The second one is switched off for a maintenance.
    pub(crate) fn machine_is_away() -> wire::GetStatusReply {
        let mut status = wire::GetStatusReply::default();
        for (id, health) in [(1, wire::Health::Up), (2, wire::Health::Down)] {
            let member = wire::Member { id: id.into(), address: format!("m{id}:7101"), voter: true };
            status.members.push(wire::MemberStatus {
                member: Some(member),
                is_leader: id == 1,
                rack: format!("site-1/r{id}"),
                ..Default::default()
            });
            let node = wire::Node {
                id,
                address: format!("M{id}:7201"),
                site: "site-1".into(),
                rack: format!("r{id}"),
                health: health.into(),
                ..Default::default()
            };
            status.nodes.push(wire::NodeStatus { node: Some(node), ..Default::default() });
            let disk = wire::Disk { id, node: id, health: wire::Health::Up.into(), ..Default::default() };
            status.disks.push(wire::DiskStatus { disk: Some(disk), slots: 1, ..Default::default() });
        }
        status.upkeep.get_or_insert_default().maintenance =
            vec![wire::Maintenance { node: 2, ..Default::default() }];
        status
    }

    fn code_of_server(status: &wire::GetStatusReply) -> &'static str {
        problems(status).iter().map(|problem| problem.code).find(|code| code.starts_with("META_")).unwrap()
    }

    /// A server on another machine is covered only by the maintenance of its whole rack.
    #[test]
    fn a_maintenance_covers_its_metadata_servers() {
        let mut status = machine_is_away();
        assert_eq!(code_of_server(&status), "META_AWAY");
        status.members[1].member.as_mut().unwrap().address = "other:7101".into();
        assert_eq!(code_of_server(&status), "META_SILENT");
        status.upkeep.as_mut().unwrap().maintenance[0].with_rack = true;
        assert_eq!(code_of_server(&status), "META_AWAY");
        status.members[1].rack = "site-1/r1".into();
        assert_eq!(code_of_server(&status), "META_SILENT");
    }

    /// A dead disk counts as long as it has slots, wherever it is.
    #[test]
    fn a_further_failure_is_not_explained() {
        assert!(explains_all_absences(&machine_is_away()));
        for place in [0, 1] {
            let mut status = machine_is_away();
            status.disks[place].disk.as_mut().unwrap().set_health(wire::Health::Down);
            assert!(!explains_all_absences(&status));
            status.disks[place].slots = 0;
            assert!(explains_all_absences(&status));
        }
        assert!(!explains_all_absences(&wire::GetStatusReply { slots_rebuilding: 1, ..machine_is_away() }));
        assert!(!explains_all_absences(&wire::GetStatusReply { upkeep: None, ..machine_is_away() }));
    }
}
