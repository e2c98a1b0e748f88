//! Putting an object.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use client::{FullReceipt, Precondition, PutOptions, Receipt};
use proto::{InvalidInput, ObjectKey, Version, wire};

use crate::body::Body;
use crate::bucket::Bucket;
use crate::error::Error;
use crate::lock::Retention;

/// A put that begins when it is awaited: see [`Bucket::put`](crate::Bucket::put).
///
/// [`Bucket::writer`](crate::Bucket::writer), [`Bucket::create_upload`](crate::Bucket::create_upload) and
/// [`Upload::put`](crate::Upload::put) return a put with another `B`, which has only the options that apply there.
#[must_use = "nothing is stored before this is awaited"]
#[derive(Debug)]
pub struct Put<B = Body> {
    pub(crate) bucket: Bucket,
    pub(crate) key: Result<ObjectKey, InvalidInput>,
    pub(crate) body: B,
    pub(crate) options: PutOptions,
    pub(crate) facts: Option<wire::S3Facts>,
}

/// The puts that give an object its metadata.
pub trait Describes {}
/// The puts that make an object visible.
pub trait Commits {}

impl Describes for Body {}
impl Commits for Body {}

impl<B> Put<B> {
    pub(crate) fn new(bucket: Bucket, key: Result<ObjectKey, InvalidInput>, body: B) -> Self {
        Self { bucket, key, body, options: PutOptions::default(), facts: None }
    }
}

impl<B: Describes> Put<B> {
    /// The object's MIME type, at most 255 bytes.
    pub fn content_type(mut self, mime: impl Into<String>) -> Self {
        self.options.content_type = mime.into();
        self
    }

    /// Stores a name and a value with the object. All names and values together have at most 2 KiB.
    pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.user_metadata.insert(name.into(), value.into());
        self
    }

    /// Gives the object one of at most ten tags. Unlike metadata, tags can be [changed](crate::Bucket::set_tags) later.
    pub fn tag(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.facts.get_or_insert_default().tags.insert(name.into(), value.into());
        self
    }

    /// Gives the object this retention instead of its bucket's default. The bucket must have object lock.
    pub fn retain(mut self, retention: Retention) -> Self {
        self.lock().retention = Some(retention.into());
        self
    }

    /// Puts the object under a legal hold. The bucket must have object lock.
    pub fn legal_hold(mut self) -> Self {
        self.lock().set_hold(wire::Hold::Set);
        self
    }

    fn lock(&mut self) -> &mut wire::Lock {
        self.facts.get_or_insert_default().lock.get_or_insert_default()
    }
}

impl<B: Commits> Put<B> {
    /// Puts the object only if there is no object under the key at the end. Of two such puts at the same time, one
    /// succeeds.
    pub fn if_absent(mut self) -> Self {
        self.options.precondition = Precondition::IfAbsent;
        self
    }

    /// Puts the object only if this version is under the key at the end, so that no change by another program is lost.
    pub fn if_version(mut self, version: Version) -> Self {
        self.options.precondition = Precondition::IfVersion(version);
        self
    }

    /// Sets how long the put may make no progress before it fails. The default is 30 seconds, and the maximum ten minutes. This
    /// limit covers the body, too: the put fails when the body gives no bytes for this time. The whole put may take up to a week.
    pub fn timeout(mut self, idle: Duration) -> Self {
        self.options.timeout = Some(idle);
        self
    }
}

impl Put {
    /// Runs the put. Its receipt also names the sites that the object tolerates, for a cluster at several sites.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), cadole::Error> {
    /// let stored = bucket.put("2026/minutes.txt", "The council met.").with_sites().await?;
    /// if stored.sites.sites == 0 {
    ///     eprintln!("version {} would not survive a fire yet", stored.receipt.version);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of the put.
    pub async fn with_sites(self) -> Result<FullReceipt, Error> {
        let Self { bucket, key, mut body, mut options, facts } = self;
        let key = key?;
        let put = async {
            options.size_hint = body.size().await;
            bucket.objects().put_in_full(&key, body, options, facts).await
        };
        let stored = bucket.run("put", key.as_bytes(), put).await?;
        bucket.calls().note_put(stored.receipt.size);
        Ok(stored)
    }
}

impl IntoFuture for Put {
    type Output = Result<Receipt, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.with_sites().await?.receipt) })
    }
}
