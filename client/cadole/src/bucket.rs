//! The objects of a bucket.

use bytes::Bytes;
use client::ObjectInfo;
use os::Host;
use proto::{InvalidInput, ObjectKey};

use crate::body::Body;
use crate::delete::Delete;
use crate::error::Error;
use crate::get::Get;
use crate::list::{Entries, Objects};
use crate::put::Put;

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

    /// Deletes an object. Awaiting the result tells whether there was one.
    ///
    /// If the delete is dropped before its end, the object may or may not have been deleted. Deleting again is
    /// safe.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.0.clone(), parse_key(key))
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

pub(crate) fn parse_key(key: impl AsRef<[u8]>) -> Result<ObjectKey, InvalidInput> {
    ObjectKey::parse(Bytes::copy_from_slice(key.as_ref()))
}
