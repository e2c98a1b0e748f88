//! The steps that the search tries in each state.

use super::{Audience, Command, Forgery, Model, Step};
use crate::ids::{Extent, Group, Slot};
use crate::metadata::Answer;

impl Model {
    /// All steps within the bounds.
    pub fn candidates(&self) -> Vec<Step> {
        let bounds = self.bounds;
        let mut steps = Vec::new();
        for extent in self.written() {
            steps.push(Step::Open(extent));
            steps.extend(self.slots().map(|slot| Step::Write(extent, slot)));
            steps.extend(match extent.group() {
                Group::Old => [Step::Commit(extent), Step::Refresh(extent)],
                Group::New => [Step::Sign(extent), Step::SignAlone(extent)],
            });
        }
        for command in self.commands() {
            steps.push(Step::Apply(command, Audience::Both));
            if bounds.forks && !matches!(command, Command::Move(..)) {
                steps.extend([Audience::First, Audience::Second].map(|one| Step::Apply(command, one)));
            }
        }
        self.add_steps_of_nodes(&mut steps);
        if bounds.faults == 0 {
            steps.retain(|step| !matches!(step, Step::LoseDisk(_) | Step::Damage(..)));
        }
        if bounds.gets {
            steps.extend([Step::PlanGet, Step::Read]);
        }
        if bounds.has_liar() {
            steps.extend([Step::Compromise, Step::ReplaceLeader(Audience::Both)]);
        }
        if bounds.forks {
            steps.extend([Audience::First, Audience::Second].map(Step::ReplaceLeader));
            steps.push(Step::CompromiseWhileLagging);
        }
        if bounds.restores {
            steps.extend([Step::BackUp, Step::RotateBackups, Step::Restore, Step::Salvage, Step::EndSalvage]);
        }
        steps
    }

    /// The extents that are written after the first state.
    fn written(&self) -> impl Iterator<Item = Extent> {
        let bounds = self.bounds;
        let puts = Extent::PUTS.into_iter().skip(bounds.begins_with_a.into()).take(bounds.puts.into());
        puts.chain(Extent::SUCCESSORS.into_iter().take(bounds.recodings.into()))
    }

    fn extents(&self) -> Vec<Extent> {
        let stored = if self.bounds.begins_with_a { Some(Extent::A) } else { None };
        stored.into_iter().chain(self.written()).collect()
    }

    fn groups(&self) -> &'static [Group] {
        if self.bounds.recodings > 0 { &[Group::Old, Group::New] } else { &[Group::Old] }
    }

    fn has_moves(&self) -> bool {
        self.bounds.moves > 0 || self.bounds.faults > 0
    }

    fn commands(&self) -> Vec<Command> {
        let bounds = self.bounds;
        let mut commands = Vec::from_iter(self.written().map(Command::Expire));
        let mut forgeries = vec![Forgery::EarlyPurge, Forgery::SnapshotWithoutVersion];
        for extent in self.extents() {
            commands.push(Command::Forget(extent));
            if extent.group() == Group::New {
                commands.push(Command::Swap(extent));
                forgeries.extend([Forgery::Garbage(extent), Forgery::SnapshotWithSwap(extent)]);
            } else if bounds.deletes {
                commands.extend([Command::Delete(extent), Command::Undelete(extent), Command::Purge(extent)]);
            }
        }
        if bounds.recodings > 0 {
            commands.push(Command::Release);
            forgeries.push(Forgery::SnapshotWithoutSwap);
        }
        let may_move = |slot: &Slot| self.has_moves() && (slot.0 == 0 || !bounds.moves_one_slot);
        for &group in self.groups() {
            for slot in self.slots().filter(may_move) {
                commands.extend(self.disks().map(|disk| Command::Move(group, slot, disk)));
                if bounds.false_places {
                    forgeries.push(Forgery::Rebuilt(group, slot));
                }
            }
        }
        if bounds.has_liar() {
            commands.extend(forgeries.into_iter().map(Command::Forge));
        }
        commands
    }

    fn add_steps_of_nodes(&self, steps: &mut Vec<Step>) {
        for disk in self.disks() {
            steps.extend([Step::Report(disk), Step::Drop(disk), Step::Abandon(disk), Step::LoseDisk(disk)]);
            for extent in self.extents() {
                steps.extend(Answer::ALL.map(|answer| Step::Confirm(disk, extent, answer)));
                steps.extend(
                    [Step::Scrub, Step::TakeFill, Step::Repair, Step::Damage].map(|step| step(disk, extent)),
                );
            }
            if self.has_moves() || self.bounds.false_places {
                for &group in self.groups() {
                    steps.push(Step::TakeRebuild(disk, group));
                    steps.extend(self.slots().map(|slot| Step::BeginVacate(disk, group, slot)));
                }
                steps.extend(self.disks().map(|other| Step::List(disk, other)));
                steps.push(Step::FinishVacate(disk));
            }
        }
    }
}
