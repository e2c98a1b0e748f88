//! The proof with which a drain, a replacement or a rebalance ends. It never changes the exit status of the task.

use std::collections::BTreeMap;
use std::path::PathBuf;

use client::Admin;
use os::Host;
use proof::{Options, SignedReport};
use proto::wire;
use serde::Serialize;

use super::TaskOptions;
use crate::prove;
use crate::shared::output;
use crate::shared::session::Session;

/// The number of stripes that are read.
const SAMPLE: u64 = 1000;

/// Options of commands that move slots.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MoveOptions {
    #[command(flatten)]
    pub(crate) task: TaskOptions,
    /// Write the signed proof of the moved data to this new file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["no_wait", "dry_run", "no_proof"])]
    report: Option<PathBuf>,
    /// Do not check the moved data at the end.
    #[arg(long)]
    no_proof: bool,
}

impl MoveOptions {
    /// The options of a task that moves nothing.
    pub(crate) fn without_proof(task: TaskOptions) -> Self {
        Self { task, report: None, no_proof: true }
    }

    /// Prepares the proof before the task begins; `None` if no proof follows.
    ///
    /// # Errors
    ///
    /// When the report cannot be written, or no metadata server answers.
    pub(crate) async fn prepare(&self, admin: &Admin<Host>) -> anyhow::Result<Option<MoveProof>> {
        if self.no_proof || self.task.no_wait || self.task.dry_run {
            return Ok(None);
        }
        self.report.as_deref().map(prove::check_new).transpose()?;
        let is_whole =
            |group: &&wire::Group| group.slots.iter().all(|slot| slot.state() == wire::SlotState::Whole);
        let epochs =
            admin.map().await?.groups.iter().filter(is_whole).map(|group| (group.id, group.epoch)).collect();
        Ok(Some(MoveProof { epochs, report: self.report.clone() }))
    }
}

/// A proof that waits for the end of its task.
pub(crate) struct MoveProof {
    /// The epochs of the groups in which no slot was moving at the beginning.
    epochs: BTreeMap<u32, u64>,
    report: Option<PathBuf>,
}

impl MoveProof {
    /// Says that the requested report is not written, because no task has run.
    pub(crate) fn skip(self) {
        if let Some(path) = self.report {
            output::complain(&anyhow::anyhow!(
                "{} is not written, since no task has run; `clusterctl prove` checks all data",
                path.display()
            ));
        }
    }

    /// Checks the groups that have changed. Adds the result to the task's `json`, and returns it as lines to append.
    ///
    /// The cluster does not record the moves of a task. So unless this command has begun the task (`is_new`), the proof covers
    /// every group that has ever moved a slot.
    pub(crate) async fn finish(self, session: &Session, admin: &Admin<Host>, is_new: bool) -> ProofJson {
        session.say("the slots have moved; checking their groups, which is safe to interrupt");
        let has_moved =
            |group: &&wire::Group| group.epoch > *self.epochs.get(&group.id).filter(|_| is_new).unwrap_or(&1);
        let made = async {
            let groups =
                Some(admin.map().await?.groups.iter().filter(has_moved).map(|group| group.id).collect());
            prove::make(session, Options { groups, sample: Some(SAMPLE), ..Options::default() }, None).await
        };
        let signed = made.await.inspect_err(output::complain).ok();
        if let Some(signed) = &signed {
            prove::save(signed, self.report.as_deref());
        }
        ProofJson { proof: signed }
    }
}

/// The field that a proof adds to the reply of its command.
#[derive(Serialize)]
pub(crate) struct ProofJson {
    /// `None` if the proof has no result.
    proof: Option<SignedReport>,
}

impl ProofJson {
    /// The lines that follow the text of the command.
    pub(crate) fn to_text(&self) -> String {
        match &self.proof {
            Some(signed) => format!("\n\n{}", prove::text::of(&signed.report)),
            None => "\nthe moved data is not checked; next: clusterctl prove".to_owned(),
        }
    }
}
