//! Restorers, copies and authors in the portal, from level 5 on.

use proto::limits::{DAY_MS, HOUR_MS};
use wire::manage_portal::Order;
use wire::portal_reply::Answer;
use wire::portal_request::Call;
use wire::{PortalAct, PortalEmpty, PortalProblem as Problem, PortalRole, PortalSession, Versioning};

use super::portal::act;
use super::*;
use crate::features::restore;

/// A tenant with an administrator, and a restorer who has no second factor.
struct Town {
    cluster: Cluster,
    chief: PortalSession,
    secretary: PortalSession,
}

fn author(key: &str) -> u64 {
    message!(Actor, access_key: key).author_id()
}

impl Town {
    fn new() -> Self {
        let mut cluster = Cluster::with_ledgers();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::AUTHORS.number() }));
        let chief = cluster.new_member("chief", PortalRole::Administrator);
        let secretary = cluster.new_member("secretary", PortalRole::Restorer);
        let mut town = Self { cluster, chief, secretary };
        town.pass(1);
        town
    }

    /// Both people sign in again afterwards.
    fn pass(&mut self, ms: u64) {
        self.cluster.pass(ms);
        self.chief = self.cluster.new_session("chief");
        self.secretary = PortalSession { has_second_factor: false, ..self.cluster.new_session("secretary") };
        for session in [&self.chief, &self.secretary] {
            assert_eq!(self.cluster.begin(session, None), None);
        }
    }

    fn set(&mut self, set: wire::SetBucket) {
        let command_id = self.cluster.command_id();
        let set = wire::SetBucket { tenant: "t".into(), bucket: "b".into(), command_id, ..set };
        assert_eq!(self.cluster.send("operator/alice", Action::SetBucket(set)), None);
    }

    fn set_versioning(&mut self, versioning: Versioning) {
        self.set(wire::SetBucket { versioning: Some(versioning.into()), ..Default::default() });
    }

    /// The size tells the versions of a file apart.
    fn put(&mut self, sender: &str, key: &str, size: usize) {
        self.put_with(sender, key, size, None);
    }

    fn put_with(&mut self, sender: &str, key: &str, size: usize, s3: Option<wire::S3Facts>) {
        let commit = wire::CommitObject { s3, ..self.cluster.inline(key, &vec![7; size]) };
        self.cluster.now_ms += 1;
        assert_eq!(self.cluster.send(sender, Action::CommitObject(commit)), None);
    }

    fn delete(&mut self, sender: &str, key: &str) {
        let delete = command!(self.cluster, DeleteObject, tenant: "t", bucket: "b", key: key.to_owned());
        self.cluster.now_ms += 1;
        assert_eq!(self.cluster.send(sender, delete), None);
    }

    fn object(&self, key: &str) -> Option<wire::Object> {
        self.cluster.read(key.to_owned().into(), 0)?.object
    }

    fn size(&self, key: &str) -> Option<u64> {
        self.object(key).map(|object| object.size)
    }

    fn versions(&self, key: &str) -> wire::PortalVersions {
        let list = message!(PortalListVersions, bucket: "b", key: key.to_owned());
        match self.cluster.answer(&self.secretary, Call::Versions(list)) {
            Answer::Versions(versions) => versions,
            other => panic!("{other:?}"),
        }
    }

    fn oldest(&self, key: &str) -> u64 {
        self.versions(key).versions.last().unwrap().version
    }

    fn copy(&self, key: &str) -> Call {
        Call::CopyVersion(
            message!(PortalCopyVersion, bucket: "b", key: key.to_owned(), version: self.oldest(key), label: "old"),
        )
    }

    fn undelete(&self, key: &str) -> Call {
        Call::Undelete(message!(PortalUndelete, bucket: "b", path: key.to_owned(), version: self.oldest(key)))
    }

    /// The act with the versions of its plan, as a gateway sends it.
    fn planned(&self, session: &PortalSession, call: Call) -> PortalAct {
        let Answer::Restorable(plan) = self.cluster.answer(session, call.clone()) else {
            panic!("no plan for {call:?}")
        };
        PortalAct { versions: plan.versions, ..act(session, call) }
    }

    fn as_secretary(&mut self, call: Call) -> Option<Problem> {
        self.cluster.problem(self.planned(&self.secretary, call))
    }

    fn as_chief(&mut self, call: Call) -> Option<Problem> {
        self.cluster.problem(self.planned(&self.chief, call))
    }

    /// `THIEF` overwrites 120 old files of `NIGHTLY`, which then edits one of them and adds another one.
    fn attack(&mut self) {
        (0..120).for_each(|key| self.put("NIGHTLY", &key.to_string(), 1));
        self.pass(2 * HOUR_MS);
        (0..120).for_each(|key| self.put("THIEF", &key.to_string(), 2));
        self.put("NIGHTLY", "0", 3);
        self.put("NIGHTLY", "new", 3);
        self.pass(10);
    }

    fn undo(&mut self, undo: &wire::PortalUndo) -> Option<Problem> {
        let problem = self.cluster.problem(act(&self.chief, Call::StartUndo(undo.clone())));
        while let Some(next) = restore::restores(&self.cluster.state, 0).pop() {
            self.cluster.done(Action::ContinueRestore(next));
        }
        self.cluster.verify();
        problem
    }
}

/// Even a gateway that checks nothing gives a restorer no other right of an administrator, and a member none of a restorer.
#[test]
fn a_restorer_only_restores_files() {
    let mut town = Town::new();
    town.put("NIGHTLY", "a", 1);
    town.delete("NIGHTLY", "a");
    let clerk = town.cluster.new_member("clerk", PortalRole::Member);
    let weak = PortalSession { has_second_factor: false, ..town.cluster.new_session("chief") };
    let strong = town.cluster.new_session("secretary");
    for session in [&weak, &strong] {
        assert_eq!(town.cluster.begin(session, None), None);
    }
    for call in [town.copy("a"), town.undelete("a")] {
        let planned = town.planned(&town.secretary, call);
        for (session, problem) in [(&clerk, Problem::Forbidden), (&weak, Problem::SecondFactorMissing)] {
            let stolen = PortalAct { session: Some(session.clone()), ..planned.clone() };
            assert_eq!(town.cluster.problem(stolen), Some(problem));
        }
        assert_eq!(town.cluster.problem(planned), None);
    }
    assert_eq!([town.size("a"), town.size("a (old)")], [Some(1); 2]);

    for call in [
        Call::CreateKey(Default::default()),
        Call::ReplaceKey(message!(PortalReplaceKey, id: "THIEF")),
        Call::RemoveKey("THIEF".into()),
        Call::Invite(message!(PortalInvite, name: "friend", role: PortalRole::Restorer)),
        Call::RemovePerson("clerk".into()),
        Call::SetBucket(
            message!(PortalSetBucket, name: "b", publishing: message!(PortalPublishing, is_allowed: true)),
        ),
        Call::SetRoutine(message!(PortalSetRoutine, bucket: "b")),
        Call::StartRestore(message!(PortalRestore, bucket: "b", into: "copy", as_of_ms: 1_u64)),
        Call::StartUndo(message!(PortalUndo, authors: [author("NIGHTLY")])),
        Call::DeleteBucket("b".into()),
    ] {
        assert_eq!(town.cluster.problem(act(&strong, call.clone())), Some(Problem::Forbidden), "{call:?}");
    }
    town.cluster.verify();
}

/// The number of the role is the highest, but an invitation to it promotes only a member.
#[test]
fn the_role_lies_between_the_others() {
    let mut town = Town::new();
    town.cluster.new_member("clerk", PortalRole::Member);
    for (name, role, problem) in [
        ("chief", PortalRole::Restorer, Some(Problem::AlreadyExists)),
        ("clerk", PortalRole::Restorer, None),
        ("secretary", PortalRole::Administrator, None),
    ] {
        let id = format!("{name} again");
        town.cluster.invite(&id, role);
        let session = town.cluster.new_session(name);
        assert_eq!(town.cluster.begin(&session, Some(&id)), problem, "{name}");
    }
}

/// A leader of 0.4.0 would propose the role. Its followers refuse it as that leader does.
#[test]
fn the_role_is_unknown_below_level_5() {
    let mut cluster = Cluster::with_ledgers();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::SELF_SERVICE.number() }));
    let chief = cluster.new_member("chief", PortalRole::Administrator);
    let end_ms = cluster.now_ms + DAY_MS;
    let invitation = message!(PortalInvitation, id: "1", name: "a", tenant: "t", role: PortalRole::Restorer, expires_ms: end_ms);
    let manage = command!(cluster, ManagePortal, tenant: "t", order: Order::Invite(invitation.clone()));
    assert_eq!(cluster.send("operator/alice", manage), Some(ErrorCode::InvalidRequest));
    let invite = PortalAct { invitation: Some(invitation), ..act(&chief, Call::Invite(Default::default())) };
    assert_eq!(cluster.problem(invite), Some(Problem::Invalid));
    assert!(cluster.records().last().unwrap().detail.contains("as nobody"));
}

/// A file that was withdrawn from the public returns only through an administrator. A copy loses a public ACL.
#[test]
fn a_restorer_publishes_nothing() {
    let mut town = Town::new();
    let policy = message!(BucketPolicy, text: "{}", read_prefixes: [Bytes::from("open/")], read_keys: ["first", "logo"].map(Bytes::from));
    town.set(message!(SetBucket, allows_public: true, policy: policy));
    for key in ["open/a", "logo", "acl", "private"] {
        town.put_with("NIGHTLY", key, 1, Some(message!(S3Facts, is_public: key == "acl")));
        town.delete("NIGHTLY", key);
    }
    let refused = Some(Problem::WouldPublish);
    for (key, of_copy, of_undelete) in [
        ("open/a", refused, refused),
        ("logo", None, refused),
        ("acl", None, refused),
        ("private", None, None),
    ] {
        assert_eq!(town.as_secretary(town.copy(key)), of_copy, "{key}");
        assert_eq!(town.as_secretary(town.undelete(key)), of_undelete, "{key}");
    }
    assert!(!town.object("acl (old)").unwrap().s3.unwrap_or_default().is_public);
    assert_eq!(town.as_secretary(Call::Undelete(message!(PortalUndelete, bucket: "b"))), refused);
    assert_eq!(town.as_chief(town.copy("open/a")), None);
    assert_eq!(town.as_chief(Call::Undelete(message!(PortalUndelete, bucket: "b"))), None);
}

/// A copy takes no name that a file has or had, also if that file arrives after the plan. A form works once.
#[test]
fn a_copy_replaces_nothing() {
    let mut town = Town::new();
    town.cluster.store("a.odt", 100_000);
    town.put("NIGHTLY", "a.odt", 2);
    town.put("NIGHTLY", "a (old).odt", 3);
    // The `null` version below this marker would be replaced while versioning is suspended.
    town.put("NIGHTLY", "a (old 2).odt", 4);
    town.set_versioning(Versioning::Enabled);
    town.delete("NIGHTLY", "a (old 2).odt");
    town.set_versioning(Versioning::Suspended);

    let mut planned = town.planned(&town.secretary, town.copy("a.odt"));
    planned.request.as_mut().unwrap().form_id = 7;
    assert_eq!(planned.versions[0].key, "a (old 3).odt");
    for (name, problem) in [
        ("a.odt", Problem::Invalid),
        ("open/a.odt", Problem::Invalid),
        ("a (old 2).odt", Problem::AlreadyExists),
    ] {
        let forged = PortalAct { versions: vec![message!(Restorable, key: name)], ..planned.clone() };
        assert_eq!(town.cluster.problem(forged), Some(problem), "{name}");
    }
    let lost = town.cluster.state.ledger("t").unwrap().deleted_versions;
    assert_eq!(town.cluster.problem(planned.clone()), None);
    assert_eq!(town.cluster.problem(planned.clone()), Some(Problem::Repeated));
    planned.request.as_mut().unwrap().form_id = 8;
    assert_eq!(town.cluster.problem(planned), Some(Problem::AlreadyExists));
    assert_eq!(
        ["a.odt", "a (old).odt", "a (old 3).odt"].map(|key| town.size(key)),
        [2, 3, 100_000].map(Some)
    );
    assert_eq!(town.cluster.state.ledger("t").unwrap().deleted_versions, lost);

    // The copy keeps the bytes when its source is purged.
    town.pass(30 * DAY_MS);
    town.cluster.verify();
    assert_eq!(town.versions("a.odt").versions.len(), 1);
    assert_eq!(town.size("a (old 3).odt"), Some(100_000));
}

/// A copy stops at a quota, at a freeze, and at the operators' demand for encryption. It never gets a lock.
#[test]
fn a_copy_keeps_the_rules_of_a_put() {
    let mut town = Town::new();
    town.set_versioning(Versioning::Enabled);
    let retention = message!(DefaultRetention, mode: wire::LockMode::Compliance, period_ms: 30 * DAY_MS);
    let lock = command!(town.cluster, SetBucketLock, tenant: "t", bucket: "b", default_retention: retention);
    town.cluster.done(lock);
    town.put("NIGHTLY", "a", 100);
    town.put("NIGHTLY", "a", 1);

    town.set(message!(SetBucket, quota: message!(Quota, bytes: 200_u64)));
    let mut understated = town.planned(&town.secretary, town.copy("a"));
    understated.versions[0].size = 0;
    assert_eq!(town.cluster.problem(understated), Some(Problem::LimitReached));
    town.set(message!(SetBucket, quota: message!(Quota, bytes: 1_000_u64)));
    town.cluster.freeze(true);
    assert_eq!(town.as_secretary(town.copy("a")), Some(Problem::Frozen));
    town.cluster.freeze(false);
    assert_eq!(town.as_secretary(town.copy("a")), None);
    assert!(town.object("a").unwrap().s3.unwrap().lock.is_some());
    assert_eq!(town.object("a (old)").unwrap().s3.unwrap_or_default().lock, None);

    let require = command!(town.cluster, RequireEncryption, tenant: "t", is_required: true);
    town.cluster.done(require);
    assert_eq!(town.as_secretary(town.copy("a")), Some(Problem::NotEncrypted));
    town.cluster.verify();
}

/// The first page of a search in one bucket has the file, however many keys an earlier bucket has lost.
#[test]
fn a_search_in_one_bucket_reads_no_other() {
    let mut town = Town::new();
    let create = town.cluster.bucket("c", "rs-2-1");
    town.cluster.done(create);
    for number in 0..2_100 {
        town.put("NIGHTLY", &number.to_string(), 1);
        town.delete("NIGHTLY", &number.to_string());
    }
    for _ in 0..2 {
        let commit =
            wire::CommitObject { bucket: "c".into(), ..town.cluster.inline("Délibération.odt", b"x") };
        town.cluster.commit(commit);
    }
    let search = |bucket: &str| {
        let search = message!(PortalSearchFiles, words: "DELIBERATIONS", bucket: bucket);
        match town.cluster.answer(&town.secretary, Call::SearchFiles(search)) {
            Answer::Files(found) => Ok((found.files.len(), found.next.is_some())),
            Answer::Refusal(refusal) => Err(refusal.problem()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(["", "c", "d"].map(search), [Ok((0, true)), Ok((1, false)), Err(Problem::NotFound)]);
}

/// Each version and each deletion has its author, which keeps its name after the removal of its key.
#[test]
fn a_file_has_the_authors_of_its_changes() {
    let mut town = Town::new();
    town.put("NIGHTLY", "a", 1);
    town.put("THIEF", "a", 2);
    town.set_versioning(Versioning::Enabled);
    town.delete("THIEF", "a");
    assert_eq!(town.as_secretary(town.undelete("a")), None);
    assert_eq!(town.cluster.problem(act(&town.chief, Call::RemoveKey("THIEF".into()))), None);

    let (nightly, thief) = (author("NIGHTLY"), author("THIEF"));
    let secretary = message!(Actor, identity: "\"secretary\" in the portal").author_id();
    let wire::PortalVersions { versions, markers, .. } = town.versions("a");
    let authors = |versions: &[wire::PortalVersion]| {
        Vec::from_iter(versions.iter().map(|it| (it.author, it.deleted_by)))
    };
    assert_eq!(authors(&versions), [(secretary, 0), (thief, 0), (nightly, thief)]);
    assert_eq!(authors(&markers), [(thief, 0)]);
    let list = message!(PortalListAuthors, ids: [secretary, thief, 5]);
    let Answer::Authors(found) = town.cluster.answer(&town.secretary, Call::Authors(list)) else {
        panic!("no authors")
    };
    assert_eq!(Vec::from_iter(found.authors.iter().map(wire::Author::id)), [secretary, thief]);

    let changes = Call::Changes(message!(PortalListChanges, author: thief));
    let Answer::Changes(found) = town.cluster.answer(&town.chief, changes.clone()) else {
        panic!("no changes")
    };
    assert_eq!(Vec::from_iter(found.versions.iter().map(|it| it.changes.len())), [1, 1, 1]);
    assert!(matches!(town.cluster.answer(&town.secretary, changes), Answer::Refusal(_)));
}

/// The undo needs a freeze and known authors. It keeps honest work, and an edited file goes back only if that is chosen.
#[test]
fn an_administrator_undoes_one_author() {
    for versioning in [Versioning::Never, Versioning::Enabled] {
        let mut town = Town::new();
        town.set_versioning(versioning);
        town.attack();
        let Answer::Losses(losses) = town.cluster.answer(&town.secretary, Call::Losses(PortalEmpty {}))
        else {
            panic!("no losses")
        };
        let trails = losses
            .trails
            .iter()
            .map(|it| (it.author.clone().unwrap().id(), it.is_suspect, it.series.iter().sum()));
        // The edit on top has replaced a version of the intruder, which is no loss.
        assert_eq!(Vec::from_iter(trails), [(author("THIEF"), true, 120_u64)]);

        let advice = town.cluster.state.ledger("t").unwrap().advised_undo().unwrap();
        let undo = message!(PortalUndo, authors: [author("THIEF")], as_of_ms: advice.as_of_ms);
        let Answer::Preview(plan) = town.cluster.answer(&town.chief, Call::PreviewUndo(undo.clone())) else {
            panic!("no plan")
        };
        let edited = plan.files.iter().filter(|file| file.doubt() == wire::Doubt::Edited);
        assert_eq!(Vec::from_iter(edited.map(|file| &file.key)), ["0"]);
        assert_eq!(town.undo(&undo), Some(Problem::NotFrozen));
        town.cluster.freeze(true);
        assert_eq!(
            town.undo(&wire::PortalUndo { authors: Vec::new(), ..undo.clone() }),
            Some(Problem::Invalid)
        );
        assert_eq!(
            town.undo(&wire::PortalUndo { authors: vec![5], ..undo.clone() }),
            Some(Problem::NotFound)
        );

        assert_eq!(town.undo(&undo), None);
        assert!(
            town.cluster
                .records()
                .iter()
                .any(|it| it.act == "portal" && it.detail.contains("by \"access key THIEF\""))
        );
        assert_eq!(
            ["0", "1", "119", "new"].map(|key| town.size(key)),
            [3, 1, 1, 3].map(Some),
            "{versioning:?}"
        );
        town.pass(10);
        assert_eq!(
            town.undo(&wire::PortalUndo { bucket: "b".into(), key: "0".into(), undoes_edits: true, ..undo }),
            None
        );
        assert_eq!(["0", "1", "new"].map(|key| town.size(key)), [1, 1, 3].map(Some), "{versioning:?}");
        assert_eq!(town.cluster.state.ledger("t").unwrap().suspects.len(), 1, "the repair makes no suspect");
    }
}

/// An administrator's routine silences the pruning of old files, but cannot be declared during a freeze.
#[test]
fn an_administrator_declares_a_routine() {
    let mut town = Town::new();
    (0..120).for_each(|key| town.put("NIGHTLY", &key.to_string(), 1));
    town.pass(2 * DAY_MS);
    let set = Call::SetRoutine(
        message!(PortalSetRoutine, bucket: "b", routine: message!(Routine, pruned_after_ms: DAY_MS)),
    );
    town.cluster.freeze(true);
    assert_eq!(town.cluster.problem(act(&town.chief, set.clone())), Some(Problem::Frozen));
    town.cluster.freeze(false);
    assert_eq!(town.cluster.problem(act(&town.chief, set)), None);
    (0..120).for_each(|key| town.delete("NIGHTLY", &key.to_string()));
    assert_eq!(town.cluster.state.ledger("t").unwrap().alarm, None);
    assert_eq!(
        town.cluster.problem(act(&town.chief, Call::SetRoutine(message!(PortalSetRoutine, bucket: "b")))),
        None
    );
    assert_eq!(town.cluster.state.bucket("t", "b").unwrap().routine, None);
}

/// The deleted versions of a removed tenant lie under its name, but a later tenant neither lists nor copies nor restores them.
#[test]
fn a_later_tenant_sees_no_change_of_an_earlier_one() {
    let mut town = Town::new();
    town.put("THIEF", "secret", 1);
    town.pass(2 * HOUR_MS);
    town.delete("THIEF", "secret");
    let copy = town.planned(&town.chief, town.copy("secret"));
    let cluster = &mut town.cluster;
    for action in [
        command!(cluster, DeleteAccessKey, id: "THIEF"),
        command!(cluster, DeleteAccessKey, id: "NIGHTLY"),
        command!(cluster, DeleteBucket, tenant: "t", bucket: "b"),
        command!(cluster, DeleteTenant, tenant: "t"),
    ] {
        cluster.done(action);
    }
    cluster.pass(10);
    for action in [command!(cluster, CreateTenant, tenant: "t"), cluster.bucket("b", "rs-2-1")] {
        cluster.done(action);
    }
    cluster.pass(10);
    let heir = cluster.new_member("heir", PortalRole::Administrator);
    let changes = cluster.answer(&heir, Call::Changes(message!(PortalListChanges, author: author("THIEF"))));
    assert!(matches!(&changes, Answer::Changes(found) if found.versions.is_empty()), "{changes:?}");
    let losses = cluster.answer(&heir, Call::Losses(PortalEmpty {}));
    assert!(matches!(&losses, Answer::Losses(found) if found.trails.is_empty()), "{losses:?}");
    assert_eq!(cluster.problem(PortalAct { session: Some(heir.clone()), ..copy }), Some(Problem::NotFound));
    let undo =
        message!(PortalUndo, authors: [author("THIEF")], as_of_ms: cluster.now_ms - 1, prepared_ms: 1_u64);
    assert_eq!(cluster.problem(act(&heir, Call::StartUndo(undo))), Some(Problem::Forbidden));
}

/// The advice to undo that loss, too, would undo all work of the honest key.
#[test]
fn an_edit_of_the_intruders_version_is_no_suspicious_loss() {
    for versioning in [Versioning::Never, Versioning::Enabled] {
        let mut town = Town::new();
        town.set_versioning(versioning);
        town.attack();
        let advice = town.cluster.state.ledger("t").unwrap().advised_undo().unwrap();
        let undo = message!(PortalUndo, authors: [author("THIEF")], as_of_ms: advice.as_of_ms);
        let Answer::Preview(plan) = town.cluster.answer(&town.chief, Call::PreviewUndo(undo)) else {
            panic!("no plan")
        };
        assert_eq!(
            Vec::from_iter(plan.files.iter().map(wire::DoubtfulFile::doubt)),
            [wire::Doubt::Edited],
            "{versioning:?}"
        );
    }
}
