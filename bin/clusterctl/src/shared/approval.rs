//! Changes that may need two operators. Every command that makes such a change calls [`submit`].

use std::fmt;

use anyhow::Context;
use bytes::Bytes;
use client::Admin;
use os::Host;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::{ChangeRequest, SignedChange, Task};
use proto::{ErrorCode, MetaId, Timestamp};
use serde::Serialize;

use super::output::note;
use super::question::{ask, is_script};
use super::session::Session;
use super::tenant_keys;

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
    pub(crate) signed: SignedChange,
    pub(crate) change: Change,
    pub(crate) expires: Timestamp,
    /// The task of a deletion, a restore or a recoding that has begun.
    pub(crate) task: Option<Task>,
    /// The command that continues an erasure that has begun.
    erasure: String,
}

impl Request {
    pub(crate) fn parse(signed: SignedChange) -> anyhow::Result<Self> {
        let (id, change) = ChangeRequest::parse(&signed.request)?;
        Ok(Self { signed, change, expires: ChangeRequest::lapses(id), task: None, erasure: String::new() })
    }

    /// Does the steps that follow the last signature: it changes the membership, or finds the work that has begun.
    pub(crate) async fn complete(
        session: &Session,
        admin: &Admin<Host>,
        signed: SignedChange,
    ) -> anyhow::Result<Self> {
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
            request.erasure = tenant_keys::next_erase_command(session, erase).await?;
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

    pub(crate) fn to_json(&self) -> RequestJson {
        RequestJson {
            request: self.signed.number,
            change: self.change.to_string(),
            signed_by: self.signed.signers().into_iter().map(str::to_owned).collect(),
            done: self.signed.is_done(),
            lapses_ms: self.expires.as_millis(),
            task: self.task.as_ref().map(|task| task.id),
        }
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

    pub(crate) fn report(&self, session: &Session) -> anyhow::Result<()> {
        session.format.print(&self.to_json(), || self.to_text());
        self.outcome()
    }
}

/// A signed request.
#[derive(Serialize)]
pub(crate) struct RequestJson {
    request: u32,
    change: String,
    signed_by: Vec<String>,
    done: bool,
    lapses_ms: u64,
    task: Option<u32>,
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

/// Runs `remove` unless it needs two operators. Their signed `change` would delete all objects too, so it is only suggested.
pub(crate) async fn remove_empty(
    session: &Session,
    change: Change,
    remove: impl Future<Output = Result<(), client::Error>>,
    command: &str,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let checked = check(session, &admin, &change).await;
    let removed = if checked.is_ok() { remove.await } else { checked };
    if removed
        .as_ref()
        .is_err_and(|error| matches!(error.code(), Some(ErrorCode::NotEmpty | ErrorCode::ApprovalNeeded)))
    {
        note(&format!("clusterctl: to delete it with all its objects: clusterctl {command} --with-objects"));
    }
    Ok(removed?)
}
