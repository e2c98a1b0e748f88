//! The two sides of an import, and the preparation of the bucket in this cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context, ensure};
use bytes::Bytes;
use client::{Bucket, Cluster};
use os::Host;
use proto::prost::Message;
use proto::wire::{self, Collection, Versioning};
use proto::{BucketName, Level, Request};
use s3::Keychain;
use s3::cipher::Cipher;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use vault::{Link, Rows};

use super::Arguments;
use super::error::{Error, Result};
use super::listing::{Listed, Listing};
use super::original::Original;
use super::remote::Remote;
use crate::Session;
use crate::keys::file::KeyFile;

/// The memory for bytes on their way.
const MEMORY_MIB: usize = 256;
/// A piece needs memory for its bytes and their shards, but only for a few stripes at a time.
const PIECE_MIB: Range<u64> = 4..32;

pub(super) struct Import {
    pub(super) arguments: Arguments,
    pub(super) remote: Remote,
    pub(super) link: Arc<Link>,
    pub(super) cluster: Cluster<Host>,
    pub(super) bucket: Bucket<Host>,
    pub(super) to: Collection,
    /// Only the profile is set until the bucket exists.
    pub(super) settings: wire::Bucket,
    /// The reports on versions whose bytes contradict their ETag. Later passes do not read these versions again.
    pub(super) damaged: env::Lock<BTreeMap<Bytes, String>>,
    source_has_lock: bool,
    may_read_locks: OnceCell<()>,
    /// Its error matters only for encrypted versions.
    keys: anyhow::Result<Keychain>,
    memory: Semaphore,
}

impl Import {
    /// Checks both sides, and changes nothing.
    pub(super) async fn open(session: &Session, arguments: Arguments) -> anyhow::Result<Self> {
        let remote = Remote::open(&arguments.file, &arguments.bucket, session.timeout)
            .with_context(|| arguments.file.display().to_string())?;
        let probe = async {
            Listing::new(&remote, &arguments.prefix, arguments.versions).probe().await?;
            anyhow::Ok(remote.has_lock().await?)
        };
        let source_has_lock = probe
            .await
            .with_context(|| format!("nothing was changed, since {} cannot be read", remote.address))?;
        let name = arguments.into.clone().map_or_else(|| arguments.bucket.parse::<BucketName>(), Ok);
        let name = name.context("the bucket needs another name in this cluster: add --into NAME")?;
        let (tenant, cluster) = (session.tenant().await?, session.connect().await?);
        ensure!(session.is_operator(), "an import needs the certificate of an operator");
        ensure!(
            cluster.admin().upgrade().await?.level >= Level::VAULT.number(),
            "the level of the cluster is too low for an import: type `clusterctl upgrade finalize`"
        );
        let (to, bucket) = (
            Collection::new(tenant.name().as_str(), name.as_str()),
            cluster.tenant(tenant.name().clone()).bucket(name),
        );
        let settings =
            match (tenant.buckets().await?.iter().any(|it| it.name == to.bucket), &arguments.profile) {
                (true, _) => bucket.settings().await?,
                (false, Some(profile)) => wire::Bucket { profile: profile.to_string(), ..Default::default() },
                (false, None) => wire::Bucket {
                    profile: crate::vault::only_profile(&cluster).await?,
                    ..Default::default()
                },
            };
        let import = Self {
            link: arguments.bandwidth.link(),
            keys: keychain(session, &cluster, &to.tenant).await,
            damaged: env::Lock::new(BTreeMap::new()),
            may_read_locks: OnceCell::new(),
            memory: Semaphore::new(MEMORY_MIB),
            arguments,
            remote,
            cluster,
            bucket,
            to,
            settings,
            source_has_lock,
        };
        import.check_bucket().map(|()| import)
    }

    fn lacks_lock(&self) -> bool {
        self.source_has_lock && self.settings.lock.is_none()
    }

    fn lacks_versioning(&self) -> bool {
        (self.arguments.versions || self.source_has_lock) && self.settings.versioning() != Versioning::Enabled
    }

    fn check_bucket(&self) -> anyhow::Result<()> {
        let (to, settings) = (&self.to, &self.settings);
        ensure!(
            self.arguments.profile.iter().all(|it| it.as_str() == settings.profile),
            "{to} exists with profile {}: leave out --profile",
            settings.profile
        );
        let (is_empty, remedy) =
            (settings.objects + settings.older_versions == 0, "enable it, or add --into with a new bucket");
        ensure!(
            settings.versioning() != Versioning::Suspended,
            "the versioning of {to} is suspended: {remedy}"
        );
        ensure!(is_empty || !self.lacks_lock(), "the source has object lock, but {to} does not: {remedy}");
        ensure!(is_empty || !self.lacks_versioning(), "{to} has no versioning: {remedy}");
        if settings.encrypts {
            self.keys().map_err(anyhow::Error::from).with_context(|| format!("{to} requires encryption"))?;
        }
        Ok(())
    }

    /// The first lines of the plan.
    pub(super) fn heading(&self) -> String {
        let mut text = format!("from        {}\ninto        {}", self.remote.address, self.to);
        for (applies, words) in [
            (self.settings.name.is_empty(), "; it is created"),
            (self.lacks_versioning(), "; it gets versioning"),
            (self.lacks_lock(), "; it gets object lock"),
            (self.settings.encrypts, "; it encrypts all copies"),
            (!self.settings.expiry.is_empty(), "; its expiry rules count from the source's times"),
        ] {
            text.extend(applies.then_some(words));
        }
        text
    }

    /// Makes the changes of the bucket that the plan names.
    pub(super) async fn prepare(&mut self) -> anyhow::Result<()> {
        if self.settings.name.is_empty() {
            let ((tenant, bucket, command_id), profile) = (self.command(), self.settings.profile.clone());
            self.ask(wire::CreateBucket {
                tenant,
                bucket,
                profile,
                command_id,
                must_be_new: true,
                with_lock: false,
            })
            .await?;
        }
        if self.lacks_versioning() {
            self.bucket
                .set(wire::SetBucket { versioning: Some(Versioning::Enabled.into()), ..Default::default() })
                .await?;
        }
        if self.lacks_lock() {
            self.bucket.set_object_lock(None, None).await?;
        }
        if let Ok(keys) = &self.keys {
            self.keys = Keychain::for_writing(&self.cluster, keys.ring().clone(), &self.to.tenant)
                .await
                .map_err(Into::into);
        }
        self.settings = self.bucket.settings().await?;
        self.check_bucket()
    }

    /// The tenant, the bucket and the id for a new command.
    pub(super) fn command(&self) -> (String, String, Bytes) {
        (self.to.tenant.clone(), self.to.bucket.clone(), self.cluster.command_id())
    }

    /// Asks this cluster until it answers.
    pub(super) async fn ask<R: Request + Clone>(&self, request: R) -> Result<R::Reply> {
        self.remote.retry(|| async { Ok(self.cluster.ask(request.clone()).await?) }).await
    }

    /// Asks the source until it answers.
    pub(super) async fn describe(&self, listed: &Listed) -> Result<Original> {
        let original = self.remote.retry(|| self.remote.describe(listed)).await?;
        if self.source_has_lock {
            self.may_read_locks
                .get_or_try_init(|| self.remote.retry(|| self.remote.check_lock_rights(listed)))
                .await?;
        }
        Ok(original)
    }

    pub(super) fn keys(&self) -> Result<&Keychain> {
        self.keys
            .as_ref()
            .map_err(|error| Error::Key(format!("an encrypted copy needs the sealing key: {error:#}")))
    }

    /// Opens the key of a version. An unencrypted version has an empty one.
    pub(super) fn cipher(&self, sealed_key: &Bytes) -> Result<Option<Cipher>> {
        if sealed_key.is_empty() {
            return Ok(None);
        }
        let encryption = wire::Encryption { sealed_key: sealed_key.clone(), ..Default::default() };
        self.keys()?
            .open(&self.to.tenant, &encryption)
            .map(Some)
            .map_err(|error| Error::Key(format!("its copy cannot be decrypted: {error}")))
    }

    pub(super) async fn memory_for(&self, piece: &Range<u64>) -> Option<SemaphorePermit<'_>> {
        let mib = ((piece.end - piece.start) >> 19).clamp(PIECE_MIB.start, PIECE_MIB.end);
        self.memory.acquire_many(u32::try_from(mib).ok()?).await.ok()
    }
}

/// No gateway could read the copies under a wrong sealing key, so it has to open one of the tenant's access keys, if there are any.
async fn keychain(session: &Session, cluster: &Cluster<Host>, tenant: &str) -> anyhow::Result<Keychain> {
    let keys = Keychain::for_reading(cluster, KeyFile::configured(session)?.ring, tenant).await?;
    let (mut rows, mut failure) = (Rows::new(cluster, &Collection::new(tenant, ""), 0, None), None);
    while let Some(row) = rows.next().await? {
        if !row.object().key.is_empty() {
            let key = wire::AccessKey::decode(row.record)?;
            match keys.ring().open_secret(&key) {
                Ok(_) => return Ok(keys),
                Err(error) => failure = Some(error),
            }
        }
    }
    failure.map_or(Ok(keys), |error| Err(error.into()))
}
