//! The cluster keeps the rules of its manual, as the [model](crate::model) states them.
//!
//! The model judges the committed log of each run, entry by entry. `guests` add random commands to that log during the faults.
//! `journey` continues copies of the metadata with many more commands, and over months of cluster time.

mod guests;
mod journey;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use env::{KvRead, Order};
use meta::raft::{encoding, inspect};
use meta::state::db::tables;
use placement::AdminState;
use proto::prost::Message;
use proto::wire;
use proto::wire::command::Action;
use proto::wire::entry::Payload;
use proto::wire::portal_request::Call as PortalCall;

use super::raft::is_log_of_state;
use super::receipts::Receipts;
use crate::model::{Checked, Replica, ensure, rights, same};
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Rows};
use crate::world::process::lock;
use crate::world::verdict::Kind;

pub(crate) use guests::Guests;
pub use journey::{RandomLog, random_logs};
pub(crate) use journey::{journey, journeys};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "rules";
/// The interval at which the model reads the log. Servers purge it after 20 entries at the earliest.
const LOOK: Duration = Duration::from_millis(250);
/// One of this many looks compares all rows of the servers with those of the replica.
const COMPARISONS: u64 = 16;

/// Follows the committed log.
#[derive(Default)]
struct Follower {
    replica: Option<Replica>,
    /// For some command ids, the certificate and the access key that the log has to name.
    senders: BTreeMap<Bytes, (wire::Holder, &'static str)>,
    receipts: Receipts,
    is_over: bool,
}

/// Follows the log until the audit ends, and lets the guests work until the faults end.
pub(crate) fn start(cluster: &Arc<Cluster>) -> Arc<Guests> {
    let follower: Arc<Mutex<Follower>> = Arc::default();
    let (guests, cluster) = (Guests::start(cluster, follower.clone()), cluster.clone());
    cluster.world.clone().spawn("rules", async move {
        for look in (0_u64..).take_while(|_| !lock(&follower).is_over) {
            let followed = lock(&follower).catch_up(&cluster, look.is_multiple_of(COMPARISONS));
            report(&cluster, followed);
            cluster.world.sleep(LOOK).await;
        }
    });
    guests
}

fn report(cluster: &Cluster, checked: Checked) {
    if let Err(error) = checked {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
}

impl Follower {
    fn catch_up(&mut self, cluster: &Cluster, compares: bool) -> Checked {
        let all = oracle::rows(cluster);
        let Some(latest) = all.first() else { return Ok(()) };
        let mut known = self.replica.take();
        if let Some(replica) = known.as_mut().filter(|replica| replica.index < latest.applied)
            && !self.replay(cluster, replica, latest)?
        {
            cluster.findings.excuse(Excuse::SkippedLog);
            known = None;
        }
        let replica = known.map_or_else(|| Replica::new(latest.kv.scratch(), latest.applied), Ok)?;
        let replica = self.replica.insert(replica);
        if compares {
            self.receipts.check(cluster);
            // The replica has never restarted, and never received a snapshot.
            for table in tables::ALL.into_iter().filter(|_| replica.index == latest.applied) {
                let rows =
                    |kv: &dyn KvRead| kv.scan(table, &tables::whole_table(), Order::Ascending, usize::MAX);
                let (id, index) = (latest.meta.id, latest.applied);
                ensure!(
                    rows(&latest.kv)? == rows(&replica.rows)?,
                    "the table {table} of meta-{id} does not follow from the log up to entry {index}"
                );
            }
        }
        Ok(())
    }

    /// Applies the entries that a server has applied. Returns false if the replica has to start again from that server's rows:
    /// its log is purged, or the voters have changed, which no command does.
    fn replay(&mut self, cluster: &Cluster, replica: &mut Replica, latest: &Rows) -> Checked<bool> {
        let log = latest.meta.process.host().kvs().forensic("raft");
        let Some(log) = log.filter(|log| is_log_of_state(log, latest)) else { return Ok(false) };
        let holder = |host: &simhost::Host| wire::Holder::new(host.identity(), &host.serial());
        replica.honest = cluster.clients().iter().map(|client| holder(client.host())).collect();
        for entry in
            inspect::entries(&log, replica.index + 1, usize::try_from(latest.applied - replica.index)?)?
        {
            match encoding::entry(&entry).payload {
                _ if entry.log_id.index != replica.index + 1 => return Ok(false),
                Some(Payload::Membership(_)) => return Ok(false),
                Some(Payload::Command(bytes)) => {
                    for (position, command) in wire::Command::decode(bytes)?.into_commands().enumerate() {
                        self.apply(cluster, replica, position, &command)?;
                    }
                }
                _ => replica.index += 1,
            }
            if replica.state.is_protected() && replica.state.protection.voters.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn apply(
        &mut self,
        cluster: &Cluster,
        replica: &mut Replica,
        position: usize,
        command: &wire::Command,
    ) -> Checked {
        let (action, level) =
            (command.action.as_ref().ok_or("a command has no action")?, replica.state.level);
        ensure!(
            rights::level_of(action) <= level && (position == 0 || level >= 3),
            "older servers would stop at this entry of level {level}: {command:?}"
        );
        if let Some((holder, key)) = rights::id_of(action).and_then(|id| self.senders.get(id)) {
            same(
                "the sender in the log",
                (command.caller.as_ref(), command.access_key.as_str()),
                (Some(holder), *key),
            )?;
        }
        // The checkers of the loads judge the versions that an import adds, and the incident that a member handles.
        replica.has_model = match action {
            Action::PortalAct(act) => !matches!(
                act.request.as_ref().and_then(|request| request.call.as_ref()),
                Some(PortalCall::Freeze(_) | PortalCall::StartRestore(_))
            ),
            Action::ContinueRestore(step) => replica
                .machine
                .task_rows()
                .get(proto::TaskId(step.task))
                .is_none_or(|task| task.member.is_none()),
            action => !matches!(action, Action::ImportVersions(_) | Action::ReturnVersions(_)),
        };
        let outcome = replica.apply_within(position, command)?;
        cluster.world.probe("the model judged an entry of the log");
        replica.excuse.take().into_iter().for_each(|excuse| cluster.findings.excuse(excuse));
        self.receipts.note(cluster, replica.machine.map(), action, &outcome);
        if replica.state.level > level { check_upgrade(cluster, replica) } else { Ok(()) }
    }
}

/// A finalized upgrade has heard every daemon. An operator may have gone back to older software since.
fn check_upgrade(cluster: &Cluster, replica: &Replica) -> Checked {
    let (map, level) = (replica.machine.map(), replica.machine.level());
    let (mut nodes, mut metas) = (cluster.nodes(), cluster.metas());
    nodes.retain(|node| map.disks_of(node.id).any(|disk| disk.duty != AdminState::Retired));
    // The state knows its voters only from level 2 on.
    metas.retain(|meta| replica.state.protection.voters.contains(&meta.id.0) || !changes_voters(cluster));
    for process in nodes.iter().map(|node| &node.process).chain(metas.iter().map(|meta| &meta.process)) {
        let daemon = process.host().identity();
        ensure!(
            process.newest_started() >= level,
            "level {level} was finalized, which {daemon} has never known"
        );
    }
    Ok(())
}

/// Whether operators replace metadata servers in this run.
fn changes_voters(cluster: &Cluster) -> bool {
    cluster.plan.has(FaultClass::MetaLost) || cluster.plan.has(FaultClass::SwapMeta)
}

/// The command that a call asks for.
fn action_of(call: &wire::request::Call) -> Checked<Action> {
    Ok(Action::from_call(call.clone()).ok_or("the call is no command")?.0)
}
