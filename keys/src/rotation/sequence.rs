//! The order of a rotation's steps, and the guards in front of them.

use std::fmt;
use std::time::Duration;

use client::Cluster;
use env::{Clock, Env};
use proto::Timestamp;
use proto::wire::{RetireSealingKeys, TenantKeys};

use super::{Resealed, SealedValues, lagging, reseal, retirement};
use crate::error::KeyError;
use crate::key_id::KeyId;
use crate::sealing_keys::SealingKeyRing;

const POLL: Duration = Duration::from_millis(250);

/// The choices of the operator for one run of a rotation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rotation {
    /// The metadata is older than the file, so the values under retired keys are accepted.
    pub is_after_restore: bool,
    /// Tenant keys that were erased after the time of that metadata are accepted, too.
    pub revives_erased: bool,
    /// The cluster's key, if its file is lost.
    pub abandoned: Option<KeyId>,
    /// Values that the file does not open are given up.
    pub skips_unreadable: bool,
    /// The longest wait for the gateways, after each change of the file.
    pub wait: Duration,
}

/// The operator's side of a rotation: the sealing key file, the consent and the signature.
pub trait Operator: Send {
    /// The error with which the rotation ends.
    type Error: From<RotationError> + From<KeyError> + From<client::Error>;

    /// The name of the file, for messages.
    fn file_name(&self) -> String;
    /// The keys of the file.
    fn ring(&self) -> &SealingKeyRing;
    /// Whether the file has noted the erasure of this tenant key.
    fn has_erased(&self, tenant_key: u64) -> bool;
    /// Asks the operator.
    ///
    /// # Errors
    ///
    /// Unless the operator agrees.
    fn confirm(&mut self, start: Start) -> Result<(), Self::Error>;
    /// Adds a key to the file, and makes the file durable.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    fn add_key(&mut self) -> Result<(), Self::Error>;
    /// Retires all keys of the file but one, notes the erased keys of the tenants, and makes the file durable.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    fn retire_others(
        &mut self,
        kept: KeyId,
        tenants: &[TenantKeys],
        now: Timestamp,
    ) -> Result<(), Self::Error>;
    /// Signs the change. Fails while it waits for a second operator.
    fn sign(&mut self, change: RetireSealingKeys) -> impl Future<Output = Result<(), Self::Error>>;
    /// Shows the progress.
    fn report(&mut self, progress: Progress<'_>);
}

/// The way in which a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The file gets a new key.
    New,
    /// An earlier run has left a step.
    Continue,
    /// Older metadata is sealed with the file's newest key.
    AfterRestore,
    /// This key of the cluster is given up.
    Abandon(KeyId),
}

/// An event of a run.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The file does not open a value, for this reason.
    Unopened(&'a str),
    /// Step 1 is done.
    HasKey(KeyId),
    /// These gateways lack the present file.
    Lagging(&'a [String]),
    /// Step 2 is under way.
    Sealing {
        /// The values that have the new seal.
        done: u64,
        /// The values that lacked it.
        total: u64,
    },
    /// Step 2 is done.
    Resealed(&'a Resealed),
    /// Step 3 is done.
    WrapsDropped,
    /// Step 4 is done.
    Retired,
}

/// Why a run has ended before the rotation was complete.
#[derive(Clone, Debug, PartialEq)]
pub enum RotationError {
    /// A guard has refused the run. The text says what to do.
    Refused(String),
    /// The run has waited in vain until the operator does this task.
    Waiting(String),
    /// Step 2 has failed. Another run continues it.
    Stopped(KeyError),
}

impl fmt::Display for RotationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(reason) => f.write_str(reason),
            Self::Waiting(task) => write!(
                f,
                "the rotation waits: {task}; `clusterctl s3 sealing-key status` then shows the next step"
            ),
            Self::Stopped(_) => f.write_str("the rotation has stopped; the same command continues it"),
        }
    }
}

impl std::error::Error for RotationError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Stopped(error) => Some(error),
            Self::Refused(_) | Self::Waiting(_) => None,
        }
    }
}

impl Rotation {
    /// Begins or continues a rotation, and returns its key. After an error or a cancellation, another run continues it.
    ///
    /// # Errors
    ///
    /// Each [`RotationError`], those of the operator, and when the cluster is unresponsive.
    pub async fn run<E: Env, O: Operator>(
        &self,
        cluster: &Cluster<E>,
        operator: &mut O,
    ) -> Result<(KeyId, Resealed), O::Error> {
        let sealed = SealedValues::read(cluster).await?;
        self.check_file(operator, &sealed)?;
        check_gateways(operator, &sealed)?;
        self.check_opened(&sealed.unopened(&self.opener(operator)), operator)?;
        self.begin(operator, &sealed)?;
        let never_rotated = || refused("the file was never rotated: leave out --after-restore");
        let key = operator.ring().newest().ok_or_else(never_rotated)?;
        operator.report(Progress::HasKey(key));
        self.wait_for_gateways(cluster, operator).await?;

        if let Some(lost) = self.abandoned {
            cluster.admin().set_sealing_key(key.0, lost.0).await?;
        }
        let opener = self.opener(operator);
        let total = sealed.values_behind(key);
        let report = |done: &Resealed| {
            operator.report(Progress::Sealing { done: done.tenant_keys + done.access_keys, total });
        };
        let done = reseal(cluster, &opener, report).await.map_err(RotationError::Stopped)?;
        self.check_opened(&done.unopened, operator)?;
        operator.report(Progress::Resealed(&done));

        if SealedValues::read(cluster).await?.needs_retirement() {
            let change = retirement(cluster, operator.ring()).await?;
            operator.sign(change).await?;
        }
        operator.report(Progress::WrapsDropped);

        operator.retire_others(key, &sealed.tenants, cluster.now())?;
        operator.report(Progress::Retired);
        self.wait_for_gateways(cluster, operator).await?;
        Ok((key, done))
    }

    /// The ring with which this run opens values.
    fn opener(&self, operator: &impl Operator) -> SealingKeyRing {
        if self.is_after_restore { operator.ring().with_retired() } else { operator.ring().clone() }
    }

    /// Asks the operator, and adds a key to the file unless it has the new key already.
    fn begin<O: Operator>(&self, operator: &mut O, sealed: &SealedValues) -> Result<(), O::Error> {
        let ring = operator.ring();
        let (start, needs_key) = match self.abandoned {
            _ if self.is_after_restore => (Start::AfterRestore, false),
            // A completed rotation has retired the key of the file, which cannot become current again.
            Some(lost) => (
                Start::Abandon(lost),
                ring.newest().is_none_or(|key| sealed.sealing.retired.contains(&key.0)),
            ),
            None if sealed.is_rotating(ring) => (Start::Continue, false),
            None => (Start::New, true),
        };
        operator.confirm(start)?;
        if needs_key { operator.add_key() } else { Ok(()) }
    }

    /// The file must have the cluster's key, and metadata that is older than the file needs consent.
    fn check_file(&self, operator: &impl Operator, sealed: &SealedValues) -> Result<(), RotationError> {
        let file = operator.file_name();
        let ring = operator.ring();
        match self.abandoned {
            Some(lost) if lost.0 != sealed.sealing.current || ring.has(lost.0) => {
                return Err(refused(format!(
                    "key {lost} is not the cluster's key, or {file} has it: leave out --abandon"
                )));
            }
            Some(_) => {}
            None => sealed.check_is_known(ring, &file)?,
        }
        if !self.is_after_restore && sealed.is_older_than(ring) {
            return Err(refused(format!(
                "the cluster uses a key that {file} has retired; if you have restored its metadata: clusterctl s3 sealing-key rotate --after-restore"
            )));
        }
        let revived =
            sealed.tenants.iter().find(|row| row.keys.iter().any(|key| operator.has_erased(key.id)));
        match revived.filter(|_| self.is_after_restore && !self.revives_erased) {
            Some(TenantKeys { tenant, .. }) => Err(refused(format!(
                "the restore has brought back an erased key: first repeat `clusterctl tenant erase {tenant}`, or add --revive-erased"
            ))),
            None => Ok(()),
        }
    }

    fn check_opened(&self, unopened: &[String], operator: &mut impl Operator) -> Result<(), RotationError> {
        unopened.iter().for_each(|reason| operator.report(Progress::Unopened(reason)));
        if unopened.is_empty() || self.skips_unreadable {
            return Ok(());
        }
        Err(refused(format!(
            "the file does not open {} {}: find the right file, or give them up with `clusterctl s3 sealing-key rotate --skip-unreadable`",
            unopened.len(),
            if unopened.len() == 1 { "key" } else { "keys" }
        )))
    }

    async fn wait_for_gateways<E: Env, O: Operator>(
        &self,
        cluster: &Cluster<E>,
        operator: &mut O,
    ) -> Result<(), O::Error> {
        let clock = cluster.env().clock();
        let began = clock.now();
        let mut told = Vec::new();
        loop {
            let lagging = lagging(cluster, operator.ring()).await?;
            if lagging.is_empty() {
                return Ok(());
            }
            if clock.now().since(began) >= self.wait {
                let task = format!("copy {} to these gateways: {}", operator.file_name(), lagging.join(", "));
                return Err(RotationError::Waiting(task).into());
            }
            if lagging != told {
                operator.report(Progress::Lagging(&lagging));
                told = lagging;
            }
            clock.sleep(POLL).await;
        }
    }
}

/// A file that lacks a key of a gateway must not replace that gateway's file.
fn check_gateways(operator: &impl Operator, sealed: &SealedValues) -> Result<(), RotationError> {
    let file = operator.file_name();
    let ring = operator.ring();
    for gateway in sealed.running_gateways() {
        let name = &gateway.name;
        if let Some(id) = gateway.retired_legacy_keys.iter().find(|id| !ring.has(**id)) {
            return Err(refused(format!(
                "gateway {name} has the retired key {}, which {file} lacks, and objects of 0.2 may need it: use the gateway's file; or, \
                 if you have removed the key, first give the gateway your file",
                KeyId(*id)
            )));
        }
        if let Some(id) =
            gateway.keys.iter().find(|id| !ring.has(**id) && !sealed.sealing.retired.contains(id))
        {
            return Err(refused(format!(
                "gateway {name} has key {}, which {file} lacks: another operator may have begun a rotation, so use that file",
                KeyId(*id)
            )));
        }
    }
    Ok(())
}

pub(super) fn refused(reason: impl Into<String>) -> RotationError {
    RotationError::Refused(reason.into())
}
