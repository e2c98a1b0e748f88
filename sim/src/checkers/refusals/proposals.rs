//! Invalid commands that a leader with a bug, or with an outdated view, may propose. All servers must refuse them in the same way.

use bytes::Bytes;
use meta::state::REPORT_ITEMS_MAX;
use proto::wire::command::Action;
use proto::{DiskUuid, wire};

use super::NOBODY;
use crate::world::oracle::Metadata;

/// Invalid changes. Each command gets its own `id`.
pub(super) fn all(latest: &Metadata, id: &dyn Fn() -> Bytes) -> Vec<Action> {
    let mut all = of_tasks(latest, id);
    all.extend(of_groups(latest));
    all.extend(of_nodes(latest));
    all.extend(of_reports());
    all
}

fn of_tasks(latest: &Metadata, id: &dyn Fn() -> Bytes) -> Vec<Action> {
    let disk =
        latest.machine.map().disks().values().find(|disk| disk.duty == placement::AdminState::InService);
    let disk = disk.map_or(NOBODY, |disk| disk.id.0);
    let kind = wire::TaskKind::Rebalance.into();
    let tasks = latest.machine.task_rows().all().map(|task| match task.state() {
        wire::TaskState::Running | wire::TaskState::Paused => {
            let state = wire::TaskState::Cancelled.into();
            Action::EndTask(wire::EndTask { id: task.id, state, ..Default::default() })
        }
        // A task that has ended cannot run again.
        _ => {
            let (state, command_id) = (wire::TaskState::Running.into(), id());
            Action::SetTask(wire::SetTask { id: task.id, state, limit_bytes_per_s: None, command_id })
        }
    });
    let retired =
        latest.machine.map().disks().values().filter(|disk| disk.duty == placement::AdminState::Retired);
    let retired = retired.map(|disk| {
        Action::Undrain(wire::Undrain { disk: disk.id.0, command_id: id(), ..Default::default() })
    });
    let mut all: Vec<Action> = tasks.chain(retired).collect();
    all.extend([
        Action::BeginTask(wire::BeginTask { kind, dry_run: true, command_id: id(), ..Default::default() }),
        Action::NoteScrub(wire::NoteScrub { id: NOBODY, ..Default::default() }),
        Action::FailDisk(wire::FailDisk { disk: NOBODY, ..Default::default() }),
        Action::ForgetLeftovers(wire::ForgetLeftovers { disk }),
        Action::ForgetLeftovers(wire::ForgetLeftovers { disk: NOBODY }),
    ]);
    all
}

fn of_groups(latest: &Metadata) -> Vec<Action> {
    let map = latest.machine.map();
    let profile = map.profiles().keys().next().map_or(NOBODY, |id| id.0);
    let form = |profile, groups| Action::FormSubstitutes(wire::FormSubstitutes { profile, groups });
    let found = |id: u128| {
        Action::FoundCluster(wire::FoundCluster { cluster_id: id.to_be_bytes().to_vec().into(), level: 0 })
    };
    let mut all = vec![form(NOBODY, 1), form(profile, 0), form(profile, NOBODY), found(0), found(1)];
    let Some(group) = map.groups().values().next() else { return all };
    let right = wire::MoveSlot { group: group.id.0, epoch: group.epoch.0, to_disk: NOBODY, slot: 0, task: 0 };
    let in_use = group.slots.last().map_or(NOBODY, |slot| slot.disk.0);
    all.extend([
        Action::MoveSlot(wire::MoveSlot { group: NOBODY, ..right }),
        Action::MoveSlot(wire::MoveSlot { to_disk: in_use, ..right }),
        Action::MoveSlot(wire::MoveSlot { slot: 200, ..right }),
        Action::MoveSlot(wire::MoveSlot { epoch: right.epoch + 1, ..right }),
        Action::MoveSlot(right),
    ]);
    all
}

/// A node that does not exist, so that it leaves no data if it is accepted by mistake.
fn of_nodes(latest: &Metadata) -> Vec<Action> {
    let disk = |uuid| wire::DiskReport {
        uuid: DiskUuid(uuid).to_wire(),
        name: "new".to_owned(),
        ..Default::default()
    };
    let register = |change: &dyn Fn(&mut wire::RegisterNode)| {
        let (site, rack) = ("s1".to_owned(), "r1".to_owned());
        let address = "nowhere:1".to_owned();
        let mut register = wire::RegisterNode {
            takes_refusals: false,
            node: NOBODY,
            incarnation: 1,
            site,
            rack,
            address,
            disks: Vec::new(),
        };
        change(&mut register);
        Action::RegisterNode(register)
    };
    let known = latest.machine.map().nodes().keys().next().map_or(0, |id| id.0);
    vec![
        register(&|node| node.node = 0),
        register(&|node| (node.node, node.incarnation) = (known, 0)),
        register(&|node| node.address.clear()),
        register(&|node| node.site = "no label".to_owned()),
        register(&|node| node.disks = vec![disk(0)]),
        register(&|node| node.disks = vec![disk(5); 2]),
        register(&|node| node.disks = vec![disk(5); 10_000]),
    ]
}

fn of_reports() -> Vec<Action> {
    let drop = wire::DropExtent { group: 1, ..Default::default() };
    let report = |dropped| Action::ReportWork(wire::ReportWork { node: 1, dropped, ..Default::default() });
    vec![
        report(vec![drop.clone(); REPORT_ITEMS_MAX + 1]),
        report(vec![wire::DropExtent { slot: 999, ..drop.clone() }]),
        report(vec![wire::DropExtent { extent: vec![0; 16].into(), ..drop }]),
        Action::SetHealth(wire::SetHealth {
            disks: vec![wire::DiskHealth { disk: 1, health: 1, reason: "x".repeat(100_000) }],
            ..Default::default()
        }),
    ]
}
