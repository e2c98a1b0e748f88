//! A journey continues a copy of the metadata with random commands, and plays their leader.
//!
//! It has no network and no disks, so it reaches situations that a run of some minutes cannot. Cluster time goes to the end of a
//! retention, a grace period or an approval, and the command that this date decides comes a millisecond before it, at it, and
//! after it. The leader also proposes expiries and purges that are not due, clocks jump, and the server restarts.

mod hunt;
mod intrusions;
mod logs;
mod recoding;

use bytes::Bytes;
use env::Batch;
use env::rpc::Trust;
use meta::state::Pending;
use meta::state::db::tables;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{CommandId, Serial, Timestamp, calls, wire};
use simhost::{Stream, World};

use super::{action_of, report};
use crate::model::draw::Subject;
use crate::model::{
    Checked, DAY_MS, Draft, Draw, Focus, GUESTS, HOLDERS, HOUR_MS, MINUTE_MS, Replica, call, made_ms,
    message, refusal_of, rights, same,
};
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::oracle::Rows;

pub(crate) use hunt::journeys;
pub use logs::{RandomLog, random_logs};

/// The turns of one journey. A turn has one command or a few.
const TURNS: usize = 1_000;
/// The holders of certificates that send no commands.
const DAEMONS: [&str; 2] = ["node/77", "meta/77"];

struct Journey<'a> {
    world: &'a World,
    replica: Replica,
    draws: Stream,
    focus: Focus,
    certificates: Vec<wire::Holder>,
    /// The leader's clock.
    clock_ms: u64,
    /// Whether all clocks jump on this journey.
    has_jumps: bool,
    /// The commands that may come again.
    sent: Vec<wire::Command>,
    /// The times of the commands that were carried out.
    times_ms: Vec<u64>,
    /// Present on a [hunt].
    missing: Option<&'a mut hunt::Missing>,
    /// Present if the commands are kept as a [log](logs).
    log: Option<RandomLog>,
}

/// Makes a journey from the rows of a server. Each `number` gives another one.
pub(crate) fn journey(cluster: &Cluster, from: &Rows, number: u64) {
    let draws = cluster.world.stream("journeys").fork(&number.to_string());
    let travelled = Replica::new(from.kv.scratch(), from.applied)
        .and_then(|replica| Journey::new(&cluster.world, replica, Focus::wide(&draws), draws).run());
    report(cluster, travelled.map_err(|error| format!("on journey {number}: {error}").into()));
}

impl<'a> Journey<'a> {
    fn new(world: &'a World, replica: Replica, focus: Focus, draws: Stream) -> Self {
        Self {
            clock_ms: replica.state.now_ms,
            has_jumps: draws.chance(400_000),
            world,
            replica,
            draws,
            focus,
            certificates: Vec::new(),
            sent: Vec::new(),
            times_ms: Vec::new(),
            missing: None,
            log: None,
        }
    }

    fn issue_certificates(&mut self) -> Checked {
        self.certificates =
            HOLDERS.into_iter().chain(DAEMONS).map(|it| self.issue(it)).collect::<Checked<_>>()?;
        Ok(())
    }

    fn run(&mut self) -> Checked {
        // After a power loss, a server may be back at the time before the profile.
        if self.draw().group.is_none() {
            return Ok(());
        }
        self.issue_certificates()?;
        self.repair()?;
        check_rights()?;
        for _ in 0..TURNS {
            self.turn()?;
        }
        self.count_comparisons();
        self.replica.verify()
    }

    fn count_comparisons(&self) {
        for _ in 0..self.replica.restores_compared {
            self.world.probe("the model compared a restore with the past");
        }
        for _ in 0..self.replica.undos_compared {
            self.world.probe("the model compared a restore by author with its journal");
        }
    }

    fn turn(&mut self) -> Checked {
        self.clock_ms += self.draw().one_of(&[0, 0, 0, 1, 2, 30]);
        match self.draws.below(200) {
            0..8 => self.meet_deadline(),
            8..11 => self.pass_time(),
            11..15 => self.expire(),
            15..18 => self.purge(),
            18..22 => self.repeat(),
            22..30 if self.replica.has_model => self.replica.check_queries(&self.draw()),
            30..32 => self.replica.restart(),
            32..34 => self.upgrade(),
            34..38 => self.renew_certificates(),
            // This changes rows without a command, which a log cannot do.
            38 if self.log.is_none() => self.use_up_allowances(),
            39 if self.draws.chance(100_000) => self.flood(),
            40..48 => self.continue_tasks(),
            48 => self.maintain_node(),
            49 if self.replica.state.level >= 4 => self.intrude(),
            50 if self.replica.state.level >= 4 && self.draws.chance(150_000) => self.lose_many(),
            51 if self.draws.chance(300_000) => self.forge_routine(),
            _ => {
                let tasks = self.replica.state.tasks.len();
                let draft = self.draw().command();
                if self.missing.is_some() && self.draws.chance(700_000) {
                    self.insist(draft)?;
                } else {
                    self.send(draft)?;
                }
                if self.replica.state.tasks.len() > tasks { self.continue_tasks() } else { Ok(()) }
            }
        }
    }

    fn draw(&self) -> Draw<'_> {
        let (map, state) = (self.replica.machine.map(), &self.replica.state);
        let profile = map.profile_named(PROFILE).map(placement::Profile::id);
        let group = map
            .groups()
            .values()
            .find(|group| Some(group.profile) == profile)
            .map(|it| (it.id.0, it.epoch.0));
        Draw {
            state,
            draws: &self.draws,
            focus: &self.focus,
            times_ms: &self.times_ms,
            certificates: &self.certificates,
            now_ms: state.time_of(self.clock_ms),
            group,
        }
    }

    /// Applies a command, and the repairs that the leader proposes after it.
    fn apply(&mut self, command: &wire::Command) -> Checked {
        self.apply_one(command)?;
        self.repair()?;
        if self.missing.is_some() && self.log.is_none() {
            self.replica.verify().map_err(|error| format!("{error}, after {command:?}"))?;
        }
        Ok(())
    }

    /// A restore at level 3 may leave a bucket with object lock and without versioning. The leader does not repair a frozen
    /// tenant, so an operator does that here, or finalizes the upgrade.
    fn repair(&mut self) -> Checked {
        let now = self.replica.machine.cluster_time();
        let new_id = |draws: &Stream| CommandId::new(now, draws.u128()).to_wire();
        for action in self.replica.machine.repairs(|| new_id(&self.draws)) {
            self.apply_one(&message!(Command { action }))?;
        }
        let versioning = i32::from(wire::Versioning::Enabled);
        let rows = self
            .replica
            .state
            .buckets
            .values()
            .filter(|row| row.lock.is_some() && row.versioning != versioning);
        for id in Vec::from_iter(rows.filter(|_| self.replica.state.level == 3).map(|row| row.id)) {
            let (tenant, bucket) = self.replica.state.names(id);
            let action = if self.draws.chance(500_000) {
                Action::RaiseLevel(wire::RaiseLevel { level: 4 })
            } else {
                Action::SetBucket(message!(SetBucket {
                    tenant,
                    bucket,
                    versioning,
                    command_id: new_id(&self.draws)
                }))
            };
            self.apply_one(&message!(Command { action, caller: self.certificates[0].clone() }))?;
        }
        Ok(())
    }

    fn apply_one(&mut self, command: &wire::Command) -> Checked {
        let shares_entry =
            command.is_of_one_object() && self.replica.state.level >= 3 && self.draws.chance(200_000);
        if let Some(log) = &mut self.log {
            if !log.has_level_for(command) {
                return Ok(());
            }
            log.push(command, shares_entry);
        }
        self.world.tell(None, || {
            format!("journey, entry {}: {command:?}", self.replica.index + u64::from(!shares_entry))
        });
        let outcome = self.replica.apply_within(usize::from(shares_entry), command)?;
        if let Some(message) = refusal_of(&outcome) {
            self.world.tell(None, || format!("journey, refused: {message}"));
            self.world.probe("a command of a journey was refused");
            return Ok(());
        }
        self.world.probe("a command of a journey was carried out");
        self.times_ms.push(self.replica.state.now_ms);
        if let (Some(missing), Some(action)) = (&mut self.missing, &command.action) {
            missing.remove(action, &outcome);
        }
        Ok(())
    }

    /// Applies a command of the leader itself.
    fn propose(&mut self, action: Action) -> Checked {
        self.apply(&message!(Command { proposed_ms: self.clock_ms, action }))
    }

    fn send(&mut self, Draft { sender, access_key, mut call }: Draft) -> Checked {
        let (draw, holder) = (self.draw(), self.certificates[sender].clone());
        if !authorize(&holder.identity, &call)? {
            return Ok(());
        }
        calls::forbid_overwrite(&holder.identity.parse()?, &mut call);
        if let Call::SignChange(sign) = &mut call {
            let signer =
                draw.any(self.certificates.iter()).filter(|_| draw.chance(5)).unwrap_or(&holder).clone();
            let certificate_end_ms = if draw.chance(10) { draw.near(draw.now_ms) } else { u64::MAX };
            sign.signature = Some(message!(Signature { holder: signer, certificate_end_ms }));
        }
        let is_watched = draw.state.level >= 3;
        let command = message!(Command {
            proposed_ms: self.clock_ms,
            access_key: if is_watched && holder.identity.starts_with("gateway/") { access_key } else { "" },
            lacks_room: is_watched && draw.chance(3),
            caller: holder,
            action: action_of(&call)?,
        });
        self.apply(&command)?;
        // The lease of an extent is not in the model.
        if !matches!(&call, Call::CommitObject(put) if !put.extents.is_empty()) {
            self.sent.push(command);
        }
        Ok(())
    }

    fn repeat(&mut self) -> Checked {
        if let Some(id) = self.replica.outcomes.keys().next_back().filter(|_| self.draws.chance(100_000)) {
            // Another command has this id.
            return self.send(
                self.draw().by_operator(call!(DeleteTenant { tenant: GUESTS[0], command_id: id.clone() })),
            );
        }
        let earlier = self.sent.iter().rev().nth(usize::try_from(self.draws.skewed(0, 200))?).cloned();
        earlier.map_or(Ok(()), |command| self.apply(&wire::Command { proposed_ms: self.clock_ms, ..command }))
    }

    /// Replaces one object so often that the alarm may be raised, or signs more requests than may wait.
    fn flood(&mut self) -> Checked {
        let (target, signs) = (self.draw().target(), self.draws.chance(300_000));
        for id in 100..if signs { 135_u64 } else { 205 } {
            let (command_id, change) =
                (self.draw().id(), wire::change_request::Change::RemoveMember(wire::RemoveMember { id }));
            let call = if signs {
                call!(SignChange {
                    request: message!(ChangeRequest { id: command_id, change }).encode_to_vec()
                })
            } else {
                call!(CommitObject {
                    tenant: &target.tenant,
                    bucket: "files",
                    key: target.key.clone(),
                    command_id
                })
            };
            self.send(Draft { sender: 1, access_key: "", call })?;
        }
        Ok(())
    }

    /// Goes to the next date of some kind, and tries the command that the date decides.
    fn meet_deadline(&mut self) -> Checked {
        let (draw, state) = (self.draw(), &self.replica.state);
        let late = |ms: u64| ms.saturating_add(state.protection.held_back_ms);
        let versions = || state.versions.iter().filter(|(name, _)| GUESTS.contains(&state.names(name.0).0));
        match self.draws.below(12) {
            0..3 => {
                let date =
                    next(&draw, versions().map(|(name, it)| (late(it.unlocked_ms(false)), name.clone())));
                self.around(date, |own, name| own.send(own.draw().against(name)))
            }
            3..5 => self.around(
                next(&draw, versions().map(|(name, it)| (late(state.expiry_ms(name, it)), ()))),
                |own, ()| own.expire(),
            ),
            5..7 => {
                let dates =
                    state.deleted.iter().map(|(path, it)| (late(state.purge_ms(&path.0, it.deleted_ms)), ()));
                self.around(next(&draw, dates), |own, ()| own.purge())
            }
            7 => {
                let open = state.requests.iter().filter(|(_, it)| it.done_index == 0 && !it.is_rejected);
                let date = next(&draw, open.map(|(id, it)| (made_ms(id) + DAY_MS, it.request.clone())));
                self.around(date, |own, request| {
                    own.send(own.draw().by_operator(call!(SignChange { request: request.clone() })))
                })
            }
            8..10 => {
                let dates = state.uploads.iter().map(|(id, it)| {
                    let own_ms = it.completed_ms.map_or(state.abort_ms(id, it), |ms| ms + DAY_MS);
                    (draw.one_of(&[own_ms, own_ms, made_ms(id) + 7 * DAY_MS]), id.clone())
                });
                self.around(next(&draw, dates), Self::end_upload)
            }
            10 => self.around(
                self.sent.last().map(|last| (last.proposed_ms + HOUR_MS, last.clone())),
                |own, last| {
                    own.propose(Action::Tick(wire::Tick {}))?;
                    own.apply(last)
                },
            ),
            _ => self.go_to(draw.near((draw.now_ms / HOUR_MS + draw.one_of(&[1, 23, 24])) * HOUR_MS)),
        }
    }

    fn around<T>(&mut self, date: Option<(u64, T)>, act: impl Fn(&mut Self, &T) -> Checked) -> Checked {
        let Some((date_ms, subject)) = date else { return Ok(()) };
        for time_ms in date_ms - 1 + self.draw().one_of(&[0, 0, 0, 1, 2])..=date_ms + 1 {
            self.go_to(time_ms)?;
            act(self, &subject)?;
        }
        Ok(())
    }

    fn end_upload(&mut self, id: &Bytes) -> Checked {
        self.expire()?;
        let draw = self.draw();
        let Some(upload) = draw.state.uploads.get(id) else { return Ok(()) };
        let (tenant, bucket) = draw.state.names(upload.bucket);
        if draw.chance(10) {
            // The leader itself aborts the upload of a put that has been silent for hours.
            let key = upload.key.clone();
            let abort =
                message!(AbortUpload { tenant, bucket, key, upload: id.clone(), command_id: draw.id() });
            return self.propose(Action::AbortUpload(abort));
        }
        let call = call!(CompleteUpload {
            tenant,
            bucket,
            key: upload.key.clone(),
            upload: id.clone(),
            command_id: draw.id()
        });
        self.send(draw.by_operator(call))
    }

    /// Lets time pass that the leader has measured, too.
    fn go_to(&mut self, time_ms: u64) -> Checked {
        self.clock_ms = self.clock_ms.max(time_ms);
        if self.draw().now_ms < self.clock_ms { self.sign_clocks(self.clock_ms, u64::MAX) } else { Ok(()) }
    }

    fn sign_clocks(&mut self, time_ms: u64, elapsed_ms: u64) -> Checked {
        let voters = self.replica.state.protection.voters.iter();
        let clocks = voters.map(|id| testimony(format!("meta/{id}"), time_ms)).collect();
        self.apply(&message!(Command {
            action: Action::WitnessTime(wire::WitnessTime { clocks, elapsed_ms })
        }))
    }

    fn pass_time(&mut self) -> Checked {
        let (draw, row) = (self.draw(), &self.replica.state.protection);
        let later_ms = draw.now_ms + draw.period_ms();
        match self.draws.below(if self.has_jumps { 12 } else { 4 }) {
            0 => {
                self.apply(&message!(Command { proposed_ms: later_ms, action: Action::Tick(wire::Tick {}) }))?
            }
            1 => {
                let witness =
                    wire::WitnessTime { clocks: self.some_testimonies(later_ms), elapsed_ms: u64::MAX };
                self.propose(Action::WitnessTime(witness))?;
            }
            2..4 => self.go_to(if draw.chance(5) { draw.now_ms + 380 * DAY_MS } else { later_ms })?,
            4..10 => self.sign_clocks(later_ms + draw.one_of(&[0, DAY_MS / 2, DAY_MS]), 0)?,
            _ => {
                let earliest_ms =
                    if row.set_back_to_ms > 0 { row.set_back_to_ms } else { draw.state.settled_ms() };
                self.sign_clocks(draw.near(earliest_ms + draw.one_of(&[0, MINUTE_MS])), 0)?;
                self.sent.clear();
            }
        }
        self.clock_ms = self.replica.state.now_ms;
        self.sign_clocks(self.clock_ms, u64::MAX)
    }

    /// Signatures that may be too few, or from the wrong daemons, or twice from the same one.
    fn some_testimonies(&self, time_ms: u64) -> Vec<wire::Testimony> {
        let (draw, row) = (self.draw(), &self.replica.state.protection);
        let servers = row.voters.iter().chain(&row.former_members).map(|id| format!("meta/{id}"));
        let signers = servers.chain([DAEMONS[0], DAEMONS[1], HOLDERS[0]].map(str::to_owned));
        let all = Vec::from_iter(signers.map(|signer| testimony(signer, draw.near(time_ms))));
        (0..self.draws.between(1, 4)).filter_map(|_| self.draws.pick(&all).cloned()).collect()
    }

    /// Proposes the results of the leader's search, or all versions and uploads of the buckets with rules.
    fn expire(&mut self) -> Checked {
        self.propose(Action::Tick(wire::Tick {}))?;
        let state = &self.replica.state;
        let everything = |bucket: &u32| wire::Expire {
            bucket: *bucket,
            versions: state
                .versions_in(*bucket)
                .map(|(name, _)| message!(VersionName { key: name.1.clone(), version: name.2 }))
                .collect(),
            uploads: state.uploads.keys().cloned().collect(),
        };
        let with_rules =
            state.settings.iter().filter(|(_, it)| !it.expiry.is_empty()).map(|(bucket, _)| bucket);
        let commands = if self.draws.chance(300_000) {
            self.replica.search_expired()?
        } else {
            with_rules.map(everything).collect()
        };
        commands.into_iter().try_for_each(|expire| self.propose(Action::Expire(expire)))
    }

    fn purge(&mut self) -> Checked {
        let draw = self.draw();
        let full = if draw.chance(30) { self.some_testimonies(draw.past_ms()) } else { Vec::new() };
        // The names may be repeated, and may be those of tenants that do not exist.
        let count = draw.one_of(&[0, 0, 0, 0, 1, 1, 2, 3, 32, 33]);
        let tenants = (0..count).map(|_| draw.target().tenant).collect();
        self.propose(Action::Purge(wire::Purge { full, tenants }))
    }

    /// Takes a step of each deletion and restore, or all steps. Also claims that some task is done.
    fn continue_tasks(&mut self) -> Checked {
        let is_slow = self.focus.has(Subject::SlowTasks);
        let steps = if is_slow { 1 } else { self.draw().one_of(&[1, 100, 100]) };
        let versions_max = self.draw().one_of(if is_slow { &[1, 1, 2, 10] } else { &[0, 0, 3, 10] });
        for _ in 0..steps {
            let tasks = self
                .replica
                .state
                .tasks
                .values()
                .filter(|task| steps == 1 || task.state() == wire::TaskState::Running);
            let step = |task: &wire::Task| match task.restore {
                Some(_) => Action::ContinueRestore(wire::ContinueRestore { task: task.id, versions_max }),
                None => Action::Clear(wire::Clear { task: task.id }),
            };
            Vec::from_iter(tasks.map(step)).into_iter().try_for_each(|action| self.propose(action))?;
        }
        let Some(task) = self.draw().any(self.replica.machine.task_rows().active()) else { return Ok(()) };
        self.propose(Action::EndTask(message!(EndTask { id: task.id, state: wire::TaskState::Done })))
    }

    /// Drains, fails, returns and removes the disks of one node, in any order.
    fn maintain_node(&mut self) -> Checked {
        use wire::TaskKind::{DrainDisk, DrainNode, FailDisk, ReplaceDisk};
        let Some(node) = self.draw().any(self.replica.machine.map().nodes().keys().copied()) else {
            return Ok(());
        };
        for _ in 0..8 {
            let (draw, machine) = (self.draw(), &self.replica.machine);
            let Some(disk) = draw.any(machine.map().disks_of(node)) else { break };
            let id = machine.tasks().of_disk(disk.id).map_or(0, |task| task.id.0);
            let (node, disk, command_id) = (node.0, disk.id.0, draw.id());
            self.send(draw.by_operator(match self.draws.below(10) {
                0..3 => call!(BeginTask { kind: DrainNode, node, command_id }),
                3..5 => call!(BeginTask {
                    kind: draw.one_of(&[DrainDisk, FailDisk, FailDisk, ReplaceDisk]),
                    disk,
                    command_id
                }),
                5..7 => call!(SetTask { id, state: wire::TaskState::Cancelled, command_id }),
                7 => call!(Undrain { node, command_id }),
                8 => call!(Undrain { disk, command_id }),
                _ => call!(ForgetNode { node, command_id }),
            }))?;
        }
        Ok(())
    }

    /// Names any level, which must never lower that of the cluster, and begins protection.
    fn upgrade(&mut self) -> Checked {
        self.propose(Action::RaiseLevel(wire::RaiseLevel { level: self.draw().one_of(&[2, 3, 3, 4, 5]) }))?;
        self.begin_protection(3 * DAY_MS)
    }

    fn begin_protection(&mut self, grace_ms: u64) -> Checked {
        self.propose(Action::BeginProtection(message!(BeginProtection { grace_ms })))?;
        let (Replica { machine, rows, index, state, .. }, mut pending) = (&mut self.replica, Pending::new());
        if state.protection.voters.is_empty() {
            machine.follow_voters(rows, *index, vec![1, 2, 3], &mut pending)?;
            self.replica.arrange(pending.into_batch())?;
        }
        Ok(())
    }

    /// Leaves a tenant room for only a few more records on this day.
    fn use_up_allowances(&mut self) -> Checked {
        let (state, mut batch) = (&self.replica.state, Batch::new());
        let Some(mut row) = state.tenants.get(GUESTS[0]).cloned() else { return Ok(()) };
        let Some(usage) = &mut row.audit_usage else { return Ok(()) };
        let room = self.draws.below(600);
        match self.draws.below(3) {
            0 => usage.settings_bytes = (8 << 20) - room,
            1 => usage.lock_bytes = (64 << 20) + 1_024 * usage.versions_max - room,
            _ => usage.refusal_bytes = (256 << 10) - room,
        }
        batch.put(tables::TENANTS, tables::number_key(row.id), row.encode_to_vec());
        self.replica.arrange(batch)
    }

    /// Checks that a daemon would refuse exactly the revoked certificates, and replaces them.
    fn renew_certificates(&mut self) -> Checked {
        let (trust, machine) = (Trust::default(), &self.replica.machine);
        let revoked = Vec::from_iter(machine.revoked().iter().map(Serial::to_wire));
        trust.learn(&message!(ClusterInfoReply {
            revoked,
            revoked_holders: machine.protection().revoked_holders.clone()
        }));
        for (place, holder) in self.certificates.clone().iter().enumerate() {
            let renewal = Serial::new(&[&holder.serial[..], &[1]].concat());
            let is_refused = trust.check(&holder.identity.parse()?, &renewal).is_err();
            same(
                "a certificate is refused",
                (holder, is_refused),
                (holder, self.replica.state.is_revoked(holder)),
            )?;
            if is_refused {
                self.certificates[place] = self.issue(&holder.identity)?;
            }
        }
        Ok(())
    }

    /// A new certificate. Some have the random number of an authority from before 0.3.0.
    fn issue(&self, identity: &str) -> Checked<wire::Holder> {
        let holder = identity.parse()?;
        if self.draws.chance(150_000) {
            return Ok(wire::Holder::new(
                &holder,
                &Serial::new(&(self.draws.u128() | 1 << 126).to_be_bytes()),
            ));
        }
        let serial = Serial::issue(&holder, Timestamp::from_millis(self.clock_ms), self.draws.u64());
        let is_client =
            ["tenant/", "writer/", "gateway/", "viewer/"].iter().any(|role| identity.starts_with(role));
        same("a certificate is that of a client", (identity, serial.is_of_client()), (identity, is_client))?;
        Ok(wire::Holder::new(&holder, &serial))
    }
}

/// Tries each call with each role, also with the options that fewer roles may use.
fn check_rights() -> Checked {
    let tenant = GUESTS[0];
    let restricted = [
        call!(GetObject { tenant, row: wire::RowName::default() }),
        call!(OpenPut { tenant, for_vault: true }),
        call!(OpenPut { tenant, is_restore: true }),
        call!(StagePiece { for_vault: true }),
        call!(ListRows { point: 1_u64 }),
        call!(SetBucket { tenant, routine: wire::Routine::default() }),
    ];
    for call in calls::all(tenant, 77).into_iter().chain(restricted) {
        for identity in HOLDERS.into_iter().chain(DAEMONS).chain(["reader/vault", "importer/vault"]) {
            authorize(identity, &call)?;
        }
    }
    Ok(())
}

/// Compares the rights of a role with the model. Returns whether the call is allowed.
fn authorize(identity: &str, call: &Call) -> Checked<bool> {
    let is_allowed = calls::authorize(&identity.parse()?, call).is_ok();
    same(
        "a call is allowed",
        (is_allowed, identity, call),
        (rights::may_send(identity, call), identity, call),
    )?;
    Ok(is_allowed)
}

/// The first of these dates in the next two months.
fn next<T>(draw: &Draw<'_>, dates: impl Iterator<Item = (u64, T)>) -> Option<(u64, T)> {
    dates
        .filter(|(ms, _)| (draw.now_ms + 1..draw.now_ms + 60 * DAY_MS).contains(ms))
        .min_by_key(|(ms, _)| *ms)
}

fn testimony(identity: String, time_ms: u64) -> wire::Testimony {
    message!(Testimony { time_ms, signature: message!(Signature { holder: message!(Holder { identity }) }) })
}
