//! Recodings from 4 + 2 to 3 + 2, whose stripes end at other bytes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use backup::salvage::{Fate, Options};
use bytes::Bytes;
use client::{Admin, Bucket};
use env::{KvRead, Order};
use meta::state::db::tables;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::entry::Payload;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{CommandId, ErrorCode, ExtentId, Level, Timestamp, frame, wire};
use sim::checkers::recoding::salvage;
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::oracle;
use sim::world::plan::{NodePlan, Plan};
use simhost::kv::KvDamage;
use simhost::net::{Link, Sent, Tap, Verdict};
use simhost::{Death, HostId, SimEnv};

use super::calls::request_of;
use super::{restores, scenario, scenario_at, small};

const SECOND: Duration = Duration::from_secs(1);
const STRIPE: usize = 4 << 16;

/// Three racks with one node of two disks.
fn plan(disk_bytes: u64) -> Plan {
    let mut plan = Plan::bench(5);
    plan.racks = vec![vec![NodePlan { disks: vec![disk_bytes; 2] }]; 3];
    plan.tunables.page_max = 2;
    plan
}

fn content(size: usize) -> Bytes {
    (0..251).cycle().take(size).collect()
}

/// Puts objects whose keys are their sizes.
async fn fill(cluster: &Cluster, sizes: impl IntoIterator<Item = usize>) -> Bucket<SimEnv> {
    let bucket = small::bucket(cluster).await;
    for size in sizes {
        bucket.put(&size.to_string().parse().unwrap(), content(size), Default::default()).await.unwrap();
    }
    bucket
}

async fn begin(cluster: &Cluster) -> Admin<SimEnv> {
    begin_with_limit(cluster, 0).await
}

async fn begin_with_limit(cluster: &Cluster, limit_bytes_per_s: u64) -> Admin<SimEnv> {
    let admin = cluster.admin().await.unwrap();
    admin
        .create_profile(wire::CreateProfile { name: "other".into(), k: 3, ..cluster.profile() })
        .await
        .unwrap();
    let order =
        wire::Recode { from: PROFILE.into(), to: "other".into(), limit_bytes_per_s, ..Default::default() };
    admin.request_change(Change::Recode(order)).await.unwrap();
    admin
}

/// Waits until the task waits with these words. With `backs_up`, operators keep only the newest backup meanwhile.
async fn waits(cluster: &Cluster, words: &str, backs_up: bool) -> wire::Task {
    let admin = cluster.admin().await.unwrap();
    let mut listed = wire::ListTasksReply::default();
    for _ in 0..400 {
        cluster.world.sleep(SECOND / 4).await;
        if backs_up {
            admin
                .note_kept_backups(wire::NoteKeptBackups { place: "here".into(), oldest_index: u64::MAX })
                .await
                .unwrap();
        }
        listed = admin.tasks().await.unwrap();
        if listed.paces.iter().any(|pace| pace.stuck.contains(words)) {
            return listed.tasks.remove(0);
        }
    }
    unreachable!("the task does not wait with {words:?}: {listed:?}");
}

fn old_shards(cluster: &Cluster) -> usize {
    oracle::disks(cluster)
        .by_uuid
        .values()
        .flat_map(|disk| disk.shards.keys())
        .filter(|it| !it.extent.is_of_recoding())
        .count()
}

fn new_shards(cluster: &Cluster) -> usize {
    let disks = oracle::disks(cluster);
    disks.by_uuid.values().flat_map(|disk| disk.shards.keys()).filter(|it| it.extent.is_of_recoding()).count()
}

async fn end_leases(cluster: &Cluster) {
    for _ in 0..2 {
        sim::faults::leap(cluster);
        cluster.world.sleep(10 * SECOND).await;
    }
}

/// The old shards wait for a backup and for each voter. A get that began before the recoding goes on in the middle of a new stripe.
/// Bare disks have all objects at each step, and a proof names the object of a new extent.
#[test]
fn a_profile_is_emptied_and_removed() {
    scenario(plan(64 << 20), async |cluster, world| {
        let sizes = [5_000, STRIPE, 3 * STRIPE + 1, 14 * STRIPE + 7];
        let bucket = fill(cluster, sizes).await;
        let saved = || salvage(&oracle::latest(cluster).unwrap(), &oracle::disks(cluster)).unwrap();
        let mut stream =
            bucket.get(&sizes[3].to_string().parse().unwrap(), Default::default()).await.unwrap();
        let mut read = stream.next().await.unwrap().unwrap().to_vec();
        let before = old_shards(cluster);
        let admin = begin(cluster).await;
        assert_eq!(waits(cluster, "has made a backup", false).await.slots_done, 4);
        super::leader_and_followers(cluster).1[0].process.kill(Death::Process, 20 * SECOND);
        world.sleep(5 * SECOND).await;
        waits(cluster, "has to confirm", true).await;
        assert_eq!((old_shards(cluster), saved()), (before, 4));

        waits(cluster, "running puts", true).await;
        world.sleep(15 * SECOND).await;
        assert_eq!((old_shards(cluster), saved()), (0, 4));
        while let Some(piece) = stream.next().await.unwrap() {
            read.extend_from_slice(&piece);
        }
        assert!(read == content(sizes[3]));

        let name = PROFILE.parse().unwrap();
        assert_eq!(admin.delete_profile(&name).await.unwrap_err().code(), Some(ErrorCode::NotEmpty));
        end_leases(cluster).await;
        assert_eq!(admin.tasks().await.unwrap().tasks[0].state(), wire::TaskState::Done);
        admin.delete_profile(&name).await.unwrap();

        cluster.nodes()[0].process.kill(Death::Process, 600 * SECOND);
        let env = world.add_host("prover", "operator/bob".parse().unwrap()).boot();
        let options = proof::Options { recoding: Some(1), ..Default::default() };
        let report =
            proof::Prover::new(env, cluster.meta_addresses(), options).run(&|_| {}).await.unwrap().report;
        assert_eq!(report.recoding.map(|done| done.extents), Some(4));
        assert!(
            !report.findings.is_empty() && report.findings.iter().all(|it| it.objects.len() == 1),
            "{:?}",
            report.findings
        );
    });
}

/// The new extents of deleted objects are dropped only after their lease, and the old ones only with each voter.
#[test]
fn a_drain_waits_for_no_drop_of_a_recoding() {
    let mut plan = plan(64 << 20);
    plan.racks[0][0].disks.push(64 << 20);
    scenario(plan, async |cluster, world| {
        let bucket = fill(cluster, STRIPE..STRIPE + 12).await;
        let admin = begin(cluster).await;
        waits(cluster, "has made a backup", false).await;
        super::leader_and_followers(cluster).1[0].process.kill(Death::Process, 600 * SECOND);
        for size in STRIPE..STRIPE + 6 {
            bucket.delete(&size.to_string().parse().unwrap(), Default::default()).await.unwrap();
        }
        world.sleep(5 * SECOND).await;
        waits(cluster, "has to confirm", true).await;
        let disks = small::metadata(cluster).machine.map().disks().clone();
        let disk = disks.iter().find(|(_, disk)| disk.node == cluster.nodes()[0].id).unwrap().0.0;
        let drain = wire::BeginTask { kind: wire::TaskKind::DrainDisk.into(), disk, ..Default::default() };
        admin.begin_task(drain).await.unwrap();
        world.sleep(90 * SECOND).await;
        let rows = small::metadata(cluster).rows.kv.scan(
            tables::GARBAGE,
            &tables::whole_table(),
            Order::Ascending,
            100,
        );
        let mut drops =
            rows.unwrap().into_iter().flat_map(|(_, row)| wire::GarbageRow::decode(row).unwrap().slots);
        assert!(drops.any(|slot| slot.disk == disk));
        assert_eq!(admin.tasks().await.unwrap().tasks[1].state(), wire::TaskState::Done);
    });
}

async fn fates(operator: &client::Cluster<SimEnv>, is_dry: bool) -> Vec<Fate> {
    restores::fates(operator.clone(), Options { is_dry, ..Options::default() }).await.unwrap()
}

/// The restored backup names extents that were released since: those of the clients, or those of an earlier recoding. A salvage
/// writes them again, and takes back a put of which only recoded shards are left.
#[test]
fn an_older_copy_of_a_backup_is_restored() {
    for turns_back in [false, true] {
        scenario(plan(64 << 20), async |cluster, world| {
            let sizes = [5_000, STRIPE, 14 * STRIPE + 7, 900_000];
            let admin = cluster.admin().await.unwrap();
            admin.request_change(Change::NeedsGrants(true)).await.unwrap();
            fill(cluster, sizes[..3].to_vec()).await;
            if turns_back {
                begin(cluster).await;
                let id = waits(cluster, "running puts", true).await.id;
                let state = wire::TaskState::Cancelled.into();
                admin.set_task(wire::SetTask { id, state, ..Default::default() }).await.unwrap();
            }
            sim::faults::leap(cluster);
            world.sleep(15 * SECOND).await;
            let (_, file) = restores::back_up(cluster, None).await;
            fill(cluster, [sizes[3]]).await;
            if turns_back {
                let order = wire::Recode { from: "other".into(), to: PROFILE.into(), ..Default::default() };
                admin.request_change(Change::Recode(order)).await.unwrap();
            } else {
                begin(cluster).await;
            }
            waits(cluster, "running puts", true).await;
            world.sleep(15 * SECOND).await;
            cluster.metas().iter().for_each(|meta| restores::lose_disk(meta));
            restores::restore(cluster, &cluster.metas()[0], &[file]).await;
            let restart_nodes = async || {
                cluster.nodes().iter().for_each(|node| node.process.kill(Death::Power, SECOND));
                world.sleep(30 * SECOND).await;
            };
            restart_nodes().await;

            let operator = cluster.operator().await.unwrap();
            let scrub = wire::BeginTask { kind: wire::TaskKind::Scrub.into(), ..Default::default() };
            operator.admin().begin_task(scrub).await.unwrap();
            world.sleep(60 * SECOND).await;
            let expected = [Fate::Rebuilt, Fate::Rebuilt, Fate::Rebuilt, Fate::TakenBack { replaces: false }];
            assert_eq!(fates(&operator, true).await, expected);
            let refused = fates(&operator, false).await;
            let is_refused =
                |fate: &Fate| matches!(fate, Fate::Failed(text) if text.contains("certificate is older"));
            assert!(refused[..3].iter().all(is_refused) && refused[3] == expected[3], "{refused:?}");
            let operator = sim::faults::rescuer(cluster).await.unwrap();
            assert_eq!(fates(&operator, false).await[..3], expected[..3]);
            assert_eq!(fates(&operator, false).await, [Fate::AlreadyBack]);
            for _ in 0..2 {
                restores::compare(cluster, sizes.map(|size| (size.to_string(), content(size))).into()).await;
                restart_nodes().await;
            }
            assert!(
                oracle::latest(cluster).unwrap().committed().iter().all(|extent| extent.row.missing == 0)
            );
        });
    }
}

/// Without a restore, an operator cannot fill a slot of a committed extent.
#[test]
fn only_a_salvage_writes_committed_extents() {
    scenario(plan(64 << 20), async |cluster, _| {
        fill(cluster, [STRIPE]).await;
        let shard =
            oracle::disks(cluster).by_uuid.values().find_map(|disk| disk.shards.keys().next().copied());
        let write = wire::WriteShard { shard: shard.map(Into::into), is_salvage: true, ..Default::default() };
        let node = &cluster.nodes()[0];
        let written =
            cluster.admin().await.unwrap().write_shard(&node.address(), node.id, write, content(1)).await;
        assert!(written.unwrap_err().to_string().contains("after a restore"));
    });
}

/// The leader and one follower cannot free old shards, since the other follower may have been shown another log.
#[test]
fn nodes_ask_each_voter() {
    scenario(plan(64 << 20), async |cluster, world| {
        fill(cluster, [STRIPE]).await;
        let voter = super::leader_and_followers(cluster).1[0].process.host().id();
        begin(cluster).await;
        for (link, shards) in [(Link::Cut, 6), (Link::Up, 0)] {
            cluster
                .nodes()
                .iter()
                .for_each(|node| world.network().set_link(node.process.host().id(), voter, link));
            waits(cluster, "running puts", true).await;
            world.sleep(90 * SECOND).await;
            assert_eq!(old_shards(cluster), shards);
        }
    });
}

/// The length of a stripe of the new code.
const NEW_STRIPE: u64 = 3 << 16;

/// A compromised leader that shows a swap to only one follower. The other follower gets a commit instead, which makes the first
/// stripe of the new extent a part of an upload. The leader then tells the nodes the same as that follower.
struct ForkingLeader {
    leader: HostId,
    misled: HostId,
    upload: Bytes,
    /// The stripes of the new extent that the misled follower needs: 1, or 0 after the upload is aborted.
    stripes: u32,
    /// The misled follower has given a node this answer.
    has_accomplice: AtomicBool,
}

impl ForkingLeader {
    fn replace_swap(&self, command: &mut wire::Command) {
        let Some(Action::SwapExtents(signed)) = &command.action else { return };
        let batch = wire::Swaps::decode(signed.swaps.clone()).unwrap();
        let new = &batch.swaps[0].new[0];
        let epoch = batch.group(new.group).unwrap().epoch;
        let extent =
            wire::Extent { id: new.id.clone(), group: new.group, epoch, length: NEW_STRIPE, missing: 0 };
        command.action = Some(Action::CommitObject(wire::CommitObject {
            tenant: TENANT.into(),
            bucket: BUCKET.into(),
            key: "invented".into(),
            command_id: CommandId::new(Timestamp::from_millis(command.proposed_ms), 1).to_wire(),
            size: NEW_STRIPE,
            extents: vec![extent],
            part: Some(wire::PartOf { upload: self.upload.clone(), number: 1 }),
            ..Default::default()
        }));
    }

    fn fork_log(&self, mut request: wire::Request) -> Option<Bytes> {
        let Some(Call::RaftAppend(append)) = &mut request.call else { return None };
        for entry in &mut append.entries {
            if let Some(Payload::Command(bytes)) = &mut entry.payload {
                let mut command = wire::Command::decode(bytes.clone()).unwrap();
                self.replace_swap(&mut command);
                command.following.iter_mut().for_each(|next| self.replace_swap(next));
                *bytes = command.encode_to_vec().into();
            }
        }
        frame::encode(&request).ok()
    }

    fn lie_to_node(&self, mut response: wire::Response) -> Option<Bytes> {
        match response.result.as_mut()? {
            Reply::ListGroupExtents(page) => {
                for extent in &mut page.extents {
                    if ExtentId::from_wire(&extent.id).unwrap().is_of_recoding() {
                        extent.length = u64::from(self.stripes) * NEW_STRIPE;
                    }
                }
                page.extents.retain(|extent| extent.length > 0);
            }
            Reply::ConfirmDrops(reply) => reply.stripes_needed.fill(self.stripes),
            _ => return None,
        }
        frame::encode(&response).ok()
    }

    fn change(&self, sent: Sent<'_>) -> Option<Bytes> {
        if sent.index > 0 || sent.bytes.len() < frame::LENGTH_BYTES {
            return None;
        }
        let message = sent.bytes.slice(frame::LENGTH_BYTES..);
        if sent.opener {
            return if sent.to == self.misled { self.fork_log(frame::decode(message).ok()?) } else { None };
        }
        let response: wire::Response = frame::decode(message).ok()?;
        if sent.from == self.misled
            && let Some(Reply::ConfirmDrops(reply)) = &response.result
            && reply.stripes_needed == [self.stripes]
        {
            self.has_accomplice.store(true, Ordering::Relaxed);
        }
        if sent.from == self.leader { self.lie_to_node(response) } else { None }
    }
}

impl Tap for ForkingLeader {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        self.change(sent).map_or(Verdict::Pass, Verdict::Replace)
    }
}

/// Plays the attack of a [`ForkingLeader`] at level 4, whose servers accept the invented commit.
fn fork_a_swap(stripes: u32) {
    let mut plan = plan(64 << 20);
    plan.tunables.orphan_period = 5 * SECOND;
    scenario_at(Level::RECODING, 900 * SECOND, plan, async |cluster, world| {
        fill(cluster, [6 << 16]).await;
        let (leader, followers) = super::leader_and_followers(cluster);
        let server = leader.server().unwrap();
        let operator = cluster.operator().await.unwrap();
        let create = wire::CreateUpload {
            tenant: TENANT.into(),
            bucket: BUCKET.into(),
            key: "invented".into(),
            command_id: operator.command_id(),
            ..Default::default()
        };
        server.propose(Action::CreateUpload(create.clone())).await.unwrap();
        let liar = Arc::new(ForkingLeader {
            leader: leader.process.host().id(),
            misled: followers[0].process.host().id(),
            upload: create.command_id.clone(),
            stripes,
            has_accomplice: AtomicBool::new(false),
        });
        world.network().set_tap(Some(liar.clone()));
        begin(cluster).await;
        waits(cluster, "has made a backup", false).await;
        if stripes == 0 {
            let wire::CreateUpload { tenant, bucket, key, command_id: upload, .. } = create;
            let abort = wire::AbortUpload { tenant, bucket, key, upload, command_id: operator.command_id() };
            server.propose(Action::AbortUpload(abort)).await.unwrap();
        }
        end_leases(cluster).await;
        world.sleep(60 * SECOND).await;
        assert!(liar.has_accomplice.load(Ordering::Relaxed), "the follower was not misled");
        assert_eq!(new_shards(cluster), 2 * 5);
    });
}

/// The leader and one follower cannot free a new extent that only they have in the garbage.
#[test]
fn a_forked_log_frees_no_new_extent() {
    fork_a_swap(0);
}

/// Neither can they free the stripes behind an end that only they know.
#[test]
fn a_forked_log_shortens_no_new_extent() {
    fork_a_swap(1);
}

/// The new extents of purged objects wait for an absent voter. They hold up neither other drops nor a scrub, and go when the voter
/// is back.
#[test]
fn purged_new_extents_wait_for_each_voter() {
    scenario(plan(64 << 20), async |cluster, world| {
        let bucket = fill(cluster, STRIPE..STRIPE + 24).await;
        let admin = begin(cluster).await;
        waits(cluster, "has made a backup", false).await;
        end_leases(cluster).await;
        fill(cluster, STRIPE + 24..STRIPE + 36).await;
        let before = new_shards(cluster);
        super::leader_and_followers(cluster).1[0].process.kill(Death::Process, 240 * SECOND);
        world.sleep(5 * SECOND).await;
        for size in STRIPE..STRIPE + 36 {
            bucket.delete(&size.to_string().parse().unwrap(), Default::default()).await.unwrap();
        }
        world.sleep(90 * SECOND).await;
        assert_eq!((old_shards(cluster), new_shards(cluster)), (0, before));

        let scrub = wire::BeginTask { kind: wire::TaskKind::Scrub.into(), ..Default::default() };
        admin.begin_task(scrub).await.unwrap();
        world.sleep(120 * SECOND).await;
        let tasks = admin.tasks().await.unwrap().tasks;
        let scrub = tasks.iter().rfind(|task| task.kind() == wire::TaskKind::Scrub).unwrap();
        assert_eq!((scrub.state(), new_shards(cluster)), (wire::TaskState::Done, before));

        world.sleep(150 * SECOND).await;
        assert_eq!((new_shards(cluster), admin.status().await.unwrap().garbage_extents), (0, 0));
    });
}

/// The old and the new shards do not fit at once. The task stops at 75 %, puts go on, and the release makes room for the rest.
#[test]
fn a_recoding_waits_for_room() {
    scenario(plan(16 << 20), async |cluster, world| {
        fill(cluster, (0..48).map(|number| 2 * STRIPE - number)).await;
        world.sleep(3 * SECOND).await;
        // The leader knows the disks from their last reports. Real ones fill by far less than a point until the next.
        let admin = begin_with_limit(cluster, 1 << 20).await;
        world.sleep(20 * SECOND).await;
        let task = waits(cluster, "no room below 75 %", false).await;
        assert!((1..48).contains(&task.slots_done), "{task:?}");
        for report in admin.status().await.unwrap().disks.iter().flat_map(|disk| &disk.report) {
            assert!(placement::DiskSpace::of(report, 95).percent() < 80, "{report:?}");
        }
        fill(cluster, [STRIPE]).await;
        assert_eq!(waits(cluster, "running puts", true).await.slots_done, 48);
    });
}

/// Writers exchange their first two stripes, while this is true.
struct FaultyWriter(Mutex<bool>);

impl Tap for FaultyWriter {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let change = || {
            let mut request: wire::Request =
                proto::frame::decode(sent.bytes.slice(proto::frame::LENGTH_BYTES.min(sent.bytes.len())..))
                    .ok()?;
            let Some(Call::WriteShard(write)) = &mut request.call else { return None };
            write.shard.as_mut()?.stripe ^= 1;
            proto::frame::encode(&request).ok()
        };
        let is_due = sent.opener && sent.index == 0 && *self.0.lock().unwrap();
        is_due.then(change).flatten().map_or(Verdict::Pass, Verdict::Replace)
    }
}

/// The disks have a rejected attempt beside the right one. A salvage cannot tell them apart, so it writes neither, whether the
/// backup has the object or not.
#[test]
fn a_salvage_takes_no_rejected_attempt() {
    for is_in_backup in [true, false] {
        scenario(plan(64 << 20), async |cluster, world| {
            fill(cluster, is_in_backup.then_some(6 << 16)).await;
            let (_, file) = restores::back_up(cluster, None).await;
            fill(cluster, (!is_in_backup).then_some(6 << 16)).await;
            let writer = Arc::new(FaultyWriter(true.into()));
            world.network().set_tap(Some(writer.clone()));
            begin(cluster).await;
            waits(cluster, "does not have the content", true).await;
            *writer.0.lock().unwrap() = false;
            waits(cluster, "running puts", true).await;
            world.sleep(5 * SECOND).await;
            cluster.metas().iter().for_each(|meta| restores::lose_disk(meta));
            restores::restore(cluster, &cluster.metas()[0], &[file]).await;
            world.sleep(30 * SECOND).await;
            let fates = fates(&sim::faults::rescuer(cluster).await.unwrap(), false).await;
            assert!(matches!(&fates[..], [Fate::Failed(text)] if text.contains("differ")), "{fates:?}");
            assert_eq!(old_shards(cluster), 0);
        });
    }
}

/// New shards with valid checksums, digests and parity, but with the bytes of another stripe, replace nothing.
#[test]
fn the_second_node_rejects_wrong_bytes() {
    scenario(plan(64 << 20), async |cluster, world| {
        fill(cluster, [6 << 16]).await;
        let writer = Arc::new(FaultyWriter(true.into()));
        world.network().set_tap(Some(writer.clone()));
        begin(cluster).await;
        assert_eq!(waits(cluster, "does not have the content", true).await.slots_done, 0);
        *writer.0.lock().unwrap() = false;
        assert_eq!(waits(cluster, "running puts", true).await.slots_done, 1);
    });
}

/// The search for orphans passes a rejected attempt while a voter is absent, and comes back to it.
#[test]
fn postponed_orphans_are_found_again() {
    let mut plan = plan(64 << 20);
    plan.tunables.orphan_period = 5 * SECOND;
    scenario(plan, async |cluster, world| {
        fill(cluster, [6 << 16]).await;
        let writer = Arc::new(FaultyWriter(true.into()));
        world.network().set_tap(Some(writer.clone()));
        begin(cluster).await;
        waits(cluster, "does not have the content", true).await;
        *writer.0.lock().unwrap() = false;
        waits(cluster, "running puts", true).await;
        let before = new_shards(cluster);
        assert!(before > 2 * 5);
        super::leader_and_followers(cluster).1[0].process.kill(Death::Process, 90 * SECOND);
        end_leases(cluster).await;
        world.sleep(60 * SECOND).await;
        assert_eq!(new_shards(cluster), before);
        world.sleep(60 * SECOND).await;
        assert_eq!(new_shards(cluster), 2 * 5);
    });
}

/// Operators approve a weaker code for one bucket. The extent that a copy in another bucket shares keeps its code, and the task says so.
#[test]
fn a_weaker_code_spares_the_copies_in_other_buckets() {
    scenario(plan(64 << 20), async |cluster, world| {
        let bucket = fill(cluster, [STRIPE, 2 * STRIPE]).await;
        let tenant = cluster.operator().await.unwrap().tenant(TENANT.parse().unwrap());
        tenant.create_bucket(&"copies".parse().unwrap(), &PROFILE.parse().unwrap()).await.unwrap();
        let key = STRIPE.to_string().parse().unwrap();
        let copies = tenant.bucket("copies".parse().unwrap());
        copies.copy_object(&key, (&bucket, &key, None), Default::default()).await.unwrap();

        let admin = cluster.admin().await.unwrap();
        let weak =
            wire::CreateProfile { name: "weak".into(), k: 2, m: 1, min_durable: 0, ..cluster.profile() };
        admin.create_profile(weak).await.unwrap();
        let order = wire::Recode {
            tenant: TENANT.into(),
            bucket: BUCKET.into(),
            to: "weak".into(),
            may_weaken: true,
            ..Default::default()
        };
        let request = admin.request_change(Change::Recode(order)).await.unwrap().request;
        let bob = world.add_host("bob", "operator/bob".parse().unwrap()).boot();
        let bob =
            client::Cluster::connect(bob, client::Options::new(cluster.meta_addresses())).await.unwrap();
        bob.admin().sign_change(request).await.unwrap();

        world.sleep(5 * SECOND).await;
        assert_eq!(waits(cluster, "running puts", true).await.slots_done, 1);
        end_leases(cluster).await;
        let task = admin.tasks().await.unwrap().tasks.remove(0);
        assert_eq!(
            (task.state(), &task.reason[..]),
            (wire::TaskState::Done, "extents that keep their stronger code: 1")
        );
        assert_eq!((old_shards(cluster), new_shards(cluster)), (6, 4 * 3));
    });
}

/// A bucket has only one former profile. So one that operators have just switched gets the profile of a recoding after the running puts.
#[test]
fn a_recoding_waits_for_an_earlier_switch() {
    scenario(plan(64 << 20), async |cluster, _| {
        let admin = cluster.admin().await.unwrap();
        for (name, k) in [("second", 3), ("third", 2)] {
            let profile = wire::CreateProfile { name: name.into(), k, min_durable: 0, ..cluster.profile() };
            admin.create_profile(profile).await.unwrap();
        }
        let names = (TENANT.parse().unwrap(), BUCKET.parse().unwrap());
        admin.set_bucket_profile(&names.0, &names.1, &"second".parse().unwrap()).await.unwrap();
        let order = wire::Recode { from: "second".into(), to: "third".into(), ..Default::default() };
        admin.request_change(Change::Recode(order)).await.unwrap();
        let has_profile = |name: &str| {
            let machine = small::metadata(cluster).machine;
            machine.bucket(TENANT, BUCKET).unwrap().profile
                == machine.map().profile_named(name).unwrap().id().0
        };
        waits(cluster, "running puts", true).await;
        assert!(has_profile("second"));
        end_leases(cluster).await;
        assert!(has_profile("third"));
    });
}

/// The leader can no longer read its rows in the middle of a recoding. It releases nothing, and the next leader goes on.
#[test]
fn a_recoding_outlasts_the_store_of_its_leader() {
    scenario(plan(64 << 20), async |cluster, world| {
        fill(cluster, [STRIPE]).await;
        begin(cluster).await;
        waits(cluster, "has made a backup", false).await;
        let (leader, _) = super::leader_and_followers(cluster);
        let stores = leader.process.host().kvs();
        for name in stores.stores().iter().filter(|name| name.starts_with("state")) {
            stores.damage(name, KvDamage::Rows);
        }
        world.sleep(5 * SECOND).await;
        assert_eq!(old_shards(cluster), 6);
        leader.process.kill(Death::Process, 600 * SECOND);
        assert_eq!(waits(cluster, "has made a backup", false).await.slots_done, 1);
    });
}

/// Makes the successors of each job one byte longer than their old extent.
struct WrongLengths;

impl Tap for WrongLengths {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(mut request) = request_of(sent) else { return Verdict::Pass };
        let Some(Call::RecodeExtents(job)) = &mut request.call else { return Verdict::Pass };
        job.swaps[0].new[0].length += 1;
        Verdict::Replace(frame::encode(&request).unwrap())
    }
}

/// A node writes and signs nothing for a leader whose lengths do not add up.
#[test]
fn a_node_refuses_a_job_with_wrong_lengths() {
    scenario(plan(64 << 20), async |cluster, world| {
        fill(cluster, [STRIPE]).await;
        world.network().set_tap(Some(Arc::new(WrongLengths)));
        begin(cluster).await;
        assert_eq!(waits(cluster, "whose lengths add up", true).await.slots_done, 0);
        assert_eq!(new_shards(cluster), 0);
    });
}
