//! Changes that have got no answer, and their repeats.
//!
//! A change whose call times out, or whose future is dropped, may have been carried out, or may still be on its way. Two things
//! then go wrong. The old command may arrive after the caller's next change, and overwrite it. And a caller who repeats the change
//! makes it twice, or sees its own object as that of a rival.
//!
//! So a session can remember each such command as a *doubt*. It *settles* the doubt by withdrawing the command: the cluster then says
//! that the command was carried out, or makes sure that it never will be. A task does that in the background, and each later change
//! of the same key waits for it. If the command was carried out, a change with the same [`Intent`] gets its reply, and sends nothing.
//!
//! Gateways remember no doubts, since their callers are different programs. Decision 46 has the reasons.

mod book;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::rpc::CallError;
use env::{BackOff, Clock, Env, Lock, Spawn};
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{BucketName, ErrorCode, ObjectKey, Request, TenantName, calls, wire};

use crate::bucket::Bucket;
use crate::error::Error;
use crate::object::Precondition;
use crate::session::Session;
use book::{Book, Doubt, Exit, Fate};

/// The time for one attempt of the background task. A program that ends waits for the first one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(200), Duration::from_secs(30));

/// The doubts of a session.
#[derive(Default)]
pub(crate) struct Doubts(Lock<Book>);

impl Doubts {
    /// Notes the call if it shows objects to the process.
    pub(crate) fn note_read(&self, request: &impl Request) {
        let mut book = self.0.lock();
        if !book.is_empty() {
            book.note_read(&request.clone().into_call());
        }
    }

    /// The next open doubt. Without one, the task ends.
    fn next_for_task(&self, now: env::Monotonic) -> Option<Doubt> {
        let mut book = self.0.lock();
        // This forgets the old doubts, so the task ends even if the cluster never answers. A full book is no concern here.
        let _ = book.make_room(now);
        let doubt = book.next_open(None);
        book.has_task = doubt.is_some();
        doubt
    }
}

/// The aim of a change, which is the same in its repeat.
#[derive(Clone, Debug)]
pub(crate) struct Intent {
    tenant: TenantName,
    bucket: BucketName,
    /// Empty for a change of the bucket itself.
    keys: BTreeSet<Bytes>,
    effect: Effect,
    /// A hash of the kind of the change and of its arguments. `None` if a repeat needs no earlier result.
    details: Option<u64>,
}

/// The effect of a change, which decides whether a change that looks the same is its repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Effect {
    /// The change names a version or an upload that it ends. It can succeed only once.
    Unique,
    /// The key gets a new version.
    Put,
    /// The key gets a version if it has none.
    PutIfAbsent,
    /// The key has no object afterwards.
    Delete,
    /// Any other change.
    Setting,
}

impl Effect {
    pub(crate) fn of_put(precondition: Precondition) -> Self {
        match precondition {
            Precondition::None => Self::Put,
            Precondition::IfAbsent => Self::PutIfAbsent,
            Precondition::IfVersion(_) => Self::Unique,
        }
    }
}

impl Intent {
    /// The intent of a change of `key`, or of the bucket itself. `details` names the kind of the change, and has its arguments.
    pub(crate) fn new(
        tenant: &TenantName,
        bucket: &BucketName,
        key: Option<&ObjectKey>,
        effect: Effect,
        details: impl Hash,
    ) -> Self {
        let mut hasher = DefaultHasher::new();
        (effect, details).hash(&mut hasher);
        let keys = key.map(|key| key.as_bytes().clone()).into_iter().collect();
        Self { tenant: tenant.clone(), bucket: bucket.clone(), keys, effect, details: Some(hasher.finish()) }
    }

    /// The intent of a change that a repeat may simply make again. It must only not arrive late.
    pub(crate) fn without_result(self) -> Self {
        Self { details: None, ..self }
    }

    /// The same intent, while it affects only these keys.
    pub(crate) fn at_keys(&self, keys: impl IntoIterator<Item = Bytes>) -> Self {
        let Self { tenant, bucket, effect, details, .. } = self;
        Self {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            keys: keys.into_iter().collect(),
            effect: *effect,
            details: *details,
        }
    }

    fn is_in_bucket_of(&self, other: &Self) -> bool {
        self.tenant == other.tenant && self.bucket == other.bucket
    }

    fn overlaps(&self, other: &Self) -> bool {
        let is_of_bucket = self.keys.is_empty() || other.keys.is_empty();
        self.is_in_bucket_of(other) && (is_of_bucket || !self.keys.is_disjoint(&other.keys))
    }

    fn is_like(&self, other: &Self) -> bool {
        self.details.is_some() && self.details == other.details && self.overlaps(other)
    }
}

/// The results that an earlier attempt of a change has had.
#[derive(Default)]
pub(crate) struct Earlier {
    /// Those of the commands that were answered, if the change deletes many keys.
    pub(crate) deleted: Vec<wire::DeleteObjectReply>,
    /// That of the command that was not.
    pub(crate) reply: Option<Reply>,
}

impl<E: Env> Bucket<E> {
    /// See [`Intent::new`].
    pub(crate) fn intent(&self, key: Option<&ObjectKey>, effect: Effect, details: impl Hash) -> Intent {
        Intent::new(self.tenant(), self.name(), key, effect, details)
    }

    /// Waits until no earlier change of the key can arrive any more.
    ///
    /// # Errors
    ///
    /// When no server answers.
    #[doc(hidden)]
    pub async fn settle_key(&self, key: &ObjectKey) -> Result<(), Error> {
        let intent = self.intent(Some(key), Effect::Setting, ()).without_result();
        self.session().settle_before(&intent, self.session().limit(None)).await
    }
}

impl<E: Env> Session<E> {
    /// Sends a change, unless it repeats one that was carried out.
    pub(crate) async fn change<R: Request>(
        self: &Arc<Self>,
        intent: Intent,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, Error> {
        if let Some(reply) = self.earlier(&intent, timeout).await?.reply.and_then(R::reply) {
            return Ok(reply);
        }
        self.send_change(intent, request, &mut Vec::new(), timeout).await
    }

    /// Settles the doubts that could collide with a change. Returns the earlier results if the change is a repeat.
    pub(crate) async fn earlier(&self, intent: &Intent, timeout: Duration) -> Result<Earlier, Error> {
        match &self.doubts {
            // Few changes get here, so the others need no room for this future.
            Some(doubts) if !doubts.0.lock().is_empty() => {
                Box::pin(self.find_earlier(doubts, intent, timeout)).await
            }
            _ => Ok(Earlier::default()),
        }
    }

    async fn find_earlier(
        &self,
        doubts: &Doubts,
        intent: &Intent,
        timeout: Duration,
    ) -> Result<Earlier, Error> {
        self.settle_before(intent, timeout).await?;
        let Some(doubt) = doubts.0.lock().take_alike(intent) else { return Ok(Earlier::default()) };
        // If the lookup fails or is dropped, the next repeat has to find the doubt again.
        let mut taken = Taken { doubts, doubt: Some(doubt.clone()) };
        let is_repeat = self.is_repeat(&doubt, timeout).await?;
        taken.doubt = None;
        match doubt.fate {
            _ if !is_repeat => Ok(Earlier::default()),
            Fate::CarriedOut(reply) => Ok(Earlier { deleted: doubt.earlier, reply: Some(*reply) }),
            Fate::Withdrawn | Fate::Open => Ok(Earlier { deleted: doubt.earlier, reply: None }),
            // The caller learns this once. Its next attempt is a new change.
            Fate::Forgotten(failure) => Err(Error::Refused(failure)),
        }
    }

    /// Whether a change that looks like that of `doubt` repeats it. Otherwise the caller wants the same effect once more, since it
    /// has been undone.
    async fn is_repeat(&self, doubt: &Doubt, timeout: Duration) -> Result<bool, Error> {
        let Intent { tenant, bucket, keys, effect, .. } = &doubt.intent;
        let awaits_repeat = doubt.awaits_repeat(self.env.clock().now());
        if awaits_repeat && !doubt.is_overtaken {
            return Ok(true);
        }
        let (Fate::CarriedOut(reply), Some(key)) = (&doubt.fate, keys.first()) else { return Ok(false) };
        if matches!(effect, Effect::Unique | Effect::Setting) {
            return Ok(*effect == Effect::Unique);
        }

        let get = wire::GetObject {
            tenant: tenant.to_string(),
            bucket: bucket.to_string(),
            key: key.clone(),
            head: true,
            ..Default::default()
        };
        let current = match self.ask_within(get, timeout).await {
            Ok(found) => found.object.map(|object| object.version),
            Err(error) if error.code() == Some(ErrorCode::NoSuchObject) => None,
            Err(error) => return Err(error),
        };
        Ok(match effect {
            // An object that has replaced the caller's own one is no rival either.
            Effect::PutIfAbsent if awaits_repeat => current.is_some(),
            _ => current == version_of(reply),
        })
    }

    /// Sends a change, and remembers it if no answer comes. It then takes `earlier`, the results of the commands before it.
    pub(crate) async fn send_change<R: Request>(
        self: &Arc<Self>,
        intent: Intent,
        request: R,
        earlier: &mut Vec<wire::DeleteObjectReply>,
        timeout: Duration,
    ) -> Result<R::Reply, Error> {
        let Some(doubts) = &self.doubts else { return self.ask_within(request, timeout).await };
        {
            let mut book = doubts.0.lock();
            book.make_room(self.env.clock().now()).map_err(Error::Refused)?;
            book.note_change(&intent);
        }
        let mut sent = Sent {
            session: self,
            change: Some(Box::new((intent, request.clone().into_call()))),
            earlier,
            exit: Exit::Dropped,
        };
        let (answer, is_in_doubt) = self.leader.ask_change(request, timeout).await;
        let answer = answer.map_err(|error| Error::of_call(R::NAME, error));
        sent.exit = if matches!(answer, Err(Error::Refused(_))) { Exit::Refused } else { Exit::Error };
        if !is_in_doubt {
            sent.change = None;
        }
        answer
    }

    async fn settle_before(&self, intent: &Intent, timeout: Duration) -> Result<(), Error> {
        let Some(doubts) = &self.doubts else { return Ok(()) };
        loop {
            let Some(doubt) = doubts.0.lock().next_open(Some(intent)) else { return Ok(()) };
            let fate = match self.withdraw(&doubt, timeout).await? {
                Some(fate) => fate,
                // The caller counts on this refusal, so the command gets no second chance.
                None if doubt.exit == Exit::Refused => Fate::Withdrawn,
                // The command is sent again, so that it has its effect before the next one.
                None => self.send_again(&doubt, timeout).await?,
            };
            doubts.0.lock().settle(&doubt.command_id, fate);
        }
    }

    /// `None` if the command cannot be withdrawn.
    async fn withdraw(&self, doubt: &Doubt, timeout: Duration) -> Result<Option<Fate>, Error> {
        // A long upload is aborted in steps, and must not stay half there.
        if matches!(doubt.call, Call::AbortUpload(_)) && doubt.exit != Exit::Refused {
            return self.send_again(doubt, timeout).await.map(Some);
        }
        let withdraw =
            wire::Withdraw { tenant: doubt.intent.tenant.to_string(), command: doubt.command_id.clone() };
        match self.ask_within(withdraw, timeout).await {
            Ok(reply) if reply.was_carried_out => self.send_again(doubt, timeout).await.map(Some),
            Ok(_) => Ok(Some(Fate::Withdrawn)),
            Err(Error::Refused(failure)) => match failure.code {
                ErrorCode::CommandExpired | ErrorCode::NoSuchTenant => Ok(Some(Fate::Forgotten(failure))),
                // The doubt stays open for a new certificate.
                ErrorCode::Forbidden => Err(Error::Refused(failure)),
                // The cluster is below level 5, or the tenant has no room for the withdrawal.
                _ => Ok(None),
            },
            Err(error) => Err(error),
        }
    }

    /// Gets the reply of a command. If the cluster has not had the command before, it carries it out now.
    async fn send_again(&self, doubt: &Doubt, timeout: Duration) -> Result<Fate, Error> {
        let name = calls::rule(&doubt.call).name;
        match self.leader.call(doubt.call.clone(), timeout).await {
            Ok(reply) => {
                if let Call::CreateUpload(create) = &doubt.call {
                    self.abort_unknown_upload(create, timeout).await?;
                }
                Ok(Fate::CarriedOut(Box::new(reply.result)))
            }
            Err(CallError::Failed(failure)) if failure.code == ErrorCode::CommandExpired => {
                Ok(Fate::Forgotten(failure))
            }
            Err(error) => match Error::of_call(name, error) {
                Error::Refused(_) => Ok(Fate::Withdrawn),
                error => Err(error),
            },
        }
    }

    /// Nobody knows the id of an upload whose creation got no answer.
    async fn abort_unknown_upload(
        &self,
        create: &wire::CreateUpload,
        timeout: Duration,
    ) -> Result<(), Error> {
        let wire::CreateUpload { tenant, bucket, key, command_id: upload, .. } = create.clone();
        let abort =
            wire::AbortUpload { tenant, bucket, key, upload, command_id: self.command_id().to_wire() };
        match self.ask_within(abort, timeout).await {
            Ok(_) | Err(Error::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Withdraws the open commands at once, since other processes may change their keys next.
    fn settle_in_background(self: &Arc<Self>, doubts: &Arc<Doubts>) {
        if std::mem::replace(&mut doubts.0.lock().has_task, true) {
            return;
        }
        let session = self.clone();
        let doubts = doubts.clone();
        // A program that ends waits until this receiver is dropped.
        let mut under_way = Some(self.aborts.subscribe());
        self.env.spawn().spawn("withdraw", async move {
            let clock = session.env.clock();
            let mut failures = 0;
            while let Some(doubt) = doubts.next_for_task(clock.now()) {
                match session.withdraw(&doubt, ATTEMPT_TIMEOUT).await {
                    Ok(Some(fate)) => doubts.0.lock().settle(&doubt.command_id, fate),
                    // The caller has given the change up, so only a later change of its key is a reason to try other means.
                    Ok(None) | Err(Error::Refused(_)) => return doubts.0.lock().has_task = false,
                    Err(error) => {
                        tracing::debug!(%error, "a change without an answer was not withdrawn");
                        drop(under_way.take());
                        clock.sleep(BACK_OFF.jittered(failures, session.env.rng())).await;
                        failures += 1;
                    }
                }
            }
        });
    }
}

/// The version that a put or a copy has made.
fn version_of(reply: &Reply) -> Option<u64> {
    commit_of(reply).map(|commit| commit.version)
}

/// The part of a reply that describes a new version.
pub(crate) fn commit_of(reply: &Reply) -> Option<wire::CommitObjectReply> {
    match reply {
        Reply::CommitObject(commit) => Some(*commit),
        Reply::CompleteUpload(complete) => complete.object,
        Reply::CopyObject(copy) => copy.object,
        _ => None,
    }
}

/// A change on its way. It becomes a doubt unless it gets an answer.
struct Sent<'a, E: Env> {
    session: &'a Arc<Session<E>>,
    change: Option<Box<(Intent, Call)>>,
    earlier: &'a mut Vec<wire::DeleteObjectReply>,
    exit: Exit,
}

impl<E: Env> Drop for Sent<'_, E> {
    fn drop(&mut self) {
        let (Some(change), Some(doubts)) = (self.change.take(), &self.session.doubts) else { return };
        let (intent, call) = *change;
        let action = Action::from_call(call.clone());
        let Some(command_id) = action.and_then(|(action, _)| action.command_id().cloned()) else { return };
        doubts.0.lock().add(Doubt {
            intent,
            command_id,
            call,
            exit: self.exit,
            since: self.session.env.clock().now(),
            fate: Fate::Open,
            is_overtaken: false,
            earlier: std::mem::take(self.earlier),
        });
        self.session.settle_in_background(doubts);
    }
}

/// A doubt that goes back into the book unless a repeat has used it.
struct Taken<'a> {
    doubts: &'a Doubts,
    doubt: Option<Doubt>,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        if let Some(doubt) = self.doubt.take() {
            self.doubts.0.lock().add(doubt);
        }
    }
}
