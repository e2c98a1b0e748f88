//! The pages. Those of a tenant are below `/tenants/NAME`.
//!
//! A page hides the acts that a person may not do. But each form that arrives goes to a gateway, which decides and records it.

mod alarms;
mod authors;
mod binding;
mod bucket_settings;
mod buckets;
mod changes;
mod check;
mod doubts;
mod emergency;
mod export;
mod files;
mod folder;
mod history;
mod keys;
mod losses;
mod new_bucket;
mod overview;
mod page;
mod people;
mod preview;
mod programs;
mod publishing;
mod restore;
mod routine;
mod settings;
mod synchronising;
mod traffic;
mod undo;
mod versions;

use proto::wire::PortalProblem;

use self::page::{Page, Section};
use crate::failure::Failure;
use crate::visit::{Verb, Visit};
use crate::web::response::Outcome;

/// Answers a request for a page of a tenant.
pub(crate) async fn route(visit: &Visit<'_>, verb: Verb) -> Outcome {
    let rest = visit.path().strip_prefix("/tenants/").ok_or(PortalProblem::NotFound)?;
    let (tenant, path) = rest.split_once('/').unwrap_or((rest, ""));
    let mut page = Page::open(visit, tenant, Section::of(path)).await?;
    let outcome = match verb {
        Verb::Get => show(&page, path).await,
        Verb::Post => submit(&page, path).await,
    };
    let outcome = match outcome {
        Err(failure)
            if failure.keeps_form() && (verb == Verb::Post || matches!(failure, Failure::Field { .. })) =>
        {
            page.failure = Some(failure);
            show(&page, path).await
        }
        outcome => outcome,
    };
    match outcome {
        Ok(_) | Err(Failure::Refused(PortalProblem::TicketEnded, _)) => outcome,
        Err(failure) => Ok(page.failed(&failure)),
    }
}

async fn show(page: &Page<'_>, path: &str) -> Outcome {
    match path {
        "" | "export" => overview::show(page).await,
        "buckets" => buckets::list(page).await,
        "buckets/new" => new_bucket::form(page),
        "buckets/settings" | "buckets/keep" | "buckets/cors" | "buckets/public" | "buckets/routine" => {
            bucket_settings::show(page).await
        }
        "buckets/delete" => bucket_settings::deletion_form(page).await,
        "files" => files::search(page).await,
        "files/versions" | "files/copy" => versions::show(page).await,
        "files/check" => check::show(page).await,
        "files/folder" => folder::preview(page).await,
        "buckets/versioning" => buckets::versioning_form(page),
        "keys" => keys::list(page).await,
        "keys/new" => keys::creation_form(page).await,
        "keys/replace" => keys::replacement_form(page).await,
        "keys/bind" => binding::form(page).await,
        "keys/traffic" => traffic::show(page).await,
        "keys/remove" => keys::removal_form(page).await,
        "people" => people::list(page).await,
        "people/invite" => people::invitation_form(page),
        "people/remove" => people::removal_form(page).await,
        "history" => history::show(page).await,
        "history/author" => changes::show(page).await,
        "emergency/losses" => losses::show(page).await,
        "emergency/undo" => undo::show(page).await,
        "emergency" => emergency::show(page).await,
        "emergency/freeze" => Ok(emergency::freeze_form(page)),
        "emergency/preview" | "emergency/restore" => restore::form(page).await,
        _ => Err(PortalProblem::NotFound.into()),
    }
}

async fn submit(page: &Page<'_>, path: &str) -> Outcome {
    match path {
        "export" => export::download(page).await,
        "buckets/new" => new_bucket::create(page).await,
        "buckets/keep" => bucket_settings::set_keeping(page).await,
        "buckets/cors" => bucket_settings::set_origins(page).await,
        "buckets/public" => publishing::set(page).await,
        "buckets/delete" => bucket_settings::delete(page).await,
        "buckets/routine" => routine::set(page).await,
        "files/versions" => versions::restore(page).await,
        "files/copy" => versions::copy(page).await,
        "files/folder" => folder::restore(page).await,
        "buckets/versioning" => buckets::enable_versioning(page).await,
        "keys/new" => keys::create(page).await,
        "keys/replace" => keys::replace(page).await,
        "keys/bind" => binding::bind(page).await,
        "keys/remove" => keys::remove(page).await,
        "people/invite" => people::invite(page).await,
        "people/remove" => people::remove(page).await,
        "emergency/freeze" => emergency::freeze(page).await,
        "emergency/preview" => preview::show(page).await,
        "emergency/restore" => restore::start(page).await,
        "emergency/undo" => undo::start(page).await,
        _ => Err(PortalProblem::NotFound.into()),
    }
}
