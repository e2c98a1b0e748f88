//! The order of the stages.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use client::Cluster;
use client::read_back::Depth;
use env::Env;
use keys::SealingKeyRing;
use monitor::text::count;
use proto::wire::{self, Restore};
use proto::{DiskId, Timestamp};
use vault::Link;

use crate::Account;
use crate::gap::{Gap, TenantGap};

/// Is called with a short text on the work that is under way.
pub type Progress<'a> = &'a mut (dyn FnMut(&str) + Send);

/// The decisions that only an operator can make.
#[derive(Clone, Debug)]
pub struct Options {
    /// The profile of the buckets that have to be created. Default: the only one.
    pub profile: Option<String>,
    /// Opens the tenant keys that return from the vault.
    pub sealing: Option<SealingKeyRing>,
    /// The cluster has a vault, which is lost or out of reach.
    pub goes_without_vault: bool,
    /// At a vault: its source is lost, and disconnected.
    pub is_source_lost: bool,
    /// The beginning of an attack that no alarm reports. The salvage leaves out the puts of all tenants since then.
    pub salvages_until: Option<Timestamp>,
    /// How much of each version the check reads.
    pub depth: Depth,
    /// Limits the bandwidth between the sites.
    pub link: Arc<Link>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            profile: None,
            sealing: None,
            goes_without_vault: false,
            is_source_lost: false,
            salvages_until: None,
            depth: Depth::Ends,
            link: Link::new(Vec::new()),
        }
    }
}

/// The reason for which a step has stopped. The same step can be tried again.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This cluster refuses, or does not answer.
    #[error(transparent)]
    Site(#[from] client::Error),
    /// A copy from the vault has failed.
    #[error(transparent)]
    Vault(#[from] vault::Error),
    /// The salvage has failed.
    #[error(transparent)]
    Salvage(#[from] backup::Error),
    /// The guide cannot go on with these options, or at this level.
    #[error(transparent)]
    Invalid(#[from] proto::InvalidInput),
}

impl Error {
    /// Whether the same step may succeed later without an operator.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Site(error) => matches!(error, client::Error::Unavailable(_)),
            Self::Vault(error) => error.is_transient(),
            Self::Salvage(_) | Self::Invalid(_) => false,
        }
    }

    pub(crate) fn of_vault(error: client::Error) -> Self {
        Self::Vault(vault::Error::Remote(error))
    }
}

/// A step that only a person can take. The guide goes on afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ByHand {
    /// The cluster is a vault, and the operator has not said that its source is lost.
    ConfirmLoss {
        /// The last time at which the source has answered; 0 for never.
        heard_ms: u64,
    },
    /// A second operator has to approve this request.
    Approve(u32),
    /// These disks are down, and the data cannot be read or written without them.
    Disks(Vec<DiskId>),
    /// These profiles have too few disks to take the data that returns.
    AddDisks(Vec<String>),
    /// The cluster has a vault, and the guide cannot read it.
    NameVault,
    /// The vault has taken over, so it is ahead of this site.
    FailBack,
}

impl fmt::Display for ByHand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ConfirmLoss { heard_ms } => {
                write!(f, "this cluster is a vault")?;
                if *heard_ms != 0 {
                    write!(f, ", and has last read its source at {}", Timestamp::from_millis(*heard_ms))?;
                }
                f.write_str(
                    ". If the main site still has its disks, type this command there. If it is lost, disconnect it, and add \
                     --source-is-lost: this site then serves the tenants. Add that, too, if this site had taken over before its metadata was restored",
                )
            }
            Self::Approve(number) => write!(f, "a second operator has to type `clusterctl approve {number}`"),
            Self::Disks(disks) => {
                let ids = Vec::from_iter(disks.iter().map(DiskId::to_string)).join(", ");
                write!(
                    f,
                    "the data needs {} that are down: {ids}. Start their nodes. For each disk that is lost for good, add a new one, and \
                     type `clusterctl disk fail ID --no-wait`",
                    count(disks.len() as u64, "disk")
                )
            }
            Self::AddDisks(profiles) => {
                write!(f, "too few disks are left for profile {}: start the nodes, or add disks", profiles.join(", "))
            }
            Self::NameVault => f.write_str(
                "this cluster has a vault. Type `cadoled ca issue --role reader --id restore --days 7 --out vault` there, write \
                 vault.toml with its addresses and these files, and add --from vault.toml. If the vault is lost, add --without-vault",
            ),
            Self::FailBack => f.write_str(
                "the vault has taken over, and serves the tenants. Keep the gateways of this site stopped, and see \"Fail back\" in \
                 the manual",
            ),
        }
    }
}

/// The answer of [`Guide::next`].
#[derive(Debug)]
pub enum Next {
    /// The guide waits for the operator.
    ByHand(ByHand),
    /// The guide can go on, if the operator agrees.
    Step(Step),
    /// The [account](Guide::account) is complete.
    End,
}

/// A step that the guide can carry out.
#[derive(Debug)]
pub struct Step {
    /// What is wrong.
    pub finding: String,
    /// What the step does, and what of that cannot be undone.
    pub plan: Vec<String>,
    pub(crate) work: Work,
}

impl Step {
    /// Whether the step changes what tenants see. The check only writes lost shards again.
    pub fn needs_consent(&self) -> bool {
        !matches!(self.work, Work::Check)
    }
}

#[derive(Debug)]
pub(crate) enum Work {
    TakeOver(Box<wire::change_request::Change>),
    Freeze(Vec<Restore>),
    Fill(Vec<TenantGap>),
    Salvage,
    Undo(Vec<Restore>),
    Check,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Site,
    Freeze,
    Hardware,
    Gap,
    Salvage,
    Undo,
    Check,
    End,
}

impl Stage {
    fn next(self) -> Self {
        match self {
            Self::Site => Self::Freeze,
            Self::Freeze => Self::Hardware,
            Self::Hardware => Self::Gap,
            Self::Gap => Self::Salvage,
            Self::Salvage => Self::Undo,
            Self::Undo => Self::Check,
            Self::Check | Self::End => Self::End,
        }
    }
}

/// One run through a disaster. Dropping one of its futures stops the work, and another guide goes on.
#[derive(Debug)]
pub struct Guide<E: Env> {
    pub(crate) site: Cluster<E>,
    pub(crate) vault: Option<Cluster<E>>,
    pub(crate) options: Options,
    pub(crate) account: Account,
    /// The attacks that the lost metadata knew, by tenant.
    pub(crate) attacks: BTreeMap<String, Restore>,
    /// `None` if the metadata is not older than the vault.
    pub(crate) gap: Option<Gap>,
    /// The settings and keys that the cluster has not taken back.
    pub(crate) refusals: u64,
    stage: Stage,
}

impl<E: Env> Guide<E> {
    /// `site` has the certificate of an operator, and `vault` that of a reader. This sends no request.
    pub fn new(site: Cluster<E>, vault: Option<Cluster<E>>, options: Options) -> Self {
        let (account, attacks) = Default::default();
        Self { site, vault, options, account, attacks, gap: None, refusals: 0, stage: Stage::Site }
    }

    /// The result so far.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Looks at the cluster and at its vault, and changes nothing.
    ///
    /// # Errors
    ///
    /// When a site refuses, or does not answer.
    pub async fn next(&mut self, progress: Progress<'_>) -> Result<Next, Error> {
        loop {
            let found = match self.stage {
                Stage::Site => self.look_at_site(progress).await?,
                Stage::Freeze => self.look_for_intruders().await?,
                Stage::Hardware => self.look_at_hardware(progress).await?,
                Stage::Gap => self.look_at_gap(progress).await?,
                Stage::Salvage => self.look_for_lost_puts().await?,
                Stage::Undo => self.look_for_damage(progress).await?,
                Stage::Check => Some(self.plan_check()),
                // The cluster may have noticed dead disks only while the check was reading.
                Stage::End if self.account.has_unreadable() => {
                    Some(self.look_at_hardware(progress).await?.unwrap_or(Next::End))
                }
                Stage::End => Some(Next::End),
            };
            match found {
                Some(next) => return Ok(next),
                None => self.stage = self.stage.next(),
            }
        }
    }

    /// Carries out the step that [`next`](Self::next) has named.
    ///
    /// # Errors
    ///
    /// When a site refuses, or does not answer. Data that cannot be had is no error, but is in the account.
    pub async fn carry_out(&mut self, step: &Step, progress: Progress<'_>) -> Result<(), Error> {
        // A step that is tried again must not count its findings twice.
        let before = self.account.clone();
        let done = match &step.work {
            // The stage stays, since it has to wait for an approval, and for the end of the take-over.
            Work::TakeOver(change) => return self.take_over(change).await,
            Work::Freeze(attacks) => self.stop_attacks(attacks).await,
            Work::Fill(tenants) => self.fill_gap(tenants, progress).await,
            Work::Salvage => self.salvage(progress).await,
            Work::Undo(attacks) => self.undo_attacks(attacks, progress).await,
            Work::Check => self.check(progress).await,
        };
        match done {
            Ok(()) => self.stage = self.stage.next(),
            Err(_) => self.account = before,
        }
        done
    }

    /// The last restore of the metadata, while the nodes keep the shards of the lost puts.
    pub(crate) fn recent_restore(status: &wire::GetStatusReply) -> Option<wire::Restoration> {
        status.upkeep.as_ref()?.restoration.filter(|it| status.cluster_time_ms < it.orphans_kept_until_ms)
    }
}

/// A time as the manual writes it.
pub(crate) fn time(time_ms: u64) -> String {
    Timestamp::from_millis(time_ms).to_exact_string()
}
