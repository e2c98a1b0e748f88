//! Each call is dropped, timed out and failed at each of its messages. Its caller then does what the error advises.
//!
//! The model is simple, since a caller who obeys must not notice the fault: the result and the versions of the key are those of one call
//! without a fault. A caller who drops a call and puts other bytes must find these bytes, however late its first command arrives.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Precondition, PutOptions, Resumed};
use objects::Error;
use proto::{CommandId, Level, ObjectKey, Version, wire};
use sim::world::cluster::PROFILE;
use simhost::net::{Link, Sent, Tap, Verdict};
use simhost::{HostId, World};
use tokio::sync::Notify;

use super::{
    Bucket, Program, SIZE, Stalling, TENANT, TIMEOUT, content, encrypt, key, obey, open, plan, put, read,
    site,
};
use crate::scenario_at;
use crate::small::SECOND;

/// A call that meets a fault of this length returns an error.
const FAULT_TIME: Duration = TIMEOUT.saturating_add(SECOND);

/// The bucket and the cluster in which the calls are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    Plain,
    /// The bucket encrypts, and has versions and object lock.
    Strict,
    /// The servers are those of release 0.4.0, which cannot withdraw a command.
    WithoutWithdrawals,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// All streams of the service are reset.
    Resets,
    /// No message of the service arrives, until the fault ends.
    RequestsHang,
    /// The cluster gets the messages, and its answers hang.
    AnswersHang,
    /// The caller drops the call while its messages are slow, and makes it again.
    DropAndRepeat,
    /// The caller drops the call while its messages are slow, and puts other bytes.
    DropAndOverwrite,
}

const FAULTS: [Fault; 5] =
    [Fault::Resets, Fault::RequestsHang, Fault::AnswersHang, Fault::DropAndRepeat, Fault::DropAndOverwrite];

/// Begins a fault at one message from or to a service.
struct Saboteur {
    world: World,
    host: HostId,
    fault: Fault,
    point: usize,
    messages: AtomicUsize,
    is_active: AtomicBool,
    begun: Notify,
}

impl Saboteur {
    fn set(&self, is_active: bool) {
        self.is_active.store(is_active, Ordering::Relaxed);
        for other in self.world.hosts().iter().map(simhost::Host::id).filter(|other| *other != self.host) {
            let (from, to, link) = match self.fault {
                Fault::Resets => return,
                Fault::RequestsHang => (self.host, other, Link::Cut),
                Fault::AnswersHang => (other, self.host, Link::Cut),
                Fault::DropAndRepeat | Fault::DropAndOverwrite => {
                    (self.host, other, Link::Slow { extra_us: 700_000 })
                }
            };
            self.world.network().set_link(from, to, if is_active { link } else { Link::Up });
        }
    }
}

impl Tap for Saboteur {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        if ![sent.from, sent.to].contains(&self.host) {
            return Verdict::Pass;
        }
        if self.messages.fetch_add(1, Ordering::Relaxed) == self.point {
            self.set(true);
            self.begun.notify_one();
        }
        if self.fault == Fault::Resets && self.is_active.load(Ordering::Relaxed) {
            Verdict::Reset
        } else {
            Verdict::Pass
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Put,
    SmallPut,
    PutIfAbsent,
    PutIfVersion,
    SlowPutIfAbsent,
    Upload,
    Multipart,
    AbortUpload,
    Copy,
    CopyIfAbsent,
    Delete,
    DeleteIfVersion,
    DeleteVersion,
    DeleteMany,
    SetTags,
    Retain,
    LegalHold,
    SetBucket,
    SetObjectLock,
    Get,
    GetRange,
    Head,
    List,
    ListVersions,
    ListUploads,
    CreateAndDeleteBucket,
}

/// The effect of a call on its key.
#[derive(Debug, PartialEq, Eq)]
enum Effect {
    Stored(Version, Bytes),
    Deleted,
    VersionGone,
    /// The bucket has this value in its tag, and the key is unchanged.
    BucketTagged(String),
    None,
}

/// One run of a call, on a key of its own.
struct Case<'a> {
    world: &'a World,
    program: &'a Program,
    call: Call,
    key: ObjectKey,
    /// The version that the key has before the call, and its bytes.
    old: Option<(Version, Bytes)>,
    /// The caller saves the id of its upload.
    upload: Option<CommandId>,
    /// The retention and the hold that the caller has chosen, and uses again in a repeat.
    lock: Option<(Option<wire::Retention>, Option<bool>)>,
}

impl<'a> Case<'a> {
    async fn prepare(world: &'a World, program: &'a Program, call: Call, number: u64) -> Self {
        let key = key(&format!("{number}/key"));
        let mut old = None;
        if !matches!(call, Call::PutIfAbsent | Call::SlowPutIfAbsent | Call::CopyIfAbsent) {
            let bytes = content(number, if matches!(call, Call::Get | Call::GetRange) { SIZE } else { 10 });
            let receipt =
                obey(world, async || put(&program.bucket, &key, bytes.clone()).await).await.unwrap();
            old = Some((receipt.version, bytes));
        }
        let mut upload = None;
        if call == Call::AbortUpload {
            upload = Some(program.bucket.create_upload(&key, Default::default()).await.unwrap().id());
        }
        Self { world, program, call, key, old, upload, lock: None }
    }

    /// Makes the call as a caller who obeys, and checks its result.
    async fn run(&mut self) -> Result<Effect, Error> {
        let Self { world, program, call, key, old, upload, lock } = self;
        let bucket = &program.bucket;
        let client = program.bucket.client();
        let (old_version, old_bytes) = old.clone().unwrap_or((Version(0), Bytes::new()));
        let precondition = match call {
            Call::PutIfAbsent | Call::SlowPutIfAbsent | Call::CopyIfAbsent => Precondition::IfAbsent,
            Call::PutIfVersion | Call::DeleteIfVersion | Call::Upload => Precondition::IfVersion(old_version),
            _ => Precondition::None,
        };
        let bytes = content(0, if *call == Call::SmallPut { 10 } else { SIZE });
        let options = PutOptions { precondition, ..Default::default() };
        Ok(match call {
            Call::Put | Call::SmallPut | Call::PutIfAbsent | Call::PutIfVersion => {
                let options = PutOptions { size_hint: Some(bytes.len() as u64), ..options };
                let (receipt, _) =
                    obey(world, async || bucket.put(key, bytes.clone(), options.clone(), None).await).await?;
                assert_eq!(receipt.size, bytes.len() as u64);
                Effect::Stored(receipt.version, bytes)
            }
            Call::SlowPutIfAbsent => {
                let put = async || {
                    bucket.put(key, Stalling::new(world, bytes.clone()), options.clone(), None).await
                };
                Effect::Stored(obey(world, put).await?.0.version, bytes)
            }
            Call::Upload => {
                if upload.is_none() {
                    *upload = Some(
                        obey(world, async || bucket.create_upload(key, Default::default()).await).await?.id(),
                    );
                }
                let go_on = async || match bucket.resume_upload(key, upload.unwrap()).await? {
                    Resumed::Open(open) => {
                        let rest =
                            Stalling::new(world, bytes.slice(usize::try_from(open.offset()).unwrap()..));
                        Ok::<_, Error>(open.put(rest, options.clone()).await?.version)
                    }
                    Resumed::Completed(version) => Ok(version),
                };
                Effect::Stored(obey(world, go_on).await?, bytes)
            }
            Call::Multipart => {
                let id = obey(world, async || bucket.create_multipart(key, Default::default()).await).await?;
                *upload = Some(id);
                for (number, part) in [(1, bytes.slice(..10)), (2, bytes.slice(10..20))] {
                    obey(world, async || bucket.put_part(key, (id, number), part.clone(), Some(10)).await)
                        .await?;
                }
                let made = obey(world, async || bucket.complete_multipart(key, id, 2).await).await?;
                Effect::Stored(made.version, bytes.slice(..20))
            }
            Call::AbortUpload => {
                obey(world, async || client.abort_upload(key, upload.unwrap()).await).await?;
                Effect::None
            }
            Call::Copy | Call::CopyIfAbsent => {
                let source = self::key("source");
                Effect::Stored(
                    obey(world, async || bucket.copy(key, (bucket, &source, None), precondition).await)
                        .await?,
                    bytes,
                )
            }
            Call::Delete | Call::DeleteIfVersion => {
                assert!(
                    obey(world, async || client.delete(key, precondition).await).await?,
                    "the object has existed"
                );
                Effect::Deleted
            }
            Call::DeleteVersion => {
                assert!(
                    obey(world, async || client.delete_exact(key, old_version, precondition).await).await?
                );
                Effect::VersionGone
            }
            Call::DeleteMany => {
                let keys = [(key.clone(), 0)];
                obey(world, async || client.delete_many(&keys).await).await?;
                Effect::Deleted
            }
            Call::SetTags => {
                obey(world, async || client.set_tags(key, 0, [("a".into(), "b".into())].into()).await)
                    .await?;
                assert_eq!(obey(world, async || bucket.describe(key, None).await).await?.facts.tags.len(), 1);
                Effect::None
            }
            Call::Retain | Call::LegalHold => {
                let mode = wire::LockMode::Compliance.into();
                let until_ms = program.service.client().now().as_millis() + 3_600_000;
                let (retention, hold) = *lock.get_or_insert(match call {
                    Call::Retain => (Some(wire::Retention { mode, until_ms }), None),
                    _ => (None, Some(true)),
                });
                obey(world, async || client.set_lock(key, old_version.0, retention, hold).await).await?;
                let found = obey(world, async || client.describe(key, old_version.0).await).await?;
                let found = found.0.facts.lock.unwrap();
                assert_eq!((found.retention, found.is_held()), (retention, hold.is_some()));
                Effect::None
            }
            Call::SetBucket => tag_bucket(world, bucket, format!("{}", old_version.0)).await?,
            Call::SetObjectLock => {
                let mode = wire::LockMode::Governance.into();
                let period_ms = proto::limits::DAY_MS + old_version.0;
                let retention = Some(wire::DefaultRetention { mode, period_ms, is_in_years: false });
                obey(world, async || client.set_object_lock(retention, None).await).await?;
                let settings = obey(world, async || client.settings().await).await?;
                assert_eq!(settings.lock.and_then(|lock| lock.default_retention), retention);
                Effect::None
            }
            Call::ListVersions => {
                let list = wire::ListVersions { prefix: key.as_bytes().clone(), ..Default::default() };
                let page = obey(world, async || client.versions(list.clone()).await).await?;
                assert_eq!(page.versions[0].info.version, old_version);
                Effect::None
            }
            Call::ListUploads => {
                assert_eq!(obey(world, async || client.uploads(Default::default()).await).await?.uploads, []);
                Effect::None
            }
            Call::Get | Call::GetRange => {
                let range = if *call == Call::Get { 0..SIZE } else { 65_000..135_000 };
                let mut download =
                    obey(world, async || open(bucket, key, Some(range.start as u64..range.end as u64)).await)
                        .await?;
                let mut found = Vec::new();
                while let Some(piece) = obey(world, async || download.next().await).await? {
                    found.extend_from_slice(&piece);
                }
                assert!(found == old_bytes[range], "{} bytes were read", found.len());
                Effect::None
            }
            Call::Head => {
                assert_eq!(
                    obey(world, async || bucket.describe(key, None).await).await?.info.version,
                    old_version
                );
                Effect::None
            }
            Call::List => {
                let mut listing =
                    client.list(client::ListOptions { prefix: key.as_bytes().clone(), ..Default::default() });
                let page = obey(world, async || listing.next_page().await).await?;
                assert_eq!(page.unwrap().objects[0].version, old_version);
                Effect::None
            }
            Call::CreateAndDeleteBucket => {
                let tenant = program.service.client().tenant(TENANT.parse().unwrap());
                let name = format!("bucket-{}", old_version.0).parse().unwrap();
                let profile = PROFILE.parse().unwrap();
                obey(world, async || tenant.create_bucket(&name, &profile).await).await?;
                obey(world, async || tenant.delete_bucket(&name).await).await?;
                Effect::None
            }
        })
    }

    /// Makes the call with a fault. Returns `None` if the call has fewer messages.
    async fn run_with(&mut self, fault: Fault, point: usize) -> Option<Effect> {
        let world = self.world;
        let host = self.program.host.id();
        let saboteur = Arc::new(Saboteur {
            world: world.clone(),
            host,
            fault,
            point,
            messages: AtomicUsize::new(0),
            is_active: AtomicBool::new(false),
            begun: Notify::new(),
        });
        let is_dropped = matches!(fault, Fault::DropAndRepeat | Fault::DropAndOverwrite);
        let until_drop = async {
            saboteur.begun.notified().await;
            if !is_dropped {
                world.sleep(FAULT_TIME).await;
                saboteur.set(false);
                std::future::pending::<()>().await;
            }
        };
        world.network().set_tap(Some(saboteur.clone()));
        let ended =
            tokio::select! { biased; () = until_drop => None, result = Box::pin(self.run()) => Some(result) };
        world.network().set_tap(None);
        saboteur.set(false);

        let result = match ended {
            Some(result) => result,
            None if fault == Fault::DropAndRepeat => Box::pin(self.run()).await,
            None if self.call == Call::SetBucket => {
                tag_bucket(world, &self.program.bucket, "later".into()).await
            }
            None => {
                let bytes = content(1, 10);
                let later =
                    obey(world, async || put(&self.program.bucket, &self.key, bytes.clone()).await).await;
                later.map(|receipt| Effect::Stored(receipt.version, bytes))
            }
        };
        let effect = result
            .unwrap_or_else(|error| panic!("{:?} with {fault:?} at message {point}: {error}", self.call));
        // The messages that were slow or have hung arrive now.
        world.sleep(SECOND).await;
        (saboteur.messages.load(Ordering::Relaxed) > point).then_some(effect)
    }

    /// The versions of the key, the newest first. `None` stands for a delete marker.
    async fn versions(&self, judge: &Bucket) -> Vec<Option<Version>> {
        let list = wire::ListVersions { prefix: self.key.as_bytes().clone(), ..Default::default() };
        let versions = judge.client().versions(list).await.unwrap().versions;
        versions.iter().map(|found| (!found.is_marker).then_some(found.info.version)).collect()
    }

    /// The versions that the model expects.
    fn expected(&self, effect: &Effect, is_versioned: bool) -> Vec<Option<Version>> {
        let old = Vec::from_iter(self.old.as_ref().map(|(version, _)| Some(*version)));
        match effect {
            Effect::None | Effect::BucketTagged(_) => old,
            Effect::Stored(version, _) if is_versioned => [vec![Some(*version)], old].concat(),
            Effect::Stored(version, _) => vec![Some(*version)],
            Effect::Deleted if is_versioned => [vec![None], old].concat(),
            Effect::Deleted | Effect::VersionGone => Vec::new(),
        }
    }
}

async fn tag_bucket(world: &World, bucket: &Bucket, value: String) -> Result<Effect, Error> {
    let tags = Some(wire::Tags { tags: [("case".to_owned(), value.clone())].into() });
    let set = wire::SetBucket { tags, ..Default::default() };
    obey(world, async || bucket.client().set(set.clone()).await).await?;
    Ok(Effect::BucketTagged(value))
}

/// Whether a caller who has dropped the call may count on one effect of a repeat. The others are several calls, or say that any part
/// of them may have happened.
fn may_repeat_after_drop(call: Call) -> bool {
    !matches!(call, Call::Multipart | Call::DeleteMany)
}

fn interrupt(calls: &[Call], setup: Setup) {
    let level = if setup == Setup::WithoutWithdrawals { Level::from_wire(4) } else { Level::NEWEST };
    let is_strict = setup == Setup::Strict;
    scenario_at(level, Duration::from_hours(24), plan(), async |cluster, world| {
        let _site = site(cluster).await;
        let program = Program::start(cluster, TENANT).await;
        let judge = Program::start(cluster, TENANT).await.bucket;
        if is_strict {
            let versioning = Some(wire::Versioning::Enabled.into());
            judge.client().set(wire::SetBucket { versioning, ..Default::default() }).await.unwrap();
            judge.client().set_object_lock(Some(Default::default()), None).await.unwrap();
            encrypt(&judge).await;
        }
        put(&judge, &key("source"), content(0, SIZE)).await.unwrap();

        let mut number = 1;
        for (&call, fault) in calls.iter().flat_map(|call| FAULTS.map(|fault| (call, fault))) {
            if fault == Fault::DropAndRepeat && !may_repeat_after_drop(call) {
                continue;
            }
            for point in 0.. {
                number += 1;
                let mut case = Case::prepare(world, &program, call, number).await;
                let name = format!("{call:?} with {fault:?} at message {point}");
                let Some(effect) = case.run_with(fault, point).await else {
                    assert!(point >= 2, "{name}: each call has a request and an answer");
                    break;
                };
                let mut found = case.versions(&judge).await;
                let mut expected = case.expected(&effect, is_strict);
                if fault == Fault::DropAndOverwrite {
                    // The dropped call may have had its effect first.
                    found.truncate(1);
                    expected.truncate(1);
                }
                assert_eq!(found, expected, "{name}");
                match effect {
                    Effect::Stored(_, bytes) => {
                        assert!(read(&judge, &case.key, None).await.unwrap() == bytes, "{name}");
                    }
                    Effect::BucketTagged(value) => {
                        assert_eq!(judge.client().settings().await.unwrap().tags["case"], value, "{name}");
                    }
                    Effect::Deleted | Effect::VersionGone | Effect::None => {}
                }
                if fault == Fault::DropAndOverwrite
                    && let Some(id) = case.upload
                {
                    drop(judge.client().abort_upload(&case.key, id).await);
                }
            }
        }

        // The library has removed each upload whose id its caller has not learned.
        world.sleep(Duration::from_mins(2)).await;
        assert_eq!(judge.client().uploads(Default::default()).await.unwrap().uploads, []);
    });
}

macro_rules! interruptions {
    ($($name:ident: $($call:ident),+;)+) => {$(
        mod $name {
            use super::{Call, Setup, interrupt};

            #[test]
            fn in_a_plain_bucket() {
                interrupt(&[$(Call::$call),+], Setup::Plain);
            }

            #[test]
            fn with_encryption_and_versions() {
                interrupt(&[$(Call::$call),+], Setup::Strict);
            }
        }
    )+};
}

interruptions! {
    puts: Put, SmallPut, PutIfAbsent, PutIfVersion;
    slow_puts: SlowPutIfAbsent;
    uploads: Upload, Multipart, AbortUpload;
    other_changes: Copy, CopyIfAbsent, Delete, DeleteIfVersion, DeleteVersion, DeleteMany, SetTags, SetBucket, CreateAndDeleteBucket;
    reads: Get, GetRange, Head, List, ListVersions, ListUploads;
}

#[test]
fn locks() {
    interrupt(&[Call::Retain, Call::LegalHold, Call::SetObjectLock], Setup::Strict);
}

/// The library then sends the unanswered command again, so that it has its effect before the next one.
#[test]
fn changes_in_a_cluster_that_cannot_withdraw() {
    let calls = [Call::SmallPut, Call::PutIfAbsent, Call::DeleteIfVersion, Call::SetBucket];
    interrupt(&calls, Setup::WithoutWithdrawals);
}
