//! A hunt is a short journey that looks for commands that stop the metadata servers.
//!
//! It founds a tiny cluster, draws from a [narrow focus](Focus::narrow), and verifies all rows after each command. The model
//! judges the hunt until the first command for which it has no rules.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use meta::state::db::tables;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::wire::request::Call;
use proto::wire::{self, SitePhase};
use proto::{Level, calls};
use simhost::kv::ScratchKv;

use super::{Journey, journey};
use crate::checkers::rules::{action_of, report};
use crate::model::draw::{Focus, Subject, disks, distort, portal, prepare, sites};
use crate::model::{Checked, DAY_MS, Draft, HOUR_MS, Replica, Target, call, ensure, message, same};
use crate::world::cluster::Cluster;
use crate::world::oracle::Rows;

const TURNS: usize = 160;
/// One of this many journeys is a long one. The others are hunts.
const LONG: u64 = 10;
/// So many journeys must carry out every command and every change.
const COMPLETE: u64 = 300;
/// A day in 2027.
const START_MS: u64 = 21_000 * DAY_MS;

/// Makes these journeys. The long ones begin with the rows of a server.
pub(crate) fn journeys(cluster: &Cluster, from: &Rows, numbers: Range<u64>) {
    let mut missing = Missing::up_to(Level::NEWEST);
    for number in numbers.clone() {
        if number.is_multiple_of(LONG) {
            journey(cluster, from, number);
            continue;
        }
        let hunted = catch_unwind(AssertUnwindSafe(|| hunt(cluster, number, &mut missing)));
        let hunted = hunted.unwrap_or_else(|_| Err("a panic, whose place RUST_BACKTRACE=1 shows".into()));
        report(cluster, hunted.map_err(|error| format!("on journey {number}: {error}").into()));
    }
    if numbers.end - numbers.start >= COMPLETE {
        report(cluster, same("commands that no hunt has carried out", missing.actions, Vec::new()));
        report(cluster, same("changes that no hunt has carried out", missing.changes, Vec::new()));
    }
}

fn hunt(cluster: &Cluster, number: u64, missing: &mut Missing) -> Checked {
    let draws = cluster.world.stream("hunts").fork(&number.to_string());
    let replica = Replica::new(ScratchKv::new(&tables::ALL), 0)?;
    let mut hunt = Journey::new(&cluster.world, replica, Focus::narrow(&draws), draws);
    hunt.missing = Some(missing);
    hunt.hunt(Level::NEWEST, TURNS)?;
    hunt.count_comparisons();
    Ok(())
}

/// The kinds of commands and changes that were never carried out.
pub(super) struct Missing {
    pub(super) actions: Vec<Action>,
    pub(super) changes: Vec<Change>,
}

impl Missing {
    /// All kinds that this level knows.
    pub(super) fn up_to(level: Level) -> Self {
        Self {
            actions: Action::all().into_iter().filter(|action| action.level() <= level).collect(),
            changes: Change::all().into_iter().filter(|change| change.level() <= level).collect(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.actions.len() + self.changes.len()
    }

    pub(super) fn remove(&mut self, action: &Action, outcome: &Outcome) {
        use std::mem::discriminant;
        self.actions.retain(|other| discriminant(other) != discriminant(action));
        if let Outcome::SignChange(wire::SignChangeReply { change: Some(signed) }) = outcome
            && signed.is_done()
            && let Ok((_, change)) = wire::ChangeRequest::parse(&signed.request)
        {
            self.changes.retain(|other| discriminant(other) != discriminant(&change));
        }
    }
}

impl Journey<'_> {
    /// Founds a cluster at the level `newest` or below it, and takes about `turns` turns.
    pub(super) fn hunt(&mut self, newest: Level, turns: usize) -> Checked {
        self.found(newest.number())?;
        (0..turns).try_for_each(|_| self.hunting_turn())?;
        self.recode()?;
        (0..turns / 8).try_for_each(|_| self.hunting_turn())
    }

    fn found(&mut self, newest: u32) -> Checked {
        self.clock_ms = START_MS;
        self.has_jumps = self.focus.has(Subject::Clocks);
        self.issue_certificates()?;
        self.replica.has_model = false;
        let level = self.draw().any(1..newest).filter(|_| self.draw().chance(30)).unwrap_or(newest);
        disks::founding(&self.draw(), level).into_iter().try_for_each(|action| self.propose(action))?;
        ensure!(self.draw().group.is_some(), "the cluster was not founded");
        self.replica.has_model = true;
        self.begin_protection(self.draw().one_of(&[0, 1_000, 3 * DAY_MS, 3 * DAY_MS, 90 * DAY_MS]))
    }

    fn hunting_turn(&mut self) -> Checked {
        self.clock_ms += self.draws.below(3);
        let draw = self.draw();
        let is_next = |subject, percent| self.focus.has(subject) && draw.chance(percent);
        let is_serving = self.replica.machine.phase() == SitePhase::Serving;
        let action = if is_next(Subject::Clocks, 4) {
            return self.go_back();
        } else if is_next(Subject::SlowTasks, 30) && !draw.state.tasks.is_empty() {
            return self.continue_tasks();
        } else if is_next(Subject::Recovery, 6) {
            return self.lose_and_recover();
        } else if is_next(Subject::Intrusions, 8) && draw.state.level >= 4 {
            return self.intrude();
        } else if draw.state.level < 3 && draw.chance(3) {
            return self.upgrade();
        } else if is_next(Subject::Sites, if is_serving { 20 } else { 80 }) {
            sites::command(&draw, &self.replica)
        } else if is_next(Subject::Portal, 25) {
            portal::command(&draw, &self.replica)
        } else if is_next(Subject::Disks, 50) {
            disks::command(&draw, &self.replica)
        } else if is_next(Subject::Distortions, 3) {
            // An upload outlives the outcome under its id.
            let Target { tenant, bucket, key, upload, .. } = draw.target();
            Action::CreateUpload(message!(CreateUpload { tenant, bucket, key, command_id: upload }))
        } else if is_next(Subject::Distortions, 25) {
            distort::distorted(&draw, action_of(&draw.command().call)?)
        } else {
            return self.turn();
        };
        let action =
            if is_next(Subject::Distortions, 20) { distort::distorted(&draw, action) } else { action };
        self.replica.has_model = false;
        self.submit(action)
    }

    /// Sends some commands against one version, deletes it or all around it, and goes back to an earlier time.
    fn lose_and_recover(&mut self) -> Checked {
        let draw = self.draw();
        let Some((name, version)) = draw.any(draw.state.versions.iter()) else { return Ok(()) };
        let as_of_ms = draw.one_of(&[version.modified_ms, draw.past_ms()]);
        let name = name.clone();
        let target = draw.target_at(&name);
        for _ in 0..self.draws.below(3) {
            self.clock_ms += 1;
            if self.replica.state.versions.contains_key(&name) {
                self.insist(self.draw().against(&name))?;
            }
        }
        self.insist(self.draw().loss(target.clone()))?;
        self.continue_tasks()?;
        self.clock_ms += 1;
        self.send(
            self.draw()
                .by_operator(call!(CreateTenant { tenant: &target.tenant, command_id: self.draw().id() })),
        )?;
        self.insist(self.draw().recovery(target, as_of_ms))?;
        self.continue_tasks()
    }

    /// Removes the obstacles of a command, sends it, and has another operator approve it if it is a change.
    pub(super) fn insist(&mut self, mut draft: Draft) -> Checked {
        let (drafts, ready_ms) = prepare::preparations(&self.draw(), &action_of(&draft.call)?);
        drafts.into_iter().try_for_each(|draft| self.send(draft))?;
        match &mut draft.call {
            Call::BeginTask(begin) if ready_ms < self.clock_ms + 2 * 365 * DAY_MS => {
                self.go_to(ready_ms)?;
                begin.command_id = self.draw().id();
            }
            Call::SignChange(_) => self.send(self.draw().by_operator(draft.call.clone()))?,
            _ => {}
        }
        self.send(draft)
    }

    /// Sends a command with a role that may send it. Two operators usually sign a change.
    pub(super) fn submit(&mut self, action: Action) -> Checked {
        let times = if matches!(action, Action::SignChange(_)) { 2 } else { 1 };
        let Some(call) = action.clone().into_call() else { return self.propose(action) };
        for _ in 0..times {
            let may_send = |sender: &usize| {
                self.certificates[*sender]
                    .identity
                    .parse()
                    .is_ok_and(|it| calls::authorize(&it, &call).is_ok())
            };
            match self.draw().any((0..self.certificates.len()).filter(may_send)) {
                Some(sender) => self.send(Draft { sender, access_key: "", call: call.clone() })?,
                // A journey has no certificates of nodes and vaults.
                None => self.propose(action.clone())?,
            }
        }
        Ok(())
    }

    /// Operators set cluster time back to that of an earlier command, so that retentions apply again and dates repeat.
    fn go_back(&mut self) -> Checked {
        let time_ms = self.draw().past_ms().min(self.clock_ms).max(START_MS);
        self.go_to(time_ms + 3 * HOUR_MS)?;
        self.submit(self.draw().signed(Change::SetTimeBackMs(time_ms)))?;
        self.sign_clocks(time_ms, 0)?;
        self.clock_ms = self.replica.state.now_ms;
        self.sent.clear();
        Ok(())
    }
}
