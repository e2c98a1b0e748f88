//! The calls with which operators stop an attack on a tenant, examine it, and undo it. All need level 3.

use env::Env;
use proto::{TenantName, wire};

use crate::{Admin, Error};

/// A lying server must not keep the caller asking. These pages have room for 100,000 access keys of one tenant.
const TRAFFIC_PAGES_MAX: usize = 800;

impl<E: Env> Admin<E> {
    /// Freezes a tenant, or all tenants: their writes are refused, and none of their versions expires or is purged.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`, and `UpgradeNeeded` below level 3.
    pub async fn freeze(&self, tenant: Option<&TenantName>) -> Result<(), Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::Freeze { tenant, command_id }).await.map(drop)
    }

    /// Ends the freeze and the alarm of a frozen tenant, or of all frozen tenants. Their grace periods begin anew.
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze).
    pub async fn thaw(&self, tenant: Option<&TenantName>) -> Result<(), Error> {
        let tenant = tenant.map(ToString::to_string).unwrap_or_default();
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::Thaw { tenant, command_id }).await.map(drop)
    }

    /// Changes the limit or the alarm on a tenant's losses. This method sets `set.command_id`.
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze).
    pub async fn set_loss_rules(&self, set: wire::SetLossRules) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::SetLossRules { command_id, ..set }).await.map(drop)
    }

    /// Limits, suspends or resumes an access key. This method sets `set.command_id`.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchAccessKey`, and `UpgradeNeeded` below level 3.
    pub async fn set_access_key(&self, set: wire::SetAccessKey) -> Result<(), Error> {
        let command_id = self.session.command_id().to_wire();
        self.session.ask(wire::SetAccessKey { command_id, ..set }).await.map(drop)
    }

    /// Returns the ledger of a tenant, which may have been deleted.
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze).
    pub async fn ledger(&self, tenant: &TenantName) -> Result<wire::LedgerStatus, Error> {
        let list = wire::ListHistory { tenant: tenant.to_string(), since_ms: u64::MAX, ..Default::default() };
        self.session.ask(list).await?.status.ok_or_else(|| Error::odd_reply("list-history"))
    }

    /// Returns the traffic of a tenant by day, and that of each of its access keys and certificates, as one reply.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`, and `UpgradeNeeded` below level 5.
    pub async fn traffic(&self, tenant: &TenantName) -> Result<wire::GetTrafficReply, Error> {
        let page = |after| wire::GetTraffic { tenant: tenant.to_string(), after, only_days: false };
        let mut all = self.session.ask(page(0)).await?;
        for _ in 0..TRAFFIC_PAGES_MAX {
            if all.next == 0 {
                return Ok(all);
            }
            let further = self.session.ask(page(all.next)).await?;
            all.authors.extend(further.authors);
            all.next = further.next;
        }
        Err(Error::odd_reply("get-traffic"))
    }

    /// Returns all pages of a tenant's activity and events since a time, as one reply. The events are in the order of time.
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze).
    pub async fn history(&self, tenant: &TenantName, since_ms: u64) -> Result<wire::ListHistoryReply, Error> {
        let mut list = wire::ListHistory { tenant: tenant.to_string(), since_ms, ..Default::default() };
        let mut all = wire::ListHistoryReply::default();
        loop {
            let page = self.session.ask(list.clone()).await?;
            all.activity.extend(page.activity);
            all.events.extend(page.events);
            all.authors.extend(page.authors);
            if page.next.is_empty() {
                all.events.sort_by_key(|event| event.time_ms);
                return Ok(wire::ListHistoryReply { status: page.status, ..all });
            }
            if page.next == list.after {
                return Err(Error::odd_reply("list-history"));
            }
            list.after = page.next;
        }
    }

    /// Counts the versions that a tenant has deleted until a time, and returns all pages as one reply. The purge itself is a
    /// signed change: see [`request_change`](Self::request_change).
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze).
    pub async fn plan_purge(
        &self,
        tenant: &TenantName,
        until_ms: u64,
    ) -> Result<wire::PlanPurgeReply, Error> {
        let mut plan = wire::PlanPurge { tenant: tenant.to_string(), until_ms, ..Default::default() };
        let mut all = wire::PlanPurgeReply::default();
        loop {
            let page = self.session.ask(plan.clone()).await?;
            for (bucket, quantity) in page.buckets {
                all.buckets.entry(bucket).or_default().add(quantity);
            }
            all.first_ms = if all.first_ms == 0 { page.first_ms } else { all.first_ms };
            all.last_ms = all.last_ms.max(page.last_ms);
            if page.next.is_empty() {
                return Ok(all);
            }
            if page.next == plan.after {
                return Err(Error::odd_reply("plan-purge"));
            }
            plan.after = page.next;
        }
    }

    /// Returns a page of the plan of a restore. `progress` is that of the previous page. Its counts include all earlier pages.
    ///
    /// # Errors
    ///
    /// As [`begin_restore`](Self::begin_restore).
    pub async fn plan_restore(
        &self,
        restore: &wire::Restore,
        progress: Option<wire::RestoreProgress>,
    ) -> Result<wire::PlanRestoreReply, Error> {
        let page = self.session.ask(wire::PlanRestore { restore: Some(restore.clone()), progress }).await?;
        if page.authors != restore.authors {
            return Err(needs_authors());
        }
        Ok(page)
    }

    /// Begins a restore, or finds the running task with the same arguments. The counts of the plan become the task's totals.
    ///
    /// # Errors
    ///
    /// As [`freeze`](Self::freeze); `ApprovalNeeded` when two operators have to sign a restore that undoes locks.
    pub async fn begin_restore(
        &self,
        restore: &wire::Restore,
        plan: &wire::RestoreCounts,
    ) -> Result<wire::Task, Error> {
        if restore.is_by_author() {
            self.plan_restore(restore, None).await?;
        }
        let begin = wire::BeginRestore {
            restore: Some(restore.clone()),
            command_id: self.session.command_id().to_wire(),
            versions_total: plan.versions_read,
            bytes_total: plan.bytes,
        };
        self.session.ask(begin).await?.task.ok_or_else(|| Error::odd_reply("begin-restore"))
    }

    /// Returns a page of a tenant's versions with the changes that were made to them. `trace.after` is `next` of the previous page.
    ///
    /// # Errors
    ///
    /// See [`Admin`]; `NoSuchTenant`, and `UpgradeNeeded` below level 5.
    pub async fn trace_versions(
        &self,
        trace: &wire::TraceVersions,
    ) -> Result<wire::TraceVersionsReply, Error> {
        let page = self.session.ask(trace.clone()).await?;
        if page.next.is_some() && page.next == trace.after {
            return Err(Error::odd_reply("trace-versions"));
        }
        Ok(page)
    }
}

/// A server of an earlier release ignores the authors of a restore, and would undo the work of all.
fn needs_authors() -> Error {
    let text =
        "a restore by author needs level 5: upgrade every daemon, then type `clusterctl upgrade finalize`";
    Error::Refused(proto::Failure::new(proto::ErrorCode::UpgradeNeeded, text))
}
