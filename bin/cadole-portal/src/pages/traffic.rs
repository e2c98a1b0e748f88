//! The bytes that a tenant and each of its keys have read and written, and the alarm for a theft.

use std::cmp::Reverse;

use maud::{Markup, html};
use proto::Level;
use proto::limits::DAY_MS;
use proto::traffic::{AUTHOR_DAYS, AddressState};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{AuthorTraffic, GetTraffic, GetTrafficReply, Theft, Traffic, TrafficPeriod};

use super::{Page, authors};
use crate::failure::Failure;
use crate::gateways::unexpected;
use crate::language::{Language, tr};
use crate::view::chart;
use crate::view::elements::{Tone, badge, name, table};
use crate::web::response::Outcome;

/// The authors that get a chart.
const AUTHORS_MAX: usize = 50;
/// A lying server must not keep the page asking.
const PAGES_MAX: usize = 16;

pub(super) async fn read(page: &Page<'_>) -> Result<GetTrafficReply, Failure> {
    let mut all = ask(page, GetTraffic::default()).await?;
    for _ in 1..PAGES_MAX {
        if all.next == 0 {
            break;
        }
        let further = ask(page, GetTraffic { after: all.next, ..Default::default() }).await?;
        all.authors.extend(further.authors);
        all.next = further.next;
    }
    Ok(all)
}

async fn ask(page: &Page<'_>, get: GetTraffic) -> Result<GetTrafficReply, Failure> {
    match page.read(Call::Traffic(get)).await? {
        Answer::Traffic(traffic) => Ok(traffic),
        _ => Err(unexpected()),
    }
}

pub(super) async fn show(page: &Page<'_>) -> Outcome {
    page.require_level(Level::TRAFFIC)?;
    let l = page.language;
    let GetTrafficReply { days, mut authors, now_ms, .. } = read(page).await?;
    let is_suspect =
        |author: &AuthorTraffic| page.ledger.thefts.iter().any(|theft| theft.actor == Some(author.actor()));
    authors.sort_by_key(|author| Reverse((is_suspect(author), Traffic::since(&author.days, 0).read_bytes)));
    let content = html! {
        div.row { p { (l.pick(
            "The charts show what your programs have downloaded and uploaded. Small transfers appear after a minute.",
            "Les graphiques montrent ce que vos logiciels ont téléchargé et envoyé. Les petits transferts apparaissent au bout d’une minute.",
        )) } }
        @if days.is_empty() {
            p.card.empty { (l.pick("No traffic was counted yet.", "Aucun trafic n’a encore été compté.")) }
        } @else {
            section.card { h2 { (l.pick("The whole organisation", "Toute la collectivité")) } (over_time(page, &days, now_ms)) }
        }
        @for author in authors.iter().take(AUTHORS_MAX) {
            section.card {
                h2 {
                    @if author.actor().is_credential() { (authors::title(l, &author.author.clone().unwrap_or_default())) }
                    @else { (l.pick("Visitors of public files", "Visiteurs des fichiers publics")) }
                    @if is_suspect(author) { " " (badge(Tone::Bad, l.pick("Alarm", "Alerte"))) }
                }
                @if !author.actor().access_key.is_empty() { p { code { (name(&author.actor().access_key)) } } }
                (over_time(page, &author.days, now_ms))
                (addresses(page, author, now_ms))
            }
        }
        @if let Some(omitted @ 1..) = authors.len().checked_sub(AUTHORS_MAX) {
            @let omitted = l.number(omitted as u64);
            p { (tr!(l, "Smaller charts that are left out: {omitted}.", "Graphiques de moindre importance non affichés : {omitted}.")) }
        }
        a href=(page.url("keys")) { (l.pick("Back to the access keys", "Retour aux clés d’accès")) }
    };
    Ok(page.respond(l.pick("Traffic over time", "Évolution du trafic"), &content))
}

/// The chart of the last five weeks, and all days as a table.
fn over_time(page: &Page<'_>, days: &[TrafficPeriod], now_ms: u64) -> Markup {
    let l = page.language;
    let sum = Traffic::of_last_days(days, AUTHOR_DAYS, now_ms);
    let read = l.bytes(sum.read_bytes);
    let written = l.bytes(sum.written_bytes);
    let summary = tr!(
        l,
        "In 35 days: {read} downloaded, {written} uploaded.",
        "En 35 jours : {read} téléchargés, {written} envoyés."
    );
    let columns = l.pick(["Day (UTC)", "Downloaded", "Uploaded"], ["Jour (UTC)", "Téléchargé", "Envoyé"]);
    let rows = days.iter().rev().map(|day| {
        let traffic = day.traffic.unwrap_or_default();
        [l.date(&chart::midnight(day.number)), l.bytes(traffic.read_bytes), l.bytes(traffic.written_bytes)]
            .map(|text| html! { (text) })
    });
    html! {
        (chart::traffic(l, days, now_ms / DAY_MS, &summary))
        p { (summary) }
        details {
            summary { (l.pick("Show as a table", "Afficher sous forme de tableau")) }
            (table(l.pick("Traffic by day", "Trafic par jour"), columns, rows))
        }
    }
}

/// The addresses from which an author was used, the latest first.
pub(super) fn addresses(page: &Page<'_>, author: &AuthorTraffic, now_ms: u64) -> Markup {
    let l = page.language;
    let known = Vec::from_iter(author.addresses.iter().rev().filter(|address| !address.address.is_empty()));
    let columns = l.pick(
        ["Address", "First use", "Last use"],
        ["Adresse", "Première utilisation", "Dernière utilisation"],
    );
    let rows = known.iter().map(|address| {
        let title = html! {
            (name(&address.address)) " "
            @match address.state(now_ms) {
                AddressState::Refused => { (badge(Tone::Bad, l.pick("Refused", "Refusée"))) }
                AddressState::New => { (badge(Tone::Warning, l.pick("New", "Nouvelle"))) }
                AddressState::Usual => {}
            }
        };
        [title, html! { (page.time(address.first_ms)) }, html! { (page.time(address.last_ms)) }]
    });
    html! { @if !known.is_empty() { (table(l.pick("Addresses", "Adresses"), columns, rows)) } }
}

/// The alarm for unusual reads and refused addresses, with each suspect.
pub(super) fn alarm(page: &Page<'_>) -> Option<Markup> {
    let l = page.language;
    let thefts = &page.ledger.thefts;
    if thefts.is_empty() {
        return None;
    }
    Some(html! {
        div.notice.(Tone::Bad) {
            (warning(l, thefts, &html! { @for theft in thefts { li { (suspect(page, theft)) } } }))
            div.row {
                a href=(page.url("keys")) { (l.pick("See the access keys", "Voir les clés d’accès")) }
                a href=(page.url("keys/traffic")) { (l.pick("See the traffic over time", "Voir l’évolution du trafic")) }
            }
        }
    })
}

/// The text around the list of suspects. A town removes a key itself, but only operators revoke a certificate.
fn warning(l: Language, thefts: &[Theft], suspects: &Markup) -> Markup {
    let is_key = |theft: &Theft| !theft.author().actor().access_key.is_empty();
    let has_key = thefts.iter().any(is_key);
    let has_certificate = !thefts.iter().all(is_key);
    html! {
        strong {
            @if has_key { (l.pick("An access key may be stolen", "Une clé d’accès a peut-être été volée")) }
            @else { (l.pick("A certificate may be stolen", "Un certificat a peut-être été volé")) }
        }
        ul { (suspects) }
        @if has_key {
            p { (l.pick(
                "If you did not expect this, remove the key at once: a freeze does not stop downloads. Then ask support for the list of the files that were read.",
                "Si ce n’était pas prévu, supprimez la clé sans attendre : un gel n’arrête pas les téléchargements. Demandez ensuite à l’assistance la liste des fichiers lus.",
            )) }
        }
        @if has_certificate {
            p { (l.pick(
                "If you did not expect this, ask support at once to revoke the certificate: a freeze does not stop downloads.",
                "Si ce n’était pas prévu, demandez sans attendre à l’assistance de révoquer le certificat : un gel n’arrête pas les téléchargements.",
            )) }
        }
        p { (l.pick(
            "A theft of personal data has to be reported within 72 hours. If all is well, ask support to close the alarm.",
            "Un vol de données personnelles doit être notifié sous 72 heures. Si tout est normal, demandez à l’assistance de clore l’alerte.",
        )) }
    }
}

fn suspect(page: &Page<'_>, theft: &Theft) -> Markup {
    let l = page.language;
    let since = page.time(theft.began_ms);
    html! {
        (authors::plain(l, &theft.author()))
        div {
            @if let Some(read) = theft.read {
                @let size = l.bytes(read.bytes);
                (tr!(l, "{size} downloaded", "{size} téléchargés"))
                @if !theft.buckets.is_empty() { (l.pick(" from ", " depuis ")) strong { (name(&theft.buckets.join(", "))) } }
                (tr!(l, ", probably since {since}. ", ", probablement depuis le {since}. "))
            }
            @if theft.refusals > 0 {
                @let refusals = l.number(theft.refusals);
                (tr!(l, "Requests refused outside its networks: {refusals}. ", "Requêtes refusées hors de ses réseaux : {refusals}. "))
            }
            @if !theft.addresses.is_empty() { (l.pick("Addresses: ", "Adresses : ")) (name(&theft.addresses.join(", "))) "." }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::Actor;

    use super::*;

    /// A town is never told to remove a key that it does not have, and a second suspect hides no advice.
    #[test]
    fn the_advice_fits_the_credential() {
        let of = |actor| Theft { actor: Some(actor), ..Default::default() };
        let key = of(Actor::of_key("K"));
        let certificate =
            of(Actor { identity: "tenant/dijon".into(), serial: "0a".into(), ..Default::default() });
        let advises = |thefts: &[Theft]| {
            let text = warning(Language::English, thefts, &html! {}).into_string();
            ["remove the key", "revoke the certificate"].map(|advice| text.contains(advice))
        };
        assert_eq!(advises(std::slice::from_ref(&key)), [true, false]);
        assert_eq!(advises(std::slice::from_ref(&certificate)), [false, true]);
        assert_eq!(advises(&[key, certificate]), [true, true]);
    }
}
