//! The main site is lost, and its vault takes over.

use std::time::Duration;

use env::{Clock, Env};
use monitor::text::count;
use proto::limits::ORPHANS_KEPT_MS;
use proto::wire::change_request::Change;
use proto::wire::{self, ChangeRequest, SitePhase, TenantTime};
use vault::VaultState;

use crate::attack::advised_undo;
use crate::guide::{ByHand, Error, Guide, Next, Progress, Step, Work, time};

/// The interval at which the guide looks at a take-over.
const LOOK: Duration = Duration::from_millis(300);

impl<E: Env> Guide<E> {
    pub(crate) async fn look_at_site(&mut self, progress: Progress<'_>) -> Result<Option<Next>, Error> {
        let level = self.site.level().await?;
        if level < proto::Level::EXACT_RECOVERIES {
            let text = "this command needs level 5: type `clusterctl upgrade finalize`, or use the single commands of \"Data is gone\"";
            return Err(proto::InvalidInput::new(text).into());
        }
        loop {
            let state = VaultState::read(&self.site, u64::MAX).await?;
            match state.row.phase() {
                SitePhase::Serving => return self.find_gap().await,
                SitePhase::Following => return self.plan_take_over(&state).await.map(Some),
                SitePhase::Converting | SitePhase::TakingOver => {
                    let walk = state.row.walk.unwrap_or_default();
                    progress(&format!(
                        "taking over: {} of {} versions",
                        walk.versions_done, walk.versions_total
                    ));
                    self.site.env().clock().sleep(LOOK).await;
                }
            }
        }
    }

    async fn plan_take_over(&self, state: &VaultState) -> Result<Next, Error> {
        let heard_ms = state.points.values().map(|point| point.time_ms).max().unwrap_or(0);
        if !self.options.is_source_lost {
            return Ok(Next::ByHand(ByHand::ConfirmLoss { heard_ms }));
        }
        let points = || state.points.iter().filter(|(name, _)| !name.is_audit());
        let as_of_ms = points().map(|(_, point)| point.completed_ms).max();
        let as_of_ms = as_of_ms.ok_or_else(|| proto::InvalidInput::new("the vault has no recovery point"))?;
        let versions = points().map(|(_, point)| point.summary().versions).sum();
        let mut plan = vec![
            format!("this site serves the newest points, with {}; later changes and open uploads are lost", count(versions, "version")),
            "the vault cannot stop the source, and only a failback returns the tenants to it".to_owned(),
            "`clusterctl vault take-over --dry-run` has the loss of each bucket, and the expiry rules that resume".to_owned(),
        ];
        let mut tenants = Vec::new();
        for (name, _) in points().filter(|(name, _)| !name.is_bucket()) {
            if let Some(undo) = advised_undo(&self.site, state, &name.tenant).await? {
                tenants.push(TenantTime::from(undo));
            }
        }
        plan.extend(
            tenants.iter().map(|tenant| format!("the source had an alarm, so this site serves {tenant}")),
        );
        let change = Change::take_over(wire::TakeOver { as_of_ms, ..Default::default() }, tenants);
        for waiting in self.site.admin().waiting_changes().await? {
            if ChangeRequest::parse(&waiting.request).is_ok_and(|(_, requested)| requested == change) {
                return Ok(Next::ByHand(ByHand::Approve(waiting.number)));
            }
        }
        let finding = format!("the main site is lost; the vault has last read it at {}", time(heard_ms));
        Ok(Next::Step(Step { finding, plan, work: Work::TakeOver(change.into()) }))
    }

    pub(crate) async fn take_over(&self, change: &Change) -> Result<(), Error> {
        // An earlier attempt may have lost only its answer.
        if VaultState::read(&self.site, 0).await?.row.phase() == SitePhase::Following {
            self.site.admin().request_change(change.clone()).await?;
        }
        Ok(())
    }

    /// Adds the losses of a take-over of the last days to the account.
    pub(crate) async fn account_for_take_over(&mut self) -> Result<(), Error> {
        let VaultState { row, time_ms, .. } = VaultState::read(&self.site, 0).await?;
        let Some(take_over) =
            row.take_over.filter(|_| time_ms < row.since_ms.saturating_add(ORPHANS_KEPT_MS))
        else {
            return Ok(());
        };
        let state = VaultState::read_by_tenant(&self.site, take_over.as_of_ms, &row.tenant_times).await?;
        let mut gaps = 0;
        for (name, head) in state.heads.iter().filter(|(name, _)| !name.is_audit()) {
            let Some(point) = state.points.get(name) else {
                // The take-over has closed the first copy as an unproven point.
                if name.is_bucket()
                    && head.since_ms <= take_over.as_of_ms
                    && row.tenant_times.iter().all(|it| it.tenant != name.tenant)
                {
                    let text = format!(
                        "bucket {} had no complete copy: `clusterctl vault points` lists what has arrived",
                        name.bucket
                    );
                    self.account.of(&name.tenant).lose(1, [text]);
                }
                continue;
            };
            if point.is_empty() {
                continue;
            }
            let account = self.account.of(&name.tenant);
            if !take_over.is_final {
                account.lacks_changes_after(point.of_source_ms());
            }
            if point.missing > 0 {
                gaps += point.missing;
                let text = format!(
                    "the source could not read {} of bucket {}",
                    count(point.missing, "version"),
                    name.bucket
                );
                account.lose(point.missing, [text]);
            }
            if !name.is_bucket() {
                let undo = advised_undo(&self.site, &state, &name.tenant).await?;
                let is_left_out = row.tenant_times.iter().any(|it| it.tenant == name.tenant);
                self.account_for_alarm(
                    &state,
                    &name.tenant,
                    undo.as_ref().filter(|_| is_left_out),
                    is_left_out,
                );
            }
        }
        let skipped = row.walk.unwrap_or_default().versions_skipped.saturating_sub(gaps);
        if skipped > 0 {
            let text = format!(
                "the take-over has left out {}, which stay in their points",
                count(skipped, "version")
            );
            self.account.site.lose(skipped, [text]);
        }
        self.account.advise("unless that is done: stop the puller, start the gateways with the source's sealing key, change DNS, and issue new certificates to services");
        Ok(())
    }
}
