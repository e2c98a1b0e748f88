//! The long chains of commands that the alarm and a restore by author need. Single random commands hardly ever form them.

use bytes::Bytes;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::{self, Versioning};

use super::Journey;
use crate::model::draw::intruders::Credential;
use crate::model::{Checked, DAY_MS, Draft, HOUR_MS, Target, call, message};
use crate::world::cluster::PROFILE;

impl Journey<'_> {
    /// One or two intruders and two honest programs change one bucket in turns. A restore then undoes the intruders' changes.
    pub(super) fn intrude(&mut self) -> Checked {
        let target = self.open_bucket()?;
        let credentials = [(); 4].map(|()| self.draw().credential(&target.tenant));
        let intruders = &credentials[..self.draw().one_of(&[1, 1, 2])];
        let mut times_ms = [0; 2];
        for (phase, commands_max) in [6, 4, 10].into_iter().enumerate() {
            // An upgrade in the middle leaves changes without an author among those that are undone.
            if self.replica.state.level == 4 && self.draw().chance(40) {
                self.propose(Action::RaiseLevel(wire::RaiseLevel { level: 5 }))?;
            }
            for _ in 0..self.draws.between(1, commands_max) {
                let draw = self.draw();
                let credential =
                    draw.one_of(if phase > 0 && draw.chance(40) { intruders } else { &credentials });
                match self.draws.below(20) {
                    0 => self.meet_deadline()?,
                    1 => self.expire()?,
                    2 => self.repeat()?,
                    3..12 => self.insist(draw.change(&target, credential))?,
                    _ => self.send(draw.change(&target, credential))?,
                }
                self.clock_ms += self.draws.below(3);
            }
            if let Some(time_ms) = times_ms.get_mut(phase) {
                *time_ms = self.replica.state.now_ms;
            }
            self.clock_ms += 1;
        }
        let draw = self.draw();
        let authors = intruders.iter().map(|credential| draw.actor(&target.tenant, *credential)).collect();
        let restore = draw.undo(&target, authors, times_ms);
        if draw.state.level >= 5 && draw.chance(30) {
            self.submit(draw.signed(Change::Restore(restore)))?;
        } else {
            self.insist(draw.by_operator(call!(BeginRestore { restore, command_id: draw.id() })))?;
        }
        self.continue_tasks()?;
        if self.replica.has_model { self.replica.check_queries(&self.draw()) } else { Ok(()) }
    }

    /// A program fills a bucket. Then up to three credentials delete or replace about as many of its files as raise the alarm.
    pub(super) fn lose_many(&mut self) -> Checked {
        let target = self.open_bucket()?;
        let Target { tenant, bucket, .. } = &target;
        let credentials = [(); 3].map(|()| self.draw().credential(tenant));
        if self.draw().chance(30) {
            let draw = self.draw();
            self.send(draw.by_operator(call!(SetBucket {
                tenant,
                bucket,
                routine: draw.routine(),
                command_id: draw.id()
            })))?;
        }
        let mut keys = Vec::from_iter(
            (0..self.draws.between(100, 140)).map(|number| Bytes::from(format!("m/{number}"))),
        );
        keys.iter().try_for_each(|key| self.put_empty(&target, key, credentials[0]))?;
        if self.draw().chance(20) {
            self.form_habit(&target, &keys, credentials[1])?;
        }
        let age_ms = self.draw().one_of(&[0, 0, HOUR_MS - 2, HOUR_MS, 2 * DAY_MS]);
        self.go_to(self.clock_ms + age_ms)?;

        let losers = &credentials[..self.draw().one_of(&[1, 2, 3])];
        while !keys.is_empty() {
            let draw = self.draw();
            let credential @ (sender, access_key) = draw.one_of(losers);
            let some = keys.split_off(keys.len().saturating_sub(draw.one_of(&[1, 1, 9, 10, 20, 49])));
            match self.draws.below(16) {
                0..4 => some.iter().try_for_each(|key| self.put_empty(&target, key, credential))?,
                4 => self.put_empty(&target, &format!("new/{}", keys.len()).into(), credential)?,
                _ => {
                    let call = call!(DeleteObjects { tenant, bucket, keys: some, command_id: draw.id() });
                    self.send(Draft { sender, access_key, call })?;
                }
            }
            let pause_ms =
                if self.draw().chance(8) { self.draw().one_of(&[HOUR_MS / 2, 23 * HOUR_MS]) } else { 1 };
            self.go_to(self.clock_ms + pause_ms)?;
        }
        Ok(())
    }

    /// The credential loses some files on each of five days.
    fn form_habit(&mut self, target: &Target, keys: &[Bytes], credential: Credential) -> Checked {
        let count = self.draw().one_of(&[10, 20]);
        for keys in keys.chunks(count).take(5) {
            keys.iter().try_for_each(|key| self.put_empty(target, key, credential))?;
            self.go_to(self.clock_ms + DAY_MS)?;
        }
        Ok(())
    }

    /// The leader passes on a routine that a program has sent, although no server would have accepted the call.
    pub(super) fn forge_routine(&mut self) -> Checked {
        let draw = self.draw();
        let Target { tenant, bucket, command_id, .. } = draw.target();
        let (sender, _) = draw.credential(&tenant);
        self.apply(&message!(Command {
            proposed_ms: self.clock_ms,
            caller: self.certificates[sender].clone(),
            access_key: if draw.state.level >= 5 && draw.chance(60) { "KEY1" } else { "" },
            action: Action::SetBucket(message!(SetBucket {
                tenant,
                bucket,
                command_id,
                routine: draw.routine()
            })),
        }))
    }

    fn put_empty(&mut self, target: &Target, key: &Bytes, (sender, access_key): Credential) -> Checked {
        let Target { tenant, bucket, .. } = target;
        let call = call!(CommitObject { tenant, bucket, key: key.clone(), command_id: self.draw().id() });
        self.send(Draft { sender, access_key, call })
    }

    /// A target whose bucket usually exists and takes writes.
    fn open_bucket(&mut self) -> Checked<Target> {
        let draw = self.draw();
        let target = draw.target();
        let Target { tenant, bucket, .. } = &target;
        let mut calls = Vec::new();
        if draw.state.is_frozen(tenant) {
            calls.push(call!(Thaw { tenant, command_id: draw.id() }));
        }
        if draw.state.bucket(tenant, bucket).is_none() {
            calls.push(call!(CreateTenant { tenant, command_id: draw.id() }));
            calls.push(call!(CreateBucket { tenant, bucket, profile: PROFILE, command_id: draw.id() }));
        }
        if draw.chance(25) {
            let versioning = i32::from(draw.one_of(&[Versioning::Enabled, Versioning::Suspended]));
            calls.push(call!(SetBucket { tenant, bucket, versioning, command_id: draw.id() }));
        }
        calls.extend(draw.missing_key(tenant).map(|key| call!(AddAccessKey { key, command_id: draw.id() })));
        let drafts = Vec::from_iter(calls.into_iter().map(|call| draw.by_operator(call)));
        drafts.into_iter().try_for_each(|draft| self.send(draft))?;
        Ok(target)
    }
}
