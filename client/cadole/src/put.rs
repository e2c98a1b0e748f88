//! Putting an object.

use std::future::{Future, IntoFuture, ready};
use std::pin::Pin;
use std::time::Duration;

use client::{Precondition, PutOptions, Receipt};
use os::Host;
use proto::{InvalidInput, ObjectKey, Version, wire};

use crate::body::Body;
use crate::error::Error;
use crate::lock::Retention;

/// A put that begins when it is awaited: see [`Bucket::put`](crate::Bucket::put).
#[must_use = "nothing is stored before this is awaited"]
#[derive(Debug)]
pub struct Put {
    bucket: client::Bucket<Host>,
    key: Result<ObjectKey, InvalidInput>,
    body: Body,
    options: PutOptions,
    lock: Option<wire::Lock>,
}

impl Put {
    pub(crate) fn new(
        bucket: client::Bucket<Host>,
        key: Result<ObjectKey, InvalidInput>,
        body: Body,
    ) -> Self {
        Self { bucket, key, body, options: PutOptions::default(), lock: None }
    }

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

    /// Puts the object only if there is no object under the key. Of two such puts at the same time, one
    /// succeeds.
    pub fn if_absent(mut self) -> Self {
        self.options.precondition = Precondition::IfAbsent;
        self
    }

    /// Puts the object only if this version is under the key, so that no change by another program is lost.
    pub fn if_version(mut self, version: Version) -> Self {
        self.options.precondition = Precondition::IfVersion(version);
        self
    }

    /// Gives the object this retention instead of its bucket's default. The bucket must have object lock.
    pub fn retain(mut self, retention: Retention) -> Self {
        self.lock.get_or_insert_default().retention = Some(retention.into());
        self
    }

    /// Puts the object under a legal hold. The bucket must have object lock.
    pub fn legal_hold(mut self) -> Self {
        self.lock.get_or_insert_default().set_hold(wire::Hold::Set);
        self
    }

    /// Sets how long the put may make no progress before it fails. The default is 30 seconds. This limit covers
    /// the body, too: the put fails when the body gives no bytes for this time. The whole put may take up to an
    /// hour.
    pub fn timeout(mut self, idle: Duration) -> Self {
        self.options.timeout = Some(idle);
        self
    }
}

impl IntoFuture for Put {
    type Output = Result<Receipt, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { bucket, key, mut body, mut options, lock } = self;
        Box::pin(async move {
            let key = key?;
            options.size_hint = body.size().await;
            let facts = lock.is_some().then(|| wire::S3Facts { lock, ..Default::default() });
            Ok(bucket.put_with_facts(&key, body, options, bytes::Bytes::new(), ready(Ok(facts))).await?.0)
        })
    }
}
