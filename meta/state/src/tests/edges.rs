//! Queries and commands at the edges of their rules.

use std::time::Duration;

use env::Monotonic;
use proto::DiskId;

use super::*;
use crate::features::expiry::Search;
use crate::features::list::briefly;

/// The numbers of small and other groups for a put of unknown size, while the first disks are full.
fn offered(cluster: &Cluster, bucket: &str, full: u32) -> Option<(usize, usize)> {
    let open =
        wire::OpenPut { tenant: "t".into(), bucket: bucket.into(), size_unknown: true, ..Default::default() };
    let (tried, full_disks) = (BTreeSet::new(), (1..=full).map(DiskId).collect());
    let now = Timestamp::from_millis(cluster.now_ms);
    match open_put(
        &cluster.state,
        &open,
        OpenOptions { spread: 0, now, tried: &tried, full_disks: &full_disks },
    ) {
        Ok(Opened::Granted(reply)) => Some((reply.small_groups.len(), reply.groups.len())),
        _ => None,
    }
}

/// A group is offered as long as just enough of its slots have room. Small objects may find a place when others do not.
#[test]
fn puts_beside_full_disks() {
    let mut cluster = Cluster::with_racks(3);
    assert!(matches!(offered(&cluster, "b", 2), Some((_, 1..))));
    assert_eq!(offered(&cluster, "b", 6), None);
    let Action::CreateProfile(profile) = cluster.profile("strict") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile {
        min_durable: 3,
        small_bytes_max: 1 << 16,
        ..profile
    }));
    let bucket = cluster.bucket("c", "strict");
    cluster.done(bucket);
    assert!(matches!(offered(&cluster, "c", 2), Some((1.., 0))));
}

/// An entry of a listing has no field that grows with the parts of its object.
#[test]
fn listed_objects_are_brief() {
    let object = |parts: usize| {
        let encryption =
            Some(wire::Encryption { salts: vec![Default::default(); parts], ..Default::default() });
        let facts =
            wire::S3Facts { part_sizes: vec![Default::default(); parts], encryption, ..Default::default() };
        wire::Object { s3: Some(facts), ..Default::default() }
    };
    assert_eq!(briefly(object(10_000)), object(0));
}

/// After a search for expired objects, the leader rests until the next one is due, but no longer after a stall.
#[test]
fn searches_for_expired_objects_rest() {
    let mut cluster = Cluster::with_racks(3);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::S3.number() }));
    let commit = cluster.inline("k", b"x");
    cluster.commit(commit);
    let rules = vec![wire::ExpiryRule { after_ms: MINUTE_MS, ..Default::default() }];
    let (tenant, bucket, command_id) = ("t".into(), "b".into(), cluster.command_id());
    let expiry = Some(wire::ExpiryRules { rules });
    cluster.done(Action::SetBucket(wire::SetBucket {
        tenant,
        bucket,
        expiry,
        command_id,
        ..Default::default()
    }));
    cluster.flush();
    let (mut search, later) = (Search::default(), Timestamp::from_millis(100 * START_MS));
    let finds = [0, 30, 59, 60].map(|second| {
        let clock = Monotonic::new(Duration::from_secs(second));
        search.next(&cluster.kv, later, clock, Duration::from_secs(60)).unwrap().is_some()
    });
    assert_eq!(finds, [true, false, false, true]);
}

/// A report of a dropped extent that arrives twice writes nothing the second time.
#[test]
fn a_repeated_report_writes_no_row() {
    let mut cluster = Cluster::with_racks(3);
    for _ in 0..2 {
        let commit = cluster.extents("k", &[100_000]).unwrap();
        cluster.commit(commit);
    }
    let report = report(1, cluster.take(1, 3));
    let writes = [(); 2].map(|()| {
        cluster.flush();
        cluster.done(Action::ReportWork(report.clone()));
        !cluster.pending.is_empty()
    });
    assert_eq!(writes, [true, false]);
}
