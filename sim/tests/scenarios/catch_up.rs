//! A server catches up although its transfer breaks off again and again, and the log moves on much faster than it is kept.

use std::sync::Arc;
use std::time::Duration;

use sim::world::cluster::{Cluster, MetaHost};
use sim::world::oracle;
use sim::world::plan::Plan;
use simhost::Death;

use crate::calls::Calls;
use crate::small::*;
use crate::{leader_and_followers, scenario};

/// 6 MB of objects, which take 3 s.
const OBJECTS: u32 = 1_500;
const BYTES_PER_S: u64 = 2_000_000;
/// No attempt lasts longer.
const BREAK_EVERY: Duration = Duration::from_millis(1_500);

fn plan_of_three() -> Plan {
    let mut plan = plan(3);
    (plan.metas, plan.tunables.snapshot_every) = (3, 20);
    plan
}

fn applied(cluster: &Cluster, meta: &MetaHost) -> u64 {
    oracle::rows(cluster).iter().find(|rows| rows.meta.id == meta.id).map_or(0, |rows| rows.applied)
}

/// Clients put 30 objects between two breaks, until the server has a snapshot. It must then get the later entries from the log.
/// Returns the number of calls with pieces of files before the first installation.
async fn catch_up(
    cluster: &Arc<Cluster>,
    server: &MetaHost,
    leader: &MetaHost,
    break_off: impl Fn(),
) -> usize {
    let (world, calls) = (&cluster.world, Calls::watch(&cluster.world));
    world.network().set_bandwidth(server.process.host().id(), BYTES_PER_S);
    let mut breaks = 0;
    loop {
        let next = world.now() + BREAK_EVERY;
        put_inline(cluster, 0..30, 10).await;
        world.sleep_until(next).await;
        if applied(cluster, server) > OBJECTS.into() {
            break;
        }
        break_off();
        breaks += 1;
    }
    assert!(breaks >= 2, "{breaks} breaks");
    // The answer to the installation may have been lost, so that the snapshot comes once more.
    world.sleep(20 * SECOND).await;
    let offers = calls.times("raft-offer", leader.process.host().id()).len();
    put_inline(cluster, 0..100, 10).await;
    let newest = applied(cluster, leader);
    until(cluster, || applied(cluster, server) >= newest).await;
    assert_eq!(calls.times("raft-offer", leader.process.host().id()).len(), offers);
    let stores = server.process.host().kvs().stores();
    assert!(stores.iter().all(|name| !name.starts_with("incoming-")), "{stores:?}");
    let snapshots = leader.process.host().kvs().stores();
    assert!(
        snapshots.iter().all(|name| !name.starts_with("outgoing-")),
        "the log is still kept: {snapshots:?}"
    );
    // A power failure during the installation makes the transfer begin again.
    let [pieces, installations] =
        ["raft-file", "raft-snapshot"].map(|name| calls.times(name, leader.process.host().id()));
    pieces.iter().filter(|sent| **sent <= installations[0]).count()
}

/// A new server receives files, and keeps them when it loses its power.
#[test]
fn a_new_server_receives_files() {
    scenario(plan_of_three(), async |cluster, world| {
        put_inline(cluster, 100..100 + OBJECTS, 4_000).await;
        let (leader, new, admin) =
            (leader_and_followers(cluster).0, cluster.add_meta(), cluster.admin().await.unwrap());
        let (id, address) = (new.id, new.address());
        world.spawn("add", async move { while admin.add_member(id, address.clone()).await.is_err() {} });
        let pieces =
            catch_up(cluster, &new, &leader, || new.process.kill(Death::Power, Duration::ZERO)).await;
        assert!((40..120).contains(&pieces), "{pieces} pieces for about 60 files");
    });
}

/// A voter that returns receives rows, since it checks them.
#[test]
fn a_voter_receives_rows() {
    scenario(plan_of_three(), async |cluster, world| {
        let (leader, followers) = leader_and_followers(cluster);
        put_inline(cluster, 0..1, 10).await;
        let away = &followers[0];
        away.process.want(false);
        away.process.kill(Death::Power, Duration::ZERO);
        put_inline(cluster, 100..100 + OBJECTS, 4_000).await;
        away.process.want(true);
        let hosts = [&leader, away].map(|meta| meta.process.host().id());
        assert_eq!(
            catch_up(cluster, away, &leader, || world.network().break_connections(hosts[0], hosts[1])).await,
            0
        );
    });
}

/// A call that is repeated while its first attempt changes the membership succeeds, and so does that attempt.
#[test]
fn a_server_is_added_twice_at_once() {
    scenario(plan_of_three(), async |cluster, _| {
        let (new, admin) = (cluster.add_meta(), cluster.admin().await.unwrap());
        let add = || admin.add_member(new.id, new.address());
        futures_util::try_join!(add(), add(), add()).unwrap();
        let members = admin.status().await.unwrap().members;
        assert_eq!(members.iter().flat_map(|status| &status.member).filter(|member| member.voter).count(), 4);
    });
}
