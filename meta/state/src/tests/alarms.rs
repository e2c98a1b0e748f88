//! The alarm from level 5 on: each bucket and author is judged alone, and ordinary work does not count.

use std::time::Duration;

use env::Monotonic;
use proto::limits::{DAY_MS, HOUR_MS};

use super::restores::exactly;
use super::*;
use crate::features::expiry::Search;

impl Cluster {
    /// The access key and the bucket of each suspect.
    fn suspects(&self) -> Vec<(&str, &str)> {
        let mut suspects = Vec::new();
        for suspect in self.state.ledger("t").map_or(&[][..], |ledger| &ledger.suspects) {
            suspects.push((suspect.actor.as_ref().unwrap().access_key.as_str(), suspect.bucket.as_str()));
        }
        suspects
    }

    /// Searches for expired versions as a leader does, and deletes them.
    fn expire_all(&mut self) {
        let mut search = Search::default();
        loop {
            let now = Timestamp::from_millis(self.now_ms);
            let found =
                search.next(&self.pending.over(&self.kv), now, Monotonic::default(), Duration::from_secs(1));
            if let Some(expire) = found.unwrap() {
                self.done(Action::Expire(expire));
            }
            if !search.is_under_way() {
                return;
            }
        }
    }

    fn declare(&mut self, sender: &str, routine: wire::Routine) -> Option<ErrorCode> {
        self.set_as(sender, message!(SetBucket, routine: routine))
    }
}

/// A small bucket is judged against its own size. The false alarm of a pruning program neither hides its intruder, nor ends his alarm.
#[test]
fn each_bucket_and_author_has_its_alarm() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..2_000);
    cluster.put_files("NIGHTLY", "c", 0..150);
    cluster.pass(2 * HOUR_MS);
    cluster.delete_files("NIGHTLY", "b", 0..700);
    assert_eq!(cluster.suspects(), [("NIGHTLY", "b")]);

    cluster.delete_files("OTHER", "c", 0..100);
    assert_eq!(cluster.suspects(), [("NIGHTLY", "b"), ("OTHER", "c")]);
    assert_eq!(cluster.ledger().suspects[1].description, "reception");

    let (id, pruner) = (cluster.command_id(), message!(Actor, access_key: "NIGHTLY"));
    cluster.done(Action::SetLossRules(message!(SetLossRules, command_id: id, tenant: "t", clears: [pruner])));
    cluster.delete_files("NIGHTLY", "b", 700..720);
    assert_eq!(cluster.suspects(), [("OTHER", "c")]);
    assert_eq!(cluster.ledger().alarm.as_ref().unwrap().versions, 100);
    cluster.verify();
}

/// Neither a second key nor a pause across a full hour moves the beginning into the attack.
#[test]
fn the_beginning_never_moves_later() {
    for (second, pause_ms, first_files) in
        [("OTHER", 1_000, 70), ("THIEF", HOUR_MS, 20), ("OTHER", 5 * HOUR_MS, 20)]
    {
        let mut cluster = Cluster::with_authors();
        cluster.put_files("NIGHTLY", "b", 0..200);
        cluster.pass(1_000);
        let before_ms = cluster.now_ms;
        cluster.put_files("THIEF", "b", 0..first_files);
        cluster.pass(pause_ms);
        for number in first_files..200 {
            cluster.put_files(second, "b", number..number + 1);
            let advised_ms = cluster.ledger().advised_ms();
            assert_eq!(advised_ms, (number >= 99).then_some(before_ms), "{second}, file {number}");
        }
        let authors = cluster.ledger().advised_undo().unwrap().authors;
        assert_eq!(
            BTreeSet::from_iter(authors.iter().map(|it| &it.access_key[..])),
            BTreeSet::from(["THIEF", second])
        );
    }
}

/// Temporary objects and lock files come and go, and exceed no limit. But the same key cannot empty a young bucket unnoticed.
#[test]
fn scratch_objects_count_for_nothing() {
    let mut cluster = Cluster::with_authors();
    let (id, limit) = (cluster.command_id(), message!(LossLimit, versions: 150_u64));
    cluster.done(Action::SetLossRules(message!(SetLossRules, command_id: id, tenant: "t", limit: limit)));
    for round in 0..200 {
        cluster.put_files("NIGHTLY", "b", 10_000..10_003);
        cluster.put_files("NIGHTLY", "b", 10_000..10_003);
        cluster.put_files("NIGHTLY", "b", round..round + 1);
        cluster.delete_files("NIGHTLY", "b", 10_000..10_003);
    }
    assert_eq!(cluster.suspects(), []);
    assert!(cluster.ledger().losses.is_empty());

    cluster.put_files("NIGHTLY", "b", 200..210);
    let before_ms = cluster.now_ms;
    cluster.put_files("NIGHTLY", "b", 0..100);
    assert_eq!(cluster.suspects(), [("NIGHTLY", "b")]);
    assert_eq!(cluster.ledger().advised_ms(), Some(before_ms));
}

/// A routine covers the deletion of old versions, and neither their replacement nor the deletion of younger ones.
#[test]
fn a_routine_covers_only_its_pruning() {
    for is_overwrite in [true, false] {
        let mut cluster = Cluster::with_authors();
        assert_eq!(cluster.declare("operator/alice", message!(Routine, pruned_after_ms: DAY_MS)), None);
        cluster.put_files("NIGHTLY", "b", 0..400);
        cluster.pass(DAY_MS);
        cluster.put_files("NIGHTLY", "b", 400..500);
        cluster.pass(2 * HOUR_MS);
        cluster.delete_files("NIGHTLY", "b", 0..300);
        assert_eq!(cluster.suspects(), []);

        let before_ms = cluster.now_ms;
        if is_overwrite {
            cluster.put_files("NIGHTLY", "b", 300..400);
        } else {
            cluster.delete_files("NIGHTLY", "b", 400..500);
        }
        assert_eq!(cluster.suspects(), [("NIGHTLY", "b")]);
        assert_eq!(cluster.ledger().advised_ms(), Some(before_ms));
    }
}

/// The threshold of one bucket does not hold for its neighbour.
#[test]
fn a_threshold_is_that_of_one_bucket() {
    let mut cluster = Cluster::with_authors();
    assert_eq!(cluster.declare("operator/alice", message!(Routine, alarm_percent: 40_u32)), None);
    cluster.put_files("NIGHTLY", "b", 0..1_000);
    cluster.put_files("NIGHTLY", "c", 0..1_000);
    cluster.delete_files("OTHER", "b", 0..399);
    cluster.delete_files("THIEF", "c", 0..100);
    assert_eq!(cluster.suspects(), [("THIEF", "c")]);
    cluster.delete_files("OTHER", "b", 399..400);
    assert_eq!(cluster.suspects(), [("THIEF", "c"), ("OTHER", "b")]);
}

/// A stolen credential must not silence the alarm.
#[test]
fn no_program_declares_a_routine() {
    let mut cluster = Cluster::with_authors();
    for sender in ["THIEF", "tenant/t", "gateway/s3"] {
        let routine = message!(Routine, alarm_percent: 0_u32);
        assert_eq!(cluster.declare(sender, routine), Some(ErrorCode::Forbidden), "{sender}");
    }
    assert_eq!(cluster.state.bucket("t", "b").unwrap().routine, None);
}

/// A restore of the whole tenant has brought the intruder's rule back, under the id of the rule that he had replaced.
#[test]
fn a_rule_of_the_authors_keeps_no_id_from_an_honest_one() {
    let mut cluster = Cluster::with_authors();
    let rule = |days: u64| message!(ExpiryRule, id: "old", after_ms: days * DAY_MS);
    let rules =
        |rules: Vec<wire::ExpiryRule>| message!(SetBucket, expiry: message!(ExpiryRules, rules: rules));
    assert_eq!(cluster.set_as("NIGHTLY", rules(vec![rule(90)])), None);
    let before_attack = exactly(cluster.now_ms);
    assert_eq!(cluster.set_as("THIEF", rules(vec![rule(1)])), None);
    let with_his_rule = exactly(cluster.now_ms);
    assert_eq!(cluster.set_as("THIEF", rules(vec![])), None);
    cluster.restore_as(&with_his_rule, 0);
    assert_eq!(cluster.view()[0].0.expiry, [rule(1)]);

    let authors = vec![message!(Actor, access_key: "THIEF")];
    cluster.restore_as(&wire::Restore { authors, ..before_attack }, 0);
    assert_eq!(cluster.view()[0].0.expiry, [rule(90)]);
}

/// The losses by a rule are those of its author, and the advice removes the rule. A rule that S3 clients send again keeps its author.
#[test]
fn a_rule_belongs_to_its_author() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..120);
    let rule =
        |id: &str, prefix: &str| message!(ExpiryRule, id: id, prefix: prefix.to_owned(), after_ms: DAY_MS);
    let rules =
        |rules: Vec<wire::ExpiryRule>| message!(SetBucket, expiry: message!(ExpiryRules, rules: rules));
    assert_eq!(cluster.set_as("THIEF", rules(vec![rule("all", "")])), None);
    assert_eq!(cluster.set_as("NIGHTLY", rules(vec![rule("all", ""), rule("logs", "logs/")])), None);
    cluster.pass(3 * DAY_MS);
    cluster.expire_all();
    assert_eq!(cluster.suspects(), [("THIEF", "b")]);

    cluster.freeze(true);
    let undo = cluster.ledger().advised_undo().unwrap();
    assert_eq!(cluster.restore_as(&undo, 0).objects, 120);
    let (bucket, versions) = cluster.view().remove(0);
    assert_eq!((bucket.expiry, versions.len()), (vec![rule("logs", "logs/")], 120));
}
