//! The context of a tenant's page: the person, the tenant's state, and the calls in that person's name.

use std::num::NonZeroU64;

use aws_lc_rs::digest::{SHA256, digest};
use maud::{Markup, html};
use proto::portal::DAYS_MAX;
use proto::prost::Message;
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{
    Ledger, PortalEmpty, PortalMember, PortalOverview, PortalProblem, PortalRefusal, PortalRequest,
    PortalRole, Tenant,
};
use proto::{Level, TenantName};

use super::{alarms, people, synchronising};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::guide::{self, Chapter};
use crate::identity::{Confirmation, Session};
use crate::language::{Language, zoned};
use crate::sign_in::entrance;
use crate::view::elements::{Tone, detail, name, notice};
use crate::view::form::{self, Field};
use crate::view::guide::chapter_link;
use crate::view::layout::{Languages, Layout};
use crate::view::typed;
use crate::visit::Visit;
use crate::web::fields::link;
use crate::web::response::{Response, redirect};

/// An entry of the navigation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Section {
    path: &'static str,
    english: &'static str,
    french: &'static str,
}

const SECTIONS: [Section; 7] = [
    Section { path: "", english: "Overview", french: "Vue d’ensemble" },
    Section { path: "files", english: "Lost files", french: "Fichiers perdus" },
    Section { path: "buckets", english: "Buckets", french: "Compartiments" },
    Section { path: "keys", english: "Access keys", french: "Clés d’accès" },
    Section { path: "people", english: "People", french: "Personnes" },
    Section { path: "history", english: "History", french: "Historique" },
    Section { path: "emergency", english: "Emergency", french: "Urgence" },
];

impl Section {
    pub(super) fn of(path: &str) -> Self {
        SECTIONS
            .into_iter()
            .find(|section| path.split('/').next() == Some(section.path))
            .unwrap_or(SECTIONS[0])
    }

    fn title(self, l: Language) -> &'static str {
        l.pick(self.english, self.french)
    }

    /// The chapter of the guide that explains the pages of this section.
    fn chapter(self) -> Option<Chapter> {
        match self.path {
            "files" => Some(guide::LOST_FILE),
            "buckets" | "keys" => Some(guide::FIRST_KEY),
            "emergency" => Some(guide::ATTACK),
            _ => None,
        }
    }
}

/// A request of a person whom a gateway has just confirmed as a member of the tenant.
pub(super) struct Page<'a> {
    pub(super) visit: &'a Visit<'a>,
    pub(super) language: Language,
    pub(super) session: &'a Session,
    pub(super) member: PortalMember,
    pub(super) tenant: Tenant,
    pub(super) ledger: Ledger,
    /// Without the three fields above.
    pub(super) overview: PortalOverview,
    /// The reason why a form is shown again.
    pub(super) failure: Option<Failure>,
    section: Section,
}

impl<'a> Page<'a> {
    pub(super) async fn open(visit: &'a Visit<'a>, tenant: &str, section: Section) -> Result<Self, Failure> {
        let session = visit.signed_in()?;
        tenant.parse::<TenantName>().map_err(|_| PortalProblem::NotFound)?;
        let answer =
            visit.portal.gateways.call(request(session, tenant, 0, Call::Overview(PortalEmpty {}))).await?;
        let Answer::Overview(mut overview) = answer else { return Err(unexpected()) };
        let (member, tenant) = overview.member.take().zip(overview.tenant.take()).ok_or_else(unexpected)?;
        let ledger = tenant.ledger.clone().and_then(|status| status.ledger).unwrap_or_default();
        Ok(Self {
            visit,
            language: visit.language,
            session,
            member,
            tenant,
            ledger,
            overview,
            failure: None,
            section,
        })
    }

    /// Makes a call that may be repeated.
    pub(super) async fn read(&self, call: Call) -> Result<Answer, Failure> {
        self.visit.portal.gateways.call(request(self.session, &self.tenant.name, 0, call)).await
    }

    /// Makes the call of a form, at most once. A form that is sent again with other entries counts as another one.
    pub(super) async fn change(&self, call: Call) -> Result<Answer, Failure> {
        let form: NonZeroU64 = self.entry("form").parse().map_err(|_| Failure::ForeignForm)?;
        let mut request = request(self.session, &self.tenant.name, form.get(), call);
        let content = PortalRequest { ticket: String::new(), ..request.clone() }.encode_to_vec();
        request.form_id =
            digest(&SHA256, &content).as_ref().iter().fold(0, |id, byte| id << 8 | u64::from(*byte)) | 1;
        let gateways = self.visit.portal.gateways.clone();
        self.session.answers.once(request.form_id, async move { gateways.call(request).await }).await
    }

    /// Whether the cluster and the gateway let members restore files and change settings.
    pub(super) fn has_self_service(&self) -> bool {
        self.has_level(Level::SELF_SERVICE)
    }

    /// The same as [`require_administrator`](Self::require_administrator), for a page that needs such a cluster.
    pub(super) fn require_self_service(&self) -> Result<(), Failure> {
        self.require_administrator()?;
        self.require_level(Level::SELF_SERVICE)
    }

    /// Whether the cluster knows the author of each change.
    pub(super) fn has_authors(&self) -> bool {
        self.has_level(Level::AUTHORS)
    }

    pub(super) fn has_traffic(&self) -> bool {
        self.has_level(Level::TRAFFIC)
    }

    fn has_level(&self, level: Level) -> bool {
        self.overview.level >= level.number()
    }

    pub(super) fn require_level(&self, level: Level) -> Result<(), Failure> {
        if self.has_level(level) {
            return Ok(());
        }
        Err(Failure::Refused(PortalProblem::Forbidden, PortalRefusal::needs_level(level).message))
    }

    /// Refuses to show a page for lost files to a person who may not restore them.
    pub(super) fn require_restorer(&self) -> Result<(), Failure> {
        if self.member.role() != PortalRole::Restorer {
            self.require_administrator()?;
        }
        self.require_level(Level::SELF_SERVICE)
    }

    pub(super) fn restores_files(&self) -> bool {
        self.member.role() == PortalRole::Restorer || self.administers()
    }

    /// A duration in a field of the form. `None` if the field is empty.
    pub(super) fn days(&self, name: &'static str) -> Result<Option<u32>, Failure> {
        let Some(text) = Some(self.entry(name)).filter(|text| !text.is_empty()) else { return Ok(None) };
        typed::days(text).filter(|days| (1..=DAYS_MAX).contains(days)).map(Some).ok_or_else(|| {
            self.mistake(
                name,
                "Enter a duration such as 90 days, 6 months or 1 year.",
                "Saisissez une durée, par exemple 90 jours, 6 mois ou 1 an.",
            )
        })
    }

    /// Refuses to show a form that the gateway would not accept from this person.
    pub(super) fn require_administrator(&self) -> Result<(), PortalProblem> {
        match self.member.role() {
            PortalRole::Administrator if self.session.grant.has_second_factor => Ok(()),
            PortalRole::Administrator => Err(PortalProblem::SecondFactorMissing),
            _ => Err(PortalProblem::Forbidden),
        }
    }

    pub(super) fn administers(&self) -> bool {
        self.require_administrator().is_ok()
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.ledger.frozen.is_some()
    }

    /// The value of a field of the query or the form.
    pub(super) fn entry(&self, name: &str) -> &str {
        self.visit.fields.get(name)
    }

    /// A number in a field that the portal itself has filled in. It is 0 for an absent field.
    pub(super) fn number(&self, name: &str) -> Result<u64, PortalProblem> {
        if self.entry(name).is_empty() {
            return Ok(0);
        }
        self.entry(name).parse().map_err(|_| PortalProblem::NotFound)
    }

    pub(super) fn mistake(&self, name: &'static str, english: &'static str, french: &'static str) -> Failure {
        Failure::Field { name, message: self.language.pick(english, french) }
    }

    pub(super) fn unknown_choice(&self, name: &'static str) -> Failure {
        self.mistake(name, "Choose one of the options.", "Choisissez l’une des options.")
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("/tenants/{}/{path}", self.tenant.name)
    }

    pub(super) fn url_with(&self, path: &str, name: &str, value: &str) -> String {
        link(&self.url(path), [(name, value)])
    }

    pub(super) fn date(&self, time_ms: u64) -> String {
        self.language.date(&zoned(time_ms, &self.visit.portal.zone))
    }

    pub(super) fn time(&self, time_ms: u64) -> String {
        self.language.time(&zoned(time_ms, &self.visit.portal.zone))
    }

    pub(super) fn field(&'a self, name: &'a str, label: &'a str) -> Field<'a> {
        Field::new(name, label, &self.visit.fields, self.failure.as_ref())
    }

    /// Passes a field of this request on to the next one.
    pub(super) fn hidden(&self, name: &str) -> Markup {
        html! { input type="hidden" name=(name) value=(self.entry(name)); }
    }

    /// A page with one form.
    pub(super) fn form(&self, title: &str, path: &str, fields: &Markup, button: &Markup) -> Response {
        let cancel =
            html! { a href=(self.url(self.section.path)) { (self.language.pick("Cancel", "Annuler")) } };
        let content = html! { div.card.narrow { (fields) div.row { (button) (cancel) } } };
        self.respond(title, &form::post(self.session, &self.url(path), &content))
    }

    /// Returns to the section, which shows the confirmation.
    pub(super) fn done(&self, english: &'static str, french: &'static str) -> Response {
        self.done_at(&self.url(self.section.path), english, french)
    }

    pub(super) fn done_at(&self, url: &str, english: &'static str, french: &'static str) -> Response {
        self.session.confirm(Confirmation::Changed(self.language.pick(english, french)));
        redirect(url)
    }

    /// The same for files that are back.
    pub(super) fn restored_at(&self, url: &str, english: &'static str, french: &'static str) -> Response {
        self.session.confirm(Confirmation::Restored(self.language.pick(english, french)));
        redirect(url)
    }

    /// The main page of the section.
    pub(super) fn section(&self, content: &Markup) -> Response {
        self.respond(self.section.title(self.language), content)
    }

    pub(super) fn failed(mut self, failure: &Failure) -> Response {
        self.failure = None;
        let content = html! { div.card.narrow { (entrance::advice(self.visit, failure, &self.url(self.section.path))) } };
        let mut response = self.respond(failure.explain(self.language).0, &content);
        *response.status_mut() = failure.status();
        response
    }

    pub(super) fn respond(&self, title: &str, content: &Markup) -> Response {
        let l = self.language;
        let error = self.failure.as_ref().map_or("", |_| l.pick("Error: ", "Erreur : "));
        let layout = Layout {
            title: &format!("{error}{title} – {}", self.tenant.name),
            languages: Languages::Both,
            session: Some(self.session),
            person: html! { p.person { (name(&self.member.name)) small { (people::role(l, self.member.role())) } } },
            navigation: self.navigation(),
            content: html! {
                div.heading {
                    h1 { (title) }
                    @if let Some(chapter) = self.section.chapter() { (chapter_link(self.visit, chapter)) }
                }
                (self.result())
                (alarms::on_each_page(self))
                (content)
            },
        };
        let mut response = layout.respond(self.visit);
        *response.status_mut() = self.failure.as_ref().map(Failure::status).unwrap_or_default();
        response
    }

    /// The result of the last form.
    fn result(&self) -> Markup {
        html! {
            @if let Some(failure) = &self.failure {
                @let (title, advice) = failure.explain(self.language);
                div role="alert" {
                    (notice(Tone::Bad, title, html! {
                        @if let Failure::Field { name, .. } = failure { a href={ "#" (name) } { (advice) } } @else { (advice) }
                        (detail(self.language, failure))
                    }))
                }
            } @else if let Some(confirmation) = self.session.take_confirmation() {
                @let (Confirmation::Changed(message) | Confirmation::Restored(message)) = confirmation;
                p.notice.good role="status" { strong { (message) } }
                @if let Confirmation::Restored(_) = confirmation { (synchronising::warning(self.language)) }
            }
        }
    }

    fn navigation(&self) -> Markup {
        let l = self.language;
        html! {
            nav aria-label=(l.pick("Main menu", "Menu principal")) {
                p {
                    small { (l.pick("Organisation", "Collectivité")) }
                    strong { (name(&self.tenant.name)) }
                    @if self.session.grant.memberships.len() > 1 { a href="/" { (l.pick("Choose another", "En choisir une autre")) } }
                }
                ul {
                    @for section in SECTIONS {
                        @let current = (section == self.section).then_some("true");
                        li { a.urgent[section.path == "emergency"] href=(self.url(section.path)) aria-current=[current] { (section.title(l)) } }
                    }
                }
            }
        }
    }
}

fn request(session: &Session, tenant: &str, form_id: u64, call: Call) -> PortalRequest {
    PortalRequest {
        ticket: session.grant.ticket.clone(),
        tenant: tenant.to_owned(),
        form_id,
        call: Some(call),
    }
}
