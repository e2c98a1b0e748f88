//! Tenants, their access keys and their buckets.

use proto::ErrorCode::*;
use proto::wire::{self, BucketRow, LockMode, TaskKind, TaskState, Versioning};

use super::state::set;
use super::step::{Ruled, Step};

impl Step<'_> {
    pub(super) fn tenant(&mut self, name: &str) -> Ruled<wire::TenantRow> {
        self.need(self.state.tenants.get(name).cloned(), NoSuchTenant)
    }

    pub(super) fn bucket(&mut self, tenant: &str, name: &str) -> Ruled<BucketRow> {
        self.tenant(tenant)?;
        self.need(self.state.bucket(tenant, name).cloned(), NoSuchBucket)
    }

    pub(super) fn create_tenant(&mut self, name: &str) -> Ruled {
        self.refuse_if(name.parse::<proto::TenantName>().is_err(), InvalidRequest, "the name is malformed");
        self.decide()?;
        let row = message!(TenantRow {
            id: self.before.totals().next_tenant.max(1),
            name,
            created_ms: self.state.now_ms
        });
        if self.state.level >= 4 && !self.state.tenants.contains_key(name) {
            self.state.end_inheritance(name);
        }
        self.state.tenants.entry(name.to_owned()).or_insert(row);
        Ok(())
    }

    pub(super) fn set_tenant(&mut self, change: &wire::SetTenant) -> Ruled {
        self.concerns(&change.tenant);
        let mut row = self.tenant(&change.tenant)?;
        let (old, new) = (row.rate_limit.unwrap_or_default(), change.rate_limit.unwrap_or_default());
        self.refuse_if(
            [new.requests_per_s, new.bytes_per_s].contains(&Some(0)),
            InvalidRequest,
            "the rate is zero",
        );
        self.decide()?;
        row.quota = changed_quota(row.quota, change.quota);
        row.rate_limit = unless_empty(wire::RateLimit {
            requests_per_s: changed(old.requests_per_s, new.requests_per_s),
            bytes_per_s: changed(old.bytes_per_s, new.bytes_per_s),
        });
        self.state.tenants.insert(row.name.clone(), row);
        Ok(())
    }

    pub(super) fn delete_tenant(&mut self, name: &str) -> Ruled {
        self.changes(name);
        self.tenant(name)?;
        self.refuse_if(self.state.buckets_of(name).count() > 0, NotEmpty, "the tenant has buckets");
        self.decide()?;
        self.remove_tenant(name);
        Ok(())
    }

    /// No access key or certificate of a deleted tenant opens a new tenant of that name.
    fn remove_tenant(&mut self, name: &str) {
        self.state.tenants.remove(name);
        self.state.keys.retain(|_, key| key.tenant != name);
        let keys = self.state.keys_of(name);
        let removed_ms = if self.state.level >= 4 { self.state.now_ms.max(keys.removed_ms) } else { 0 };
        self.state.store_keys(wire::TenantKeys {
            is_erased: false,
            requires_encryption: false,
            removed_ms,
            ..keys
        });
        if self.state.level >= 3 && self.state.is_protected() {
            for role in ["tenant", "writer"] {
                self.state.revoke_holder(format!("{role}/{name}"), self.state.settled_ms());
            }
        }
    }

    pub(super) fn add_key(&mut self, key: wire::AccessKey) -> Ruled {
        self.changes(&key.tenant);
        self.tenant(&key.tenant)?;
        self.refuse_if(self.state.keys.contains_key(&key.id), AlreadyExists, "the id is in use");
        self.check_sealed(&key.sealed_secret);
        self.decide()?;
        self.state.adopt(&key.sealed_secret);
        self.state.keys.insert(key.id.clone(), wire::AccessKey { created_ms: self.state.now_ms, ..key });
        Ok(())
    }

    pub(super) fn delete_key(&mut self, id: &str) -> Ruled {
        self.refuse_if(!self.state.keys.contains_key(id), NoSuchAccessKey, "there is no such key");
        self.decide()?;
        self.state.keys.remove(id);
        Ok(())
    }

    pub(super) fn create_bucket(&mut self, create: &wire::CreateBucket) -> Ruled {
        self.configures(&create.tenant);
        let tenant = self.tenant(&create.tenant)?.id;
        let profile = self.need(self.before.map().profile_named(&create.profile), NoSuchProfile)?.id().0;
        if let Some(known) = self.state.bucket(&create.tenant, &create.bucket) {
            let differs = known.profile != profile || create.with_lock && known.lock.is_none();
            self.refuse_if(differs || create.must_be_new, AlreadyExists, "the bucket exists");
            return Ok(());
        }
        self.decide()?;
        let (id, created_ms) = (self.before.totals().next_bucket.max(1), self.state.now_ms);
        let mut row = message!(BucketRow { id, name: &create.bucket, tenant, profile, created_ms });
        if create.with_lock {
            (row.lock, row.versioning) = (Some(wire::BucketLock::default()), Versioning::Enabled.into());
        }
        self.state.buckets.insert(id, row);
        Ok(())
    }

    pub(super) fn set_bucket(&mut self, change: &wire::SetBucket) -> Ruled {
        self.configures(&change.tenant);
        let mut row = self.bucket(&change.tenant, &change.bucket)?;
        self.refuse_if(
            change.encrypts == Some(false) && self.state.must_encrypt(&change.tenant),
            WrongBucketState,
            "encryption is required",
        );
        if change.versioning.is_some_and(|new| new != row.versioning) {
            self.refuse_if(
                change.versioning() == Versioning::Never,
                InvalidRequest,
                "versioning is only suspended",
            );
            let ends_versioning = change.versioning() != Versioning::Enabled;
            self.refuse_if(
                row.lock.is_some() && ends_versioning,
                WrongBucketState,
                "object lock needs versioning",
            );
            row.set_versioning(change.versioning());
        }
        if change.quota.is_some() {
            let by_tenant = self.state.level >= 3 && self.caller.is_some() && !self.by_operator();
            let is_of_operator = row.quota.is_some() && !row.is_quota_of_tenant;
            self.refuse_if(by_tenant && is_of_operator, Forbidden, "an operator has set the quota");
            row.quota = changed_quota(row.quota, change.quota);
            row.is_quota_of_tenant = by_tenant && row.quota.is_some();
        }
        if let Some(routine) = change.routine {
            let may_declare = self.by_operator() && self.command.access_key.is_empty();
            self.refuse_if(!may_declare, Forbidden, "the credentials of a program never change a routine");
            row.routine = unless_empty(routine);
        }
        row.allows_public = change.allows_public.unwrap_or(row.allows_public);
        let has_holder = self
            .state
            .buckets
            .values()
            .any(|other| other.name == row.name && other.has_short_name && other.clearing.is_none());
        row.has_short_name |= change.allows_public == Some(true) && !has_holder;
        let old = self.state.settings.get(&row.id).cloned().unwrap_or_default();
        let change = change.clone();
        let public_access = change.public_access.map_or(old.public_access, unless_empty);
        let takes_policy = row.allows_public && !public_access.is_some_and(|block| block.blocks_policies);
        let sets_policy = change.policy.clone().and_then(unless_empty).is_some();
        self.refuse_if(sets_policy && !takes_policy, WrongBucketState, "the bucket takes no policy");
        self.decide()?;
        self.state.settings.remove(&row.id);
        let rules = change.expiry.as_ref().map_or(&old.expiry, |it| &it.rules);
        let expiry_origins = self.origins_of(rules, &old);
        let echoes = old.echoes.into_iter().filter(|(name, _)| !change.echoes.contains_key(name));
        let new = wire::BucketSettings {
            tags: change.tags.map_or(old.tags, |it| it.tags),
            expiry: change.expiry.map_or(old.expiry, |it| it.rules),
            expiry_origins,
            cors: change.cors.map_or(old.cors, |it| it.rules),
            encrypts: change.encrypts.unwrap_or(old.encrypts),
            public_access,
            policy: change.policy.map_or(old.policy, unless_empty).filter(|_| row.allows_public),
            website: change.website.map_or(old.website, unless_empty),
            echoes: echoes.chain(change.echoes.clone()).filter(|(_, value)| !value.is_empty()).collect(),
            is_owner_enforced: change.is_owner_enforced.unwrap_or(old.is_owner_enforced),
        };
        self.state.settings.extend(unless_empty(new).map(|new| (row.id, new)));
        self.state.buckets.insert(row.id, row);
        Ok(())
    }

    pub(super) fn set_bucket_lock(&mut self, change: &wire::SetBucketLock) -> Ruled {
        self.configures(&change.tenant);
        self.needs_protection();
        let row = self.bucket(&change.tenant, &change.bucket)?;
        self.refuse_if(
            row.versioning() != Versioning::Enabled,
            WrongBucketState,
            "object lock needs versioning",
        );
        let mut lock = row.lock.unwrap_or_default();
        lock.longest_retention_ms = change.longest_retention_ms.unwrap_or(lock.longest_retention_ms);
        lock.default_retention = change.default_retention.map_or(lock.default_retention, unless_empty);
        let periods = 1..=self.state.longest_retention_ms(Some(lock));
        let is_valid = lock
            .default_retention
            .is_none_or(|it| it.mode() != LockMode::None && periods.contains(&it.period_ms));
        self.refuse_if(!is_valid, InvalidRequest, "the default retention is too long, or incomplete");
        self.decide()?;
        self.state.buckets.insert(row.id, BucketRow { lock: Some(lock), ..row });
        Ok(())
    }

    pub(super) fn delete_bucket(&mut self, delete: &wire::DeleteBucket) -> Ruled {
        self.changes(&delete.tenant);
        let id = self.bucket(&delete.tenant, &delete.bucket)?.id;
        self.refuse_if(self.state.versions_in(id).count() > 0, NotEmpty, "the bucket has versions");
        self.refuse_if(self.state.open_uploads(id).count() > 0, OpenUploads, "the bucket has uploads");
        self.decide()?;
        self.state.buckets.remove(&id);
        self.state.bucket_losses.remove(&id);
        self.state.settings.remove(&id);
        Ok(())
    }

    /// Deletes a bucket or a tenant with its objects. The names are free at once.
    pub(super) fn begin_deletion(&mut self, begin: &wire::BeginTask) -> Ruled {
        let wire::BeginTask { tenant, bucket, .. } = begin;
        self.changes(tenant);
        self.tenant(tenant)?;
        let is_whole = begin.kind() == TaskKind::DeleteTenant;
        let rows = if is_whole {
            self.state.buckets_of(tenant).cloned().collect()
        } else {
            vec![self.bucket(tenant, bucket)?]
        };
        for row in &rows {
            let is_locked =
                self.state.versions_in(row.id).any(|(_, version)| self.state.is_locked(version, false));
            self.refuse_if(is_locked, Locked, "a version is locked");
            // The cluster knows only the latest date that any retention in the bucket has had.
            let was_locked = row.lock.is_some_and(|lock| lock.retained_until_ms > self.state.retention_ms());
            self.notes.permitted.extend(was_locked.then_some(Locked));
        }
        self.decide()?;
        let task = self.add_task(message!(Task { kind: begin.kind, tenant, bucket }));
        for row in rows {
            self.state.settings.remove(&row.id);
            self.state
                .buckets
                .insert(row.id, BucketRow { clearing: Some(message!(Clearing { task })), ..row });
        }
        if is_whole {
            self.remove_tenant(tenant);
        }
        Ok(())
    }

    pub(super) fn continue_deletion(&mut self, id: u32) -> Ruled {
        let Some(task) = self.state.tasks.get(&id).filter(|task| task.restore.is_none()) else {
            return Ok(());
        };
        self.notes.tenant.clone_from(&task.tenant);
        self.notes.author = match &task.author {
            Some(author) => self.state.id_of(author),
            None => self.state.id_of_part(&format!("task {id}")),
        };
        let is_meant = |row: &BucketRow| row.clearing.as_ref().is_some_and(|clearing| clearing.task == id);
        for bucket in
            Vec::from_iter(self.state.buckets.values().filter(|row| is_meant(row)).map(|row| row.id))
        {
            let free =
                self.state.versions_in(bucket).filter(|(_, version)| !self.state.is_locked(version, false));
            for name in Vec::from_iter(free.map(|(name, _)| name.clone())) {
                if !self.found.versions.contains_key(&name) {
                    self.retire(&name);
                }
            }
            self.follow_aborts(|_, upload| upload.bucket == bucket);
            let left = self.state.versions_in(bucket).count() + self.state.open_uploads(bucket).count();
            if left == 0 && !self.found.buckets.contains_key(&bucket) {
                self.state.buckets.remove(&bucket);
                self.state.bucket_losses.remove(&bucket);
            }
        }
        if !self.state.buckets.values().any(is_meant) && !self.found.tasks.contains_key(&id) {
            self.state.tasks.remove(&id);
        }
        Ok(())
    }

    pub(super) fn add_task(&mut self, task: wire::Task) -> u32 {
        let (id, created_ms) = (self.before.totals().next_task.max(1), self.state.now_ms);
        let author = (self.state.level >= 5).then(|| self.certificate());
        self.state
            .tasks
            .insert(id, wire::Task { id, created_ms, author, state: TaskState::Running.into(), ..task });
        id
    }

    pub(super) fn set_task(&mut self, change: &wire::SetTask) -> Ruled {
        let mut task = self.need(self.state.tasks.get(&change.id).cloned(), InvalidRequest)?;
        let is_valid = match change.state() {
            TaskState::Unspecified if change.limit_bytes_per_s.is_some() => return Ok(()),
            TaskState::Cancelled => task.restore.is_some(),
            state => matches!(state, TaskState::Running | TaskState::Paused),
        };
        self.refuse_if(!is_valid, InvalidRequest, "the task cannot get this state");
        self.decide()?;
        task.state = change.state;
        set(&mut self.state.tasks, change.id, task, change.state() != TaskState::Cancelled);
        Ok(())
    }
}

fn unless_empty<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// An absent value keeps a limit, and the largest value removes it.
fn changed(old: Option<u64>, new: Option<u64>) -> Option<u64> {
    new.or(old).filter(|limit| *limit != u64::MAX)
}

fn changed_quota(old: Option<wire::Quota>, new: Option<wire::Quota>) -> Option<wire::Quota> {
    let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
    unless_empty(wire::Quota {
        bytes: changed(old.bytes, new.bytes),
        objects: changed(old.objects, new.objects),
    })
}
