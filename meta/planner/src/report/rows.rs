//! The table of a comparison. A row is left out if no profile has a figure for it.

use monitor::page::Language;

use super::{PartWords, odds};
use crate::comparison::possible;
use crate::{Bottleneck, Comparison, Gain, Limit, Proposal, Restore};

/// A label, and the figure of one profile.
type Cell = (&'static str, Option<String>);

pub(super) fn all(comparison: &Comparison, language: Language) -> Vec<(&'static str, Vec<String>)> {
    let parts = PartWords::of(&comparison.wish, language);
    let columns = Vec::from_iter(possible(&comparison.candidates).map(|(candidate, proposal)| {
        let disk_bytes = comparison.wish.hardware.disk_bytes;
        [
            hardware(proposal, disk_bytes, parts, language),
            safety(proposal, parts, language),
            restore(proposal, parts, language),
            costs(proposal, language),
            gain(candidate.gain, language),
        ]
        .concat()
    }));
    let labels = columns.first().into_iter().flatten().map(|(label, _)| *label).enumerate();
    let shown = labels.filter(|(row, _)| columns.iter().any(|cells| cells[*row].1.is_some()));
    shown
        .map(|(row, label)| {
            (label, columns.iter().map(|cells| cells[row].1.as_deref().unwrap_or("–").to_owned()).collect())
        })
        .collect()
}

fn hardware(proposal: &Proposal, disk_bytes: u64, parts: PartWords, language: Language) -> Vec<Cell> {
    let number = |number| language.number(number);
    let limit = match proposal.room.limit {
        Limit::Fullness => language.pick("fill level", "remplissage"),
        Limit::RackReserve => parts.reserve,
    };
    let percent = 100.0 * proposal.used_bytes as f64 / proposal.disks as f64 / disk_bytes as f64;
    vec![
        (language.pick("disks", "disques"), Some(number(proposal.disks))),
        (language.pick("storage nodes", "serveurs de stockage"), Some(number(proposal.nodes))),
        (language.pick("disks of the vault", "disques du second site"), proposal.vault_disks.map(number)),
        (language.pick("nodes of the vault", "serveurs du second site"), proposal.vault_nodes.map(number)),
        (language.pick("disks filled to", "disques remplis à"), Some(format!("{percent:.0}\u{a0}%"))),
        (language.pick("room for data", "place pour les données"), Some(language.size(proposal.room.bytes))),
        (language.pick("room limited by", "place limitée par"), Some(limit.to_owned())),
        (
            language.pick("index on a node's SSD", "index sur le SSD d’un serveur"),
            Some(language.size(proposal.index_bytes)),
        ),
    ]
}

fn safety(proposal: &Proposal, parts: PartWords, language: Language) -> Vec<Cell> {
    let Proposal { risk, disk_repair, node_repair, .. } = proposal;
    let lost = language.pick("data lost", "données perdues");
    let after = |left: Option<u32>| match left {
        None => lost.to_owned(),
        Some(0) => language.pick("nothing more", "plus rien").to_owned(),
        Some(disks) => language.count(disks.into(), "disk", "disque"),
    };
    let of_node = match node_repair {
        _ if risk.disks_after_node.is_none() => lost.to_owned(),
        None => language.pick("needs a new node", "attend un serveur").to_owned(),
        Some(repair) => language.duration(repair.seconds),
    };
    let bare = risk
        .disks_after_rack
        .map_or(lost.to_owned(), |_| format!("{:.0}\u{a0}%", risk.bare_percent_after_rack.ceil()));
    let bottleneck = resource(node_repair.unwrap_or(*disk_repair).bottleneck, parts, language);
    let cells = [
        (
            language.pick("tolerates", "tolère la perte de"),
            language.count(proposal.disks_tolerated, "disk", "disque"),
        ),
        (
            language.pick("after the loss of a node", "après la perte d’un serveur"),
            after(risk.disks_after_node),
        ),
        (parts.after_loss, after(risk.disks_after_rack)),
        (language.pick("then without redundancy", "alors sans redondance"), bare),
        (language.pick("repair of a disk", "réparation d’un disque"), language.duration(disk_repair.seconds)),
        (language.pick("repair of a node", "réparation d’un serveur"), of_node),
        (language.pick("repair limited by", "réparation limitée par"), bottleneck.to_owned()),
        (language.pick("yearly risk of any loss", "risque annuel d’une perte"), odds(language, risk.total())),
        (
            language.pick("from dead disks alone", "par les seules pannes de disques"),
            odds(language, risk.of_disks),
        ),
    ];
    cells.into_iter().map(|(label, text)| (label, Some(text))).collect()
}

fn resource(bottleneck: Bottleneck, parts: PartWords, language: Language) -> &'static str {
    match bottleneck {
        Bottleneck::Disks => language.pick("disks", "disques"),
        Bottleneck::Ports => language.pick("ports", "ports réseau"),
        Bottleneck::Uplinks => parts.links,
    }
}

fn restore(proposal: &Proposal, parts: PartWords, language: Language) -> Vec<Cell> {
    let Restore { seconds, bytes_per_s, bottleneck } = proposal.restore;
    let cells = [
        (
            language.pick("rate of a restore", "débit d’une restauration"),
            format!("{}/s", language.size(bytes_per_s)),
        ),
        (language.pick("restore of all data", "restauration complète"), language.duration(seconds)),
        (
            language.pick("restore limited by", "restauration limitée par"),
            resource(bottleneck, parts, language).to_owned(),
        ),
    ];
    cells.into_iter().map(|(label, text)| (label, Some(text))).collect()
}

fn costs(proposal: &Proposal, language: Language) -> Vec<Cell> {
    let cells = [
        (language.pick("energy, kWh a year", "énergie, kWh par an"), Some(proposal.kwh_per_year)),
        (language.pick("price of disks and nodes", "prix des disques et serveurs"), proposal.purchase_price),
        (language.pick("price of energy a year", "prix de l’énergie par an"), proposal.energy_price_per_year),
        (language.pick("kg CO₂e of the disks", "kg CO₂e des disques"), proposal.disks_carbon_kg),
        (
            language.pick("kg CO₂e of energy a year", "kg CO₂e de l’énergie par an"),
            proposal.energy_carbon_kg_per_year,
        ),
    ];
    cells
        .into_iter()
        .map(|(label, value)| (label, value.map(|value| language.number(value.round() as u64))))
        .collect()
}

fn gain(gain: Option<Gain>, language: Language) -> Vec<Cell> {
    let signed =
        |bytes: i64| format!("{}{}", if bytes < 0 { "-" } else { "" }, language.size(bytes.unsigned_abs()));
    vec![
        (
            language.pick("room on the present disks", "place sur les disques actuels"),
            gain.map(|gain| language.size(gain.room_bytes)),
        ),
        (
            language.pick("space that recode would free", "espace libéré par recode"),
            gain.map(|gain| signed(gain.freed_bytes)),
        ),
    ]
}
