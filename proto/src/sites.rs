//! Methods and text forms of the messages about vaults. The audit contains these texts, so they change only with a new level.

use std::cmp::{Ordering, Reverse};
use std::fmt;
use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message;

use crate::limits::ORPHANS_KEPT_MS;
use crate::text::{hex, quoted};
use crate::time::Period;
use crate::wire::{
    AcceptChanges, Arrival, Collection, CopyHead, CopyRow, Follow, GetObject, Lineage, LossDay, Object,
    Point, PullState, Quantity, RowName, S3Facts, Stay, Summary, TakeOver, TenantCopy,
};
use crate::{BucketName, ByteSize, InvalidInput, Level, TenantName, Timestamp};

/// The level of a command about vaults, which may use a field of level 4.
pub(crate) fn vault_level(has_newer_field: bool) -> Level {
    if has_newer_field { Level::VAULT_GUARDS } else { Level::VAULT }
}

/// The level of a command that adds these rows.
pub(crate) fn level_of_rows(added: &[Arrival]) -> Level {
    if added.iter().flat_map(|arrival| &arrival.row).any(|row| row.author != 0 || row.decided_ms != 0) {
        return Level::AUTHORS;
    }
    let is_newer = |row: &CopyRow| row.is_missing || row.object().s3.iter().any(|facts| facts.is_public);
    vault_level(added.iter().flat_map(|arrival| &arrival.row).any(is_newer))
}

impl PullState {
    /// The words by which `trouble` says that a site has to be finalized. Released pullers use them, too.
    pub const NEEDS_LEVEL: &str = ", and needs level ";

    /// Whether nothing is copied until an operator has finalized an upgrade.
    pub fn lacks_level(&self) -> bool {
        self.trouble.contains(Self::NEEDS_LEVEL)
    }
}

impl Collection {
    /// The collection with these names.
    pub fn new(tenant: &str, bucket: &str) -> Self {
        Self { tenant: tenant.to_owned(), bucket: bucket.to_owned() }
    }

    /// Takes a collection from a message.
    ///
    /// # Errors
    ///
    /// When it is absent, or a name is not valid.
    pub fn parse(given: &Option<Self>) -> Result<&Self, InvalidInput> {
        let given = given.as_ref().ok_or_else(|| InvalidInput::new("the message names no collection"))?;
        if given.is_bucket() {
            given.bucket.parse::<BucketName>()?;
        }
        if !given.is_audit() {
            given.tenant.parse::<TenantName>()?;
        }
        Ok(given)
    }

    /// Whether the collection is a bucket.
    pub fn is_bucket(&self) -> bool {
        !self.bucket.is_empty()
    }

    /// Whether the collection is the audit log.
    pub fn is_audit(&self) -> bool {
        self.tenant.is_empty() && !self.is_bucket()
    }
}

impl Ord for Collection {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.tenant, &self.bucket).cmp(&(&other.tenant, &other.bucket))
    }
}

impl PartialOrd for Collection {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl RowName {
    /// The request for exactly this row.
    pub fn to_get(&self, of: &Collection) -> GetObject {
        let Collection { tenant, bucket } = of.clone();
        GetObject {
            tenant,
            bucket,
            key: self.key.clone(),
            row: Some(self.clone()),
            markers: true,
            ..Default::default()
        }
    }
}

impl Ord for RowName {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.key, Reverse((self.version, self.point)))
            .cmp(&(&other.key, Reverse((other.version, other.point))))
    }
}

impl PartialOrd for RowName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<Object> for CopyRow {
    fn from(object: Object) -> Self {
        Self { object: Some(object), ..Self::default() }
    }
}

impl CopyRow {
    /// The row of a record.
    pub fn of_record(key: impl Into<Bytes>, record: &impl Message) -> Self {
        let record = Bytes::from(record.encode_to_vec());
        let object = Object { key: key.into(), size: record.len() as u64, ..Object::default() };
        Self { record, ..object.into() }
    }

    /// The key and the attributes.
    pub fn object(&self) -> &Object {
        static EMPTY: LazyLock<Object> = LazyLock::new(Object::default);
        self.object.as_ref().unwrap_or(&EMPTY)
    }

    /// The name of the row.
    pub fn name(&self) -> RowName {
        RowName { key: self.object().key.clone(), version: self.object().version, point: self.point }
    }

    /// Whether the row is a record, and not a version.
    pub fn is_record(&self) -> bool {
        self.object().version == 0
    }
}

impl S3Facts {
    /// Removes the tags, the ACL and the lock, which commands can change.
    #[must_use]
    pub fn into_constant(self) -> Self {
        Self { tags: Default::default(), lock: None, is_public: false, ..self }
    }
}

impl Object {
    /// The name of the user metadata in which a salvaged object has the id of its original put.
    pub const SALVAGE_MARK: &str = "cadole-salvaged";

    /// The time at which a client wrote the content. A salvaged object is dated by its salvage, but its content is older.
    pub fn written_ms(&self) -> u64 {
        let put = self.user_metadata.get(Self::SALVAGE_MARK).and_then(|id| u128::from_str_radix(id, 16).ok());
        // A salvage writes no other metadata, so such an object comes from a client that has copied the mark.
        put.filter(|_| self.user_metadata.len() == 1)
            .map_or(self.modified_ms, |id| crate::ExtentId(id).granted().as_millis().min(self.modified_ms))
    }

    /// The version without its tags, its ACL and its lock. No command changes the rest.
    #[must_use]
    pub fn constant(&self) -> Self {
        Self { s3: Some(self.s3.clone().unwrap_or_default().into_constant()), ..self.clone() }
    }
}

impl Stay {
    /// Whether a point has the row.
    pub fn includes(&self, point: u64) -> bool {
        self.arrived <= point && (self.left == 0 || point < self.left)
    }
}

impl Summary {
    /// The versions and their bytes.
    pub fn quantity(&self) -> Quantity {
        Quantity { versions: self.versions, bytes: self.bytes }
    }
}

impl Point {
    /// The summary of the point's rows.
    pub fn summary(&self) -> Summary {
        self.summary.clone().unwrap_or_default()
    }

    /// Whether the collection did not exist at this point.
    pub fn is_empty(&self) -> bool {
        self.summary.as_ref().is_none_or(|summary| summary.digest.is_empty() && summary.versions == 0)
    }
}

impl CopyHead {
    /// The name of the collection.
    pub fn collection(&self) -> &Collection {
        static EMPTY: Collection = Collection { tenant: String::new(), bucket: String::new() };
        self.collection.as_ref().unwrap_or(&EMPTY)
    }

    /// The number that the next point will have.
    pub fn open_point(&self) -> u64 {
        self.newest.as_ref().map_or(1, |newest| newest.number.saturating_add(1))
    }

    /// The newest point, if it is proven.
    pub fn recovery_point(&self) -> Option<&Point> {
        self.newest.as_ref().filter(|point| !point.is_unproven)
    }

    /// Whether the open point has other rows than the newest point.
    pub fn has_changes(&self) -> bool {
        self.open.clone().unwrap_or_default() != self.newest.as_ref().map(Point::summary).unwrap_or_default()
            || self.missing != self.newest.as_ref().map_or(0, |point| point.missing)
    }

    /// Whether the source no longer has the collection, as far as the vault knows.
    pub fn is_gone(&self) -> bool {
        self.lag.is_none() && self.newest.as_ref().is_some_and(Point::is_empty)
    }
}

impl TenantCopy {
    /// Whether an alarm keeps the tenant's points from being purged.
    pub fn has_alarm(&self) -> bool {
        self.mass_change_ms != 0 || self.conflict_ms != 0 || self.gap_ms != 0
    }

    /// The time at which the losses of the alarm seem to have begun; 0 without that alarm. Below level 5, the vault knows only when
    /// they passed the threshold.
    pub fn losses_began_ms(&self) -> u64 {
        if self.mass_change_began_ms == 0 { self.mass_change_ms } else { self.mass_change_began_ms }
    }

    /// The most counted losses that a point may have if it was complete at this time. The vault counts them by the day.
    pub fn losses_until(&self, completed_ms: u64) -> u64 {
        let since = |day: Option<&LossDay>| day.and_then(|day| day.lost).map_or(0, |lost| lost.versions);
        let later = self.losses.iter().find(|day| day.first_ms > completed_ms);
        since(self.losses.first()).saturating_sub(since(later))
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_audit(), self.is_bucket()) {
            (true, _) => f.write_str("the audit log"),
            (_, true) => write!(f, "{}/{}", self.tenant, self.bucket),
            (_, false) => write!(f, "the keys and settings of {}", self.tenant),
        }
    }
}

impl crate::wire::Restoration {
    /// The time at which the metadata was restored.
    pub fn restored_ms(&self) -> u64 {
        self.orphans_kept_until_ms.saturating_sub(ORPHANS_KEPT_MS)
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {}", hex(&self.cluster_id))?;
        self.restoration.iter().try_for_each(|restored| {
            let time = Timestamp::from_millis(restored.restored_ms());
            write!(f, " (restored at {time} to its state of {})", Timestamp::from_millis(restored.state_ms))
        })
    }
}

impl fmt::Display for Follow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, profile, keep_ms, budget, tenant_budget, if_empty } = self;
        let limit = |budget: &Option<Quantity>| match budget.unwrap_or_default() {
            Quantity { versions: 0, bytes: 0 } => "no limit".to_owned(),
            Quantity { versions: 0, bytes } => ByteSize(bytes).to_string(),
            Quantity { versions, bytes: 0 } => format!("{versions} versions"),
            Quantity { versions, bytes } => format!("{} and {versions} versions", ByteSize(bytes)),
        };
        write!(
            f,
            "{} the vault of {}, with profile {}; keep points for {}; daily budget: {}; for each tenant: {}",
            if *if_empty { "make this empty cluster" } else { "serve no tenants here, and be" },
            source.clone().unwrap_or_default(),
            quoted(profile),
            Period(*keep_ms),
            limit(budget),
            limit(tenant_budget)
        )
    }
}

impl fmt::Display for TakeOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_millis(self.as_of_ms).to_exact_string();
        let keys = if self.without_access_keys { "without" } else { "with" };
        write!(
            f,
            "stop following, and serve the newest points that were complete at {time}, {keys} the source's access keys"
        )?;
        f.write_str(if self.freezes { "; freeze all tenants" } else { "" })?;
        f.write_str(if self.is_final { "; only if the source has not changed since" } else { "" })
    }
}

impl AcceptChanges {
    /// The level from which all servers know the fields of this change.
    pub(crate) fn level(&self) -> Level {
        if self.pruned_after_ms.is_empty() { vault_level(self.drops_history) } else { Level::AUTHORS }
    }
}

impl fmt::Display for AcceptChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "accept the changes of tenant {}, so that its old points expire", quoted(&self.tenant))?;
        f.write_str(if self.drops_history { "; destroy all its points now" } else { "" })?;
        for (bucket, age_ms) in &self.pruned_after_ms {
            write!(
                f,
                "; in bucket {}, count no loss of versions older than {}",
                quoted(bucket),
                Period(*age_ms)
            )?;
        }
        match self.alarm_percent {
            None => Ok(()),
            Some(0) => f.write_str("; raise no alarm for its losses"),
            Some(percent) => write!(f, "; raise the next alarm at a loss of {percent} % in a week"),
        }
    }
}
