//! Every call with every role and every kind of invalid credential. The calls come from the table of rights.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use launcher::Shape;
use os::CredentialPaths;
use proto::calls::{self, Access, Service};
use proto::grant::{GrantKey, Scope};
use proto::wire::change_request::Change;
use proto::wire::request::Call;
use proto::{
    Confinement, ErrorCode, ExtentId, Identity, ObjectHint, Request, Role, TenantTag, Timestamp, frame, wire,
};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tests::peer::{self, Peer};
use tests::{Content, TestCluster, eventually, get, key, put, shape};

const HOLDERS: [&str; 7] =
    ["viewer/monitor", "writer/demo", "tenant/demo", "gateway/s3", "operator/bob", "node/9", "meta/9"];

fn all_calls() -> Vec<Call> {
    calls::all("demo", 9)
}

fn daemon_of(cluster: &TestCluster, call: &Call) -> (String, Role) {
    match calls::rule(call).service {
        Service::Meta => (cluster.address("meta-1"), Role::Meta),
        Service::Shard => (cluster.address("node-1"), Role::Node),
    }
}

/// Whether the daemon refuses the call for this reason. `None` if it does not answer.
async fn is_forbidden(cluster: &TestCluster, peer: &Peer, call: &Call, reason: &str) -> Option<bool> {
    let (address, role) = daemon_of(cluster, call);
    let Err(error) = peer.call(&address, role, call.clone()).await else { return Some(false) };
    Some(error.code()? == ErrorCode::Forbidden && error.to_string().contains(reason))
}

/// Makes a call with any certificate or none. The library itself would not load such a certificate.
async fn call_unchecked(
    cluster: &TestCluster,
    paths: Option<&CredentialPaths>,
    call: Call,
) -> Result<(), Box<dyn Error>> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(cluster.ca().join("ca.crt"))?)?;
    let tls =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots);
    let mut tls = match paths {
        None => tls.with_no_client_auth(),
        Some(paths) => tls.with_client_auth_cert(
            vec![CertificateDer::from_pem_file(&paths.certificate)?],
            PrivateKeyDer::from_pem_file(&paths.key)?,
        )?,
    };
    tls.alpn_protocols = vec![b"cadole/1".to_vec()];
    let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    let ((address, role), endpoint) =
        (daemon_of(cluster, &call), quinn::Endpoint::client("127.0.0.1:0".parse()?)?);
    let connection =
        endpoint.connect_with(config, address.parse()?, &format!("{role:?}.cadole.internal"))?.await?;
    let hello = wire::Hello { version_min: 1, version_max: 1, ..Default::default() };
    let request = wire::Request { call: Some(call), ..Default::default() };
    for message in [frame::encode(&hello)?, frame::encode(&request)?] {
        let exchange = async {
            let (mut send, mut recv) = connection.open_bi().await.ok()?;
            send.write_all(&message).await.ok()?;
            send.finish().ok()?;
            recv.read_to_end(1 << 20).await.ok()
        };
        if exchange.await.is_none() {
            return Err(connection.closed().await.into());
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_with_every_credential() {
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    for holder in HOLDERS {
        valid_then_revoked(&cluster, holder).await;
    }
    missing_expired_or_foreign(&cluster).await;
    nodes_enforce_limits(&cluster).await;
    grants(&cluster).await;
    writers_only_add(&cluster).await;
    for name in cluster.names("all") {
        assert!(cluster.runs(&name) && !cluster.log_of(&name).contains("panicked at"), "{name}");
    }
}

async fn valid_then_revoked(cluster: &TestCluster, holder: &str) {
    let (paths, role) =
        (peer::issue(&cluster.ca(), holder), Access::of(&holder.parse().expect("an identity")));
    let peer = Peer::with(&paths);
    for (own, foreign) in all_calls().into_iter().zip(calls::all("beaune", 8)) {
        let rule = calls::rule(&own);
        let is_allowed = rule.roles.contains(&role);
        let is_bound = own != foreign && matches!(role, Access::Writer | Access::Tenant | Access::Node);
        for (call, is_allowed) in [(own, is_allowed), (foreign, is_allowed && !is_bound)] {
            assert_eq!(
                is_forbidden(cluster, &peer, &call, "does not allow").await,
                Some(!is_allowed),
                "{holder}: {call:?}"
            );
        }
    }
    cluster
        .operator()
        .await
        .admin()
        .request_change(Change::Revoke(peer::serial(&paths)))
        .await
        .expect("revoked");
    // The peer's connections are still open.
    for call in [wire::ClusterInfo {}.into_call(), wire::NodeInfo {}.into_call()] {
        eventually("a daemon knows of the revocation", async || {
            is_forbidden(cluster, &peer, &call, "is revoked").await?.then_some(())
        })
        .await;
    }
    for call in all_calls() {
        assert_eq!(is_forbidden(cluster, &peer, &call, "is revoked").await, Some(true), "{holder}: {call:?}");
    }
}

async fn missing_expired_or_foreign(cluster: &TestCluster) {
    let (foreign, hour) = (cluster.path().join("foreign-ca"), Duration::from_hours(1));
    os::ca::Authority::init(&foreign).expect("another authority");
    let mut invalid = vec![None];
    for holder in HOLDERS {
        invalid.push(Some(peer::issue(&foreign, holder)));
        invalid.push(Some(peer::issue_from(&cluster.ca(), holder, SystemTime::now() - 48 * hour, hour)));
    }
    let valid = peer::issue(&cluster.ca(), "viewer/monitor");
    for call in all_calls() {
        call_unchecked(cluster, Some(&valid), call.clone())
            .await
            .expect("a valid certificate gets an answer");
        for paths in &invalid {
            let error = refusal(cluster, paths.as_ref(), &call).await;
            assert!(error.contains("certificate"), "{paths:?}, {call:?}: {error}");
        }
    }
}

/// The reason for which a call gets no answer. A client that misses the packet with the reason gets only a stateless reset, since
/// the server has forgotten the connection by then. So such a call is made again.
async fn refusal(cluster: &TestCluster, paths: Option<&CredentialPaths>, call: &Call) -> String {
    for _ in 0..3 {
        let error = call_unchecked(cluster, paths, call.clone()).await.expect_err("no answer");
        if error.downcast_ref() != Some(&quinn::ConnectionError::Reset) {
            return error.to_string();
        }
    }
    "three resets without a reason".to_owned()
}

/// A tenant needs no grant at first. After the switch, only its own fresh grant for the extent opens a shard.
async fn grants(cluster: &TestCluster) {
    let (operator, bucket) = (cluster.operator().await, cluster.bucket().await);
    put(&bucket, "file", Content::new(1, 300_000)).await.expect("put");
    let stat = bucket.stat(&key("file")).await.expect("stat");
    let placement = &stat.placements[0];
    let extent = ExtentId::from_wire(&stat.extents[0].id).expect("an id");
    let (place, tenant) = (&placement.places[0], Peer::of(&cluster.ca(), "tenant/demo"));
    let attempt = async |scope, grant| {
        let shard = |extent: ExtentId| {
            Some(wire::ShardName { group: placement.group, extent: extent.to_wire(), stripe: 0, slot: 0 })
        };
        let (call, payload) = match scope {
            Scope::Read(extent) => (
                wire::ReadShard { shard: shard(extent), disk: place.disk, grant, ..Default::default() }
                    .into_call(),
                Bytes::new(),
            ),
            Scope::Write(time) => {
                let (payload, mut crc) = (Bytes::from(vec![5; 64]), codec::Crc32c::new());
                crc.update(&payload);
                let write = wire::WriteShard {
                    shard: shard(ExtentId::new(time, 1)),
                    disk: place.disk,
                    epoch: placement.epoch,
                    tenant_tag: TenantTag::of(bucket.tenant()).0,
                    block_crc32c: vec![crc.finish()],
                    grant,
                    is_salvage: false,
                    is_offer: false,
                    hint: Bytes::new(),
                };
                (write.into_call(), payload)
            }
        };
        tenant
            .call_with(&place.address, Role::Node, call, payload)
            .await
            .err()
            .map(|error| error.code().expect("an answer"))
    };
    let (now, read) = (operator.now(), Scope::Read(extent));
    assert_eq!(
        (attempt(read, Bytes::new()).await, attempt(Scope::Write(now), Bytes::new()).await),
        (None, None)
    );
    operator.admin().request_change(Change::NeedsGrants(true)).await.expect("switched on");
    eventually("the node requires grants", async || attempt(read, Bytes::new()).await).await;

    let key = grant_key(cluster).await;
    let [own, other] =
        ["tenant/demo", "tenant/beaune"].map(|name| name.parse::<Identity>().expect("an identity"));
    for (scope, wrong) in
        [(read, Scope::Read(ExtentId(1))), (Scope::Write(now), Scope::Write(Timestamp::ZERO))]
    {
        for (grant, expected) in [
            (key.issue(&own, scope, now), None),
            (Bytes::new(), Some(ErrorCode::Forbidden)),
            (key.issue(&other, scope, now), Some(ErrorCode::Forbidden)),
            (key.issue(&own, wrong, now), Some(ErrorCode::Forbidden)),
            (GrantKey::new(b"another cluster").issue(&own, scope, now), Some(ErrorCode::Forbidden)),
            (key.issue(&own, scope, Timestamp::ZERO), Some(ErrorCode::GrantExpired)),
        ] {
            assert_eq!(attempt(scope, grant).await, expected, "{scope:?}");
        }
    }
}

/// A limited certificate opens a shard only with a grant of its own, even while other certificates need none. It writes no shard that
/// a salvage would take for an object outside its prefix.
async fn nodes_enforce_limits(cluster: &TestCluster) {
    let now = cluster.operator().await.now();
    let bucket = cluster.bucket().await;
    put(&bucket, "outside", Content::new(1, 300_000)).await.expect("put");
    let stat = bucket.stat(&key("outside")).await.expect("stat");
    let placement = &stat.placements[0];
    let extent = ExtentId::from_wire(&stat.extents[0].id).expect("an id");
    let place = &placement.places[0];
    let shard = |extent: ExtentId| {
        Some(wire::ShardName { group: placement.group, extent: extent.to_wire(), stripe: 0, slot: 0 })
    };

    // The prefix is `in/`.
    let limits = Confinement::parse(&format!("bucket={}&prefix=696e2f&rights=read,write", bucket.name()))
        .expect("limits");
    let holder = "tenant/demo".parse().expect("an identity");
    let peer = Peer::with(&peer::issue_confined(&cluster.ca(), &limits));
    let wide_key = grant_key(cluster).await;
    let own_key = wide_key.confined_to(&limits);
    let refusal = async |call: Call, payload: &[u8]| {
        let answer = peer.call_with(&place.address, Role::Node, call, Bytes::copy_from_slice(payload)).await;
        answer.err().map(|error| error.code().expect("an answer"))
    };

    for (grant, expected) in [
        (own_key.issue(&holder, Scope::Read(extent), now), None),
        (Bytes::new(), Some(ErrorCode::Forbidden)),
        (wide_key.issue(&holder, Scope::Read(extent), now), Some(ErrorCode::Forbidden)),
        (own_key.issue(&holder, Scope::Read(ExtentId(1)), now), Some(ErrorCode::Forbidden)),
    ] {
        let read = wire::ReadShard { shard: shard(extent), disk: place.disk, grant, ..Default::default() };
        assert_eq!(refusal(read.into_call(), b"").await, expected);
    }

    let payload = [5; 64];
    let mut crc = codec::Crc32c::new();
    crc.update(&payload);
    let read = wire::ReadShard { shard: shard(extent), disk: place.disk, ..Default::default() };
    let stored = Peer::of(&cluster.ca(), "node/9").call(&place.address, Role::Node, read.into_call()).await;
    let (stored, _) = stored.and_then(|reply| reply.of::<wire::ReadShard>()).expect("a shard");
    let hint = ObjectHint::decode(proto::hint::without_digests(&stored.hint)).expect("a hint");
    for (name, key_of_grant, expected) in [
        ("outside", &own_key, Some(ErrorCode::Forbidden)),
        ("in/a", &wide_key, Some(ErrorCode::Forbidden)),
        ("in/a", &own_key, None),
    ] {
        let write = wire::WriteShard {
            shard: shard(ExtentId::new(now, 2)),
            disk: place.disk,
            epoch: placement.epoch,
            tenant_tag: TenantTag::of(bucket.tenant()).0,
            block_crc32c: vec![crc.finish()],
            grant: key_of_grant.issue(&holder, Scope::Write(now), now),
            hint: ObjectHint { key: key(name), ..hint.clone() }.encode(),
            ..Default::default()
        };
        assert_eq!(refusal(write.into_call(), &payload).await, expected, "{name}");
    }
}

/// Registers another node, which is told the key.
async fn grant_key(cluster: &TestCluster) -> GrantKey {
    let register = wire::RegisterNode {
        takes_refusals: false,
        node: 9,
        incarnation: 1,
        site: "site".into(),
        rack: "spare".into(),
        address: "127.0.0.1:9".into(),
        disks: Vec::new(),
    };
    let reply = Peer::of(&cluster.ca(), "node/9")
        .call(&cluster.address("meta-1"), Role::Meta, register.into_call())
        .await;
    let (reply, _) = reply.and_then(|reply| reply.of::<wire::RegisterNode>()).expect("registered");
    GrantKey::new(&reply.grants.expect("rules").key)
}

async fn writers_only_add(cluster: &TestCluster) {
    let files = cluster.bucket().await;
    let bucket =
        cluster.client("writer/demo").await.tenant(files.tenant().clone()).bucket(files.name().clone());
    for size in [10, 30_000, 3_000_000] {
        let (name, content) = (format!("backup {size}"), Content::new(1, size));
        put(&bucket, &name, content).await.expect("a new key");
        let replaced = put(&bucket, &name, Content::new(2, size)).await.expect_err("an old key").to_string();
        let deleted = bucket.delete(&key(&name), Default::default()).await.expect_err("a delete").to_string();
        assert!(
            replaced.contains("may not overwrite objects") && deleted.contains("does not allow"),
            "{replaced}; {deleted}"
        );
        assert_eq!(content.difference(&get(&bucket, &name).await.expect("read")), None);
    }
}
