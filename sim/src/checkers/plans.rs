//! The plan that an operator sees before a task begins is consistent, in any state of the cluster and at any fullness of its disks.

use meta::leader::tasks::plan::plan;
use meta::state::map::tasks::begin::ExistingTask;
use placement::Disk;
use placement::{DiskSpace, Fills};
use proto::wire;
use simhost::Stream;

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "plans";

/// Plans a task, a different one in each `turn`.
pub(super) fn check(cluster: &Cluster, latest: &Metadata, turn: usize) {
    let draws = cluster.world.stream(NAME).fork(&turn.to_string());
    let disks: Vec<&Disk> = latest.machine.map().disks().values().collect();
    let Some(disk) = draws.pick(&disks).copied() else { return };
    let (kind, node, disk) = match draws.below(5) {
        0 => (wire::TaskKind::DrainNode, disk.node.0, 0),
        1 => (wire::TaskKind::DrainDisk, 0, disk.id.0),
        2 => (wire::TaskKind::FailDisk, 0, disk.id.0),
        _ => (wire::TaskKind::Rebalance, 0, 0),
    };
    let asked = wire::BeginTask { kind: kind.into(), node, disk, ..Default::default() };
    if let Err(text) = judge(latest, &asked, &fills(&draws, &disks)) {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, format!("{kind:?}: {text}"));
    }
}

/// Changes the fullness of the disks.
fn fills(draws: &Stream, disks: &[&Disk]) -> Fills {
    let most = draws.between(0, 100);
    let used = |disk: &&Disk| {
        (disk.id, DiskSpace::new(disk.capacity_bytes / 100 * draws.between(0, most), disk.capacity_bytes))
    };
    let closed = disks.iter().filter(|_| draws.chance(100_000)).map(|disk| disk.id).collect();
    Fills {
        disks: disks.iter().map(used).collect(),
        closed,
        backfill_full_percent: 90,
        full_percent: 95,
        ..Fills::default()
    }
}

fn judge(latest: &Metadata, asked: &wire::BeginTask, fills: &Fills) -> Result<(), String> {
    // A task that cannot begin has a reason, and no plan.
    let Ok(planned) = plan(&latest.machine, asked, fills) else { return Ok(()) };
    let Some(told) = &planned.plan else {
        let runs = matches!(planned.found, ExistingTask::Runs(_));
        return if runs { Ok(()) } else { Err(format!("no plan: {planned:?}")) };
    };
    if let ExistingTask::New(disks) = &planned.found
        && !disks.is_empty()
    {
        let slots: u64 = disks.iter().map(|disk| latest.machine.map().slots_on(*disk)).sum();
        if told.slots != slots {
            return Err(format!("{disks:?} have {slots} slots: {told:?}"));
        }
    }
    let spread = |fills: &wire::Imbalance| fills.fullest_permille.saturating_sub(fills.emptiest_permille);
    if let (Some(before), Some(after)) = (&told.before, &told.after)
        && before.groups_crowded == 0
        && latest
            .machine
            .map()
            .profiles()
            .values()
            .all(|it| !placement::Growth::of(latest.machine.map(), it).is_due())
        && spread(after) > spread(before)
    {
        return Err(format!("it makes disks less even: {told:?}"));
    }
    Ok(())
}
