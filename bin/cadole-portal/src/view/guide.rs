//! The pages of the [guide](crate::guide), and the links to its chapters.

use maud::{Markup, html};
use proto::wire::PortalProblem;

use super::layout::{Languages, Layout, guide_link};
use crate::guide::{ATTACK, CHAPTERS, Chapter};
use crate::language::Language;
use crate::visit::Visit;
use crate::web::response::Outcome;

/// Answers a request for a path of the guide.
pub(crate) fn show(visit: &Visit<'_>) -> Outcome {
    let (chapter, document) = visit.portal.guide.find(visit.path()).ok_or(PortalProblem::NotFound)?;
    let layout = Layout {
        title: &document.title,
        languages: Languages::Only(Language::French),
        session: visit.session.as_deref(),
        person: html! {},
        navigation: navigation(*chapter),
        content: html! { article.guide.sheet[*chapter == ATTACK] { (document.body) } },
    };
    Ok(layout.respond(visit))
}

/// The link to a chapter, for a page of the portal that the chapter explains.
pub(crate) fn chapter_link(visit: &Visit<'_>, chapter: Chapter) -> Markup {
    let prefix = visit.language.pick("Guide (in French): ", "Guide\u{a0}: ");
    guide_link(visit, &chapter.url(), &html! { (prefix) span lang="fr" { (chapter.label) } })
}

fn navigation(shown: Chapter) -> Markup {
    html! {
        nav aria-label="Chapitres du guide" {
            p { strong { "Guide" } a href="/" { "Aller au portail" } }
            ul {
                @for chapter in CHAPTERS {
                    @let current = (chapter == shown).then_some("page");
                    li { a.urgent[chapter == ATTACK] href=(chapter.url()) aria-current=[current] { (chapter.label) } }
                }
            }
        }
    }
}
