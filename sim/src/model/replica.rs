//! A copy of the metadata, with the model beside it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::kv::Change;
use env::{Batch, Kv, KvRead};
use meta::state::checks::verify::verify;
use meta::state::db::tables as t;
use meta::state::{MetaState, Pending};
use proto::ErrorCode::*;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::wire::precondition::Condition;
use proto::{TaskId, wire};
use simhost::kv::ScratchKv;

use super::charges::{Changes, Growth};
use super::journal::{Authorship, Entry, Journal};
use super::restore::{Past, purged_ms};
use super::state::Watch;
use super::step::{Notes, Step, Stop};
use super::undo::{self, Undo};
use super::{Checked, DAY_MS, GUESTS, HOUR_MS, State, made_ms, rights, same};
use crate::world::excuse::Excuse;

/// Applies commands to the production state machine and to the model, and compares them after each command.
pub(crate) struct Replica {
    pub(crate) machine: MetaState,
    pub(crate) rows: ScratchKv,
    /// The place of the last command in the log.
    pub(crate) index: u64,
    /// The next version exceeds its place in the log by this number.
    version_base: u64,
    /// The state of the model.
    pub(crate) state: State,
    /// Whether the model judges the commands. Otherwise `state` only follows the rows.
    pub(crate) has_model: bool,
    /// The outcome of each command that must not be carried out again.
    pub(crate) outcomes: BTreeMap<Bytes, Outcome>,
    /// The restores whose results were compared with the past.
    pub(crate) restores_compared: u64,
    /// The restores by author whose results were compared with the journal.
    pub(crate) undos_compared: u64,
    /// The certificates whose commands are always well-formed.
    pub(crate) honest: Vec<wire::Holder>,
    /// The excuse for the refusal of the last command.
    pub(crate) excuse: Option<Excuse>,
    /// The state in the rows.
    stored: State,
    past: Past,
    pub(super) journal: Journal,
    /// The restores by author that are running, by task.
    undos: BTreeMap<u32, Undo>,
}

/// The rows that a command has written.
#[derive(Default)]
struct Written {
    changes: Changes,
    records: Vec<wire::AuditRecord>,
    /// The buckets whose settings, versions or uploads have changed.
    buckets: BTreeSet<u32>,
    /// Rows have changed besides those of the time, of the outcomes and of the portal, which samples usage.
    has_changes: bool,
    /// The tables with changes that a refused command must not make.
    effects: BTreeSet<env::Table>,
}

impl Replica {
    /// Starts from the rows after the entry `index` of the log.
    pub(crate) fn new(rows: ScratchKv, index: u64) -> Checked<Self> {
        let mut stored = State::default();
        for table in t::ALL {
            rows.rows(table)
                .into_iter()
                .try_for_each(|(key, value)| stored.read_row(table, &key, value, true))?;
        }
        let (machine, outcomes) = (MetaState::load(&rows)?, outcomes_in(&rows));
        Ok(Self {
            version_base: machine.totals().version_base,
            machine,
            rows,
            index,
            state: stored.clone(),
            has_model: true,
            outcomes,
            restores_compared: 0,
            honest: Vec::new(),
            excuse: None,
            undos_compared: 0,
            journal: Journal { entries: Vec::new(), since_ms: stored.now_ms },
            undos: BTreeMap::new(),
            stored,
            past: Past::default(),
        })
    }

    /// Makes the product forget its memory, as after a restart or a snapshot. The model forgets nothing.
    pub(crate) fn restart(&mut self) -> Checked {
        self.machine = MetaState::load(&self.rows)?;
        Ok(())
    }

    /// Changes rows without a command, to reach a state that would take too many commands.
    pub(crate) fn arrange(&mut self, batch: Batch) -> Checked {
        self.write(batch)?;
        self.state = self.stored.clone();
        self.restart()
    }

    /// Checks all invariants from all rows, and that the memory of the product follows from them.
    pub(crate) fn verify(&self) -> Checked {
        same("contradictions", verify(&self.machine, &self.rows)?, Vec::new())?;
        self.stored.check_versions()
    }

    /// Applies the command at `position` within its entry. An error describes the first difference between the product and the model.
    pub(crate) fn apply_within(&mut self, position: usize, command: &wire::Command) -> Checked<Outcome> {
        *if position == 0 { &mut self.index } else { &mut self.version_base } += 1;
        let (before, mut pending, index) = (self.machine.clone(), Pending::new(), self.index);
        let subject = || format!("entry {index}: {:.1200}", format!("{command:?}"));
        let outcome = self.machine.apply_within(&self.rows, index, position, command.clone(), &mut pending);
        let outcome = outcome.map_err(|error| format!("all servers stop: {error}; {}", subject()))?;
        let outcome = outcome.outcome.ok_or("a command has no outcome")?;
        self.write(pending.into_batch())
            .and_then(|written| self.judge(command, &before, &outcome, &written))
            .map_err(|error| {
                format!("{error}; the outcome is {:.300} for {}", format!("{outcome:?}"), subject())
            })?;
        Ok(outcome)
    }

    fn write(&mut self, batch: Batch) -> Checked<Written> {
        let (mut written, mut added, mut dropped_ms) = (Written::default(), Vec::new(), 0);
        for change in batch.clone().into_changes() {
            let (table, key, new) = match change {
                Change::Put(table, key, value) => (table, key, Some(value)),
                Change::Delete(table, key) => (table, key, None),
                Change::DeleteRange(..) => {
                    return Err("the model does not follow the deletion of a range".into());
                }
            };
            let old = self.rows.get(table, &key)?;
            if old == new {
                continue;
            }
            written.changes.insert((table, key.clone()), [old.clone(), new.clone()]);
            written.has_changes |= ![t::TOTALS, t::COMMANDS, t::PORTAL].contains(&table);
            written
                .effects
                .extend((effect(table, &key, &old)? != effect(table, &key, &new)?).then_some(table));
            if [t::BUCKETS, t::BUCKET_SETTINGS, t::OBJECTS, t::VERSIONS, t::OPEN_UPLOADS].contains(&table) {
                written.buckets.insert(u32::from_be_bytes(key[2..6].try_into()?));
            } else if table == t::AUDIT {
                written.records.extend(new.clone().map(wire::AuditRecord::decode).transpose()?);
                dropped_ms =
                    dropped_ms.max(wire::AuditRecord::decode(old.clone().unwrap_or_default())?.time_ms);
            }
            old.map_or(Ok(()), |old| self.stored.read_row(table, &key, old, false))?;
            added.extend(new.map(|new| (table, key, new)));
        }
        // A version may move between two tables, so all removals come first.
        added
            .into_iter()
            .try_for_each(|(table, key, value)| self.stored.read_row(table, &key, value, true))?;
        ensure!(
            dropped_ms == 0 || dropped_ms + 400 * DAY_MS <= self.stored.retention_ms(),
            "an audit record is dropped early"
        );
        self.rows.write(batch)?;
        Ok(written)
    }

    fn judge(
        &mut self,
        command: &wire::Command,
        before: &MetaState,
        outcome: &Outcome,
        written: &Written,
    ) -> Checked {
        let action = command.action.as_ref().ok_or("a command has no action")?;
        if self.state.level >= 5 {
            Growth { changes: &written.changes, before: &self.state, after: &self.stored }
                .check(command, action)?;
        }
        if refusal_of(outcome).is_some() {
            // The portal counts a member's refused act, and shows it to the tenant.
            let is_record = |table| table == t::PORTAL && matches!(outcome, Outcome::PortalAct(_));
            ensure!(
                written.effects.iter().copied().all(is_record),
                "a refusal has changed {:?}",
                written.effects
            );
        }
        if self.stored.now_ms != self.state.now_ms {
            self.past.remember(&self.state);
        }
        for bucket in &written.buckets {
            let tenant = self.state.names(*bucket).0.max(self.stored.names(*bucket).0);
            self.past.note_change(&self.state, tenant, matches!(action, Action::ContinueRestore(_)));
        }
        let changes = Journal::changes(&self.state, &self.stored, &written.buckets);
        if !self.has_model {
            self.state = self.stored.clone();
            self.journal.add(&self.state, changes, None);
            return Ok(());
        }
        self.state.now_ms = self.state.time_of(command.proposed_ms);
        let mut step = Step {
            state: &mut self.state,
            found: &self.stored,
            before,
            after: &self.machine,
            outcome,
            command,
            index: self.index + self.version_base,
            caller: command.caller.clone(),
            is_honest: command.caller.as_ref().is_some_and(|caller| self.honest.contains(caller)),
            notes: Notes::default(),
        };
        let id = rights::id_of(action);
        if let Action::Withdraw(withdraw) = action {
            ensure!(!written.has_changes, "a withdrawal has changed rows");
            if let Some(refusal) = step.withdraw(withdraw, self.outcomes.get(&withdraw.command))? {
                self.outcomes.insert(withdraw.command.clone(), refusal);
            }
        } else if step.admits(action, id.and_then(|id| self.outcomes.get(id)))? {
            step.run(action, written)?;
            self.excuse = step.notes.excuse;
            if matches!(step.refusal(), None | Some(PreconditionFailed)) && !step.notes.leaves_id_unused {
                self.outcomes.extend(id.map(|id| (id.clone(), outcome.clone())));
            }
        } else {
            ensure!(!written.has_changes, "a command that is repeated, too old or too new has changed rows");
        }
        let is_of_portal = matches!(action, Action::PortalAct(_) | Action::ManagePortal(_));
        let author = Authorship { of_versions: step.notes.author, of_settings: step.notes.actor };
        let author = (!is_of_portal && step.notes.rule_authors.len() <= 1).then_some(author);
        if written.has_changes
            || !matches!(outcome, Outcome::Failure(_))
            || self.stored.now_ms != self.state.now_ms
        {
            self.state.watches.retain(|_, watch| *watch != Watch::default());
            self.stored.compare(&self.state)?;
        }
        if written.effects.contains(t::AUTHORS) {
            self.state.authors.clone_from(&self.stored.authors);
        }
        self.check_chain(before.totals(), &written.records)?;
        self.follow_journal(action, before, changes, author)?;
        self.follow_past(action, before)
    }

    fn follow_journal(
        &mut self,
        action: &Action,
        before: &MetaState,
        changes: Vec<Entry>,
        author: Option<Authorship>,
    ) -> Checked {
        let by_author =
            |task: &wire::Task| task.restore.clone().filter(|restore| !restore.authors.is_empty());
        if let Action::ContinueRestore(next) = action
            && let Some(restore) = before.task_rows().get(TaskId(next.task)).and_then(by_author)
        {
            undo::check_step(&self.state, &self.journal, &restore, &changes)?;
        }
        self.journal.add(&self.state, changes, author);
        for task in self.state.tasks.values().filter(|task| GUESTS.contains(&task.tenant.as_str())) {
            if let Some(restore) =
                by_author(task).filter(|_| before.task_rows().get(TaskId(task.id)).is_none())
            {
                // A plan is refused if a bucket is older than the history.
                let undo = Undo::begin((&self.machine, &self.rows), &self.state, &self.journal, &restore);
                self.undos.extend(undo.map(|undo| (task.id, undo)));
            }
        }
        Ok(())
    }

    fn check_chain(&self, before: &wire::Totals, records: &[wire::AuditRecord]) -> Checked {
        let mut last = (before.audit_newest, before.audit_hash.clone());
        for record in records {
            let expected = (last.0 + 1, &last.1, self.state.now_ms);
            same(
                "number, link and time of an audit record",
                (record.number, &record.previous, record.time_ms),
                expected,
            )?;
            last = (record.number, proto::audit::hash(record));
        }
        same(
            "the end of the audit log",
            (self.machine.totals().audit_newest, self.machine.totals().audit_hash.clone()),
            last,
        )
    }

    fn follow_past(&mut self, action: &Action, before: &MetaState) -> Checked {
        if self.machine.cluster_time() < before.cluster_time() {
            self.outcomes = outcomes_in(&self.rows);
        }
        // The last purge of a deleted tenant leaves no trace of it.
        if self.machine.ledgers().count() < before.ledgers().count() {
            self.past = Past::default();
            self.journal.since_ms = self.journal.since_ms.max(self.state.now_ms);
        }
        if let Action::ContinueRestore(next) = action
            && before.task_rows().get(TaskId(next.task)).is_some_and(wire::Task::is_active)
            && let Some(task) =
                self.machine.task_rows().get(TaskId(next.task)).filter(|task| !task.is_active())
            && self.state.tenants.contains_key(&task.tenant)
            && !self.state.tasks.values().any(|other| other.tenant == task.tenant)
        {
            let purged_ms = purged_ms(&self.machine, &task.tenant);
            if task.restore.iter().all(|restore| restore.authors.is_empty()) {
                self.restores_compared += u64::from(self.past.compare(&self.state, task, purged_ms)?);
            } else if let Some(undo) =
                self.undos.remove(&task.id).filter(|_| !self.past.is_disturbed(task.id))
            {
                self.undos_compared +=
                    u64::from(undo.compare(&self.state, &self.journal, task, purged_ms)?);
            }
        }
        Ok(())
    }
}

impl Step<'_> {
    /// Judges the withdrawal of a command whose earlier outcome is `first`. Returns the refusal that the command gets from now on.
    fn withdraw(&mut self, withdraw: &wire::Withdraw, first: Option<&Outcome>) -> Checked<Option<Outcome>> {
        self.refuse_if(self.state.level < 5, UpgradeNeeded, "the level is too low");
        if first.is_none() {
            self.check_age(&withdraw.command);
            self.refuse_if(!self.state.tenants.contains_key(&withdraw.tenant), NoSuchTenant, "nobody pays");
        } else if made_ms(&withdraw.command) + HOUR_MS < self.state.settled_ms() {
            self.notes.permitted.push(CommandExpired);
        }
        self.verdict()?;
        if self.refusal().is_some() {
            return Ok(None);
        }
        let was_carried_out = first.is_some_and(|first| !matches!(first, Outcome::Failure(_)));
        same(
            "the outcome of a withdrawal",
            self.outcome,
            &Outcome::Withdraw(wire::WithdrawReply { was_carried_out }),
        )?;
        let message = "the command was withdrawn".to_owned();
        let refusal =
            Outcome::Failure(wire::OutcomeFailure { code: PreconditionFailed.number(), message, epoch: 0 });
        Ok(if first.is_none() { Some(refusal) } else { None })
    }

    /// Returns whether the command is new, and the cluster knows it. `first` is the earlier outcome under its id.
    fn admits(&mut self, action: &Action, first: Option<&Outcome>) -> Checked<bool> {
        self.refuse_if(self.state.level < rights::level_of(action), UpgradeNeeded, "the level is too low");
        match (rights::id_of(action), first) {
            (Some(id), Some(first)) if self.notes.reasons.is_empty() => {
                let is_forgotten =
                    made_ms(id) + HOUR_MS < self.state.settled_ms() && self.refusal() == Some(CommandExpired);
                let mut expected = first.clone();
                if let Outcome::CommitObject(wire::CommitObjectReply { repeated, .. })
                | Outcome::DeleteObject(wire::DeleteObjectReply { repeated, .. }) = &mut expected
                {
                    *repeated = true;
                }
                if !is_forgotten && action.can_have(first) {
                    same("the outcome of a repeated command", self.outcome, &expected)?;
                } else if !is_forgotten {
                    same(
                        "the refusal of another command under the same id",
                        self.refusal(),
                        Some(InvalidRequest),
                    )?;
                }
                return Ok(false);
            }
            (Some(id), _) => self.check_age(id),
            (None, _) => {}
        }
        if self.notes.reasons.is_empty() { Ok(true) } else { self.verdict().map(|_| false) }
    }

    fn run(&mut self, action: &Action, written: &Written) -> Checked {
        if matches!(action, Action::PortalAct(_) | Action::ManagePortal(_)) {
            // The model has no members. It only checks that the portal destroys no version, and changes no tenant key and no
            // safeguard. Only an undelete and a copy change versions, and none in a freeze.
            if let Action::PortalAct(wire::PortalAct { request: Some(request), .. }) = action
                && matches!(
                    request.call,
                    Some(
                        wire::portal_request::Call::Undelete(_) | wire::portal_request::Call::CopyVersion(_)
                    )
                )
                && !self.state.is_frozen(&request.tenant)
            {
                let old = &*self.state;
                let new = self.found;
                let is_kept =
                    |name| new.versions.contains_key(name) || new.deleted.contains_key(&old.path(name));
                ensure!(
                    old.versions.keys().all(is_kept),
                    "an undelete in the portal has destroyed a version"
                );
                self.state.versions.clone_from(&new.versions);
                self.state.deleted.clone_from(&new.deleted);
            }
            // From level 5 on, a refusal that leaves no trace in the portal is not remembered.
            let has_trace = written.changes.keys().any(|(table, _)| *table == t::PORTAL);
            self.notes.leaves_id_unused =
                self.state.level >= 5 && refusal_of(self.outcome).is_some() && !has_trace;
            let State { tenants, watches, keys, buckets, settings, tasks, .. } = self.found.clone();
            *self.state = State { tenants, watches, keys, buckets, settings, tasks, ..self.state.clone() };
            self.state.evidence.clone_from(&self.found.evidence);
            self.state.bucket_losses.clone_from(&self.found.bucket_losses);
            return Ok(());
        }
        if self.caller.iter().any(|caller| caller.identity.starts_with("writer/")) {
            let condition = rights::condition_of_put(action);
            ensure!(
                matches!(condition, None | Some(Some(Condition::IfAbsent(true)))),
                "a writer may replace an object"
            );
        }
        let needs_approval = self.state.needs_approval(action, self.by_operator() || self.caller.is_none());
        self.refuse_if(needs_approval, ApprovalNeeded, "the change takes two operators");
        let payer = self.payer(action);
        if let Err(Stop::Broken(text)) = self.act(action) {
            return Err(text.into());
        }
        self.notes.excuse = self.verdict()?;
        self.state.adopt_former_keys();
        self.check_disks(action)?;
        self.count_losses()?;
        self.check_records(action, payer, &written.records, !written.buckets.is_empty())
    }
}

/// The message of a refusal.
pub(crate) fn refusal_of(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Failure(failure) => Some(&failure.message),
        Outcome::PortalAct(reply) => Some(&reply.refusal.as_ref()?.message),
        _ => None,
    }
}

/// A row without the parts that follow from the time, the place in the log and the audit.
fn effect(table: env::Table, key: &[u8], row: &Option<Bytes>) -> Checked<Option<Bytes>> {
    let Some(row) = row.clone() else { return Ok(None) };
    Ok(match table {
        t::COMMANDS | t::AUDIT => None,
        t::PORTAL if key.starts_with(&t::tenant_key("usage", &[])) => None,
        t::TENANTS => {
            Some(wire::TenantRow { audit_usage: None, ..Message::decode(row)? }.encode_to_vec().into())
        }
        // Each command drops expired outcomes and records, and refunds them.
        t::TOTALS if key != t::totals_key() => None,
        t::TOTALS => {
            let rest = wire::Totals {
                cluster_time_ms: 0,
                version_base: 0,
                audit_dropped: 0,
                audit_newest: 0,
                audit_hash: Bytes::new(),
                ..Message::decode(row)?
            };
            Some(rest.encode_to_vec().into())
        }
        _ => Some(row),
    })
}

fn outcomes_in(rows: &ScratchKv) -> BTreeMap<Bytes, Outcome> {
    let read = |(key, value): (Bytes, Bytes)| {
        Some((key.slice(2..), wire::CommandRow::decode(value).ok()?.outcome?.outcome?))
    };
    rows.rows(t::COMMANDS).into_iter().filter_map(read).collect()
}
