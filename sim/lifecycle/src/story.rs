//! A counterexample in English.

use std::fmt::Write;

use crate::healing::Healer;
use crate::ids::{Disk, Extent, Group, Set, Slot};
use crate::metadata::{Answer, Row, Voter};
use crate::promises::Promise;
use crate::state::{Get, Job, Leader, State, Writer};
use crate::steps::{Audience, Command, Forgery, Model, Step};

/// The steps of a run that is shown when a cluster does not heal.
const HEALING_STEPS_SHOWN: usize = 25;

/// The numbered steps of a counterexample, the broken promise, and the last state. The text ends at a step that is not allowed.
pub fn tell(model: &Model, promise: Promise, steps: &[Step]) -> String {
    let mut state = model.start();
    let mut lines = vec![format!("At first, slot N of each group is on disk N.{}", inventory(model, &state))];
    for (number, step) in (1..).zip(steps) {
        let Ok(next) = model.next(&state, *step) else { break };
        lines.push(format!("{number:3}. {}.", sentence(model, *step, &state, &next)));
        state = next;
    }
    match promise {
        Promise::Kept => {
            lines.push("A shard of an acknowledged version is on no disk, and no fault has struck it.".into())
        }
        Promise::Readable if state.get == Get::Failed => {
            lines.push("The get of a stored version has failed.".into())
        }
        Promise::Readable => lines.push(
            "A reader does not find a shard that the receipt counts, and no fault has struck it.".into(),
        ),
        Promise::Heals => {
            lines.push(
                "The cluster does not heal from here. It ends with a missing shard or a leftover:".into(),
            );
            let mut run = Vec::new();
            let start = state;
            Healer::new(*model).heals(&start, |step, next| {
                run.push(format!("   - {}.", sentence(model, step, &state, next)));
                state = *next;
            });
            lines.extend(run.into_iter().take(HEALING_STEPS_SHOWN));
        }
    }
    lines.join("\n") + &inventory(model, &state)
}

/// The rows and the shards of all extents.
fn inventory(model: &Model, state: &State) -> String {
    let mut text = String::new();
    for extent in Extent::ALL.into_iter().filter(|extent| state.writers[*extent] != Writer::NotBegun) {
        let row = match state.metadata().rows[extent] {
            Row::Absent => "has no row".to_owned(),
            Row::Garbage => "is garbage".to_owned(),
            Row::Stored { .. } if state.metadata().current(extent) != extent => "is forwarded".to_owned(),
            Row::Stored { .. } => "is stored".to_owned(),
        };
        let mut shards = Vec::new();
        for slot in model.slots() {
            let disks = model.disks().filter(|disk| state.has(*disk, extent, slot));
            shards.extend(disks.map(|disk| format!("{} on disk {}", slot.0, disk.0)));
        }
        let shards = if shards.is_empty() { "none".to_owned() } else { shards.join(", ") };
        let _ = write!(text, "\n     Extent {extent:?} {row}. Its shards: {shards}.");
    }
    text
}

fn sentence(model: &Model, step: Step, before: &State, after: &State) -> String {
    match step {
        Step::Open(it) if it.group() == Group::Old => format!("A client gets a lease for extent {it:?}"),
        Step::Open(it) => format!("A node gets a lease, and begins to recode extent A into {it:?}"),
        Step::Write(extent, slot) => match before.writers[extent] {
            Writer::Writing(writes) | Writer::Late(writes) => {
                format!("Disk {} stores shard {} of {extent:?}", writes.disks[slot].0, slot.0)
            }
            _ => String::new(),
        },
        Step::Refresh(it) => format!("The writer of {it:?} learns the new epoch, and the disks of the slots"),
        Step::Commit(it) => {
            let missing = slots(model, after.metadata().missing(it));
            format!("The client commits {it:?}, names {missing} as missing, and gets its receipt")
        }
        Step::Sign(it) => format!("A second node compares {it:?} with A, and both nodes sign the swap"),
        Step::SignAlone(it) => {
            format!("A lying node signs the swap of A for {it:?}, which it has not written")
        }
        Step::PlanGet => {
            format!("A get learns that it has to read {:?}", before.metadata().current(Extent::A))
        }
        Step::Read => "The get asks the disks for the shards".to_owned(),
        Step::Apply(command, Audience::Both) => format!("In the log, {}", entry(command)),
        Step::Apply(command, Audience::First) => format!("For follower 1 only, {}", entry(command)),
        Step::Apply(command, Audience::Second) => format!("For follower 2 only, {}", entry(command)),
        Step::Scrub(Disk(disk), it) => format!("Disk {disk} reports that it lacks its shard of {it:?}"),
        Step::TakeFill(Disk(disk), it) => format!("Disk {disk} takes the work to repair its shard of {it:?}"),
        Step::TakeRebuild(Disk(disk), group) => {
            format!("Disk {disk} lists the extents of {}, to rebuild its slot", name(group))
        }
        Step::Repair(disk, it) if before.metadata() != after.metadata() => {
            format!("Disk {} cannot repair its shard of {it:?}, and reports it as missing", disk.0)
        }
        Step::Repair(Disk(disk), it) => format!("Disk {disk} copies or reconstructs its shard of {it:?}"),
        Step::Report(Disk(disk)) => {
            format!("Disk {disk} reports that its work is done, and the metadata accepts that")
        }
        Step::Confirm(Disk(disk), it, answer) => {
            format!("Disk {disk} asks about {it:?}. {}", votes(model, before, it, answer))
        }
        Step::Drop(disk) | Step::FinishVacate(disk) => {
            let dropped =
                Extent::ALL.into_iter().filter(|it| before.shards[disk][*it] != after.shards[disk][*it]);
            format!("Disk {} drops its shards of {}", disk.0, extents(dropped.collect()))
        }
        Step::BeginVacate(Disk(disk), group, Slot(slot)) => {
            format!("The leader tells disk {disk} that slot {slot} of {} has left it", name(group))
        }
        Step::List(disk, Disk(other)) => {
            let Job::Vacate { staying: Some(staying), .. } = after.jobs[disk] else { return String::new() };
            format!(
                "Disk {} is told that disk {other} has the slot, asks it, and decides to keep {}",
                disk.0,
                extents(staying)
            )
        }
        Step::Abandon(Disk(disk)) => format!("Disk {disk} abandons its job"),
        Step::LoseDisk(Disk(disk)) => format!("Disk {disk} is lost"),
        Step::Damage(Disk(disk), it) => format!("The shard of {it:?} on disk {disk} is damaged"),
        Step::Compromise => "An intruder takes over the leader".to_owned(),
        Step::CompromiseWhileLagging => {
            "An intruder takes over the leader, while follower 2 has none of the entries so far".to_owned()
        }
        Step::ReplaceLeader(Audience::Second) => {
            "Operators shut the leader out, and go on with the state of follower 2".to_owned()
        }
        Step::ReplaceLeader(_) => {
            "Operators shut the leader out, and go on with the state of follower 1".to_owned()
        }
        Step::BackUp => "Operators back up the metadata".to_owned(),
        Step::RotateBackups => {
            "All kept backups now have the swap, but operators still have a copy of the first one".to_owned()
        }
        Step::Restore => "The metadata is lost, and operators restore the first backup".to_owned(),
        Step::Salvage => "Operators run the salvage".to_owned(),
        Step::EndSalvage => "The 7 days after the restore end".to_owned(),
    }
}

fn entry(command: Command) -> String {
    match command {
        Command::Expire(it) => format!("the lease of {it:?} ends"),
        Command::Delete(it) => format!("the version of {it:?} is deleted"),
        Command::Undelete(it) => format!("the version of {it:?} is undeleted"),
        Command::Purge(it) => format!("the grace period of {it:?} ends, and it is purged"),
        Command::Forget(it) => format!("the row of {it:?} leaves the garbage"),
        Command::Move(group, Slot(slot), Disk(disk)) => {
            format!("slot {slot} of {} moves to disk {disk}", name(group))
        }
        Command::Swap(it) => format!("the swap forwards A to {it:?}"),
        Command::Release => "the old extent A is released".to_owned(),
        Command::Forge(Forgery::Rebuilt(group, Slot(slot))) => {
            format!("the leader invents the report that slot {slot} of {} is rebuilt", name(group))
        }
        Command::Forge(Forgery::Garbage(it)) => {
            format!("the leader commits {it:?} under an invented name, and makes it garbage")
        }
        Command::Forge(Forgery::EarlyPurge) => {
            "the leader deletes A, and purges it in its grace period".to_owned()
        }
        Command::Forge(Forgery::SnapshotWithoutVersion) => {
            "a forged snapshot lacks the version of A".to_owned()
        }
        Command::Forge(Forgery::SnapshotWithSwap(it)) => {
            format!("a forged snapshot forwards A to {it:?}, for which no node has signed")
        }
        Command::Forge(Forgery::SnapshotWithoutSwap) => "a forged snapshot undoes the swap".to_owned(),
    }
}

fn votes(model: &Model, state: &State, extent: Extent, answer: Answer) -> String {
    let leader = if state.leader == Leader::Lying { "The lying leader" } else { "The leader" };
    let mut voters = match state.followers().map(|voter| voter.answers[extent].contains(answer)) {
        [true, true] => format!("{leader} and both followers say"),
        [true, false] => format!("{leader} and follower 1 say"),
        [false, true] => format!("{leader} and follower 2 say"),
        [false, false] => format!("{leader} alone says"),
    };
    let has_answered = |voter: &&Voter| voter.answers[extent].contains(answer);
    let mut answering = state.followers().into_iter().filter(has_answered);
    if answering.any(|voter| model.answer(&voter.metadata, extent) != Some(answer)) {
        voters.push_str(", from an earlier state,");
    }
    match answer {
        Answer::Unneeded => format!("{voters} that it is not needed"),
        Answer::NoSwap => format!("{voters} that no swap names it"),
        Answer::ReleasedForX => format!("{voters} that X has replaced it"),
        Answer::ReleasedForY => format!("{voters} that Y has replaced it"),
    }
}

fn name(group: Group) -> &'static str {
    match group {
        Group::Old => "the first group",
        Group::New => "the new group",
    }
}

fn slots(model: &Model, set: Set<Slot>) -> String {
    list(model.slots().filter(|slot| set.contains(*slot)).map(|slot| format!("slot {}", slot.0)), "no slot")
}

fn extents(set: Set<Extent>) -> String {
    list(Extent::ALL.into_iter().filter(|it| set.contains(*it)).map(|it| format!("{it:?}")), "no extent")
}

fn list(names: impl Iterator<Item = String>, if_empty: &str) -> String {
    names.reduce(|all, name| format!("{all} and {name}")).unwrap_or_else(|| if_empty.to_owned())
}
