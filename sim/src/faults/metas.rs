//! Changes and losses of metadata servers.
//!
//! A metadata server never restarts with an empty log under its old id, because a voter that has forgotten its vote
//! could vote twice. A server that has lost its disk never starts again, and is replaced by a server with a new id.
//! Only one membership change is in progress at a time. So at most one voter's store is lost at once, and only while
//! there are at least three voters. The remaining majority keeps all committed entries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::{MetaId, wire};
use simhost::Death;

use super::operators::{insist, operate};
use super::victims;
use crate::faults::active;
use crate::faults::fault::{Fault, Outcome};
use crate::world::cluster::{Cluster, MISBEHAVING_BUCKET, MetaHost, POISON, TENANT};
use crate::world::process::lock;
use crate::world::verdict::{Kind, REFUSALS};

/// One voter may lose its store if there are at least this many.
const VOTERS_MIN: usize = 3;

/// The order in which a server is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// First the new server is added, then the old one is removed.
    AddFirst,
    /// First the old server is removed, then the new one is added.
    RemoveFirst,
}

/// The disk of a metadata server is lost permanently, and the server with it.
pub(super) fn lost(fault: &Fault<'_>) -> Outcome {
    let meta = match choose(fault) {
        Ok(meta) => meta,
        Err(outcome) => return outcome,
    };
    if let Err(reason) = may_lose_store(voters(fault.cluster).len()) {
        return Outcome::Refused(reason);
    }
    let outcome = fault.hits(Some(meta.process.host()), || "its disk is gone for good".to_owned());
    give_away(fault.cluster, &meta);
    replace(fault.cluster, &meta, Change::RemoveFirst);
    outcome
}

/// A follower is away for so long that it may need a snapshot. From now on, transfers of snapshots often break, and sometimes
/// their sender dies, so that another snapshot follows.
pub(super) fn break_snapshots(fault: &Fault<'_>) -> Outcome {
    let leader = fault.cluster.leader().map(|leader| leader.id);
    let mut followers = victims::metas(fault.cluster);
    followers.retain(|meta| Some(meta.id) != leader);
    let Some((follower, traffic)) = fault.pick(&followers).zip(fault.cluster.traffic()) else {
        return Outcome::Nobody;
    };
    let rest = Duration::from_millis(fault.draws.between(2_000, 9_000));
    let outcome = fault.hits(Some(follower.process.host()), || format!("killed, for {rest:?}"));
    lock(&traffic.state).snapshot_breaks = Some(fault.draws.clone());
    follower.process.kill(Death::Process, rest);
    let cluster = fault.cluster.clone();
    let breaks = fault.draws.below(4);
    fault.cluster.world.spawn("snapshot's sender", async move {
        for _ in 0..=breaks {
            cluster.faults.snapshot_has_broken.notified().await;
        }
        cluster.leader().inspect(|leader| leader.process.kill(Death::Process, Duration::ZERO));
    });
    outcome
}

/// An operator puts a key whose command panics on all servers. The put has to fail, and the servers have to go on.
pub(super) fn poison(fault: &Fault<'_>) -> Outcome {
    let outcome = fault.hits(None, || "a command panics".to_owned());
    let cluster = fault.cluster.clone();
    fault.cluster.world.spawn("poison", async move {
        let Ok(operator) = cluster.operator().await else { return };
        let put = wire::CommitObject {
            tenant: TENANT.to_owned(),
            bucket: MISBEHAVING_BUCKET.to_owned(),
            key: POISON.into(),
            command_id: operator.command_id(),
            ..Default::default()
        };
        if let Ok(reply) = operator.ask(put).await {
            let text = format!("a command that panics was answered with {reply:?}");
            cluster.findings.report(&cluster.world, Kind::Correctness, REFUSALS, text);
        }
    });
    outcome
}

/// Refuses if there are too few voters to lose the store of one.
fn may_lose_store(voters: usize) -> Result<(), String> {
    if voters >= VOTERS_MIN { Ok(()) } else { Err(format!("of {voters} voters no store may be lost")) }
}

/// The present voters, according to the changes that operators have made.
pub(crate) fn voters(cluster: &Cluster) -> BTreeSet<MetaId> {
    let mut membership = lock(&cluster.faults.membership);
    if membership.voters.is_empty() {
        // The membership has never changed, so these are the initial members.
        membership.founders = cluster.metas().iter().map(|meta| meta.id).collect();
        membership.voters = membership.founders.clone();
    }
    membership.voters.clone()
}

/// Chooses a voter that may be replaced now.
pub(super) fn choose(fault: &Fault<'_>) -> Result<Arc<MetaHost>, Outcome> {
    let voters = voters(fault.cluster);
    let membership = lock(&fault.cluster.faults.membership);
    if membership.busy {
        return Err(Outcome::Refused("another change of the members goes on".to_owned()));
    }
    let mut metas = victims::metas(fault.cluster);
    // The initial servers stay, because nodes and clients use their addresses after a restart.
    let stays = |meta: &Arc<MetaHost>| {
        voters.iter().any(|other| *other != meta.id && membership.founders.contains(other))
    };
    metas
        .retain(|meta| voters.contains(&meta.id) && (stays(meta) || !membership.founders.contains(&meta.id)));
    fault.pick(&metas).ok_or_else(|| Outcome::Refused("the last founder stays".to_owned()))
}

/// An operator replaces a server, step by step, and repeats each step until it succeeds.
pub(super) fn replace(cluster: &Arc<Cluster>, old: &Arc<MetaHost>, change: Change) {
    lock(&cluster.faults.membership).busy = true;
    let (shared, old) = (cluster.clone(), old.clone());
    operate(cluster, async move {
        let cluster = shared;
        cluster.world.sleep(Duration::from_millis(500)).await;
        if change == Change::AddFirst {
            add(&cluster).await;
        }
        remove(&cluster, &old).await;
        if change == Change::RemoveFirst {
            add(&cluster).await;
        }
        lock(&cluster.faults.membership).busy = false;
        cluster.world.probe("a metadata server was replaced");
    });
}

async fn add(cluster: &Arc<Cluster>) {
    let new = cluster.add_meta();
    active::apply_normal_delays(cluster);
    let (id, address) = (new.id, new.address());
    insist(cluster, &format!("adds meta-{id}"), |admin| {
        let address = address.clone();
        async move { admin.add_member(id, address).await }
    })
    .await;
    lock(&cluster.faults.membership).voters.insert(id);
}

async fn remove(cluster: &Arc<Cluster>, old: &MetaHost) {
    let id = old.id;
    insist(cluster, &format!("removes meta-{id}"), |admin| async move { admin.remove_member(id).await })
        .await;
    lock(&cluster.faults.membership).voters.remove(&id);
    give_away(cluster, old);
}

/// Removes a machine permanently, with all its data.
fn give_away(cluster: &Cluster, meta: &MetaHost) {
    cluster.note_meta_lost();
    meta.process.want(false);
    meta.process.host().kill(Death::Power);
    meta.process.host().kvs().wipe();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of three voters may lose its store. With fewer voters, none may, because the rest would not be a majority.
    #[test]
    fn a_majority_keeps_its_stores() {
        for voters in 0..8_usize {
            let majority_left = voters.saturating_sub(1) > voters / 2;
            assert_eq!(may_lose_store(voters).is_ok(), majority_left, "{voters} voters");
        }
    }
}
