//! The steps of background work at which a trap can wait, and how their calls are recognised.

use env::Priority;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ExtentId, GroupId, wire};
use simhost::disk::DiskCall;

/// A kind of call that a repair, a move, a recoding, a drop or a scrub makes over the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A node takes work that includes repairs or moves. Only the answer shows that.
    TakeRepairs,
    /// A node takes only drops. Only the answer shows that.
    TakeDrops,
    /// A node that repairs or moves asks for the extents of a group.
    ExtentsToRepair,
    /// A search for orphans or a scrub asks for them.
    ExtentsToCompare,
    /// A node reads shards to reconstruct others.
    ReadForRepair,
    /// A node reads shards that it copies or recodes.
    ReadForMove,
    /// A scrub asks for the digest of a shard.
    ReadDigest,
    ReportRepair,
    ReportDrop,
    /// A node reports shards that it lacks, or should not have.
    ReportFinding,
    ConfirmDrops,
    /// A node asks for the newest map.
    Map,
    /// It does so while it has to drop a whole slot.
    MapBeforeDrop,
    /// It asks for the new disk of that slot.
    Placement,
    /// It asks that disk for its shards.
    ListShards,
    /// The leader gives a node its part in a recoding.
    Recode,
    /// That node writes a new shard.
    WriteRecoded,
}

/// The work that a node has taken lately. It tells calls apart that look alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Repairs,
    DropsSlot,
    Drops,
}

impl Step {
    /// The steps of every cluster.
    pub(crate) const COMMON: [Self; 15] = [
        Self::TakeRepairs,
        Self::TakeDrops,
        Self::ExtentsToRepair,
        Self::ExtentsToCompare,
        Self::ReadForRepair,
        Self::ReadForMove,
        Self::ReadDigest,
        Self::ReportRepair,
        Self::ReportDrop,
        Self::ReportFinding,
        Self::ConfirmDrops,
        Self::Map,
        Self::MapBeforeDrop,
        Self::Placement,
        Self::ListShards,
    ];

    /// The step of a request between servers. `caller_does` tells the activities of its sender.
    pub(super) fn of_request(call: &Call, caller_does: impl Fn(Activity) -> bool) -> Option<Self> {
        Some(match call {
            Call::ListGroupExtents(_) if caller_does(Activity::Repairs) => Self::ExtentsToRepair,
            Call::ListGroupExtents(_) => Self::ExtentsToCompare,
            Call::ReadShard(read) if read.digest => Self::ReadDigest,
            Call::ReadShard(read) if read.is_move => Self::ReadForMove,
            Call::ReadShard(_) => Self::ReadForRepair,
            Call::ReportWork(report) if !report.filled.is_empty() || !report.rebuilt.is_empty() => {
                Self::ReportRepair
            }
            Call::ReportWork(report) if !report.dropped.is_empty() => Self::ReportDrop,
            Call::ReportWork(_) => Self::ReportFinding,
            // Without extents, a node only asks for the voters.
            Call::ConfirmDrops(confirm) if !confirm.extents.is_empty() => Self::ConfirmDrops,
            Call::GetNodeMap(_) if caller_does(Activity::DropsSlot) => Self::MapBeforeDrop,
            Call::GetNodeMap(_) => Self::Map,
            Call::GetPlacement(_) => Self::Placement,
            // Without a disk, the leader only tests whether it reaches the node.
            Call::ListShards(list) if list.disk != 0 => Self::ListShards,
            Call::RecodeExtents(_) => Self::Recode,
            Call::WriteShard(_) => Self::WriteRecoded,
            _ => return None,
        })
    }

    /// The step of a page of work. An empty page has none.
    pub(super) fn of_work(work: &wire::TakeWorkReply) -> Option<Self> {
        if !work.fills.is_empty() || !work.rebuilds.is_empty() {
            Some(Self::TakeRepairs)
        } else if !work.drops.is_empty() {
            Some(Self::TakeDrops)
        } else {
            None
        }
    }

    /// Whether a trap can recognise the request, and not only the answer.
    pub(crate) fn shows_in_request(self) -> bool {
        !matches!(self, Self::TakeRepairs | Self::TakeDrops)
    }
}

/// The work for which a node calls its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskWork {
    /// A reconstruction, or a compaction.
    Repair,
    /// A copy, or a recoding.
    Move,
    Scrub,
    Drop,
}

impl DiskWork {
    /// The work of a call. Deletions have the priority of clients, so any such write of a node that `is_dropping` counts as one.
    pub(super) fn of(call: DiskCall, priority: Priority, is_dropping: bool) -> Option<Self> {
        match priority {
            Priority::Repair => Some(Self::Repair),
            Priority::Move => Some(Self::Move),
            Priority::Scrub => Some(Self::Scrub),
            Priority::Client if is_dropping && call != DiskCall::Read => Some(Self::Drop),
            Priority::Client => None,
        }
    }
}

/// The stripes that one node reads from another with one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    extent: ExtentId,
    first: u32,
    last: u32,
}

impl Run {
    pub(super) fn of(call: &Call) -> Option<Self> {
        let Call::ReadShard(read) = call else { return None };
        let shard = read.shard.as_ref().filter(|_| !read.digest)?;
        let extent = ExtentId::from_wire(&shard.extent).ok()?;
        Some(Self { extent, first: shard.stripe, last: shard.stripe.saturating_add(read.following) })
    }

    pub(super) fn is_of_long_extent(self) -> bool {
        self.last > 0
    }

    pub(super) fn has_first_stripe_of(self, other: Self) -> bool {
        self.extent == other.extent && (self.first..=self.last).contains(&other.first)
    }
}

/// The first group that a call concerns.
pub(super) fn group_of(call: &Call, reply: Option<&Reply>) -> Option<GroupId> {
    let group = match (call, reply) {
        (_, Some(Reply::TakeWork(work))) => {
            let fills = work.fills.iter().map(|fill| &fill.placement);
            let rebuilds = work.rebuilds.iter().map(|rebuild| &rebuild.placement);
            let repaired = fills.chain(rebuilds).flatten().map(|placement| placement.group);
            repaired.chain(work.drops.iter().map(|drop| drop.group)).next()?
        }
        (Call::ReportWork(report), _) => {
            let extents = [&report.filled, &report.lost, &report.damaged, &report.misfits];
            let extents = extents.into_iter().flatten().map(|item| item.group);
            let drops = report.dropped.iter().chain(&report.strays).map(|item| item.group);
            report.rebuilt.iter().map(|item| item.group).chain(extents).chain(drops).next()?
        }
        (Call::ListGroupExtents(list), _) => list.group,
        (Call::ListShards(list), _) => list.group,
        (Call::GetPlacement(get), _) => get.group,
        (Call::ReadShard(read), _) => read.shard.as_ref()?.group,
        (Call::WriteShard(write), _) => write.shard.as_ref()?.group,
        (Call::ConfirmDrops(confirm), _) => confirm.extents.first()?.group,
        (Call::RecodeExtents(recode), _) => recode.swaps.first()?.new.first()?.group,
        _ => return None,
    };
    Some(GroupId(group))
}
