//! Two disks with one UUID. This module decides which of them serves.
//!
//! `ddrescue` and the clone of a machine copy the UUID with the data. The copy is older than the original from its first moment
//! on, so it must not take the place of a disk that serves. But a disk may also have moved to another node. So the place in the map
//! decides: a disk keeps its id until it is down there.
//!
//! The leader takes refused disks out of a registration before it proposes that. So they do not keep the node's other disks from
//! serving, and the effect of a registration on the replicated state is the same on all servers.

use env::Monotonic;
use placement::{AdminState, ClusterMap, Disk, Health};
use proto::{DiskUuid, NodeId, wire};

use crate::health::liveness::Liveness;

/// The decision about the disks of one registration.
pub(crate) struct Admission {
    /// For each reported disk, whether it is registered.
    admitted: Vec<bool>,
    refusals: Vec<wire::DiskRefusal>,
}

impl Admission {
    /// Takes the disks out of the request that must not be registered.
    pub(crate) fn apply(
        map: &ClusterMap,
        liveness: &Liveness,
        register: &mut wire::RegisterNode,
        now: Monotonic,
    ) -> Self {
        let mut admission = Self { admitted: Vec::new(), refusals: Vec::new() };
        for report in &register.disks {
            let refusal = refusal(map, liveness, register, report, now);
            // A disk that is still being opened is named only so that its copy cannot pass for the original.
            let is_opening = register.takes_refusals && report.trouble() == wire::DiskTrouble::Opening;
            admission.admitted.push(refusal.is_none() && !is_opening);
            admission.refusals.extend(refusal);
        }
        let mut admitted = admission.admitted.iter();
        register.disks.retain(|_| admitted.next() == Some(&true));
        admission
    }

    /// Makes the reply fit the request as the node has sent it.
    pub(crate) fn complete(self, reply: &mut wire::RegisterNodeReply) {
        let mut ids = std::mem::take(&mut reply.disks).into_iter();
        for is_admitted in self.admitted {
            reply.disks.push(if is_admitted { ids.next().unwrap_or(0) } else { 0 });
        }
        reply.refusals = self.refusals;
    }
}

fn refusal(
    map: &ClusterMap,
    liveness: &Liveness,
    register: &wire::RegisterNode,
    report: &wire::DiskReport,
    now: Monotonic,
) -> Option<wire::DiskRefusal> {
    let refused =
        |reason: String| wire::DiskRefusal { name: report.name.clone(), reason, ..Default::default() };
    let known = map.disk_by_uuid(DiskUuid::from_wire(&report.uuid).ok()?);
    // An older node would give both disks the same id, so `apply` has to refuse its whole registration.
    if register.takes_refusals {
        let twins = register.disks.iter().filter(|other| other.uuid == report.uuid);
        let original = twins.min_by_key(|twin| (twin.disk == 0, !is_in_its_bay(known, register, twin)))?;
        if original.name != report.name {
            return Some(refused(format!("it is a copy of the disk in {} of this node", original.name)));
        }
    }

    let known = known.filter(|_| !is_in_its_bay(known, register, report))?;
    if known.duty == AdminState::Retired {
        return Some(refused(format!("it is disk {}, which is retired", known.id)));
    }
    if known.node == NodeId(register.node) || map.disk_health(known.id) == Health::Down {
        return None;
    }
    let is_served = liveness.report(map, known.id).is_some_and(|report| report.failure.is_empty());
    let heard_ago = liveness.heard_ago(known.node, now).filter(|_| is_served);
    Some(wire::DiskRefusal {
        may_have_moved: true,
        served_ms_ago: heard_ago.and_then(|ago| u64::try_from(ago.as_millis()).ok()),
        ..refused(format!(
            "it is a copy of disk {}, which serves in {} of node {}",
            known.id, known.name, known.node
        ))
    })
}

fn is_in_its_bay(known: Option<&Disk>, register: &wire::RegisterNode, report: &wire::DiskReport) -> bool {
    known.is_some_and(|known| known.node == NodeId(register.node) && known.name.as_str() == report.name)
}
