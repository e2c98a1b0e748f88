//! Tests of uploads, and of objects that share their extents.

use wire::precondition::Condition;

use super::*;
use crate::features::get;
use crate::versions::uploads;

impl Cluster {
    fn upload(&mut self, key: &str) -> Bytes {
        let command_id = self.command_id();
        let s3 = wire::S3Facts { storage_class: "COLD".into(), ..Default::default() };
        self.done(Action::CreateUpload(wire::CreateUpload {
            tenant: "t".into(),
            bucket: "b".into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            command_id: command_id.clone(),
            content_type: "text/plain".into(),
            s3: Some(s3),
            ..Default::default()
        }));
        command_id
    }

    fn part(&mut self, key: &str, upload: &Bytes, number: u32, lengths: &[u64]) -> wire::CommitObject {
        let commit = self.extents(key, lengths).unwrap();
        let s3 = Some(wire::S3Facts { md5: md5(number), ..Default::default() });
        wire::CommitObject { part: Some(wire::PartOf { upload: upload.clone(), number }), s3, ..commit }
    }

    fn complete(&mut self, key: &str, upload: &Bytes, parts: &[u32]) -> wire::CompleteUpload {
        wire::CompleteUpload {
            tenant: "t".into(),
            bucket: "b".into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            upload: upload.clone(),
            parts: parts
                .iter()
                .map(|number| wire::NamedPart { number: *number, md5: md5(*number) })
                .collect(),
            command_id: self.command_id(),
            precondition: None,
            s3: Some(wire::S3Facts { parts: u32::try_from(parts.len()).unwrap(), ..Default::default() }),
        }
    }

    fn get(
        &self,
        key: &str,
        from: u64,
        extents_max: u32,
    ) -> Result<wire::GetObjectReply, crate::db::error::Error> {
        let get = wire::GetObject {
            tenant: "t".into(),
            bucket: "b".into(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            from,
            extents_max,
            ..Default::default()
        };
        get::get_object(&self.state, &self.pending.over(&self.kv), &get)
    }

    fn rows_of_all_tables(&mut self) -> usize {
        self.flush();
        self.kv.tables.values().map(|rows| rows.len()).sum()
    }

    fn copy(&mut self, from: &str, to: &str) -> wire::CopyObject {
        let version = self.get(from, 0, 0).unwrap().object.unwrap().version;
        wire::CopyObject {
            tenant: "t".into(),
            from_bucket: "b".into(),
            from_key: Bytes::copy_from_slice(from.as_bytes()),
            from_version: version,
            bucket: "b".into(),
            key: Bytes::copy_from_slice(to.as_bytes()),
            command_id: self.command_id(),
            ..Default::default()
        }
    }
}

fn md5(number: u32) -> Bytes {
    vec![u8::try_from(number % 256).unwrap(); 16].into()
}

fn levelled() -> Cluster {
    let mut cluster = Cluster::with_racks(3);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::S3.number() }));
    cluster
}

/// Parts become an object without being moved. Parts that were replaced or not named are dropped. A repeated command gets the
/// same answer.
#[test]
fn parts_become_an_object() {
    let mut cluster = levelled();
    let upload = cluster.upload("k");
    for (number, length) in [(1, 100_000), (3, 200_000), (2, 300_000), (3, 250_000), (9, 70_000)] {
        let part = cluster.part("k", &upload, number, &[length]);
        cluster.commit(part);
        cluster.verify();
    }
    assert!(cluster.get("k", 0, 0).is_err(), "nothing is visible yet");
    let wrong = cluster.complete("k", &upload, &[1, 4]);
    cluster.refused(Action::CompleteUpload(wrong), ErrorCode::InvalidRequest, "part 4 was not sent");
    let wrong = cluster.complete("k", &upload, &[3, 1]);
    cluster.refused(Action::CompleteUpload(wrong), ErrorCode::InvalidRequest, "in order");
    let complete = cluster.complete("k", &upload, &[1, 2, 3]);
    let first = cluster.done(Action::CompleteUpload(complete.clone()));
    cluster.verify();
    let object = cluster.get("k", 0, 0).unwrap();
    let lengths: Vec<u64> = object.extents.iter().map(|extent| extent.length).collect();
    assert_eq!(lengths, [100_000, 300_000, 250_000]);
    let info = object.object.unwrap();
    assert_eq!((info.size, info.content_type.as_str()), (650_000, "text/plain"));
    assert_eq!(info.s3.unwrap().storage_class, "COLD");
    assert_eq!(cluster.state.totals().garbage_extents, 2, "part 9, and the first part 3");

    let again = wire::CompleteUpload { command_id: cluster.command_id(), ..complete.clone() };
    assert_eq!(cluster.done(Action::CompleteUpload(again.clone())), first);
    cluster.now_ms += 25 * 60 * MINUTE_MS;
    cluster.done(Action::Tick(wire::Tick {}));
    let late = wire::CompleteUpload { command_id: cluster.command_id(), ..complete };
    cluster.refused(Action::CompleteUpload(late), ErrorCode::NoSuchUpload, "completed");
    cluster.verify();
}

/// From level 5 on, a completion that is repeated under new ids gets its first answer, and adds no row. Below, each id has to leave
/// the row that a released server writes.
#[test]
fn repeated_completions_store_nothing() {
    for (level, added_outcomes) in [(Level::RECODING, 10), (Level::FREE_REPEATS, 0)] {
        let mut cluster = Cluster::with_racks(3);
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
        let upload = cluster.upload("k");
        let part = cluster.part("k", &upload, 1, &[100_000]);
        cluster.commit(part);
        let complete = cluster.complete("k", &upload, &[1]);
        let first = cluster.done(Action::CompleteUpload(complete.clone()));
        let rows_before = cluster.rows_of_all_tables();
        for _ in 0..10 {
            let again = wire::CompleteUpload { command_id: cluster.command_id(), ..complete.clone() };
            // The network may deliver each command twice.
            assert_eq!(cluster.done(Action::CompleteUpload(again.clone())), first);
            assert_eq!(cluster.done(Action::CompleteUpload(again)), first);
        }
        assert_eq!(cluster.rows_of_all_tables(), rows_before + added_outcomes, "level {level}");
        cluster.verify();
    }
}

/// An open upload keeps its bucket from being removed, until the upload is aborted or a week old.
#[test]
fn uploads_are_given_up() {
    let mut cluster = levelled();
    let uploads: Vec<Bytes> = ["a", "a", "b/c"].map(|key| cluster.upload(key)).into();
    let part = cluster.part("a", &uploads[0], 1, &[100_000]);
    cluster.commit(part);
    let list = |cluster: &Cluster, after: Option<&wire::Upload>| {
        let (after_key, after_upload) =
            after.map(|upload| (upload.key.clone(), upload.id.clone())).unwrap_or_default();
        let list = wire::ListUploads {
            tenant: "t".into(),
            bucket: "b".into(),
            limit: 2,
            after_key,
            after_upload,
            ..Default::default()
        };
        uploads::list_uploads(&cluster.state, &cluster.pending.over(&cluster.kv), &list).unwrap()
    };
    let page = list(&cluster, None);
    assert_eq!((page.uploads.len(), page.more), (2, true));
    let rest = list(&cluster, page.uploads.last());
    assert_eq!((rest.uploads.len(), rest.more, &rest.uploads[0].key[..]), (1, false, &b"b/c"[..]));

    let delete =
        wire::DeleteBucket { tenant: "t".into(), bucket: "b".into(), command_id: cluster.command_id() };
    cluster.refused(Action::DeleteBucket(delete), ErrorCode::OpenUploads, "abort them first");
    let abort = |cluster: &mut Cluster, upload: &Bytes| wire::AbortUpload {
        tenant: "t".into(),
        bucket: "b".into(),
        key: "a".into(),
        upload: upload.clone(),
        command_id: cluster.command_id(),
    };
    let first = abort(&mut cluster, &uploads[0]);
    cluster.done(Action::AbortUpload(first));
    let again = abort(&mut cluster, &uploads[0]);
    cluster.refused(Action::AbortUpload(again), ErrorCode::NoSuchUpload, "aborted");
    cluster.verify();
    assert!(!cluster.state.has_expired_uploads(Timestamp::from_millis(cluster.now_ms)));
    cluster.now_ms += 8 * 24 * 60 * MINUTE_MS;
    assert!(cluster.state.has_expired_uploads(Timestamp::from_millis(cluster.now_ms)));
    cluster.done(Action::Tick(wire::Tick {}));
    cluster.verify();
    assert_eq!(list(&cluster, None).uploads, []);
    let delete =
        wire::DeleteBucket { tenant: "t".into(), bucket: "b".into(), command_id: cluster.command_id() };
    cluster.done(Action::DeleteBucket(delete));
    cluster.verify();
}

/// Many extents are listed page by page, from the byte that a reader asks for.
#[test]
fn large_objects_are_told_in_pages() {
    let mut cluster = levelled();
    let upload = cluster.upload("k");
    let numbers: Vec<u32> = (1..=600).collect();
    for number in &numbers {
        let part = cluster.part("k", &upload, *number, &[70_000]);
        cluster.commit(part);
    }
    let complete = cluster.complete("k", &upload, &numbers);
    cluster.done(Action::CompleteUpload(complete));
    cluster.verify();
    assert_eq!(cluster.get("k", 0, 0).unwrap().extents.len(), 600);
    let page = cluster.get("k", 300 * 70_000 + 5, 10).unwrap();
    assert_eq!((page.extents_from, page.extents.len()), (256 * 70_000, 256));
    let last = cluster.get("k", 600 * 70_000 - 1, 1_000).unwrap();
    assert_eq!((last.extents_from, last.extents.len()), (512 * 70_000, 88));
    let behind = cluster.get("k", 600 * 70_000, 1_000).unwrap();
    assert_eq!((behind.extents_from, behind.extents.len()), (600 * 70_000, 0));
}

/// A copy shares the extents of its source. They become garbage when the last object that shares them is deleted.
#[test]
fn copies_share_extents() {
    let mut cluster = levelled();
    let put = cluster.extents("a", &[100_000, 200_000]).unwrap();
    cluster.commit(put);
    let copy = cluster.copy("a", "b");
    let stale = wire::CopyObject { from_version: 1, command_id: cluster.command_id(), ..copy.clone() };
    cluster.refused(Action::CopyObject(stale), ErrorCode::PreconditionFailed, "replaced");
    cluster.done(Action::CopyObject(copy));
    // The copy replaces its source, with other metadata.
    let renewed = wire::CopyObject { content_type: "text/plain".into(), ..cluster.copy("a", "a") };
    cluster.done(Action::CopyObject(renewed));
    cluster.verify();
    assert_eq!(cluster.get("a", 0, 0).unwrap().extents, cluster.get("b", 0, 0).unwrap().extents);
    assert_eq!((cluster.state.totals().extents, cluster.state.totals().objects), (2, 2));
    let if_absent = Some(wire::Precondition { condition: Some(Condition::IfAbsent(true)) });
    let refused = wire::CopyObject { precondition: if_absent, ..cluster.copy("a", "b") };
    cluster.refused(Action::CopyObject(refused), ErrorCode::PreconditionFailed, "expected no object");
    for (keys, left) in [(vec!["a"], 2), (vec!["b", "gone"], 0)] {
        let delete = wire::DeleteObjects {
            tenant: "t".into(),
            bucket: "b".into(),
            keys: keys.into_iter().map(Bytes::from).collect(),
            command_id: cluster.command_id(),
            ..Default::default()
        };
        cluster.done(Action::DeleteObjects(delete));
        cluster.verify();
        assert_eq!(cluster.state.totals().extents, left);
    }
    let small = cluster.inline("s", b"abc");
    cluster.commit(small);
    let copy = cluster.copy("s", "s2");
    cluster.done(Action::CopyObject(copy));
    assert_eq!(&cluster.get("s2", 0, 0).unwrap().inline[..], b"abc");
    cluster.verify();
}

/// Access keys are removed with their tenant. Each id is used only once.
#[test]
fn access_keys() {
    let mut cluster = levelled();
    let key = wire::AccessKey {
        id: "AKIA".into(),
        tenant: "t".into(),
        sealed_secret: "sealed".into(),
        grants: vec![wire::Grant { rights: vec![1, 2], ..Default::default() }],
        ..Default::default()
    };
    let add = |cluster: &mut Cluster, key: &wire::AccessKey| {
        Action::AddAccessKey(wire::AddAccessKey { key: Some(key.clone()), command_id: cluster.command_id() })
    };
    for (wrong, part) in [
        (wire::AccessKey { id: "a b".into(), ..key.clone() }, "an id has"),
        (wire::AccessKey { grants: Vec::new(), ..key.clone() }, "0 grants"),
        (
            wire::AccessKey {
                grants: vec![wire::Grant { rights: vec![99], ..Default::default() }],
                ..key.clone()
            },
            "rights",
        ),
    ] {
        let wrong = add(&mut cluster, &wrong);
        cluster.refused(wrong, ErrorCode::InvalidRequest, part);
    }
    let first = add(&mut cluster, &key);
    cluster.done(first);
    let again = add(&mut cluster, &key);
    cluster.refused(again, ErrorCode::AlreadyExists, "another id");
    cluster.verify();
    let delete =
        wire::DeleteBucket { tenant: "t".into(), bucket: "b".into(), command_id: cluster.command_id() };
    cluster.done(Action::DeleteBucket(delete));
    let delete = wire::DeleteTenant { tenant: "t".into(), command_id: cluster.command_id() };
    cluster.done(Action::DeleteTenant(delete));
    cluster.verify();
    assert!(
        crate::tenants::access_keys::get(&cluster.state, &wire::GetAccessKey { id: "AKIA".into() }).is_err()
    );
}
