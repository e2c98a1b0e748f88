//! The objects of a bucket.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::iter::repeat_with;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use proto::limits::{DELETE_KEYS_MAX, NULL_VERSION};
use proto::prost::Message;
use proto::{BucketName, ErrorCode, Failure, ObjectKey, Request, TenantName, wire};

use crate::doubts::{Effect, Intent};
use crate::error::{DeleteError, Error, GetError, PutError, SourceError};
use crate::get::ObjectStream;
use crate::listing::{ListOptions, Listing, VersionsPage};
use crate::memory::Lender;
use crate::object::{
    FullReceipt, ObjectInfo, ObjectStat, Precondition, Receipt, S3Object, SiteTolerance, check_metadata,
};
use crate::options::{GetOptions, PutOptions};
use crate::put::Put;
use crate::put::parts::Parts;
use crate::session::Session;
use crate::source::Source;

/// The bytes of keys in one call that deletes many, which has to fit an entry of the log.
const DELETE_BYTES_MAX: usize = 1_040_000;
/// The bytes that the version and the framing add to a key.
const DELETE_BYTES_PER_KEY: usize = 13;

/// A handle for the objects of one bucket.
#[derive(Clone)]
pub struct Bucket<E: Env> {
    session: Arc<Session<E>>,
    tenant: TenantName,
    name: BucketName,
    pub(crate) bypass: bool,
    pub(crate) lender: Option<Arc<dyn Lender>>,
}

impl<E: Env> fmt::Debug for Bucket<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, name, .. } = self;
        f.debug_struct("Bucket").field("tenant", tenant).field("name", name).finish_non_exhaustive()
    }
}

impl<E: Env> Bucket<E> {
    pub(crate) fn new(session: Arc<Session<E>>, tenant: TenantName, name: BucketName) -> Self {
        Self { session, tenant, name, bypass: false, lender: None }
    }

    /// A handle for one put, which takes its memory from `lender`.
    #[doc(hidden)]
    #[must_use]
    pub fn borrowing_from(&self, lender: Arc<dyn Lender>) -> Self {
        Self { lender: Some(lender), ..self.clone() }
    }

    /// As [`Cluster::remembering_changes`](crate::Cluster::remembering_changes).
    #[doc(hidden)]
    #[must_use]
    pub fn remembering_changes(&self) -> Self {
        Self { session: Arc::new(self.session.remembering()), ..self.clone() }
    }

    /// The name of the bucket.
    pub fn name(&self) -> &BucketName {
        &self.name
    }

    /// The tenant that owns the bucket.
    pub fn tenant(&self) -> &TenantName {
        &self.tenant
    }

    /// Puts the bytes of `source` under `key`. When this method returns, the object is visible and as durable
    /// as the receipt says. Before that, no part of the object is visible. A put holds at most three stripes in
    /// memory.
    ///
    /// The put may take up to a week, or an hour in a cluster of level 1. If the future is dropped before the end, the key
    /// stays unchanged, unless the commit was in progress at that moment.
    ///
    /// # Errors
    ///
    /// See [`PutError`].
    pub async fn put<S: Source>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
    ) -> Result<Receipt, PutError> {
        Ok(self.put_described(key, source, options, None).await?.0)
    }

    /// Puts an object like [`put`](Self::put), with its S3 metadata. Also returns the versioning state of the bucket.
    ///
    /// # Errors
    ///
    /// See [`PutError`].
    pub async fn put_described<S: Source>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        facts: Option<wire::S3Facts>,
    ) -> Result<(Receipt, wire::Versioning), PutError> {
        self.put_with_sums(key, source, options, facts.as_ref(), ready(Ok(facts.clone()))).await
    }

    /// Puts an object like [`put_described`](Self::put_described), if its checksums are known only at its end.
    ///
    /// `known` is the S3 metadata without them. `facts` gives all S3 metadata, and is awaited after the end of the source. It may
    /// also fail, for example when the bytes are not the announced ones.
    ///
    /// # Errors
    ///
    /// See [`PutError`]. An error of `facts` becomes [`PutError::Source`].
    pub async fn put_with_sums<S, F>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        known: Option<&wire::S3Facts>,
        facts: F,
    ) -> Result<(Receipt, wire::Versioning), PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let FullReceipt { receipt, versioning, .. } =
            self.put_in_full(key, source, options, known, facts).await?;
        Ok((receipt, versioning))
    }

    /// Puts an object like [`put_with_sums`](Self::put_with_sums). The receipt also names the sites that the object tolerates.
    ///
    /// # Errors
    ///
    /// See [`PutError`]. An error of `facts` becomes [`PutError::Source`].
    pub async fn put_in_full<S, F>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        known: Option<&wire::S3Facts>,
        facts: F,
    ) -> Result<FullReceipt, PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        check_metadata(&options.content_type, &options.user_metadata)?;
        // An object that comes in one request has the salt 0.
        let encryption = known.and_then(|known| known.encryption.clone());
        let hint =
            encryption.map(|encryption| wire::Encryption { salts: vec![0], ..encryption }.encode_to_vec());
        let put = Put::new(self, key, options);
        put.encrypted(hint.unwrap_or_default().into()).run(source, Some(Parts::new(known)), facts).await
    }

    /// Puts an object like [`put_with_sums`](Self::put_with_sums), if none of its S3 metadata is known before its end. Such a put
    /// has a single commit, so it must end within an hour.
    ///
    /// `facts` is awaited after the end of the source and before the object becomes visible, because some S3
    /// metadata are known only then. `facts` may also fail, for example when the bytes are not the announced
    /// ones. If the source gives encrypted bytes, `encryption` is an encoded message
    /// [`Encryption`](wire::Encryption), which the shards keep.
    ///
    /// # Errors
    ///
    /// See [`PutError`]. An error of `facts` becomes [`PutError::Source`].
    pub async fn put_with_facts<S, F>(
        &self,
        key: &ObjectKey,
        source: S,
        options: PutOptions,
        encryption: Bytes,
        facts: F,
    ) -> Result<(Receipt, wire::Versioning), PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        check_metadata(&options.content_type, &options.user_metadata)?;
        let put = Put::new(self, key, options);
        let FullReceipt { receipt, versioning, .. } =
            put.encrypted(encryption).run(source, None, facts).await?;
        Ok((receipt, versioning))
    }

    /// Opens the object under `key`, or a range of it. The stream returns the bytes as they arrive.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn get(&self, key: &ObjectKey, options: GetOptions) -> Result<ObjectStream<E>, GetError> {
        let (tenant, bucket) = (&self.tenant, &self.name);
        ObjectStream::open(self.session().clone(), tenant, bucket, key, None, options).await
    }

    /// Opens a version of the object under `key`. `version` is the number of the version, 0 for the latest
    /// version, or [`NULL_VERSION`](proto::limits::NULL_VERSION) for the version without a name. The version of
    /// a deleted object may be a delete marker, which has no bytes.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn get_version(
        &self,
        key: &ObjectKey,
        version: u64,
        options: GetOptions,
    ) -> Result<ObjectStream<E>, GetError> {
        let (tenant, bucket) = (&self.tenant, &self.name);
        ObjectStream::open(self.session().clone(), tenant, bucket, key, Some(version), options).await
    }

    /// Returns the metadata of the object under `key`, without its bytes.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn head(&self, key: &ObjectKey) -> Result<ObjectInfo, GetError> {
        let reply = self.get_object(key, None, true, None).await?;
        let object = reply.object.ok_or_else(|| Error::odd_reply("get-object"))?;
        Ok(ObjectInfo::parse(object).map_err(Error::from)?)
    }

    /// Returns the metadata of a version, including its S3 metadata, and the versioning state of the bucket.
    /// `version` has the meaning that it has in [`get_version`](Self::get_version).
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn describe(
        &self,
        key: &ObjectKey,
        version: u64,
    ) -> Result<(S3Object, wire::Versioning), GetError> {
        self.describe_within(key, version, None).await
    }

    pub(crate) async fn describe_within(
        &self,
        key: &ObjectKey,
        version: u64,
        timeout: Option<Duration>,
    ) -> Result<(S3Object, wire::Versioning), GetError> {
        let reply = self.get_object(key, Some(version), true, timeout).await?;
        let versioning = reply.versioning();
        let object = reply.object.ok_or_else(|| Error::odd_reply("get-object"))?;
        Ok((S3Object::parse(object).map_err(Error::from)?, versioning))
    }

    /// Returns the object under `key` and the places of its bytes.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn stat(&self, key: &ObjectKey) -> Result<ObjectStat, GetError> {
        Ok(self.stat_with_sites(key).await?.0)
    }

    /// Like [`stat`](Self::stat), with the sites that the object tolerates now.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn stat_with_sites(&self, key: &ObjectKey) -> Result<(ObjectStat, SiteTolerance), GetError> {
        let reply = self.get_object(key, Some(0), false, None).await?;
        let object = reply.object.ok_or_else(|| Error::odd_reply("get-object"))?;
        if object.is_marker {
            let text = format!("there is no object under {key:?}: it was deleted");
            return Err(Error::Refused(Failure::new(ErrorCode::NoSuchObject, text)).into());
        }
        let stat = ObjectStat {
            info: ObjectInfo::parse(object).map_err(Error::from)?,
            tolerates: reply.tolerance.unwrap_or_default().into(),
            is_inline: reply.extents.is_empty(),
            extents: reply.extents,
            placements: reply.placements,
        };
        Ok((stat, SiteTolerance::from_wire(reply.site_tolerance)))
    }

    /// Deletes the object under `key`. Returns false when there was none. If the future is dropped, the object
    /// may or may not have been deleted.
    ///
    /// # Errors
    ///
    /// See [`DeleteError`].
    pub async fn delete(&self, key: &ObjectKey, precondition: Precondition) -> Result<bool, DeleteError> {
        Ok(self.delete_version(key, 0, precondition).await?.existed)
    }

    /// Deletes one version permanently. `version` has the meaning that it has in
    /// [`get_version`](Self::get_version), except that with 0 a versioned bucket keeps the object as an older
    /// version.
    ///
    /// # Errors
    ///
    /// See [`DeleteError`].
    pub async fn delete_version(
        &self,
        key: &ObjectKey,
        version: u64,
        precondition: Precondition,
    ) -> Result<wire::DeleteObjectReply, DeleteError> {
        let is_unique =
            matches!(precondition, Precondition::IfVersion(_)) || ![0, NULL_VERSION].contains(&version);
        let effect = match version {
            _ if is_unique => Effect::Unique,
            0 => Effect::Delete,
            _ => Effect::Setting,
        };
        let intent = self.intent(Some(key), effect, ("delete", version, precondition));
        self.delete_as(intent, key, version, precondition).await
    }

    pub(crate) async fn delete_as(
        &self,
        intent: Intent,
        key: &ObjectKey,
        version: u64,
        precondition: Precondition,
    ) -> Result<wire::DeleteObjectReply, DeleteError> {
        let session = self.session();
        let call = wire::DeleteObject {
            tenant: self.tenant.to_string(),
            bucket: self.name.to_string(),
            key: key.as_bytes().clone(),
            command_id: session.command_id().to_wire(),
            precondition: precondition.to_wire(),
            version,
            bypass: self.bypass,
        };
        Ok(self.change(intent, call).await?)
    }

    /// Deletes the objects or versions under many keys. Each key has a version as in
    /// [`delete_version`](Self::delete_version). An absent object counts as deleted. The cluster deletes at
    /// most 1000 keys in one step.
    ///
    /// If the bucket has versions, the result names the deleted version of each key, and which versions stay
    /// because they are locked. If the future is dropped,
    /// any number of the keys may have been deleted.
    ///
    /// # Errors
    ///
    /// See [`DeleteError`]. Some of the first keys may have been deleted before the error.
    pub async fn delete_many(
        &self,
        keys: &[(ObjectKey, u64)],
    ) -> Result<Vec<wire::DeleteObjectReply>, DeleteError> {
        let session = self.session();
        let timeout = session.limit(None);
        let intent = self.intent(None, Effect::Setting, ("delete-many", keys));
        // A repeat goes on where its first attempt has stopped.
        let earlier = session.earlier(&intent, timeout).await?;
        let mut deleted = earlier.deleted;
        if let Some(reply) = earlier.reply.and_then(wire::DeleteObjects::reply) {
            add_results(&mut deleted, reply, keys.len())?;
        }
        while let Some(rest @ [_, ..]) = keys.get(deleted.len()..) {
            let mut bytes = 0;
            let fits = |(key, _): &&(ObjectKey, u64)| {
                bytes += key.as_bytes().len() + DELETE_BYTES_PER_KEY;
                bytes <= DELETE_BYTES_MAX
            };
            let some: Vec<_> = rest.iter().take(DELETE_KEYS_MAX).take_while(fits).collect();
            let call = wire::DeleteObjects {
                bypass: self.bypass,
                tenant: self.tenant.to_string(),
                bucket: self.name.to_string(),
                keys: some.iter().map(|(key, _)| key.as_bytes().clone()).collect(),
                command_id: session.command_id().to_wire(),
                versions: some.iter().map(|(_, version)| *version).collect(),
            };
            let intent = intent.at_keys(call.keys.iter().cloned());
            let reply = session.send_change(intent, call, &mut deleted, timeout).await?;
            add_results(&mut deleted, reply, keys.len())?;
        }
        Ok(deleted)
    }

    /// Returns a page of all versions and delete markers. This method sets the tenant and the bucket in `ask`.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn versions(&self, ask: wire::ListVersions) -> Result<VersionsPage, Error> {
        let session = self.session();
        let (tenant, bucket) = (self.tenant.to_string(), self.name.to_string());
        let call = wire::ListVersions { tenant, bucket, ..ask };
        session.note_read(&call);
        let reply = session.ask(call).await?;
        Ok(VersionsPage {
            versions: reply.versions.into_iter().map(S3Object::parse).collect::<Result<_, _>>()?,
            prefixes: reply.prefixes,
            next: (!reply.next_key.is_empty()).then_some((reply.next_key, reply.next_version)),
        })
    }

    /// The bucket with its settings and counters.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn settings(&self) -> Result<wire::Bucket, Error> {
        let session = self.session();
        let call = wire::ListBuckets { tenant: self.tenant.to_string(), bucket: self.name.to_string() };
        let reply = session.ask(call).await?;
        let found = reply.buckets.into_iter().find(|bucket| bucket.name == self.name.as_str());
        found.ok_or_else(|| Error::odd_reply("list-buckets"))
    }

    /// Changes the settings that `set` contains. This method sets the tenant, the bucket and the command id in
    /// `set`.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, a value breaks a rule, or no server answers.
    pub async fn set(&self, set: wire::SetBucket) -> Result<(), Error> {
        let session = self.session();
        let (tenant, bucket) = (self.tenant.to_string(), self.name.to_string());
        let intent = self.intent(None, Effect::Setting, ("set", set.encode_to_vec()));
        let command_id = session.command_id().to_wire();
        self.change(intent, wire::SetBucket { tenant, bucket, command_id, ..set }).await.map(drop)
    }

    /// Replaces the tags of an object, or of a version as in [`get_version`](Self::get_version).
    ///
    /// # Errors
    ///
    /// When there is no such object, a tag breaks a rule, or no server answers.
    pub async fn set_tags(
        &self,
        key: &ObjectKey,
        version: u64,
        tags: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let session = self.session();
        let intent = self.intent(Some(key), Effect::Setting, ("set-tags", version, &tags));
        let call = wire::SetObjectTags {
            tenant: self.tenant.to_string(),
            bucket: self.name.to_string(),
            key: key.as_bytes().clone(),
            command_id: session.command_id().to_wire(),
            version,
            tags: Some(wire::Tags { tags }),
        };
        self.change(intent, call).await.map(drop)
    }

    /// Gives an object, or a version as in [`get_version`](Self::get_version), the ACL `public-read` or `private`.
    ///
    /// # Errors
    ///
    /// When there is no such object, the bucket takes no public objects, or no server answers.
    pub async fn set_public(&self, key: &ObjectKey, version: u64, is_public: bool) -> Result<(), Error> {
        let session = self.session();
        let call = wire::SetObjectAccess {
            tenant: self.tenant.to_string(),
            bucket: self.name.to_string(),
            key: key.as_bytes().clone(),
            command_id: session.command_id().to_wire(),
            version,
            is_public,
        };
        self.change(self.intent(Some(key), Effect::Setting, ("set-public", version, is_public)), call)
            .await
            .map(drop)
    }

    /// Lists the objects of the bucket page by page, in the order of their keys. This method sends no request
    /// yet.
    pub fn list(&self, options: ListOptions) -> Listing<E> {
        Listing::new(self.session().clone(), &self.tenant, &self.name, options)
    }

    /// The host of this client.
    #[doc(hidden)]
    pub fn env(&self) -> &E {
        &self.session.env
    }

    /// As [`Cluster::settle`](crate::Cluster::settle).
    pub async fn settle(&self) {
        self.session.aborts.closed().await;
    }

    pub(crate) fn session(&self) -> &Arc<Session<E>> {
        &self.session
    }

    /// Sends a change, with the default time limit.
    pub(crate) async fn change<R: Request>(&self, intent: Intent, request: R) -> Result<R::Reply, Error> {
        self.session.change(intent, request, self.session.limit(None)).await
    }

    async fn get_object(
        &self,
        key: &ObjectKey,
        version: Option<u64>,
        head: bool,
        timeout: Option<Duration>,
    ) -> Result<wire::GetObjectReply, Error> {
        let session = self.session();
        let call = wire::GetObject {
            tenant: self.tenant.to_string(),
            bucket: self.name.to_string(),
            key: key.as_bytes().clone(),
            head,
            version: version.unwrap_or_default(),
            markers: version.is_some(),
            ..Default::default()
        };
        session.look_up(call, session.limit(timeout)).await
    }
}

/// Adds the results of one step of a call that deletes `keys` keys.
fn add_results(
    deleted: &mut Vec<wire::DeleteObjectReply>,
    reply: wire::DeleteObjectsReply,
    keys: usize,
) -> Result<(), Error> {
    let done = reply.done as usize;
    if done == 0 || deleted.len() + done > keys {
        return Err(Error::odd_reply("delete-objects"));
    }
    deleted.extend(reply.deleted.into_iter().chain(repeat_with(Default::default)).take(done));
    Ok(())
}
