//! `clusterctl approve`: the second operator reviews a request, and signs or rejects it.

use anyhow::{Context, bail};
use keys::TenantKeychain;
use proto::wire::change_request::Change;
use serde::Serialize;

use crate::shared::approval::Request;
use crate::shared::key_file::KeyFile;
use crate::shared::output::{note, table};
use crate::shared::question::ask;
use crate::shared::session::Session;
use crate::tenant::erase;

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
            .print(&RejectedJson { request: id, rejected: true }, || format!("request {id} is rejected"));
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
        Change::TakeOver(take_over) => crate::vault::review_take_over(session, *take_over, &[]).await,
        Change::TakeOverByTenant(order) => {
            crate::vault::review_take_over(session, order.take_over.unwrap_or_default(), &order.tenants).await
        }
        Change::Restore(restore) => crate::tenant::restore::review(session, restore).await,
        _ => Ok(String::new()),
    };
    plan.unwrap_or_else(|error| format!("the plan is not available: {error:#}")).lines().for_each(note);
    review_keys(session, &change).await?;
    ask(session, arguments.yes, "sign it?", &format!("clusterctl approve {id} --yes"))?;
    Request::complete(session, &admin, admin.sign_change(signed.request).await?).await?.report(session)
}

/// The reply of `approve --reject`.
#[derive(Serialize)]
struct RejectedJson {
    request: u32,
    rejected: bool,
}

fn list(session: &Session, waiting: &[Request]) {
    let row = |Request { signed, change, expires, .. }: &Request| {
        vec![signed.number.to_string(), signed.signers().join(", "), expires.to_string(), change.to_string()]
    };
    session.format.print(&waiting.iter().map(Request::to_json).collect::<Vec<_>>(), || match waiting {
        [] => "no request is pending".to_owned(),
        _ => table(&["request", "signed by", "expires", "change"], &[0], waiting.iter().map(row).collect()),
    });
}

/// Prepares the approval of a change of keys. The cluster cannot tell a wrap from garbage, so the second operator opens each one.
async fn review_keys(session: &Session, change: &Change) -> anyhow::Result<()> {
    const NEEDS_FILE: &str =
        "do not approve this request until your copy of the newest sealing key file opens its keys";
    let ring = || KeyFile::configured(session).map(|file| file.ring).context(NEEDS_FILE);
    match change {
        Change::RetireSealingKeys(asked) => {
            let checked =
                keys::rotation::retirement(&session.connect().await?, &ring()?).await.context(NEEDS_FILE)?;
            anyhow::ensure!(
                checked == *asked,
                "the keys have changed since the request: reject it, and repeat `clusterctl s3 sealing-key rotate`"
            );
            note("your sealing key file opens all wraps that replace older ones");
        }
        Change::UndoErasure(undo) => {
            for key in &undo.keys {
                TenantKeychain::new(ring()?).add(&undo.tenant, key).context(NEEDS_FILE)?;
            }
        }
        Change::EraseTenant(erase) => {
            erase::Plan::read(&session.connect().await?, &erase.tenant.parse()?, |key| {
                erase.keys.contains(&key.id)
            })
            .await?
            .text()
            .lines()
            .for_each(note);
        }
        _ => {}
    }
    Ok(())
}
