//! Replaces an access key by one that works only from the tenant's networks.

use maud::html;
use proto::Level;
use proto::network::Network;
use proto::wire::PortalBindKey;
use proto::wire::portal_request::Call;

use super::{Page, keys, traffic};
use crate::web::response::Outcome;

pub(super) async fn form(page: &Page<'_>) -> Outcome {
    page.require_level(Level::TRAFFIC)?;
    let l = page.language;
    let key = keys::chosen(page).await?;
    let all = traffic::read(page).await?;
    let own = all.authors.iter().find(|author| author.actor().access_key == page.entry("id"));
    let usual = own.map(|own| own.usual_networks(all.now_ms)).unwrap_or_default();
    let proposed = Vec::from_iter(usual.iter().map(ToString::to_string)).join(", ");
    let hint = l.pick(
        "Separate them with commas, as in 192.0.2.7, 2001:db8::/48. The proposal has the usual addresses of this key. Keep only those that you know to be yours, and that do not change.",
        "Séparez-les par des virgules, par exemple 192.0.2.7, 2001:db8::/48. La proposition reprend les adresses habituelles de cette clé. Ne gardez que celles qui sont bien les vôtres, et qui sont fixes.",
    );
    let networks = page
        .field("networks", l.pick("Addresses and networks (required)", "Adresses et réseaux (obligatoire)"));
    let fields = html! {
        (key)
        p { (l.pick(
            "You get a new key with the same rights, which works only from these addresses. A thief elsewhere is refused, and raises the alarm. So is anyone elsewhere who opens a link that your program has signed with this key.",
            "Vous obtenez une nouvelle clé avec les mêmes droits, qui ne fonctionne que depuis ces adresses. Un voleur situé ailleurs est refusé et déclenche l’alerte. Il en va de même pour toute personne qui ouvre ailleurs un lien signé avec cette clé par votre logiciel.",
        )) }
        @if let Some(own) = own { (traffic::addresses(page, own, all.now_ms)) }
        (networks.hint(hint).input("text", &proposed))
        (keys::replacement_advice(l))
        (keys::days_field(page))
    };
    let button = html! { button { (l.pick("Create the bound key", "Créer la clé limitée")) } };
    Ok(page.form(
        l.pick("Bind an access key to networks", "Limiter une clé d’accès à des réseaux"),
        "keys/bind",
        &fields,
        &button,
    ))
}

pub(super) async fn bind(page: &Page<'_>) -> Outcome {
    let networks = match Network::of_key([page.entry("networks")]) {
        Ok(networks) if !networks.is_empty() => networks.iter().map(ToString::to_string).collect(),
        _ => {
            return Err(page.mistake(
                "networks",
                "Enter 1 to 32 IP addresses such as 192.0.2.7, or networks with their first address, such as 192.0.2.0/28.",
                "Saisissez de 1 à 32 adresses IP, comme 192.0.2.7, ou réseaux avec leur première adresse, comme 192.0.2.0/28.",
            ));
        }
    };
    let bind = PortalBindKey { id: page.entry("id").to_owned(), days: keys::days(page)?, networks };
    keys::show_secret(page, page.change(Call::BindKey(bind)).await?, &keys::replacement_advice(page.language))
}
