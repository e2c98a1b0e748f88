//! An operator who knows only what the product says.
//!
//! This module gets a connection to the cluster and a clock, and imports nothing of the simulator. A test enforces that. So the
//! operator cannot know the stolen keys, the time of the attack or its files. It reads `health`, and takes the steps of `clusterctl
//! tenant incident` and `clusterctl tenant restore --by` with the same calls.

use std::error::Error;
use std::time::Duration;

use client::Admin;
use env::Clock;
use monitor::health::{Problem, problems};
use proto::TenantName;
use proto::wire::{self, DoubtfulFile, Restore, TaskState};

/// The interval at which the operator looks at a task.
const LOOK: Duration = Duration::from_millis(200);

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The operator's answer when a plan leaves suspicious losses in place, and offers a wider restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Widening {
    Never,
    /// The operator takes the offer for the losses of authors that the alarm names.
    ForSuspects,
    /// The operator takes every such loss for the intruder's work.
    Always,
}

/// The end of `clusterctl tenant restore --by`.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) restore: Restore,
    /// The files that the command has printed.
    pub(super) files: Vec<DoubtfulFile>,
    /// The exit status is not 0.
    pub(super) is_in_doubt: bool,
}

#[derive(Default)]
struct Plan {
    counts: wire::RestoreCounts,
    files: Vec<DoubtfulFile>,
    complete_from_ms: u64,
}

pub(super) struct Operator<E: env::Env> {
    pub(super) admin: Admin<E>,
    pub(super) clock: E::Clock,
    pub(super) tenant: TenantName,
    pub(super) widening: Widening,
}

impl<E: env::Env> Operator<E> {
    /// The problems of `health` that report an attack.
    pub(super) async fn alarms(&self) -> Outcome<Vec<Problem>> {
        let mut found = problems(&self.admin.status().await?);
        found.retain(|problem| problem.code == "MASS_DELETION");
        Ok(found)
    }

    /// Freezes the tenant and suspends keys, as far as the next commands of the alarms say so. Returns whether there is an alarm.
    pub(super) async fn stop_attack(&self) -> Outcome<bool> {
        let alarms = self.alarms().await?;
        for alarm in &alarms {
            for command in alarm.next.split("; ") {
                if let Some(tenant) = command.strip_prefix("clusterctl tenant freeze ") {
                    self.admin.freeze(Some(&tenant.parse()?)).await?;
                } else if let Some(id) = command.strip_prefix("clusterctl s3 key suspend ") {
                    let suspend = wire::SetAccessKey {
                        id: id.to_owned(),
                        is_suspended: Some(true),
                        ..Default::default()
                    };
                    self.admin.set_access_key(suspend).await?;
                }
            }
        }
        Ok(!alarms.is_empty())
    }

    /// Runs the advised restore, and then the wider one that its plan offers.
    pub(super) async fn undo(&self) -> Outcome<Vec<Ending>> {
        let first = self.restore(self.advice().await?).await?;
        let wider = self.wider(&first).await?;
        let mut endings = vec![first];
        if let Some(wider) = wider {
            endings.push(self.restore(wider).await?);
        }
        Ok(endings)
    }

    /// The last step of the advice.
    pub(super) async fn thaw(&self) -> Outcome {
        Ok(self.admin.thaw(Some(&self.tenant)).await?)
    }

    /// The restore of `tenant incident`. Each problem of `health` has to advise the same one.
    async fn advice(&self) -> Outcome<Restore> {
        let ledger = self.admin.ledger(&self.tenant).await?.ledger.unwrap_or_default();
        let restore = ledger.advised_undo().ok_or("the incident has no advice")?;
        let command = restore.command();
        for alarm in self.alarms().await? {
            if !alarm.next.split("; ").any(|next| next == command) {
                return Err(format!("the incident advises `{command}`, but health `{}`", alarm.next).into());
            }
        }
        Ok(restore)
    }

    async fn wider(&self, ending: &Ending) -> Outcome<Option<Restore>> {
        let mut files = ending.files.clone();
        let is_of_suspect =
            |file: &DoubtfulFile| ending.restore.authors.iter().any(|actor| actor.author_id() == file.author);
        match self.widening {
            Widening::Never => return Ok(None),
            Widening::ForSuspects => files.retain(is_of_suspect),
            Widening::Always => {}
        }
        let authors = self.admin.history(&self.tenant, u64::MAX).await?.authors;
        Ok(ending.restore.widened(&files, &authors))
    }

    async fn restore(&self, mut restore: Restore) -> Outcome<Ending> {
        let mut plan = self.plan(&restore).await?;
        restore.unlocks &= plan.counts.unlocked > 0;
        let task = self.admin.begin_restore(&restore, &plan.counts).await?;
        let done = self.follow(task.id).await?;
        let mut is_in_doubt = plan.counts.doubts() > 0 || restore.as_of_ms < plan.complete_from_ms;
        if done.edited > plan.counts.edited {
            plan.files.extend(self.plan(&restore).await?.files);
            is_in_doubt = true;
        }
        Ok(Ending { restore, files: plan.files, is_in_doubt })
    }

    async fn plan(&self, restore: &Restore) -> Outcome<Plan> {
        let mut plan = Plan::default();
        let mut progress = None;
        loop {
            let page = self.admin.plan_restore(restore, progress).await?;
            progress = page.progress;
            plan.files.extend(page.files);
            plan.complete_from_ms = page.complete_from_ms;
            if page.is_done {
                plan.counts = progress.and_then(|progress| progress.counts).unwrap_or_default();
                return Ok(plan);
            }
        }
    }

    /// Waits for the end of a task, and returns its counts.
    async fn follow(&self, id: u32) -> Outcome<wire::RestoreCounts> {
        loop {
            let tasks = self.admin.tasks().await?.tasks;
            let task = tasks.into_iter().find(|task| task.id == id).ok_or("the task is gone")?;
            if task.state() == TaskState::Done {
                return Ok(task.restored.and_then(|progress| progress.counts).unwrap_or_default());
            } else if !task.is_active() {
                return Err(format!("the advised restore has failed: {task:?}").into());
            }
            self.clock.sleep(LOOK).await;
        }
    }
}
