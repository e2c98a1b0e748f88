//! A bucket as an implementation of the trait of the crate [`object_store`].
//!
//! - The cluster decides about conditional puts and copies in one step. Of several writers, one succeeds.
//! - The ETag of an object is its version, which differs from the ETag that S3 gateways give.
//! - [`ObjectMeta::version`] is present when the bucket keeps older versions.
//! - A copy has the attributes and tags of its source. It has the default retention of the bucket, never the lock of its source.
//! - Objects are encrypted and decrypted as by [`Bucket`]. One that [only a gateway can read](crate::Error::Encrypted)
//!   gives `NotSupported`.
//! - Multipart uploads, tags and attributes other than the content type and metadata need a cluster whose last upgrade is
//!   finalized.

mod attributes;
mod errors;
mod upload;

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use chrono::{DateTime, Utc};
use client::{GetError, ListOptions, ObjectInfo, Precondition, S3Object, S3ObjectPage};
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt, empty, iter};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Attributes, CopyMode, CopyOptions, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    RenameOptions, RenameTargetMode, Result, UpdateVersion,
};
use proto::limits::{LIST_PAGE_MAX, NULL_VERSION};
use proto::wire::Versioning;
use proto::{ObjectKey, Timestamp, Version};

use crate::bucket::Bucket;
use crate::get::Object;
use crate::list::pages;
use attributes::StoredMetadata;
use errors::{at, elsewhere, keeps_changing, refused};

/// How often a get begins while other programs replace its object.
const ATTEMPTS_MAX: u32 = 4;

/// A bucket for programs that use [`ObjectStore`]: see [`Bucket::object_store`](crate::Bucket::object_store).
///
/// Reads and lists may be dropped at any time. A put, copy or delete that is dropped may or may not have been carried
/// out. The parts of a multipart upload that was never completed are deleted after a week.
#[derive(Clone, Debug)]
pub struct BucketStore(Bucket);

impl BucketStore {
    pub(crate) fn new(bucket: Bucket) -> Self {
        Self(bucket)
    }

    async fn describe(&self, location: &Path, version: Option<Version>) -> Result<S3Object> {
        let key = key(location)?;
        self.0
            .run("head", key.as_bytes(), self.0.objects().describe(&key, version))
            .await
            .map_err(|error| at(location, error))
    }

    /// Checks the conditions of a get on one version, and waits for the first bytes of that version. Returns `None` if the
    /// version was replaced and its bytes were dropped in between.
    async fn read(
        &self,
        location: &Path,
        version: Option<Version>,
        options: &GetOptions,
    ) -> Result<Option<GetResult>> {
        let key = key(location)?;
        let located = self
            .0
            .run("get", key.as_bytes(), self.0.objects().find(&key, version))
            .await
            .map_err(|error| at(location, error))?;
        let found = located.object().clone();
        let meta = meta(&found)?;
        options.check_preconditions(&meta)?;
        let range =
            options.range.as_ref().map(|range| range.as_range(meta.size)).transpose().map_err(elsewhere)?;
        let download =
            os::own_runtime::inside(located.open(range)).await.map_err(|error| at(location, error))?;
        let mut object = Object::new(self.0.clone(), download);
        let first = match object.try_next().await {
            Err(crate::Error::Get(GetError::Changed { .. })) => return Ok(None),
            first => first.map_err(|error| at(location, error))?,
        };
        let range = object.range();
        let payload = iter(first.map(Ok)).chain(object.map_err(elsewhere));
        Ok(Some(get_result(payload.boxed(), meta, range, &found)))
    }

    /// Returns the objects whose keys begin with `prefix`, from the first key after `offset`.
    fn metas(&self, prefix: Bytes, offset: &str) -> BoxStream<'static, Result<ObjectMeta>> {
        let pages = pages(&self.0, ListOptions { prefix, ..ListOptions::default() }.after(offset.as_bytes()));
        let metas = |page: S3ObjectPage| iter(page.objects.into_iter().map(|object| meta(&object)));
        pages.map_ok(metas).map_err(elsewhere).try_flatten().boxed()
    }
}

impl fmt::Display for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cadole({}/{})", self.0.client().tenant(), self.0.name())
    }
}

#[async_trait]
impl ObjectStore for BucketStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let is_create = matches!(options.mode, PutMode::Create);
        let precondition = match options.mode {
            PutMode::Overwrite => Precondition::None,
            PutMode::Create => Precondition::IfAbsent,
            PutMode::Update(seen) => Precondition::IfVersion(seen_version(location, &seen)?),
        };
        let StoredMetadata { content_type, user_metadata, facts } =
            StoredMetadata::new(&options.attributes, &options.tags)?;
        let put = client::PutOptions {
            content_type,
            user_metadata,
            precondition,
            size_hint: Some(payload.content_length() as u64),
            timeout: None,
        };
        let pieces: VecDeque<Bytes> = payload.into_iter().collect();
        let key = key(location)?;
        let put = self.0.run("put", key.as_bytes(), self.0.objects().put(&key, pieces, put, facts));
        let (receipt, versioning) = put.await.map_err(|error| refused(location, is_create, error))?;
        self.0.calls().note_put(receipt.size);
        Ok(put_result(receipt.version, versioning))
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Ok(Box::new(upload::Upload::begin(&self.0, location, &options).await?))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let version = options.version.as_deref().map(|text| parse_version(location, text)).transpose()?;
        if options.head {
            let found = self.describe(location, version).await?;
            let meta = meta(&found)?;
            options.check_preconditions(&meta)?;
            return Ok(get_result(empty().boxed(), meta, 0..0, &found));
        }
        for _ in 0..ATTEMPTS_MAX {
            if let Some(result) = self.read(location, version, &options).await? {
                return Ok(result);
            }
        }
        Err(keeps_changing(location))
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let bucket = self.0.clone();
        let deleted =
            locations.try_chunks(LIST_PAGE_MAX).map_err(|error| error.1).and_then(move |locations| {
                let bucket = bucket.clone();
                async move {
                    let keys: Vec<_> =
                        locations.iter().map(|location| Ok((key(location)?, 0))).collect::<Result<_>>()?;
                    bucket
                        .run("delete_many", b"", bucket.client().delete_many(&keys))
                        .await
                        .map_err(elsewhere)?;
                    Ok(iter(locations.into_iter().map(Ok)))
                }
            });
        deleted.try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metas(folder(prefix), "")
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metas(folder(prefix), offset.as_ref())
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let (prefix, delimiter) = (folder(prefix), Bytes::from_static(b"/"));
        let mut all = S3ObjectPage::default();
        let options = ListOptions { prefix, delimiter, ..ListOptions::default() }.after(b"");
        let mut pages = pages(&self.0, options).boxed();
        while let Some(page) = pages.try_next().await.map_err(elsewhere)? {
            all.objects.extend(page.objects);
            all.prefixes.extend(page.prefixes);
        }
        list_result(&all)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let is_create = matches!(options.mode, CopyMode::Create);
        let copy = self.0.copy(from.as_ref(), to.as_ref());
        match if is_create { copy.if_absent() } else { copy }.await {
            Ok(_) => Ok(()),
            Err(error @ crate::Error::Get(_)) => Err(at(from, error)),
            Err(error) => Err(refused(to, is_create, error)),
        }
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let mode = match options.target_mode {
            RenameTargetMode::Overwrite => CopyMode::Overwrite,
            RenameTargetMode::Create => CopyMode::Create,
        };
        // A copy and a delete would lose the object.
        if from == to && mode == CopyMode::Overwrite {
            return self.describe(from, None).await.map(drop);
        }
        self.copy_opts(from, to, CopyOptions { mode, extensions: options.extensions }).await?;
        self.delete(from).await
    }
}

#[async_trait]
impl PaginatedListStore for BucketStore {
    async fn list_paginated(
        &self,
        prefix: Option<&str>,
        options: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        let prefix = Bytes::copy_from_slice(prefix.unwrap_or_default().as_bytes());
        let delimiter = options.delimiter.unwrap_or_default().into_owned().into();
        let all = ListOptions { prefix, delimiter, page: options.max_keys, token: Bytes::new() };
        let selected = match options.page_token {
            Some(token) => Some(ListOptions { token: token.into(), ..all }),
            None => all.after(options.offset.unwrap_or_default().as_bytes()),
        };
        let page = pages(&self.0, selected).boxed().try_next().await.map_err(elsewhere)?.unwrap_or_default();
        let token = String::from_utf8_lossy(&page.token).into_owned();
        Ok(PaginatedListResult {
            result: list_result(&page)?,
            page_token: Some(token).filter(|t| !t.is_empty()),
        })
    }
}

fn key(location: &Path) -> Result<ObjectKey> {
    location.as_ref().parse().map_err(elsewhere)
}

/// The common prefix of the keys in a folder.
fn folder(prefix: Option<&Path>) -> Bytes {
    let prefix = prefix.map(Path::as_ref).filter(|prefix| !prefix.is_empty());
    prefix.map(|prefix| format!("{prefix}/").into()).unwrap_or_default()
}

fn path(key: &[u8]) -> Result<Path> {
    Ok(Path::parse(String::from_utf8_lossy(key))?)
}

/// The version that a writer has seen. An ETag of another store names no version, so the condition does not
/// hold.
fn seen_version(location: &Path, seen: &UpdateVersion) -> Result<Version> {
    let text = seen.e_tag.as_deref().or(seen.version.as_deref()).unwrap_or_default();
    parse_version(location, text)
}

fn parse_version(location: &Path, text: &str) -> Result<Version> {
    // In calls, 0 and the highest number stand for other versions.
    let number = text.parse().ok().filter(|number| ![0, NULL_VERSION].contains(number));
    number.map(Version).ok_or_else(|| object_store::Error::Precondition {
        path: location.to_string(),
        source: format!("{text:?} is no version of this store").into(),
    })
}

fn put_result(version: Version, versioning: Versioning) -> PutResult {
    let (version, keeps) = (version.0.to_string(), versioning == Versioning::Enabled);
    PutResult {
        e_tag: Some(version.clone()),
        version: keeps.then_some(version),
        extensions: Default::default(),
    }
}

fn meta(object: &S3Object) -> Result<ObjectMeta> {
    let ObjectInfo { key, version, size, modified, .. } = &object.info;
    let version = version.0.to_string();
    Ok(ObjectMeta {
        location: path(key.as_bytes())?,
        last_modified: time(*modified),
        size: *size,
        e_tag: Some(version.clone()),
        version: object.is_named.then_some(version),
    })
}

fn time(timestamp: Timestamp) -> DateTime<Utc> {
    let millis = i64::try_from(timestamp.as_millis()).unwrap_or(i64::MAX);
    DateTime::from_timestamp_millis(millis).unwrap_or(DateTime::<Utc>::MAX_UTC)
}

fn get_result(
    payload: BoxStream<'static, Result<Bytes>>,
    meta: ObjectMeta,
    range: Range<u64>,
    object: &S3Object,
) -> GetResult {
    let attributes: Attributes = attributes::of(object);
    GetResult {
        payload: GetResultPayload::Stream(payload),
        meta,
        range,
        attributes,
        extensions: Default::default(),
    }
}

fn list_result(page: &S3ObjectPage) -> Result<ListResult> {
    Ok(ListResult {
        common_prefixes: page.prefixes.iter().map(|prefix| path(prefix)).collect::<Result<_>>()?,
        objects: page.objects.iter().map(meta).collect::<Result<_>>()?,
        extensions: Default::default(),
    })
}
