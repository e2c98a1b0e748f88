//! The calls that a gateway answers for the portal of tenants.
//!
//! The portal only renders pages, and is not trusted. The program around this module verifies a person's ID token, and
//! [`Portal::sign_in`] exchanges it for a ticket. Each further call shows the ticket to any gateway.
//!
//! Metadata servers are not trusted either, since an administrator can make access keys. So tickets are sealed with the sealing
//! key, and memberships and invitations carry a proof by their tenant's key ([`proofs`]). A gateway verifies both, and the role,
//! before it seals anything.

mod acts;
mod budgets;
mod checks;
mod invitations;
mod proofs;
mod sign_in;

use std::net::IpAddr;
use std::time::Duration;

use env::{Clock, Env, Lock};
use proto::text::with_causes;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{PortalAct, PortalProblem, PortalRefusal, PortalRequest, PortalSession};
use proto::{TenantName, wire};
use tokio::sync::Semaphore;

use crate::Gateway;
use budgets::{Budgets, Spender};
pub use invitations::{add_developer, invite};
pub use sign_in::VerifiedToken;

/// Previews that one gateway runs at a time. They keep the leader busy.
const PREVIEWS_MAX: usize = 4;
/// Checks that one gateway runs at a time. They keep the disks busy.
const CHECKS_MAX: usize = 4;
/// A person may ask for one preview a second, in all sessions together.
const PREVIEW_COST: u64 = 20;
/// A preview ends after this time or these pages, with the counts so far.
const PREVIEW_TIME: Duration = Duration::from_secs(5);
const PREVIEW_PAGES: usize = 1_000;
/// The changed buckets that a preview describes. It counts all of them.
const PREVIEW_BUCKETS_MAX: usize = 100;
/// The files of each kind of doubt that a preview names. It counts all of them.
const PREVIEW_FILES_MAX: usize = 50;

type Result<T, E = PortalRefusal> = std::result::Result<T, E>;

/// The portal's API on one gateway.
pub struct Portal<E: Env> {
    gateway: Gateway<E>,
    budgets: Lock<Budgets>,
    previews: Semaphore,
    checks: Semaphore,
}

impl<E: Env> Portal<E> {
    /// Each gateway has its own rate limits.
    pub fn new(gateway: Gateway<E>) -> Self {
        Self {
            gateway,
            budgets: Lock::default(),
            previews: Semaphore::new(PREVIEWS_MAX),
            checks: Semaphore::new(CHECKS_MAX),
        }
    }

    /// Counts an attempt to sign in, before its token is verified.
    ///
    /// # Errors
    ///
    /// `RateLimited`.
    pub fn admit_sign_in(&self, peer: IpAddr) -> Result<()> {
        self.spend(Spender::Address(peer), 1)
    }

    /// Answers a call with a ticket. If the future is dropped, a change is made wholly or not at all.
    ///
    /// # Errors
    ///
    /// The refusal. Only after `Unavailable` may a change have been made.
    pub async fn call(&self, mut request: PortalRequest) -> Result<Answer> {
        let call = request.call.clone().filter(|call| !matches!(call, Call::SignIn(_)));
        let call = call.ok_or_else(|| {
            PortalProblem::Invalid.because("the request has no call that this gateway knows")
        })?;
        let session = self.open_ticket(&std::mem::take(&mut request.ticket))?;
        let is_preview = matches!(call, Call::PreviewRestore(_) | Call::PreviewUndo(_));
        self.spend(Spender::Session(session.token_hash.clone()), 1)?;
        if is_preview {
            self.spend(Spender::Previews(session.account.clone().unwrap_or_default().subject), PREVIEW_COST)?;
        }
        let mut act = PortalAct {
            session: Some(session.clone()),
            request: Some(request.clone()),
            ..Default::default()
        };
        if matches!(call, Call::SignOut(_)) {
            return self.submit(act).await.map(|()| Answer::Done(wire::PortalEmpty {}));
        }
        let tenant: TenantName = request.tenant.parse().map_err(|_| PortalRefusal::not_a_member())?;
        let read =
            wire::ReadPortal { session: Some(session.clone()), request: Some(request), ..Default::default() };
        let (member, answer) = self.read(read.clone()).await?;
        let Some(member) = member else { return answer.and(Err(PortalRefusal::not_a_member())) };
        if member.tenant != tenant.as_str() || !self.is_proven(&member, &session).await? {
            return Err(PortalRefusal::not_a_member());
        }
        if let Err(refusal) = member.may(&call, &session) {
            if call.is_act() {
                // The metadata service refuses the act, too, and records the attempt. Nothing is sealed for it.
                self.submit(act).await?;
            }
            return Err(refusal);
        }
        acts::check_bucket_name(&call)?;
        if let Call::Check(check) = call {
            let Answer::Checked(begun) = answer? else { return Err(odd_reply()) };
            return Box::pin(self.read_back(&tenant, check, begun)).await.map(Answer::Checked);
        }
        match answer? {
            Answer::Preview(first) if is_preview => self.preview(read, first).await.map(Answer::Preview),
            Answer::Restorable(found) if found.versions.is_empty() => Ok(Answer::Restorable(found)),
            answer if call.is_act() => {
                if let Answer::Restorable(found) = &answer {
                    act.versions.clone_from(&found.versions);
                }
                let own = self.prepare(&tenant, &call, &mut act).await?;
                self.submit(act).await.map(|()| own.unwrap_or(answer))
            }
            answer => Ok(answer),
        }
    }

    /// Reads the further pages of a preview.
    async fn preview(
        &self,
        mut read: wire::ReadPortal,
        mut all: wire::PlanRestoreReply,
    ) -> Result<wire::PlanRestoreReply> {
        let (clock, turn) = (self.gateway.env().clock(), self.previews.try_acquire());
        if turn.is_err() && !all.is_done {
            return Err(
                PortalProblem::RateLimited.because("too many previews are under way: try again in a moment")
            );
        }
        let began = clock.now();
        all.files = earliest_of_each_doubt(all.files);
        for _ in 0..PREVIEW_PAGES {
            if all.is_done || clock.now().since(began) > PREVIEW_TIME {
                break;
            }
            read.progress = all.progress;
            let Answer::Preview(page) = self.read(read.clone()).await?.1? else { return Err(odd_reply()) };
            all.buckets.extend(page.buckets);
            all.buckets.truncate(PREVIEW_BUCKETS_MAX);
            all.files.extend(page.files);
            all = wire::PlanRestoreReply {
                buckets: all.buckets,
                files: earliest_of_each_doubt(all.files),
                ..page
            };
        }
        Ok(all)
    }

    /// The membership, which is not verified yet, and the answer.
    async fn read(&self, read: wire::ReadPortal) -> Result<(Option<wire::PortalMember>, Result<Answer>)> {
        let found = self.gateway.cluster().read_portal(read).await.map_err(unavailable)?;
        let answer = match found.reply.and_then(|reply| reply.answer).ok_or_else(odd_reply)? {
            Answer::Refusal(refusal) => Err(refusal),
            answer => Ok(answer),
        };
        Ok((found.people.unwrap_or_default().members.pop(), answer))
    }

    async fn submit(&self, act: PortalAct) -> Result<()> {
        self.gateway.cluster().portal_act(act).await.map_err(unavailable)?.refusal.map_or(Ok(()), Err)
    }

    /// Whether a holder of the tenant's key has given this membership to the session's account.
    async fn is_proven(&self, member: &wire::PortalMember, session: &PortalSession) -> Result<bool> {
        let tenant = member.tenant.parse()?;
        let keys = self.gateway.keys_for_reading(&tenant, &member.proof).await.map_err(unavailable)?;
        let proven = proofs::check_member(&keys, member);
        if let Err(error) = &proven {
            tracing::error!(tenant = ?member.tenant, id = ?member.id, %error, "a member of the portal has no valid proof");
        }
        Ok(proven.is_ok() && member.account == session.account)
    }

    fn spend(&self, spender: Spender, cost: u64) -> Result<()> {
        if self.budgets.lock().spend(spender, cost, self.gateway.env().clock().now()) {
            return Ok(());
        }
        Err(PortalProblem::RateLimited.because("there were too many requests: try again in a few seconds"))
    }

    fn now_ms(&self) -> u64 {
        self.gateway.cluster().now().as_millis()
    }
}

/// The earliest files stay, since they tell how far back a restore has to go.
fn earliest_of_each_doubt(mut files: Vec<wire::DoubtfulFile>) -> Vec<wire::DoubtfulFile> {
    files.sort_by_key(|file| (file.doubt, file.time_ms));
    let kinds = files.chunk_by(|one, other| one.doubt == other.doubt);
    kinds.flat_map(|kind| kind.iter().take(PREVIEW_FILES_MAX)).cloned().collect()
}

fn unavailable(error: impl std::error::Error + 'static) -> PortalRefusal {
    PortalProblem::Unavailable.because(with_causes(&error))
}

fn odd_reply() -> PortalRefusal {
    PortalProblem::Unavailable.because("the reply of the metadata service does not fit the call")
}
