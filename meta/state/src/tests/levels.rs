//! Tests of feature levels, and of commands that need one.

use super::*;

fn raise(level: u32) -> Action {
    Action::RaiseLevel(wire::RaiseLevel { level })
}

/// An action that needs a level is refused before the cluster has reached it. Levels never fall. The state of the first level has
/// the same bytes as a state from before levels.
#[test]
fn levels_rise() {
    let mut cluster = Cluster::with_racks(3);
    assert_eq!(cluster.state.level(), Level::FIRST);
    let command_id = cluster.command_id();
    let rm = Action::DeleteTenant(wire::DeleteTenant { tenant: "t".into(), command_id });
    cluster.refused(rm.clone(), ErrorCode::UpgradeNeeded, "clusterctl upgrade finalize");
    cluster.done(raise(1));
    assert_eq!(cluster.state.totals().level, 0);
    cluster.done(raise(2));
    cluster.done(raise(1));
    assert_eq!(cluster.state.level(), Level::REMOVAL);
    cluster.refused(rm, ErrorCode::NotEmpty, "1 buckets");
    cluster.verify();
}

/// A cluster may begin at any level. Repeating the bootstrap changes nothing.
#[test]
fn clusters_begin_at_a_level() {
    let mut cluster = Cluster::empty();
    let found =
        |level| Action::FoundCluster(wire::FoundCluster { cluster_id: Bytes::from_static(&[7; 16]), level });
    cluster.done(found(2));
    cluster.done(found(0));
    assert_eq!(cluster.state.level(), Level::REMOVAL);
}

/// Only an empty bucket or tenant is removed. The command may be repeated, and the name may be used again for another bucket.
#[test]
fn empty_buckets_and_tenants_are_removed() {
    let mut cluster = Cluster::with_racks(3);
    cluster.done(raise(2));
    let put = cluster.inline("k", b"x");
    cluster.done(Action::CommitObject(put));
    let rm = |cluster: &mut Cluster| {
        let command_id = cluster.command_id();
        Action::DeleteBucket(wire::DeleteBucket { tenant: "t".into(), bucket: "b".into(), command_id })
    };
    let early = rm(&mut cluster);
    cluster.refused(early, ErrorCode::NotEmpty, "1 objects");
    let command_id = cluster.command_id();
    let delete = wire::DeleteObject {
        tenant: "t".into(),
        bucket: "b".into(),
        key: Bytes::from_static(b"k"),
        command_id,
        ..Default::default()
    };
    cluster.done(Action::DeleteObject(delete));
    let first = rm(&mut cluster);
    cluster.done(first.clone());
    cluster.done(first);
    let second = rm(&mut cluster);
    cluster.refused(second, ErrorCode::NoSuchBucket, "no bucket b");
    let command_id = cluster.command_id();
    let rm_tenant = Action::DeleteTenant(wire::DeleteTenant { tenant: "t".into(), command_id });
    cluster.done(rm_tenant.clone());
    cluster.done(rm_tenant);
    let command_id = cluster.command_id();
    let again = Action::DeleteTenant(wire::DeleteTenant { tenant: "t".into(), command_id });
    cluster.refused(again, ErrorCode::NoSuchTenant, "no tenant t");
    cluster.verify();
    let command_id = cluster.command_id();
    cluster.done(Action::CreateTenant(wire::CreateTenant { tenant: "t".into(), command_id }));
    let bucket = cluster.bucket("b", "rs-2-1");
    let Outcome::CreateBucket(made) = cluster.done(bucket) else { panic!("no bucket") };
    assert_eq!(made.bucket.map(|bucket| bucket.id), Some(2));
    cluster.verify();
}

/// A policy names single objects only from level 5 on, since older servers would drop them. Their keys are checked.
#[test]
fn policies_for_single_objects_need_their_level() {
    let mut cluster = Cluster::with_racks(3);
    let publish = |cluster: &mut Cluster, read_keys: Vec<Bytes>| {
        Action::SetBucket(wire::SetBucket {
            tenant: "t".into(),
            bucket: "b".into(),
            command_id: cluster.command_id(),
            allows_public: Some(true),
            policy: Some(wire::BucketPolicy { read_keys, ..Default::default() }),
            ..Default::default()
        })
    };
    cluster.done(raise(4));
    let single = publish(&mut cluster, vec!["logo.png".into()]);
    cluster.refused(single.clone(), ErrorCode::UpgradeNeeded, "clusterctl upgrade finalize");
    cluster.done(raise(5));
    cluster.done(single);
    let empty = publish(&mut cluster, vec![Bytes::new()]);
    cluster.refused(empty, ErrorCode::InvalidRequest, "key");
    let long = publish(&mut cluster, vec!["k".repeat(1024).into(); 21]);
    cluster.refused(long, ErrorCode::InvalidRequest, "the keys in a policy");
    cluster.verify();
}
