//! Calls that name a version by its number, as receipts and listings give it.
//!
//! The cluster knows a version by its number only if its bucket kept versions when it was put. Any other version is the `null` version
//! of its key, so these calls try both. All lookups of a call share one time limit.

use std::time::Duration;

use bytes::Bytes;
use env::rpc::CallError;
use env::{Clock, Env, Monotonic};
use proto::limits::NULL_VERSION;
use proto::{ErrorCode, Failure, InvalidInput, ObjectKey, Request, Version, wire};

use crate::bucket::Bucket;
use crate::copy_plan::{CopyPlan, CopySource, Pieces};
use crate::doubts::{Effect, commit_of};
use crate::error::{DeleteError, Error, GetError, PutError};
use crate::get::ObjectStream;
use crate::object::{Precondition, S3Object};
use crate::options::GetOptions;
use crate::session::Session;

/// How often a call begins while other programs change its key.
const ATTEMPTS_MAX: u32 = 4;

/// Selects the version and the bytes of a get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Selection {
    /// This version instead of the latest one.
    pub version: Option<Version>,
    /// The get fails with `PreconditionFailed` if it finds another version.
    pub if_version: Option<Version>,
    /// Only this many bytes at the end of the object, instead of the range in the options.
    pub suffix: Option<u64>,
}

/// A copy failed.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The source cannot be read.
    #[error(transparent)]
    Get(#[from] GetError),
    /// The copy cannot be stored.
    #[error(transparent)]
    Put(#[from] PutError),
    /// The bytes would have to be written again, which only a gateway can do with encrypted ones.
    #[error(
        "the source was encrypted by an S3 gateway, and the buckets cannot share bytes: copy it through a gateway"
    )]
    Encrypted,
}

/// Returns the first result of `find` that has the version, or the latest object for `None`. `find` gets the version as the cluster
/// names it. A delete marker counts as found only if `with_markers`.
pub(crate) async fn find<T, F>(
    key: &ObjectKey,
    (version, with_markers): (Option<Version>, bool),
    find: impl Fn(u64) -> F,
    object: impl Fn(&T) -> &S3Object,
) -> Result<T, GetError>
where
    F: Future<Output = Result<T, GetError>>,
{
    let found = match version.map(number).transpose().map_err(Error::from)? {
        None => Some(find(0).await?),
        Some(number) => match find(number).await {
            Err(GetError::NoSuchObject(_)) => match find(NULL_VERSION).await {
                Err(GetError::NoSuchObject(_)) => None,
                null => Some(null?),
            },
            named => Some(named?),
        },
    };
    let found = found.filter(|found| version.is_none_or(|version| object(found).info.version == version));
    let text = match (found, version) {
        (Some(found), _) if with_markers || !object(&found).is_marker => return Ok(found),
        (Some(_), Some(version)) => format!("version {version} of {key:?} is a delete marker"),
        (None, Some(version)) => format!("there is no version {version} of {key:?}"),
        (_, None) => format!("there is no object under {key:?}: it was deleted"),
    };
    Err(GetError::NoSuchObject(Failure::new(ErrorCode::NoSuchObject, text)))
}

/// A time limit that several calls share. It runs from its creation.
pub(crate) struct SharedLimit<'a, E: Env> {
    session: &'a Session<E>,
    whole: Duration,
    deadline: Monotonic,
}

impl<'a, E: Env> SharedLimit<'a, E> {
    pub(crate) fn new(session: &'a Session<E>, asked: Option<Duration>) -> Self {
        let whole = session.limit(asked);
        Self { session, whole, deadline: session.env.clock().now().after(whole) }
    }

    pub(crate) fn left(&self) -> Duration {
        self.deadline.since(self.session.env.clock().now())
    }

    /// Lets a timeout of the call name the whole limit, since the earlier calls may have taken nearly all of it.
    pub(crate) async fn named_in<T>(
        &self,
        call: impl Future<Output = Result<T, GetError>>,
    ) -> Result<T, GetError> {
        let mut result = call.await;
        if let Err(GetError::Service(Error::Unavailable(CallError::TimedOut { after, .. }))) = &mut result {
            *after = self.whole;
        }
        result
    }
}

/// In calls, the lowest and the highest number stand for other versions.
fn number(version: Version) -> Result<u64, InvalidInput> {
    match version.0 {
        0 | NULL_VERSION => Err(InvalidInput::new(format!(
            "{} is no version: take one from a receipt or a listing",
            version.0
        ))),
        number => Ok(number),
    }
}

impl<E: Env> Bucket<E> {
    /// Opens the selected bytes. Unlike that of [`get`](Self::get), the stream never changes to another version. It has the stored
    /// bytes, so the caller has to check whether a gateway has encrypted them.
    ///
    /// # Errors
    ///
    /// See [`GetError`].
    pub async fn select(
        &self,
        key: &ObjectKey,
        selection: Selection,
        options: GetOptions,
    ) -> Result<ObjectStream<E>, GetError> {
        ObjectStream::select(self.session().clone(), self.tenant(), self.name(), key, selection, options)
            .await
    }

    /// Returns the metadata of a version, or of the latest object for `None`.
    ///
    /// # Errors
    ///
    /// See [`GetError`]. A delete marker is `NoSuchObject`.
    pub async fn describe_exact(
        &self,
        key: &ObjectKey,
        version: Option<Version>,
    ) -> Result<S3Object, GetError> {
        let limit = SharedLimit::new(self.session(), None);
        let describe = |number| limit.named_in(self.describe_within(key, number, Some(limit.left())));
        Ok(find(key, (version, false), describe, |found| &found.0).await?.0)
    }

    /// Deletes a version or a delete marker permanently. Returns false when there was none. The search for the
    /// version and its deletion each have the default time limit.
    ///
    /// # Errors
    ///
    /// See [`DeleteError`].
    pub async fn delete_exact(
        &self,
        key: &ObjectKey,
        version: Version,
        precondition: Precondition,
    ) -> Result<bool, DeleteError> {
        // A repeat would no longer find the version that its first attempt has deleted.
        let intent = self.intent(Some(key), Effect::Unique, ("delete-exact", version, precondition));
        let earlier = self.session().earlier(&intent, self.session().limit(None)).await?;
        if let Some(reply) = earlier.reply.and_then(wire::DeleteObject::reply) {
            return Ok(reply.existed);
        }

        let mut attempts = 1..ATTEMPTS_MAX;
        let limit = SharedLimit::new(self.session(), None);
        let describe = |number| limit.named_in(self.describe_within(key, number, Some(limit.left())));
        loop {
            let latest = absent_as_none(find(key, (None, false), describe, |found| &found.0).await)?;
            let found = find(key, (Some(version), true), describe, |found| &found.0);
            let (number, condition) = match absent_as_none(found.await)? {
                // A put that replaces the `null` version meanwhile changes the latest version, too.
                Some((found, _)) if !found.is_named => {
                    let unchanged = latest
                        .map_or(Precondition::IfAbsent, |it| Precondition::IfVersion(it.0.info.version));
                    (NULL_VERSION, if precondition == Precondition::None { unchanged } else { precondition })
                }
                _ => (version.0, precondition),
            };
            match self.delete_as(intent.clone(), key, number, condition).await {
                Err(DeleteError::PreconditionFailed(_))
                    if condition != precondition && attempts.next().is_some() => {}
                reply => return Ok(reply?.existed),
            }
        }
    }

    /// Copies a version, or the latest object, of the bucket `from` to `key`, with its metadata and tags but without its lock.
    /// Buckets of one tenant and profile share the bytes. Otherwise the bytes are read and put.
    ///
    /// # Errors
    ///
    /// See [`CopyError`].
    pub async fn copy_object(
        &self,
        key: &ObjectKey,
        (from, from_key, version): (&Self, &ObjectKey, Option<Version>),
        precondition: Precondition,
    ) -> Result<Version, CopyError> {
        if let Some(version) =
            self.share_object(key, (from, from_key, version), precondition, |_| true).await?
        {
            return Ok(version);
        }
        let stream =
            from.select(from_key, Selection { version, ..Selection::default() }, GetOptions::default());
        self.put_again(key, stream.await?, precondition).await
    }

    /// Like [`copy_object`](Self::copy_object), if the buckets can share the bytes, and `may_share` accepts the source.
    ///
    /// # Errors
    ///
    /// See [`CopyError`].
    #[doc(hidden)]
    pub async fn share_object(
        &self,
        key: &ObjectKey,
        (from, from_key, version): (&Self, &ObjectKey, Option<Version>),
        precondition: Precondition,
        may_share: impl Fn(&S3Object) -> bool,
    ) -> Result<Option<Version>, CopyError> {
        // A repeat may find another source than its first attempt, or none.
        let details = ("copy-exact", from.name(), from_key, version, precondition);
        let intent = self.intent(Some(key), Effect::of_put(precondition), details);
        let earlier = self.session().earlier(&intent, self.session().limit(None)).await;
        if let Some(made) = earlier.map_err(crate::put::commit_error)?.reply.as_ref().and_then(commit_of) {
            return Ok(Some(Version(made.version)));
        }

        let mut source = from.describe_exact(from_key, version).await?;
        let cluster = |bucket: &Self| bucket.session().local.cluster();
        let mut attempts = 1..ATTEMPTS_MAX;
        while self.tenant() == from.tenant() && cluster(self) == cluster(from) && may_share(&source) {
            let mut copy = source.clone();
            copy.facts.lock = None;
            let tags = Some(wire::Tags { tags: source.facts.tags.clone() });
            let expected = Some(wire::SourceExpectation { is_latest: version.is_none(), tags });
            match self.copy_as(intent.clone(), key, (from, copy), precondition, expected).await {
                Ok(Some(made)) => return Ok(Some(made.version)),
                Ok(None) => break,
                // The cluster gives one code for the condition on the target and for a source that has changed.
                Err(Error::Refused(failure)) if failure.code == ErrorCode::PreconditionFailed => {
                    let before =
                        std::mem::replace(&mut source, from.describe_exact(from_key, version).await?);
                    if before == source && precondition != Precondition::None {
                        return Err(PutError::PreconditionFailed(failure).into());
                    }
                    attempts.next().ok_or(GetError::Changed { version: before.info.version })?;
                }
                Err(error) => return Err(crate::put::commit_error(error).into()),
            }
        }
        Ok(None)
    }

    async fn put_again(
        &self,
        key: &ObjectKey,
        stream: ObjectStream<E>,
        precondition: Precondition,
    ) -> Result<Version, CopyError> {
        if stream.s3_object().facts.encryption.is_some() {
            return Err(CopyError::Encrypted);
        }
        let plan = CopyPlan::new(stream.s3_object(), precondition, self.session().limit(None));
        let mut failure = None;
        let source = CopySource { pieces: stream, failure: &mut failure };
        let put = self.put_described(key, source, plan.options, plan.facts).await;
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(put?.0.version),
        }
    }
}

fn absent_as_none<T>(found: Result<T, GetError>) -> Result<Option<T>, DeleteError> {
    match found {
        Ok(found) => Ok(Some(found)),
        Err(GetError::NoSuchObject(_)) => Ok(None),
        Err(GetError::NoSuchBucket(failure)) => Err(DeleteError::Service(Error::Refused(failure))),
        Err(GetError::Service(error)) => Err(DeleteError::Service(error)),
        // A lookup reads no bytes.
        Err(_) => Err(DeleteError::Service(Error::odd_reply("get-object"))),
    }
}

impl<E: Env> Pieces for ObjectStream<E> {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, GetError> {
        self.next().await
    }
}
