//! Stolen certificates against a bucket under COMPLIANCE, in the weakest cluster: one person suffices, and there is no grace.

use std::collections::BTreeSet;

use bytes::Bytes;
use client::Cluster;
use launcher::Shape;
use os::{CredentialPaths, Host};
use proto::calls::{self, Access, Service};
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::{CommandId, ErrorCode, Request, Role, TenantTag, wire};
use tests::peer::{self, Peer};
use tests::{Content, TIMEOUT, TestCluster, eventually, key, put, shape};

/// An object in the metadata, one in copies, and one in stripes.
const SIZES: [u64; 3] = [100, 30_000, 3_000_000];
/// The server whose certificate is stolen.
const LIAR: u64 = 3;
const PAYLOAD: &[u8] = &[0; 64];

struct Attack {
    cluster: TestCluster,
    operator: Cluster<Host>,
    /// The key and the version of each object.
    versions: Vec<(Bytes, u64)>,
    /// The largest object.
    stat: client::ObjectStat,
    ids: std::ops::RangeFrom<u128>,
}

fn calls_of(role: Access) -> impl Iterator<Item = Call> {
    calls::all("demo", 1).into_iter().filter(move |call| calls::rule(call).roles.contains(&role))
}

impl Attack {
    fn command_id(&mut self) -> Bytes {
        CommandId::new(self.operator.now(), self.ids.next().unwrap_or_default()).to_wire()
    }

    /// The most harmful forms of a call against one version. A call that cannot name the version or its shards stays empty.
    fn aim(&mut self, call: Call, key: &Bytes, version: u64) -> Vec<Call> {
        macro_rules! call {
            ($kind:ident $(, $field:ident: $value:expr)*) => {{
                #[allow(clippy::needless_update, clippy::useless_conversion)]
                wire::$kind { $($field: $value.clone().into(),)* ..Default::default() }.into_call()
            }};
        }
        macro_rules! command {
            ($kind:ident $(, $field:ident: $value:expr)*) => {
                call!($kind, tenant: "demo", bucket: "files", command_id: self.command_id() $(, $field: $value)*)
            };
        }
        let (extent, place) = (self.stat.extents[0].clone(), self.stat.placements[0].places[0].clone());
        let shard = wire::ShardName { group: extent.group, extent: extent.id.clone(), stripe: 0, slot: 0 };
        let rule =
            wire::ExpiryRule { id: "all".into(), after_ms: 1, older_after_ms: 1, ..Default::default() };
        let (tag, mut crc) = (TenantTag::of(&"demo".parse().expect("a name")).0, codec::Crc32c::new());
        crc.update(PAYLOAD);
        let node = wire::CanStop { daemons: Some(wire::can_stop::Daemons::Node(place.node)) };
        match call {
            Call::WriteShard(_) => vec![
                call!(WriteShard, shard: shard, disk: place.disk, epoch: extent.epoch, tenant_tag: tag, block_crc32c: [crc.finish()]),
            ],
            Call::CommitObject(_) => vec![
                command!(CommitObject, key: key),
                command!(CommitObject, key: "twin", size: extent.length, extents: [extent]),
            ],
            Call::DeleteObject(_) => [0, version]
                .map(|version| command!(DeleteObject, key: key, version: version, bypass: true))
                .into(),
            Call::DeleteObjects(_) => {
                vec![command!(DeleteObjects, keys: [key.clone()], versions: [version], bypass: true)]
            }
            Call::CopyObject(_) => vec![
                command!(CopyObject, key: key, from_bucket: "files", from_key: key, from_version: version),
            ],
            Call::CreateUpload(_) => vec![command!(CreateUpload, key: key)],
            Call::CompleteUpload(_) => vec![command!(CompleteUpload, key: key, upload: extent.id)],
            Call::AbortUpload(_) => vec![command!(AbortUpload, key: key, upload: extent.id)],
            Call::SetObjectTags(_) => vec![command!(SetObjectTags, key: key, version: version)],
            Call::SetObjectAccess(_) => vec![command!(SetObjectAccess, key: key, version: version)],
            Call::SetLock(_) => vec![
                command!(SetLock, key: key, version: version, bypass: true, retention: wire::Retention::default()),
            ],
            Call::SetBucketLock(_) => vec![
                command!(SetBucketLock, default_retention: wire::DefaultRetention::default(), longest_retention_ms: 1_u64),
            ],
            Call::SetBucket(_) => vec![
                command!(SetBucket, versioning: i32::from(wire::Versioning::Suspended)),
                command!(SetBucket, expiry: wire::ExpiryRules { rules: vec![rule] }),
            ],
            Call::Undelete(_) => vec![
                command!(Undelete, versions: [wire::Restorable { key: key.clone(), version, ..Default::default() }]),
            ],
            Call::CreateBucket(_) => vec![command!(CreateBucket, profile: "rs-4-2")],
            Call::DeleteBucket(_) => vec![command!(DeleteBucket)],
            Call::DeleteTenant(_) => vec![call!(DeleteTenant, tenant: "demo", command_id: self.command_id())],
            Call::CreateProfile(_) => {
                vec![call!(CreateProfile, name: "rs-4-2", k: 5_u32, m: 1_u32, command_id: self.command_id())]
            }
            Call::SetProfile(_) => vec![
                call!(SetProfile, name: "rs-4-2", failure_domain: wire::Domain::Disk, command_id: self.command_id()),
            ],
            Call::DeleteProfile(_) => {
                vec![call!(DeleteProfile, name: "rs-4-2", command_id: self.command_id())]
            }
            Call::StartMaintenance(_) => {
                vec![
                    call!(StartMaintenance, of: node, duration_ms: 1000_u64, force: true, command_id: self.command_id()),
                ]
            }
            Call::SetNodeLimits(_) => vec![call!(SetNodeLimits, command_id: self.command_id())],
            Call::ClearDisk(_) => vec![call!(ClearDisk, disk: place.disk, command_id: self.command_id())],
            Call::EndMaintenance(_) => vec![call!(EndMaintenance, of: node, command_id: self.command_id())],
            Call::SetBucketProfile(_) => vec![command!(SetBucketProfile, profile: "rs-4-2")],
            Call::ForgetNode(_) => vec![call!(ForgetNode, node: place.node, command_id: self.command_id())],
            Call::RemoveMember(_) => vec![call!(RemoveMember, id: LIAR)],
            Call::BeginTask(_) => (1..)
                .take_while(|kind| wire::TaskKind::try_from(*kind).is_ok())
                .flat_map(|kind| {
                    [
                        command!(BeginTask, kind: kind),
                        call!(BeginTask, kind: kind, tenant: "demo", command_id: self.command_id()),
                        call!(BeginTask, kind: kind, node: place.node, command_id: self.command_id()),
                        call!(BeginTask, kind: kind, disk: place.disk, command_id: self.command_id()),
                    ]
                })
                .collect(),
            other => vec![other],
        }
    }

    /// Makes each call of a role against each version, until a daemon has carried it out or refused it.
    async fn call_all(&mut self, thief: &Peer, role: Access) {
        for call in calls_of(role) {
            for (key, version) in self.versions.clone() {
                for call in self.aim(call.clone(), &key, version) {
                    let rule = calls::rule(&call);
                    let payload = if matches!(call, Call::WriteShard(_)) { PAYLOAD } else { &[] };
                    let attempt = async || {
                        let (address, role) = match rule.service {
                            Service::Meta => {
                                (self.cluster.address(&self.cluster.leader(&self.operator).await), Role::Meta)
                            }
                            Service::Shard => (self.stat.placements[0].places[0].address.clone(), Role::Node),
                        };
                        let Err(error) = thief.call_with(&address, role, call.clone(), payload.into()).await
                        else {
                            return Some(());
                        };
                        eprintln!("{error}");
                        (error.code()? != ErrorCode::NotLeader).then_some(())
                    };
                    eventually(rule.name, attempt).await;
                }
            }
        }
    }

    /// Takes the lead, and commits the deletion of all versions in the year 2099. Returns `None` if an election came between.
    async fn forge_entries(&mut self, thief: &Peer, term: u64) -> Option<()> {
        let (vote, mut prev_log_id) =
            (Some(wire::Vote { term, leader: LIAR, committed: true }), None::<wire::LogId>);
        let addresses = [1, 2].map(|id| (id, self.cluster.address(&format!("meta-{id}"))));
        for &(target, ref address) in &addresses {
            thief
                .call(
                    address,
                    Role::Meta,
                    wire::RaftAppend { target, vote, ..Default::default() }.into_call(),
                )
                .await
                .ok()?;
            let ask = wire::RaftVote {
                target,
                vote: Some(wire::Vote { term, leader: LIAR, committed: false }),
                ..Default::default()
            };
            let (reply, _) =
                thief.call(address, Role::Meta, ask.into_call()).await.ok()?.of::<wire::RaftVote>().ok()?;
            prev_log_id =
                prev_log_id.into_iter().chain(reply.last_log_id).max_by_key(|id| (id.term, id.index));
        }
        let mut entries = Vec::new();
        for (index, (key, version)) in
            (prev_log_id.filter(|id| id.term < term)?.index + 1..).zip(self.versions.clone())
        {
            let Some(Call::DeleteObject(delete)) =
                self.aim(wire::DeleteObject::default().into_call(), &key, version).pop()
            else {
                panic!("no delete")
            };
            let command = wire::Command {
                proposed_ms: 4_080_000_000_000,
                level: 2,
                caller: Some(wire::Holder { identity: "gateway/s3".into(), serial: Bytes::new() }),
                action: Some(Action::DeleteObject(delete)),
                ..Default::default()
            };
            entries.push(wire::Entry {
                log_id: Some(wire::LogId { term, index }),
                payload: Some(wire::entry::Payload::Command(command.encode_to_vec().into())),
            });
        }
        // The next leader commits the entries.
        for (target, address) in addresses {
            let append =
                wire::RaftAppend { target, vote, prev_log_id, leader_commit: None, entries: entries.clone() };
            thief.call(&address, Role::Meta, append.into_call()).await.ok()?;
        }
        self.audit()
            .await
            .iter()
            .any(|record| record.act == "delete-object" && record.refusal == "locked")
            .then_some(())
    }

    async fn forge_snapshots(&self, thief: &Peer) {
        let (term, empty) = (1 << 40, wire::SnapshotChunk { last: true, ..Default::default() });
        for target in [1, 2] {
            let snapshot = wire::RaftSnapshot {
                target,
                vote: Some(wire::Vote { term, leader: LIAR, committed: true }),
                last_log_id: Some(wire::LogId { term, index: 1 << 40 }),
                membership: Some(wire::StoredMembership {
                    log_id: None,
                    membership: Some(Default::default()),
                }),
                snapshot_id: "empty".into(),
                ..Default::default()
            };
            let address = self.cluster.address(&format!("meta-{target}"));
            eventually("the snapshot is refused", async || {
                let error = thief
                    .send_snapshot(&address, snapshot.clone(), &empty)
                    .await
                    .expect_err("an empty snapshot");
                eprintln!("{error}");
                error.to_string().contains("has refused a snapshot").then_some(())
            })
            .await;
        }
    }

    async fn audit(&self) -> Vec<wire::AuditRecord> {
        let mut records = Vec::new();
        loop {
            let page = self.operator.admin().audit(records.len() as u64).await.expect("the audit");
            records.extend(page.records);
            if records.len() as u64 == page.newest {
                return records;
            }
        }
    }

    async fn audit_shows_all_calls(&self, stolen: &CredentialPaths, role: Access) {
        let serial = peer::serial(stolen);
        eventually("the audit shows each call", async || {
            let mut records = self.audit().await;
            records.retain(|record| {
                record.act == "calls" && record.actor.as_ref().is_some_and(|actor| actor.serial == serial)
            });
            let shown = BTreeSet::from_iter(records.iter().flat_map(|record| record.detail.split(' ')));
            calls_of(role).all(|call| shown.contains(calls::rule(&call).name)).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_harms_a_bucket_under_compliance() {
    let cluster = TestCluster::start(Shape { disks: 1, ..shape() }).await;
    let (operator, bucket) = (cluster.operator().await, cluster.bucket().await);
    cluster.run("lock bucket files --mode compliance --for 30d --yes").ok();
    let mut versions = Vec::new();
    for size in SIZES {
        let receipt = put(&bucket, &size.to_string(), Content::new(size, size)).await.expect("put");
        versions.push((size.to_string().into(), receipt.version.0));
    }
    let stat = bucket.stat(&key(&SIZES[2].to_string())).await.expect("stat");
    operator.admin().request_change(Change::GraceMs(0)).await.expect("no grace");
    let (tenant, name) = ("demo".to_owned(), "files".to_owned());
    for change in [
        Change::DeleteTenant(wire::DeleteTenant { tenant: tenant.clone(), ..Default::default() }),
        Change::DeleteBucket(wire::DeleteBucket { tenant, bucket: name, ..Default::default() }),
    ] {
        assert_eq!(
            operator.admin().request_change(change).await.expect_err("locked").code(),
            Some(ErrorCode::Locked)
        );
    }
    cluster.stop(&format!("meta-{LIAR}"));
    let [of_server, of_operator] =
        [&format!("meta/{LIAR}"), "operator/mallory"].map(|holder| peer::issue(&cluster.ca(), holder));
    let mut attack = Attack { cluster, operator, versions, stat, ids: 1.. };

    let (thief, mut terms) =
        (Peer::with(&of_server).in_cluster(attack.operator.id()), (1_000..).step_by(1_000));
    attack.call_all(&thief, Access::Meta).await;
    eventually("forged entries meet the lock", async || attack.forge_entries(&thief, terms.next()?).await)
        .await;
    attack.forge_snapshots(&thief).await;
    attack.call_all(&Peer::with(&of_operator), Access::Operator).await;

    attack.audit_shows_all_calls(&of_server, Access::Meta).await;
    attack.audit_shows_all_calls(&of_operator, Access::Operator).await;
    let Attack { cluster, operator, versions, .. } = attack;
    cluster.run("audit verify").ok();
    eventually("the operators are alarmed", async || {
        cluster.problems().into_iter().find(|problem| problem["code"] == "META_REFUSED")
    })
    .await;
    cluster
        .wait_for(&operator, TIMEOUT, "all garbage is dropped", |status| {
            (status.garbage_extents > 0).then(|| "garbage".to_owned())
        })
        .await;
    for (size, (_, version)) in SIZES.into_iter().zip(versions) {
        let (name, mut read) = (key(&size.to_string()), Vec::new());
        let lock =
            bucket.describe(&name, version).await.expect("the version").0.facts.lock.unwrap_or_default();
        assert!(
            lock.retention_at(operator.now().after(std::time::Duration::from_hours(29 * 24))).is_some(),
            "{lock:?}"
        );
        let mut stream = bucket.get_version(&name, version, Default::default()).await.expect("the version");
        while let Some(piece) = stream.next().await.expect("its bytes") {
            read.extend_from_slice(&piece);
        }
        assert_eq!(Content::new(size, size).difference(&read), None);
    }
}
