//! A restore by author undoes the changes of its authors and nothing else, and its plan names the files that it leaves in doubt.

use proto::limits::HOUR_MS;
use proto::prost::Message;
use simhost::Stream;
use wire::{Doubt, VersionAct, Versioning};

use super::cluster::protection::signature;
use super::restores::exactly;
use super::*;
use crate::features::deletion;
use crate::features::get::get_object;
use crate::features::restore::plan_restore;
use crate::features::trace::trace_versions;

impl Cluster {
    /// The senders whose bytes these files of bucket `b` have, or `-`.
    fn contents(&self, numbers: std::ops::Range<u32>) -> String {
        let mut contents = Vec::new();
        for number in numbers {
            let get = message!(GetObject, tenant: "t", bucket: "b", key: number.to_string());
            contents.push(match get_object(&self.state, &self.pending.over(&self.kv), &get) {
                Ok(reply) => String::from_utf8_lossy(&reply.inline).into_owned(),
                Err(_) => "-".to_owned(),
            });
        }
        contents.join(" ")
    }

    /// The files that the plan names.
    fn doubts(&mut self, restore: &wire::Restore) -> Vec<wire::DoubtfulFile> {
        self.pass(1);
        let plan = message!(PlanRestore, restore: restore.clone());
        plan_restore(&self.state, &self.pending.over(&self.kv), plan, Timestamp::ZERO).unwrap().files
    }

    /// The current version of the file 0.
    fn first_file(&self) -> wire::Object {
        let get = message!(GetObject, tenant: "t", bucket: "b", key: "0");
        get_object(&self.state, &self.pending.over(&self.kv), &get).unwrap().object.unwrap()
    }

    /// Puts the file 0, and returns the number of the new version.
    fn put_first(&mut self, sender: &str) -> u64 {
        self.put_files(sender, "b", 0..1);
        self.first_file().version
    }

    fn delete_version_of_first(&mut self, sender: &str, version: u64) {
        self.pass(1);
        let id = self.command_id();
        let delete =
            message!(DeleteObject, tenant: "t", bucket: "b", key: "0", version: version, command_id: id);
        assert_eq!(self.send(sender, Action::DeleteObject(delete)), None);
    }

    fn tag_first(&mut self, sender: &str, value: &str) {
        self.pass(1);
        let (id, tags) = (self.command_id(), wire::Tags { tags: [("a".into(), value.into())].into() });
        let tag = message!(SetObjectTags, tenant: "t", bucket: "b", key: "0", tags: tags, command_id: id);
        assert_eq!(self.send(sender, Action::SetObjectTags(tag)), None);
    }

    fn restore_as_carol(&mut self, restore: wire::Restore, versions_max: u32) {
        self.pass(1);
        let (id, task) = (self.command_id(), self.state.totals.next_task.max(1));
        let begin = message!(BeginRestore, command_id: id, restore: restore);
        assert_eq!(self.send("operator/carol", Action::BeginRestore(begin)), None);
        while !crate::features::restore::restores(&self.state, 0).is_empty() {
            self.done(Action::ContinueRestore(wire::ContinueRestore { task, versions_max }));
        }
    }

    fn enable_versioning(&mut self) {
        let set = message!(SetBucket, versioning: i32::from(Versioning::Enabled));
        assert_eq!(self.set_as("NIGHTLY", set), None);
    }
}

fn key(id: &str) -> wire::Actor {
    message!(Actor, access_key: id)
}

fn by_thief(since_ms: u64) -> wire::Restore {
    wire::Restore { authors: vec![key("THIEF")], ..exactly(since_ms) }
}

fn by_carol(since_ms: u64) -> wire::Restore {
    let wire::Holder { identity, serial } = signature("operator/carol").unwrap().holder.unwrap();
    wire::Restore {
        authors: vec![wire::Actor { identity, serial, ..Default::default() }],
        ..exactly(since_ms)
    }
}

fn names(files: &[wire::DoubtfulFile]) -> Vec<(&[u8], Doubt)> {
    files.iter().map(|file| (&file.key[..], file.doubt())).collect()
}

/// Honest work before, between and after the intruder's changes stays. The operator decides on the file that was edited on top of his.
#[test]
fn honest_work_stays() {
    for (is_versioned, versions_max) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let mut cluster = Cluster::with_authors();
        if is_versioned {
            cluster.enable_versioning();
        }
        cluster.put_files("NIGHTLY", "b", 0..6);
        let undo = by_thief(cluster.now_ms);
        cluster.put_files("OTHER", "b", 0..1);
        cluster.put_files("THIEF", "b", 0..3);
        cluster.put_files("OTHER", "b", 2..3);
        cluster.delete_files("THIEF", "b", 3..4);
        cluster.delete_files("OTHER", "b", 4..5);
        cluster.put_files("OTHER", "b", 5..7);
        cluster.put_files("THIEF", "b", 7..8);
        assert_eq!(names(&cluster.doubts(&undo)), [(&b"2"[..], Doubt::Edited)]);

        cluster.restore_as(&undo, versions_max);
        assert_eq!(cluster.contents(0..8), "OTHER NIGHTLY OTHER NIGHTLY - OTHER OTHER -");
        assert_eq!(cluster.restore_as(&undo, versions_max).objects, 0, "a second run has nothing to do");
        cluster.restore_as(&wire::Restore { undoes_edits: true, ..undo.clone() }, versions_max);
        assert_eq!(cluster.contents(0..8), "OTHER NIGHTLY NIGHTLY NIGHTLY - OTHER OTHER -");
        assert_eq!(cluster.doubts(&undo), []);
    }
}

/// Others have chosen the value that the intruder had set before them. It is their value now.
#[test]
fn a_value_of_others_stays_even_if_the_intruder_had_set_it() {
    let mut cluster = Cluster::with_authors();
    cluster.put_first("NIGHTLY");
    let undo = by_thief(cluster.now_ms);
    for (sender, value) in [("THIEF", "1"), ("OTHER", "2"), ("OTHER", "1")] {
        cluster.tag_first(sender, value);
        let tags = wire::Tags { tags: [("a".into(), value.into())].into() };
        assert_eq!(cluster.set_as(sender, message!(SetBucket, tags: tags)), None);
    }
    let view = cluster.view();
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.view(), view);
}

/// The plan lists an edited file, whichever of its versions are deleted by now.
#[test]
fn deleted_versions_hide_no_edit() {
    let stories: [fn(&mut Cluster); 4] = [
        |cluster| {
            let draft = cluster.put_first("OTHER");
            cluster.delete_version_of_first("OTHER", draft);
            cluster.put_first("THIEF");
        },
        |cluster| {
            let encrypted = cluster.put_first("THIEF");
            cluster.put_first("OTHER");
            cluster.delete_version_of_first("OTHER", encrypted);
        },
        |cluster| cluster.delete_version_of_first("THIEF", cluster.first_file().version),
        |cluster| {
            let original = cluster.first_file().version;
            let encrypted = cluster.put_first("THIEF");
            cluster.delete_version_of_first("THIEF", original);
            cluster.delete_version_of_first("OTHER", encrypted);
        },
    ];
    for (number, story) in stories.into_iter().enumerate() {
        let mut cluster = Cluster::with_authors();
        cluster.enable_versioning();
        cluster.put_first("NIGHTLY");
        let undo = by_thief(cluster.now_ms);
        story(&mut cluster);
        cluster.put_first("OTHER");
        assert_eq!(names(&cluster.doubts(&undo)), [(&b"0"[..], Doubt::Edited)], "story {number}");
    }
}

/// A restore brings the version back below the edit. The operator can still choose it afterwards.
#[test]
fn an_edit_stays_listed_after_the_deleted_original_is_back() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let original = cluster.put_first("NIGHTLY");
    let undo = by_thief(cluster.now_ms);
    cluster.delete_version_of_first("THIEF", original);
    cluster.put_first("OTHER");
    cluster.restore_as(&undo, 0);
    assert_eq!(names(&cluster.doubts(&undo)), [(&b"0"[..], Doubt::Edited)]);
    cluster.restore_as(&wire::Restore { undoes_edits: true, ..undo }, 0);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
}

/// An intruder deletes all versions, in any order. The newest one is the original, also after a first restore has brought all back.
#[test]
fn the_newest_deleted_version_is_the_original() {
    for order in [[2, 1, 0], [0, 1, 2], [1, 2, 0]] {
        for (is_restored_twice, versions_max) in [(false, 0), (true, 0), (true, 1)] {
            let mut cluster = Cluster::with_authors();
            cluster.enable_versioning();
            let versions = ["OTHER", "OTHER", "NIGHTLY"].map(|sender| cluster.put_first(sender));
            let undo = by_thief(cluster.now_ms);
            for index in order {
                cluster.delete_version_of_first("THIEF", versions[index]);
            }
            cluster.put_first("OTHER");
            if is_restored_twice {
                cluster.restore_as(&undo, versions_max);
            }
            cluster.restore_as(&wire::Restore { undoes_edits: true, ..undo }, versions_max);
            assert_eq!(cluster.contents(0..1), "NIGHTLY", "{order:?}, {is_restored_twice}, {versions_max}");
        }
    }
}

/// The owner has removed the intruder's first version, and has gone on. The version below it is then no original, even if the
/// intruder deletes it later.
#[test]
fn a_superseded_version_is_no_original() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let superseded = cluster.put_first("OTHER");
    let undo = wire::Restore { undoes_edits: true, ..by_thief(cluster.now_ms) };
    let forged = cluster.put_first("THIEF");
    cluster.delete_version_of_first("OTHER", forged);
    let original = cluster.put_first("NIGHTLY");
    cluster.delete_version_of_first("THIEF", superseded);
    cluster.delete_version_of_first("THIEF", original);
    cluster.put_first("OTHER");
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
}

/// The authors' own restore has put an older file back, which others have then deleted. That is an edit on top, too.
#[test]
fn a_deletion_after_a_restore_by_the_authors_stays() {
    for versions_max in [0, 1] {
        let mut cluster = Cluster::with_authors();
        cluster.put_first("OTHER");
        let restore = exactly(cluster.now_ms);
        cluster.put_first("NIGHTLY");
        let undo = by_carol(cluster.now_ms);
        cluster.restore_as_carol(restore, versions_max);
        assert_eq!(cluster.contents(0..1), "OTHER");
        cluster.delete_files("OTHER", "b", 0..1);

        assert_eq!(names(&cluster.doubts(&undo)), [(&b"0"[..], Doubt::Edited)]);
        cluster.restore_as(&undo, versions_max);
        assert_eq!(cluster.contents(0..1), "-");
        cluster.restore_as(&wire::Restore { undoes_edits: true, ..undo }, versions_max);
        assert_eq!(cluster.contents(0..1), "NIGHTLY");
    }
}

/// A version that others had replaced is the authors' work, however often they have removed it and brought it back.
#[test]
fn a_version_that_returned_twice_is_of_the_authors() {
    let mut cluster = Cluster::with_authors();
    cluster.put_first("OTHER");
    let back = exactly(cluster.now_ms);
    cluster.put_first("NIGHTLY");
    let forth = exactly(cluster.now_ms);
    let undo = by_carol(cluster.now_ms);
    for restore in [back.clone(), forth, back] {
        cluster.restore_as_carol(restore, 0);
    }
    assert_eq!(cluster.contents(0..1), "OTHER");
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
}

/// Others had deleted both versions before the authors brought the newer one back. So the authors have not buried the older one.
#[test]
fn a_return_buries_no_version_that_was_gone() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let older = cluster.put_first("NIGHTLY");
    let newer = cluster.put_first("OTHER");
    cluster.delete_version_of_first("OTHER", older);
    let back = exactly(cluster.now_ms);
    cluster.delete_version_of_first("OTHER", newer);
    let undo = by_carol(cluster.now_ms);
    cluster.restore_as_carol(back, 0);
    assert_eq!(cluster.contents(0..1), "OTHER");
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "-");
}

/// The authors have put an older version `null` back in the place of the newest one. That one returns as a copy, above the versions with ids.
#[test]
fn a_null_version_returns_above_older_versions() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    cluster.put_first("THIEF");
    let suspend = message!(SetBucket, versioning: i32::from(Versioning::Suspended));
    assert_eq!(cluster.set_as("NIGHTLY", suspend), None);
    cluster.put_first("OTHER");
    let back = exactly(cluster.now_ms);
    cluster.put_first("NIGHTLY");
    let undo = by_carol(cluster.now_ms);
    cluster.restore_as_carol(back, 0);
    assert_eq!(cluster.contents(0..1), "OTHER");
    assert!(cluster.doubts(&undo).iter().all(|file| file.doubt() != Doubt::Edited));
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
}

/// The file of others returns, although the intruder has replaced it within the same millisecond.
#[test]
fn a_short_lived_file_between_two_of_the_intruder_returns() {
    let mut cluster = Cluster::with_authors();
    let undo = by_thief(cluster.now_ms);
    cluster.put_first("THIEF");
    cluster.pass(1);
    for sender in ["OTHER", "THIEF"] {
        let commit = wire::CommitObject { bucket: "b".into(), ..cluster.inline("0", sender.as_bytes()) };
        assert_eq!(cluster.send(sender, Action::CommitObject(commit)), None);
    }
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "OTHER");
}

/// An edit after the return of the original is no edit of the intruder's work.
#[test]
fn work_after_a_restore_is_not_listed() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let original = cluster.put_first("NIGHTLY");
    let undo = by_thief(cluster.now_ms);
    cluster.delete_version_of_first("THIEF", original);
    cluster.restore_as(&undo, 0);
    cluster.put_first("OTHER");
    assert_eq!(cluster.doubts(&undo), []);
}

/// A file that returns as a copy does not have the intruder's tags, by which a rule might delete it.
#[test]
fn a_copy_has_the_earlier_tags() {
    let mut cluster = Cluster::with_authors();
    cluster.put_first("NIGHTLY");
    let undo = wire::Restore { undoes_edits: true, ..by_thief(cluster.now_ms) };
    cluster.tag_first("THIEF", "old");
    cluster.put_first("THIEF");
    cluster.put_first("OTHER");
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
    assert_eq!(cluster.first_file().s3.unwrap_or_default().tags.len(), 0);
}

/// The intruder's locked version has to stay. The removal of his delete marker must not make it current.
#[test]
fn a_locked_version_of_the_intruder_stays_hidden() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let default = message!(DefaultRetention, mode: i32::from(wire::LockMode::Compliance), period_ms: HOUR_MS);
    let id = cluster.command_id();
    let lock = message!(SetBucketLock, tenant: "t", bucket: "b", default_retention: default, command_id: id);
    assert_eq!(cluster.send("NIGHTLY", Action::SetBucketLock(lock)), None);
    let undo = by_thief(cluster.now_ms);
    cluster.put_first("THIEF");
    cluster.delete_files("THIEF", "b", 0..1);
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..1), "-");
}

/// The authors have brought a version of others back, and a hold keeps it. A copy of the honest file goes on top.
#[test]
fn a_locked_version_that_the_authors_brought_back_stays_hidden() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let lock = message!(SetBucketLock, tenant: "t", bucket: "b", command_id: cluster.command_id());
    assert_eq!(cluster.send("NIGHTLY", Action::SetBucketLock(lock)), None);
    cluster.put_first("NIGHTLY");
    let version = cluster.put_first("OTHER");
    let back = exactly(cluster.now_ms);
    cluster.delete_version_of_first("OTHER", version);
    let undo = wire::Restore { unlocks: false, ..by_carol(cluster.now_ms) };
    cluster.restore_as_carol(back, 0);
    let id = cluster.command_id();
    let hold =
        message!(SetLock, tenant: "t", bucket: "b", key: "0", version: version, hold: true, command_id: id);
    assert_eq!(cluster.send("OTHER", Action::SetLock(hold)), None);
    assert_eq!(cluster.restore_as(&undo, 0).copies, 1);
    assert_eq!(cluster.contents(0..1), "NIGHTLY");
}

/// A version that stays deleted needs no versioning in the bucket that was made anew.
#[test]
fn a_deleted_version_switches_no_versioning_on() {
    let mut cluster = Cluster::with_authors();
    cluster.enable_versioning();
    let version = cluster.put_first("NIGHTLY");
    cluster.delete_version_of_first("NIGHTLY", version);
    let id = cluster.command_id();
    let delete = message!(DeleteBucket, tenant: "t", bucket: "b", command_id: id);
    assert_eq!(cluster.send("NIGHTLY", Action::DeleteBucket(delete)), None);
    let create = cluster.bucket("b", "rs-2-1");
    cluster.done(create);
    let undo = by_thief(cluster.now_ms);
    cluster.put_first("THIEF");
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.state.bucket("t", "b").unwrap().versioning(), Versioning::Never);
}

/// The intruder has created the bucket, and has deleted it. It returns only if others have put a file into it, and have not deleted it.
#[test]
fn files_of_others_return_with_the_bucket_of_the_authors() {
    for (writer, remover, contents) in
        [("OTHER", "THIEF", "- OTHER OTHER"), ("THIEF", "THIEF", "- - -"), ("OTHER", "NIGHTLY", "- - -")]
    {
        for versions_max in [0, 1] {
            let mut cluster = Cluster::with_authors();
            let delete_bucket = |cluster: &mut Cluster, sender| {
                cluster.pass(1);
                let delete =
                    message!(DeleteBucket, tenant: "t", bucket: "b", command_id: cluster.command_id());
                assert_eq!(cluster.send(sender, Action::DeleteBucket(delete)), None);
            };
            delete_bucket(&mut cluster, "NIGHTLY");
            let undo = by_thief(cluster.now_ms);
            cluster.pass(1);
            let create = cluster.bucket("b", "rs-2-1");
            assert_eq!(cluster.send("THIEF", create), None);
            cluster.put_files("THIEF", "b", 0..1);
            cluster.put_files(writer, "b", 1..3);
            cluster.delete_files("THIEF", "b", 0..3);
            delete_bucket(&mut cluster, remover);

            cluster.restore_as(&undo, versions_max);
            assert_eq!(cluster.contents(0..3), contents, "{writer} {remover} {versions_max}");
            assert_eq!(cluster.state.bucket("t", "b").is_ok(), contents.contains("OTHER"));
        }
    }
}

/// If nobody else has changed the tenant, the result is that of a restore to the same time. A step may end after any version.
#[test]
fn the_only_author_is_undone_completely() {
    for seed in 0..200 {
        let (mut cluster, draws, mut views) = (Cluster::with_authors(), Stream::new(seed), Vec::new());
        for _ in 0..40 {
            views.push((cluster.now_ms, cluster.view()));
            cluster.pass(1);
            cluster.change_something(&draws);
            while let Some(clear) = deletion::deletions(&cluster.state).pop() {
                cluster.done(Action::Clear(clear));
            }
        }
        cluster.freeze(true);
        let follower = cluster.replica();
        let (time_ms, view) = draws.pick(&views).unwrap();
        // The deletion of a bucket is a task, whose author is the holder of the certificate.
        let wire::Holder { identity, serial } = signature("gateway/s3").unwrap().holder.unwrap();
        let gateway = wire::Actor { identity, serial, ..Default::default() };
        let mut undo = by_thief(*time_ms);
        undo.authors.push(gateway);
        cluster.restore_as(&undo, *draws.pick(&[0, 1, 3]).unwrap());
        assert_eq!(&cluster.view(), view, "seed {seed}, since {time_ms}");
        cluster.follows(&follower).unwrap();
    }
}

/// A key with too few losses for an alarm of its own, and losses before the chosen time, are named. The wider restore undoes them.
#[test]
fn a_plan_names_the_losses_that_it_leaves() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..110);
    cluster.pass(2 * HOUR_MS);
    cluster.put_files("OTHER", "b", 0..2);
    cluster.put_files("THIEF", "b", 2..3);
    let undo = by_thief(cluster.now_ms);
    cluster.put_files("THIEF", "b", 3..110);
    let files = cluster.doubts(&undo);
    let left = Vec::from_iter(names(&files).into_iter().filter(|(_, doubt)| *doubt == Doubt::LossLeft));
    assert_eq!(Vec::from_iter(left.iter().map(|(name, _)| *name)), [b"0", b"1", b"2"]);

    let authors = ["THIEF", "OTHER"].map(|id| message!(Author, actor: key(id)));
    let wider = undo.widened(&files, &authors).unwrap();
    assert!(cluster.doubts(&wider).iter().all(|file| file.doubt() != Doubt::LossLeft));
    cluster.restore_as(&wider, 0);
    assert_eq!(cluster.contents(0..110), ["NIGHTLY"; 110].join(" "));
}

/// Nobody knows who made a change before level 5, so it stays, and the plan says so.
#[test]
fn changes_without_an_author_are_named() {
    let mut cluster = Cluster::with_ledgers();
    cluster.put_files("NIGHTLY", "b", 0..2);
    let undo = by_thief(cluster.now_ms);
    cluster.delete_files("THIEF", "b", 0..1);
    for level in [Level::HISTORIES, Level::AUTHORS] {
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
    }
    cluster.delete_files("THIEF", "b", 1..2);
    assert_eq!(names(&cluster.doubts(&undo)), [(&b"0"[..], Doubt::UnknownChange)]);
    cluster.restore_as(&undo, 0);
    assert_eq!(cluster.contents(0..2), "- NIGHTLY");
}

/// The history of a file has each change with its author, and the description of the key.
#[test]
fn a_file_has_its_history() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..2);
    let (id, tags) = (cluster.command_id(), wire::Tags { tags: [("a".into(), "b".into())].into() });
    let tag = message!(SetObjectTags, tenant: "t", bucket: "b", key: "0", tags: tags, command_id: id);
    assert_eq!(cluster.send("OTHER", Action::SetObjectTags(tag)), None);
    cluster.delete_files("THIEF", "b", 0..1);

    let trace = message!(TraceVersions, tenant: "t", bucket: "b", prefix: "0", is_key: true);
    let reply = trace_versions(&cluster.state, &cluster.pending.over(&cluster.kv), &trace).unwrap();
    let changes = reply.versions.iter().flat_map(|version| &version.changes);
    let expected =
        [(VersionAct::Removed, "THIEF"), (VersionAct::Tags, "OTHER"), (VersionAct::Added, "NIGHTLY")];
    assert_eq!(
        Vec::from_iter(changes.map(|change| (change.act(), change.author))),
        expected.map(|(act, id)| (act, key(id).author_id()))
    );
    assert!(reply.authors.iter().any(|author| author.to_string() == "access key OTHER (\"reception\")"));
}

/// The longest name takes as many bytes in a version as any other.
#[test]
fn an_author_takes_ten_bytes() {
    let row = wire::ObjectRow { author: key(&"K".repeat(128)).author_id(), ..Default::default() };
    assert_eq!(row.encoded_len(), 10);
}
