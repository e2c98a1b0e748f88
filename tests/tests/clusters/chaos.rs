//! Processes are killed, frozen, wiped and damaged while clients read and write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use client::{Bucket, GetError, GetOptions, ObjectStat, PutOptions};
use launcher::Shape;
use os::Host;
use proto::wire::request::Call;
use proto::{ExtentId, MetaId, Role, wire};
use tests::peer::Peer;
use tests::{Content, ContentSource, Ledger, Load, TestCluster, get, get_with, key, put, shape, shards};

/// Longest time until all lost redundancy is restored, on a busy machine. Includes failure detection, repair and moves.
const HEALING: Duration = Duration::from_secs(120);
/// Longest time until a cluster serves requests after its processes were started.
const RECOVERY: Duration = Duration::from_secs(60);
/// Sizes for each storage class: inline, replicated, part of a stripe, more than a stripe.
const SIZES: [u64; 6] = [100, 5_000, 60_000, 300_000, 1_500_000, 5_000_000];

/// A whole rack dies. All objects can be read, and puts succeed with receipts that do not promise too much. The rack
/// returns, redundancy is restored, and then another rack may die.
#[tokio::test(flavor = "multi_thread")]
async fn a_rack_is_lost_and_then_another() {
    let cluster = TestCluster::start(shape()).await;
    let operator = cluster.operator().await;
    let bucket = cluster.bucket().await;
    let ledger = Ledger::default();
    ledger.fill(&bucket, SIZES.repeat(3), 4).await;
    cluster.settle().await;

    cluster.kill("rack-2");
    ledger.check(&bucket, "rack-2 just died").await;
    for (i, size) in SIZES.into_iter().enumerate() {
        let name = format!("during/{i}");
        let receipt = ledger.put(&bucket, &name, size).await;
        eprintln!("put with rack-2 dead, {size} bytes: {receipt}");
        let stat = bucket.stat(&key(&name)).await.expect("stat");
        let (disks, racks) = tolerable(&stat, &BTreeSet::from(["rack-2"]));
        assert!(
            receipt.tolerates.disks <= disks && receipt.tolerates.racks <= racks,
            "{receipt}, in truth {disks} disks, {racks} racks"
        );
    }
    ledger.check(&bucket, "rack-2 dead").await;

    cluster.start_again("rack-2");
    cluster.wait_whole(&operator, HEALING).await;
    for name in ledger.objects().keys() {
        let stat = bucket.stat(&key(name)).await.expect("stat");
        assert!(stat.is_inline || stat.tolerates.racks >= 1, "{name}: {}", stat.tolerates);
    }
    cluster.kill("rack-1");
    ledger.check(&bucket, "rack-2 back and whole, rack-1 dead").await;
    cluster.start_again("rack-1");
    cluster.wait_whole(&operator, HEALING).await;
    cluster.kill("rack-3");
    ledger.check(&bucket, "rack-1 back and whole, rack-3 dead").await;
}

/// The number of disks and racks that may still be lost, computed independently from the places of the shards and the
/// dead racks. For an inline object, the number of metadata servers that may be lost.
fn tolerable(stat: &ObjectStat, dead: &BTreeSet<&str>) -> (u32, u32) {
    let (mut disks, mut racks) = (u32::MAX, u32::MAX);
    for extent in &stat.extents {
        let placement = stat.placements.iter().find(|placement| placement.group == extent.group);
        let placement = placement.expect("a placement for each extent");
        let mut left_by_rack = BTreeMap::<&str, u32>::new();
        for (slot, place) in placement.places.iter().enumerate() {
            let holds = extent.missing & (1 << slot) == 0 && !dead.contains(place.rack.as_str());
            *left_by_rack.entry(&place.rack).or_default() += u32::from(holds);
        }
        let left: u32 = left_by_rack.values().sum();
        disks = disks.min(left.saturating_sub(placement.k));
        let mut by_rack: Vec<u32> = left_by_rack.into_values().filter(|left| *left > 0).collect();
        by_rack.sort_unstable_by(|a, b| b.cmp(a));
        let survives = |lost: &usize| left - by_rack[..*lost].iter().sum::<u32>() >= placement.k;
        let most = (1..=by_rack.len()).take_while(survives).count();
        racks = racks.min(u32::try_from(most).expect("few racks"));
    }
    if stat.is_inline { (1, 1) } else { (disks, racks) }
}

async fn writers(cluster: &TestCluster, count: usize, ledger: Ledger) -> Load {
    Load::writers(&cluster.buckets(count).await, ledger, &tests::SIZES, Duration::ZERO)
}

/// Each metadata server in turn, the leader first, is killed while clients write. Writes continue with the other two
/// servers, no acknowledged object is lost, and the killed server returns. The test prints the slowest put.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it is slow, and the simulator and the chaos test make the same faults"]
async fn metadata_servers_are_killed_in_turn() {
    let cluster = TestCluster::start(shape()).await;
    let operator = cluster.operator().await;
    let writers = writers(&cluster, 4, Ledger::default()).await;
    writers.go_on(20, "in good health").await;
    let leader = cluster.leader(&operator).await;
    let mut order = cluster.names("metas");
    order.sort_by_key(|name| *name != leader);
    for name in order {
        cluster.kill(&name);
        writers.go_on(30, &format!("{name} is dead")).await;
        cluster.start_again(&name);
        cluster.wait_for(&operator, RECOVERY, &format!("{name} follows again"), all_members_follow).await;
    }
    let ledger = writers.finish("a majority was always there").await;
    ledger.check(&cluster.bucket().await, "after each metadata server was killed").await;
}

/// Returns `None` if every member has answered recently and has almost all log entries.
fn all_members_follow(status: &wire::GetStatusReply) -> Option<String> {
    let lagging = |member: &&wire::MemberStatus| {
        let silent = member.answered_ms_ago.is_none_or(|ms| ms > 2_000);
        !member.is_leader && (silent || member.matched_index + 50 < status.applied_index)
    };
    let lagging: Vec<String> = status
        .members
        .iter()
        .filter(lagging)
        .map(|member| {
            let id = member.member.as_ref().map_or(0, |member| member.id);
            format!("meta-{id} at {} of {}", member.matched_index, status.applied_index)
        })
        .collect();
    (!lagging.is_empty()).then(|| lagging.join(", "))
}

/// A leader that is told to stop first transfers its leadership. It exits with success, and writes continue.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_hands_over() {
    let cluster = TestCluster::start(shape()).await;
    let operator = cluster.operator().await;
    let writers = writers(&cluster, 2, Ledger::default()).await;
    writers.go_on(10, "in good health").await;
    let leader = cluster.leader(&operator).await;
    let start = Instant::now();
    let status = cluster.stop(&leader).expect("it ran");
    eprintln!("{leader} stopped within {} ms", start.elapsed().as_millis());
    assert!(status.success(), "{leader} ended with {status}:\n{}", cluster.log_of(&leader));
    writers.go_on(20, "the leader stopped").await;
    assert_ne!(cluster.leader(&operator).await, leader);
    writers
        .finish("the leader stopped")
        .await
        .check(&cluster.bucket().await, "after the leader stopped")
        .await;
    for name in cluster.names("nodes") {
        let status = cluster.stop(&name).expect("it ran");
        assert!(status.success(), "{name} ended with {status}:\n{}", cluster.log_of(&name));
    }
}

/// All daemons are killed at random moments under a write load. After the restart, all acknowledged objects are
/// unchanged, and every other object exists completely or not at all.
#[tokio::test(flavor = "multi_thread")]
async fn everything_is_killed_repeatedly() {
    let cluster = TestCluster::start(shape()).await;
    let random = tests::draws();
    let mut ledger = Ledger::default();
    for round in 0..tests::cases("CADOLE_CLUSTER_KILLS", 5) {
        let writers = writers(&cluster, 4, ledger).await;
        tokio::time::sleep(Duration::from_millis(100 + random.below(1500))).await;
        cluster.kill("all");
        ledger = writers.abort().await;
        cluster.start_again("all");
        let operator = cluster.operator().await;
        let took = cluster.wait_for(&operator, RECOVERY, "all nodes are up again", nodes_not_up).await;
        let when = format!("round {round}: killed, back after {} ms", took.as_millis());
        ledger.check(&cluster.bucket().await, &when).await;
    }
    let operator = cluster.operator().await;
    cluster.wait_whole(&operator, HEALING).await;
    for name in cluster.names("all") {
        assert!(cluster.runs(&name), "{name} has ended:\n{}", cluster.log_of(&name));
    }
}

fn nodes_not_up(status: &wire::GetStatusReply) -> Option<String> {
    let up = i32::from(wire::Health::Up);
    let silent = status.nodes.iter().filter_map(|node| node.node.as_ref()).filter(|node| node.health != up);
    let silent: Vec<String> = silent.map(|node| format!("node {}", node.id)).collect();
    (!silent.is_empty()).then(|| silent.join(", "))
}

/// When any two of the six nodes freeze or die, every object can be read. When three do, a read of an object with fewer
/// than `k` remaining shards fails in time and never returns wrong bytes, and all other objects can be read.
#[tokio::test(flavor = "multi_thread")]
async fn any_two_nodes_are_gone_and_then_three() {
    // The long timeout prevents repair, because this test reads from the remaining shards.
    let cluster = TestCluster::start(Shape { down_after_ms: 300_000, ..shape() }).await;
    let operator = cluster.operator().await;
    let bucket = cluster.bucket().await;
    let ledger = Ledger::default();
    ledger.fill(&bucket, SIZES.repeat(2), 4).await;
    cluster.settle().await;
    let mut pairs: Vec<(u32, u32)> = (1..=6).flat_map(|a| (a + 1..=6).map(move |b| (a, b))).collect();
    let random = tests::draws();
    for _ in 0..tests::cases("CADOLE_NODE_PAIRS", 2) {
        let (a, b) = pairs.swap_remove(random.index(pairs.len()));
        let names = [format!("node-{a}"), format!("node-{b}")];
        let dies = (a + b) % 4 == 0;
        let start = Instant::now();
        names.iter().for_each(|name| if dies { cluster.kill(name) } else { cluster.pause(name) });
        let done = if dies { "dead" } else { "frozen" };
        ledger.check(&bucket, &format!("{} and {} {done}", names[0], names[1])).await;
        eprintln!("  all read within {} ms", start.elapsed().as_millis());
        names.iter().for_each(|name| if dies { cluster.start_again(name) } else { cluster.resume(name) });
        cluster.wait_for(&operator, RECOVERY, "both are back", nodes_not_up).await;
    }
    three_are_gone(&cluster, &bucket, &ledger).await;
    cluster.wait_for(&operator, RECOVERY, "all are back", nodes_not_up).await;
    ledger.check(&bucket, "all are back").await;
}

async fn three_are_gone(cluster: &TestCluster, bucket: &Bucket<Host>, ledger: &Ledger) {
    const LIMIT: Duration = Duration::from_secs(4);
    let gone = BTreeSet::from([1, 3, 5]);
    let objects = ledger.objects();
    let mut stats = Vec::new();
    for name in objects.keys() {
        stats.push(bucket.stat(&key(name)).await.expect("stat"));
    }
    gone.iter().for_each(|node| cluster.pause(&format!("node-{node}")));
    let mut lost = 0;
    for ((name, content), stat) in objects.iter().zip(&stats) {
        let start = Instant::now();
        // Only a read that has to fail gets the short limit, which a stall of the machine could exceed.
        let timeout = if readable(stat, &gone) { tests::TIMEOUT } else { LIMIT };
        let read = get_with(bucket, name, GetOptions { range: None, timeout: Some(timeout) }).await;
        assert!(start.elapsed() < timeout + Duration::from_secs(20), "{name} took {:?}", start.elapsed());
        match read {
            Ok(bytes) => assert_eq!(content.difference(&bytes), None, "{name}"),
            Err(error) => {
                assert!(!readable(stat, &gone), "{name} has enough shards left, but: {error}");
                lost += 1;
                if lost == 1 {
                    eprintln!("{name}: {error}");
                }
            }
        }
    }
    assert!(lost > 0, "three nodes were gone and everything could be read: the test tests nothing");
    eprintln!("three nodes frozen: {lost} of {} objects out of reach", objects.len());
    gone.iter().for_each(|node| cluster.resume(&format!("node-{node}")));
}

/// Returns true if each extent has `k` slots on nodes outside `gone`.
fn readable(stat: &ObjectStat, gone: &BTreeSet<u32>) -> bool {
    stat.extents.iter().all(|extent| {
        let placement = stat.placements.iter().find(|placement| placement.group == extent.group);
        let placement = placement.expect("a placement for each extent");
        let left = placement.places.iter().filter(|place| !gone.contains(&place.node)).count();
        left >= placement.k as usize
    })
}

/// A restarted node tells clients that their old connections are gone, so that they need not wait for a timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_node_disowns_its_old_connections() {
    let cluster = TestCluster::start(shape()).await;
    let peer = Peer::of(&cluster.ca(), "operator/patient");
    let address = cluster.address("node-1");
    let info = || peer.call(&address, Role::Node, Call::NodeInfo(wire::NodeInfo {}));
    info().await.expect("an answer");
    let started = || cluster.log_of("node-1").matches("storage node started").count();
    let before = started();
    cluster.kill("node-1");
    cluster.start_again("node-1");
    while started() == before {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    match info().await {
        // The client knew before the call that the connection was gone.
        Ok(_) => {}
        Err(error) => {
            let told = error.to_string();
            assert!(told.contains("the peer has restarted"), "{told}");
        }
    }
    info().await.expect("an answer over a new connection");
}

/// Shards are damaged or removed on the disk, under a running and under a stopped node. Every read still returns the
/// right bytes, and the shards are repaired.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_and_deleted_shards_are_made_again() {
    let cluster = TestCluster::start(shape()).await;
    for (size, harm) in [
        (3_000_000, Harm::FlipPayload),
        (3_000_001, Harm::FlipHeader),
        (3_000_002, Harm::LoseHalf),
        (3_000_003, Harm::LoseAll),
        (50_000, Harm::FlipPayload),
        (50_001, Harm::RemoveSegment),
    ] {
        for stopped in [false, true] {
            if !stopped && harm == Harm::RemoveSegment {
                // A running node keeps the file open, and notices its absence only at the next start.
                continue;
            }
            let (name, content) = (format!("{harm:?}/{size}/{stopped}"), Content::new(size, size));
            // A new client, because one that saw the node of the previous round die would avoid that node for a while.
            let bucket = cluster.bucket().await;
            put(&bucket, &name, content).await.expect("put");
            cluster.settle().await;
            let before = shards_of(&cluster, &bucket, &name).await;
            let victim = before.first().expect("slot 0 has a shard").clone();
            let original = victim.payload();
            if stopped {
                cluster.kill(&victim.node);
            }
            harm.inflict(&victim);
            if stopped {
                cluster.start_again(&victim.node);
            }
            let bytes = get(&bucket, &name).await.expect(&name);
            assert_eq!(content.difference(&bytes), None, "{name}: {harm:?}");
            made_again(&cluster, &bucket, &name, &victim, &original).await;
        }
    }
    let operator = cluster.operator().await;
    cluster.wait_whole(&operator, HEALING).await;
}

/// Damage to a shard's record.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    FlipPayload,
    FlipHeader,
    LoseHalf,
    LoseAll,
    /// Removes the segment with all its records.
    RemoveSegment,
}

impl Harm {
    fn inflict(self, shard: &shards::Shard) {
        match self {
            Self::FlipPayload => shard.damage(shards::HEADER_BYTES + 1234),
            Self::FlipHeader => shard.damage(40),
            Self::LoseHalf => shard.zero(shard.bytes / 2),
            Self::LoseAll => shard.zero(0),
            Self::RemoveSegment => shard.remove_file(),
        }
    }
}

/// The shards of an object with one extent, by slot.
async fn shards_of(cluster: &TestCluster, bucket: &Bucket<Host>, name: &str) -> Vec<shards::Shard> {
    let stat = bucket.stat(&key(name)).await.expect("stat");
    let extent = ExtentId::from_wire(&stat.extents[0].id).expect("an extent");
    let mut found = shards::all(cluster.path());
    found.retain(|shard| shard.name.extent == extent);
    found.sort_by_key(|shard| shard.name);
    found
}

/// Reads the object until the damage is noticed and the shard is repaired. A read may use other slots than the damaged
/// one.
async fn made_again(
    cluster: &TestCluster,
    bucket: &Bucket<Host>,
    name: &str,
    victim: &shards::Shard,
    original: &[u8],
) {
    let start = Instant::now();
    loop {
        let there = shards_of(cluster, bucket, name).await;
        let found = there.iter().find(|shard| shard.name == victim.name && shard.whole);
        if found.is_some_and(|shard| shard.payload() == original) {
            eprintln!("{name}: reconstructed after {} ms", start.elapsed().as_millis());
            return;
        }
        assert!(start.elapsed() < HEALING, "{name}: {victim:?} was not reconstructed");
        get(bucket, name).await.expect("still readable");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// A client vanishes in the middle of a put, in three ways. No part of the put ever becomes visible, the previous
/// object remains, and the next put of the same key succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_vanishes_in_the_middle_of_a_put() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let before = Content::new(1, 10_000);
    put(&bucket, "kept", before).await.expect("put");

    // The future of the put is dropped.
    for name in ["kept", "dropped"] {
        let vanishing = cluster.bucket().await;
        let endless = Stalling(Content::new(2, 40_000_000).source(), 0);
        let putting = async { vanishing.put(&key(name), endless, PutOptions::default()).await };
        let outcome = tokio::time::timeout(Duration::from_secs(2), putting).await;
        assert!(outcome.is_err(), "{name}: the put ended by itself: {outcome:?}");
    }
    // The source of the put fails.
    let source = Content::new(3, 20_000_000).source().failing_at(10_000_000);
    let error =
        bucket.put(&key("broken"), source, PutOptions::default()).await.expect_err("the source failed");
    assert!(error.to_string().contains("hung up"), "{error}");
    // The process of the client is killed.
    killed_upload(&cluster, "killed").await;

    assert_eq!(before.difference(&get(&bucket, "kept").await.expect("still there")), None);
    for name in ["dropped", "broken", "killed"] {
        let error = get(&bucket, name).await.expect_err("never finished");
        assert!(matches!(error, GetError::NoSuchObject(_)), "{name}: {error}");
        let after = Content::new(4, 9_000_000);
        put(&bucket, name, after).await.expect("put");
        assert_eq!(after.difference(&get(&bucket, name).await.expect("get")), None);
    }
}

/// A source that returns some stripes, then stalls forever.
struct Stalling(ContentSource, u64);

impl client::Source for Stalling {
    async fn read(&mut self, max: usize) -> Result<Option<bytes::Bytes>, client::SourceError> {
        if self.1 > 20_000_000 {
            std::future::pending::<()>().await;
        }
        let piece = self.0.read(max).await?;
        self.1 += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Ok(piece)
    }
}

/// `clusterctl object put` reads from a pipe that never ends, and is killed.
async fn killed_upload(cluster: &TestCluster, name: &str) {
    use std::io::Write;
    let mut command = cluster.clusterctl();
    command.args(["object", "put", "-", &format!("files/{name}")]).stdin(std::process::Stdio::piped());
    command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
    let mut child = command.spawn().expect("clusterctl starts");
    let mut pipe = child.stdin.take().expect("a pipe");
    let written = pipe.write_all(&Content::new(5, 13_000_000).bytes());
    let early = child.try_wait().expect("a child");
    assert!(written.is_ok() && early.is_none(), "clusterctl ended early: {early:?}, {written:?}");
    tokio::time::sleep(Duration::from_millis(500)).await;
    child.kill().expect("killed");
    child.wait().expect("ended");
    drop(pipe);
}

/// A metadata server falls behind by more than the log keeps, and catches up from a snapshot. Another server loses its
/// disk: a new member with a new id replaces it, and the old id is refused.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it is slow, and the simulator and the chaos test make the same faults"]
async fn metadata_servers_catch_up_and_are_replaced() {
    let cluster = TestCluster::start(Shape { snapshot_every_entries: 500, ..shape() }).await;
    let operator = cluster.operator().await;
    let bucket = cluster.bucket().await;
    let ledger = Ledger::default();

    // The lagging server is a follower, so that the leader stays.
    let leader = cluster.leader(&operator).await;
    let follower = cluster.names("metas").into_iter().find(|name| *name != leader).expect("three");
    cluster.kill(&follower);
    ledger.fill(&bucket, vec![20; 3000], 64).await;
    cluster.start_again(&follower);
    cluster.wait_for(&operator, RECOVERY, "the lagging server follows", all_members_follow).await;

    // Its disk is lost. With its old id it must not vote again.
    cluster.kill(&follower);
    std::fs::remove_dir_all(cluster.path().join(&follower).join("data")).expect("removed");
    cluster.start_again(&follower);
    // The other servers need time to notice that the server responds again, and to send it the missing entries.
    tokio::time::sleep(Duration::from_secs(10)).await;
    ledger.fill(&bucket, vec![20; 50], 64).await;
    let told = cluster.log_of(&follower);
    assert!(told.contains("it has lost its data"), "{told}");
    let status = operator.admin().status().await.expect("status");
    let silent = status.members.iter().filter(|member| member.answered_ms_ago.is_none_or(|ms| ms > 2_000));
    let silent: Vec<u64> = silent.filter_map(|member| Some(member.member.as_ref()?.id)).collect();
    assert_eq!(silent, [TestCluster::number(&follower)], "the wiped server must not count: {status:?}");
    cluster.kill(&follower);
    ledger.fill(&bucket, vec![20; 50], 64).await;

    // A new server replaces it.
    let address = cluster.add_meta(4);
    cluster.spawn("meta-4");
    let admin = operator.admin();
    admin.add_member(MetaId(4), address).await.expect("added");
    let old = TestCluster::number(&follower);
    admin.remove_member(MetaId(old)).await.expect("removed");
    cluster.wait_for(&operator, RECOVERY, "the new server follows", all_members_follow).await;
    let members = operator.admin().cluster_info().await.expect("an answer").members;
    let ids: BTreeSet<u64> = members.iter().filter(|m| m.voter).map(|m| m.id).collect();
    assert!(ids.contains(&4) && !ids.contains(&old) && ids.len() == 3, "{members:?}");

    // The new member counts: with another server dead, the majority needs it.
    cluster.kill(&leader);
    ledger.fill(&bucket, vec![20; 50], 64).await;
    ledger.check(&bucket, "the new server is part of the majority").await;
}
