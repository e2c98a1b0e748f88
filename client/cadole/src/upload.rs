//! Uploads that can be resumed after a crash.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::str::FromStr;

use client::{Receipt, Resumed};
use os::Host;
use proto::{CommandId, InvalidInput, ObjectKey, Timestamp, wire};

use crate::body::Body;
use crate::bucket::{Bucket, parse_key};
use crate::error::Error;
use crate::put::{Commits, Describes, Put};

/// The id of an upload. Its text is parsed back with [`str::parse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadId(CommandId);

impl UploadId {
    /// The time at which the upload began. The cluster aborts the upload a week later.
    pub fn created(self) -> Timestamp {
        self.0.made()
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for UploadId {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        text.trim().parse().map(Self)
    }
}

/// An open upload: see [`Bucket::create_upload`]. Dropping this value leaves the upload open.
#[derive(Debug)]
pub struct Upload {
    bucket: Bucket,
    key: ObjectKey,
    open: objects::Upload<Host>,
}

/// The body of a put that gives an [`Upload`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Later;

/// The body of the put that ends an [`Upload`].
#[derive(Debug)]
pub struct Rest(Box<objects::Upload<Host>>, Body);

impl Describes for Later {}
impl Commits for Rest {}

impl Bucket {
    /// Begins an upload that a later process can resume. Awaiting the result gives the [`Upload`]. Its bytes count for quotas, and
    /// are invisible until its end. If the future is dropped, the library aborts an upload that it may have begun.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), Box<dyn std::error::Error>> {
    /// let upload = bucket.create_upload("backup.tar").content_type("application/x-tar").await?;
    /// std::fs::write("backup.upload", upload.id().to_string())?;
    /// upload.put(tokio::fs::File::open("backup.tar").await?).if_absent().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn create_upload(&self, key: impl AsRef<[u8]>) -> Put<Later> {
        Put::new(self.clone(), parse_key(key), Later)
    }

    /// Finds an upload again, or the version that it has become. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// [`is_not_found`](Error::is_not_found) when the upload was aborted, is a week old, was completed more than a day ago, or has
    /// another key.
    pub async fn resume_upload(&self, key: impl AsRef<[u8]>, id: UploadId) -> Result<Resumed<Upload>, Error> {
        let key = parse_key(key)?;
        let resumed =
            self.run("resume_upload", key.as_bytes(), self.objects().resume_upload(&key, id.0)).await?;
        Ok(match resumed {
            Resumed::Open(open) => Resumed::Open(Upload { bucket: self.clone(), key, open }),
            Resumed::Completed(version) => Resumed::Completed(version),
        })
    }

    /// Lists the open uploads whose keys begin with `prefix`, also those of S3 clients and of slow puts. Dropping the future
    /// changes nothing.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn uploads(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<(ObjectKey, UploadId)>, Error> {
        let mut ask = wire::ListUploads {
            prefix: prefix.as_ref().to_vec().into(),
            with_hidden: true,
            ..Default::default()
        };
        let mut uploads = Vec::new();
        loop {
            let page = self.run("uploads", &ask.prefix, self.client().uploads(ask.clone())).await?;
            for wire::Upload { id, key, .. } in page.uploads {
                uploads.push((ObjectKey::parse(key.clone())?, UploadId(CommandId::from_wire(&id)?)));
                ask = wire::ListUploads { after_key: key, after_upload: id, ..ask };
            }
            if !page.more {
                return Ok(uploads);
            }
        }
    }

    /// Aborts an upload, and drops its bytes. If the future is dropped, the upload may or may not have been aborted.
    ///
    /// # Errors
    ///
    /// [`is_not_found`](Error::is_not_found) when the upload is not open.
    pub async fn abort_upload(&self, key: impl AsRef<[u8]>, id: UploadId) -> Result<(), Error> {
        let key = parse_key(key)?;
        self.run("abort_upload", key.as_bytes(), self.client().abort_upload(&key, id.0)).await
    }
}

impl Upload {
    /// The id with which [`Bucket::resume_upload`] finds the upload.
    pub fn id(&self) -> UploadId {
        UploadId(self.open.id())
    }

    /// The number of stored bytes. A crash loses at most the bytes of its last two minutes, and an unfinished stripe.
    pub fn offset(&self) -> u64 {
        self.open.offset()
    }

    /// The CRC-32C of the stored bytes, with which a program can check that its source is still the same.
    pub fn crc32c(&self) -> u32 {
        self.open.crc32c()
    }

    /// Adds the remaining bytes, which begin at the [`offset`](Self::offset), and makes the object visible. Awaiting the result
    /// gives the [`Receipt`] of the whole object. If the put fails or is dropped, [resume](Bucket::resume_upload) the upload: that also
    /// tells whether it was completed.
    pub fn put(self, rest: impl Into<Body>) -> Put<Rest> {
        Put::new(self.bucket, Ok(self.key), Rest(Box::new(self.open), rest.into()))
    }
}

impl IntoFuture for Put<Later> {
    type Output = Result<Upload, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { bucket, key, options, facts, .. } = self;
        let client::PutOptions { content_type, user_metadata, .. } = options;
        Box::pin(async move {
            let key = key?;
            let create = wire::CreateUpload { content_type, user_metadata, s3: facts, ..Default::default() };
            let open = bucket
                .run("create_upload", key.as_bytes(), bucket.objects().create_upload(&key, create))
                .await?;
            Ok(Upload { bucket, key, open })
        })
    }
}

impl IntoFuture for Put<Rest> {
    type Output = Result<Receipt, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { bucket, key, body: Rest(upload, mut body), mut options, .. } = self;
        Box::pin(async move {
            let offset = upload.offset();
            let put = async {
                options.size_hint = body.size().await;
                upload.put(body, options).await
            };
            let receipt = bucket.run("put", key?.as_bytes(), put).await?;
            bucket.calls().note_put(receipt.size - offset);
            Ok(receipt)
        })
    }
}
