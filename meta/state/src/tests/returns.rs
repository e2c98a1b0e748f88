//! Versions return from a vault with their ids, and the later decision wins.

use proto::limits::{DAY_MS, HOUR_MS};
use wire::{Collection, CopyRow, Need, Versioning};

use super::restores::exactly;
use super::*;
use crate::sites::{get_decision, list_rows, plan_return};

impl Cluster {
    /// The versions of bucket `b`, as a vault would copy them.
    fn point(&self) -> Vec<CopyRow> {
        let list = message!(ListRows, collection: Collection::new("t", "b"));
        let rows = list_rows(&self.state, &self.pending.over(&self.kv), &list).unwrap().rows;
        rows.into_iter().filter(|row| !row.is_record()).collect()
    }

    fn return_order(&mut self, point_ms: u64, keeps_later: bool, rows: &[CopyRow]) -> wire::ReturnVersions {
        self.pass(1);
        let arrival = |row: &CopyRow| {
            let inline = if row.object().is_marker { "" } else { "NIGHTLY" };
            message!(Arrival, row: row.clone(), inline: inline)
        };
        let added = Vec::from_iter(rows.iter().map(arrival));
        let id = self.command_id();
        message!(ReturnVersions, command_id: id, collection: Collection::new("t", "b"), point_ms: point_ms, keeps_later: keeps_later, added: added)
    }

    fn needs_of_return(&self, order: &wire::ReturnVersions) -> Vec<Need> {
        let plan = message!(PlanReturn, order: order.clone());
        let reply = plan_return(&self.state, &self.pending.over(&self.kv), &plan).unwrap();
        reply.added().chain(reply.removed()).collect()
    }

    fn give_back(&mut self, order: wire::ReturnVersions) -> Option<ErrorCode> {
        self.send("operator/carol", Action::ReturnVersions(order))
    }

    fn keep_versions(&mut self) {
        assert_eq!(
            self.set_as("NIGHTLY", message!(SetBucket, versioning: i32::from(Versioning::Enabled))),
            None
        );
    }
}

/// A site that has never seen the versions gets them exactly, and its next put lies above them.
#[test]
fn a_rebuilt_site_gets_ids_order_and_markers() {
    let mut source = Cluster::with_authors();
    source.keep_versions();
    for _ in 0..20 {
        source.put_files("NIGHTLY", "b", 0..2);
    }
    source.delete_files("NIGHTLY", "b", 0..1);
    let mut site = Cluster::with_authors();
    site.pass(HOUR_MS);
    let order = site.return_order(source.now_ms + 1, true, &source.point());
    assert_eq!(site.give_back(order), Some(ErrorCode::WrongBucketState));

    site.keep_versions();
    let order = site.return_order(source.now_ms + 1, true, &source.point());
    assert_eq!(site.give_back(order.clone()), None);
    assert_eq!(site.point(), source.point());
    assert!(site.needs_of_return(&order).iter().all(|need| *need == Need::Nothing));
    site.put_files("OTHER", "b", 0..1);
    assert!(site.point()[0].object().version > source.point()[0].object().version);
    site.verify();
}

/// The vault has the attack, and a restore has undone it since. The older date of the original does not let the attack back in.
#[test]
fn a_later_restore_stays() {
    for is_versioned in [false, true] {
        let mut cluster = Cluster::with_authors();
        if is_versioned {
            cluster.keep_versions();
        }
        cluster.put_files("NIGHTLY", "b", 0..1);
        let before_ms = cluster.now_ms;
        cluster.put_files("THIEF", "b", 0..1);
        let attacked = cluster.point();
        let point_ms = cluster.now_ms + 1;
        cluster.restore_as(&exactly(before_ms), 0);
        let restored = cluster.point();

        let order = cluster.return_order(point_ms, true, &attacked);
        assert_eq!(cluster.needs_of_return(&order)[0], Need::KeepLater);
        assert_eq!(cluster.give_back(order), None);
        assert_eq!(cluster.point(), restored);
        let get = message!(GetDecision, collection: Collection::new("t", "b"), key: "0");
        let decision = get_decision(&cluster.state, &cluster.pending.over(&cluster.kv), &get).unwrap();
        assert!(decision.is_of_recovery && decision.decided_ms >= point_ms, "{decision:?}");

        // An operator can still choose that point.
        let order = cluster.return_order(point_ms, false, &attacked);
        assert_eq!(cluster.give_back(order), None);
        assert_eq!(cluster.point()[0].object(), attacked[0].object());
        cluster.verify();
    }
}

/// Neither other bytes under a known id nor a weaker lock get in, and a retention ends with the longest one.
#[test]
fn a_lying_vault_changes_no_version() {
    let mut cluster = Cluster::with_authors();
    cluster.keep_versions();
    let default = message!(DefaultRetention, mode: i32::from(wire::LockMode::Compliance), period_ms: DAY_MS);
    let id = cluster.command_id();
    let lock = message!(SetBucketLock, tenant: "t", bucket: "b", default_retention: default, command_id: id);
    assert_eq!(cluster.send("NIGHTLY", Action::SetBucketLock(lock)), None);
    cluster.put_files("NIGHTLY", "b", 0..1);
    let true_rows = cluster.point();
    let forged = |change: fn(&mut wire::Object)| {
        let mut row = true_rows[0].clone();
        change(row.object.as_mut().unwrap());
        [row]
    };

    let mut removal = cluster.return_order(1, false, &[]);
    removal.removed.push(message!(Surplus, name: true_rows[0].name()));
    let orders = [
        (cluster.return_order(1, false, &forged(|object| object.crc32c ^= 1)), Need::Conflict),
        (cluster.return_order(1, false, &forged(|object| object.s3 = None)), Need::Nothing),
        (removal, Need::Locked),
    ];
    for (order, need) in orders {
        assert_eq!(cluster.needs_of_return(&order), [need]);
        assert_eq!(cluster.give_back(order), None);
        assert_eq!(cluster.point(), true_rows);
    }

    let for_ever = forged(|object| {
        object.s3.as_mut().unwrap().lock.as_mut().unwrap().retention.as_mut().unwrap().until_ms = 1 << 46
    });
    let order = cluster.return_order(1, false, &for_ever);
    assert_eq!(cluster.give_back(order), None);
    let until_ms = cluster.point()[0].object().s3.clone().unwrap().lock.unwrap().retention.unwrap().until_ms;
    assert!(until_ms <= cluster.now_ms + cluster.state.safeguards().longest_retention_ms);
}
