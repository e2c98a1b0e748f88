//! A vault keeps its points whatever its puller sends, and a source keeps its digests.

mod guards;

use std::collections::BTreeMap;

use proto::limits::{DAY_MS, HOUR_MS, OPEN_POINT};
use proto::prost::Message;
use simhost::Stream;
use wire::change_request::Change;
use wire::{Collection, CopyRow, LockMode, SitePhase};

use super::cluster::protection::sign;
use super::*;
use crate::sites;

const KEEP_MS: u64 = 10 * DAY_MS;

fn bucket() -> Collection {
    Collection::new("t", "b")
}

pub(super) fn follow() -> wire::Follow {
    message!(Follow, source: message!(Lineage, cluster_id: [9_u8; 16].to_vec()), profile: "rs-2-1", keep_ms: KEEP_MS)
}

fn version(key: &'static str, version: u64) -> wire::Object {
    message!(Object, key: key, version: version, size: 100_000_u64, named: true)
}

fn locked(object: wire::Object, until_ms: u64) -> wire::Object {
    let lock = message!(Lock, retention: message!(Retention, mode: LockMode::Compliance, until_ms: until_ms));
    wire::Object { s3: Some(message!(S3Facts, lock: lock)), ..object }
}

impl Cluster {
    pub(super) fn as_vault() -> Self {
        let mut cluster = Self::newest();
        cluster.ask_for(Change::Follow(follow()));
        cluster.tend(0);
        cluster
    }

    /// Lets time pass, and does all background work in short steps.
    pub(super) fn tend(&mut self, ms: u64) {
        self.pass(ms);
        while self.state.has_site_work(Timestamp::from_millis(self.now_ms)) {
            self.done(Action::TendSites(wire::TendSites { rows_max: 2 }));
        }
        self.verify();
    }

    fn written(&mut self, length: u64) -> Vec<wire::Extent> {
        let place =
            self.open_as(&message!(OpenPut, for_vault: true, bytes_hint: length)).filter(|_| length > 0);
        Vec::from_iter(place.map(
            |it| message!(Extent, id: self.extent_id(), group: it.group, epoch: it.epoch, length: length),
        ))
    }

    fn copying(&mut self, added: &[wire::Object], removed: &[wire::Object]) -> Action {
        let note =
            message!(NotePull, command_id: self.command_id(), changed: [message!(Lag, collection: bucket())]);
        self.apply(Action::NotePull(note));
        let added = Vec::from_iter(
            added
                .iter()
                .map(|it| message!(Arrival, row: CopyRow::from(it.clone()), extents: self.written(it.size))),
        );
        let removed = Vec::from_iter(removed.iter().map(|it| CopyRow::from(it.clone()).name()));
        Action::CopyRows(
            message!(CopyRows, command_id: self.command_id(), collection: bucket(), added: added, removed: removed),
        )
    }

    fn completing(&mut self, rows: &[CopyRow]) -> Action {
        let mut summary = wire::Summary::default();
        rows.iter().for_each(|row| summary.insert(row));
        let completion =
            message!(Completion, summary: summary, source: follow().source, time_ms: self.now_ms);
        Action::MarkCopy(
            message!(MarkCopy, command_id: self.command_id(), collection: bucket(), completion: completion),
        )
    }

    fn next_point(&mut self, added: &[wire::Object], removed: &[wire::Object]) {
        let copy = self.copying(added, removed);
        self.done(copy);
        let complete = self.completing(&self.point_rows(OPEN_POINT).unwrap());
        self.done(complete);
    }

    fn point_rows(&self, point: u64) -> Option<Vec<CopyRow>> {
        let list = message!(ListRows, collection: bucket(), point: point);
        Some(sites::list_rows(&self.state, &self.pending.over(&self.kv), &list).ok()?.rows)
    }

    fn lost_locks(&self) -> Vec<wire::Object> {
        let list = message!(ListRows, collection: bucket(), point: OPEN_POINT, lost_locks: true);
        let rows = sites::list_rows(&self.state, &self.pending.over(&self.kv), &list).unwrap().rows;
        rows.into_iter().filter_map(|row| row.object).collect()
    }

    fn changes_after(&self, after: u64) -> wire::ReadChangesReply {
        let read = message!(ReadChanges, collection: bucket(), after: after);
        sites::read_changes(&self.state, &self.pending.over(&self.kv), &read).unwrap()
    }

    fn hostile_action(&mut self, draws: &Stream) -> Action {
        let mut object = version(["a", "b"][usize::from(draws.below(2) == 0)], 1 + draws.below(3));
        (object.named, object.crc32c) = (draws.below(3) > 0, u32::from(draws.below(8) == 0));
        let object = match draws.below(5) {
            0 => locked(object, self.now_ms + draws.below(30) * DAY_MS),
            1 => wire::Object { is_marker: true, size: 0, crc32c: 0, ..object },
            _ => object,
        };
        let (id, is_serving) = (self.command_id(), self.state.phase() == SitePhase::Serving);
        let change = match draws.below(20) {
            0 => Change::TakeOver(
                message!(TakeOver, as_of_ms: self.now_ms.saturating_sub(draws.below(3) * DAY_MS)),
            ),
            1 | 2 => Change::Follow(follow()),
            3 | 4 => Change::AcceptChanges(message!(AcceptChanges, tenant: "t")),
            5..10 => return Action::TendSites(wire::TendSites { rows_max: 4 }),
            10..13 if is_serving => return Action::CommitObject(self.inline("a", b"new")),
            _ if is_serving => {
                let version = draws.below(4);
                return Action::DeleteObject(
                    message!(DeleteObject, tenant: "t", bucket: "b", command_id: id, key: object.key, version: version),
                );
            }
            10..13 => return self.completing(&self.point_rows(OPEN_POINT).unwrap_or_default()),
            13..15 => return self.copying(&[], &[object]),
            _ => return self.copying(&[object], &[]),
        };
        Action::SignChange(sign(&self.request(change), "operator/alice"))
    }
}

/// Contradictory rows, take-overs and conversions break no invariant, change no point during its retention, and lead only to
/// states that other servers accept as snapshots.
#[test]
fn no_command_changes_a_point() {
    let (mut expired, mut served) = (0, 0);
    for seed in 0..12 {
        let (draws, mut cluster, mut earlier) = (Stream::new(seed), Cluster::as_vault(), Vec::new());
        let mut points = BTreeMap::new();
        for step in 0..300 {
            let action = cluster.hostile_action(&draws);
            cluster.apply(action);
            let get = sites::get_vault(
                &cluster.state,
                &cluster.pending.over(&cluster.kv),
                &Default::default(),
                Timestamp::ZERO,
            );
            let head = get
                .unwrap()
                .copies
                .into_iter()
                .flat_map(|copy| copy.head)
                .find(|head| *head.collection() == bucket());
            points.retain(|number, (rows, newest_ms): &mut (Option<Vec<CopyRow>>, u64)| {
                let is_kept = cluster.point_rows(*number) == *rows;
                assert!(
                    is_kept || *newest_ms + KEEP_MS <= cluster.now_ms,
                    "seed {seed}, step {step}, point {number}"
                );
                expired += usize::from(!is_kept);
                is_kept
            });
            if let Some(newest) = head.and_then(|head| head.newest).filter(|newest| !newest.is_empty()) {
                points.insert(newest.number, (cluster.point_rows(newest.number), cluster.now_ms));
            }
            if step % 15 == 0 {
                cluster.pass(draws.below(4) * DAY_MS);
                cluster.verify();
                cluster.flush();
                earlier.iter().for_each(|own| {
                    cluster.follows(own).unwrap_or_else(|error| panic!("seed {seed}, step {step}: {error}"))
                });
                earlier.push((cluster.state.clone(), cluster.kv.clone()));
                served += cluster.state.totals().objects;
            }
        }
    }
    assert!(expired > 0 && served > 0, "{expired} points have expired, and {served} objects were served");
}

#[test]
fn a_point_needs_the_digest_of_the_source() {
    let mut cluster = Cluster::as_vault();
    let mut rows = cluster.point_rows(OPEN_POINT).unwrap();
    let copy = cluster.copying(&[version("a", 1)], &[]);
    cluster.done(copy);
    rows.push(locked(version("a", 1), 1).into());
    let complete = cluster.completing(&rows);
    cluster.refused(complete, ErrorCode::PreconditionFailed, "digest");
    for (added, part) in [
        (vec![version("b", 2), version("c", u64::MAX)], "a day ahead"),
        (vec![version("b", 2); 2], "twice"),
        (vec![version("b", 0)], "invalid record"),
    ] {
        let copy = cluster.copying(&added, &[]);
        cluster.refused(copy, ErrorCode::InvalidRequest, part);
    }
}

/// An alarm keeps the points. After it, only the locked version stays, and at most for the vault's longest retention.
#[test]
fn alarms_and_locks_hold_the_purge() {
    let (mut cluster, versions) =
        (Cluster::as_vault(), [version("a", 1), locked(version("b", 2), 9_000 * DAY_MS)]);
    cluster.next_point(&versions, &[]);
    cluster.next_point(&[], &versions);
    cluster.tend(3 * KEEP_MS);
    let alarm = &cluster.state.sites_status().unwrap().alarms[0];
    assert!(alarm.mass_change_ms > 0 && alarm.conflict.contains("is gone despite"), "{alarm:?}");
    assert_eq!(cluster.point_rows(2).unwrap().len(), 3);
    cluster.ask_for(Change::AcceptChanges(message!(AcceptChanges, tenant: "t")));
    cluster.tend(0);
    assert_eq!((cluster.point_rows(2), cluster.state.totals().extents), (None, 1));
    assert_eq!(cluster.lost_locks(), versions[1..]);
    cluster.tend(400 * DAY_MS);
    assert_eq!(cluster.state.totals().extents, 0);
    assert!(cluster.point_rows(3).is_some());
}

/// A lock is extended and then dropped. The version is lost only when it is gone, and it is listed once.
#[test]
fn a_lost_version_is_listed_once() {
    let mut cluster = Cluster::as_vault();
    let [short, long] = [20, 30].map(|days| [locked(version("a", 1), cluster.now_ms + days * DAY_MS)]);
    for form in [&short, &long, &[version("a", 1)]] {
        cluster.next_point(form, &[]);
        assert_eq!(cluster.lost_locks(), []);
    }
    cluster.next_point(&[], &long);
    assert_eq!(cluster.lost_locks(), long);
}

/// A version that returns gets its bytes from the history, and keeps them when that expires. Other content is a conflict.
#[test]
fn a_version_cannot_return_with_other_bytes() {
    let (mut cluster, versions) = (Cluster::as_vault(), [version("a", 1)]);
    cluster.ask_for(Change::AcceptChanges(message!(AcceptChanges, tenant: "t", alarm_percent: 0_u32)));
    cluster.next_point(&versions, &[]);
    cluster.next_point(&[], &versions);
    cluster.next_point(&versions, &[]);
    assert_eq!(cluster.state.totals().extents, 1);
    cluster.tend(2 * KEEP_MS);
    assert_eq!((cluster.point_rows(2), cluster.state.totals().extents), (None, 1));
    cluster.next_point(&[], &versions);
    cluster.next_point(&[wire::Object { crc32c: 1, ..version("a", 1) }], &[]);
    let alarms = cluster.state.sites_status().unwrap().alarms;
    assert!(alarms.iter().any(|alarm| alarm.conflict.contains("other content")), "{alarms:?}");
}

#[test]
fn a_budget_lasts_a_day_and_staged_bytes_a_week() {
    let mut cluster = Cluster::as_vault();
    cluster.ask_for(Change::Follow(wire::Follow {
        tenant_budget: Some(message!(Quantity, bytes: 150_000_u64)),
        ..follow()
    }));
    let piece = |cluster: &mut Cluster, offset: u64| {
        let (id, extents) = (cluster.command_id(), cluster.written(100_000));
        Action::StagePiece(
            message!(StagePiece, command_id: id, collection: bucket(), id: [1_u8; 32].to_vec(), offset: offset, extents: extents, for_vault: true),
        )
    };
    let [first, astray, second, third] = [0, 5, 100_000, 200_000].map(|offset| piece(&mut cluster, offset));
    cluster.done(first);
    cluster.refused(astray, ErrorCode::PreconditionFailed, "100000 bytes are staged");
    cluster.done(second);
    cluster.refused(third, ErrorCode::QuotaExceeded, "budget of its tenant");
    cluster.tend(DAY_MS);
    cluster.next_point(&[version("a", 1)], &[]);
    assert_eq!(cluster.state.totals().extents, 3);
    cluster.tend(7 * DAY_MS);
    assert_eq!(cluster.state.totals().extents, 1);
}

#[test]
fn a_snapshot_cannot_forge_points() {
    fn edit<M: Message + Default>(kv: &mut TestKv, table: env::Table, index: usize, change: fn(&mut M)) {
        let value = kv.tables.get_mut(table).unwrap().values_mut().nth(index).unwrap();
        let mut row = M::decode(value.clone()).unwrap();
        change(&mut row);
        *value = row.encode_to_vec().into();
    }
    let mut cluster = Cluster::as_vault();
    cluster.next_point(&[version("a", 1)], &[]);
    cluster.flush();
    let own = (cluster.state.clone(), cluster.kv.clone());
    cluster.next_point(&[version("b", 2)], &[]);
    cluster.follows(&own).unwrap();
    let honest = cluster.kv.clone();
    // The first two rows and points have the settings of the tenant and of the bucket.
    let forgeries: [fn(&mut TestKv); 6] = [
        |kv| edit(kv, tables::COPIES, 2, |row: &mut wire::ObjectRow| row.crc32c += 1),
        |kv| edit(kv, tables::COPIES, 2, |row: &mut wire::ObjectRow| row.stay.as_mut().unwrap().left = 2),
        |kv| edit(kv, tables::COPIES, 3, |row: &mut wire::ObjectRow| row.stay.as_mut().unwrap().arrived = 2),
        |kv| edit(kv, tables::POINTS, 2, |point: &mut wire::Point| point.completed_ms = 1),
        |kv| {
            edit(kv, tables::SITES, 0, |vault: &mut wire::VaultRow| {
                vault.follow.as_mut().unwrap().keep_ms = 1
            })
        },
        |kv| edit(kv, tables::SITES, 0, |vault: &mut wire::VaultRow| vault.set_phase(SitePhase::TakingOver)),
    ];
    for (number, forge) in forgeries.into_iter().enumerate() {
        cluster.kv = honest.clone();
        forge(&mut cluster.kv);
        cluster.state = MetaState::load(&cluster.kv).unwrap();
        assert!(cluster.follows(&own).is_err(), "forgery {number}");
    }
}

/// The digest is right while puts overtake its computation. The feed bridges two days, and leaves nothing behind.
#[test]
fn the_feed_follows_all_changes() {
    let mut cluster = Cluster::newest();
    for key in 10..40 {
        cluster.store(&key.to_string(), 100_000);
    }
    cluster.done(Action::NoteVault(message!(NoteVault, vault: "vault-1")));
    for key in ["11", "39", "20"] {
        assert!(!cluster.changes_after(0).state.unwrap().has_digest);
        cluster.done(Action::TendSites(wire::TendSites { rows_max: 2 }));
        cluster.store(key, 200_000);
        cluster.verify();
    }
    (0..4).for_each(|_| cluster.tend(12 * HOUR_MS));
    cluster.remove("10");
    let page = cluster.changes_after(0);
    assert_eq!((page.is_gap, page.position, page.rows.len(), page.removed.len()), (false, 7, 4, 4));
    assert!(page.state.unwrap().has_digest);
    cluster.tend(12 * HOUR_MS);
    assert!(cluster.changes_after(0).is_gap && !cluster.changes_after(6).is_gap);
    cluster.ask_for(Change::ForgetVault("vault-1".into()));
    cluster.tend(0);
    cluster.flush();
    assert!(
        cluster.kv.tables.get(tables::FEED).is_none_or(|rows| rows.is_empty())
            && cluster.state.sites_status().is_none()
    );
}
