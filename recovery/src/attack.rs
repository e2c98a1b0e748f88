//! A tenant has an alarm. The guide stops its suspects, and undoes their changes.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Cluster;
use env::{Clock, Env};
use monitor::text::count;
use proto::wire::change_request::Change;
use proto::wire::{self, Collection, Restore, TaskState, TenantTime};
use proto::{ErrorCode, InvalidInput};
use vault::{Rows, VaultState};

use crate::guide::{Error, Guide, Next, Progress, Step, Work, time};

/// The interval at which the guide looks at a task.
const LOOK: Duration = Duration::from_millis(200);

/// The restore that the source's alarm advised for a tenant, when the points of `state` were made.
///
/// # Errors
///
/// When the vault refuses, or does not answer.
pub async fn advised_undo<E: Env>(
    vault: &Cluster<E>,
    state: &VaultState,
    tenant: &str,
) -> Result<Option<Restore>, client::Error> {
    let of = Collection::new(tenant, "");
    let Some(last) = state.points.get(&of) else { return Ok(None) };
    // The copy of a large bucket lags. Its point may still have the attack, although the tenant's own point knows no alarm any more.
    let own = state.points.iter().filter(|(name, _)| name.tenant == tenant);
    let oldest_ms = own.map(|(_, point)| point.of_source_ms()).min().unwrap_or(0);
    let points =
        vault.ask(wire::ListPoints { collection: Some(of.clone()), from: last.number }).await?.points;
    for point in points.iter().filter(|point| !point.is_unproven) {
        if point.number != last.number && point.of_source_ms() < oldest_ms {
            break;
        }
        let first = Rows::new(vault, &of, point.number, None).next().await?;
        if let Some(undo) =
            first.and_then(|row| row.tenant_record()?.advised_undo).filter(|undo| undo.is_by_author())
        {
            return Ok(Some(Restore { tenant: tenant.to_owned(), ..undo }));
        }
    }
    Ok(None)
}

/// The whole plan of a restore.
#[derive(Default)]
struct Plan {
    counts: wire::RestoreCounts,
    /// The files that somebody has to look at.
    files: BTreeSet<(String, Vec<u8>)>,
}

impl<E: Env> Guide<E> {
    /// The restores that the cluster's own alarms advise.
    pub(crate) async fn own_attacks(&self) -> Result<Vec<Restore>, Error> {
        let ledgers =
            self.site.admin().tenants().await?.into_iter().filter_map(|tenant| tenant.ledger?.ledger);
        Ok(ledgers.filter_map(|ledger| ledger.advised_undo()).collect())
    }

    pub(crate) async fn look_for_intruders(&self) -> Result<Option<Next>, Error> {
        let mut attacks = Vec::new();
        for undo in self.own_attacks().await? {
            // A later point of the vault knows better whether the alarm still stands.
            let is_stale = self.gap.as_ref().is_some_and(|gap| {
                gap.point(&Collection::new(&undo.tenant, ""))
                    .is_some_and(|point| point.source_ms > undo.as_of_ms)
            });
            if !is_stale && !self.is_stopped(&undo).await? {
                attacks.push(undo);
            }
        }
        if attacks.is_empty() {
            return Ok(None);
        }
        let finding = format!("the alarm reports an attack on {}", count(attacks.len() as u64, "tenant"));
        let line = |undo: &Restore| {
            format!(
                "{}: freeze the tenant until you thaw it, and suspend the access keys among {}",
                undo.tenant,
                authors(undo)
            )
        };
        let mut plan = Vec::new();
        for undo in &attacks {
            plan.push(line(undo));
            for actor in &undo.authors {
                let Some(operator) = monitor::health::operator(actor) else { continue };
                plan.push(format!(
                    "{0}: if {operator} has deleted on purpose, stop here, and type: clusterctl tenant incident {0} --close --by {1}",
                    undo.tenant,
                    actor.word()
                ));
            }
        }
        Ok(Some(Next::Step(Step { finding, plan, work: Work::Freeze(attacks) })))
    }

    /// A freeze alone leaves the intruder his reads.
    async fn is_stopped(&self, undo: &Restore) -> Result<bool, Error> {
        let keys = self.suspected_keys(undo).await?;
        Ok(self.ledger(&undo.tenant).await?.frozen.is_some() && keys.iter().all(|key| key.suspended_ms > 0))
    }

    /// The access keys of the suspects that nobody has removed yet.
    async fn suspected_keys(&self, undo: &Restore) -> Result<Vec<wire::AccessKey>, Error> {
        let mut keys = self.site.admin().access_keys(Some(&undo.tenant.parse()?)).await?;
        keys.retain(|key| undo.authors.iter().any(|actor| actor.access_key == key.id));
        Ok(keys)
    }

    pub(crate) async fn stop_attacks(&self, attacks: &[Restore]) -> Result<(), Error> {
        let admin = self.site.admin();
        for undo in attacks {
            for actor in undo.authors.iter().filter(|actor| !actor.access_key.is_empty()) {
                let suspend = wire::SetAccessKey {
                    id: actor.access_key.clone(),
                    is_suspended: Some(true),
                    ..Default::default()
                };
                match admin.set_access_key(suspend).await {
                    // The key is removed already.
                    Err(client::Error::Refused(_)) => {}
                    suspended => suspended?,
                }
            }
            admin.freeze(Some(&undo.tenant.parse()?)).await?;
        }
        Ok(())
    }

    pub(crate) async fn look_for_damage(&mut self, progress: Progress<'_>) -> Result<Option<Next>, Error> {
        let mut attacks = self.own_attacks().await?;
        // The vault has left the changes of these attacks out, and their access keys are suspended.
        for undo in self.attacks.values() {
            let is_known = attacks.iter().any(|own| own.tenant == undo.tenant);
            let has_certificate = undo.authors.iter().any(|actor| actor.access_key.is_empty());
            if !is_known && has_certificate {
                let text = format!("revoke the certificates and the members among {}", authors(undo));
                self.account.of(&undo.tenant).doubt(text);
            }
        }
        if attacks.is_empty() {
            return Ok(None);
        }
        let mut plan = Vec::new();
        for undo in &mut attacks {
            progress(&format!("planning the restore of tenant {}", undo.tenant));
            // A newer version may be the only one of its key that is left.
            let is_purged = undo.as_of_ms < self.ledger(&undo.tenant).await?.complete_from_ms;
            undo.removes_newer &= !is_purged;
            let counts = self.plan_undo(undo).await?.counts;
            plan.push(format!(
                "{}: undo the changes by {} since {}: {} return, and {} get a grace period",
                undo.tenant,
                authors(undo),
                time(undo.as_of_ms),
                count(counts.objects, "object"),
                count(counts.removed_versions, "version"),
            ));
            if is_purged && self.vault.is_some() {
                plan.push(format!(
                    "{}: the versions that are purged here return from the vault, with their locks",
                    undo.tenant
                ));
            }
            plan.push(format!("{}: for the whole plan, add --dry-run to: {}", undo.tenant, undo.command()));
        }
        let finding =
            format!("the suspects of an alarm have changed {}", count(attacks.len() as u64, "tenant"));
        Ok(Some(Next::Step(Step { finding, plan, work: Work::Undo(attacks) })))
    }

    pub(crate) async fn undo_attacks(
        &mut self,
        attacks: &[Restore],
        progress: Progress<'_>,
    ) -> Result<(), Error> {
        self.stop_attacks(attacks).await?;
        for undo in attacks {
            progress(&format!("restoring tenant {}", undo.tenant));
            self.undo(undo.clone()).await?;
            for key in self.suspected_keys(undo).await? {
                self.account.advise(format!(
                    "give its program a new key, and remove the stolen one: clusterctl s3 key rm {}",
                    key.id
                ));
            }
            if self.vault.is_some() {
                self.account.advise(format!(
                    "if the vault has an alarm, too, end it there once the owner has checked the data: clusterctl vault accept {}",
                    undo.tenant
                ));
            }
            let ledger = self.ledger(&undo.tenant).await?;
            if undo.as_of_ms < ledger.complete_from_ms && !self.undo_from_vault(&ledger).await? {
                let account = self.account.of(&undo.tenant);
                account.outcome.purged = Some(0);
                account.doubt(format!(
                    "the versions that were deleted until {} are purged, and no vault gave them",
                    time(ledger.complete_from_ms)
                ));
            }
        }
        Ok(())
    }

    async fn undo(&mut self, mut undo: Restore) -> Result<(), Error> {
        let admin = self.site.admin();
        let command = undo.command();
        let plan = self.plan_undo(&undo).await?;
        undo.unlocks &= plan.counts.unlocked > 0;
        match admin.check_change(Change::Restore(undo.clone())).await {
            Err(error) if error.code() == Some(ErrorCode::ApprovalNeeded) => {
                undo.unlocks = false;
                self.account
                    .of(&undo.tenant)
                    .doubt(format!("two operators have to undo the intruder's locks: {command}"));
            }
            checked => checked?,
        }
        let id = admin.begin_restore(&undo, &plan.counts).await?.id;
        let task = loop {
            match admin.tasks().await?.tasks.into_iter().find(|task| task.id == id) {
                Some(task) if task.is_active() => self.site.env().clock().sleep(LOOK).await,
                ended => break ended.unwrap_or_default(),
            }
        };
        if task.state() != TaskState::Done {
            return Err(InvalidInput::new(format!(
                "the restore has not ended well: see `clusterctl task show {id}`"
            ))
            .into());
        }
        let counts = task.restored.and_then(|progress| progress.counts).unwrap_or_default();
        let account = self.account.of(&undo.tenant);
        account.undone += counts.objects;
        if !plan.files.is_empty() {
            let files = count(plan.files.len() as u64, "file");
            account.doubt(format!(
                "somebody has to look at {files}, which this command names: {command} --dry-run"
            ));
        }
        Ok(())
    }

    /// Takes the versions that are purged here from the vault. Returns false if it cannot give them all.
    async fn undo_from_vault(&mut self, ledger: &wire::Ledger) -> Result<bool, Error> {
        // The vault cannot tell the intruder's work from that of a program with the same key.
        let Some((vault, undo)) =
            self.vault.clone().zip(ledger.advised_undo().filter(|undo| undo.removes_newer))
        else {
            return Ok(false);
        };
        let newest = VaultState::read(&vault, u64::MAX).await.map_err(Error::of_vault)?;
        let earlier = VaultState::read(&vault, undo.as_of_ms).await.map_err(Error::of_vault)?;
        let mut is_whole = true;
        for bucket in self.site.tenant(undo.tenant.parse()?).buckets().await? {
            let of = Collection::new(&undo.tenant, &bucket.name);
            is_whole &= earlier.points.contains_key(&of) || bucket.created_ms > undo.as_of_ms;
            let Some(point) = newest.points.get(&of) else { continue };
            let exact = self.exact(&vault, &of, point, Some(TenantTime::from(undo.clone())));
            let plan = exact.plan(&mut |_| {}).await?;
            self.return_bucket(&exact, &plan).await?;
            // The changes after the point are not in the vault, so their versions have to be here.
            is_whole &= point.of_source_ms() >= ledger.complete_from_ms;
        }
        Ok(is_whole)
    }

    async fn plan_undo(&self, undo: &Restore) -> Result<Plan, Error> {
        let mut plan = Plan::default();
        let mut position = None;
        loop {
            let page = self.site.admin().plan_restore(undo, position).await?;
            plan.files.extend(page.files.into_iter().map(|file| (file.bucket, file.key.to_vec())));
            position = page.progress;
            if page.is_done {
                plan.counts = position.and_then(|position| position.counts).unwrap_or_default();
                return Ok(plan);
            }
        }
    }

    async fn ledger(&self, tenant: &str) -> Result<wire::Ledger, Error> {
        Ok(self.site.admin().ledger(&tenant.parse()?).await?.ledger.unwrap_or_default())
    }
}

fn authors(undo: &Restore) -> String {
    Vec::from_iter(undo.authors.iter().map(ToString::to_string)).join(" and ")
}
