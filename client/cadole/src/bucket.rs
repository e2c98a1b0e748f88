//! The objects of a bucket.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::ObjectInfo;
use os::Host;
use proto::{InvalidInput, ObjectKey, Version};

use crate::body::Body;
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

/// A bucket. All clones refer to the same bucket.
///
/// A key is text of 1 to 1 024 bytes without NUL. Objects are immutable: a put creates a new object. A client
/// that is reading the old object at that moment gets an error that says so.
#[derive(Clone, Debug)]
pub struct Bucket(client::Bucket<Host>);

impl Bucket {
    pub(crate) fn new(client: client::Bucket<Host>) -> Self {
        Self(client)
    }

    /// The name of the bucket.
    pub fn name(&self) -> &str {
        self.0.name().as_str()
    }

    /// Puts an object: bytes, text, a file, or any other [`Body`]. Awaiting the result gives the
    /// [`Receipt`](crate::Receipt).
    ///
    /// If the put is dropped before its end, the key stays unchanged, unless the commit was in progress at that
    /// moment.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), Box<dyn std::error::Error>> {
    /// let file = tokio::fs::File::open("minutes.pdf").await?;
    /// bucket.put("2026/minutes.pdf", file).content_type("application/pdf").if_absent().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn put(&self, key: impl AsRef<[u8]>, body: impl Into<Body>) -> Put {
        Put::new(self.0.clone(), parse_key(key), body.into())
    }

    /// Puts an object whose bytes the program writes. Awaiting the result gives the [`Writer`](crate::Writer), and sends no request.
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
        Put::new(self.0.clone(), parse_key(key), Written)
    }

    /// Opens the latest version of an object for reads at any position. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such object, the object is [encrypted](Error::Encrypted), or no server answers.
    pub async fn reader(&self, key: impl AsRef<[u8]>) -> Result<Reader, Error> {
        Ok(Reader::new(self.clone(), self.get(key).await?))
    }

    /// Like [`reader`](Self::reader), for this version.
    ///
    /// # Errors
    ///
    /// As [`reader`](Self::reader).
    pub async fn version_reader(&self, key: impl AsRef<[u8]>, version: Version) -> Result<Reader, Error> {
        Ok(Reader::new(self.clone(), self.get(key).version(version).await?))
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
        Get::new(self.0.clone(), parse_key(key))
    }

    /// Returns the metadata of an object, without its bytes. Dropping the future changes nothing.
    ///
    /// # Errors
    ///
    /// When there is no such object, or no server answers.
    pub async fn head(&self, key: impl AsRef<[u8]>) -> Result<ObjectInfo, Error> {
        let key = parse_key(key)?;
        Ok(self.0.head(&key).await?)
    }

    /// Like [`head`](Self::head), for this version.
    ///
    /// # Errors
    ///
    /// When there is no such version, or no server answers.
    pub async fn head_version(&self, key: impl AsRef<[u8]>, version: Version) -> Result<ObjectInfo, Error> {
        let key = parse_key(key)?;
        Ok(self.0.describe_exact(&key, Some(version)).await?.info)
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
        Ok(self.0.describe_exact(&key, version).await?.facts.tags)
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
        if let Some(version) = version
            && !self.0.describe_exact(&key, Some(version)).await?.is_named
        {
            let text = format!(
                "version {version} of {key:?} was put without versioning, so a change cannot name it: pass `None` for the latest version"
            );
            return Err(InvalidInput::new(text).into());
        }
        Ok(self.0.set_tags(&key, number(version), tags).await?)
    }

    /// Copies an object with its metadata and tags, but without its lock. Awaiting the result gives the version of the copy.
    ///
    /// The copy shares the bytes of its source, so it takes a moment whatever their number. If the copy is dropped before its end,
    /// it may or may not have been made.
    pub fn copy(&self, from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) -> CopyObject {
        CopyObject::new(self.0.clone(), [parse_key(from), parse_key(to)])
    }

    /// Deletes an object. Awaiting the result tells whether there was one. A versioned bucket gets a delete marker in either case.
    ///
    /// If the delete is dropped before its end, the object may or may not have been deleted. Deleting again is
    /// safe.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.0.clone(), parse_key(key))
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
        Ok(self.0.delete_many(&keys).await.map(drop)?)
    }

    /// Lists all versions and delete markers whose keys begin with `prefix`, as [`list`](Self::list) does with objects.
    pub fn versions(&self, prefix: impl AsRef<[u8]>) -> Versions {
        Versions::new(self.0.clone(), Bytes::copy_from_slice(prefix.as_ref()))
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
        Objects::new(&self.0, Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// Lists the entries of a folder, as a file manager shows them. Keys that have a `/` after the prefix are
    /// combined into one [`Entry::Folder`](crate::Entry::Folder) for each subfolder. The stream may be dropped at any
    /// time.
    pub fn list_folder(&self, prefix: impl AsRef<[u8]>) -> Entries {
        Entries::new(&self.0, Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// The bucket for programs that use the trait of the crate [`object_store`].
    #[cfg(feature = "object_store")]
    pub fn object_store(&self) -> std::sync::Arc<crate::store::BucketStore> {
        std::sync::Arc::new(crate::store::BucketStore::new(self.0.clone()))
    }

    /// The underlying client library, for calls that this library does not have.
    pub fn client(&self) -> &client::Bucket<Host> {
        &self.0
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
