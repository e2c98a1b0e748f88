//! Swaps and releases of a recoding, and the lies that they have to withstand.

use placement::to_placement;
use proto::GroupId;
use proto::limits::{DAY_MS, HOUR_MS, RECODE_KEEP_MS, WORK_PAGE_MAX};
use proto::prost::Message;
use wire::change_request::Change;

use super::cluster::protection::{sign, signature};
use super::*;
use crate::checks::snapshot::Comparison;
use crate::features::recode::{check_recode, conversions};
use crate::guards::drops::confirm_drops;
use crate::map::forwarding::key_of;
use crate::map::swaps;
use crate::map::work::assign::{Attendance, Cursors, assign_work};
use crate::map::work::batching::Batching;

const LENGTH: u64 = 1 << 20;

fn order(from: &str, to: &str) -> wire::Recode {
    message!(Recode, from: from, to: to, keep_ms: RECODE_KEEP_MS)
}

/// A cluster that recodes `rs-2-1` to `wide`, and the extent of its object `a`. The profile `weak` has the failure domain disk.
fn recoding() -> (Cluster, wire::ExtentRef) {
    let mut cluster = Cluster::protected();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    for (name, domain) in [("wide", wire::Domain::Rack), ("weak", wire::Domain::Disk)] {
        let Action::CreateProfile(base) = cluster.profile(name) else { unreachable!() };
        cluster.done(Action::CreateProfile(wire::CreateProfile {
            k: 3,
            min_durable: 0,
            failure_domain: domain.into(),
            ..base
        }));
    }
    let wire::ExtentName { group, extent } = cluster.store("a", LENGTH);
    cluster.ask_for(Change::Recode(order("rs-2-1", "wide")));
    (cluster, wire::ExtentRef { id: extent, group, length: LENGTH })
}

fn signed_by(signers: [&str; 2], swaps: &wire::Swaps) -> wire::SwapExtents {
    wire::SwapExtents {
        swaps: swaps.encode_to_vec().into(),
        signatures: signers.into_iter().flat_map(signature).collect(),
    }
}

fn signed(swaps: &wire::Swaps) -> Action {
    Action::SwapExtents(signed_by(["node/1", "node/2"], swaps))
}

fn name(extent: &wire::ExtentRef) -> wire::ExtentName {
    wire::ExtentName { group: extent.group, extent: extent.id.clone() }
}

impl Cluster {
    /// The statement of the newest task that splits an extent in two, in a group of this profile.
    fn statement(&mut self, old: &wire::ExtentRef, profile: &str) -> wire::Swaps {
        let ids = [(); 2].map(|()| ExtentId::of_recoding(Timestamp::from_millis(self.now_ms), self.random()));
        let map = self.state.map();
        let profile = map.profile_named(profile).unwrap().id();
        let group = map.groups().values().find(|group| group.profile == profile).unwrap().id.0;
        let new = ids.map(|id| wire::ExtentRef { id: id.to_wire(), group, length: old.length / 2 });
        wire::Swaps {
            task: self.state.task_rows().all().last().unwrap().id,
            groups: [old.group, group]
                .map(|id| (&to_placement(map, &map.groups()[&GroupId(id)]).unwrap()).into())
                .into(),
            swaps: vec![wire::Swap { old: Some(old.clone()), new: new.into() }],
        }
    }

    /// Swaps an extent. Returns its successors, and the command that releases it.
    fn swap(&mut self, old: &wire::ExtentRef, profile: &str) -> (Vec<wire::ExtentRef>, Action) {
        let mut swaps = self.statement(old, profile);
        self.done(signed(&swaps));
        self.verify();
        let release = message!(ReleaseExtents, batch: self.index, due_ms: self.now_ms + RECODE_KEEP_MS);
        (swaps.swaps.remove(0).new, Action::ReleaseExtents(release))
    }

    fn keep_backups(&mut self, place: &str, oldest_index: u64) {
        self.done(Action::NoteKeptBackups(wire::NoteKeptBackups { place: place.into(), oldest_index }));
    }

    fn set_recoding(&mut self, state: wire::TaskState) {
        let (id, command_id) = (self.state.task_rows().all().last().unwrap().id, self.command_id());
        self.done(Action::SetTask(message!(SetTask, id: id, state: state, command_id: command_id)));
    }

    fn extents_of_a(&self) -> Vec<Bytes> {
        self.read("a".into(), 0).unwrap().extents.into_iter().map(|extent| extent.id).collect()
    }

    fn all_rows(&mut self) -> TestKv {
        self.flush();
        self.kv.clone()
    }
}

/// The number of signatures of nodes that a server with the rows `own` has to verify, or its objection to the snapshot.
fn compare(own: &TestKv, snapshot: &TestKv) -> Result<usize, String> {
    let [before, after] = [own, snapshot].map(|kv| MetaState::load(kv).unwrap());
    let mut comparison = Comparison::new(&before, &after, 7).unwrap();
    let mut signatures = 0;
    while comparison.step(own, snapshot).map_err(|error| error.to_string())? {
        signatures += comparison.signed_in_step().len();
    }
    Ok(signatures)
}

/// Lookups follow two recodings, the version's row stays, and its purge takes all extents and all evidence with it.
#[test]
fn a_version_keeps_its_row() {
    let (mut cluster, old) = recoding();
    let first = cluster.all_rows();
    let (halves, release) = cluster.swap(&old, "wide");
    cluster.set_recoding(wire::TaskState::Cancelled);
    cluster.pass(RECODE_KEEP_MS);
    cluster.keep_backups("here", u64::MAX);
    cluster.done(release);
    cluster.ask_for(Change::Recode(order("wide", "rs-2-1")));
    let (quarters, release) = cluster.swap(&halves[0], "rs-2-1");
    assert_eq!(cluster.extents_of_a(), [&quarters[0].id, &quarters[1].id, &halves[1].id].map(Clone::clone));
    let second = cluster.all_rows();
    assert_eq!(second.tables[tables::OBJECTS], first.tables[tables::OBJECTS]);
    assert_eq!(compare(&first, &second), Ok(4));

    cluster.remove("a");
    cluster.pass(RECODE_KEEP_MS);
    cluster.keep_backups("here", u64::MAX);
    cluster.done(release);
    cluster.verify();
    let last = cluster.all_rows();
    for table in [tables::EXTENTS, tables::RECODED, tables::SWAPS] {
        assert!(last.tables.get(table).is_none_or(|rows| rows.is_empty()), "{table}");
    }
    assert!(!halves.iter().chain(&quarters).chain([&old]).any(|extent| cluster.needs(&name(extent))));
    assert_eq!(compare(&second, &last), Ok(0));
}

/// Damaged rows give two recoded extents of a group lengths whose sum overflows.
#[test]
fn huge_lengths_are_reported() {
    let (mut cluster, first) = recoding();
    let mut commit = cluster.extents("b", &[LENGTH]).unwrap();
    let epoch = cluster.state.map().groups()[&GroupId(first.group)].epoch.0;
    (commit.extents[0].group, commit.extents[0].epoch) = (first.group, epoch);
    let second = wire::ExtentRef { id: commit.extents[0].id.clone(), ..first.clone() };
    cluster.commit(commit);
    cluster.swap(&first, "wide");
    cluster.swap(&second, "wide");
    let mut rows = cluster.all_rows();
    let value = rows.tables.get_mut(tables::OBJECTS).unwrap().values_mut().next().unwrap();
    let mut row = wire::ObjectRow::decode(value.clone()).unwrap();
    row.extents[0].length = u64::MAX;
    *value = row.encode_to_vec().into();
    assert!(!verify(&cluster.state, &rows).unwrap().is_empty());
}

#[test]
fn a_swap_needs_two_nodes_and_the_true_groups() {
    use ErrorCode::{CommandExpired, Forbidden, InvalidRequest, StaleEpoch};
    let (mut cluster, old) = recoding();
    let right = cluster.statement(&old, "wide");
    for second in ["node/1", "meta/1", "operator/alice"] {
        cluster.refused(
            Action::SwapExtents(signed_by(["node/1", second], &right)),
            Forbidden,
            "two storage nodes",
        );
    }
    let mut refuses = |code, part, change: fn(&mut wire::Swaps)| {
        let mut swaps = right.clone();
        change(&mut swaps);
        cluster.refused(signed(&swaps), code, part);
    };
    refuses(StaleEpoch, "has changed", |it| it.groups[1].epoch += 1);
    refuses(StaleEpoch, "has changed", |it| it.groups[1].disks.reverse());
    refuses(StaleEpoch, "has changed", |it| it.groups[0].code = None);
    refuses(InvalidRequest, "length", |it| it.swaps[0].new.truncate(1));
    refuses(InvalidRequest, "and its swap", |it| {
        it.swaps[0].old.as_mut().unwrap().length = it.swaps[0].new.pop().unwrap().length
    });
    refuses(InvalidRequest, "twice", |it| it.swaps.push(it.swaps[0].clone()));
    refuses(InvalidRequest, "cannot follow", |it| {
        it.swaps[0].new[0].id = it.swaps[0].old.clone().unwrap().id
    });
    let weaker = cluster.statement(&old, "weak");
    cluster.refused(signed(&weaker), InvalidRequest, "may not put");
    cluster.pass(HOUR_MS + 1);
    cluster.refused(signed(&right), CommandExpired, "is over");
    cluster.set_recoding(wire::TaskState::Cancelled);
    let late = cluster.statement(&old, "wide");
    cluster.refused(signed(&late), InvalidRequest, "no running recoding");
}

/// A second job for the same extent, and a job for a purged extent, change nothing.
#[test]
fn late_swaps_are_skipped() {
    let (mut cluster, old) = recoding();
    cluster.swap(&old, "wide");
    let extents = cluster.extents_of_a();
    cluster.swap(&old, "wide");
    assert_eq!(cluster.extents_of_a(), extents);
    cluster.remove("a");
    cluster.pass(4 * DAY_MS);
    cluster.swap(&old, "wide");
    assert_eq!(cluster.state.totals().extents, 0);
}

/// A leader commits a new extent under an invented name and purges it, while it holds the signed swap back.
#[test]
fn a_new_extent_outlasts_its_lease() {
    let (mut cluster, _) = recoding();
    cluster.ask_for(Change::GraceMs(0));
    let mut commit = cluster.extents("invented", &[LENGTH]).unwrap();
    commit.extents[0].id = ExtentId::of_recoding(Timestamp::from_millis(cluster.now_ms), 1).to_wire();
    let new = wire::ExtentName { group: commit.extents[0].group, extent: commit.extents[0].id.clone() };
    cluster.commit(commit);
    cluster.remove("invented");
    cluster.pass(HOUR_MS);
    assert_eq!(cluster.state.totals().garbage_extents, 1);
    assert!(cluster.needs(&new) && (1..=4).all(|node| cluster.take(node, 9).drops.is_empty()));
    cluster.pass(1);
    assert!(!cluster.needs(&new));
}

#[test]
fn old_extents_wait_for_time_backups_and_whole_successors() {
    let (mut cluster, old) = recoding();
    let (new, release) = cluster.swap(&old, "wide");
    let batch = cluster.index;
    let waits = |cluster: &mut Cluster, part| cluster.refused(release.clone(), ErrorCode::Locked, part);
    cluster.pass(RECODE_KEEP_MS - 1);
    waits(&mut cluster, "stay until 1970");
    cluster.pass(1);
    waits(&mut cluster, "has made a backup");
    cluster.keep_backups("far", batch - 1);
    cluster.keep_backups("near", batch);
    waits(&mut cluster, "\"far\"");
    cluster.keep_backups("far", batch);
    cluster.set_node(1, Health::Down);
    waits(&mut cluster, "is whole again");
    cluster.set_node(1, Health::Up);
    cluster.set_recoding(wire::TaskState::Paused);
    waits(&mut cluster, "paused");
    cluster.set_recoding(wire::TaskState::Running);
    cluster.done(release.clone());
    cluster.verify();
    let rows = cluster.all_rows();
    let reply =
        confirm_drops(&cluster.state, &rows, &wire::ConfirmDrops { extents: vec![name(&old)] }).unwrap();
    assert_eq!(reply.stripes_needed, [u32::MAX], "a majority alone frees nothing");
    assert_eq!(wire::ForwardingRow::decode(reply.successors[&0].clone()).unwrap().new, new);
}

/// The time can be made longer and shorter, also for a cancelled task. It has a limit, and a short one is guarded like an order.
#[test]
fn a_wrong_time_for_old_extents_is_corrected() {
    let (mut cluster, old) = recoding();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 5 }));
    let (_, release) = cluster.swap(&old, "wide");
    let task = cluster.state.task_rows().all().last().unwrap().id;
    let keep_for = |days: u64| Change::KeepOld(wire::KeepOld { task, keep_ms: days * DAY_MS });
    cluster.ask_for(keep_for(300));
    cluster.set_recoding(wire::TaskState::Cancelled);
    cluster.pass(2 * RECODE_KEEP_MS);
    cluster.keep_backups("here", u64::MAX);
    cluster.refused(release.clone(), ErrorCode::Locked, "stay until");

    for wrong in [keep_for(70 * 365), Change::KeepOld(wire::KeepOld { task: task + 1, keep_ms: DAY_MS })] {
        let request = cluster.request(wrong);
        let refusal = cluster.refusal(Action::SignChange(sign(&request, "operator/alice")));
        assert_eq!(refusal, ErrorCode::InvalidRequest.number());
    }
    cluster.ask_for(Change::NeedsTwoPersons(true));
    let request = cluster.ask_for(keep_for(0));
    cluster.refused(release.clone(), ErrorCode::Locked, "stay until");
    cluster.done(Action::SignChange(sign(&request, "operator/bob")));
    cluster.done(release);
    cluster.verify();
    assert!(cluster.state.replaced_bytes().iter().next().is_none());
}

/// A server that has not seen a swap cannot free its new extent together with the leader.
#[test]
fn an_orphaned_new_extent_needs_all_voters() {
    let (mut cluster, old) = recoding();
    let id = proto::ExtentId::of_recoding(cluster.state.cluster_time(), 7).to_wire();
    cluster.pass(2 * HOUR_MS);
    let confirm = wire::ConfirmDrops { extents: vec![name(&wire::ExtentRef { id, ..old })] };
    let rows = cluster.all_rows();
    let reply = confirm_drops(&cluster.state, &rows, &confirm).unwrap();
    assert_eq!(reply.stripes_needed, [u32::MAX]);
    assert!(reply.successors[&0].is_empty());
}

/// A place of backups keeps the old extents for a week, however many other places there are, and whatever these keep later.
#[test]
fn many_places_displace_none() {
    let (mut cluster, old) = recoding();
    let (_, release) = cluster.swap(&old, "wide");
    let batch = cluster.index;
    cluster.pass(RECODE_KEEP_MS);
    cluster.keep_backups("far", batch - 1);
    for oldest_index in [batch - 2, batch] {
        (0..20).for_each(|place| cluster.keep_backups(&place.to_string(), oldest_index));
    }
    cluster.refused(release.clone(), ErrorCode::Locked, "the oldest backup");
    cluster.pass(RECODE_KEEP_MS + 1);
    cluster.keep_backups("0", batch);
    cluster.done(release);
}

/// That holds without the two-person rule, too, and after one operator has given the bucket the weaker profile.
#[test]
fn a_weaker_code_needs_two_operators() {
    let (mut cluster, old) = recoding();
    cluster.set_recoding(wire::TaskState::Cancelled);
    let command_id = cluster.command_id();
    cluster.done(Action::SetBucketProfile(
        message!(SetBucketProfile, tenant: "t", bucket: "b", profile: "weak", command_id: command_id),
    ));
    for order in [
        order("rs-2-1", "weak"),
        wire::Recode { tenant: "t".into(), bucket: "b".into(), ..order("", "weak") },
    ] {
        let request = cluster.request(Change::Recode(order));
        assert_eq!(
            cluster.refusal(Action::SignChange(sign(&request, "operator/alice"))),
            ErrorCode::ApprovalNeeded.number()
        );
    }
    let request =
        cluster.ask_for(Change::Recode(wire::Recode { may_weaken: true, ..order("rs-2-1", "weak") }));
    assert_eq!(cluster.state.task_rows().active().count(), 0);
    cluster.done(Action::SignChange(sign(&request, "operator/bob")));
    assert_eq!(cluster.swap(&old, "weak").0[0].id, cluster.extents_of_a()[0]);
}

#[test]
fn snapshots_cannot_forge_or_undo_a_swap() {
    let (mut cluster, old) = recoding();
    let before = cluster.all_rows();
    let other = cluster.statement(&old, "wide");
    let (_, release) = cluster.swap(&old, "wide");
    let evidence = swaps::evidence_key(cluster.index);
    cluster.pass(RECODE_KEEP_MS);
    cluster.keep_backups("here", u64::MAX);
    let kept = cluster.all_rows();
    cluster.done(release);
    let released = cluster.all_rows();
    assert_eq!([compare(&before, &released), compare(&kept, &released)], [Ok(2), Ok(0)]);

    let with = |table, key: &Bytes, value: Bytes| {
        let mut rows = released.clone();
        rows.tables.get_mut(table).unwrap().insert(key.clone(), value);
        rows
    };
    // The rows of a server that has reached the same time without the swap.
    let mut unswapped = released.clone();
    unswapped.tables.retain(|table, _| ![tables::RECODED, tables::SWAPS].contains(table));
    unswapped.tables.insert(tables::EXTENTS, before.tables[tables::EXTENTS].clone());
    let by = |signers| with(tables::SWAPS, &evidence, signed_by(signers, &other).encode_to_vec().into());
    let key = key_of(&old).unwrap();
    for (own, snapshot, part) in [
        (&before, &by(["node/1", "node/1"]), "lacks the signatures"),
        (&before, &by(["node/1", "node/2"]), "without the signatures of two"),
        (&before, &with(tables::EXTENTS, &key, before.tables[tables::EXTENTS][&key].clone()), "contradicts"),
        (&unswapped, &released, "may have been dropped"),
        (&released, &unswapped, "undoes the release"),
    ] {
        let objection = compare(own, snapshot).unwrap_err();
        assert!(objection.contains(part), "{objection}");
    }
}

/// A restored state may keep an old extent whose shards are gone, so a swap is final even before its release. That also holds
/// within the lease of the old extent, when its id could have got another owner.
#[test]
fn a_snapshot_keeps_a_swap_before_its_release() {
    for (age_ms, part) in [(0, "loses or changes version"), (2 * HOUR_MS, "undoes the swap")] {
        let history = |attempt: Option<usize>| {
            let (mut cluster, old) = recoding();
            cluster.pass(age_ms);
            let attempts = [(); 2].map(|()| cluster.statement(&old, "wide"));
            if let Some(attempt) = attempt {
                cluster.done(signed(&attempts[attempt]));
            }
            cluster.all_rows()
        };
        let own = history(Some(0));
        assert_eq!(compare(&own, &own), Ok(0));
        for attempt in [None, Some(1)] {
            let result = compare(&own, &history(attempt));
            assert!(
                result.as_ref().is_err_and(|text| text.contains(part)),
                "{age_ms} {attempt:?}: {result:?}"
            );
        }
    }
}

/// A client may commit the id of a purged extent again within its lease. It must not make an honest leader look like a liar.
#[test]
fn a_purged_old_extent_may_get_another_owner() {
    let (mut cluster, old) = recoding();
    cluster.ask_for(Change::GraceMs(0));
    cluster.swap(&old, "wide");
    let own = cluster.all_rows();
    cluster.remove("a");
    cluster.pass(1);
    for node in 1..=4 {
        cluster.work(node);
    }
    let mut commit = cluster.extents("again", &[LENGTH]).unwrap();
    let epoch = cluster.state.map().groups()[&GroupId(old.group)].epoch.0;
    commit.extents[0] = wire::Extent { id: old.id.clone(), group: old.group, epoch, ..commit.extents[0] };
    cluster.commit(commit);
    assert_eq!(compare(&own, &cluster.all_rows()), Ok(0));
    cluster.swap(&old, "wide");
    assert_eq!(compare(&own, &cluster.all_rows()), Ok(2));
}

/// Nodes know the length of an old extent only from the leader, so they sign a swap of its first half, too.
#[test]
fn a_snapshot_cannot_forward_a_part_of_an_extent() {
    let (mut cluster, old) = recoding();
    let own = cluster.all_rows();
    let mut swaps = cluster.statement(&old, "wide");
    cluster.done(signed(&swaps));
    let batch = cluster.index;
    let mut forged = cluster.all_rows();

    let second_half = swaps.swaps[0].new.pop().unwrap();
    swaps.swaps[0].old = Some(wire::ExtentRef { length: LENGTH / 2, ..old.clone() });
    forged.tables.get_mut(tables::EXTENTS).unwrap().remove(&key_of(&second_half).unwrap());
    let evidence = signed_by(["node/1", "node/2"], &swaps).encode_to_vec();
    forged.tables.get_mut(tables::SWAPS).unwrap().insert(swaps::evidence_key(batch), evidence.into());
    let row = wire::ForwardingRow { new: swaps.swaps.remove(0).new, batch, keeps_old: true }.encode_to_vec();
    forged.tables.get_mut(tables::RECODED).unwrap().insert(key_of(&old).unwrap(), row.into());
    let result = compare(&own, &forged);
    assert!(result.as_ref().is_err_and(|text| text.contains("another length")), "{result:?}");
}

/// Servers of level 4 accept such a commit, as `a_new_extent_outlasts_its_lease` shows.
#[test]
fn only_a_swap_adds_a_new_extent() {
    let (mut cluster, _) = recoding();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 5 }));
    let upload = cluster.command_id();
    let create =
        message!(CreateUpload, tenant: "t", bucket: "b", key: "invented", command_id: upload.clone());
    cluster.done(Action::CreateUpload(create));
    for part in [None, Some(wire::PartOf { upload, number: 1 })] {
        let mut commit = wire::CommitObject { part, ..cluster.extents("invented", &[LENGTH]).unwrap() };
        commit.extents[0].id = ExtentId::of_recoding(Timestamp::from_millis(cluster.now_ms), 1).to_wire();
        cluster.refused(Action::CommitObject(commit), ErrorCode::InvalidRequest, "reserved for recodings");
    }
}

/// While a voter is absent, no node is offered a drop that it could not confirm. Later requests find the other drops behind any
/// number of these.
#[test]
fn drops_that_need_an_absent_voter_hide_no_others() {
    let (mut cluster, old) = recoding();
    cluster.ask_for(Change::GraceMs(0));
    let (_, release) = cluster.swap(&old, "wide");
    let mut commit = cluster.extents("marked", &[LENGTH; 2000]).unwrap();
    for (number, extent) in (0..).zip(&mut commit.extents) {
        extent.id = ExtentId::of_recoding(Timestamp::from_millis(cluster.now_ms), number).to_wire();
    }
    cluster.commit(commit);
    cluster.pass(RECODE_KEEP_MS);
    cluster.keep_backups("here", u64::MAX);
    cluster.done(release);
    let commit = cluster.extents("plain", &[LENGTH; 20]).unwrap();
    let mut plain = BTreeSet::new();
    for extent in &commit.extents {
        plain.extend((0..3).map(|slot| (extent.id.clone(), slot)));
    }
    cluster.commit(commit);
    cluster.remove("marked");
    cluster.remove("plain");
    cluster.pass(1);
    cluster.pass(1);
    assert_eq!(cluster.state.totals().garbage_extents, 2021);

    let rows = cluster.all_rows();
    let offered = |requests: usize| {
        let mut drops = Vec::new();
        for node in 1..=4 {
            let take = wire::TakeWork { node, ..Default::default() };
            let mut cursors = Cursors::default();
            for _ in 0..requests {
                let work = assign_work(
                    &cluster.state,
                    &rows,
                    &take,
                    &mut cursors,
                    Batching::Off,
                    Attendance::VoterAbsent,
                );
                drops.extend(work.unwrap().drops);
            }
        }
        BTreeSet::from_iter(drops.into_iter().map(|drop| (drop.extent, drop.slot)))
    };
    assert!(offered(1).len() < plain.len(), "one request has read all rows");
    assert_eq!(offered(20), plain);
    assert!(!cluster.take(1, 9).drops.is_empty());
}

impl Cluster {
    /// Expects that a signature does not carry out the change, and that the reason has this part.
    fn refuses_change(&mut self, change: Change, code: ErrorCode, part: &str) {
        let request = self.request(change);
        self.refused(Action::SignChange(sign(&request, "operator/alice")), code, part);
    }
}

#[test]
fn wrong_orders_are_refused() {
    use ErrorCode::{InvalidRequest, NoSuchProfile};
    let (mut cluster, _) = recoding();
    let of_both = wire::Recode { tenant: "t".into(), bucket: "b".into(), ..order("rs-2-1", "wide") };
    // Nobody can sign this order, but operators can ask for its plan.
    let refusal = check_recode(&cluster.state, &of_both).unwrap_err().to_string();
    assert!(refusal.contains("name one of them"), "{refusal}");
    cluster.refuses_change(Change::Recode(order("gone", "wide")), NoSuchProfile, "profile ls");
    cluster.refuses_change(Change::Recode(order("wide", "wide")), InvalidRequest, "name another one");
}

#[test]
fn a_single_node_recodes_nothing() {
    let mut cluster = Cluster::empty();
    cluster.done(Action::FoundCluster(wire::FoundCluster { cluster_id: vec![7; 16].into(), level: 0 }));
    cluster.done(Action::RegisterNode(register(1, 1)));
    for name in ["old", "new"] {
        let Action::CreateProfile(base) = cluster.profile(name) else { unreachable!() };
        let failure_domain = wire::Domain::Disk.into();
        cluster.done(Action::CreateProfile(wire::CreateProfile {
            k: 1,
            min_durable: 0,
            failure_domain,
            ..base
        }));
    }
    let mut cluster = Cluster::with_protection(cluster);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    cluster.refuses_change(
        Change::Recode(order("old", "new")),
        ErrorCode::InvalidRequest,
        "a second storage node",
    );
}

/// Recodings leave room for other tasks, and their corrected times fit into one row.
#[test]
fn recodings_and_their_corrections_are_bounded() {
    let (mut cluster, old) = recoding();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 5 }));
    cluster.swap(&old, "wide");
    cluster.set_recoding(wire::TaskState::Cancelled);
    let of_bucket = |number: u32| {
        Change::Recode(wire::Recode { tenant: "t".into(), bucket: format!("b{number}"), ..order("", "wide") })
    };
    for number in 0..=64 {
        let create = cluster.bucket(&format!("b{number}"), "rs-2-1");
        cluster.done(create);
    }
    for number in 0..64 {
        cluster.ask_for(of_bucket(number));
    }
    cluster.refuses_change(of_bucket(64), ErrorCode::InvalidRequest, "64 recodings run at once");

    let keep_newest = |cluster: &Cluster| {
        Change::KeepOld(wire::KeepOld { task: cluster.state.totals.next_task - 1, keep_ms: RECODE_KEEP_MS })
    };
    for _ in 0..256 {
        cluster.ask_for(keep_newest(&cluster));
        cluster.set_recoding(wire::TaskState::Cancelled);
        cluster.ask_for(of_bucket(64));
    }
    cluster.refuses_change(keep_newest(&cluster), ErrorCode::InvalidRequest, "have a corrected time already");
}

/// Two nodes have signed the same successor for two extents. The second swap would give the bytes of one object to another.
#[test]
fn a_successor_is_used_once() {
    let (mut cluster, first) = recoding();
    let wire::ExtentName { group, extent } = cluster.store("b", LENGTH);
    let (taken, _) = cluster.swap(&first, "wide");
    let mut swaps = cluster.statement(&wire::ExtentRef { id: extent, group, length: LENGTH }, "wide");
    swaps.swaps[0].new = taken;
    cluster.refused(signed(&swaps), ErrorCode::InvalidRequest, "was committed before");
}

#[test]
fn a_question_about_drops_is_bounded() {
    let (mut cluster, old) = recoding();
    let rows = cluster.all_rows();
    let ask = |count| {
        confirm_drops(&cluster.state, &rows, &wire::ConfirmDrops { extents: vec![name(&old); count] })
    };
    assert_eq!(ask(WORK_PAGE_MAX).unwrap().stripes_needed.len(), WORK_PAGE_MAX);
    assert!(ask(WORK_PAGE_MAX + 1).is_err());
}

/// A snapshot can invent a task, but not the signature of its order.
#[test]
fn a_task_without_its_signed_order_recodes_nothing() {
    let (mut cluster, _) = recoding();
    let mut rows = cluster.all_rows();
    assert_eq!(conversions(&MetaState::load(&rows).unwrap()).count(), 1);
    rows.tables.remove(tables::CHANGES).unwrap();
    let forged = MetaState::load(&rows).unwrap();
    assert_eq!((forged.task_rows().active().count(), conversions(&forged).count()), (1, 0));
}
