//! The sentences around the table of a comparison.

use monitor::page::Language;
use placement::FailureDomain;
use proto::limits::SMALL_BYTES_MAX_DEFAULT;

use super::{PartWords, decimal, odds};
use crate::comparison::METADATA_BYTES_MAX;
use crate::{Comparison, Proposal, Wish};

pub(super) fn demand(comparison: &Comparison, language: Language) -> Vec<String> {
    let Wish { demand, hardware, .. } = &comparison.wish;
    let bytes = language.size(demand.bytes);
    let objects = language.count(demand.objects, "object", "objet");
    let disk = language.size(hardware.disk_bytes);
    let parts = PartWords::of(&comparison.wish, language).count(hardware.racks);
    let within = if hardware.failure_domain == FailureDomain::Site { "at" } else { "in" };
    let mut lines = vec![language.pick(
        format!("The plan is for {bytes} in {objects}, on disks of {disk} {within} {parts}."),
        format!("Le plan porte sur {bytes} en {objects}, sur des disques de {disk} dans {parts}."),
    )];
    if demand.growth_percent > 0.0 {
        let percent = decimal(language, demand.growth_percent);
        let years = language.count(demand.years.into(), "year", "an");
        let grown = language.size(demand.grown_bytes() as u64);
        lines.push(language.pick(
            format!("The data grows by {percent} % a year, to {grown} in {years}."),
            format!("Les données croissent de {percent} % par an, jusqu’à {grown} dans {years}."),
        ));
    }
    if let Some(present) = &comparison.present {
        let used = language.size(present.used_bytes);
        let disks = language.count(present.disks, "disk", "disque");
        let leader = present.leader;
        lines.push(language.pick(
            format!("The present cluster uses {used} on {disks}, as metadata server {leader} sees it."),
            format!("Le cluster actuel occupe {used} sur {disks}, selon le serveur de métadonnées {leader}."),
        ));
    }
    lines
}

pub(super) fn verdict(comparison: &Comparison, language: Language) -> String {
    match &comparison.verdict {
        Ok(name) => {
            let purchase = comparison
                .recommended()
                .map(|(_, proposal)| purchase(proposal, language))
                .unwrap_or_default();
            language.pick(
                format!("Recommended: {name}, with {purchase}."),
                format!("Recommandé\u{a0}: {name}, avec {purchase}."),
            )
        }
        Err(obstacles) => {
            let changes =
                Vec::from_iter(obstacles.iter().map(|obstacle| obstacle.change(&comparison.wish, language)))
                    .join(language.pick(" and ", " et "));
            language.pick(
                format!("This is not possible as asked. It is possible with {changes}."),
                format!("Ce n’est pas possible ainsi. C’est possible avec {changes}."),
            )
        }
    }
}

/// The disks and nodes of a proposal, with their price if it is known.
pub(super) fn purchase(proposal: &Proposal, language: Language) -> String {
    let of_site = |disks, nodes| {
        [language.count(disks, "disk", "disque"), language.count(nodes, "node", "serveur")]
            .join(language.pick(" in ", " dans "))
    };
    let mut text = of_site(proposal.disks, proposal.nodes);
    if let Some((disks, nodes)) = proposal.vault_disks.zip(proposal.vault_nodes) {
        text += language.pick(", and a vault of ", ", et un second site de ");
        text += &of_site(disks, nodes);
    }
    if let Some(price) = proposal.purchase_price {
        text += language.pick(", at a price of ", ", au prix de ");
        text += &language.number(price.round() as u64);
    }
    text
}

/// The plan counts only disks, but a site is survived only with a majority of the metadata servers.
fn about_sites(comparison: &Comparison, language: Language) -> Vec<String> {
    let hardware = &comparison.wish.hardware;
    let mut lines = vec![language.pick(
        "The cluster survives the loss of a site only if the metadata servers stand at three sites.",
        "Le cluster ne survit à la perte d’un site que si les serveurs de métadonnées occupent trois sites.",
    ).to_owned()];
    if hardware.racks == 2 {
        let third = language.pick(
            "So put the third metadata server at a further site, which needs no disks for shards.",
            "Placez donc le troisième serveur de métadonnées sur un autre site, sans disques de données.",
        );
        lines.push(third.to_owned());
    }
    if hardware.further_disks > 0 {
        let options = format!("--failure-domain site --further-disks {}", hardware.further_disks);
        lines.push(
            language.pick(
                format!("Create the profile with {options}."),
                format!("Créez le profil avec {options}."),
            ),
        );
    }
    lines
}

pub(super) fn notes(comparison: &Comparison, language: Language) -> Vec<String> {
    let demand = &comparison.wish.demand;
    let risk = odds(language, comparison.wish.risk_max);
    let state = language.size(demand.metadata_bytes() as u64);
    let volume = language.size(demand.metadata_volume_bytes() as u64);
    let after_loss = PartWords::of(&comparison.wish, language).after_loss;
    let mut lines = vec![
        language.pick(
            format!("The planner takes the fewest disks with a yearly risk of at most {risk}, and prefers some redundancy {after_loss}."),
            format!("Le plan retient le moins de disques pour un risque annuel d’au plus {risk}, et préfère garder une redondance {after_loss}."),
        ),
        language.pick(
            format!("Each of the 3 metadata servers needs an SSD volume of {volume}, for {state} of metadata."),
            format!("Chacun des 3 serveurs de métadonnées demande un volume SSD de {volume}, pour {state} de métadonnées."),
        ),
    ];
    if (0.5..=1.0).contains(&(demand.metadata_bytes() / METADATA_BYTES_MAX)) {
        let limit = language.size(METADATA_BYTES_MAX as u64);
        lines.push(language.pick(
            format!("Warning: that is over half of the {limit} that one cluster can hold."),
            format!("Attention\u{a0}: c’est plus de la moitié des {limit} qu’un cluster peut tenir."),
        ));
    }
    let hardware = &comparison.wish.hardware;
    if hardware.failure_domain == FailureDomain::Site {
        lines.extend(about_sites(comparison, language));
    }
    if demand.object_bytes() <= SMALL_BYTES_MAX_DEFAULT.into() && hardware.further_disks > 0 {
        let replicated = language.pick(
            "Objects this small are replicated, with two or more copies at each site.",
            "Des objets aussi petits sont répliqués, avec deux copies ou plus sur chaque site.",
        );
        lines.push(replicated.to_owned());
    } else if demand.object_bytes() <= SMALL_BYTES_MAX_DEFAULT.into() {
        let replicated = language.pick(
            "Objects this small are replicated, with one further copy for each parity shard of the profile.",
            "Des objets aussi petits sont répliqués, avec une copie de plus par part de redondance du profil.",
        );
        lines.push(replicated.to_owned());
    }
    if hardware.racks < 3 && hardware.failure_domain == FailureDomain::Rack {
        let inner = language.pick(
            "With so few racks, also try --failure-domain node, which does not protect against the loss of a rack.",
            "Avec si peu de baies, essayez aussi --failure-domain node, qui ne protège pas contre la perte d’une baie.",
        );
        lines.push(inner.to_owned());
    }
    for candidate in &comparison.candidates {
        if let Err(obstacle) = &candidate.proposal {
            lines.push(format!(
                "{} {} {}.",
                candidate.profile.name(),
                language.pick("needs", "demande"),
                obstacle.change(&comparison.wish, language)
            ));
        }
    }
    lines
}

pub(super) fn assumptions(wish: &Wish, language: Language) -> Vec<String> {
    let mut lines = of_data(wish, language);
    lines.extend(of_hardware(wish, language));
    let costs = wish.costs;
    let inputs = [
        (costs.disk_price, language.pick("Price of a disk", "Prix d’un disque")),
        (costs.node_price, language.pick("Price of a node", "Prix d’un serveur")),
        (costs.kwh_price, language.pick("Price of a kWh", "Prix d’un kWh")),
        (
            costs.carbon_kg_per_tb,
            language
                .pick("Emissions of a TB of disks, in kg CO₂e", "Émissions d’un To de disques, en kg CO₂e"),
        ),
        (
            costs.carbon_kg_per_kwh,
            language.pick("Emissions of a kWh, in kg CO₂e", "Émissions d’un kWh, en kg CO₂e"),
        ),
    ];
    let colon = language.pick(":", "\u{a0}:");
    lines.extend(
        inputs
            .into_iter()
            .filter_map(|(value, label)| Some(format!("{label}{colon} {}.", decimal(language, value?)))),
    );
    lines
}

fn of_data(wish: &Wish, language: Language) -> Vec<String> {
    let demand = &wish.demand;
    let mean = language.size(demand.object_bytes() as u64);
    let tiny = decimal(language, demand.inline_percent);
    let deleted = decimal(language, demand.deleted_percent);
    let grace = decimal(language, demand.grace_days);
    let near = wish.fullness.near_full_percent;
    let full = wish.fill_percent_max();
    let PartWords { many, lost, .. } = PartWords::of(wish, language);
    let mut lines = vec![
        language.pick(
            format!("{tiny} % of the objects have at most 4 KiB, and all others have {mean}."),
            format!("{tiny} % des objets ont au plus 4 Kio, et tous les autres ont {mean}."),
        ),
        language.pick(
            format!("{deleted} % of the data is deleted or replaced each day, and keeps its space for {grace} days."),
            format!("{deleted} % des données sont supprimées ou remplacées chaque jour, et gardent leur place {grace} jours."),
        ),
        language.pick(
            format!("Disks stay below {full} %. Where the other {many} can take the data of a lost one, they stay below {near} % then."),
            format!("Les disques restent sous {full} %. Si les autres {many} peuvent reprendre {lost}, leurs disques restent alors sous {near} %."),
        ),
    ];
    lines.extend(wish.vault_days.map(|days| decimal(language, days)).map(|days| {
        language.pick(
            format!("A vault with the same kind of hardware keeps its points for {days} days. Energy and prices include it, and risks do not."),
            format!("Un second site du même matériel garde ses copies {days} jours. L’énergie et les prix en tiennent compte, pas les risques."),
        )
    }));
    lines
}

fn of_hardware(wish: &Wish, language: Language) -> [String; 5] {
    let hardware = &wish.hardware;
    let PartWords { many, any, .. } = PartWords::of(wish, language);
    let bays = language.count(hardware.bays.into(), "disk", "disque");
    let domain = match hardware.failure_domain {
        FailureDomain::Disk => language.pick("the disk", "le disque"),
        FailureDomain::Node => language.pick("the node", "le serveur"),
        FailureDomain::Rack => language.pick("the rack", "la baie"),
        FailureDomain::Site => language.pick("the site", "le site"),
    };
    let rate = language.size(hardware.disk_bytes_per_s);
    let seek = decimal(language, hardware.seek_ms);
    let port = decimal(language, hardware.port_gbit_per_s);
    let uplink = decimal(language, hardware.uplink_gbit_per_s);
    let failures = decimal(language, hardware.failure_percent);
    let between_errors = language.scaled(hardware.bits_per_error / 8.0, language.pick("B", "o"));
    let disk_watts = decimal(language, hardware.disk_watts);
    let node_watts = decimal(language, hardware.node_watts);
    language.pick(
        [
            format!("All {many} are equal, a node has up to {bays}, and the failure domain is {domain}."),
            format!("A disk transfers {rate}/s and seeks in {seek} ms. A node has {port} Gbit/s, and {any} {uplink} Gbit/s."),
            format!("{failures} % of the disks fail in a year, independently. One sector is unreadable in {between_errors}."),
            "The risks leave out bad batches of disks, dead nodes, fire, attacks, mistakes and the loss of the metadata.".to_owned(),
            format!("A disk draws {disk_watts} W, and the rest of a node {node_watts} W. Metadata servers, switches and cooling are not counted."),
        ],
        [
            format!("Les {many} sont identiques, un serveur a jusqu’à {bays}, et le domaine de panne est {domain}."),
            format!("Un disque transfère {rate}/s, avec un temps d’accès de {seek} ms. Un serveur a {port} Gbit/s, et {any} {uplink} Gbit/s."),
            format!("{failures} % des disques tombent en panne chaque année, indépendamment. Un secteur est illisible sur {between_errors}."),
            "Les risques ignorent les séries défectueuses, les pannes de serveurs, l’incendie, les attaques, les erreurs et la perte des métadonnées.".to_owned(),
            format!("Un disque consomme {disk_watts} W, et le reste d’un serveur {node_watts} W. Les serveurs de métadonnées, le réseau et la climatisation ne sont pas comptés."),
        ],
    )
}
