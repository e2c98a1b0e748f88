//! A vault and its source. `docs/operators/protection/vault.md` describes them for operators.
//!
//! A vault keeps its copies apart from its own buckets, in the table `copies`. Each row there names the recovery points that have
//! it. A puller changes only the *open point* of a collection, and completes it with the digest that the source has stated. So
//! neither a source nor a puller can change a complete point, and no copied rule or access key acts before a take-over.
//!
//! | module | subject |
//! | --- | --- |
//! | [`feed`] | the source keeps a digest of each bucket, and the names of the changed versions |
//! | [`source`], [`rows`] | the queries with which a puller reads a cluster |
//! | [`arrivals`] | the bytes of copied, imported and restored versions |
//! | [`needs`], [`returns`] | versions return from a vault with their ids |
//! | [`open_point`] | rows enter and leave the open point |
//! | [`alarms`] | budgets, mass changes, conflicts and gaps |
//! | [`drills`] | the wraps that the last drill has opened stay |
//! | [`tenant_keys`] | the keys of tenants in a vault, and after its take-over |
//! | [`points`], [`purge`] | points are completed, and expire |
//! | [`follow`], [`take_over`] | a cluster's buckets become points, and points become buckets |

pub(crate) mod alarms;
mod arrivals;
mod drills;
pub(crate) mod feed;
mod follow;
pub(crate) mod keys;
mod needs;
mod open_point;
pub(crate) mod points;
mod purge;
mod returns;
pub(crate) mod rows;
mod source;
mod status;
mod take_over;
pub(crate) mod tenant_keys;

use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use proto::wire::{self, Collection, CopyHead, SitePhase};
use proto::{ErrorCode, Failure, ProfileId, Timestamp};
use wire::command::Action;
use wire::outcome::Outcome;

use crate::db::cow::{CopyOnWrite, SharedMap};
use crate::db::error::{Result, refuse};
use crate::db::pages::page_limit;
use crate::db::tables as t;
use crate::db::tx::{CHUNK, Tx, decode, for_each_row, row};
use crate::guards::{GuardLayer, watch};
use crate::tenants::buckets::WriteProfiles;

pub use arrivals::get_staged;
pub use needs::{get_decision, plan_return};
pub use open_point::find_missing;
pub use points::{get_vault, list_points};
pub use rows::list_rows;
pub use source::{list_collections, read_changes};

/// The part of this cluster as a vault or as its source, and the layers below. This is the whole memory of the state.
#[derive(Clone, Debug, Default)]
pub struct SiteLayer {
    below: GuardLayer,
    sites: Sites,
}

stands_on!(SiteLayer, GuardLayer);

/// The rows of the table `sites`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sites {
    vault: CopyOnWrite<wire::VaultRow>,
    source: CopyOnWrite<wire::SourceRow>,
    pub(crate) tenants: SharedMap<String, wire::TenantCopy>,
    pub(crate) heads: SharedMap<Collection, CopyHead>,
}

impl Sites {
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        let mut sites = Self::default();
        *sites.vault = row(kv, t::SITES, &keys::vault())?.unwrap_or_default();
        *sites.source = row(kv, t::SITES, &keys::source())?.unwrap_or_default();
        for_each_row(kv, t::SITES, t::whole_table().from(&keys::tenant("")), |key, value| {
            if key.starts_with(&keys::tenant("")) {
                let tenant: wire::TenantCopy = decode(t::SITES, value)?;
                sites.tenants.insert(tenant.tenant.clone(), tenant);
            } else {
                let head: CopyHead = decode(t::SITES, value)?;
                sites.heads.insert(head.collection().clone(), head);
            }
            Ok(())
        })?;
        Ok(sites)
    }
}

impl SiteLayer {
    /// Reads the memory of this layer, and of those below it.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        Ok(Self { below: GuardLayer::load(kv)?, sites: Sites::load(kv)? })
    }

    /// The table `sites`.
    pub(crate) fn site_rows(&self) -> &Sites {
        &self.sites
    }

    /// The settings and the progress of this cluster as a vault.
    pub fn vault(&self) -> &wire::VaultRow {
        &self.sites.vault
    }

    /// Whether the cluster serves tenants, or is a vault.
    pub fn phase(&self) -> SitePhase {
        self.vault().phase()
    }

    /// Refuses a request for the cluster's own buckets while it has none, or only a part of them.
    pub(crate) fn check_serving(&self) -> Result<(), Failure> {
        let sentence = match self.phase() {
            SitePhase::Serving => return Ok(()),
            SitePhase::TakingOver => {
                "this cluster is still taking over: `clusterctl vault status` shows the progress"
            }
            SitePhase::Converting | SitePhase::Following => {
                "this cluster is a vault, and serves no tenants before a take-over: ask the main site"
            }
        };
        Err(Failure::new(ErrorCode::Locked, sentence))
    }

    pub(crate) fn check_phase(&self, action: &Action) -> Result<(), Failure> {
        let needs_buckets = watch::changes_a_tenant(action)
            || matches!(
                action,
                Action::CreateTenant(_)
                    | Action::Undelete(_)
                    | Action::SetBucketProfile(_)
                    | Action::Expire(_)
                    | Action::BeginRestore(_)
                    | Action::NoteVault(_)
                    | Action::AddTenantKey(_)
                    | Action::SetSealingKey(_)
                    | Action::Rewrap(_)
                    | Action::RequireEncryption(_)
            );
        if needs_buckets { self.check_serving() } else { Ok(()) }
    }

    fn following(&self) -> Result<&wire::Follow> {
        let sentence = "this cluster does not follow a source now: `clusterctl vault status` shows its state";
        let follow = self.vault().follow.as_ref().filter(|_| self.phase() == SitePhase::Following);
        follow.ok_or_else(|| refuse(ErrorCode::Locked, sentence))
    }

    fn has_vault_guards(&self) -> bool {
        self.level() >= proto::Level::VAULT_GUARDS
    }

    pub(crate) fn keep_ms(&self) -> u64 {
        self.vault().follow.as_ref().map_or(0, |follow| follow.keep_ms)
    }

    /// The profile with which a vault stores its copies. `None` while this cluster serves.
    pub fn profile_of_copies(&self) -> Option<ProfileId> {
        let follow = self.vault().follow.as_ref().filter(|_| self.check_serving().is_err())?;
        self.profile_for_bucket(&follow.profile).ok()
    }

    /// The profile for new bytes of a bucket, or of its copy.
    pub(crate) fn profile_for_writing(
        &self,
        tenant: &str,
        bucket: &str,
        for_vault: bool,
    ) -> Result<WriteProfiles> {
        if for_vault {
            return Ok(WriteProfiles {
                current: self.profile_for_bucket(&self.following()?.profile)?,
                former: None,
            });
        }
        self.check_serving()?;
        Ok(self.profiles_of(self.bucket(tenant, bucket)?))
    }

    /// Whether a `TendSites` that is proposed at `wall` has work.
    pub fn has_site_work(&self, wall: Timestamp) -> bool {
        let now = self.retention_time_at(wall);
        matches!(self.phase(), SitePhase::Converting | SitePhase::TakingOver)
            || self.has_feed_work(self.cluster_time().max(self.limit_time(wall)))
            || self.has_old_arrivals(now)
            || self.next_copy_to_purge(now).is_some()
    }

    pub(crate) fn tend_sites(&mut self, tx: &mut Tx<'_>, tend: wire::TendSites) -> Result<Outcome> {
        let rows_max = page_limit(tend.rows_max, CHUNK);
        match self.phase() {
            SitePhase::Converting => self.continue_conversion(tx, rows_max)?,
            SitePhase::TakingOver => self.continue_take_over(tx, rows_max)?,
            SitePhase::Serving | SitePhase::Following => {
                self.tend_feed(tx, rows_max)?;
                self.drop_old_arrival(tx)?;
                self.purge_copies(tx, rows_max)?;
            }
        }
        Ok(Outcome::Done(true))
    }

    fn change_vault(&mut self, tx: &mut Tx<'_>, change: impl FnOnce(&mut wire::VaultRow)) {
        change(&mut self.sites.vault);
        tx.put(t::SITES, keys::vault(), self.vault());
    }

    fn head(&self, collection: &Option<Collection>) -> Result<&CopyHead> {
        let collection = Collection::parse(collection)?;
        self.sites.heads.get(collection).ok_or_else(|| {
            let sentence = format!(
                "the vault has no copy of {collection}: `clusterctl vault status --all` lists the copies"
            );
            refuse(ErrorCode::NoSuchBucket, sentence)
        })
    }

    pub(crate) fn head_or_new(&self, collection: &Collection) -> CopyHead {
        let (name, since_ms) = (Some(collection.clone()), self.totals.cluster_time_ms);
        self.sites.heads.get(collection).cloned().unwrap_or(CopyHead {
            collection: name,
            since_ms,
            ..Default::default()
        })
    }

    fn heads_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = &'a CopyHead> {
        let heads = self.sites.heads.range(Collection::new(tenant, "")..);
        heads.take_while(move |(name, _)| name.tenant == tenant).map(|(_, head)| head)
    }

    fn put_head(&mut self, tx: &mut Tx<'_>, head: CopyHead) {
        tx.put(t::SITES, keys::head(head.collection()), &head);
        self.sites.heads.insert(head.collection().clone(), head);
    }

    /// The profiles of all buckets, and that of the copies in a vault.
    pub fn used_profiles(&self) -> BTreeSet<ProfileId> {
        self.bucket_rows()
            .values()
            .map(|bucket| ProfileId(bucket.profile))
            .chain(self.profile_of_copies())
            .collect()
    }
}
