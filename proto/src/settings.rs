//! The settings of a bucket that a recovery brings back or meets. The plans of `clusterctl` and of the portal both ask here.

use crate::wire::{Bucket, BucketChange, BucketRecord, DefaultRetention, ExpiryRule, LockMode, Restore};

/// A setting that a restore puts back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Setting {
    Versioning,
    ObjectLock,
    DefaultRetention,
    ExpiryRules,
    CorsRules,
    Tags,
    Quota,
    DefaultEncryption,
    PublicAccessBlock,
    OwnerEnforced,
    PublicAccess,
    Website,
}

impl Bucket {
    /// The retention that new versions get.
    pub fn default_retention(&self) -> Option<DefaultRetention> {
        self.lock?.default_retention.filter(|default| default.mode() != LockMode::None)
    }

    /// The expiry rules that delete objects or older versions.
    pub fn deleting_rules(&self) -> impl Iterator<Item = &ExpiryRule> {
        self.expiry
            .iter()
            .filter(|rule| !rule.is_off && [rule.after_ms, rule.from_ms, rule.older_after_ms] != [0; 3])
    }
}

/// The settings of a bucket in a recovery point. The result has no name and no counters.
impl From<BucketRecord> for Bucket {
    fn from(record: BucketRecord) -> Self {
        let settings = record.settings.unwrap_or_default();
        Self {
            created_ms: record.created_ms,
            versioning: record.versioning,
            quota: record.quota,
            lock: record.lock,
            tags: settings.tags,
            expiry: settings.expiry,
            cors: settings.cors,
            encrypts: settings.encrypts,
            public_access: settings.public_access,
            is_owner_enforced: settings.is_owner_enforced,
            allows_public: record.allows_public,
            has_short_name: record.has_short_name,
            policy: settings.policy,
            website: settings.website,
            echoes: settings.echoes,
            routine: record.routine,
            ..Self::default()
        }
    }
}

impl BucketChange {
    /// The settings that differ. A bucket that does not exist counts as one without settings.
    pub fn changed_settings(&self) -> Vec<Setting> {
        let absent = Bucket::default();
        let [then, now] = [&self.then, &self.now].map(|bucket| bucket.as_ref().unwrap_or(&absent));
        let differences = [
            (Setting::Versioning, then.versioning != now.versioning),
            (Setting::ObjectLock, then.lock.is_some() != now.lock.is_some()),
            (Setting::DefaultRetention, then.default_retention() != now.default_retention()),
            (Setting::ExpiryRules, then.expiry != now.expiry),
            (Setting::CorsRules, then.cors != now.cors),
            (Setting::Tags, then.tags != now.tags),
            (Setting::Quota, then.quota != now.quota),
            (Setting::DefaultEncryption, then.encrypts != now.encrypts),
            (Setting::PublicAccessBlock, then.public_access != now.public_access),
            (Setting::OwnerEnforced, then.is_owner_enforced != now.is_owner_enforced),
            (Setting::PublicAccess, then.allows_public != now.allows_public || then.policy != now.policy),
            (Setting::Website, then.website != now.website),
        ];
        differences.into_iter().filter_map(|(setting, differs)| differs.then_some(setting)).collect()
    }

    /// Whether the routine differs. It is no [`Setting`], since that type cannot grow.
    pub fn changes_routine(&self) -> bool {
        let [then, now] = [&self.then, &self.now].map(|bucket| bucket.as_ref().and_then(|it| it.routine));
        then != now
    }

    /// The bucket with the settings that it has after the restore. `present` is the bucket as a listing shows it.
    pub fn outcome(&self, restore: &Restore, present: &Bucket) -> Bucket {
        // The restore of a prefix changes no setting.
        let then = self.then.as_ref().filter(|_| restore.prefix.is_empty());
        Bucket { is_open_at_gateway: present.is_open_at_gateway, ..then.unwrap_or(present).clone() }
    }

    /// The deleting rules that the bucket had then, and has now. They count from the old times of the restored versions.
    pub fn lasting_rules(&self) -> impl Iterator<Item = &ExpiryRule> {
        let now = self.now.iter().flat_map(Bucket::deleting_rules);
        now.filter(|rule| self.then.iter().any(|then| then.expiry.contains(rule)))
    }

    /// The rules that may delete restored objects unexpectedly: those that come back, or the later ones if the settings stay.
    pub fn unexpected_rules(&self, keeps_settings: bool) -> impl Iterator<Item = &ExpiryRule> {
        let [applied, known] = if keeps_settings && self.now.is_some() {
            [&self.now, &self.then]
        } else {
            [&self.then, &self.now]
        };
        applied
            .iter()
            .flat_map(Bucket::deleting_rules)
            .filter(|rule| known.iter().all(|bucket| !bucket.expiry.contains(rule)))
    }
}
