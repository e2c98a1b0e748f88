//! The objects of a bucket.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use client::{ObjectInfo, Precondition};
use futures_util::future::{BoxFuture, TryFutureExt};
use futures_util::stream::{TryStreamExt, iter};
use os::Host;
use proto::{InvalidInput, ObjectKey, Version};

use crate::body::Body;
use crate::calls::{Calls, Subject};
use crate::copy::CopyObject;
use crate::delete::Delete;
use crate::error::Error;
use crate::get::Get;
use crate::list::{Entries, Objects};
use crate::lock::number;
use crate::put::Put;
use crate::reader::Reader;
use crate::versions::Versions;
use crate::writer::Written;

/// The versions that [`Bucket::delete_versions`] deletes at the same time.
const DELETES_IN_FLIGHT: usize = 32;

/// A bucket. All clones refer to the same bucket.
///
/// A key is text of 1 to 1 024 bytes without NUL. Objects are immutable: a put creates a new object. A client
/// that is reading the old object at that moment gets an error that says so.
#[derive(Clone, Debug)]
pub struct Bucket(Handles);

#[derive(Clone, Debug)]
struct Handles {
    objects: objects::Bucket<Host>,
    calls: Arc<Calls>,
}

impl Bucket {
    pub(crate) fn new(objects: objects::Bucket<Host>, calls: Arc<Calls>) -> Self {
        Self(Handles { objects, calls })
    }

    pub(crate) fn objects(&self) -> &objects::Bucket<Host> {
        &self.0.objects
    }

    pub(crate) fn calls(&self) -> &Calls {
        &self.0.calls
    }

    /// Runs a call that concerns this key or prefix.
    ///
    /// The future of a put or a get is large, and its type is deep. The box keeps both out of the futures of users, where they could
    /// overflow the stack, or the compiler's recursion limit.
    pub(crate) fn run<'a, T: Send + 'a, E: Into<Error> + 'a>(
        &'a self,
        call: &'static str,
        key: &'a [u8],
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, Error>> {
        Box::pin(self.calls().run(call, Subject { bucket: self.name(), key }, work.map_err(Into::into)))
    }

    /// The name of the bucket.
    pub fn name(&self) -> &str {
        self.client().name().as_str()
    }

    /// Puts an object: bytes, text, a file, or any other [`Body`]. Awaiting the result gives the
    /// [`Receipt`](crate::Receipt).
    ///
    /// If the put is dropped before its end, the key stays unchanged, unless the commit was in progress at that
    /// moment. Even then, it never overwrites a later change that this program makes. The object is encrypted if its bucket or its
    /// tenant asks for that.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), Box<dyn std::error::Error>> {
    /// let file = tokio::fs::File::open("minutes.pdf").await?;
    /// bucket.put("2026/minutes.pdf", file).content_type("application/pdf").if_absent().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn put(&self, key: impl AsRef<[u8]>, body: impl Into<Body>) -> Put {
        Put::new(self.clone(), parse_key(key), body.into())
    }

    /// Puts an object whose bytes the program writes. Awaiting the result gives the [`Writer`](crate::Writer) at once.
    ///
    /// ```no_run
    /// use tokio::io::AsyncWriteExt;
    ///
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut writer = bucket.writer("export.csv").content_type("text/csv").await?;
    /// writer.write_all(b"name,amount\n").await?;
    /// let receipt = writer.finish().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn writer(&self, key: impl AsRef<[u8]>) -> Put<Written> {
        Put::new(self.clone(), parse_key(key), Written)
    }

    /// Opens the latest version of an object for reads at any position. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such object, its key is [not available](crate::ErrorKind::NoKey), or no server answers.
    pub async fn reader(&self, key: impl AsRef<[u8]>) -> Result<Reader, Error> {
        Ok(Reader::new(self.clone(), self.get(key).beginning_slowly().await?))
    }

    /// Like [`reader`](Self::reader), for this version.
    ///
    /// # Errors
    ///
    /// As [`reader`](Self::reader).
    pub async fn version_reader(&self, key: impl AsRef<[u8]>, version: Version) -> Result<Reader, Error> {
        Ok(Reader::new(self.clone(), self.get(key).version(version).beginning_slowly().await?))
    }

    /// Gets an object, or a range of it. Awaiting the result gives the [`Object`](crate::Object) before its
    /// bytes have arrived.
    ///
    /// Dropping the get changes nothing.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), cadole::Error> {
    /// let first = bucket.get("2026/minutes.pdf").range(..1024).await?.bytes().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get::new(self.clone(), parse_key(key))
    }

    /// Returns the metadata of an object, without its bytes. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such object, or no server answers.
    pub async fn head(&self, key: impl AsRef<[u8]>) -> Result<ObjectInfo, Error> {
        let key = parse_key(key)?;
        Ok(self.run("head", key.as_bytes(), self.objects().describe(&key, None)).await?.info)
    }

    /// Like [`head`](Self::head), for this version.
    ///
    /// # Errors
    ///
    /// When there is no such version, or no server answers.
    pub async fn head_version(&self, key: impl AsRef<[u8]>, version: Version) -> Result<ObjectInfo, Error> {
        let key = parse_key(key)?;
        Ok(self.run("head", key.as_bytes(), self.objects().describe(&key, Some(version))).await?.info)
    }

    /// Returns the sites whose loss an object survives now. After a put during an outage, this grows as the cluster heals. Dropping the
    /// future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such object, or no server answers.
    pub async fn site_tolerance(&self, key: impl AsRef<[u8]>) -> Result<client::SiteTolerance, Error> {
        let key = parse_key(key)?;
        Ok(self.run("head", key.as_bytes(), self.client().stat_with_sites(&key)).await?.1)
    }

    /// Returns the tags of a version, or of the latest one for `None`. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such version, or no server answers.
    pub async fn tags(
        &self,
        key: impl AsRef<[u8]>,
        version: Option<Version>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let key = parse_key(key)?;
        Ok(self.run("tags", key.as_bytes(), self.objects().describe(&key, version)).await?.facts.tags)
    }

    /// Replaces the tags of a version that was put with versioning enabled, or of the latest one for `None`. If the future is dropped,
    /// the tags may or may not have changed.
    ///
    /// # Errors
    ///
    /// When there is no such version, there are more than ten tags, or one is too long.
    pub async fn set_tags(
        &self,
        key: impl AsRef<[u8]>,
        version: Option<Version>,
        tags: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<(), Error> {
        let key = parse_key(key)?;
        let tags = to_tags(tags);
        let set = async {
            if let Some(version) = version
                && !self.objects().describe(&key, Some(version)).await?.is_named
            {
                let text = format!(
                    "version {version} of {key:?} was put without versioning, so a change cannot name it: pass `None` for the latest version"
                );
                return Err(Error::from(InvalidInput::new(text)));
            }
            Ok(self.client().set_tags(&key, number(version), tags).await?)
        };
        self.run("set_tags", key.as_bytes(), set).await
    }

    /// Copies an object with its metadata and tags, but without its lock. Awaiting the result gives the version of the copy.
    ///
    /// The copy shares the bytes of its source, so it takes a moment whatever their number. Only a plain source has to be read and
    /// encrypted if the bucket encrypts. If the copy is dropped before its end, it may or may not have been made.
    pub fn copy(&self, from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) -> CopyObject {
        CopyObject::new(self.clone(), [parse_key(from), parse_key(to)])
    }

    /// Deletes an object. Awaiting the result tells whether there was one. A versioned bucket gets a delete marker in either case.
    ///
    /// If the delete is dropped before its end, the object may or may not have been deleted. Deleting again is
    /// safe.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.clone(), parse_key(key))
    }

    /// Deletes any number of objects, a thousand in each step. An absent object counts as deleted. If the future is dropped, any
    /// number of them may have been deleted.
    ///
    /// # Errors
    ///
    /// When a key breaks a rule, nothing is deleted. After another error, the first objects may be gone.
    pub async fn delete_many(&self, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<(), Error> {
        let keys: Vec<_> =
            keys.into_iter().map(|key| parse_key(key).map(|key| (key, 0))).collect::<Result<_, _>>()?;
        self.run("delete_many", b"", self.client().delete_many(&keys)).await.map(drop)
    }

    /// Deletes any number of versions and delete markers permanently, several at a time. An absent version counts as deleted. If the
    /// future is dropped, any number of them may have been deleted.
    ///
    /// # Errors
    ///
    /// When a key breaks a rule, nothing is deleted. After another error, such as a lock, some of the versions may be gone.
    pub async fn delete_versions(
        &self,
        versions: impl IntoIterator<Item = (impl AsRef<[u8]>, Version)>,
    ) -> Result<(), Error> {
        let parse = |(key, version)| Ok((parse_key(key)?, version));
        let versions: Vec<(ObjectKey, Version)> =
            versions.into_iter().map(parse).collect::<Result<_, InvalidInput>>()?;
        let all = iter(versions.into_iter().map(Ok)).try_for_each_concurrent(
            DELETES_IN_FLIGHT,
            |(key, version): (ObjectKey, _)| async move {
                self.client().delete_exact(&key, version, Precondition::None).await.map(drop)
            },
        );
        self.run("delete_versions", b"", all).await
    }

    /// Lists all versions and delete markers whose keys begin with `prefix`, as [`list`](Self::list) does with objects.
    pub fn versions(&self, prefix: impl AsRef<[u8]>) -> Versions {
        Versions::new(self.clone(), Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// Lists all objects whose keys begin with `prefix`, in the order of their keys. No request is sent before
    /// the stream is read. The stream may be dropped at any time. Objects that are put or deleted while the
    /// stream is read may or may not be in it.
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    ///
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), cadole::Error> {
    /// let mut objects = bucket.list("2026/");
    /// while let Some(object) = objects.try_next().await? {
    ///     println!("{} has {} bytes", object.key, object.size);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn list(&self, prefix: impl AsRef<[u8]>) -> Objects {
        Objects::new(self.clone(), Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// Lists the entries of a folder, as a file manager shows them. Keys that have a `/` after the prefix are
    /// combined into one [`Entry::Folder`](crate::Entry::Folder) for each subfolder. The stream may be dropped at any
    /// time.
    pub fn list_folder(&self, prefix: impl AsRef<[u8]>) -> Entries {
        Entries::new(self.clone(), Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// The bucket for programs that use the trait of the crate [`object_store`].
    #[cfg(feature = "object_store")]
    pub fn object_store(&self) -> std::sync::Arc<crate::store::BucketStore> {
        std::sync::Arc::new(crate::store::BucketStore::new(self.clone()))
    }

    /// The underlying client library, for calls that this library does not have. It shows stored bytes and sizes, and encrypts nothing.
    pub fn client(&self) -> &client::Bucket<Host> {
        self.objects().client()
    }
}

pub(crate) fn to_tags(
    tags: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
) -> BTreeMap<String, String> {
    tags.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
}

pub(crate) fn parse_key(key: impl AsRef<[u8]>) -> Result<ObjectKey, InvalidInput> {
    ObjectKey::parse(Bytes::copy_from_slice(key.as_ref()))
}
