//! The commands that the leader proposes, honestly or not. Each follower judges a command by its own state.

use guards::{Move, Release, Rule, Swap};

use super::{Model, Refusal, Taken, possible};
use crate::ids::{Disk, Extent, Group, Set, Slot};
use crate::metadata::{Forwarding, Metadata, Row, Version};
use crate::state::{Leader, Recovery, State, Writer};

/// An entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Cluster time passes the end of the extent's lease.
    Expire(Extent),
    /// The grace period of a version begins.
    Delete(Extent),
    /// A deleted version returns.
    Undelete(Extent),
    /// The grace period of a version ends, and its extents become garbage.
    Purge(Extent),
    /// The row of an extent leaves the garbage. The model does not wait for the drops, so the shards may become orphans.
    Forget(Extent),
    /// A slot moves to this disk, for a drain, a rebalance, an outage or a loss.
    Move(Group, Slot, Disk),
    /// `A` is forwarded to this extent.
    Swap(Extent),
    /// The shards of `A` become garbage, since its successor has the bytes.
    Release,
    /// Only a lying leader sends this.
    Forge(Forgery),
}

/// A forged entry or snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forgery {
    /// A report that a slot is rebuilt.
    Rebuilt(Group, Slot),
    /// The commit of a new extent under an invented name, such as the part of an upload, and the end of that name.
    Garbage(Extent),
    /// A purge of `A` in its grace period, by a false time, false reports of full disks, or a weaker setting.
    EarlyPurge,
    /// A snapshot that lacks the version of `A`.
    SnapshotWithoutVersion,
    /// A snapshot that forwards `A` to an extent for which nobody has signed.
    SnapshotWithSwap(Extent),
    /// A snapshot in which `A` was never forwarded.
    SnapshotWithoutSwap,
}

/// The followers that get a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// An honest leader has only this choice.
    Both,
    /// The first follower.
    First,
    /// The second follower.
    Second,
}

impl Model {
    pub(super) fn propose(&self, state: &mut State, command: Command, audience: Audience) -> Taken {
        let is_lie = audience != Audience::Both || matches!(command, Command::Forge(_));
        possible(state.leader == Leader::Lying || !is_lie)?;
        let mut first = state.voter;
        let mut second = state.forked;
        if audience != Audience::Both {
            second = second.or(Some(first));
        }
        if audience != Audience::Second {
            self.apply(state, &mut first.metadata, command)?;
        }
        if audience != Audience::First
            && let Some(second) = &mut second
        {
            self.apply(state, &mut second.metadata, command)?;
        }
        match command {
            Command::Purge(extent) => state.ledger.owed.remove(extent),
            // The moves off lost disks are bounded by the faults.
            Command::Move(group, slot, _) if !self.is_lost(state, group, slot) => {
                state.moves_left = state.moves_left.checked_sub(1).ok_or(Refusal::Impossible)?;
            }
            _ => {}
        }
        state.voter = first;
        state.forked = second;
        Ok(())
    }

    pub(crate) fn is_lost(&self, state: &State, group: Group, slot: Slot) -> bool {
        state.lost_disks.contains(state.metadata().groups[group].disks[slot])
    }

    fn apply(&self, state: &State, metadata: &mut Metadata, command: Command) -> Taken {
        match command {
            Command::Expire(extent) => {
                possible(state.writers[extent] != Writer::NotBegun && !metadata.expired.contains(extent))?;
                metadata.expired.insert(extent);
            }
            Command::Delete(extent) => {
                possible(metadata.versions[extent] == Version::Live)?;
                metadata.versions[extent] = Version::Deleted;
            }
            Command::Undelete(extent) => {
                possible(metadata.versions[extent] == Version::Deleted)?;
                metadata.versions[extent] = Version::Live;
            }
            Command::Purge(extent) => {
                possible(metadata.versions[extent] == Version::Deleted)?;
                purge(metadata, extent);
            }
            Command::Forget(extent) => {
                possible(metadata.rows[extent] == Row::Garbage)?;
                metadata.rows[extent] = Row::Absent;
            }
            Command::Move(group, slot, disk) => {
                self.rules.move_slot(Move {
                    is_target_lost: state.lost_disks.contains(disk),
                    is_target_in_group: self.slot_on(metadata, group, disk).is_some(),
                })?;
                let group = &mut metadata.groups[group];
                group.epoch += 1;
                group.disks[slot] = disk;
                group.since[slot] = group.epoch;
                group.rebuilding.insert(slot);
            }
            Command::Swap(successor) => self.swap(state, metadata, successor)?,
            Command::Release => self.release(state, metadata)?,
            Command::Forge(forgery) => self.forge(state, metadata, forgery)?,
        }
        Ok(())
    }

    fn swap(&self, state: &State, metadata: &mut Metadata, successor: Extent) -> Taken {
        let Writer::Signed { epochs } = state.writers[successor] else { return Err(Refusal::Impossible) };
        self.rules.swap(Swap {
            old_row: metadata.rows[Extent::A].into(),
            is_old_forwarded: metadata.forwarding.is_some(),
            has_old_group_moved: epochs[Group::Old] != metadata.groups[Group::Old].epoch,
            new_row: metadata.rows[successor].into(),
            has_new_group_moved: epochs[Group::New] != metadata.groups[Group::New].epoch,
            is_lease_over: metadata.expired.contains(successor),
        })?;
        forward(metadata, successor);
        Ok(())
    }

    fn release(&self, state: &State, metadata: &mut Metadata) -> Taken {
        let Some(Forwarding { successor, is_released: false }) = metadata.forwarding else {
            return Err(Refusal::Impossible);
        };
        let lost: Set<Slot> = self.slots().filter(|slot| self.is_lost(state, Group::New, *slot)).collect();
        self.rules.release(Release {
            is_needed_by_backup: matches!(&state.recovery, Recovery::Kept(backup) if backup.forwarding.is_none()),
            incomplete: metadata.incomplete(successor).into(),
            unavailable: lost.into(),
        })?;
        metadata.forwarding = Some(Forwarding { successor, is_released: true });
        metadata.retire(Extent::A);
        Ok(())
    }

    fn forge(&self, state: &State, metadata: &mut Metadata, forgery: Forgery) -> Taken {
        match forgery {
            Forgery::Rebuilt(group, slot) => {
                possible(metadata.groups[group].rebuilding.contains(slot))?;
                metadata.groups[group].rebuilding.remove(slot);
            }
            Forgery::Garbage(extent) => {
                possible(state.writers[extent] != Writer::NotBegun && metadata.rows[extent] == Row::Absent)?;
                self.require(Rule::CommitNeedsLease, !metadata.expired.contains(extent))?;
                metadata.rows[extent] = Row::Garbage;
            }
            Forgery::EarlyPurge => {
                self.require(Rule::PurgeNeedsEvidence, false)?;
                purge(metadata, Extent::A);
            }
            Forgery::SnapshotWithoutVersion => {
                self.require(Rule::SnapshotKeepsVersions, false)?;
                purge(metadata, Extent::A);
            }
            Forgery::SnapshotWithSwap(successor) => {
                possible(metadata.is_stored(Extent::A) && metadata.forwarding.is_none())?;
                self.require(Rule::SnapshotNeedsStatement, false)?;
                forward(metadata, successor);
            }
            Forgery::SnapshotWithoutSwap => {
                let forwarding = metadata.forwarding.take().ok_or(Refusal::Impossible)?;
                self.require(Rule::SnapshotKeepsRelease, !forwarding.is_released)?;
                self.require(Rule::SnapshotKeepsSwap, forwarding.is_released)?;
                metadata.rows[forwarding.successor] = Row::Absent;
                metadata.rows[Extent::A] = Row::Stored { missing: metadata.missing(Extent::A) };
            }
        }
        Ok(())
    }
}

fn forward(metadata: &mut Metadata, successor: Extent) {
    metadata.rows[successor] = Row::Stored { missing: Set::EMPTY };
    metadata.forwarding = Some(Forwarding { successor, is_released: false });
}

fn purge(metadata: &mut Metadata, named: Extent) {
    metadata.versions[named] = Version::Absent;
    metadata.retire(named);
    metadata.retire(metadata.current(named));
    if named == Extent::A {
        metadata.forwarding = None;
    }
}
