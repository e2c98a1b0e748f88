//! Short functions to put and get [`Content`]s.

use std::ops::Range;
use std::time::Duration;

use client::{Bucket, GetError, GetOptions, PutError, PutOptions, Receipt};
use os::Host;
use proto::ObjectKey;

use crate::Content;

/// The bucket of every test cluster.
pub const BUCKET: &str = cadoled::dev::BUCKET;

/// Longest time that an operation may take without progress. Far more than any fault in these tests should cost, so
/// reaching it indicates a bug.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Parses a key.
pub fn key(text: &str) -> ObjectKey {
    text.parse().expect("a valid key")
}

/// Puts a content whose size is not announced.
///
/// # Errors
///
/// The error of the library.
pub async fn put(bucket: &Bucket<Host>, name: &str, content: Content) -> Result<Receipt, PutError> {
    put_with(bucket, name, content, PutOptions::default()).await
}

/// Puts a content.
///
/// # Errors
///
/// The error of the library.
pub async fn put_with(
    bucket: &Bucket<Host>,
    name: &str,
    content: Content,
    options: PutOptions,
) -> Result<Receipt, PutError> {
    let options = PutOptions { timeout: options.timeout.or(Some(TIMEOUT)), ..options };
    bucket.put(&key(name), content.source(), options).await
}

/// Gets a whole object.
///
/// # Errors
///
/// The error of the library.
pub async fn get(bucket: &Bucket<Host>, name: &str) -> Result<Vec<u8>, GetError> {
    get_with(bucket, name, GetOptions { range: None, timeout: Some(TIMEOUT) }).await
}

/// Gets a part of an object.
///
/// # Errors
///
/// The error of the library.
pub async fn get_range(bucket: &Bucket<Host>, name: &str, range: Range<u64>) -> Result<Vec<u8>, GetError> {
    get_with(bucket, name, GetOptions { range: Some(range), timeout: Some(TIMEOUT) }).await
}

/// Gets the bytes that `options` select.
///
/// # Errors
///
/// The error of the library.
pub async fn get_with(bucket: &Bucket<Host>, name: &str, options: GetOptions) -> Result<Vec<u8>, GetError> {
    let mut object = bucket.get(&key(name), options).await?;
    let mut all = Vec::new();
    while let Some(bytes) = object.next().await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}
