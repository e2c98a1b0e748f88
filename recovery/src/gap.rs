//! The metadata is older than the vault, because it was restored or the site was rebuilt. The vault's points fill that gap.

use std::collections::BTreeSet;

use client::Cluster;
use env::Env;
use monitor::text::{count, size};
use proto::wire::{self, Collection, Point, Restore, SitePhase, TenantRecord, TenantTime};
use proto::{ErrorCode, TenantName};
use vault::{Exact, ExactCounts, Precedence, Rows, VaultState, bucket_settings};

use crate::attack::advised_undo;
use crate::guide::{ByHand, Error, Guide, Next, Progress, Step, Work, time};

/// The changes that the cluster has lost.
#[derive(Debug)]
pub(crate) struct Gap {
    /// The cluster has all changes before this time; 0 for a rebuilt site.
    pub(crate) since_ms: u64,
    /// The cluster has served again since this time.
    pub(crate) until_ms: u64,
    /// With the last points of the lost history.
    pub(crate) vault: VaultState,
}

/// The work for one tenant.
#[derive(Debug)]
pub(crate) struct TenantGap {
    pub(crate) name: TenantName,
    pub(crate) point: Point,
    pub(crate) record: TenantRecord,
    /// The tenant's settings, keys and buckets are not back yet.
    pub(crate) lacks_records: bool,
    /// The changes of an intruder, which do not return.
    pub(crate) without: Option<TenantTime>,
    pub(crate) buckets: Vec<BucketGap>,
}

#[derive(Debug)]
pub(crate) struct BucketGap {
    pub(crate) name: Collection,
    pub(crate) point: Point,
    /// `None` if the bucket was deleted.
    pub(crate) settings: Option<wire::Bucket>,
    pub(crate) plan: ExactCounts,
}

impl Gap {
    /// The point of a collection, if it is later than the cluster's own state.
    pub(crate) fn point(&self, of: &Collection) -> Option<Point> {
        let point = self.vault.points.get(of)?;
        // The vault may have confirmed an unchanged point with the restored cluster.
        let source_ms = point.of_source_ms().min(self.until_ms);
        (source_ms > self.since_ms).then(|| Point { source_ms, ..point.clone() })
    }

    fn tenants(&self) -> BTreeSet<&str> {
        let names = self.vault.points.keys().filter(|name| !name.is_audit() && self.point(name).is_some());
        names.map(|name| name.tenant.as_str()).collect()
    }
}

impl<E: Env> Guide<E> {
    /// Compares the histories of the cluster and of its vault.
    pub(crate) async fn find_gap(&mut self) -> Result<Option<Next>, Error> {
        let status = self.site.admin().status().await?;
        let recent = Self::recent_restore(&status);
        let Some(vault) = &self.vault else {
            let has_vault =
                status.sites.iter().flat_map(|sites| &sites.copies).any(|copy| !copy.vault.is_empty());
            let is_needed = has_vault && (recent.is_some() || status.groups_unreadable > 0);
            return Ok(
                (is_needed && !self.options.goes_without_vault).then_some(Next::ByHand(ByHand::NameVault))
            );
        };
        let newest = VaultState::read(vault, u64::MAX).await.map_err(Error::of_vault)?;
        let Some(source) = newest.source().cloned() else {
            return Err(proto::InvalidInput::new(
                "the other cluster is no vault: name the configuration of the second site",
            )
            .into());
        };
        if newest.row.phase() != SitePhase::Following {
            return Ok(Some(Next::ByHand(ByHand::FailBack)));
        }
        let restoration = status.upkeep.and_then(|upkeep| upkeep.restoration);
        let gap = match restoration {
            _ if source.cluster_id != status.cluster_id => {
                Gap { since_ms: 0, until_ms: u64::MAX, vault: newest }
            }
            Some(last) if source.restoration != restoration => {
                Gap { since_ms: last.state_ms, until_ms: last.restored_ms(), vault: newest }
            }
            // The vault follows the restored cluster already, so its newest points have the gap, too.
            Some(last) if recent.is_some() => {
                let vault = VaultState::read(vault, last.restored_ms()).await.map_err(Error::of_vault)?;
                Gap { since_ms: last.state_ms, until_ms: last.restored_ms(), vault }
            }
            _ => return Ok(None),
        };
        for tenant in gap.tenants() {
            let undo = advised_undo(vault, &gap.vault, tenant).await.map_err(Error::of_vault)?;
            self.attacks.extend(undo.map(|undo| (tenant.to_owned(), undo)));
        }
        if source.cluster_id != status.cluster_id {
            self.account.advise(
                "give the vault's puller the addresses and a reader's certificate of this cluster, and let it try once; then type \
                 `clusterctl vault accept --source` at the vault",
            );
        } else if source.restoration != restoration {
            self.account
                .advise("at the vault, type `clusterctl vault accept --source`, so that the copying goes on");
        }
        self.gap = Some(gap);
        Ok(None)
    }

    pub(crate) async fn look_at_gap(&mut self, progress: Progress<'_>) -> Result<Option<Next>, Error> {
        let (Some(gap), Some(vault)) = (&self.gap, &self.vault) else { return Ok(None) };
        let mut tenants = Vec::new();
        let mut removed = Vec::new();
        for name in gap.tenants() {
            progress(&format!("comparing tenant {name} with the vault"));
            match self.plan_tenant(gap, vault, name).await? {
                Found::Work(tenant) => tenants.push(*tenant),
                Found::Removed => removed.push(name.to_owned()),
                Found::Nothing => {}
            }
        }
        let finding = if gap.since_ms == 0 {
            "the vault follows another cluster, so this one counts as its rebuilt source".to_owned()
        } else {
            format!(
                "the metadata lacks the changes since {}, and the vault has later ones",
                time(gap.since_ms)
            )
        };
        for name in removed {
            let text = format!(
                "tenant {name} was removed since, and is back with the metadata: remove it again, and repeat this command"
            );
            self.account.of(&name).doubt(text);
        }
        if tenants.is_empty() {
            return Ok(None);
        }
        let mut plan = Vec::new();
        for tenant in &tenants {
            plan.extend(plan_lines(tenant));
            if let Some(warning) = self.warning_of_later_changes(tenant) {
                plan.push(format!("{}: {warning}", tenant.name));
            }
        }
        Ok(Some(Next::Step(Step { finding, plan, work: Work::Fill(tenants) })))
    }

    /// The time of an attack limits only the salvage. For the vault's points, it would take the later work of all tenants away.
    fn warning_of_later_changes(&self, tenant: &TenantGap) -> Option<String> {
        let until_ms = self.options.salvages_until?.as_millis();
        if tenant.point.source_ms <= until_ms {
            return None;
        }
        Some(format!(
            "--until does not limit the vault, which gives the changes until {}. If this tenant was attacked: \
             clusterctl --tenant {} vault restore --exact --from FILE --as-of {}",
            time(tenant.point.source_ms),
            tenant.name,
            time(until_ms)
        ))
    }

    async fn plan_tenant(&self, gap: &Gap, vault: &Cluster<E>, tenant: &str) -> Result<Found, Error> {
        let of = Collection::new(tenant, "");
        let mut record = TenantRecord::default();
        if let Some(point) = gap.vault.points.get(&of) {
            let first = Rows::new(vault, &of, point.number, None).next().await.map_err(Error::of_vault)?;
            record = first
                .and_then(|row| row.tenant_record())
                .unwrap_or(TenantRecord { is_removed: true, ..record });
        }
        let present = self.site.admin().tenants().await?.into_iter().find(|it| it.name == tenant);
        let removed_ms = record.keys.as_ref().map_or(0, |keys| keys.removed_ms);
        match &present {
            // The name may have passed to another customer, whose data must not reach the former one.
            Some(present)
                if present.created_ms < gap.until_ms
                    && (record.is_removed || present.created_ms < removed_ms) =>
            {
                return Ok(Found::Removed);
            }
            _ if record.is_removed => return Ok(Found::Nothing),
            _ => {}
        }

        let without = self.attacks.get(tenant).cloned().map(TenantTime::from);
        let mut earlier = VaultState::default();
        if let Some(without) = &without {
            earlier = VaultState::read(vault, without.settings_ms()).await.map_err(Error::of_vault)?;
        }
        // The time of the tenant is that of its latest point, so that one mark covers the settings of all its buckets.
        let names = Vec::from_iter(gap.vault.points.keys().filter(|name| name.tenant == tenant));
        let source_ms =
            names.iter().filter_map(|name| gap.point(name)).map(|point| point.source_ms).max().unwrap_or(0);
        let point = Point { source_ms, ..gap.vault.points.get(&of).cloned().unwrap_or_default() };
        let lacks_records = self.recovered_ms(&of).await?.is_none_or(|done_ms| done_ms < source_ms);

        let mut buckets = Vec::new();
        for name in names.into_iter().filter(|name| name.is_bucket()) {
            let Some(point) = gap.point(name) else { continue };
            let recovered_ms = self.recovered_ms(name).await?;
            let of_settings =
                earlier.points.get(name).into_iter().chain([&point]).find(|point| !point.is_empty());
            // A bucket that is absent although the records are back was deleted since.
            if recovered_ms
                .map_or(!lacks_records || of_settings.is_none(), |done_ms| done_ms >= point.source_ms)
            {
                continue;
            }
            let mut settings = None;
            if let Some(point) = of_settings {
                settings = Some(bucket_settings(vault, name, point.number).await.map_err(Error::of_vault)?);
            }
            let plan = self.exact(vault, name, &point, without.clone()).plan(&mut |_| {}).await?;
            buckets.push(BucketGap { name: name.clone(), point, settings, plan });
        }
        if !lacks_records && buckets.is_empty() {
            return Ok(Found::Nothing);
        }
        Ok(Found::Work(Box::new(TenantGap {
            name: tenant.parse()?,
            point,
            record,
            lacks_records,
            without,
            buckets,
        })))
    }

    /// The time until which a recovery has brought a bucket or a tenant back. `None` if it does not exist.
    pub(crate) async fn recovered_ms(&self, of: &Collection) -> Result<Option<u64>, Error> {
        match self.site.ask(wire::GetDecision { collection: Some(of.clone()), ..Default::default() }).await {
            Err(error) if matches!(error.code(), Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket)) => {
                Ok(None)
            }
            reply => Ok(Some(reply?.recovered_ms)),
        }
    }

    /// The restore that repeats the changes of a point, and keeps all later ones.
    pub(crate) fn exact(
        &self,
        vault: &Cluster<E>,
        of: &Collection,
        point: &Point,
        without: Option<TenantTime>,
    ) -> Exact<E> {
        Exact {
            vault: vault.clone(),
            from: of.clone(),
            point: point.clone(),
            without,
            prefix: String::new(),
            is_key: false,
            target: self.site.clone(),
            into: of.clone(),
            precedence: Precedence::Later,
            drops_locks: false,
            link: self.options.link.clone(),
        }
    }

    pub(crate) async fn fill_gap(
        &mut self,
        tenants: &[TenantGap],
        progress: Progress<'_>,
    ) -> Result<(), Error> {
        let Some(vault) = self.vault.clone() else { return Ok(()) };
        let attacks = self.own_attacks().await?;
        for tenant in tenants {
            // Later versions stay, also an intruder's. To undo them uncovers the versions of the backup, and not those of the vault.
            let is_later = |undo: &Restore| {
                undo.tenant == tenant.name.as_str() && undo.as_of_ms >= tenant.point.source_ms
            };
            if attacks.iter().any(is_later) && tenant.buckets.iter().any(|bucket| bucket.plan.later > 0) {
                self.account.of(tenant.name.as_str()).doubt(format!(
                    "it was attacked before the vault's changes were back, so some files may be older than the vault's. To compare: \
                     clusterctl --tenant {} vault restore --exact --from FILE --dry-run",
                    tenant.name
                ));
            }
            if let Some(warning) = self.warning_of_later_changes(tenant) {
                self.account.of(tenant.name.as_str()).doubt(warning);
            }
            if tenant.lacks_records {
                progress(&format!("returning the settings of tenant {}", tenant.name));
                self.return_records(&vault, tenant).await?;
            }
            for bucket in &tenant.buckets {
                progress(&format!("returning {}: {}", bucket.name, size(bucket.plan.returned.bytes)));
                let exact = self.exact(&vault, &bucket.name, &bucket.point, tenant.without.clone());
                if self.return_bucket(&exact, &bucket.plan).await? {
                    exact.mark_complete().await?;
                }
            }
        }
        Ok(())
    }

    /// Runs an exact restore, and compares the bucket with its point afterwards. Returns whether they agree.
    pub(crate) async fn return_bucket(
        &mut self,
        exact: &Exact<E>,
        plan: &ExactCounts,
    ) -> Result<bool, Error> {
        exact.prepare_bucket(plan).await?;
        let mut done = ExactCounts::default();
        exact.run(&mut done).await?;
        let left = exact.plan(&mut |_| {}).await?;
        let account = self.account.of(&exact.into.tenant);
        account.returned += done.returned.versions;
        let reasons = done.failures.iter().chain(&left.examples);
        account.lose(
            left.differences(),
            reasons.map(|reason| format!("in bucket {}, {reason}", exact.into.bucket)),
        );
        Ok(left.differences() == 0)
    }

    /// Adds the limits of the vault's points to the account: their times, and their alarms.
    pub(crate) fn account_for_gap(&mut self) {
        let Some(gap) = self.gap.take() else { return };
        for (name, point) in
            gap.vault.points.iter().filter(|(name, point)| !name.is_audit() && !point.is_empty())
        {
            // The restored cluster may have confirmed an unchanged point. That has replaced the time of its last pull before the loss.
            let is_confirmed_again = point.of_source_ms() >= gap.until_ms;
            let until_ms =
                if is_confirmed_again { gap.since_ms } else { point.of_source_ms().max(gap.since_ms) };
            self.account.of(&name.tenant).lacks_changes_after(until_ms);
        }
        for tenant in gap.tenants() {
            let undo = self.attacks.get(tenant).cloned();
            self.account_for_alarm(&gap.vault, tenant, undo.as_ref(), undo.is_some());
        }
        self.gap = Some(gap);
    }

    /// `undo` has the changes that were left out of the tenant's points. `is_chosen` says that it has not simply got the newest ones.
    pub(crate) fn account_for_alarm(
        &mut self,
        vault: &VaultState,
        tenant: &str,
        undo: Option<&Restore>,
        is_chosen: bool,
    ) {
        if let Some(undo) = undo.filter(|undo| !undo.removes_newer) {
            self.account.of(tenant).doubt(format!(
                "a program has used the intruder's key, and its work since {} is left out with his: let it check its data",
                time(undo.as_of_ms)
            ));
        }
        if let Some(began_ms) = vault.alarms_ms.get(tenant).filter(|_| !is_chosen) {
            self.account.of(tenant).doubt(format!(
                "the vault has had an alarm since {}, and knows no intruder. If the data is right, type `clusterctl vault accept {tenant}` \
                 there. Otherwise: clusterctl --tenant {tenant} vault restore --exact --from FILE --as-of {}",
                time(*began_ms),
                time(began_ms.saturating_sub(1))
            ));
        }
    }
}

enum Found {
    Work(Box<TenantGap>),
    /// The cluster has a tenant that the lost changes had removed.
    Removed,
    Nothing,
}

fn plan_lines(tenant: &TenantGap) -> Vec<String> {
    let mut sum = ExactCounts::default();
    tenant.buckets.iter().for_each(|bucket| sum.add(bucket.plan.clone()));
    let name = &tenant.name;
    let mut lines = vec![format!(
        "{name}: {} return with their ids, {}, and {} deleted again, in {}{}",
        count(sum.returned.versions, "version"),
        size(sum.returned.bytes),
        sum.deleted,
        count(tenant.buckets.len() as u64, "bucket"),
        if tenant.lacks_records { "; settings and access keys return, too" } else { "" },
    )];
    if sum.compliance_until_ms != 0 {
        lines.push(format!(
            "{name}: COMPLIANCE retentions return, until {} at most, and nobody can undo them",
            time(sum.compliance_until_ms)
        ));
    }
    if let Some(without) = &tenant.without {
        lines.push(format!("{name}: there was an alarm, so the vault gives {without}"));
    }
    for bucket in tenant.buckets.iter().filter(|_| tenant.lacks_records) {
        if bucket.settings.as_ref().is_some_and(|settings| settings.allows_public) {
            lines.push(format!("{name}: bucket {} allows public access again", bucket.name.bucket));
        }
    }
    lines
}
