//! An attack and the ordinary work of programs mix in one tenant. The alarm and the restore have to tell them apart, or say so.

use proto::limits::{DAY_MS, HOUR_MS};
use wire::Doubt;

use super::*;
use crate::features::restore::plan_restore;

impl Cluster {
    /// Bucket `b` prunes after a day.
    fn with_routine() -> Self {
        let mut cluster = Self::with_authors();
        let routine = message!(Routine, pruned_after_ms: DAY_MS);
        assert_eq!(cluster.set_as("operator/alice", message!(SetBucket, routine: routine)), None);
        cluster
    }

    /// The files that the plan of a restore names for this doubt.
    fn named_for(&mut self, restore: wire::Restore, doubt: Doubt) -> Vec<Bytes> {
        self.pass(1);
        let plan = message!(PlanRestore, restore: restore);
        let plan = plan_restore(&self.state, &self.pending.over(&self.kv), plan, Timestamp::ZERO).unwrap();
        plan.files.into_iter().filter(|file| file.doubt() == doubt).map(|file| file.key).collect()
    }
}

/// A few losses in another bucket bring the tenant to its threshold first. The alarm still names the attacked bucket.
#[test]
fn an_alarm_names_the_bucket_with_most_losses() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..150);
    cluster.put_files("NIGHTLY", "c", 0..5);
    cluster.pass(2 * HOUR_MS);
    cluster.put_files("NIGHTLY", "c", 0..5);
    cluster.put_files("NIGHTLY", "b", 0..150);
    let suspects = &cluster.ledger().suspects;
    assert_eq!(Vec::from_iter(suspects.iter().map(|it| (&it.bucket[..], it.versions))), [("b", 150)]);
}

/// A program that prunes or replaces the files which an intruder has overwritten does not become a suspect.
#[test]
fn the_versions_of_an_intruder_are_no_loss() {
    let mut cluster = Cluster::with_routine();
    cluster.put_files("NIGHTLY", "b", 0..220);
    cluster.pass(2 * DAY_MS);
    cluster.put_files("THIEF", "b", 0..60);
    cluster.delete_files("NIGHTLY", "b", 0..60);
    assert_eq!(cluster.ledger().alarms(), []);

    cluster.put_files("THIEF", "b", 60..220);
    cluster.put_files("NIGHTLY", "b", 60..220);
    assert_eq!(cluster.ledger().advised_undo().unwrap().authors, [message!(Actor, access_key: "THIEF")]);
}

/// The first losses of an attack pass for the routine and for a scratch object, so it seems to begin later. The plan names them.
#[test]
fn a_plan_names_the_disguised_losses_before_an_attack() {
    let mut cluster = Cluster::with_routine();
    cluster.put_files("NIGHTLY", "b", 0..110);
    cluster.pass(2 * DAY_MS);
    cluster.put_files("NIGHTLY", "b", 200..201);
    cluster.delete_files("NIGHTLY", "b", 0..1);
    cluster.delete_files("NIGHTLY", "b", 200..201);
    cluster.put_files("NIGHTLY", "b", 1..110);
    let undo = cluster.ledger().advised_undo().unwrap();
    assert_eq!(cluster.named_for(undo, Doubt::LossLeft), ["0", "200"]);
}

/// Hours before the attack, its key has pruned a file, and so has a key that never worked. The plan names both, and no older pruning.
#[test]
fn a_plan_names_prunings_that_may_be_imitated() {
    let mut cluster = Cluster::with_routine();
    cluster.put_files("NIGHTLY", "b", 0..110);
    cluster.pass(2 * DAY_MS);
    cluster.delete_files("NIGHTLY", "b", 0..1);
    cluster.pass(DAY_MS);
    cluster.delete_files("NIGHTLY", "b", 1..2);
    cluster.delete_files("OTHER", "b", 2..3);
    cluster.pass(5 * HOUR_MS);
    cluster.put_files("NIGHTLY", "b", 3..110);
    let undo = cluster.ledger().advised_undo().unwrap();
    assert_eq!(cluster.named_for(undo.clone(), Doubt::LossLeft), ["2"]);
    let own_work = cluster.named_for(undo, Doubt::OwnWork);
    assert!(own_work.contains(&"1".into()) && !own_work.contains(&"0".into()), "{own_work:?}");
}

/// A program's key and an unused one are both undone. The plan names each file that both have changed, in whichever order.
#[test]
fn a_plan_names_the_work_of_a_program_beside_a_second_key() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..2);
    cluster.delete_files("NIGHTLY", "b", 1..2);
    let authors = ["NIGHTLY", "THIEF"].map(|id| message!(Actor, access_key: id));
    let undo = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms, authors: authors);
    cluster.put_files("THIEF", "b", 0..1);
    cluster.put_files("NIGHTLY", "b", 0..1);
    cluster.put_files("NIGHTLY", "b", 5..6);
    cluster.put_files("THIEF", "b", 5..6);
    assert_eq!(cluster.named_for(undo, Doubt::OwnWork), ["0", "5"]);
}

/// An attack with a key that loses versions every day begins within the usual level. The plan names the losses of that day.
#[test]
fn a_plan_names_the_last_day_of_a_busy_key() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..150);
    for day in 0..7 {
        cluster.pass(DAY_MS);
        cluster.put_files("NIGHTLY", "b", 2 * day..2 * day + 2);
    }
    cluster.pass(DAY_MS);
    cluster.delete_files("NIGHTLY", "b", 20..22);
    cluster.pass(3 * HOUR_MS);
    cluster.put_files("NIGHTLY", "b", 30..150);
    let undo = cluster.ledger().advised_undo().unwrap();
    assert_eq!(cluster.named_for(undo, Doubt::LossLeft), ["20", "21"]);
}

/// A program prunes a version by its age, after an intruder has put another one on top. It stays pruned, and the plan names the file.
#[test]
fn a_pruned_version_stays_pruned() {
    let mut cluster = Cluster::with_routine();
    let versioning = i32::from(wire::Versioning::Enabled);
    assert_eq!(cluster.set_as("NIGHTLY", message!(SetBucket, versioning: versioning)), None);
    cluster.put_files("NIGHTLY", "b", 0..1);
    let version = cluster.view()[0].1[0].version;
    cluster.pass(2 * DAY_MS);
    let authors = vec![message!(Actor, access_key: "THIEF")];
    let undo = wire::Restore { authors, ..super::restores::exactly(cluster.now_ms) };
    cluster.put_files("THIEF", "b", 0..1);
    let id = cluster.command_id();
    let prune = message!(DeleteObject, tenant: "t", bucket: "b", key: "0", version: version, command_id: id);
    assert_eq!(cluster.send("NIGHTLY", Action::DeleteObject(prune)), None);

    assert_eq!(cluster.named_for(undo.clone(), Doubt::Edited), ["0"]);
    assert_eq!(cluster.restore_as(&undo, 0).objects, 0);
    assert_eq!(cluster.restore_as(&wire::Restore { undoes_edits: true, ..undo }, 0).objects, 1);
}

/// A key that has never worked deletes old versions first. They pass for the routine, and still belong to its attack.
#[test]
fn an_unused_key_has_no_routine() {
    let mut cluster = Cluster::with_routine();
    cluster.put_files("NIGHTLY", "b", 0..110);
    cluster.pass(2 * DAY_MS);
    let before_ms = cluster.now_ms;
    cluster.delete_files("THIEF", "b", 0..5);
    cluster.pass(3 * HOUR_MS);
    cluster.put_files("THIEF", "b", 5..110);
    assert_eq!(cluster.ledger().advised_ms(), Some(before_ms));
}

/// Many small files have raised the alarm, so the author of one larger loss is not its cause.
#[test]
fn a_few_bytes_make_no_suspect() {
    let mut cluster = Cluster::with_authors();
    let larger = cluster.inline("200", &[7; 4_000]);
    assert_eq!(cluster.send("NIGHTLY", Action::CommitObject(larger)), None);
    cluster.put_files("NIGHTLY", "b", 0..100);
    cluster.pass(2 * HOUR_MS);
    cluster.delete_files("NIGHTLY", "b", 200..201);
    cluster.delete_files("OTHER", "b", 0..40);
    cluster.delete_files("THIEF", "b", 40..100);
    let authors = cluster.ledger().advised_undo().unwrap().authors;
    assert_eq!(Vec::from_iter(authors.iter().map(|it| &it.access_key[..])), ["THIEF", "OTHER"]);
}
