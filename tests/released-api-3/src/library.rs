//! The crate `cadole`, with its feature `object_store`.

use std::fmt::{Debug, Display};
use std::ops::{Range, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cadole::store::BucketStore;
use cadole::{
    Body, Bucket, Cluster, Config, ConfigError, Delete, Entries, Entry, Error, Get, Lock, LockMode, Object,
    Objects, Put, Retention, S3, Tls,
};
use client::{DeleteError, GetError, ObjectInfo, PutError, Receipt, Source};
use futures_util::Stream;
use object_store::ObjectStore;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use os::{CredentialPaths, CredentialsError, Host, StartError};
use proto::{BucketName, ErrorCode, InvalidInput, Remedy, TenantName, Timestamp, Version, wire};
use serde::Deserialize;
use tokio::fs::File;
use tokio::io::AsyncRead;

use crate::signature::{any, is, send};

fn body() {
    fn has_traits<T>()
    where
        T: Send
            + Source
            + Debug
            + From<File>
            + From<Bytes>
            + From<Vec<u8>>
            + From<String>
            + From<&'static str>
            + From<&'static [u8]>,
    {
    }
    has_traits::<Body>();
}

fn body_reader(reader: impl AsyncRead + Send + 'static) -> Body {
    Body::reader(reader)
}

fn body_stream<S, B, E>(stream: S) -> Body
where
    S: Stream<Item = Result<B, E>> + Send + 'static,
    B: Into<Bytes> + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + 'static,
{
    Body::stream(stream)
}

async fn bucket() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Bucket>();
    is::<&str>(any::<&Bucket>().name());
    is::<Arc<BucketStore>>(any::<&Bucket>().object_store());
    is::<&client::Bucket<Host>>(any::<&Bucket>().client());
    is::<Result<(), Error>>(send(any::<&Bucket>().enable_lock(any::<Option<(LockMode, Duration)>>())).await);
}

fn bucket_put(bucket: &Bucket, key: impl AsRef<[u8]>, body: impl Into<Body>) -> Put {
    bucket.put(key, body)
}

fn bucket_get(bucket: &Bucket, key: impl AsRef<[u8]>) -> Get {
    bucket.get(key)
}

async fn bucket_head(bucket: &Bucket, key: impl AsRef<[u8]>) -> Result<ObjectInfo, Error> {
    bucket.head(key).await
}

fn bucket_delete(bucket: &Bucket, key: impl AsRef<[u8]>) -> Delete {
    bucket.delete(key)
}

fn bucket_list(bucket: &Bucket, prefix: impl AsRef<[u8]>) -> Objects {
    bucket.list(prefix)
}

fn bucket_list_folder(bucket: &Bucket, prefix: impl AsRef<[u8]>) -> Entries {
    bucket.list_folder(prefix)
}

async fn bucket_lock_of(
    bucket: &Bucket,
    key: impl AsRef<[u8]>,
    version: Option<Version>,
) -> Result<Lock, Error> {
    bucket.lock_of(key, version).await
}

async fn bucket_retain(
    bucket: &Bucket,
    key: impl AsRef<[u8]>,
    version: Option<Version>,
    retention: Retention,
) -> Result<(), Error> {
    bucket.retain(key, version, retention).await
}

async fn bucket_legal_hold(
    bucket: &Bucket,
    key: impl AsRef<[u8]>,
    version: Option<Version>,
) -> Result<(), Error> {
    bucket.legal_hold(key, version).await
}

async fn cluster() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Cluster>();
    is::<Result<Cluster, Error>>(send(Cluster::from_env()).await);
    is::<Result<Cluster, Error>>(send(Cluster::connect(any::<Config>())).await);
    is::<Result<Vec<BucketName>, Error>>(send(any::<&Cluster>().buckets()).await);
    send(any::<Cluster>().close()).await;
    is::<&client::Cluster<Host>>(any::<&Cluster>().client());
}

async fn cluster_open(file: impl AsRef<Path>) -> Result<Cluster, Error> {
    Cluster::open(file).await
}

fn cluster_tenant(cluster: &Cluster, name: impl AsRef<str>) -> Result<Cluster, Error> {
    cluster.tenant(name)
}

fn cluster_bucket(cluster: &Cluster, name: impl AsRef<str>) -> Result<Bucket, Error> {
    cluster.bucket(name)
}

async fn cluster_create_bucket(
    cluster: &Cluster,
    name: impl AsRef<str>,
    profile: impl AsRef<str>,
) -> Result<Bucket, Error> {
    cluster.create_bucket(name, profile).await
}

async fn cluster_delete_bucket(cluster: &Cluster, name: impl AsRef<str>) -> Result<(), Error> {
    cluster.delete_bucket(name).await
}

fn config() {
    fn has_traits<T: Send + Sync + Clone + Debug + Deserialize<'static>>() {}
    has_traits::<Config>();
    is::<Vec<String>>(any::<Config>().metas);
    is::<Option<TenantName>>(any::<Config>().tenant);
    is::<Tls>(any::<Config>().tls);
    is::<Option<S3>>(any::<Config>().s3);
    is::<Result<Config, ConfigError>>(Config::from_env());
}

fn config_open(file: impl AsRef<Path>) -> Result<Config, ConfigError> {
    Config::open(file)
}

fn config_error() {
    fn has_traits<T: Send + Sync + Debug + std::error::Error + Display>() {}
    has_traits::<ConfigError>();
    match any::<ConfigError>() {
        ConfigError::Missing { places } => is::<Vec<PathBuf>>(places),
        ConfigError::Unreadable { path, error } => is::<(PathBuf, std::io::Error)>((path, error)),
        ConfigError::Invalid { place, problem } => is::<(String, String)>((place, problem)),
        _ => {}
    }
}

fn delete() {
    fn has_traits<T: Send + Sync + Debug + IntoFuture<Output = Result<bool, Error>>>() {}
    has_traits::<Delete>();
    is::<Delete>(any::<Delete>().if_version(any::<Version>()));
}

fn entries() {
    fn has_traits<T: Send + Unpin + Stream<Item = Result<Entry, Error>> + Debug>() {}
    has_traits::<Entries>();
}

fn entry() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq + Eq>() {}
    has_traits::<Entry>();
    match any::<Entry>() {
        Entry::Object(value) => is::<ObjectInfo>(value),
        Entry::Folder(value) => is::<String>(value),
    }
    is::<&str>(any::<&Entry>().key());
}

fn error() {
    fn has_traits<T>()
    where
        T: Send
            + Sync
            + Debug
            + std::error::Error
            + Display
            + From<ConfigError>
            + From<CredentialsError>
            + From<StartError>
            + From<PutError>
            + From<GetError>
            + From<DeleteError>
            + From<client::Error>
            + From<InvalidInput>,
    {
    }
    has_traits::<Error>();
    match any::<Error>() {
        Error::Config(value) => is::<ConfigError>(value),
        Error::Credentials(value) => is::<CredentialsError>(value),
        Error::Network(value) => is::<StartError>(value),
        Error::Put(value) => is::<PutError>(value),
        Error::Get(value) => is::<GetError>(value),
        Error::Delete(value) => is::<DeleteError>(value),
        Error::Service(value) => is::<client::Error>(value),
        _ => {}
    }
    is::<Remedy>(any::<&Error>().remedy());
    is::<Option<ErrorCode>>(any::<&Error>().code());
    is::<bool>(any::<&Error>().is_not_found());
    is::<bool>(any::<&Error>().is_locked());
    is::<bool>(any::<&Error>().is_precondition_failed());
}

fn get() {
    fn has_traits<T: Send + Sync + Debug + IntoFuture<Output = Result<Object, Error>>>() {}
    has_traits::<Get>();
    is::<Get>(any::<Get>().timeout(any::<Duration>()));
}

fn get_range(get: Get, range: impl RangeBounds<u64>) -> Get {
    get.range(range)
}

fn lock() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + PartialEq + Eq>() {}
    has_traits::<Lock>();
    is(Lock { retention: any::<Option<Retention>>(), is_held: any::<bool>() });
}

fn lock_mode() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + PartialEq + Eq>() {}
    has_traits::<LockMode>();
    match any::<LockMode>() {
        LockMode::Governance => {}
        LockMode::Compliance => {}
    }
}

async fn object() {
    fn has_traits<T: Send + Unpin + Debug + Stream<Item = Result<Bytes, Error>> + AsyncRead>() {}
    has_traits::<Object>();
    is::<&ObjectInfo>(any::<&Object>().info());
    is::<Range<u64>>(any::<&Object>().range());
    is::<Result<Bytes, Error>>(send(any::<Object>().bytes()).await);
}

fn objects() {
    fn has_traits<T: Send + Unpin + Stream<Item = Result<ObjectInfo, Error>> + Debug>() {}
    has_traits::<Objects>();
}

fn put() {
    fn has_traits<T: Send + Debug + IntoFuture<Output = Result<Receipt, Error>>>() {}
    has_traits::<Put>();
    is::<Put>(any::<Put>().if_absent());
    is::<Put>(any::<Put>().if_version(any::<Version>()));
    is::<Put>(any::<Put>().retain(any::<Retention>()));
    is::<Put>(any::<Put>().legal_hold());
    is::<Put>(any::<Put>().timeout(any::<Duration>()));
}

fn put_content_type(put: Put, mime: impl Into<String>) -> Put {
    put.content_type(mime)
}

fn put_metadata(put: Put, name: impl Into<String>, value: impl Into<String>) -> Put {
    put.metadata(name, value)
}

fn retention() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + PartialEq + Eq + Into<wire::Retention>>() {}
    has_traits::<Retention>();
    is(Retention { mode: any::<LockMode>(), until: any::<Timestamp>() });
}

fn s3() {
    fn has_traits<T: Send + Sync + Clone + Debug + Deserialize<'static>>() {}
    has_traits::<S3>();
    is(S3 { sealing_key: any::<PathBuf>(), endpoint: any::<Option<String>>() });
}

fn tls() {
    is::<CredentialPaths>(any::<Tls>());
}

fn bucket_store() {
    fn has_traits<
        T: Send + Sync + MultipartStore + Clone + Debug + Display + ObjectStore + PaginatedListStore,
    >() {
    }
    has_traits::<BucketStore>();
}

#[allow(unused_imports)]
mod reexports {
    use cadole::{
        BucketName, CallError, CredentialsError, DeleteError, ErrorCode, Failure, GetError, InvalidInput,
        ObjectInfo, ObjectKey, ProfileName, PutError, Reasons, Receipt, Remedy, ServiceError, SourceError,
        StartError, StripeIndex, TenantName, Timestamp, Tolerance, Version,
    };
}
