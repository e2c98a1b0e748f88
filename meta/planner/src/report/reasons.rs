//! The sentences that explain the recommendation: what to buy first, what the racks cost, and what they cannot repair.

use monitor::page::Language;
use placement::{FailureDomain, Profile};

use super::PartWords;
use super::sentences::purchase;
use crate::comparison::{Candidate, possible};
use crate::site::domains_needed;
use crate::{Comparison, Limit, Proposal};

pub(super) fn all(comparison: &Comparison, language: Language) -> Vec<String> {
    let Some((candidate, proposal)) = comparison.recommended() else { return Vec::new() };
    let reasons = [
        present_disks(comparison, candidate, language),
        first_year(comparison, language),
        rack_reserve(comparison, &candidate.profile, proposal, language),
        unrepaired_rack(comparison, &candidate.profile, proposal, language),
        unrepaired_node(proposal, language),
        slow_restore(comparison, &candidate.profile, proposal, language),
    ];
    reasons.into_iter().flatten().collect()
}

/// The recommendation is for equal racks. On the disks of today, the same profile may be the worse one.
fn present_disks(comparison: &Comparison, recommended: &Candidate, language: Language) -> Option<String> {
    let now = comparison.present.as_ref()?.profiles.first()?;
    let room_now =
        comparison.candidates.iter().find(|candidate| candidate.profile.same_code(now))?.gain?.room_bytes;
    let room_then = recommended.gain.map_or(0, |gain| gain.room_bytes);
    if room_then >= room_now {
        return None;
    }
    let [old, new] = [now.name(), recommended.profile.name()];
    let [room_now, room_then] = [room_now, room_then].map(|bytes| language.size(bytes));
    let many = PartWords::of(&comparison.wish, language).many;
    Some(language.pick(
        format!("Warning: the present disks hold {room_now} under {old}, and only {room_then} under {new}. Do not recode before the {many} are as planned."),
        format!("Attention\u{a0}: les disques actuels tiennent {room_now} avec {old}, et seulement {room_then} avec {new}. Ne recodez pas avant que les {many} soient conformes au plan."),
    ))
}

fn first_year(comparison: &Comparison, language: Language) -> Option<String> {
    let purchase = purchase(comparison.first_year.as_ref()?, language);
    let many = PartWords::of(&comparison.wish, language).many;
    Some(language.pick(
        format!("The first year needs only {purchase}. Add the rest to all {many} alike, as the data grows."),
        format!("La première année ne demande que {purchase}. Ajoutez le reste à parts égales dans les {many}, à mesure que les données croissent."),
    ))
}

/// One rack more than the profile needs can cost more disks, which surprises everybody.
fn rack_reserve(
    comparison: &Comparison,
    profile: &Profile,
    proposal: &Proposal,
    language: Language,
) -> Option<String> {
    if proposal.room.limit != Limit::RackReserve {
        return None;
    }
    let share = 1.0 - proposal.room.bytes as f64 / proposal.room.bytes_without_reserve as f64;
    let disks = language.count((proposal.disks as f64 * share).round() as u64, "disk", "disque");
    let racks = comparison.wish.hardware.racks;
    let PartWords { many, lost, .. } = PartWords::of(&comparison.wish, language);
    let mut text = language.pick(
        format!(
            "The room of about {disks} stays empty, so that the data of {lost} can be rebuilt on the others."
        ),
        format!(
            "La place d’environ {disks} reste vide, pour reconstruire les données d’{lost} sur les autres."
        ),
    );
    let fewest = domains_needed(profile);
    if profile.failure_domain() >= FailureDomain::Rack && racks > fewest {
        text += &language.pick(
            format!(" A cluster with only {fewest} {many} would need fewer disks, but could not rebuild {lost}."),
            format!(" Avec seulement {fewest} {many}, il faudrait moins de disques, mais on ne pourrait pas reconstruire {lost}."),
        );
    }
    Some(text)
}

fn unrepaired_rack(
    comparison: &Comparison,
    profile: &Profile,
    proposal: &Proposal,
    language: Language,
) -> Option<String> {
    // Data that does not survive the loss of a rack has no repair to wait for.
    let disks_left = proposal.risk.disks_after_rack.filter(|_| !proposal.room.rebuilds_rack)?;
    let words = PartWords::of(&comparison.wish, language);
    let PartWords { one, many, lost, .. } = words;
    let parts = words.count(comparison.wish.hardware.racks);
    let needed = domains_needed(profile) + 1;
    let state = match disks_left {
        0 => language.pick("has no redundancy", "restent sans redondance"),
        _ => language.pick("has less redundancy", "restent moins protégées"),
    };
    Some(language.pick(
        format!("On {parts}, {lost} cannot be repaired: the data stays readable, and {state} until the {one} is replaced. That repair takes {needed} {many}."),
        format!("Sur {parts}, on ne peut pas réparer {lost}\u{a0}: les données sont lisibles, mais {state} jusqu’à son remplacement. Cette réparation demande {needed} {many}."),
    ))
}

fn unrepaired_node(proposal: &Proposal, language: Language) -> Option<String> {
    if proposal.node_repair.is_some() || proposal.risk.disks_after_node.is_none() {
        return None;
    }
    let text = language.pick(
        "A dead node cannot be repaired on the other nodes, which lack the room or a legal place: keep a spare node.",
        "Un serveur en panne ne peut pas être réparé sur les autres, faute de place autorisée\u{a0}: prévoyez un serveur de rechange.",
    );
    Some(text.to_owned())
}

/// The recommendation does not count speed, and a wide code cuts even a small object into many shards.
fn slow_restore(
    comparison: &Comparison,
    profile: &Profile,
    proposal: &Proposal,
    language: Language,
) -> Option<String> {
    let safe =
        possible(&comparison.candidates).filter(|(_, other)| other.risk.total() <= comparison.wish.risk_max);
    let (fastest, of_fastest) = safe.max_by_key(|(_, other)| other.restore.bytes_per_s)?;
    if of_fastest.restore.bytes_per_s * 2 < proposal.restore.bytes_per_s * 3 {
        return None;
    }
    let [name, other] = [profile.name(), fastest.profile.name()];
    let [slow, fast] = [proposal, of_fastest].map(|proposal| language.duration(proposal.restore.seconds));
    let size = language.size(comparison.wish.demand.object_bytes() as u64);
    let disks = language.count(of_fastest.disks, "disk", "disque");
    Some(language.pick(
        format!("With objects of {size}, a restore of all data takes {slow} under {name}, and {fast} under {other}, which needs {disks}. Larger objects restore faster."),
        format!("Avec des objets de {size}, une restauration complète prend {slow} avec {name}, et {fast} avec {other}, qui demande {disks}. Des objets plus grands se restaurent plus vite."),
    ))
}
