//! Finds objects by the hints of their shards, and takes them back into a cluster whose metadata was restored.
//!
//! [`inventory`], [`plan`] and [`read`] assemble versions from shards. They also serve disks that no daemon has open.
//!
//! A [`Salvage`] works on the running cluster. The nodes list the shards that were written between the restored state and the
//! restore, and that the metadata lacks (`search`). For each key, `decide` chooses the versions to take back. Their shards are read
//! from whichever disks have them, and the bytes are put again like those of any object (`put_back`). So the cluster map of the
//! lost puts does not matter, and the old shards remain orphans.
//! The shards of a recoding may also have the bytes of an extent that the restored state names, which `rebuild` writes again.
//!
//! A salvage keeps no state. Each object that it puts has the id of the lost put in its user metadata, and is put on the condition
//! that its key has not changed. So a salvage can be interrupted, repeated, and run while clients work.

mod decide;
pub mod inventory;
mod owners;
pub mod plan;
mod put_back;
pub mod read;
mod rebuild;
mod recoded;
mod search;

use std::ops::RangeInclusive;

use client::{Bucket, Cluster, Precondition};
use env::Env;
use futures_util::{StreamExt, stream};
use keys::{KeyError, SealingKeyRing, TenantKeychain};
use proto::{CommandId, DiskId, ErrorCode, ExtentId, Level, ObjectKey, Timestamp, wire};

use crate::{Error, invalid};
use decide::{Candidate, Latest, StoredParts, decide};
use inventory::Inventory;
use owners::{LastOwners, PresentOwners};
use plan::{Filter, ObjectName};
use search::{Batch, NodeDisks};

/// The user metadata of an object that was taken back has the id of the lost put under this name.
pub const MARK: &str = proto::wire::Object::SALVAGE_MARK;
/// Keys that are taken back at the same time.
const KEYS_AT_ONCE: usize = 8;
/// The newest versions of a key among which a salvage looks for its earlier work.
const MARKS_MAX: u32 = 100;

/// Selects the objects of a salvage.
#[derive(Clone, Debug)]
pub struct Options {
    /// Selects objects by their names.
    pub filter: Filter,
    /// Only shards whose write leases began before this time are used.
    pub before: Option<Timestamp>,
    /// For each tenant that was attacked, the time from which its puts may be the intruder's.
    pub attacked_ms: std::collections::BTreeMap<String, u64>,
    /// Nothing is read or put.
    pub is_dry: bool,
    /// Versions whose end is unknown are taken back, too.
    pub takes_open_ends: bool,
    /// No object is replaced, except one that a salvage has put.
    pub keeps_existing: bool,
    /// The tenants that have had one name are the same customer, so the present one gets the objects of all.
    pub is_same_customer: bool,
    /// The shards that are held in memory, at about 100 bytes each. If there are more, the disks are listed several times.
    pub memory_shards_max: usize,
    /// Authenticates the lists of parts of encrypted multipart objects. Other objects need no key.
    pub sealing: Option<SealingKeyRing>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            filter: Filter::default(),
            before: None,
            attacked_ms: Default::default(),
            is_dry: false,
            takes_open_ends: false,
            keeps_existing: false,
            is_same_customer: false,
            memory_shards_max: 4_000_000,
            sealing: None,
        }
    }
}

/// The result for one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The version was taken back, or would be in a dry run.
    TakenBack {
        /// The key had an object.
        replaces: bool,
    },
    /// The metadata has the version, but a recoding has released its shards. They were written again, or would be in a dry run.
    Rebuilt,
    /// An earlier salvage has taken the version back.
    AlreadyBack,
    /// The key has a newer object, or was deleted later.
    Superseded,
    /// The bucket keeps versions, but the key was changed after the restore, and a put cannot go below a newer version.
    Covered,
    /// The key has an older object, and [`Options::keeps_existing`] is set.
    Exists,
    /// The version may have been longer, and [`Options::takes_open_ends`] is not set.
    OpenEnd,
    /// Bytes of the version are missing, for this reason. Usually its put was interrupted.
    Incomplete(String),
    /// The put is from the time of an attack, and its shards do not tell its author.
    Suspect,
    /// The cluster has no such tenant or bucket.
    NoBucket,
    /// The version belongs to a tenant of this name that was removed.
    OfRemovedTenant,
    /// The version belongs to a tenant that got this name after the backup. So the present tenant was removed, too.
    OfLaterTenant,
    /// The version could not be read or put, for this reason.
    Failed(String),
}

/// A version that was found.
#[derive(Clone, Debug)]
pub struct Found {
    /// The object.
    pub name: ObjectName,
    /// The id of the lost put, which has the time at which it began.
    pub put: ExtentId,
    /// Whether the hint identifies the tenant, and does not only name it.
    pub has_identity: bool,
    /// The size, as far as it is known.
    pub bytes: u64,
    /// The result.
    pub fate: Fate,
}

impl Found {
    fn new(name: &ObjectName, version: &plan::Version, bytes: u64, fate: Fate) -> Self {
        Self {
            name: name.clone(),
            put: version.put,
            has_identity: version.tenant_created_ms != 0,
            bytes,
            fate,
        }
    }
}

/// The progress of a salvage.
#[derive(Clone, Debug)]
pub enum Event {
    /// A pass over the disks has advanced.
    Listed {
        /// The disks that are done.
        done: usize,
        /// All disks.
        disks: usize,
    },
    /// A version is done. Versions come in the order of their names, the oldest of a key first.
    Version(Found),
}

/// The shards that a salvage could not use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The disks that could not be listed to their end, with the reasons.
    pub silent_disks: std::collections::BTreeMap<DiskId, String>,
    /// Shards whose record is damaged, or whose hint is absent or invalid.
    pub nameless_shards: u64,
}

/// The salvage of a running cluster.
pub struct Salvage<E: Env> {
    cluster: Cluster<E>,
    disks: NodeDisks<E>,
    restoration: wire::Restoration,
    owners: PresentOwners,
    /// The cluster says when a version became current.
    knows_decisions: bool,
    options: Options,
}

impl<E: Env> Salvage<E> {
    /// Asks the cluster for its last restore and its disks. The certificate must be an operator's.
    ///
    /// # Errors
    ///
    /// When the metadata was never restored, or the cluster does not answer.
    pub async fn new(cluster: Cluster<E>, options: Options) -> Result<Self, Error> {
        let restoration = cluster.admin().status().await?.upkeep.and_then(|upkeep| upkeep.restoration);
        let restoration = restoration.ok_or_else(|| {
            invalid("the metadata of this cluster was never restored, so it lacks no object; for deleted objects use `clusterctl object undelete`")
        })?;
        let tenants = cluster.admin().tenants().await?.into_iter();
        let created_ms = tenants.map(|tenant| (tenant.name, tenant.created_ms)).collect();
        let owners = PresentOwners { created_ms, state_ms: restoration.state_ms };
        let knows_decisions = cluster.level().await? >= Level::EXACT_RECOVERIES;
        let disks = NodeDisks::new(cluster.admin()).await?;
        Ok(Self { cluster, disks, restoration, owners, knows_decisions, options })
    }

    /// The time of the restored state, and the time until which the nodes keep the shards.
    pub fn restoration(&self) -> wire::Restoration {
        self.restoration
    }

    /// The times at which the write leases of the lost puts have begun.
    fn lost_leases_ms(&self) -> RangeInclusive<u64> {
        let before_ms = self.options.before.map_or(u64::MAX, |before| before.as_millis().saturating_sub(1));
        self.restoration.state_ms.saturating_sub(proto::limits::GRANT_MS)
            ..=self.restoration.restored_ms().min(before_ms)
    }

    /// Takes the objects back. If the future is dropped, some are back, and the others are unchanged.
    ///
    /// # Errors
    ///
    /// When the metadata service stops answering. The failure of a single object is its [`Fate`].
    pub async fn run(&self, mut tell: impl FnMut(Event)) -> Result<Summary, Error> {
        let (since_ms, until_ms) = self.lost_leases_ms().into_inner();
        let list = wire::ListOrphans {
            since_ms,
            until_ms,
            recoded_until_ms: self.restoration.restored_ms(),
            ..Default::default()
        };
        let (mut summary, mut from) = (Summary::default(), None);
        loop {
            let mut batch = Batch::new(&self.options, from);
            self.disks.list(&list, &mut batch, &mut summary.silent_disks, &mut tell).await;
            summary.nameless_shards = summary.nameless_shards.max(batch.nameless_shards);
            let mut keys = stream::iter(batch.objects)
                .map(|(name, (inventory, _))| self.take_key(name, inventory, &batch.last_owners))
                .buffered(KEYS_AT_ONCE);
            while let Some(versions) = keys.next().await {
                versions?.into_iter().for_each(|found| tell(Event::Version(found)));
            }
            from = batch.end;
            if from.is_none() {
                return Ok(summary);
            }
        }
    }

    async fn take_key(
        &self,
        name: ObjectName,
        mut inventory: Inventory,
        last: &LastOwners,
    ) -> Result<Vec<Found>, Error> {
        let mut all = self.rebuild_recoded(&mut inventory).await?;
        let objects = plan::plan(&inventory, &Filter::default()).objects;
        let mut own = Vec::new();
        for version in objects.into_iter().flat_map(|object| object.versions.into_iter().chain(object.lost)) {
            let refusal = self.owners.refusal(last, &name.tenant, version.tenant_created_ms);
            match refusal.filter(|_| !self.options.is_same_customer) {
                Some(fate) => all.push(Found::new(&name, &version, version.bytes, fate)),
                None => own.push(version),
            }
        }
        if !own.is_empty() {
            own.sort_by_key(|version| version.put);
            all.extend(self.take_versions(&name, &own).await?);
        }
        all.sort_by_key(|found| found.put);
        Ok(all)
    }

    /// Takes back the present tenant's versions of one key, which are ordered, the oldest first.
    async fn take_versions(
        &self,
        name: &ObjectName,
        versions: &[plan::Version],
    ) -> Result<Vec<Found>, Error> {
        let bucket = self.cluster.tenant(name.tenant.clone()).bucket(name.bucket.clone());
        let (candidates, latest) = match self.look_up(&bucket, &name.key, versions).await {
            Ok(state) => state,
            Err(error @ client::Error::Unavailable(_)) => return Err(error.into()),
            Err(error) => {
                let fate = match error.code() {
                    Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket) => Fate::NoBucket,
                    _ => Fate::Failed(error.to_string()),
                };
                return Ok(versions
                    .iter()
                    .map(|version| Found::new(name, version, version.bytes, fate.clone()))
                    .collect());
            }
        };
        let attacked_ms = self.options.attacked_ms.get(name.tenant.as_str()).copied();
        let fates = decide(&candidates, &latest, self.restoration.restored_ms(), attacked_ms, &self.options);
        let (mut expected, mut all) = (latest.version, Vec::new());
        for (candidate, mut fate) in candidates.iter().zip(fates) {
            let mut keys = None;
            if matches!(fate, Fate::TakenBack { .. }) {
                match self.keys_for(name, candidate.version).await {
                    Ok(found) => keys = found,
                    Err(reason) => fate = Fate::Failed(reason),
                }
            }
            if matches!(fate, Fate::TakenBack { .. }) && !self.options.is_dry {
                let precondition = expected.map_or(Precondition::IfAbsent, Precondition::IfVersion);
                match put_back::put_back(
                    &self.disks,
                    &bucket,
                    &name.key,
                    candidate,
                    precondition,
                    keys.as_ref(),
                )
                .await
                {
                    Ok(version) => expected = Some(version),
                    Err(failed) => fate = failed,
                }
            }
            all.push(Found::new(name, candidate.version, candidate.bytes, fate));
        }
        Ok(all)
    }

    /// Checks that the cluster has the version's tenant key. Opens that key if the version has a list of parts.
    async fn keys_for(
        &self,
        name: &ObjectName,
        version: &plan::Version,
    ) -> Result<Option<TenantKeychain>, String> {
        let encryption = version.parts.first().and_then(plan::Part::parsed_encryption);
        let Some(encryption) = encryption.filter(keys::cipher::is_authenticated) else { return Ok(None) };
        let row = self
            .cluster
            .tenant_keys(&name.tenant)
            .await
            .map_err(|error| error.to_string())?
            .keys
            .unwrap_or_default();
        crate::keys::present(name.tenant.as_str(), Some(&row), &encryption).map_err(|error| match error {
            KeyError::MissingTenantKey(..) => format!("{error}; see `clusterctl s3 tenant-key import`"),
            KeyError::Erased(..) => format!("{error}; see `clusterctl tenant erase {} --undo`", name.tenant),
            error => error.to_string(),
        })?;
        if encryption.salts.iter().all(|salt| *salt == 0) {
            return Ok(None);
        }
        let mut keys = TenantKeychain::new(
            self.options.sealing.clone().ok_or("an encrypted multipart object needs --sealing-key")?,
        );
        let needed = encryption.tenant_key().and_then(|id| row.key(id));
        needed
            .map_or(Ok(()), |key| keys.add(name.tenant.as_str(), key))
            .map_err(|error| error.to_string())?;
        Ok(Some(keys))
    }

    /// Asks the metadata for the open uploads of the versions, and for the last change of their key.
    async fn look_up<'a>(
        &self,
        bucket: &Bucket<E>,
        key: &ObjectKey,
        versions: &'a [plan::Version],
    ) -> Result<(Vec<Candidate<'a>>, Latest), client::Error> {
        let mut candidates = Vec::new();
        for version in versions {
            let stored = match &version.upload {
                Some((upload, _)) => stored_parts(bucket, key, *upload).await?,
                None => None,
            };
            candidates.push(Candidate::new(version, stored));
        }
        let mut latest = self.latest(bucket, key).await?;
        if self.knows_decisions {
            let collection = Some(wire::Collection::new(bucket.tenant().as_str(), bucket.name().as_str()));
            let found =
                self.cluster.ask(wire::GetDecision { collection, key: key.as_bytes().clone() }).await?;
            latest.recovered_ms = found.recovered_ms;
            if latest.version.is_none() && !found.is_of_recovery {
                // If the vault's point has deleted the key, the time of that point decides on the puts.
                let is_by_point = found.decided_ms.saturating_add(1) == found.recovered_ms;
                latest.changed_ms = if is_by_point { 0 } else { found.decided_ms };
            } else if found.is_of_recovery {
                latest.decided_ms = Some(found.decided_ms);
            }
        }
        if latest.keeps_versions && latest.changed_ms >= self.restoration.restored_ms() {
            let list =
                wire::ListVersions { prefix: key.as_bytes().clone(), limit: MARKS_MAX, ..Default::default() };
            let versions = bucket.versions(list).await?.versions.into_iter().filter(|it| it.info.key == *key);
            latest.older_marks = versions.filter_map(|mut it| it.info.user_metadata.remove(MARK)).collect();
        }
        Ok((candidates, latest))
    }

    async fn latest(&self, bucket: &Bucket<E>, key: &ObjectKey) -> Result<Latest, client::Error> {
        let error = match bucket.describe(key, 0).await {
            Ok((object, versioning)) => {
                return Ok(Latest {
                    version: (!object.is_marker).then_some(object.info.version),
                    changed_ms: object.info.modified.as_millis(),
                    bytes: object.info.size,
                    mark: object.info.user_metadata.get(MARK).cloned(),
                    keeps_versions: versioning == wire::Versioning::Enabled,
                    ..Latest::default()
                });
            }
            Err(error) => error,
        };
        match error {
            client::GetError::NoSuchObject(_) => {}
            client::GetError::Service(error) => return Err(error),
            other => {
                let code = other.code().unwrap_or(ErrorCode::Internal);
                return Err(client::Error::Refused(proto::Failure::new(code, other.to_string())));
            }
        }
        let deleted = async |as_of_ms| {
            let find = wire::FindDeleted {
                prefix: key.as_bytes().clone(),
                is_key: true,
                as_of_ms,
                ..Default::default()
            };
            Ok::<_, client::Error>(bucket.find_deleted(find).await?.versions.pop())
        };
        let changed_ms = match deleted(0).await? {
            None => 0,
            // The key had an object in the restored state, so it was deleted after the restore.
            Some(_) if deleted(self.restoration.state_ms).await?.is_some() => u64::MAX,
            Some(last) => last.modified_ms,
        };
        let keeps_versions = bucket.settings().await?.versioning() == wire::Versioning::Enabled;
        Ok(Latest { changed_ms, keeps_versions, ..Latest::default() })
    }
}

/// The parts that the metadata has of an upload. `None` unless the upload is open.
async fn stored_parts<E: Env>(
    bucket: &Bucket<E>,
    key: &ObjectKey,
    upload: CommandId,
) -> Result<Option<StoredParts>, client::Error> {
    let mut parts = StoredParts::new();
    loop {
        let after = parts.last_key_value().map_or(0, |(number, _)| *number);
        let page = match bucket.parts(key, upload, after, 0).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => return Ok(None),
            page => page?,
        };
        parts.extend(page.parts.into_iter().map(|part| (part.number, part)));
        if !page.more {
            return Ok(Some(parts));
        }
    }
}
