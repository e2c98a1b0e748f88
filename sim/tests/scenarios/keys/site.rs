//! Tenants, gateways and operators with a sealing key file.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::Source;
use env::{Env, Spawn};
use keys::cipher::CustomerKey;
use keys::{KeyError, KeyId, SealingKeyRing, rotation};
use proto::wire::change_request::Change;
use proto::wire::{AccessKey, EraseTenant};
use s3::access_keys::Preset;
use s3::complete::ListedPart;
use s3::digest::ExpectedBody;
use s3::encryption::SseMode;
use s3::get::GetRequest;
use s3::put::{Attributes, Condition, PutResult};
use s3::uploads::UploadRef;
use s3::{Gateway, Limits, RequestContext, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE};
use simhost::{SimEnv, Stream};

pub(crate) type Client = client::Cluster<SimEnv>;

/// The name of a tenant is also the id of its access key.
pub(crate) const TENANTS: [&str; 3] = ["dijon", "beaune", "autun"];
const LIMITS: Limits = Limits { memory_bytes: 1 << 26, part_bytes_min: 0 };

pub(crate) struct Site {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) alice: Client,
    pub(crate) bob: Client,
}

pub(crate) async fn connect(cluster: &Cluster, role: &str, name: &str) -> Client {
    let host = cluster.world.add_host(name, format!("{role}/{name}").parse().unwrap());
    Client::connect(host.boot(), client::Options::new(cluster.meta_addresses())).await.unwrap()
}

pub(crate) fn legacy_ring() -> SealingKeyRing {
    SealingKeyRing::parse(&"07".repeat(32)).unwrap()
}

impl Site {
    pub(crate) async fn new(cluster: &Arc<Cluster>, ring: &SealingKeyRing) -> Self {
        let (alice, bob) =
            (connect(cluster, "operator", "alice").await, connect(cluster, "operator", "bob").await);
        for tenant in TENANTS {
            let name = tenant.parse().unwrap();
            alice.admin().create_tenant(&name).await.unwrap();
            alice
                .tenant(name)
                .create_bucket(&BUCKET.parse().unwrap(), &PROFILE.parse().unwrap())
                .await
                .unwrap();
            let grants = vec![Preset::Full.grant(None, "")];
            let key = AccessKey { id: tenant.into(), tenant: tenant.into(), grants, ..Default::default() };
            alice
                .admin()
                .add_access_key(s3::access_keys::seal(&alice, ring, key, "secret").await.unwrap())
                .await
                .unwrap();
        }
        Self { cluster: cluster.clone(), alice, bob }
    }

    /// A gateway that sends no reports, and so learns nothing from their replies.
    pub(crate) async fn silent_gateway(&self, name: &str, ring: &SealingKeyRing) -> Gateway<SimEnv> {
        let client = connect(&self.cluster, "gateway", name).await;
        // Each stripe of a put becomes a part.
        client.set_part_time(Duration::ZERO);
        let settings = Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits: LIMITS };
        Gateway::new(client.env().clone(), client, ring.clone(), settings)
    }

    pub(crate) async fn gateway(&self, name: &str, ring: &SealingKeyRing) -> Gateway<SimEnv> {
        let gateway = self.silent_gateway(name, ring).await;
        let reporter = gateway.clone();
        gateway.env().spawn().spawn("reports", async move { match reporter.report_key_uses().await {} });
        gateway
    }

    /// The steps of a rotation between the two changes of the file.
    pub(crate) async fn reseal_and_retire(&self, ring: &SealingKeyRing) -> Result<(), KeyError> {
        assert_eq!(rotation::reseal(&self.alice, ring, |_| ()).await?.unopened, [""; 0]);
        let retire = Change::RetireSealingKeys(rotation::retirement(&self.alice, ring).await?);
        Ok(self.alice.admin().request_change(retire).await.map(drop)?)
    }

    pub(crate) async fn erase(&self, tenant: &str) -> Result<(), KeyError> {
        let row = self.alice.tenant_keys(&tenant.parse().unwrap()).await?.keys.unwrap();
        if !row.is_erased {
            let erase =
                EraseTenant { tenant: tenant.into(), keys: row.keys.iter().map(|key| key.id).collect() };
            let signed = self.alice.admin().request_change(Change::EraseTenant(erase)).await?;
            self.bob.admin().sign_change(signed.request).await?;
        }
        Ok(())
    }

    /// The stage that `clusterctl tenant erase` would report with this file. It waits for a leader.
    pub(crate) async fn erasure(&self, tenant: &str, ring: &SealingKeyRing) -> rotation::ErasureStage {
        let ask = async || self.alice.tenant_keys(&tenant.parse().unwrap()).await;
        let reply = self.cluster.persist(Duration::from_mins(10), Duration::from_secs(1), ask).await.unwrap();
        rotation::ErasureStage::of(&reply.keys.unwrap(), &reply.sealing.unwrap(), ring)
    }

    /// Removes a sealing key without waiting for the end of older backups.
    pub(crate) async fn remove_key(
        &self,
        ring: &mut SealingKeyRing,
        id: KeyId,
    ) -> Result<(), Box<dyn Error>> {
        let removal = rotation::KeyRemoval { id, file_name: "the file".to_owned(), retired_ms: None };
        removal.run(&self.alice, &rotation::SealedValues::read(&self.alice).await?, ring).await.map(drop)
    }
}

/// An encrypted object. Its number decides its key, its bytes, its kind of encryption, and whether it has parts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object {
    pub(crate) tenant: &'static str,
    pub(crate) number: u64,
    pub(crate) size: usize,
}

impl Object {
    pub(crate) fn bytes(self) -> Bytes {
        let mut bytes = vec![0; self.size];
        Stream::new(self.number).fill(&mut bytes);
        bytes.into()
    }

    pub(crate) async fn context(
        self,
        gateway: &Gateway<SimEnv>,
    ) -> Result<RequestContext<SimEnv>, s3::Error> {
        let signer = gateway.signer(self.tenant).await?;
        assert_eq!(signer.secret, "secret");
        Ok(gateway.context(signer.caller.clone()))
    }

    pub(crate) async fn put(self, gateway: &Gateway<SimEnv>) -> Result<PutResult, s3::Error> {
        if self.number.is_multiple_of(2) {
            return self.put_from(gateway, self.bytes()).await;
        }
        let (work, key, own) = (self.context(gateway).await?, self.number.to_string(), self.customer_key());
        let (upload, _) = work.create_upload(BUCKET, &key, self.attributes(), None).await?;
        let named = UploadRef { bucket: BUCKET, key: &key, upload: &upload, customer_key: own.as_ref() };
        let (mut bytes, mut parts) = (self.bytes(), Vec::new());
        for (number, part) in [(1, bytes.split_to(self.size / 2)), (2, bytes)] {
            let etag = work.put_part(named, number, part, ExpectedBody::default()).await?.etag;
            parts.push(ListedPart { number, etag, checksums: Vec::new() });
        }
        work.complete_upload(
            UploadRef { customer_key: None, ..named },
            &parts,
            Condition::None,
            Default::default(),
        )
        .await
    }

    pub(crate) async fn put_from(
        self,
        gateway: &Gateway<SimEnv>,
        source: impl Source,
    ) -> Result<PutResult, s3::Error> {
        let (work, key) = (self.context(gateway).await?, self.number.to_string());
        let expected = ExpectedBody { size: Some(self.size as u64), ..Default::default() };
        work.put_object(BUCKET, &key, source, self.attributes(), Condition::None, expected).await
    }

    /// Panics on a wrong byte, also before an error.
    pub(crate) async fn read(self, gateway: &Gateway<SimEnv>) -> Result<(), s3::Error> {
        let request = GetRequest {
            customer_key: self.customer_key(),
            ..GetRequest::new(&self.number.to_string(), None)?
        };
        let (mut reader, mut rest) =
            (self.context(gateway).await?.get_object(BUCKET, request).await?, self.bytes());
        while let Some(piece) = reader.next().await? {
            assert!(piece == rest.split_to(piece.len()), "{self:?} has wrong bytes");
        }
        assert_eq!((rest.len(), reader.length()), (0, self.size as u64), "{self:?}");
        Ok(())
    }

    fn customer_key(self) -> Option<CustomerKey> {
        CustomerKey::new(&[4; 32]).filter(|_| self.number % 5 == 4)
    }

    fn attributes(self) -> Attributes {
        Attributes {
            encryption: self.customer_key().map_or(SseMode::SseS3, SseMode::SseC),
            ..Default::default()
        }
    }
}
