//! The registration of a node with its disks.

use std::collections::BTreeSet;

use placement::labels::{UNCONFIRMED, is_doubtful};
use placement::{AdminState, Disk, Group, Health, Node, REASON_BYTES_MAX, check_group};
use proto::{DiskId, DiskUuid, ErrorCode, GroupId, Label, Level, NodeId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, broken, invalid, refuse};
use crate::db::parse::shortened;
use crate::db::tx::Tx;
use crate::map::MapLayer;
use crate::map::admin_state::RETIRED;
use crate::map::tasks::{DrainCause, Job, Leave, Task};

/// Most disks of one node.
const DISKS_MAX: usize = 1024;
const NOT_ATTACHED: &str = "its node started without it";

/// A disk as the node reports it.
struct Reported {
    uuid: DiskUuid,
    name: Label,
    capacity_bytes: u64,
    failure: String,
}

impl MapLayer {
    pub(crate) fn register_node(&mut self, tx: &mut Tx<'_>, register: wire::RegisterNode) -> Result<Outcome> {
        let node = parse_node(&register)?;
        let reported = parse_disks(&register.disks)?;
        let known = self.map.nodes().get(&node.id);
        if let Some(known) = known.filter(|known| known.incarnation > node.incarnation) {
            let sentence = format!(
                "node {} is known with incarnation {}, this is {}: another daemon with this id runs, or ran with \
                 a clock ahead; stop it, or give this one an id of its own",
                node.id, known.incarnation, node.incarnation
            );
            return Err(refuse(ErrorCode::StaleNode, sentence));
        }
        let new = reported.iter().filter(|disk| self.map.disk_by_uuid(disk.uuid).is_none()).count();
        let room = u32::try_from(new).ok().and_then(|new| self.totals.next_disk.max(1).checked_add(new));
        let next_disk = room.ok_or_else(|| invalid("the ids of disks are used up"))?;

        let moved = known.is_some_and(|known| (&known.site, &known.rack) != (&node.site, &node.rack));
        let mut touched: BTreeSet<DiskId> = BTreeSet::new();
        if moved {
            touched.extend(self.map.disks_of(node.id).map(|disk| disk.id));
        }
        let id = node.id;
        let is_doubtful = self.has_doubtful_label(&node);
        let mut changed = self.put_node(tx, node);
        let mut disks = Vec::new();
        for disk in reported {
            let disk = self.identify(tx, id, disk);
            if self.map.disks().get(&disk.id).is_some_and(|before| before.node != id) {
                touched.insert(disk.id);
            }
            disks.push(disk.id);
            changed |= self.put_disk(tx, disk).map_err(broken)?;
        }
        self.totals.next_disk = next_disk;
        changed |= self.detach_others(tx, id, &disks)?;
        self.await_confirmation(tx, id, is_doubtful)?;
        let groups =
            touched.iter().flat_map(|disk| self.map.groups_on(*disk)).map(|group| group.id).collect();
        self.judge_again(tx, &groups)?;
        if changed {
            self.map_changed();
        }
        Ok(Outcome::RegisterNode(wire::RegisterNodeReply {
            cluster_id: self.totals.cluster_id.clone(),
            disks: disks.into_iter().map(|disk| disk.0).collect(),
            ..Default::default()
        }))
    }

    /// Whether the node would make a new site or split a rack, in a cluster that has groups.
    fn has_doubtful_label(&self, node: &Node) -> bool {
        let is_confirmed = |node: &&Node| {
            self.map.disks_of(node.id).any(|disk| disk.duty == AdminState::InService)
                && self.map.disks_of(node.id).all(|disk| !disk.awaits_confirmation())
        };
        let known = Vec::from_iter(
            self.map
                .nodes()
                .values()
                .filter(is_confirmed)
                .map(|node| (node.site.as_str(), node.rack.as_str())),
        );
        self.level() >= Level::TOPOLOGY
            && !self.map.groups().is_empty()
            && is_doubtful((node.site.as_str(), node.rack.as_str()), &known)
    }

    /// Takes the disks of a node with a doubtful label out of service, until an operator confirms the label or corrects it.
    fn await_confirmation(&mut self, tx: &mut Tx<'_>, node: NodeId, is_doubtful: bool) -> Result<()> {
        let (duty, reason) =
            if is_doubtful { (AdminState::Draining, UNCONFIRMED) } else { (AdminState::InService, "") };
        let changes = |disk: &&Disk| {
            if is_doubtful {
                disk.duty == AdminState::InService
            } else {
                disk.awaits_confirmation() && self.tasks.of_disk(disk.id).is_none()
            }
        };
        let disks = Vec::from_iter(self.map.disks_of(node).filter(changes).map(|disk| disk.id));
        self.set_duty(tx, &disks, duty, reason)
    }

    /// The disk under its known id, or a new disk. A known disk keeps its administrative state, and a retired disk stays down.
    fn identify(&mut self, tx: &mut Tx<'_>, node: NodeId, reported: Reported) -> Disk {
        let Reported { uuid, name, capacity_bytes, failure } = reported;
        let health = if failure.is_empty() { Health::Up } else { Health::Down };
        if let Some(known) = self.map.disk_by_uuid(uuid) {
            let (health, reason) = match known.duty {
                AdminState::Retired => (Health::Down, RETIRED.to_owned()),
                _ => (health, failure),
            };
            return Disk { node, name, capacity_bytes, health, reason, ..known.clone() };
        }
        let id = DiskId(self.totals.next_disk.max(1));
        self.totals.next_disk = id.0.saturating_add(1);
        self.note_replacement(tx, node, &name, id);
        let (duty, duty_reason) = self.drain_with_its_node(tx, node, id).unwrap_or_default();
        let (damaged_shards, damaged_since) = (0, Timestamp::ZERO);
        let reason = failure;
        Disk {
            id,
            uuid,
            node,
            name,
            capacity_bytes,
            health,
            reason,
            duty,
            duty_reason,
            damaged_shards,
            damaged_since,
            down_since: Timestamp::ZERO,
        }
    }

    /// Notes a new disk as the replacement of a disk that is being replaced, if both have the same name.
    fn note_replacement(&mut self, tx: &mut Tx<'_>, node: NodeId, name: &Label, new: DiskId) {
        let old = self.map.disks_of(node).filter(|old| old.name == *name);
        let awaits_disk = |task: &&Task| matches!(&task.job, Job::Drain(drain) if drain.cause == DrainCause::Disk(Leave::Replace(None)));
        let Some(mut task) = old.filter_map(|old| self.tasks.of_disk(old.id)).find(awaits_disk).cloned()
        else {
            return;
        };
        if let Job::Drain(drain) = &mut task.job {
            drain.cause = DrainCause::Disk(Leave::Replace(Some(new)));
        }
        self.put_task(tx, task);
    }

    /// Takes a new disk out of service when its node is being drained.
    fn drain_with_its_node(
        &mut self,
        tx: &mut Tx<'_>,
        node: NodeId,
        new: DiskId,
    ) -> Option<(AdminState, String)> {
        let mut task = self.tasks.active().find(|task| task.drained_node() == Some(node))?.clone();
        let reason = task.to_string();
        if let Job::Drain(drain) = &mut task.job {
            drain.disks.push(new);
            drain.disks.sort_unstable();
        }
        self.put_task(tx, task);
        Some((AdminState::Draining, reason))
    }

    /// Marks the node's other disks as down, since no daemon serves them.
    fn detach_others(&mut self, tx: &mut Tx<'_>, node: NodeId, attached: &[DiskId]) -> Result<bool> {
        let others: Vec<Disk> =
            self.map.disks_of(node).filter(|disk| !attached.contains(&disk.id)).cloned().collect();
        let mut changed = false;
        for disk in others {
            let reason = if disk.duty == AdminState::Retired { RETIRED } else { NOT_ATTACHED };
            let disk = Disk { health: Health::Down, reason: reason.to_owned(), ..disk };
            changed |= self.put_disk(tx, disk).map_err(broken)?;
        }
        Ok(changed)
    }

    /// Checks groups against their policy again, after a change of their failure domains.
    pub(crate) fn judge_again(&mut self, tx: &mut Tx<'_>, groups: &BTreeSet<GroupId>) -> Result<()> {
        let mut judged = Vec::new();
        for group in groups.iter().filter_map(|id| self.map.groups().get(id)) {
            let Some(profile) = self.map.profiles().get(&group.profile) else { continue };
            let below_policy = check_group(&self.map, profile, &group.slots).is_err();
            if below_policy != group.below_policy {
                judged.push(Group { below_policy, ..group.clone() });
            }
        }
        for group in judged {
            self.put_group(tx, group)?;
        }
        Ok(())
    }
}

fn parse_node(register: &wire::RegisterNode) -> Result<Node> {
    if register.node == 0 {
        return Err(invalid("the node id is 0; node ids begin at 1"));
    }
    Ok(Node::try_from(wire::Node {
        id: register.node,
        site: register.site.clone(),
        rack: register.rack.clone(),
        address: register.address.clone(),
        health: Health::Up.to_wire(),
        incarnation: register.incarnation,
    })?)
}

fn parse_disks(reports: &[wire::DiskReport]) -> Result<Vec<Reported>> {
    if reports.len() > DISKS_MAX {
        return Err(invalid(format!(
            "the node reports {} disks; at most {DISKS_MAX} are allowed",
            reports.len()
        )));
    }
    let mut uuids = BTreeSet::new();
    reports
        .iter()
        .map(|report| {
            let uuid = DiskUuid::from_wire(&report.uuid)?;
            if uuid == DiskUuid(0) {
                return Err(invalid(format!("disk {:?} has the uuid 0: format it again", report.name)));
            }
            if !uuids.insert(uuid) {
                return Err(invalid(format!("two disks have the uuid {uuid}: one is a copy; detach it")));
            }
            Ok(Reported {
                uuid,
                name: report.name.parse()?,
                capacity_bytes: report.capacity_bytes,
                failure: shortened(&report.failure, REASON_BYTES_MAX),
            })
        })
        .collect()
}
