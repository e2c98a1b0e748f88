//! The rules for the forwarding rows of a snapshot. Without them, a leader could lead a locked version to any bytes.

use env::KvRead;
use proto::{GroupId, Timestamp, wire};

use crate::checks::snapshot::require;
use crate::db::error::Result;
use crate::db::parse::is_over;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::features::recode::swap::may_follow;
use crate::features::recode::{self, is_weaker};
use crate::map::extents::extent_id;
use crate::map::forwarding::old_of;
use crate::map::swaps;
use crate::sites::SiteLayer;

/// A state with its rows.
pub(crate) type View<'a> = (&'a SiteLayer, &'a dyn KvRead);

/// Checks a forwarding row of the own state. The old extent may be gone from the disks once it is released, so the row then stays
/// as it is, or goes with the owner.
pub(crate) fn check_kept(new: &dyn KvRead, key: &[u8], own: &wire::ForwardingRow) -> Result<()> {
    if own.keeps_old {
        return Ok(());
    }
    let is_kept = row::<wire::ForwardingRow>(new, t::RECODED, key)?.is_none_or(|found| found == *own);
    require(is_kept && new.get(t::EXTENTS, key)?.is_none(), "it undoes the release of a recoded extent")
}

/// Checks a forwarding row of the snapshot. `earliest` is the earliest cluster time between the states. The caller verifies the
/// signatures of all new evidence.
pub(crate) fn check_found(
    (own, own_rows): View<'_>,
    (new, new_rows): View<'_>,
    (key, found): (&[u8], &wire::ForwardingRow),
    earliest: Timestamp,
) -> Result<()> {
    let has_old = new_rows.get(t::EXTENTS, key)?.is_some();
    let is_followed = new.may_be_forwarded(t::extent_of(key)?.1);
    require(is_followed && found.keeps_old == has_old, "it contradicts a forwarding row")?;
    if row::<wire::ForwardingRow>(own_rows, t::RECODED, key)?.is_some_and(|known| known.new == found.new) {
        return Ok(());
    }
    let evidence = row(new_rows, t::SWAPS, &swaps::evidence_key(found.batch))?.unwrap_or_default();
    let batch = recode::signed_swaps(own, &evidence, earliest)?;
    let old = old_of(key, found)?;
    let is_signed = batch.swaps.iter().any(|swap| swap.old.as_ref() == Some(&old) && swap.new == found.new);
    require(is_signed, "it forwards an extent without the signatures of two storage nodes")?;
    // A group may have gone with its profile.
    let profile = |group| {
        [new, own]
            .into_iter()
            .find_map(|state| state.map().profiles().get(&state.map().groups().get(&GroupId(group))?.profile))
    };
    for group in found.new.iter().chain([&old]).map(|extent| extent.group) {
        let signed = batch.group(group).and_then(|signed| Some((signed.code?, signed.shard_bytes)));
        let is_same =
            profile(group).is_none_or(|profile| signed == Some((profile.into(), profile.shard_bytes())));
        require(is_same, "it gives a recoded extent another code than the nodes have signed")?;
    }
    for successor in &found.new {
        // This server may have confirmed the drop of an extent whose lease is over.
        let id = extent_id(successor)?;
        let is_valid =
            may_follow(extent_id(&old)?, id) && !is_over(id.granted(), own.orphan_time().min(earliest));
        require(is_valid, "it forwards an extent to one that may have been dropped")?;
        // The old profile may have got a larger failure domain after the swap, so the own state counts.
        let before = own
            .map()
            .groups()
            .get(&GroupId(old.group))
            .and_then(|group| own.map().profiles().get(&group.profile));
        let after = new.map().groups().get(&GroupId(successor.group)).and_then(|group| profile(group.id.0));
        let weakens = after.zip(before).is_some_and(|(after, before)| is_weaker(after, before));
        require(
            new.signed_recodes().any(|order| order.may_weaken || !weakens),
            "it recodes an extent without the signatures of operators",
        )?;
    }
    Ok(())
}
