//! Gives a tenant the settings, the keys and the buckets of its recovery points.
//!
//! The guide uses the ordinary commands for that. So each change has its record in the audit log, and a change that needs a second
//! operator still does. A refused change stops nothing, and is named in the account.

use std::collections::BTreeMap;

use client::Cluster;
use env::Env;
use proto::InvalidInput;
use proto::limits::COPY_ROWS_MAX;
use proto::prost::Message;
use proto::wire::{self, AccessKey, Arrival, Collection, CopyRow, Versioning};
use vault::Rows;

use crate::gap::{BucketGap, TenantGap};
use crate::guide::{Error, Guide};

impl<E: Env> Guide<E> {
    pub(crate) async fn return_records(
        &mut self,
        vault: &Cluster<E>,
        tenant: &TenantGap,
    ) -> Result<(), Error> {
        let of = Collection::new(tenant.name.as_str(), "");
        let refusals = self.refusals;
        if self.recovered_ms(&of).await?.is_none() {
            self.site.admin().create_tenant(&tenant.name).await?;
        }
        let mut keys = Vec::new();
        let mut authors = Vec::new();
        // The point of the tenant may be older than the cluster's own state, and only those of its buckets later.
        if let Some(point) = self.gap.as_ref().and_then(|gap| gap.point(&of)) {
            let mut rows = Rows::new(vault, &of, point.number, None);
            while let Some(row) = rows.next().await.map_err(Error::of_vault)? {
                if wire::Author::has_record_key(&row.object().key) {
                    authors.push(Arrival { row: Some(CopyRow { point: 0, ..row }), ..Default::default() });
                } else if !row.object().key.is_empty() {
                    keys.extend(AccessKey::decode(row.record));
                }
            }
            self.return_settings(tenant).await?;
            self.return_access_keys(tenant, keys, point.source_ms).await?;
        }
        self.return_tenant_keys(vault, tenant).await?;

        let history =
            self.site.admin().history(&tenant.name, self.gap.as_ref().map_or(0, |gap| gap.since_ms)).await?;
        for bucket in &tenant.buckets {
            self.return_bucket_settings(bucket, &history.activity).await?;
        }

        let order = wire::ReturnVersions {
            collection: Some(of),
            point_ms: tenant.point.source_ms.min(self.site.now().as_millis()),
            keeps_later: true,
            ..Default::default()
        };
        for added in authors.chunks(COPY_ROWS_MAX) {
            self.site
                .ask(wire::ReturnVersions {
                    command_id: self.site.command_id(),
                    added: added.to_vec(),
                    ..order.clone()
                })
                .await?;
        }
        // Without the mark, the next guide tries the refused changes again, and names them if they still fail.
        if self.refusals == refusals {
            self.site
                .ask(wire::ReturnVersions { command_id: self.site.command_id(), is_complete: true, ..order })
                .await?;
        }
        Ok(())
    }

    /// Turns a refusal into a doubt.
    fn note<T>(
        &mut self,
        tenant: &str,
        subject: &str,
        result: Result<T, client::Error>,
    ) -> Result<(), Error> {
        match result {
            Err(client::Error::Refused(failure)) => {
                self.refusals += 1;
                self.account.of(tenant).doubt(format!("{subject} has not returned: {}", failure.message));
                Ok(())
            }
            result => Ok(result.map(drop)?),
        }
    }

    async fn return_settings(
        &mut self,
        TenantGap { name, point, record, without, .. }: &TenantGap,
    ) -> Result<(), Error> {
        let admin = self.site.admin();
        let tenant = name.as_str();
        let present = admin.tenants().await?.into_iter().find(|it| it.name == tenant).unwrap_or_default();
        if present.quota != record.quota {
            let set = admin.set_tenant_quota(name, record.quota.unwrap_or_default()).await;
            self.note(tenant, "the quota", set)?;
        }
        if present.rate_limit != record.rate_limit {
            // A limit of 0 removes the present one.
            let set = wire::SetTenant {
                tenant: tenant.to_owned(),
                command_id: self.site.command_id(),
                rate_limit: Some(record.rate_limit.unwrap_or_default()),
                quota: None,
            };
            let set = self.site.ask(set).await;
            self.note(tenant, "the rate limit", set)?;
        }
        let ledger = present.ledger.and_then(|status| status.ledger).unwrap_or_default();
        // The metadata may be from the time of an attack that operators have undone and closed since.
        let is_earlier = ledger.alarm.as_ref().is_some_and(|alarm| alarm.began_ms < point.source_ms);
        let closes_alarm = is_earlier && without.is_none();
        if closes_alarm || (ledger.limit, ledger.alarm_percent) != (record.limit, record.alarm_percent) {
            let set = wire::SetLossRules {
                tenant: tenant.to_owned(),
                limit: Some(record.limit.unwrap_or_default()),
                alarm_percent: record.alarm_percent,
                closes_alarm,
                ..Default::default()
            };
            let set = admin.set_loss_rules(set).await;
            self.note(tenant, "the limit on losses", set)?;
        }
        if record.keys.as_ref().is_some_and(|keys| keys.requires_encryption) && !present.requires_encryption {
            let require = wire::RequireEncryption {
                command_id: self.site.command_id(),
                tenant: tenant.to_owned(),
                is_required: true,
            };
            let set = self.site.ask(require).await;
            self.note(tenant, "the requirement of encryption", set)?;
        }
        Ok(())
    }

    /// A key that was removed since the backup may be a stolen one.
    async fn return_access_keys(
        &mut self,
        tenant: &TenantGap,
        wanted: Vec<AccessKey>,
        point_ms: u64,
    ) -> Result<(), Error> {
        let admin = self.site.admin();
        let name = tenant.name.as_str();
        let present = admin.access_keys(Some(&tenant.name)).await?;
        let mut present = BTreeMap::from_iter(present.into_iter().map(|key| (key.id.clone(), key)));
        for key in wanted {
            let subject = format!("access key {}", key.id);
            let found = present.remove(&key.id);
            if found.is_none() {
                let added = admin.add_access_key(self.resealed(key.clone().into_new()).await).await;
                let is_refused = added.is_err();
                self.note(name, &subject, added)?;
                if is_refused {
                    continue;
                }
            }
            let found = found.unwrap_or_default();
            let is_distrusted =
                tenant.without.as_ref().is_some_and(|it| it.distrusts(&key.id, key.created_ms));
            let is_suspended = key.suspended_ms != 0 || is_distrusted || found.suspended_ms >= point_ms;
            // A cluster below level 5 has no limits on reads, and refuses the field.
            let read_bytes_max = Some(key.read_bytes_max).filter(|max| *max != found.read_bytes_max);
            if (found.limit, found.suspended_ms != 0) != (key.limit, is_suspended) || read_bytes_max.is_some()
            {
                let limit = Some(key.limit.unwrap_or_default());
                let set = wire::SetAccessKey {
                    id: key.id,
                    limit,
                    read_bytes_max,
                    is_suspended: Some(is_suspended),
                    ..Default::default()
                };
                let set = admin.set_access_key(set).await;
                self.note(name, &subject, set)?;
            }
        }
        for key in present.into_values().filter(|key| key.created_ms < point_ms) {
            let deleted = admin.delete_access_key(&key.id).await;
            self.note(name, &format!("the removal of access key {}", key.id), deleted)?;
        }
        Ok(())
    }

    /// A rebuilt site may have another sealing key. If the operator's file cannot help, the cluster judges the key as it is.
    async fn resealed(&self, key: AccessKey) -> AccessKey {
        let Some(ring) = &self.options.sealing else { return key };
        match (ring.open_secret(&key), ring.current_key(&self.site).await) {
            (Ok(secret), Ok(current)) => current.seal_secret(self.site.env().rng(), key, &secret),
            _ => key,
        }
    }

    /// The versions under a key that cannot be had stay missing, and the account names them.
    async fn return_tenant_keys(&mut self, vault: &Cluster<E>, tenant: &TenantGap) -> Result<(), Error> {
        let name = &tenant.name;
        let own = self.site.tenant_keys(name).await?.keys.unwrap_or_default();
        let newest = tenant.record.keys.clone().unwrap_or_default();
        if newest.erased.iter().any(|key| own.key(key.id).is_some()) {
            let text = format!(
                "the tenant was erased since, and its keys are back with the metadata: type `clusterctl tenant erase {name}`"
            );
            self.account.of(name.as_str()).doubt(text);
        }
        let is_missing = |id: u64| own.key(id).is_none() && !own.has_erased(id);
        let missing = Vec::from_iter(newest.keys.iter().map(|key| key.id).filter(|id| is_missing(*id)));
        if missing.is_empty() {
            return Ok(());
        }
        let ring = self.options.sealing.clone().ok_or_else(|| {
            InvalidInput::new(format!("the keys of tenant {name} need the sealing key: name its file in the configuration, under [s3]"))
        })?;
        // An earlier point may have the only wrap that the ring opens.
        let copies = vault::keys::of_tenant(vault, name.as_str()).await.map_err(Error::of_vault)?;
        for key in missing.into_iter().filter_map(|id| copies.key(id)) {
            let subject = format!("tenant key {}", keys::KeyId(key.id));
            match vault::keys::rewrapped(&self.site, &ring, name, key).await {
                Ok(key) => {
                    let added = vault::keys::import(&self.site, &ring, name, key).await;
                    self.note(name.as_str(), &subject, added)?;
                }
                Err(error) => {
                    let text = format!(
                        "{subject} cannot be used: {error}; see \"Recover keys\" in the manual, and repeat this command"
                    );
                    return Err(InvalidInput::new(text).into());
                }
            }
        }
        Ok(())
    }

    async fn return_bucket_settings(
        &mut self,
        gap: &BucketGap,
        activity: &[wire::Activity],
    ) -> Result<(), Error> {
        let Collection { tenant, bucket: name } = &gap.name;
        let Some(then) = &gap.settings else {
            self.account.advise(format!(
                "bucket {} was deleted since the backup, and is back empty: remove it again",
                gap.name
            ));
            return Ok(());
        };
        if self.recovered_ms(&gap.name).await?.is_none() {
            let create = wire::CreateBucket {
                tenant: tenant.clone(),
                bucket: name.clone(),
                profile: self.profile().await?,
                command_id: self.site.command_id(),
                must_be_new: false,
                with_lock: then.lock.is_some(),
            };
            self.site.ask(create).await?;
        }
        // The changes of an operator since the restore may be those of an interrupted guide.
        let until_ms = self.gap.as_ref().map_or(0, |gap| if gap.since_ms == 0 { 0 } else { gap.until_ms });
        let is_later = |hour: &wire::Activity| {
            let by_guide = hour.last_ms > until_ms
                && hour.actor.as_ref().is_some_and(|it| it.identity.starts_with("operator/"));
            hour.bucket == *name && hour.settings > 0 && hour.last_ms >= gap.point.source_ms && !by_guide
        };
        if activity.iter().any(is_later) {
            return Ok(());
        }

        let bucket = self.site.tenant(tenant.parse()?).bucket(name.parse()?);
        let now = bucket.settings().await?;
        let subject = format!("a setting of bucket {name}");
        for set in changes(then, &now) {
            let set = bucket.set(set).await;
            self.note(tenant, &subject, set)?;
        }
        let Some(lock) = then.lock else { return Ok(()) };
        let of_bucket =
            wire::SetBucketLock { tenant: tenant.clone(), bucket: name.clone(), ..Default::default() };
        let mut sets = Vec::new();
        if lock.longest_retention_ms != 0
            && now.lock.is_none_or(|now| now.longest_retention_ms != lock.longest_retention_ms)
        {
            sets.push(wire::SetBucketLock {
                longest_retention_ms: Some(lock.longest_retention_ms),
                ..of_bucket.clone()
            });
        }
        if now.lock.is_none() || now.default_retention() != lock.default_retention {
            sets.push(wire::SetBucketLock {
                default_retention: Some(lock.default_retention.unwrap_or_default()),
                ..of_bucket
            });
        }
        for set in sets {
            let set = self.site.ask(wire::SetBucketLock { command_id: self.site.command_id(), ..set }).await;
            self.note(tenant, &format!("the object lock of bucket {name}"), set)?;
        }
        Ok(())
    }

    /// A vault does not know the profiles of its source.
    async fn profile(&self) -> Result<String, Error> {
        if let Some(profile) = &self.options.profile {
            return Ok(profile.clone());
        }
        match &self.site.admin().status().await?.profiles[..] {
            [only] => Ok(only.name.clone()),
            _ => {
                Err(InvalidInput::new("buckets have to be created: choose their profile with --profile")
                    .into())
            }
        }
    }
}

/// One command for each setting that differs, so that a refusal costs only that one. A policy follows the permission that it needs.
fn changes(then: &wire::Bucket, now: &wire::Bucket) -> Vec<wire::SetBucket> {
    let mut sets = Vec::new();
    let mut change = |differs: bool, fill: &dyn Fn(&mut wire::SetBucket)| {
        if differs {
            let mut set = wire::SetBucket::default();
            fill(&mut set);
            sets.push(set);
        }
    };
    let has_versioning = then.versioning() != Versioning::Never;
    change(has_versioning && then.versioning != now.versioning, &|set| {
        set.versioning = Some(then.versioning)
    });
    change(then.tags != now.tags, &|set| set.tags = Some(wire::Tags { tags: then.tags.clone() }));
    change(then.quota != now.quota, &|set| set.quota = Some(then.quota.unwrap_or_default()));
    change(then.expiry != now.expiry, &|set| {
        set.expiry = Some(wire::ExpiryRules { rules: then.expiry.clone() })
    });
    change(then.cors != now.cors, &|set| set.cors = Some(wire::CorsRules { rules: then.cors.clone() }));
    change(then.encrypts != now.encrypts, &|set| set.encrypts = Some(then.encrypts));
    change(then.routine != now.routine, &|set| set.routine = Some(then.routine.unwrap_or_default()));
    change(then.is_owner_enforced != now.is_owner_enforced, &|set| {
        set.is_owner_enforced = Some(then.is_owner_enforced)
    });
    change(then.allows_public != now.allows_public, &|set| set.allows_public = Some(then.allows_public));
    change(then.public_access != now.public_access, &|set| {
        set.public_access = Some(then.public_access.unwrap_or_default())
    });
    change(then.policy != now.policy, &|set| set.policy = Some(then.policy.clone().unwrap_or_default()));
    change(then.website != now.website, &|set| set.website = Some(then.website.clone().unwrap_or_default()));
    change(then.echoes != now.echoes, &|set| {
        // An empty value removes its name.
        set.echoes = now.echoes.keys().map(|name| (name.clone(), String::new())).collect();
        set.echoes.extend(then.echoes.clone());
    });
    sets
}
