//! Changes that may need two operators, and `clusterctl approve`. Every command that makes such a change calls [`submit`].

use std::fmt;

use anyhow::{Context, bail};
use bytes::Bytes;
use client::Admin;
use os::Host;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::{ChangeRequest, SignedChange, Task};
use proto::{ErrorCode, MetaId, Timestamp};
use serde_json::{Value, json};

use super::output::{note, table};
use super::question::{ask, is_script};
use super::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The number of the request. Without it, the pending requests are listed.
    id: Option<u32>,
    /// Reject the request instead. Its author may do that, too.
    #[arg(long, requires = "id")]
    reject: bool,
    /// Do not ask.
    #[arg(long, short, requires = "id")]
    yes: bool,
}

/// Ends a command whose change waits for a second operator. The command has printed its result.
#[derive(Debug)]
pub(crate) struct Pending;

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the change waits for a second operator")
    }
}

impl std::error::Error for Pending {}

/// A request, read from the bytes that are signed.
pub(crate) struct Request {
    signed: SignedChange,
    change: Change,
    expires: Timestamp,
    /// The task of a deletion, a restore or a recoding that has begun.
    pub(crate) task: Option<Task>,
    /// The command that continues an erasure that has begun.
    erasure: String,
}

impl Request {
    fn parse(signed: SignedChange) -> anyhow::Result<Self> {
        let (id, change) = ChangeRequest::parse(&signed.request)?;
        Ok(Self { signed, change, expires: ChangeRequest::lapses(id), task: None, erasure: String::new() })
    }

    /// Does the steps that follow the last signature: it changes the membership, or finds the work that has begun.
    async fn complete(session: &Session, admin: &Admin<Host>, signed: SignedChange) -> anyhow::Result<Self> {
        let mut request = Self::parse(signed)?;
        match request.change.command(Bytes::new()).filter(|_| request.signed.is_done()) {
            Some(Action::AddMember(_) | Action::RemoveMember(_)) => {
                make(admin, &request.change).await.context(
                    "the request is approved, but the membership has not changed; one operator can now repeat the command",
                )?;
            }
            Some(Action::BeginTask(begin)) => {
                let is_same = |task: &Task| {
                    (task.kind, &task.tenant, &task.bucket) == (begin.kind, &begin.tenant, &begin.bucket)
                };
                request.task = newest_task(admin, is_same).await;
            }
            Some(Action::BeginRestore(begin)) => {
                request.task = newest_task(admin, |task| task.restore == begin.restore).await;
            }
            _ => {}
        }
        if let Change::Recode(order) = &request.change
            && request.signed.is_done()
        {
            request.task = newest_task(admin, |task| task.recode() == Some(order)).await;
        }
        if let Change::EraseTenant(erase) = &request.change
            && request.signed.is_done()
        {
            request.erasure = crate::tenant::erase::next_command(session, erase).await?;
        }
        Ok(request)
    }

    /// The pending request for this change, if there is one.
    pub(crate) async fn pending(admin: &Admin<Host>, change: &Change) -> anyhow::Result<Option<Self>> {
        Ok(admin.waiting_changes().await?.into_iter().flat_map(Self::parse).find(|it| it.change == *change))
    }

    /// Shows and signs a new request. The operator has typed the change, so only a terminal is asked once more.
    pub(crate) async fn sign(
        session: &Session,
        admin: &Admin<Host>,
        change: Change,
        yes: bool,
    ) -> anyhow::Result<Self> {
        note(&format!("you sign: {change}"));
        ask(session, yes || is_script(session), "sign it?", "add --yes")?;
        Self::complete(session, admin, admin.request_change(change).await?).await
    }

    /// Signs a change that the operator has confirmed, unless its request is pending already.
    pub(crate) async fn sign_once(
        session: &Session,
        admin: &Admin<Host>,
        change: Change,
    ) -> anyhow::Result<Self> {
        match Self::pending(admin, &change).await? {
            Some(request) => Ok(request),
            None => Self::sign(session, admin, change, true).await,
        }
    }

    pub(crate) fn number(&self) -> u32 {
        self.signed.number
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "request": self.signed.number, "change": self.change.to_string(), "signed_by": self.signed.signers(),
            "done": self.signed.is_done(), "lapses_ms": self.expires.as_millis(),
            "task": self.task.as_ref().map(|task| task.id),
        })
    }

    pub(crate) fn to_text(&self) -> String {
        let (number, expires) = (self.signed.number, self.expires);
        if self.signed.is_done() {
            let show = self.task.as_ref().map_or_else(
                || "clusterctl task ls".to_owned(),
                |task| format!("clusterctl task show {}", task.id),
            );
            let begun = match &self.change {
                Change::DeleteTenant(_) | Change::DeleteBucket(_) => {
                    format!("the deletion has begun: {show}")
                }
                Change::Restore(_) => format!("the restore has begun: {show}"),
                Change::Recode(_) => format!("the recoding has begun: {show}"),
                Change::TakeOver(_) => {
                    "the take-over has begun; start the gateways when it has ended: clusterctl vault status"
                        .to_owned()
                }
                Change::PurgeDeleted(_) => {
                    "the purge has begun; to see the deleted bytes fall: clusterctl usage".to_owned()
                }
                Change::EraseTenant(_) => {
                    format!("the keys are removed, but the erasure is not final; next: {}", self.erasure)
                }
                Change::RetireSealingKeys(_) => {
                    "to see the next step of the rotation: clusterctl s3 sealing-key status".to_owned()
                }
                _ => return format!("request {number} is carried out: {}", self.change),
            };
            return format!("request {number} is approved: {}\n{begun}", self.change);
        }
        format!(
            "nothing has changed yet; until {expires}, another operator can type: clusterctl approve {number}"
        )
    }

    /// The end of the command: [`Pending`] unless the change is carried out.
    pub(crate) fn outcome(&self) -> anyhow::Result<()> {
        if self.signed.is_done() { Ok(()) } else { Err(Pending.into()) }
    }

    fn report(&self, session: &Session) -> anyhow::Result<()> {
        session.format.print(&self.to_json(), || self.to_text());
        self.outcome()
    }
}

/// Finds the task that a request has begun. The work goes on, so a failure of this query must not fail the command.
async fn newest_task(admin: &Admin<Host>, is_meant: impl Fn(&Task) -> bool) -> Option<Task> {
    admin.tasks().await.ok()?.tasks.into_iter().filter(is_meant).max_by_key(|task| task.id)
}

/// A change that was submitted.
pub(crate) enum Submitted {
    /// A plain command has made the change. A deletion has a task.
    Made(Option<Box<Task>>),
    /// The change was signed, and may be pending.
    Signed(Box<Request>),
}

/// Makes the change with a plain command if the cluster allows that, and signs a request otherwise.
pub(crate) async fn submit(session: &Session, change: Change, yes: bool) -> anyhow::Result<Submitted> {
    let admin = session.admin().await?;
    if change.command(Bytes::new()).is_some() {
        let plain = async {
            check(session, &admin, &change).await?;
            make(&admin, &change).await
        };
        match plain.await {
            Err(error) if error.code() == Some(ErrorCode::ApprovalNeeded) && session.is_operator() => {}
            made => return Ok(Submitted::Made(made?.map(Box::new))),
        }
    }
    Ok(Submitted::Signed(Box::new(Request::sign(session, &admin, change, yes).await?)))
}

/// Fails with `ApprovalNeeded` if the change needs two operators, without leaving a refusal in the audit log.
pub(crate) async fn check(
    session: &Session,
    admin: &Admin<Host>,
    change: &Change,
) -> Result<(), client::Error> {
    if session.is_operator() { admin.check_change(change.clone()).await } else { Ok(()) }
}

/// Like [`submit`], but prints a signed request, and fails with [`Pending`] if it is pending. Returns the task of a deletion
/// that a plain command has begun.
pub(crate) async fn request(session: &Session, change: Change, yes: bool) -> anyhow::Result<Option<Task>> {
    match submit(session, change, yes).await? {
        Submitted::Made(task) => Ok(task.map(|task| *task)),
        Submitted::Signed(request) => request.report(session).map(|()| None),
    }
}

async fn make(admin: &Admin<Host>, change: &Change) -> Result<Option<Task>, client::Error> {
    match change {
        Change::AddMember(add) => {
            super::catch_up::add_member(admin, MetaId(add.id), &add.address).await.map(|()| None)
        }
        _ => admin.make_change(change).await,
    }
}

/// Lists, approves or rejects requests.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    if session.tenant.is_some() {
        // A request that this version cannot parse can still be rejected.
        let mut waiting = admin.waiting_changes().await?.into_iter().flat_map(Request::parse);
        let request = waiting.find(|request| Some(request.signed.number) == arguments.id);
        session.check_owner("the request", request.as_ref().and_then(|request| request.change.tenant()))?;
    }
    if let (Some(id), true) = (arguments.id, arguments.reject) {
        admin.reject_change(id).await?;
        session
            .format
            .print(&json!({ "request": id, "rejected": true }), || format!("request {id} is rejected"));
        return Ok(());
    }
    let waiting =
        admin.waiting_changes().await?.into_iter().map(Request::parse).collect::<Result<Vec<_>, _>>()?;
    let Some(id) = arguments.id else {
        list(session, &waiting);
        return Ok(());
    };
    let found = waiting.into_iter().find(|request| request.signed.number == id);
    let Request { signed, change, .. } = found.with_context(|| {
        format!("request {id} is not pending; `clusterctl approve` lists the pending requests")
    })?;
    if signed.signers().contains(&session.identity()?.to_string().as_str()) {
        bail!("you have signed request {id} already: another operator has to approve it");
    }
    note(&format!("{} has signed, and you sign: {change}", signed.signers().join(" and ")));
    let plan = match &change {
        Change::TakeOver(take_over) => crate::vault::review_take_over(session, *take_over).await,
        Change::Restore(restore) => crate::tenant::restore::review(session, restore).await,
        _ => Ok(String::new()),
    };
    plan.unwrap_or_else(|error| format!("the plan is not available: {error:#}")).lines().for_each(note);
    crate::approve::review(session, &change).await?;
    ask(session, arguments.yes, "sign it?", &format!("clusterctl approve {id} --yes"))?;
    Request::complete(session, &admin, admin.sign_change(signed.request).await?).await?.report(session)
}

fn list(session: &Session, waiting: &[Request]) {
    let row = |Request { signed, change, expires, .. }: &Request| {
        vec![signed.number.to_string(), signed.signers().join(", "), expires.to_string(), change.to_string()]
    };
    session.format.print(&waiting.iter().map(Request::to_json).collect(), || match waiting {
        [] => "no request is pending".to_owned(),
        _ => table(&["request", "signed by", "expires", "change"], &[0], waiting.iter().map(row).collect()),
    });
}
