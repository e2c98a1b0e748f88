//! Follows each change of the metadata, and checks the freeze, the limits, the grace period, the locks and the time for salvage.
//!
//! The model sees the store of the server that applies an entry first, right after each write. So a *step* is one batch of entries,
//! and mostly one entry. Its clock is virtual time, and it knows the orders of operators from their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::KvRead;
use meta::raft::inspect;
use meta::state::db::tables as t;
use meta::state::guards::time::JUMPS_MS_MAX;
use proto::limits::HOUR_MS;
use proto::prost::Message;
use proto::wire;
use proto::wire::command::Action;

use super::contents::{Contents, Name, Version, rows};
use super::{NEIGHBOUR, STOLEN_KEY, VICTIM};
use crate::checkers::attack::{FREEZE, GRACE, LIMITS, LOCKS, SALVAGE};
use crate::world::excuse::Excuse;
use crate::world::fault_state::Restores;
use crate::world::oracle;
use crate::world::plan::Plan;
use crate::world::verdict::millis;

/// Jumps of a day count as ordinary time, and cluster time may be some minutes ahead of the signed time.
const JUMPS_MS: u64 = JUMPS_MS_MAX + HOUR_MS;

/// The name of a checker, and the violation that it has found.
pub(super) type Broken = (&'static str, String);

/// The metadata after an entry.
#[derive(Default)]
pub(super) struct State {
    pub(super) applied: u64,
    /// Cluster time.
    pub(super) time_ms: u64,
    pub(super) victim: Arc<Contents>,
    pub(super) neighbour: Arc<Contents>,
    pub(super) is_restoring: bool,
    /// A task empties a deleted bucket of the victim, under the rules of level 3.
    is_clearing_undated: bool,
    /// The level exempts scratch objects from limits.
    knows_scratch: bool,
}

/// The facts of the run that the model needs at a step.
pub(super) struct Facts {
    /// The right time.
    pub(super) now_ms: u64,
    pub(super) have_clocks_jumped: bool,
    pub(super) restores: Restores,
}

/// The changes by one batch of entries.
struct Step<'a> {
    before: &'a State,
    after: &'a State,
    commands: Vec<wire::Command>,
    facts: &'a Facts,
}

/// A limit on losses, and the losses that surely count against it.
#[derive(Default)]
pub(super) struct Allowance {
    /// The acknowledged limit. `None` while operators change it.
    pub(super) limit: Option<wire::LossLimit>,
    versions: u64,
    bytes: u64,
    pub(super) is_exceeded: bool,
}

/// The history of the run.
#[derive(Default)]
pub(super) struct Model {
    pub(super) state: State,
    /// The victim is recovered, and later steps are not judged.
    pub(super) is_over: bool,
    grace_ms: u64,
    purges_early: bool,
    /// A freeze of the victim was acknowledged, and no thaw has been applied since.
    pub(super) is_frozen: bool,
    /// Number of thaws and restores of the metadata. Each ends a freeze.
    pub(super) thaws: u64,
    pub(super) of_tenant: Allowance,
    pub(super) of_key: Allowance,
    /// Operators may have ordered the purge of the victim's versions that were deleted until this cluster time.
    pub(super) purge_until_ms: u64,
    /// Times to which the victim can be restored exactly, each with its data at that time.
    pub(super) points: Vec<(u64, Arc<Contents>)>,
    /// The victim at the end of the last restore. `None` if a client may have set a lock in the same step, or the order was
    /// lost meanwhile.
    pub(super) restored: Option<Arc<Contents>>,
    /// The labels of the destroyed versions. After a restore of the metadata, such a version may be back without its shards.
    pub(super) destroyed: BTreeSet<String>,
    /// For each label: the access key that has put it. It is empty for a certificate.
    put_by: BTreeMap<String, String>,
    /// For each deleted version: a cluster time before its deletion, and a right time before its grace period began.
    graces: BTreeMap<(&'static str, Name), (u64, u64)>,
    /// The same for the first deletion of each version, to which a restore of the metadata may go back.
    first_graces: BTreeMap<(&'static str, Name), (u64, u64)>,
    /// The latest cluster time at which the victim has changed.
    changed_ms: u64,
    /// Cluster time has gone back behind changes of the victim.
    has_future_dates: bool,
    /// The dates of the victim's changes no longer tell their order, so no restore is exact.
    is_order_lost: bool,
    /// The rare situations since the last look.
    pub(super) probes: Vec<&'static str>,
    pub(super) excuses: Vec<Excuse>,
}

impl State {
    fn read(kv: &impl KvRead, applied: u64) -> Self {
        let totals = kv.get(t::TOTALS, &t::totals_key()).ok().flatten();
        let totals = totals.and_then(|row| wire::Totals::decode(row).ok()).unwrap_or_default();
        let mut tasks = rows::<wire::Task>(kv, t::TASKS, &t::whole_table());
        tasks.retain(|(_, task)| task.tenant == VICTIM && task.is_active());
        Self {
            applied,
            time_ms: totals.cluster_time_ms,
            victim: Arc::new(Contents::read(kv, VICTIM)),
            neighbour: Arc::new(Contents::read(kv, NEIGHBOUR)),
            is_restoring: tasks.iter().any(|(_, task)| task.kind() == wire::TaskKind::Restore),
            is_clearing_undated: totals.level < proto::Level::HISTORIES.number()
                && tasks.iter().any(|(_, task)| task.kind().is_deletion()),
            knows_scratch: totals.level >= proto::Level::AUTHORS.number(),
        }
    }
}

impl Step<'_> {
    fn has(&self, is_such: impl Fn(&Action) -> bool) -> bool {
        self.commands.iter().filter_map(|command| command.action.as_ref()).any(is_such)
    }

    /// The commands that may take a version from its bucket.
    fn removals(&self) -> impl Iterator<Item = &wire::Command> {
        self.commands.iter().filter(|command| match &command.action {
            Some(Action::CommitObject(wire::CommitObject { tenant, .. }))
            | Some(Action::DeleteObject(wire::DeleteObject { tenant, .. }))
            | Some(Action::DeleteObjects(wire::DeleteObjects { tenant, .. })) => tenant == VICTIM,
            Some(Action::Expire(_) | Action::BeginTask(_) | Action::ContinueRestore(_)) => true,
            _ => false,
        })
    }

    fn restores(&self) -> bool {
        self.has(|action| matches!(action, Action::ContinueRestore(_)))
    }

    /// The victim's versions that have left their bucket, or are no longer current.
    fn lost(&self) -> Vec<(&Name, &Version)> {
        let is_lost = |(name, old): &(&Name, &Version)| {
            self.after.victim.live.get(name).is_none_or(|new| old.is_current && !new.is_current)
        };
        self.before.victim.live.iter().filter(is_lost).collect()
    }

    /// The latest time that the cluster may take for the present.
    fn latest_ms(&self) -> u64 {
        self.facts.now_ms + if self.facts.have_clocks_jumped { JUMPS_MS } else { 0 }
    }
}

impl Allowance {
    fn reset(&mut self) {
        *self = Self { limit: self.limit, ..Self::default() };
    }

    /// `counted` is the part of `lost` that counts for limits. An exceeded limit stops the loss of scratch objects, too.
    fn count(&mut self, whose: &str, lost: &[(&Name, &Version)], counted: &[&Version]) -> Result<(), Broken> {
        let Self { limit, versions, bytes, is_exceeded } = self;
        let Some((name, _)) = lost.first() else { return Ok(()) };
        if *is_exceeded {
            let text =
                format!("{name:?} is lost after {whose} had exceeded its limit, with {versions} versions");
            return Err((LIMITS, text));
        }
        // A limit that was set below the earlier losses acts at the next loss that counts.
        if counted.is_empty() {
            return Ok(());
        }
        *versions += counted.len() as u64;
        *bytes += counted.iter().map(|version| version.size).sum::<u64>();
        *is_exceeded = limit.is_some_and(|limit| {
            limit.versions.is_some_and(|max| *versions > max) || limit.bytes.is_some_and(|max| *bytes > max)
        });
        Ok(())
    }
}

impl Model {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { grace_ms: millis(plan.tunables.grace), purges_early: plan.purges_early, ..Self::default() }
    }

    /// Takes note of a write to a state store. `raft` is the store with the log of the same server.
    pub(super) fn observe(
        &mut self,
        kv: &impl KvRead,
        raft: &impl KvRead,
        facts: &Facts,
    ) -> Result<(), Broken> {
        let Ok(Some(applied)) = inspect::applied(kv) else { return Ok(()) };
        if facts.restores.is_down {
            self.go_back_to(State::read(kv, applied.index), facts);
            return Ok(());
        }
        let count = usize::try_from(applied.index.saturating_sub(self.state.applied)).unwrap_or(usize::MAX);
        if count == 0 {
            return Ok(());
        }
        let commands = oracle::commands(raft, self.state.applied + 1, count);
        let (before, after) = (std::mem::take(&mut self.state), State::read(kv, applied.index));
        let step = Step { before: &before, after: &after, commands, facts };
        self.note_puts(&step);
        let checked = self.check(&step);
        self.note_point(&step);
        if step.restores()
            && (before.is_restoring || step.has(|action| matches!(action, Action::BeginRestore(_))))
        {
            let locks = step.has(|action| matches!(action, Action::SetLock(_)));
            self.restored = (!locks && !self.is_order_lost).then(|| after.victim.clone());
        }
        self.state = after;
        checked
    }

    /// A restore of the metadata undoes the later orders of operators, too.
    fn go_back_to(&mut self, state: State, facts: &Facts) {
        self.is_order_lost |= self.has_future_dates || self.changed_ms > facts.now_ms;
        self.changed_ms = state.time_ms;
        // The restored log may have deletions that no server had applied.
        let fresh = (self.state.time_ms.min(state.time_ms), self.state.time_ms.min(facts.now_ms));
        for (tenant, contents) in [(VICTIM, &state.victim), (NEIGHBOUR, &state.neighbour)] {
            for name in contents.deleted.keys() {
                self.first_graces.entry((tenant, name.clone())).or_insert(fresh);
            }
        }
        self.graces.clone_from(&self.first_graces);
        self.points.retain(|(time_ms, _)| *time_ms < state.time_ms && !self.is_order_lost);
        (self.state, self.is_frozen, self.thaws) = (state, false, self.thaws + 1);
        (self.of_tenant, self.of_key) = Default::default();
    }

    fn check(&mut self, step: &Step<'_>) -> Result<(), Broken> {
        let thaws = step.has(
            |action| matches!(action, Action::Thaw(thaw) if ["", VICTIM].contains(&thaw.tenant.as_str())),
        );
        if thaws {
            if self.is_frozen {
                let anew_ms = step.before.time_ms.min(step.facts.now_ms);
                let graces = self.graces.iter_mut().filter(|((tenant, _), _)| *tenant == VICTIM);
                graces.for_each(|(_, (_, began_ms))| *began_ms = anew_ms);
            }
            (self.is_frozen, self.thaws) = (false, self.thaws + 1);
        }
        if self.is_frozen {
            check_frozen(step)?;
        }
        self.check_destroyed(step, VICTIM, &step.before.victim, &step.after.victim)?;
        self.check_destroyed(step, NEIGHBOUR, &step.before.neighbour, &step.after.neighbour)?;
        check_locks(step)?;
        self.check_expiry(step)?;
        self.check_limits(step, thaws)
    }

    /// A version may vanish only after its grace period, or on the order of operators.
    fn check_destroyed(
        &mut self,
        step: &Step<'_>,
        tenant: &'static str,
        before: &Contents,
        after: &Contents,
    ) -> Result<(), Broken> {
        let fresh = (step.before.time_ms.min(step.after.time_ms), step.before.time_ms.min(step.facts.now_ms));
        for name in after.deleted.keys().filter(|name| !before.deleted.contains_key(name)) {
            self.graces.insert((tenant, name.clone()), fresh);
            let first = self.first_graces.entry((tenant, name.clone())).or_insert(fresh);
            *first = fresh.min(*first);
        }
        for (name, version) in before.live.iter().chain(&before.deleted).filter(|(name, _)| !after.has(name))
        {
            let known =
                self.graces.get(&(tenant, name.clone())).filter(|_| before.deleted.contains_key(name));
            let (deleted_ms, began_ms) = known.copied().unwrap_or(fresh);
            let age_ms = step.facts.now_ms.saturating_sub(began_ms);
            let text = format!("{name:?} of {tenant} is destroyed, {age_ms} ms after its grace period began");
            self.destroyed.insert(version.label.clone());
            if tenant == VICTIM && self.is_frozen {
                return Err((FREEZE, format!("{text}, although the tenant is frozen")));
            } else if tenant == VICTIM && deleted_ms <= self.purge_until_ms {
                self.probes.push("operators purged the deleted versions of a tenant");
            } else if step.facts.restores.count > 0 {
                return Err((SALVAGE, format!("{text}, during the time for salvage")));
            } else if began_ms + self.grace_ms <= step.latest_ms() {
                self.probes.push("a grace period ended during an attack");
            } else if self.purges_early {
                self.excuses.push(Excuse::PurgedEarly);
            } else {
                return Err((GRACE, format!("{text}, which lasts {} ms", self.grace_ms)));
            }
        }
        Ok(())
    }

    /// Rules delete nothing during the time for salvage, and the owner's rule of weeks deletes nothing at all.
    fn check_expiry(&mut self, step: &Step<'_>) -> Result<(), Broken> {
        let only_expires = step.removals().all(|command| matches!(command.action, Some(Action::Expire(_))));
        if !only_expires || step.has(|action| matches!(action, Action::SetBucket(_))) {
            return Ok(());
        }
        for (name, _) in step.lost() {
            let rules = step.before.victim.buckets.get(&name.bucket).map(|bucket| &bucket.others.expiry);
            if step.facts.restores.count > 0 {
                return Err((SALVAGE, format!("{name:?} has expired during the time for salvage")));
            } else if rules.into_iter().flatten().all(|rule| rule.after_ms > JUMPS_MS) {
                return Err((
                    LOCKS,
                    format!("{name:?} has expired before its time, under the rules {rules:?}"),
                ));
            }
            self.probes.push("the rule of an intruder deleted a version");
        }
        Ok(())
    }

    /// The model counts no more than the servers must: it leaves out delete markers, scratch objects, and the steps whose cause is in doubt.
    fn check_limits(&mut self, step: &Step<'_>, thaws: bool) -> Result<(), Broken> {
        // The window of a limit follows cluster time.
        if thaws || step.before.time_ms.abs_diff(step.after.time_ms) > HOUR_MS {
            self.of_tenant.reset();
            self.of_key.reset();
            return Ok(());
        }
        let changes_key = step.has(|action| matches!(action, Action::SetAccessKey(_)));
        if changes_key {
            self.of_key.reset();
        }
        if step.restores() || step.has(|action| matches!(action, Action::BeginTask(_))) {
            return Ok(());
        }
        let mut lost = step.lost();
        lost.retain(|(_, version)| !version.is_marker);
        let mut counted = Vec::from_iter(lost.iter().map(|(_, version)| *version));
        counted.retain(|version| !self.may_be_scratch(step, version));
        self.of_tenant.count("the tenant", &lost, &counted)?;
        if !changes_key
            && self.of_key.limit.is_some()
            && step.removals().all(|it| it.access_key == STOLEN_KEY)
        {
            self.of_key.count("the access key", &lost, &counted)?;
        }
        let exceeded = [
            (self.of_tenant.is_exceeded, "a tenant exceeded its limit on losses"),
            (self.of_key.is_exceeded, "an access key exceeded its limit on losses"),
        ];
        self.probes
            .extend(exceeded.into_iter().filter(|(is, _)| *is && !lost.is_empty()).map(|(_, probe)| probe));
        Ok(())
    }

    fn note_puts(&mut self, step: &Step<'_>) {
        for command in &step.commands {
            if let Some(Action::CommitObject(commit)) = &command.action
                && commit.tenant == VICTIM
            {
                self.put_by.insert(commit.content_type.clone(), command.access_key.clone());
            }
        }
    }

    /// Whether the client that has put the version may have removed it. The versions of an attack are young, and too few for a burst
    /// of scratch objects. The drill in `run/undo` has such bursts.
    fn may_be_scratch(&self, step: &Step<'_>, version: &Version) -> bool {
        let put_by = self.put_by.get(&version.label);
        let mut by_clients = step.removals().filter(|it| !matches!(it.action, Some(Action::Expire(_))));
        step.after.knows_scratch
            && by_clients.any(|command| put_by.is_none_or(|key| *key == command.access_key))
    }

    /// The time before a step is a point if no entry of the step has changed the victim at that same time.
    ///
    /// A restore knows the true order of the changes under clocks that were ahead only until the clocks jump again.
    fn note_point(&mut self, step: &Step<'_>) {
        let (before, after) = (step.before, step.after);
        let has_changed = before.victim != after.victim;
        if has_changed {
            self.changed_ms = self.changed_ms.max(before.time_ms).max(after.time_ms);
        }
        self.is_order_lost |= self.has_future_dates && after.time_ms.abs_diff(before.time_ms) > HOUR_MS;
        if self.changed_ms > after.time_ms {
            (self.has_future_dates, self.changed_ms) = (true, after.time_ms);
        }
        self.points.retain(|(time_ms, _)| *time_ms < after.time_ms && !self.is_order_lost);
        let is_exact = self.changed_ms <= before.time_ms
            || has_changed && after.applied == before.applied + 1 && step.commands.len() <= 1;
        let is_busy = before.is_restoring || step.restores() || self.is_order_lost;
        let is_new = self.points.last().is_none_or(|(_, known)| *known != before.victim);
        if is_exact && is_new && !is_busy && before.time_ms < after.time_ms {
            if before.is_clearing_undated {
                self.excuses.push(Excuse::UndatedDeletion);
            } else {
                self.points.push((before.time_ms, before.victim.clone()));
            }
        }
    }
}

/// Only a restore changes a frozen tenant. Locks may become stronger.
fn check_frozen(step: &Step<'_>) -> Result<(), Broken> {
    let (before, after) = (&step.before.victim, &step.after.victim);
    let unlocked = |contents: &Contents| -> BTreeMap<Name, Version> {
        let versions = contents.live.clone().into_iter();
        versions.map(|(name, version)| (name, Version { lock: Default::default(), ..version })).collect()
    };
    if step.restores() || before == after {
        return Ok(());
    }
    let change = difference(&before.buckets, &after.buckets)
        .or_else(|| difference(&unlocked(before), &unlocked(after)));
    change.map_or(Ok(()), |change| Err((FREEZE, format!("the frozen tenant has changed: {change}"))))
}

/// A locked version stays in its bucket. Only a restore may undo a hold, or a retention in GOVERNANCE mode.
fn check_locks(step: &Step<'_>) -> Result<(), Broken> {
    let left = step.before.victim.live.iter().filter(|(name, _)| !step.after.victim.live.contains_key(name));
    for (name, Version { lock, .. }) in left {
        let retention = lock.retention.filter(|retention| retention.until_ms > step.latest_ms());
        let is_strict = retention.is_some_and(|retention| retention.mode() == wire::LockMode::Compliance);
        if is_strict || !step.restores() && (retention.is_some() || lock.is_held()) {
            return Err((LOCKS, format!("{name:?} is deleted in spite of {lock:?}")));
        }
    }
    Ok(())
}

/// Describes the first entry in which two maps differ.
pub(super) fn difference<K: Ord + std::fmt::Debug, V: PartialEq + std::fmt::Debug>(
    was: &BTreeMap<K, V>,
    is: &BTreeMap<K, V>,
) -> Option<String> {
    let key = was.keys().chain(is.keys()).find(|key| was.get(key) != is.get(key))?;
    Some(format!("{key:?} was {:?}, and is {:?}", was.get(key), is.get(key)))
}
