//! Keeps the commands of hunts as logs, which the servers of two versions can then apply.

use meta::state::db::tables;
use proto::{Level, wire};
use simhost::kv::ScratchKv;
use simhost::{World, WorldOptions};

use super::Journey;
use super::hunt::Missing;
use crate::model::{Checked, Focus, Replica, ensure};

/// More than on other hunts, since each log costs the start of a server.
const TURNS: usize = 640;
const HUNTS_MAX: u64 = 1_000;

/// The entries of a log, from the founding of its cluster on. Its voters are the servers 1, 2 and 3.
#[derive(Clone, Debug)]
pub struct RandomLog {
    /// No command needs a higher level.
    level: Level,
    /// The entries, from index 1 on.
    pub entries: Vec<wire::Command>,
}

impl RandomLog {
    /// The number of commands. Several commands may share an entry.
    pub fn commands(&self) -> usize {
        self.entries.iter().map(|entry| 1 + entry.following.len()).sum()
    }

    pub(super) fn has_level_for(&self, command: &wire::Command) -> bool {
        command.action.as_ref().is_some_and(|action| action.level() <= self.level)
    }

    pub(super) fn push(&mut self, command: &wire::Command, shares_entry: bool) {
        match self.entries.last_mut() {
            Some(last) if shares_entry => last.following.push(command.clone()),
            _ => self.entries.push(command.clone()),
        }
    }
}

/// Logs that have at least `commands` commands together. They carry out each kind of command and of change that `level` knows.
///
/// # Errors
///
/// When a hunt finds a fault, or no hunt carries out some kind.
pub fn random_logs(seed: u64, level: Level, commands: usize) -> Result<Vec<RandomLog>, String> {
    let world = World::new(WorldOptions::new(seed));
    let logs = collect(&world, level, commands);
    world.end_of_days();
    logs.map_err(|error| error.to_string())
}

fn collect(world: &World, level: Level, commands_min: usize) -> Checked<Vec<RandomLog>> {
    let mut missing = Missing::up_to(level);
    let mut logs = Vec::new();
    let mut commands = 0;
    let mut number = 0;
    while commands < commands_min || missing.count() > 0 {
        ensure!(
            number < HUNTS_MAX,
            "no hunt has carried out {:?} and {:?}",
            missing.actions,
            missing.changes
        );
        let missing_before = missing.count();
        let log = record(world, level, number, &mut missing)
            .map_err(|error| format!("on hunt {number}: {error}"))?;
        // Once the logs are long enough, a further one is worth its server only if it has a new kind.
        if commands < commands_min || missing.count() < missing_before {
            commands += log.commands();
            logs.push(log);
        }
        number += 1;
    }
    Ok(logs)
}

fn record(world: &World, level: Level, number: u64, missing: &mut Missing) -> Checked<RandomLog> {
    let draws = world.stream("logs").fork(&number.to_string());
    let replica = Replica::new(ScratchKv::new(&tables::ALL), 0)?;
    let mut hunt = Journey::new(world, replica, Focus::narrow(&draws), draws);
    hunt.missing = Some(missing);
    hunt.log = Some(RandomLog { level, entries: Vec::new() });
    hunt.hunt(level, TURNS)?;
    Ok(hunt.log.ok_or("the hunt has lost its log")?)
}
