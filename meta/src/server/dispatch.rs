//! Passes each call to the code that answers it. A call without an arm here, or a row in the table of commands, does not compile.

use std::sync::Arc;

use env::DaemonEnv;
use env::rpc::Incoming;
use proto::limits::UNWITNESSED_MS_MAX;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, wire};
use state::features::keys::census;
use state::features::{get, portal, undelete};
use state::guards::{audit, drops, purge};
use state::tenants::{self, access_keys};
use state::versions::uploads;

use super::changes::Sender;
use super::service::{ServerState, failed};
use crate::leader::recode;

impl<E: DaemonEnv> ServerState<E> {
    pub(super) async fn answer(
        self: &Arc<Self>,
        incoming: Incoming<E>,
        sender: &Sender,
    ) -> Result<Reply, Failure> {
        let Incoming { peer, peer_cluster, peer_software, call, mut payload, timeout, .. } = incoming;
        self.admit(&call, sender).await?;
        match call {
            // Commands for which the leader does more than propose them.
            Call::RegisterNode(register) => self.register(register, sender).await,
            Call::SignChange(sign) => self.sign_change(sign, sender).await,
            Call::BeginTask(begin) => self.begin_task(begin, sender).await.map(Reply::BeginTask),
            Call::AddMember(add) => self.add_member(add, sender).await.map(Reply::AddMember),
            Call::RemoveMember(remove) => self.remove_member(remove, sender).await.map(Reply::RemoveMember),
            Call::ReportWork(_) => self.command(call, sender).await.inspect(|_| self.work_done.notify_one()),
            Call::SetProfile(ref set) => {
                self.check_room_for_domain(set).await?;
                self.command(call, sender).await
            }
            Call::StartMaintenance(ref start) => {
                let _alone = self.starting_maintenance.lock().await;
                self.check_maintenance(start).await?;
                self.command(call, sender).await
            }
            Call::NoteVault(note) => self.note_vault(note, sender).await,
            Call::NoteTraffic(note) => self.note_traffic(note, sender).await,
            Call::NoteKeyUse(ref note) => {
                self.note_uncounted(note, &peer_software);
                self.command(call, sender).await
            }
            proto::any_command!() => self.command(call, sender).await,

            Call::OpenPut(open) => self.open_put(&open).await.map(Reply::OpenPut),
            Call::GetObject(_) | Call::GetObjects(_) | Call::ListObjects(_) | Call::ListVersions(_) => {
                self.read_as_leader(&call, sender).await
            }
            Call::ListUploads(list) => self
                .scan_in_turn(sender, |state, kv| uploads::list_uploads(state, kv, &list))
                .await
                .map(Reply::ListUploads),
            Call::ListParts(list) => self.list_parts(&list, sender).await.map(Reply::ListParts),
            Call::ListBuckets(list) => self.list_buckets(&list, sender).await.map(Reply::ListBuckets),
            Call::GetPublicBucket(get) => self
                .scan(|state, kv| tenants::public::get_public_bucket(state, kv, &get))
                .await
                .map(Reply::GetPublicBucket),
            Call::GetCorsRules(get) => self
                .scan(|state, kv| tenants::list::get_cors_rules(state, kv, &get))
                .await
                .map(Reply::GetCorsRules),
            Call::ListTenants(_) => self.list_tenants().await.map(Reply::ListTenants),
            Call::GetAccessKey(get) => {
                self.read_linearized(|state| access_keys::get(state, &get)).await.map(Reply::GetAccessKey)
            }
            Call::ListAccessKeys(list) => {
                self.read_linearized(|state| access_keys::list(state, &list)).await.map(Reply::ListAccessKeys)
            }

            Call::GetTenantKeys(get) => self
                .read_linearized(|state| state::features::keys::queries::get(state, &get))
                .await
                .map(Reply::GetTenantKeys),
            Call::ListTenantKeys(list) => self.list_tenant_keys(&list.after).await.map(Reply::ListTenantKeys),
            Call::ListSecrets(list) => self
                .read_linearized(|state| {
                    state::features::keys::queries::list_secrets(state, &list.after, self.options.page_bytes)
                })
                .await
                .map(Reply::ListSecrets),
            Call::ReportSealingKeys(report) => {
                self.report_sealing_keys(report, &peer).await.map(Reply::ReportSealingKeys)
            }
            Call::FetchKeys(fetch) => self.fetch_keys(fetch).await.map(Reply::FetchKeys),
            Call::RelayKeys(relay) => self.relay_keys(relay).await.map(Reply::RelayKeys),
            Call::CountEncrypted(count) => {
                self.search(|state, kv| census::count(state, kv, &count)).await.map(Reply::CountEncrypted)
            }

            Call::ReadPortal(read) => Box::pin(self.read_portal(&read)).await.map(Reply::ReadPortal),
            Call::ListRosters(list) => {
                self.scan(|state, kv| portal::list_rosters(state, kv, &list)).await.map(Reply::ListRosters)
            }

            Call::ReportLoad(report) => self.note_load(&peer, report).map(Reply::ReportLoad),
            Call::Heartbeat(beat) => self.heartbeat(beat, peer_software).map(Reply::Heartbeat),
            Call::TakeWork(take) => self.assign_work(&take).await.map(Reply::TakeWork),
            Call::GetMap(get) => self.get_map(&get).await.map(Reply::GetMap),
            Call::GetNodeMap(get) => self.get_node_map(&get).await.map(Reply::GetNodeMap),
            Call::GetPlacement(get) => {
                self.read_linearized(|state| get::get_placement(state, &get)).await.map(Reply::GetPlacement)
            }
            Call::ListGroupExtents(list) => {
                self.reach(list.not_before_ms).await?;
                self.scan(|state, kv| get::list_group_extents(state, kv, &list))
                    .await
                    .map(Reply::ListGroupExtents)
            }

            Call::ListChanges(_) => self.list_changes().await.map(Reply::ListChanges),
            Call::CheckChange(check) => self.check_change(check).await.map(Reply::CheckChange),
            Call::ListAudit(list) => {
                self.scan(|state, kv| audit::list_audit(state, kv, &list)).await.map(Reply::ListAudit)
            }
            Call::FindDeleted(find) => self
                .search(|state, kv| undelete::find_deleted(state, kv, &find))
                .await
                .map(Reply::FindDeleted),
            Call::ListHistory(list) => self.list_history(&list).await.map(Reply::ListHistory),
            Call::GetTraffic(get) => self
                .scan(|state, kv| tenants::traffic::get(state, kv, &get, self.raft.wall()))
                .await
                .map(Reply::GetTraffic),
            Call::PlanPurge(plan) => {
                self.search(|state, kv| purge::plan_purge(state, kv, &plan)).await.map(Reply::PlanPurge)
            }
            Call::PlanRestore(plan) => self.plan_restore(plan).await.map(Reply::PlanRestore),
            Call::TraceVersions(trace) => self
                .search(|state, kv| state::features::trace::trace_versions(state, kv, &trace))
                .await
                .map(Reply::TraceVersions),
            // Each server answers these two from its own state and clock.
            Call::ConfirmDrops(confirm) => {
                let confirmed =
                    self.raft.replica().read(|state, kv| drops::confirm_drops(state, kv, &confirm));
                confirmed.map(Reply::ConfirmDrops).map_err(failed)
            }
            Call::Witness(_) => self.attest().map(Reply::Witness),

            Call::ListCollections(_)
            | Call::ListRows(_)
            | Call::ReadChanges(_)
            | Call::LocateRows(_)
            | Call::GetVault(_)
            | Call::ListPoints(_)
            | Call::FindMissing(_)
            | Call::PlanReturn(_)
            | Call::GetDecision(_)
            | Call::GetStaged(_) => self.read_sites(&call).await,

            Call::Bootstrap(bootstrap) => self.bootstrap(bootstrap).await.map(Reply::Bootstrap),
            Call::ClusterInfo(_) => Ok(Reply::ClusterInfo(self.cluster_info())),
            Call::GetStatus(get) => self.status(get).await.map(Reply::GetStatus),
            Call::ListTasks(_) => self.list_tasks().await.map(Reply::ListTasks),
            Call::CanStop(query) => self.can_stop(query).await.map(Reply::CanStop),
            Call::WhatIf(query) => self.what_if(&query).await.map(Reply::WhatIf),
            Call::TraceExtent(trace) => {
                self.scan(|state, kv| state.trace_extent(kv, &trace)).await.map(Reply::TraceExtent)
            }
            Call::PlanRecode(plan) => self
                .search(|state, kv| {
                    recode::plan(state, kv, &plan.order.unwrap_or_default(), &self.fills(state))
                })
                .await
                .map(|(plan, _)| Reply::PlanRecode(plan)),
            Call::PlanProfile(change) => self.plan_profile(&change).await.map(Reply::PlanProfile),
            Call::BeginBackup(begin) => self.begin_backup(begin).await.map(Reply::BeginBackup),
            Call::ReadBackup(read) => self.read_backup(&read).await.map(Reply::ReadBackup),
            Call::TransferLeader(to) => self.transfer_leader(to, timeout).await.map(Reply::TransferLeader),
            Call::GetUpgrade(_) => self.get_upgrade().await.map(Reply::GetUpgrade),
            Call::FinalizeUpgrade(_) => self.finalize_upgrade(sender).await.map(Reply::FinalizeUpgrade),

            Call::RaftVote(vote) => {
                self.raft.heard_address(&peer, &vote.address);
                self.raft.on_vote(vote).await.map(Reply::RaftVote)
            }
            Call::RaftAppend(append) => self.raft.on_append(append).await.map(Reply::RaftAppend),
            Call::RaftOffer(offer) => self.raft.on_offer(&offer).await.map(Reply::RaftOffer),
            Call::RaftFile(file) => self.raft.on_file(file).await.map(Reply::RaftFile),
            Call::RaftSnapshot(snapshot) => {
                self.raft.on_snapshot(snapshot, &mut payload).await.map(Reply::RaftSnapshot)
            }
            Call::RaftHandOver(over) => self.raft.on_hand_over(over).await.map(Reply::RaftHandOver),
            Call::RaftTry(request) => self.raft.on_try(request).await.map(Reply::RaftTry),
            Call::RaftReadIndex(_) => self.read_index().await.map(Reply::RaftReadIndex),
            Call::RaftJoin(_) => self.join(peer_cluster).await.map(Reply::RaftJoin),

            Call::WriteShard(_)
            | Call::ReadShard(_)
            | Call::ListShards(_)
            | Call::ListOrphans(_)
            | Call::NodeInfo(_)
            | Call::LocateBay(_)
            | Call::DoubtShard(_)
            | Call::RecodeExtents(_)
            | Call::WitnessDisks(_) => {
                Err(Failure::new(ErrorCode::InvalidRequest, "only storage nodes answer this call"))
            }
        }
    }

    /// Most calls need a bootstrapped cluster and a current cluster time. The calls that establish these cannot wait for them.
    async fn admit(&self, call: &Call, sender: &Sender) -> Result<(), Failure> {
        if let Some(vote) = vote_of(call) {
            self.invited()?;
            return self.raft.guard().check_sender(&sender.identity, vote);
        }
        match call {
            Call::Bootstrap(_) | Call::ClusterInfo(_) | Call::RaftJoin(_) => Ok(()),
            Call::Witness(_) | Call::Heartbeat(_) | Call::ReportLoad(_) => self.bootstrapped(),
            Call::ConfirmDrops(_) => self.raft.check_progress().and_then(|()| self.bootstrapped()),
            _ => {
                // The only voter serves what it can. Its status might wait for ever, so the error reports the stall.
                if self.raft.gives_way() || matches!(call, Call::GetStatus(_)) {
                    self.raft.check_progress()?;
                }
                self.bootstrapped()?;
                self.keep_time(UNWITNESSED_MS_MAX).await
            }
        }
    }
}

/// The vote in whose name a member of the Raft group calls; `None` for other calls.
fn vote_of(call: &Call) -> Option<Option<wire::Vote>> {
    match call {
        Call::RaftVote(wire::RaftVote { vote, .. })
        | Call::RaftAppend(wire::RaftAppend { vote, .. })
        | Call::RaftTry(wire::RaftTry { vote, .. })
        | Call::RaftOffer(wire::RaftOffer { vote, .. })
        | Call::RaftFile(wire::RaftFile { vote, .. })
        | Call::RaftSnapshot(wire::RaftSnapshot { vote, .. })
        | Call::RaftHandOver(wire::RaftHandOver { from_leader: vote, .. }) => Some(*vote),
        _ => None,
    }
}
