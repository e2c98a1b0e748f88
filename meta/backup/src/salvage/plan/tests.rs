//! Tests of plans, with invented shards.

use bytes::Bytes;
use proto::hint::MATRIX;
use proto::{CommandId, GroupId, ShardName, StripeIndex, TenantTag, Timestamp};

use super::*;
use crate::salvage::inventory::FoundShard;

/// Bytes of a full stripe.
pub(crate) const FULL: u64 = 4 * 65_536;

/// The hint of an object that is coded as `4 + 2`.
pub(crate) fn hint(key: &str, put: u64) -> ObjectHint {
    ObjectHint {
        tenant: "dijon".parse().unwrap(),
        tenant_created_ms: 0,
        bucket: "files".parse().unwrap(),
        key: key.parse().unwrap(),
        put: ExtentId::new(Timestamp::from_millis(put), 0),
        extent: 0,
        extent_offset: 0,
        stripe_bytes: u32::try_from(FULL).unwrap(),
        object_bytes: None,
        k: 4,
        m: 2,
        shard_bytes: 65_536,
        matrix: MATRIX,
        part: None,
        encryption: Bytes::new(),
        origin: None,
    }
}

pub(crate) fn header(hint: &ObjectHint, stripe: u32, slot: u8) -> FoundShard {
    let geometry = Geometry::new(hint.k, hint.m, hint.shard_bytes).unwrap();
    let shard_bytes = u32::try_from(geometry.shard_bytes_for(hint.stripe_bytes as usize)).unwrap();
    let extent = ExtentId(hint.put.0 + u128::from(hint.extent));
    let name = ShardName { group: GroupId(1), extent, stripe: StripeIndex(stripe), slot: SlotIndex(slot) };
    let tenant_tag = TenantTag::of(&hint.tenant);
    FoundShard { name, shard_bytes, tenant_tag, hint: hint.encode() }
}

/// Adds a stripe of which these slots were found. Slot i is on disk i.
pub(crate) fn stripe(found: &mut Inventory, hint: &ObjectHint, stripe: u32, slots: &[u8]) {
    slots.iter().for_each(|slot| found.add(usize::from(*slot), &header(hint, stripe, *slot)));
}

/// A last stripe of 100 bytes.
pub(crate) fn short(hint: &ObjectHint) -> ObjectHint {
    ObjectHint { stripe_bytes: 100, ..hint.clone() }
}

pub(crate) fn planned(found: &Inventory) -> Plan {
    plan(found, &Filter::default())
}

/// A version is complete with any `k` shards of each stripe. Its end is certain after a short stripe.
#[test]
fn any_k_shards_are_enough() {
    let (mut found, hint) = (Inventory::default(), hint("a", 1));
    stripe(&mut found, &hint, 0, &[0, 1, 2, 3, 4, 5]);
    stripe(&mut found, &hint, 1, &[1, 2, 4, 5]);
    stripe(&mut found, &short(&hint), 2, &[0, 3, 4, 5]);
    let plan = planned(&found);
    let [object] = &plan.objects[..] else { panic!("{plan:?}") };
    let [version] = &object.versions[..] else { panic!("{object:?}") };
    assert!(object.lost.is_empty());
    assert_eq!((version.bytes, version.end, version.parts.len()), (2 * FULL + 100, End::Certain, 3));
    assert_eq!((plan.bytes(), plan.nameless, plan.refused.len()), (2 * FULL + 100, 0, 0));
}

/// Stripes with too few shards, and bytes without a stripe, are reported. Two shards of one slot count once.
#[test]
fn what_is_missing_is_named() {
    let (mut found, hint) = (Inventory::default(), hint("a", 1));
    stripe(&mut found, &hint, 0, &[0, 1, 2]);
    found.add(9, &header(&hint, 0, 2));
    stripe(&mut found, &short(&hint), 3, &[0, 1, 2, 3]);
    let plan = planned(&found);
    let object = &plan.objects[0];
    assert!(object.versions.is_empty());
    let name = StripeName {
        group: GroupId(1),
        extent: hint.put,
        stripe: StripeIndex(0),
        tag: TenantTag::of(&hint.tenant),
    };
    let bytes = u32::try_from(FULL).unwrap();
    assert_eq!(
        object.lost[0].missing,
        [
            Missing::Shards { offset: 0, bytes, stripe: name, found: 3, needed: 4 },
            Missing::Bytes { from: FULL, to: 3 * FULL },
        ]
    );
}

/// If the last stripe is full, the announced length decides. Equal: the version is complete. Longer: bytes are missing.
/// Shorter: the announcement was wrong, and the end is unknown. No announcement: the end is unknown.
#[test]
fn ends_of_full_stripes() {
    for (announced, expected) in [
        (None, Some(End::Open)),
        (Some(2 * FULL), Some(End::Announced)),
        (Some(2 * FULL + 1), None),
        (Some(FULL), Some(End::Open)),
    ] {
        let mut found = Inventory::default();
        let hint = ObjectHint { object_bytes: announced, ..hint("a", 1) };
        stripe(&mut found, &hint, 0, &[0, 1, 2, 3]);
        stripe(&mut found, &hint, 1, &[0, 1, 2, 3]);
        let plan = planned(&found);
        let object = &plan.objects[0];
        assert_eq!(object.versions.first().map(|version| version.end), expected, "{announced:?}");
        let missing = object.lost.first().map(|version| version.missing.clone());
        let expected = expected.is_none().then(|| vec![Missing::Bytes { from: 2 * FULL, to: 2 * FULL + 1 }]);
        assert_eq!(missing, expected, "{announced:?}");
    }
}

/// An abandoned extent continues in another extent. If both have a stripe, the stripe with enough shards is used, and the
/// later one if both have enough.
#[test]
fn extents_follow_each_other() {
    let (mut found, first) = (Inventory::default(), hint("a", 1));
    let second = ObjectHint { extent: 1, extent_offset: FULL, ..first.clone() };
    stripe(&mut found, &first, 0, &[0, 1, 2, 3]);
    stripe(&mut found, &first, 1, &[0, 1, 2, 3, 4]);
    stripe(&mut found, &first, 2, &[0]);
    stripe(&mut found, &second, 0, &[2, 3, 4, 5]);
    stripe(&mut found, &second, 1, &[2, 3, 4, 5]);
    stripe(&mut found, &short(&second), 2, &[2, 3, 4, 5]);
    let plan = planned(&found);
    let version = &plan.objects[0].versions[0];
    assert_eq!((version.bytes, version.end), (3 * FULL + 100, End::Certain));
    let copies = |part: &Part| part.copies.iter().map(|copy| copy.extent).collect::<Vec<_>>();
    assert_eq!(version.parts.iter().map(copies).collect::<Vec<_>>(), [vec![0], vec![1, 0], vec![1], vec![1]]);
}

/// The newest complete version comes first, then older ones, then versions with an unknown end. Lost versions are separate.
#[test]
fn the_newest_whole_version_is_best() {
    let mut found = Inventory::default();
    for put in [3, 5, 4] {
        stripe(&mut found, &short(&hint("a", put)), 0, &[0, 1, 2, 3]);
    }
    stripe(&mut found, &hint("a", 7), 0, &[0, 1, 2, 3]);
    stripe(&mut found, &short(&hint("a", 9)), 0, &[0, 1]);
    let plan = planned(&found);
    let puts =
        |versions: &[Version]| versions.iter().map(|v| v.put.granted().as_millis()).collect::<Vec<_>>();
    let object = &plan.objects[0];
    assert_eq!((puts(&object.versions), puts(&object.lost)), (vec![5, 4, 3, 7], vec![9]));
}

/// The parts of an upload are one version, in the order of their numbers. If a part was sent again, the last one counts.
#[test]
fn uploads_are_put_together() {
    let mut found = Inventory::default();
    let part = |put, number| ObjectHint { part: Some((CommandId(7), number)), ..hint("a", put) };
    stripe(&mut found, &part(3, 1), 0, &[0, 1, 2, 3]);
    stripe(&mut found, &short(&part(3, 1)), 1, &[0, 1, 2, 3]);
    stripe(&mut found, &short(&part(1, 2)), 0, &[0, 1]);
    stripe(&mut found, &short(&part(2, 2)), 0, &[0, 1, 2, 3]);
    stripe(&mut found, &short(&hint("a", 4)), 0, &[0, 1, 2, 3]);
    let versions = planned(&found).objects.remove(0).versions;
    let brief = |version: &Version| (version.put.granted().as_millis(), version.bytes, version.end);
    let expected = [(4, 100, End::Certain), (3, FULL + 200, End::Open)];
    assert_eq!(versions.iter().map(brief).collect::<Vec<_>>(), expected);
    let offsets: Vec<u64> = versions[1].parts.iter().map(|part| part.offset).collect();
    assert_eq!(offsets, [0, FULL, FULL + 100]);
}

/// A shard never counts for another tenant. Invalid hints and stripes without a hint are counted.
#[test]
fn hostile_hints_are_refused() {
    let mut found = Inventory::default();
    let foreign = TenantTag::of(&"beaune".parse().unwrap());
    let odd = |hint: &ObjectHint, encoded: Bytes| FoundShard { hint: encoded, ..header(hint, 0, 0) };
    let good = short(&hint("a", 1));
    stripe(&mut found, &good, 0, &[0, 1, 2, 3]);
    for slot in 0..4 {
        found.add(0, &FoundShard { tenant_tag: foreign, ..header(&good, 0, slot) });
    }
    found.add(0, &odd(&hint("b", 2), Bytes::from("rubbish")));
    found.add(0, &header(&ObjectHint { matrix: 99, ..hint("c", 3) }, 0, 0));
    found.add(0, &header(&hint("d", 4), u32::MAX, 0));
    found.add(0, &odd(&hint("e", 5), Bytes::new()));
    let plan = planned(&found);
    assert_eq!(plan.objects.len(), 1);
    assert_eq!(plan.objects[0].versions.len(), 1);
    assert_eq!((plan.nameless, plan.refused.values().sum::<u64>(), plan.refused.len()), (1, 4, 4));
}

/// Shards without a hint are used if the hints of their stripe agree. Shards with a wrong length or slot do not count.
#[test]
fn shards_without_a_hint_go_with_the_others() {
    let good = short(&hint("a", 1));
    let silent = FoundShard { hint: Bytes::new(), ..header(&good, 0, 3) };
    let whole = |extra: &[FoundShard]| {
        let mut found = Inventory::default();
        stripe(&mut found, &good, 0, &[0, 1, 2]);
        extra.iter().for_each(|header| found.add(7, header));
        planned(&found).objects.iter().any(|object| !object.versions.is_empty())
    };
    assert!(!whole(&[]) && whole(std::slice::from_ref(&silent)));
    let other = FoundShard { hint: short(&hint("z", 1)).encode(), ..header(&good, 0, 4) };
    assert!(!whole(&[silent.clone(), other]));
    let mut long = silent.clone();
    long.shard_bytes += 64;
    let mut beyond = silent;
    beyond.name.slot = SlotIndex(6);
    assert!(!whole(&[long]) && !whole(&[beyond]));
}

/// Filters select objects. A key that is a directory in the path of another key is marked.
#[test]
fn filters_and_directories() {
    let mut found = Inventory::default();
    for key in ["a", "a/b", "a-b", "c"] {
        stripe(&mut found, &short(&hint(key, 1)), 0, &[0, 1, 2, 3]);
    }
    let keys = |filter: Filter| {
        let objects = plan(&found, &filter).objects;
        objects.iter().map(|o| (o.name.key.to_string(), o.is_directory)).collect::<Vec<_>>()
    };
    let all = [("a", true), ("a-b", false), ("a/b", false), ("c", false)];
    assert_eq!(keys(Filter::default()), all.map(|(key, is)| (key.to_owned(), is)));
    let prefix = Filter { prefix: "a/".to_owned(), ..Filter::default() };
    assert_eq!(keys(prefix), [("a/b".to_owned(), false)]);
    let nobody = Filter { tenant: "beaune".parse().ok(), ..Filter::default() };
    assert!(keys(nobody).is_empty());
    let nowhere = Filter { bucket: "other".parse().ok(), ..Filter::default() };
    assert!(keys(nowhere).is_empty());
}

/// A put has two extents: two stripes, and 100 bytes. The short stripe with which the first one ends under `3 + 2` is not the end of
/// the put, and stripes of both codes complete each other.
#[test]
fn recoded_stripes_are_joined() {
    let old = hint("a", 1);
    let length = |length| proto::wire::ExtentRef { id: old.put.to_wire(), group: 1, length };
    let new = ObjectHint {
        k: 3,
        stripe_bytes: 3 << 16,
        extent: 5,
        origin: Some(old.origin_of(&length(2 * FULL))),
        ..old.clone()
    };
    let mut found = Inventory::default();
    stripe(&mut found, &old, 0, &[0, 1, 2, 3]);
    stripe(&mut found, &new, 0, &[0]);
    stripe(&mut found, &new, 1, &[0, 1, 4]);
    stripe(&mut found, &ObjectHint { stripe_bytes: 2 << 16, ..new.clone() }, 2, &[0, 1, 2]);
    let outline = |found: &Inventory| {
        let version = &planned(found).objects[0].versions[0];
        (Vec::from_iter(version.parts.iter().map(|part| part.bytes)), version.end)
    };
    assert_eq!(outline(&found), (vec![4 << 16, 2 << 16, 2 << 16], End::Open));
    let last = ObjectHint { extent: 6, extent_offset: 2 * FULL, ..short(&old) };
    stripe(
        &mut found,
        &ObjectHint { k: 3, origin: Some(last.origin_of(&length(100))), ..last },
        0,
        &[2, 3, 4],
    );
    assert_eq!(outline(&found), (vec![4 << 16, 2 << 16, 2 << 16, 100], End::Certain));
}

/// A recoded shard has valid checksums and a wrong byte. It is reconstructed from the others, or else nothing is saved.
#[test]
fn a_rejected_attempt_gives_no_wrong_bytes() {
    use futures_util::FutureExt;

    use crate::salvage::read;

    struct WrongFirstShard(Vec<Bytes>);

    impl read::Disks for WrongFirstShard {
        async fn read(&self, _: usize, shard: ShardName) -> Result<Bytes, String> {
            let flip = u8::from(shard.slot.0 == 0);
            Ok(self.0[usize::from(shard.slot.0)].iter().map(|byte| byte ^ flip).collect())
        }
    }

    let bytes = Bytes::from_iter(0..128);
    let codec = codec::Codec::new(Geometry::new(2, 1, 65_536).unwrap());
    let disks = WrongFirstShard(codec.encode(bytes.clone()).unwrap().into_shards());
    let origin = proto::wire::Origin { group: 1, extent: ExtentId(1).to_wire(), ..Default::default() };
    let object = ObjectHint {
        k: 2,
        m: 1,
        shard_bytes: 65_536,
        stripe_bytes: 128,
        origin: Some(origin),
        ..hint("a", 1)
    };
    let hint = proto::hint::with_digests(
        &object.encode(),
        codec::StripeDigests::of(&codec, &bytes).unwrap().as_slice(),
    );
    let read_from = |slots: u8| {
        let mut inventory = Inventory::default();
        for slot in (0..slots).map(SlotIndex) {
            let extent = ExtentId::of_recoding(Timestamp::from_millis(1), 1);
            let name = ShardName { group: GroupId(2), extent, stripe: StripeIndex(0), slot };
            let tenant_tag = TenantTag::of(&object.tenant);
            inventory
                .add(slot.0.into(), &FoundShard { name, shard_bytes: 64, tenant_tag, hint: hint.clone() });
        }
        let plan = plan(&inventory, &Filter::default());
        read::part(&disks, &read::Codecs::default(), &plan.objects[0].versions[0].parts[0])
            .now_or_never()
            .unwrap()
    };
    assert_eq!(read_from(3).unwrap().concat(), bytes);
    assert!(read_from(2).unwrap_err().contains("does not match its digest"));
}
