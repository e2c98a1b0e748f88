//! Decisions of gateways are checked again, and tenants have rate limits.

use proto::limits::NO_QUOTA;

use super::*;
use crate::features::get;
use crate::tenants::{self, access_keys};
use crate::versions::{rechecks, uploads};

const PART_BYTES: u64 = 100_000;

fn at(level: Level) -> Cluster {
    let mut cluster = Cluster::with_racks(3);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
    cluster
}

fn encrypted(salts: &[u64]) -> wire::S3Facts {
    let encryption =
        wire::Encryption { sealed_key: "key".into(), salts: salts.to_vec(), ..Default::default() };
    wire::S3Facts { encryption: Some(encryption), ..Default::default() }
}

fn assuming() -> Option<wire::S3Facts> {
    Some(wire::S3Facts { assumes_plain_bucket: true, ..Default::default() })
}

impl Cluster {
    fn creation(&mut self, s3: Option<wire::S3Facts>) -> wire::CreateUpload {
        let (tenant, bucket, key, command_id) = ("t".into(), "b".into(), "k".into(), self.command_id());
        wire::CreateUpload { tenant, bucket, key, command_id, s3, ..Default::default() }
    }

    /// Sends parts with these numbers and S3 metadata, and returns a completion of the parts 1 and 2.
    fn sent(&mut self, parts: &[(u32, Option<wire::S3Facts>)], made: wire::S3Facts) -> wire::CompleteUpload {
        let create = self.creation(Some(encrypted(&[])));
        let upload = create.command_id.clone();
        self.done(Action::CreateUpload(create));
        for (number, s3) in parts.iter().cloned() {
            let commit = self.extents("k", &[PART_BYTES]).unwrap();
            self.commit(wire::CommitObject {
                part: Some(wire::PartOf { upload: upload.clone(), number }),
                s3,
                ..commit
            });
        }
        wire::CompleteUpload {
            tenant: "t".into(),
            bucket: "b".into(),
            key: "k".into(),
            upload,
            parts: [1, 2].map(|number| wire::NamedPart { number, md5: Bytes::new() }).to_vec(),
            command_id: self.command_id(),
            precondition: None,
            s3: Some(made),
        }
    }

    /// A completion that names the salt 20 for part 2, which was sent again with the salt 21.
    fn raced(&mut self) -> wire::CompleteUpload {
        let checksum_kind = wire::ChecksumKind::Crc32.into();
        let part =
            |salt| Some(wire::S3Facts { checksum_kind, checksum: vec![1; 4].into(), ..encrypted(&[salt]) });
        let made = wire::S3Facts {
            parts: 2,
            part_sizes: vec![wire::PartSizes { parts: 2, size: PART_BYTES }],
            checksum_kind,
            part_checksums: vec![1; 8].into(),
            ..encrypted(&[10, 20])
        };
        self.sent(&[(1, part(10)), (2, part(20)), (2, part(21))], made)
    }

    fn facts(&self, key: &'static str) -> wire::S3Facts {
        let (tenant, bucket) = ("t".into(), "b".into());
        let get = wire::GetObject { tenant, bucket, key: key.into(), head: true, ..Default::default() };
        get::get_object(&self.state, &self.pending.over(&self.kv), &get).unwrap().object.unwrap().s3.unwrap()
    }

    fn salts_after(&mut self, complete: wire::CompleteUpload) -> Vec<u64> {
        self.done(Action::CompleteUpload(complete));
        self.verify();
        self.facts("k").encryption.unwrap().salts
    }

    fn correct(&self, complete: &mut wire::CompleteUpload) -> Result<(), crate::db::error::Error> {
        uploads::correct(&self.state, &self.pending.over(&self.kv), complete)
    }

    fn set(&mut self, set: wire::SetBucket) {
        let (tenant, bucket, command_id) = ("t".into(), "b".into(), self.command_id());
        self.done(Action::SetBucket(wire::SetBucket { tenant, bucket, command_id, ..set }));
    }

    fn copy_of(&mut self, from_version: u64) -> wire::CopyObject {
        wire::CopyObject {
            tenant: "t".into(),
            from_bucket: "b".into(),
            from_key: "source".into(),
            from_version,
            bucket: "b".into(),
            key: "copy".into(),
            command_id: self.command_id(),
            ..Default::default()
        }
    }

    fn rate_limit(&mut self, requests_per_s: Option<u64>, bytes_per_s: Option<u64>) -> Action {
        let rate_limit = Some(wire::RateLimit { requests_per_s, bytes_per_s });
        Action::SetTenant(wire::SetTenant {
            tenant: "t".into(),
            command_id: self.command_id(),
            quota: None,
            rate_limit,
        })
    }
}

/// At level 3 the salts come from the parts. At level 2 `apply` stores those of the command, which the leader has corrected.
#[test]
fn a_part_that_is_sent_again_brings_its_salt() {
    let mut cluster = at(Level::RECHECKS);
    let complete = cluster.raced();
    assert_eq!(cluster.salts_after(complete), [10, 21]);

    let mut cluster = at(Level::S3);
    let complete = cluster.raced();
    assert_eq!(cluster.salts_after(complete), [10, 20], "servers of 0.2.0 store this");
    let first = cluster.raced();
    let (mut corrected, mut repeated) = (first.clone(), first.clone());
    cluster.correct(&mut corrected).unwrap();
    assert_eq!(cluster.salts_after(corrected), [10, 21]);
    cluster.correct(&mut repeated).unwrap();
    assert_eq!(repeated, first);
    assert_eq!(cluster.salts_after(repeated), [10, 21]);
}

/// Each fact that a gateway derives from the parts is compared with them, by `apply` and by the leader.
#[test]
fn a_completion_must_match_its_parts() {
    let mut cluster = at(Level::RECHECKS);
    let complete = cluster.raced();
    let made = complete.s3.clone().unwrap();
    let sizes = |parts, size| vec![wire::PartSizes { parts, size }];
    let other_key = wire::Encryption { sealed_key: "other".into(), ..Default::default() };
    for (wrong, sentence) in [
        (wire::S3Facts { parts: 3, ..made.clone() }, "another number"),
        (wire::S3Facts { parts: 0, ..made.clone() }, "other salts"),
        (wire::S3Facts { part_sizes: sizes(2, PART_BYTES - 1), ..made.clone() }, "other sizes"),
        (wire::S3Facts { part_sizes: sizes(u32::MAX, PART_BYTES), ..made.clone() }, "other sizes"),
        (wire::S3Facts { part_sizes: Vec::new(), ..made.clone() }, "other sizes"),
        (
            wire::S3Facts { part_checksums: [[1; 4], [2; 4]].concat().into(), ..made.clone() },
            "other checksums",
        ),
        (wire::S3Facts { encryption: Some(other_key), ..made.clone() }, "another encryption"),
        (wire::S3Facts { encryption: None, ..made.clone() }, "another encryption"),
    ] {
        let mut wrong = wire::CompleteUpload { s3: Some(wrong), ..complete.clone() };
        assert!(cluster.correct(&mut wrong).is_err(), "{sentence}");
        cluster.refused(Action::CompleteUpload(wrong), ErrorCode::InvalidRequest, sentence);
    }
    let checksum_kind = wire::ChecksumKind::Crc32c.into();
    let other_kind = wire::S3Facts { checksum_kind, part_checksums: vec![2; 8].into(), ..made };
    assert_eq!(cluster.salts_after(wire::CompleteUpload { s3: Some(other_kind), ..complete }), [10, 21]);
}

/// A long put is stored in parts without S3 metadata, and all its bytes have the salt 0.
#[test]
fn a_hidden_upload_has_no_salts() {
    let mut cluster = at(Level::RECHECKS);
    let complete = cluster.sent(&[(1, None), (2, None)], encrypted(&[]));
    assert_eq!(cluster.salts_after(complete), [0; 0]);
}

/// No unencrypted object is stored after its bucket has begun to ask for encryption. The assumption is never stored.
#[test]
fn a_bucket_that_encrypts_now_refuses_plain_objects() {
    let mut cluster = at(Level::RECHECKS);
    let source = cluster.inline("source", b"x");
    let version = cluster.commit(source).version;
    let actions = |cluster: &mut Cluster| {
        [
            Action::CommitObject(wire::CommitObject { s3: assuming(), ..cluster.inline("k", b"x") }),
            Action::CopyObject(wire::CopyObject { s3: assuming(), ..cluster.copy_of(version) }),
            Action::CreateUpload(cluster.creation(assuming())),
        ]
    };
    actions(&mut cluster).into_iter().for_each(|action| drop(cluster.done(action)));
    assert_eq!([cluster.facts("k"), cluster.facts("copy")], [(); 2].map(|()| wire::S3Facts::default()));
    cluster.set(wire::SetBucket { encrypts: Some(true), ..Default::default() });
    for mut action in actions(&mut cluster) {
        assert_eq!(action.level(), Level::RECHECKS);
        cluster.refused(action.clone(), ErrorCode::WrongBucketState, "asks for encryption");
        rechecks::strip(&mut action);
        assert_eq!(action.level(), Level::S3);
        cluster.done(action);
    }
}

/// A copy is refused if its source has other tags, or is an older version by now.
#[test]
fn a_copy_needs_the_source_that_the_gateway_saw() {
    let mut cluster = at(Level::RECHECKS);
    cluster.set(wire::SetBucket { versioning: Some(wire::Versioning::Enabled.into()), ..Default::default() });
    let source = cluster.inline("source", b"x");
    let version = cluster.commit(source).version;
    let copy = |cluster: &mut Cluster, is_latest, tags: &[(&str, &str)]| {
        let tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let expected = Some(wire::SourceExpectation { is_latest, tags: Some(wire::Tags { tags }) });
        Action::CopyObject(wire::CopyObject { expected, ..cluster.copy_of(version) })
    };
    let (same, tagged) = (copy(&mut cluster, true, &[]), copy(&mut cluster, true, &[("a", "b")]));
    cluster.done(same);
    cluster.refused(tagged, ErrorCode::PreconditionFailed, "other tags");
    let newer = cluster.inline("source", b"y");
    cluster.commit(newer);
    let (latest, older) = (copy(&mut cluster, true, &[]), copy(&mut cluster, false, &[]));
    cluster.refused(latest.clone(), ErrorCode::PreconditionFailed, "was replaced");
    cluster.done(older);
    at(Level::S3).refused(latest, ErrorCode::UpgradeNeeded, "level 3");
}

/// A rate limit needs level 3. Gateways find it with the access key and with the bucket.
#[test]
fn rate_limits_reach_the_gateways() {
    let mut cluster = at(Level::S3);
    let early = cluster.rate_limit(Some(5), None);
    cluster.refused(early, ErrorCode::UpgradeNeeded, "level 3");
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::TENANT_LIMITS.number() }));
    let grants = vec![wire::Grant { rights: vec![1], ..Default::default() }];
    let (id, tenant, sealed_secret) = ("AKIA".into(), "t".into(), "sealed".into());
    let key = Some(wire::AccessKey { id, tenant, sealed_secret, grants, ..Default::default() });
    let command_id = cluster.command_id();
    cluster.done(Action::AddAccessKey(wire::AddAccessKey { key, command_id }));
    for (changes, expected) in [
        ((Some(5), None), Some((Some(5), None))),
        ((None, Some(9)), Some((Some(5), Some(9)))),
        ((Some(NO_QUOTA), None), Some((None, Some(9)))),
        ((None, Some(NO_QUOTA)), None),
    ] {
        let set = cluster.rate_limit(changes.0, changes.1);
        cluster.done(set);
        let (state, kv) = (&cluster.state, cluster.pending.over(&cluster.kv));
        let list = wire::ListBuckets { tenant: "t".into(), bucket: "b".into() };
        let found = [
            tenants::list::list_tenants(state).unwrap().tenants[0].rate_limit,
            tenants::list::list_buckets(state, &kv, &list).unwrap().buckets[0].rate_limit,
            access_keys::get(state, &wire::GetAccessKey { id: "AKIA".into() })
                .unwrap()
                .key
                .unwrap()
                .rate_limit,
        ];
        assert_eq!(
            found.map(|limit| limit.map(|limit| (limit.requests_per_s, limit.bytes_per_s))),
            [expected; 3]
        );
        cluster.verify();
    }
    let zero = cluster.rate_limit(Some(5), Some(0));
    cluster.refused(zero, ErrorCode::InvalidRequest, "limit of 0");
}
