//! The frame around each page.

use maud::{DOCTYPE, Markup, html};

use super::elements::name;
use super::form;
use crate::guide::GUIDE_URL;
use crate::identity::Session;
use crate::language::{Language, tr, zoned};
use crate::visit::Visit;
use crate::web::response::{self, Response};

/// The languages in which a page exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Languages {
    Both,
    /// The frame has this language, too, whichever the user has chosen.
    Only(Language),
}

/// The parts that differ between pages.
pub(crate) struct Layout<'a> {
    pub(crate) title: &'a str,
    pub(crate) languages: Languages,
    pub(crate) session: Option<&'a Session>,
    /// The name and the role of the person.
    pub(crate) person: Markup,
    pub(crate) navigation: Markup,
    pub(crate) content: Markup,
}

impl Layout<'_> {
    pub(crate) fn respond(&self, visit: &Visit<'_>) -> Response {
        let l = self.language(visit);
        let page = html! {
            (DOCTYPE)
            html lang=(l.code()) {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="robots" content="noindex";
                    title { (self.title) " – " (visit.portal.config.name) }
                    link rel="stylesheet" href="/style.css";
                    link rel="icon" href="/icon.svg";
                }
                body {
                    (self.header(visit))
                    div.columns { (self.navigation) main id="content" tabindex="-1" { (self.content) } }
                    (self.footer(visit))
                }
            }
        };
        response::text("text/html", page.into_string())
    }

    fn language(&self, visit: &Visit<'_>) -> Language {
        match self.languages {
            Languages::Both => visit.language,
            Languages::Only(language) => language,
        }
    }

    fn header(&self, visit: &Visit<'_>) -> Markup {
        let l = self.language(visit);
        let other = l.pick(Language::French, Language::English);
        html! {
            header {
                a.skip href="#content" { (l.pick("Skip to the content", "Aller au contenu")) }
                a.brand href="/" {
                    img src="/icon.svg" alt="" width="40" height="40";
                    span { (visit.portal.config.name) " " small { (l.pick("Storage portal", "Portail de stockage")) } }
                }
                (guide_link(visit, GUIDE_URL, &html! { (l.pick("Guide (in French)", "Guide")) }))
                // The answer to a form cannot be loaded again, and may have a secret that is shown only once.
                @if !visit.is_form() && self.languages == Languages::Both {
                    a.language href=(visit.fields.link_with("lang", other.code())) lang=(other.code()) { (other.pick("English", "Français")) }
                }
                @if let Some(session) = self.session {
                    @let button = html! { button.secondary { (l.pick("Sign out", "Se déconnecter")) } };
                    div.account { (self.person) (form::post(session, "/sign-out", &button)) }
                }
            }
        }
    }

    fn footer(&self, visit: &Visit<'_>) -> Markup {
        let l = self.language(visit);
        let portal = visit.portal;
        html! {
            footer {
                (support(visit, l))
                @if let Some(session) = self.session {
                    @let end = zoned(session.grant.expires_ms, &portal.zone).strftime("%H:%M (%Q)").to_string();
                    @if let Some(email) = &session.account.email { p { (l.pick("Account: ", "Compte : ")) (name(email)) } }
                    p {
                        (tr!(l, "Your session ends at {end}. ", "Votre session prend fin à {end}. "))
                        @if portal.provider.is_some() {
                            a href=(sign_in_link(session.grant.has_second_factor)) { (l.pick("Extend the session", "Prolonger la session")) }
                        }
                    }
                }
                @if let Some(url) = &portal.config.accessibility_url {
                    p { a href=(url.as_str()) { (l.pick("Accessibility statement", "Déclaration d’accessibilité")) } }
                }
                @if portal.config.development { p { (l.pick("Development cluster", "Cluster de développement")) } }
            }
        }
    }
}

/// A link into the guide. The answer to a form may have a secret that is shown only once, so there the link opens another tab.
pub(crate) fn guide_link(visit: &Visit<'_>, url: &str, label: &Markup) -> Markup {
    html! {
        a href=(url) hreflang="fr" target=[visit.is_form().then_some("_blank")] {
            (label)
            @if visit.is_form() { span.spoken { (visit.language.pick(" (new tab)", " (nouvel onglet)")) } }
        }
    }
}

/// How to reach the operators, if they have configured that.
pub(crate) fn support(visit: &Visit<'_>, l: Language) -> Markup {
    html! {
        @if let Some(support) = &visit.portal.config.support {
            p { (l.pick("Support: ", "Assistance : ")) strong { (support) } }
        }
    }
}

pub(crate) fn sign_in_link(with_second_factor: bool) -> &'static str {
    if with_second_factor { "/sign-in?second_factor=1" } else { "/sign-in" }
}
