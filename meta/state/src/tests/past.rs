//! Undeletes and restores agree on the versions that a key had at a time.

use super::*;
use crate::features::get::get_object;
use crate::features::undelete::find_deleted;

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_ledgers();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::HISTORIES.number() }));
    cluster
}

impl Cluster {
    fn put_all(&mut self, keys: &[&str], content: &[u8]) {
        for key in keys {
            let commit = self.inline(key, content);
            self.commit(commit);
        }
    }

    /// Imports an empty object with a date of 1970.
    fn import(&mut self, key: &'static str) {
        let row = wire::CopyRow::from(message!(Object, key: key, modified_ms: 1_u64));
        let id = self.command_id();
        self.done(Action::ImportVersions(message!(ImportVersions, command_id: id, tenant: "t", bucket: "b", added: [message!(Arrival, row: row)])));
    }

    /// A time after all earlier commands, and before all later ones.
    fn moment(&mut self) -> u64 {
        self.pass(2);
        self.now_ms - 1
    }

    fn size_of(&self, key: &'static str) -> Option<u64> {
        let get = message!(GetObject, tenant: "t", bucket: "b", key: key);
        Some(get_object(&self.state, &self.pending.over(&self.kv), &get).ok()?.object?.size)
    }

    fn sizes_to_undelete(&self, as_of_ms: u64) -> Vec<u64> {
        let find = message!(FindDeleted, tenant: "t", bucket: "b", as_of_ms: as_of_ms);
        find_deleted(&self.state, &self.pending.over(&self.kv), &find)
            .unwrap()
            .versions
            .iter()
            .map(|it| it.size)
            .collect()
    }
}

/// Only the version of another writer counts as lost.
#[test]
fn an_import_is_undone_by_its_arrival() {
    let mut cluster = cluster();
    cluster.put_all(&["edited"], b"own");
    let before = cluster.moment();
    ["edited", "edited", "new", "new"].into_iter().for_each(|key| cluster.import(key));
    assert_eq!(cluster.state.ledger_status("t").unwrap().lost.unwrap().versions, 1);
    assert_eq!(cluster.sizes_to_undelete(before), [3]);
    cluster.restore_as(&message!(Restore, tenant: "t", as_of_ms: before, removes_newer: true), 1);
    assert_eq!(["edited", "new"].map(|key| cluster.size_of(key)), [Some(3), None]);
}

/// Cluster time may stand still after the importer has looked at it. A version with another time would count as foreign for ever.
#[test]
fn an_import_keeps_its_time_or_is_refused() {
    let mut cluster = cluster();
    let row = wire::CopyRow::from(message!(Object, key: "early", modified_ms: cluster.now_ms + 2_000));
    let id = cluster.command_id();
    let import = message!(ImportVersions, command_id: id, tenant: "t", bucket: "b", added: [message!(Arrival, row: row)]);
    cluster.refused(Action::ImportVersions(import), ErrorCode::InvalidRequest, "later than cluster time");
    assert_eq!(cluster.size_of("early"), None);
}

#[test]
fn a_restore_takes_a_prefix_or_one_key() {
    for (is_key, sizes) in [(true, [1, 3, 1, 1]), (false, [1, 3, 3, 1])] {
        let mut cluster = cluster();
        let keys = ["a", "b", "b/c", "c"];
        cluster.put_all(&keys, b"old");
        let then = cluster.moment();
        cluster.put_all(&keys, b"x");
        let restore = message!(Restore, tenant: "t", bucket: "b", as_of_ms: then, prefix: "b", is_key: is_key, removes_newer: true);
        cluster.restore_as(&restore, 1);
        assert_eq!(keys.map(|key| cluster.size_of(key)), sizes.map(Some));
    }
}

/// A new bucket takes the name while a task still empties the old one.
#[test]
fn versions_leave_with_their_bucket() {
    let mut cluster = cluster();
    cluster.put_all(&["old"], b"old");
    let with_old = cluster.moment();
    let task = cluster.state.totals.next_task.max(1);
    let [delete, create] = [(); 2].map(|()| cluster.command_id());
    cluster.done(Action::BeginTask(
        message!(BeginTask, command_id: delete, kind: wire::TaskKind::DeleteBucket, tenant: "t", bucket: "b"),
    ));
    cluster.done(Action::CreateBucket(
        message!(CreateBucket, command_id: create, tenant: "t", bucket: "b", profile: "rs-2-1"),
    ));
    let with_new = cluster.moment();
    while cluster.state.task_rows().active().next().is_some() {
        cluster.done(Action::Clear(wire::Clear { task }));
    }
    for (as_of_ms, size) in [(with_new, None), (with_old, Some(3))] {
        assert_eq!(cluster.sizes_to_undelete(as_of_ms), Vec::from_iter(size));
        cluster.restore_as(&message!(Restore, tenant: "t", as_of_ms: as_of_ms), 0);
        assert_eq!(cluster.size_of("old"), size);
    }
}

#[test]
fn a_running_restore_refuses_a_thaw() {
    let mut cluster = cluster();
    let restore = message!(Restore, tenant: "t", as_of_ms: cluster.moment());
    cluster.freeze(true);
    let [begin, thaw] = [(); 2].map(|()| cluster.command_id());
    cluster.done(Action::BeginRestore(message!(BeginRestore, command_id: begin, restore: restore)));
    assert_eq!(
        cluster.send("operator/alice", Action::Thaw(message!(Thaw, command_id: thaw))),
        Some(ErrorCode::Locked)
    );
}

/// A restore moves no slot, so the answer of `can-stop` stays the same.
#[test]
fn a_running_restore_keeps_no_node_from_stopping() {
    let mut cluster = cluster();
    let restore = message!(Restore, tenant: "t", as_of_ms: cluster.moment());
    cluster.freeze(true);
    let before = ask(&cluster, &[1]);
    let id = cluster.command_id();
    cluster.done(Action::BeginRestore(message!(BeginRestore, command_id: id, restore: restore)));
    assert_eq!(cluster.state.task_rows().active().count(), 1);
    assert_eq!(ask(&cluster, &[1]), before);
}
