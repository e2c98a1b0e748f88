//! Signed changes, and `clusterctl approve`.

use std::fmt;
use std::io::{IsTerminal, stdin};

use anyhow::{Context, bail};
use proto::wire::change_request::Change;
use proto::wire::{ChangeRequest, SignedChange};
use proto::{ErrorCode, MetaId, Timestamp};
use serde_json::{Value, json};

use crate::output::{Format, note, table};
use crate::question::ask;
use crate::{Session, code_of};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The number of the request. Without it, the requests that wait are listed.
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
pub(crate) struct Waits;

impl fmt::Display for Waits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the change waits for a second operator")
    }
}

impl std::error::Error for Waits {}

/// A request, read from the bytes that are signed.
pub(crate) struct Request {
    signed: SignedChange,
    change: Change,
    lapses: Timestamp,
}

impl Request {
    fn parse(signed: SignedChange) -> anyhow::Result<Self> {
        let (id, change) = ChangeRequest::parse(&signed.request)?;
        Ok(Self { signed, change, lapses: ChangeRequest::lapses(id) })
    }

    /// Shows and signs a new request. The operator has typed the change, so only a terminal is asked once more.
    pub(crate) async fn sign(session: &Session, change: Change, yes: bool) -> anyhow::Result<Self> {
        note(&format!("you sign: {change}"));
        ask(
            session,
            yes || session.format == Format::Json || !stdin().is_terminal(),
            "sign it?",
            "add --yes",
        )?;
        Self::parse(session.connect().await?.admin().request_change(change).await?)
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "request": self.signed.number, "change": self.change.to_string(), "signed_by": self.signed.signers(),
            "done": self.signed.is_done(), "lapses_ms": self.lapses.as_millis(),
        })
    }

    pub(crate) fn to_text(&self) -> String {
        let (number, lapses) = (self.signed.number, self.lapses);
        if self.signed.is_done() {
            return format!("request {number} is carried out: {}", self.change);
        }
        format!(
            "nothing has changed yet; until {lapses}, another operator can type: clusterctl approve {number}"
        )
    }

    /// The end of the command: [`Waits`] unless the change is carried out.
    pub(crate) fn outcome(&self) -> anyhow::Result<()> {
        if self.signed.is_done() { Ok(()) } else { Err(Waits.into()) }
    }

    fn report(&self, session: &Session) -> anyhow::Result<()> {
        session.format.print(&self.to_json(), || self.to_text());
        self.outcome()
    }
}

/// Signs a change, and prints the result.
pub(crate) async fn request(session: &Session, change: Change, yes: bool) -> anyhow::Result<()> {
    Request::sign(session, change, yes).await?.report(session)
}

/// Requests the change if the `result` of the plain call says that it takes two operators.
pub(crate) async fn or_request(
    session: &Session,
    result: Result<(), impl Into<anyhow::Error>>,
    change: Change,
    yes: bool,
) -> anyhow::Result<()> {
    match result.map_err(Into::into) {
        Err(error) if code_of(&error) == Some(ErrorCode::ApprovalNeeded) && session.is_operator() => {
            request(session, change, yes).await
        }
        result => result,
    }
}

/// Lists, approves or rejects requests.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.connect().await?.admin();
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
    let Request { signed, change, .. } = found
        .with_context(|| format!("request {id} does not wait; `clusterctl approve` lists those that do"))?;
    if signed.signers().contains(&session.identity()?.to_string().as_str()) {
        bail!("you have signed request {id} already: another operator has to approve it");
    }
    note(&format!("{} has signed, and you sign: {change}", signed.signers().join(" and ")));
    ask(session, arguments.yes, "sign it?", &format!("clusterctl approve {id} --yes"))?;
    let request = Request::parse(admin.sign_change(signed.request).await?)?;
    let made = match change {
        Change::AddMember(add) if request.signed.is_done() => {
            crate::catch_up::add_member(&admin, MetaId(add.id), &add.address).await
        }
        Change::RemoveMember(remove) if request.signed.is_done() => {
            admin.remove_member(MetaId(remove.id)).await
        }
        _ => Ok(()),
    };
    made.context("the request is approved, but the membership has not changed; one operator can now repeat the command")?;
    request.report(session)
}

fn list(session: &Session, waiting: &[Request]) {
    let row = |Request { signed, change, lapses }: &Request| {
        vec![signed.number.to_string(), signed.signers().join(", "), lapses.to_string(), change.to_string()]
    };
    session.format.print(&waiting.iter().map(Request::to_json).collect(), || match waiting {
        [] => "no request waits".to_owned(),
        _ => table(&["request", "signed by", "lapses", "change"], &[0], waiting.iter().map(row).collect()),
    });
}
