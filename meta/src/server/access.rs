//! The server's part in access control: revocations, grants, signed changes, and the report of calls to the audit log.

use std::time::Duration;

use env::rpc::Tally;
use env::{Clock, DaemonEnv};
use proto::grant::{GrantKey, Scope};
use proto::limits::{CERTIFICATE_WARNING_MS, DAY_MS};
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, ExtentId, Failure, InvalidInput, Role, Timestamp, wire};
use state::MetaState;
use state::features::keys;

use super::changes::Sender;
use super::operations::check_new_member;
use super::service::{ServerState, Service};

/// Time for the leader to record a report of calls.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Most certificates of clients in the status.
const CERTIFICATES_MAX: usize = 100;
/// An expired certificate stays this long in the status. Its holder may have left for good.
const EXPIRED_SHOWN_MS: u64 = 7 * DAY_MS;

/// Reports the calls that this server has counted, until the service stops. The leader calls itself, so that the report has
/// its certificate.
pub(super) async fn report_calls<E: DaemonEnv>(service: Service<E>) {
    while let Some(shared) = service.shared() {
        let leader = shared.leader().filter(|_| shared.read_local(|state| state.is_protected()));
        let caller = shared.caller.clone();
        drop(shared);
        if let Some(target) = leader {
            caller.local().tally().report(|note| caller.ask(&target, note, REPORT_TIMEOUT)).await;
        }
        caller.env().clock().sleep(Tally::REPORT_EVERY).await;
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// A number that changes with the answer to `ClusterInfo`.
    pub(super) fn info_version(&self) -> u64 {
        let sum = |state: &MetaState| {
            let count = state.revoked().len() + state.protection().former_members.len();
            state.protection().revoked_holders.values().fold(count as u64, |sum, ms| sum.wrapping_add(*ms))
        };
        self.raft.members_version().wrapping_add(sum(self.raft.replica().live().state()))
    }

    /// Adds the facts that are not in the state: the clocks, and the certificates that clients have shown.
    pub(super) fn add_observations(&self, status: wire::ProtectionStatus) -> wire::ProtectionStatus {
        let clock_ms = self.raft.median_wall().as_millis();
        let soon = clock_ms.saturating_sub(EXPIRED_SHOWN_MS)..clock_ms.saturating_add(CERTIFICATE_WARNING_MS);
        let ends = self.local.trust().certificate_ends().into_iter();
        let mut certificates: Vec<_> = ends
            .filter(|(_, end)| soon.contains(&end.as_millis()))
            .map(|(holder, end)| wire::CertificateEnd {
                identity: holder.to_string(),
                end_ms: end.as_millis(),
            })
            .collect();
        certificates.sort_by_key(|certificate| certificate.end_ms);
        certificates.truncate(CERTIFICATES_MAX);
        wire::ProtectionStatus { clock_ms, certificates, ..status }
    }

    /// Takes over the revocations and removed members of this server's state.
    pub(super) fn refresh_trust(&self) {
        self.local.trust().learn(&self.cluster_info());
    }

    /// Adds to a reply the grants for the shards that it names.
    pub(super) fn add_grants(&self, sender: &Sender, reply: &mut Reply, now: Timestamp) {
        let holder = &sender.identity;
        let key = || {
            let rules = self.raft.replica().live().state().grant_rules();
            let key = GrantKey::new(&rules.filter(|_| holder.role() == Role::Tenant)?.key);
            match &sender.confinement {
                Some(confinement) => Some(key.confined_to(confinement)),
                None => Some(key),
            }
        };
        let allow_reading = |reply: &mut wire::GetObjectReply| {
            if !reply.extents.is_empty()
                && let Some(key) = key()
            {
                let extents = reply.extents.iter().flat_map(|extent| ExtentId::from_wire(&extent.id));
                reply.grants = extents.map(|extent| key.issue(holder, Scope::Read(extent), now)).collect();
            }
        };
        match reply {
            Reply::OpenPut(reply) => {
                let granted = Timestamp::from_millis(reply.granted_ms);
                reply.grant =
                    key().map(|key| key.issue(holder, Scope::Write(granted), granted)).unwrap_or_default();
            }
            Reply::GetObject(reply) => allow_reading(reply),
            Reply::GetObjects(reply) => {
                reply.lookups.iter_mut().flat_map(|lookup| &mut lookup.found).for_each(allow_reading)
            }
            Reply::LocateRows(reply) => reply.objects.iter_mut().for_each(allow_reading),
            _ => {}
        }
    }

    pub(super) async fn sign_change(
        &self,
        sign: wire::SignChange,
        sender: &Sender,
    ) -> Result<Reply, Failure> {
        let (_, change) = wire::ChangeRequest::parse(&sign.request)?;
        if self.read_local(|state| state.level()) < change.level() {
            // Older servers cannot read the change, so it must not get into the log.
            self.read_linearized(|state| Ok(state.check_level_of(&change)?)).await?;
        }
        // Followers would refuse the rest of a change of voters that began without approval.
        let busy = |_| {
            Failure::new(
                ErrorCode::MembershipRefused,
                "the membership is being changed: wait until that is done",
            )
        };
        let _alone = (change == Change::NeedsTwoPersons(true))
            .then(|| self.changing_members.try_write())
            .transpose()
            .map_err(busy)?;
        self.raft.guard().verify(&Action::SignChange(sign.clone()).signatures())?;
        let reply = self.command(Call::SignChange(sign), sender).await?;
        self.refresh_trust();
        Ok(reply)
    }

    pub(super) async fn list_changes(&self) -> Result<wire::ListChangesReply, Failure> {
        let mut changes: Vec<_> =
            self.read_linearized(|state| Ok(state.waiting_changes().cloned().collect())).await?;
        changes.sort_by_key(|change| change.number);
        Ok(wire::ListChangesReply { changes })
    }

    pub(super) async fn check_change(
        &self,
        check: wire::CheckChange,
    ) -> Result<wire::CheckChangeReply, Failure> {
        let change = check.request.and_then(|request| request.change);
        let change =
            change.ok_or_else(|| InvalidInput::new("the request names no change that this version knows"))?;
        if let Change::AddMember(add) = &change {
            check_new_member(add)?;
        }
        self.read_linearized(|state| {
            keys::check_key_change(state, &change)?;
            Ok(state.check_change(&change, true)?)
        })
        .await
        .map(|()| wire::CheckChangeReply {})
    }
}
