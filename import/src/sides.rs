//! The two sides of an import, and the preparation of the bucket in this cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use client::{Bucket, Cluster};
use env::{Env, Monotonic};
use keys::cipher::Cipher;
use keys::{SealingKeyRing, TenantKeychain};
use proto::Request;
use proto::prost::Message;
use proto::text::with_causes;
use proto::wire::{self, Collection, Versioning};
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use vault::{Link, Rows};

use crate::error::{Error, Result};
use crate::{Checkpoints, SourceStore, Target};

/// The memory for bytes on their way.
const MEMORY_MIB: usize = 256;
/// A piece needs memory for its bytes and their shards, but only for a few stripes at a time.
const PIECE_MIB: Range<u64> = 4..32;

/// The operator's choices, and the properties of the source.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The name of the bucket at the source. The stamps of the copies depend on it.
    pub bucket: String,
    /// Only the keys that begin with this text are copied.
    pub prefix: String,
    /// Older versions and delete markers are copied, too.
    pub versions: bool,
    /// Imported versions that the source no longer has are deleted.
    pub delete: bool,
    /// The source wins where a key, its tags or its lock were changed in this cluster.
    pub overwrite: bool,
    /// The profile of a new bucket. An existing bucket must have this profile, if one is given.
    pub profile: Option<String>,
    /// The bucket at the source has object lock.
    pub source_has_lock: bool,
    /// The ETags of the source look like MD5s, but are none.
    pub has_opaque_etags: bool,
}

/// The things that the calling program provides.
pub struct Resources {
    /// Limits and counts the bytes from the source.
    pub link: Arc<Link>,
    /// The sealing keys, or the reason why there are none. Only encrypted copies need them.
    pub ring: std::result::Result<SealingKeyRing, String>,
    /// Keeps the progress within large versions.
    pub checkpoints: Arc<dyn Checkpoints>,
    /// Tells the operator of an outage, or of tags that are replaced.
    pub note: fn(&str),
}

/// The state that all passes of one import share.
pub struct Import<E: Env, S> {
    pub(crate) options: Options,
    pub(crate) source: S,
    pub(crate) link: Arc<Link>,
    pub(crate) checkpoints: Arc<dyn Checkpoints>,
    pub(crate) note: fn(&str),
    pub(crate) cluster: Cluster<E>,
    pub(crate) bucket: Bucket<E>,
    pub(crate) to: Collection,
    pub(crate) settings: wire::Bucket,
    /// The reports on versions whose bytes contradict their ETag. Later passes do not read these versions again.
    pub(crate) damaged: env::Lock<BTreeMap<Bytes, String>>,
    /// The time at which the operator was last told of an outage.
    pub(crate) outage_noted: env::Lock<Option<Monotonic>>,
    pub(crate) may_read_locks: OnceCell<()>,
    /// Its error matters only for encrypted versions.
    keys: std::result::Result<TenantKeychain, String>,
    memory: Semaphore,
}

impl<E: Env, S: SourceStore> Import<E, S> {
    /// Checks the bucket in this cluster, and changes nothing. Only dry passes may run before [`prepare`](Self::prepare).
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the bucket cannot take the copies.
    pub async fn open(source: S, target: Target<E>, options: Options, resources: Resources) -> Result<Self> {
        let Target { cluster, bucket, to, settings } = target;
        let Resources { link, ring, checkpoints, note } = resources;
        let profile = options.profile.clone().unwrap_or_default();
        let keys = match ring {
            Ok(ring) => keychain(&cluster, ring, &to.tenant).await,
            Err(reason) => Err(reason),
        };
        let import = Self {
            options,
            source,
            link,
            checkpoints,
            note,
            cluster,
            bucket,
            to,
            settings: settings.unwrap_or(wire::Bucket { profile, ..Default::default() }),
            damaged: env::Lock::new(BTreeMap::new()),
            outage_noted: env::Lock::new(None),
            may_read_locks: OnceCell::new(),
            keys,
            memory: Semaphore::new(MEMORY_MIB),
        };
        import.check_bucket().map(|()| import)
    }

    /// The store that is read.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// The name of the bucket in this cluster.
    pub fn to(&self) -> &Collection {
        &self.to
    }

    /// The settings of that bucket. Only the profile is set until the bucket exists.
    pub fn settings(&self) -> &wire::Bucket {
        &self.settings
    }

    /// The bytes of objects that were read from the source so far.
    pub fn read_bytes(&self) -> u64 {
        self.link.bytes()
    }

    /// Whether the bucket still has to get object lock.
    pub fn lacks_lock(&self) -> bool {
        self.options.source_has_lock && self.settings.lock.is_none()
    }

    /// Whether the bucket still has to get versioning.
    pub fn lacks_versioning(&self) -> bool {
        (self.options.versions || self.options.source_has_lock)
            && self.settings.versioning() != Versioning::Enabled
    }

    /// Creates the bucket if necessary, and gives it the settings that it lacks.
    ///
    /// # Errors
    ///
    /// When the cluster refuses or does not answer, or the bucket cannot take the copies.
    pub async fn prepare(&mut self) -> Result<()> {
        if self.settings.name.is_empty() {
            let (tenant, bucket, command_id) = self.command();
            let profile = self.settings.profile.clone();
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
            let set = wire::SetBucket { versioning: Some(Versioning::Enabled.into()), ..Default::default() };
            self.bucket.set(set).await.map_err(Error::fatal)?;
        }
        if self.lacks_lock() {
            self.bucket.set_object_lock(None, None).await.map_err(Error::fatal)?;
        }
        if let Ok(keys) = &self.keys {
            let keys = TenantKeychain::for_writing(&self.cluster, keys.ring().clone(), &self.to.tenant).await;
            self.keys = keys.map_err(|error| with_causes(&error));
        }
        self.settings = self.bucket.settings().await.map_err(Error::fatal)?;
        self.check_bucket()
    }

    fn check_bucket(&self) -> Result<()> {
        let Self { to, settings, .. } = self;
        let is_empty = settings.objects + settings.older_versions == 0;
        let remedy = "enable it, or add --into with a new bucket";
        let refusal = if self.options.profile.iter().any(|it| *it != settings.profile) {
            format!("{to} exists with profile {}: leave out --profile", settings.profile)
        } else if settings.versioning() == Versioning::Suspended {
            format!("the versioning of {to} is suspended: {remedy}")
        } else if !is_empty && self.lacks_lock() {
            format!("the source has object lock, but {to} does not: {remedy}")
        } else if !is_empty && self.lacks_versioning() {
            format!("{to} has no versioning: {remedy}")
        } else if settings.encrypts
            && let Err(error) = self.keys()
        {
            format!("{to} requires encryption: {error}")
        } else {
            return Ok(());
        };
        Err(Error::Refused(refusal))
    }

    /// The tenant, the bucket and the id for a new command.
    pub(crate) fn command(&self) -> (String, String, Bytes) {
        (self.to.tenant.clone(), self.to.bucket.clone(), self.cluster.command_id())
    }

    /// Asks this cluster until it answers.
    pub(crate) async fn ask<R: Request + Clone>(&self, request: R) -> Result<R::Reply> {
        self.retry(|| async { Ok(self.cluster.ask(request.clone()).await?) }).await
    }

    pub(crate) fn keys(&self) -> Result<&TenantKeychain> {
        self.keys
            .as_ref()
            .map_err(|error| Error::Key(format!("an encrypted copy needs the sealing key: {error}")))
    }

    /// Opens the key of a version. An unencrypted version has an empty one.
    pub(crate) fn cipher(&self, sealed_key: &Bytes) -> Result<Option<Cipher>> {
        if sealed_key.is_empty() {
            return Ok(None);
        }
        let encryption = wire::Encryption { sealed_key: sealed_key.clone(), ..Default::default() };
        self.keys()?
            .open(&self.to.tenant, &encryption)
            .map(Some)
            .map_err(|error| Error::Key(format!("its copy cannot be decrypted: {error}")))
    }

    pub(crate) async fn memory_for(&self, piece: &Range<u64>) -> Option<SemaphorePermit<'_>> {
        let mib = ((piece.end - piece.start) >> 19).clamp(PIECE_MIB.start, PIECE_MIB.end);
        self.memory.acquire_many(u32::try_from(mib).ok()?).await.ok()
    }
}

/// No gateway could read the copies under a wrong sealing key, so it has to open one of the tenant's access keys, if there are any.
async fn keychain<E: Env>(
    cluster: &Cluster<E>,
    ring: SealingKeyRing,
    tenant: &str,
) -> std::result::Result<TenantKeychain, String> {
    let keys =
        TenantKeychain::for_reading(cluster, ring, tenant).await.map_err(|error| with_causes(&error))?;
    let mut rows = Rows::new(cluster, &Collection::new(tenant, ""), 0, None);
    let mut failure = None;
    while let Some(row) = rows.next().await.map_err(|error| with_causes(&error))? {
        // The other records of a tenant are its settings and its authors.
        if !row.object().key.is_empty() && row.author_record().is_none() {
            let key = wire::AccessKey::decode(row.record).map_err(|error| with_causes(&error))?;
            match keys.ring().open_secret(&key) {
                Ok(_) => return Ok(keys),
                Err(error) => failure = Some(with_causes(&error)),
            }
        }
    }
    failure.map_or(Ok(keys), Err)
}
