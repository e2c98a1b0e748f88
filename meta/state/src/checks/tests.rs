//! Each invariant refuses changes that break it, and the error has its number.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{Batch, KvRead, Order};
use placement::Group;
use proto::prost::Message;
use proto::{Epoch, GroupId};
use wire::command::Action;

use super::*;
use crate::MetaState;
use crate::db::error::corrupt;
use crate::db::pending::Pending;
use crate::db::tables as t;
use crate::db::tx::decode;
use crate::tests::Cluster;

/// A cluster with the object `k` of one extent. All rows are written.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_racks(3);
    let put = cluster.extents("k", &[100_000]).unwrap();
    cluster.commit(put);
    cluster.flush();
    cluster
}

/// The first row of a table.
fn first<M: Message + Default>(kv: &dyn KvRead, table: env::Table) -> (Bytes, M) {
    let (key, value) = kv.scan(table, &t::whole_table(), Order::Ascending, 1).unwrap().remove(0);
    (key, decode(table, value).unwrap())
}

/// The error that stops a server whose command has made these changes.
fn stopped_by(change: impl FnOnce(&mut MetaState, &mut Tx<'_>) -> Result<(), StorageError>) -> String {
    let Cluster { mut state, kv, .. } = cluster();
    let (mut pending, before) = (Pending::new(), state.totals.clone());
    let mut tx = Tx::new(&kv, &mut pending, 100, state.cluster_time());
    let outcome = change(&mut state, &mut tx).and_then(|()| check(&state, &before, &tx));
    outcome.expect_err("nothing is wrong").to_string()
}

fn assert_names(text: &str, invariant: Invariant) {
    assert!(text.starts_with(&format!("{invariant} does not hold: ")), "expected {invariant}: {text}");
}

/// Counters of the cluster that only grow never fall.
#[test]
fn time_and_counters_go_on() {
    type Break = fn(&mut wire::Totals);
    let cases: [(Invariant, Break); 10] = [
        (Invariant::ClusterTime, |totals| totals.cluster_time_ms -= 1),
        (Invariant::Progress, |totals| totals.map_version -= 1),
        (Invariant::Progress, |totals| totals.level = 0),
        (Invariant::Progress, |totals| totals.next_disk -= 1),
        (Invariant::Progress, |totals| totals.next_profile -= 1),
        (Invariant::Progress, |totals| totals.next_group -= 1),
        (Invariant::Progress, |totals| totals.next_tenant -= 1),
        (Invariant::Progress, |totals| totals.next_bucket -= 1),
        (Invariant::Progress, |totals| totals.next_task -= 1),
        (Invariant::Progress, |totals| totals.cluster_id = Bytes::from_static(&[8; 16])),
    ];
    for (invariant, spoil) in cases {
        let text = stopped_by(|state, tx| {
            (state.totals.level, state.totals.next_task) = (3, 9);
            let before = state.totals.clone();
            spoil(&mut state.totals);
            check(state, &before, tx)
        });
        assert_names(&text, invariant);
    }
}

/// A group is refused if it has two slots on one disk, an unknown disk, an older epoch, or a slot that moved within an epoch.
#[test]
fn groups_are_checked() {
    type Break = fn(&mut Group);
    let cases: [(Invariant, Break); 5] = [
        (Invariant::GroupSlots, |group| {
            group.epoch = Epoch(2);
            group.slots[0] = group.slots[1];
        }),
        (Invariant::GroupSlots, |group| {
            group.epoch = Epoch(2);
            group.slots[0].disk.0 = 99;
        }),
        (Invariant::GroupSlots, |group| group.slots.truncate(1)),
        (Invariant::GroupEpoch, |group| group.epoch = Epoch(0)),
        (Invariant::GroupEpoch, |group| group.slots[0].disk.0 = 99),
    ];
    for (invariant, spoil) in cases {
        let text = stopped_by(|state, tx| {
            let mut group = state.map().groups()[&GroupId(1)].clone();
            spoil(&mut group);
            state.put_group(tx, group)
        });
        assert_names(&text, invariant);
    }
}

/// A disk that holds a slot is not told to drop it, and no slot moves to a disk that still has to drop it.
#[test]
fn slots_in_use_are_not_dropped() {
    let garbage = |group: &Group, disk: u32| {
        let slots = vec![wire::GarbageSlot { slot: 0, disk }];
        (t::extent_key(group.id, t::WHOLE_SLOT), wire::GarbageRow { slots, ..Default::default() })
    };
    let text = stopped_by(|state, tx| {
        let group = &state.map().groups()[&GroupId(1)];
        let (key, row) = garbage(group, group.slots[0].disk.0);
        tx.put(t::GARBAGE, key, &row);
        Ok(())
    });
    assert_names(&text, Invariant::SlotInUse);
    let text = stopped_by(|state, tx| {
        let mut group = state.map().groups()[&GroupId(1)].clone();
        let used: BTreeSet<u32> = group.disks().map(|disk| disk.0).collect();
        let free = state.map().disks().keys().find(|disk| !used.contains(&disk.0)).unwrap();
        let (key, row) = garbage(&group, free.0);
        tx.put(t::GARBAGE, key, &row);
        (group.slots[0].disk, group.epoch) = (*free, Epoch(2));
        state.put_group(tx, group)
    });
    assert_names(&text, Invariant::SlotInUse);
}

/// Rows of extents are refused if they miss too many slots, or are listed with other slots than they miss.
#[test]
fn extents_are_checked() {
    let cases = [
        (Invariant::ExtentSlots, 0b1000, 0b1000),
        (Invariant::ExtentSlots, 0b1, 0),
        (Invariant::ExtentSlots, 0, 0b1),
        (Invariant::ExtentDurable, 0b11, 0b11),
    ];
    for (invariant, missing, listed) in cases {
        let text = stopped_by(|_, tx| {
            let (_, row) = first::<wire::ExtentRow>(&tx.view(), t::EXTENTS);
            let key = t::extent_key(GroupId(1), proto::ExtentId(7));
            tx.put(t::EXTENTS, key.clone(), &wire::ExtentRow { missing, ..row });
            if listed != 0 {
                tx.put_bytes(t::INCOMPLETE, key, t::mask_value(listed));
            }
            Ok(())
        });
        assert_names(&text, invariant);
    }
}

/// An extent that is no longer in use becomes garbage, and no other extent does.
#[test]
fn extents_are_in_use_or_garbage() {
    let text = stopped_by(|_, tx| {
        let (key, _) = first::<wire::ExtentRow>(&tx.view(), t::EXTENTS);
        tx.delete(t::EXTENTS, key);
        Ok(())
    });
    assert_names(&text, Invariant::ExtentGarbage);
    let text = stopped_by(|_, tx| {
        let (key, _) = first::<wire::ExtentRow>(&tx.view(), t::EXTENTS);
        tx.put(t::GARBAGE, key, &wire::GarbageRow::default());
        Ok(())
    });
    assert_names(&text, Invariant::ExtentGarbage);
    let text = stopped_by(|_, tx| {
        let (_, row) = first::<wire::ExtentRow>(&tx.view(), t::EXTENTS);
        let key = t::extent_key(GroupId(1), proto::ExtentId(7));
        tx.put(t::GARBAGE, key.clone(), &wire::GarbageRow::default());
        tx.put(t::EXTENTS, key, &row);
        Ok(())
    });
    assert_names(&text, Invariant::ExtentGarbage);
}

/// The size and the extents in an object's row must be right.
#[test]
fn objects_are_checked() {
    type Break = fn(&mut wire::ObjectRow);
    let cases: [(Invariant, Break); 5] = [
        (Invariant::ObjectSize, |row| row.size += 1),
        (Invariant::ObjectSize, |row| row.inline = Bytes::from_static(b"x")),
        (Invariant::ObjectSize, |row| row.content = Bytes::from_static(&[1; 16])),
        (Invariant::ExtentOwner, |row| (row.size, row.extents) = (0, Vec::new())),
        (Invariant::ContentObjects, |row| {
            (row.size, row.extents, row.content) = (0, Vec::new(), Bytes::from_static(&[1; 16]));
        }),
    ];
    for (invariant, spoil) in cases {
        let text = stopped_by(|state, tx| {
            let (key, mut row) = first::<wire::ObjectRow>(&tx.view(), t::OBJECTS);
            spoil(&mut row);
            if invariant == Invariant::ObjectSize && !row.content.is_empty() {
                let page = wire::ContentRow { objects: 0, extents: row.extents.clone(), payer: 0 };
                tx.put(t::CONTENTS, t::content_key(&row.content, row.size), &page);
            }
            if invariant == Invariant::ContentObjects {
                let found = crate::versions::ObjectEntry::read(tx, proto::BucketId(1), b"k")?;
                let old = found.row.unwrap();
                state.retire_extents(tx, &old.extents).map_err(|_| corrupt("refused"))?;
            }
            tx.put(t::OBJECTS, key, &row);
            Ok(())
        });
        assert_names(&text, invariant);
    }
    let text = stopped_by(|_, tx| {
        let key = t::part_key(proto::CommandId(1), 1);
        tx.put(t::PARTS, key, &wire::PartRow { size: 1, ..Default::default() });
        Ok(())
    });
    assert_names(&text, Invariant::ObjectSize);
}

/// An open upload has to be listed, and the list of another key must not keep it.
#[test]
fn open_uploads_are_listed() {
    let row = |key: &'static [u8]| wire::UploadRow { bucket: 1, key: key.into(), ..Default::default() };
    let id = proto::CommandId(1);
    let text = stopped_by(|_, tx| {
        tx.put(t::UPLOADS, t::command_key(id), &row(b"a"));
        Ok(())
    });
    assert_names(&text, Invariant::UploadListed);
    let mut cluster = cluster();
    let mut batch = Batch::new();
    batch.put(t::UPLOADS, t::command_key(id), row(b"a").encode_to_vec());
    batch.put(t::OPEN_UPLOADS, t::open_upload_key(1, b"a", id), Bytes::new());
    cluster.kv.write(batch);
    let (mut pending, before) = (Pending::new(), cluster.state.totals.clone());
    let mut tx = Tx::new(&cluster.kv, &mut pending, 100, cluster.state.cluster_time());
    tx.put(t::UPLOADS, t::command_key(id), &row(b"b"));
    tx.put_bytes(t::OPEN_UPLOADS, t::open_upload_key(1, b"b", id), Bytes::new());
    let text = check(&cluster.state, &before, &tx).expect_err("two keys list the upload").to_string();
    assert_names(&text, Invariant::UploadListed);
}

/// Counters of buckets, parts and the cluster are refused if they do not follow the rows.
#[test]
fn counters_follow_the_rows() {
    let text = stopped_by(|_, tx| {
        tx.put(t::OBJECTS, t::object_key(proto::BucketId(1), b"new"), &wire::ObjectRow::default());
        Ok(())
    });
    assert_names(&text, Invariant::Counters);
    type Break = fn(&mut wire::BucketRow);
    let cases: [Break; 6] = [
        |row| row.objects += 1,
        |row| row.bytes -= 1,
        |row| row.older_versions += 1,
        |row| row.older_bytes += 1,
        |row| row.upload_bytes += 1,
        |row| row.upload_objects += 1,
    ];
    for spoil in cases {
        let text = stopped_by(|_, tx| {
            let (key, mut row) = first::<wire::BucketRow>(&tx.view(), t::BUCKETS);
            spoil(&mut row);
            tx.put(t::BUCKETS, key, &row);
            Ok(())
        });
        assert_names(&text, Invariant::Counters);
    }
    let text = stopped_by(|state, tx| {
        state.totals.slots_missing = 1;
        // Only commands that change rows are checked.
        let (key, mut row) = first::<wire::ExtentRow>(&tx.view(), t::EXTENTS);
        row.version += 1;
        tx.put(t::EXTENTS, key, &row);
        Ok(())
    });
    assert_names(&text, Invariant::Counters);
}

/// Damaged rows stop the server at the next command that needs them, before anything is written. The rows here are a bucket that
/// counts no objects, an extent that is too short, and a tenant whose usage is too low.
#[test]
fn damaged_rows_stop_the_server() {
    let deletes = |mut cluster: Cluster| {
        let command_id = cluster.command_id();
        let delete = wire::DeleteObject {
            tenant: "t".into(),
            bucket: "b".into(),
            key: Bytes::from_static(b"k"),
            command_id,
            ..Default::default()
        };
        let action = Some(Action::DeleteObject(delete));
        let command = wire::Command { proposed_ms: cluster.now_ms, action, ..Default::default() };
        let outcome = cluster.state.apply(&cluster.kv, 100, command, &mut cluster.pending);
        outcome.expect_err("the object is deleted").to_string()
    };
    let mut damaged = cluster();
    let (key, row) = first::<wire::BucketRow>(&damaged.kv, t::BUCKETS);
    let mut batch = Batch::new();
    batch.put(t::BUCKETS, key, wire::BucketRow { objects: 0, ..row }.encode_to_vec());
    damaged.kv.write(batch);
    damaged.state = MetaState::load(&damaged.kv).unwrap();
    assert_names(&deletes(damaged), Invariant::Counters);

    let mut damaged = cluster();
    let (key, row) = first::<wire::ExtentRow>(&damaged.kv, t::EXTENTS);
    let mut batch = Batch::new();
    batch.put(t::EXTENTS, key, wire::ExtentRow { length: 5, ..row }.encode_to_vec());
    damaged.kv.write(batch);
    assert_names(&deletes(damaged), Invariant::ExtentOwner);

    let mut damaged = cluster();
    damaged.state.forge_usage().clear();
    assert_names(&deletes(damaged), Invariant::Counters);
}

/// The page for operators has a line for each invariant, and no other lines.
#[test]
fn invariants_are_documented() {
    let page = include_str!("../../../../docs/reference/invariants.md");
    let lines = page.lines().filter_map(|line| line.strip_prefix("| INV-")?.split_once(' '));
    let documented: Vec<u8> = lines.map(|(number, _)| number.parse().unwrap()).collect();
    let known: Vec<u8> = Invariant::ALL.iter().map(|invariant| invariant.number()).collect();
    assert_eq!(documented, known);
}
