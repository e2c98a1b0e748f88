//! The rules for the forwarding rows of a snapshot. Without them, a leader could lead a locked version to any bytes.

use env::KvRead;
use proto::{ExtentId, GroupId, Timestamp, wire};

use crate::checks::snapshot::require;
use crate::db::error::Result;
use crate::db::parse::is_over;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::features::recode::swap::may_follow;
use crate::features::recode::{self, is_weaker};
use crate::map::extents::{bytes_of, extent_id};
use crate::map::forwarding::{key_of, old_of};
use crate::map::swaps;
use crate::sites::SiteLayer;

/// A state with its rows.
pub(crate) type View<'a> = (&'a SiteLayer, &'a dyn KvRead);

/// Checks a forwarding row of the own state: it stays, or goes with its owner. Without the row, the new extents are orphans, and
/// they may be the only ones. That holds before the release, too, since a restored state may keep an old extent whose shards are gone.
///
/// `earliest` is the earliest cluster time between the states.
pub(crate) fn check_kept(
    new: &dyn KvRead,
    key: &[u8],
    own: &wire::ForwardingRow,
    earliest: Timestamp,
) -> Result<()> {
    if may_change_owner(t::extent_of(key)?.1, earliest) {
        return Ok(());
    }
    let step = if own.keeps_old { "swap" } else { "release" };
    require(is_kept(new, key, own)?, format!("it undoes the {step} of a recoded extent"))
}

/// Whether the snapshot keeps those forwarding rows of a version that [`check_kept`] cannot judge. The version is in both states, so
/// its extents have not changed their owner.
pub(crate) fn keeps_swaps_of_version(
    own: &dyn KvRead,
    new: &dyn KvRead,
    extents: &[wire::ExtentRef],
    earliest: Timestamp,
) -> Result<bool> {
    for extent in extents {
        if !may_change_owner(extent_id(extent)?, earliest) {
            continue;
        }
        let key = key_of(extent)?;
        if let Some(known) = row(own, t::RECODED, &key)?
            && !is_kept(new, &key, &known)?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Within the lease, a client can commit the id of a purged and dropped extent again. So the snapshot of an honest leader may have
/// this extent without its forwarding row. The new extents of recodings are not dropped that early.
fn may_change_owner(extent: ExtentId, earliest: Timestamp) -> bool {
    !extent.is_of_recoding() && !is_over(extent.granted(), earliest)
}

fn is_kept(new: &dyn KvRead, key: &[u8], own: &wire::ForwardingRow) -> Result<bool> {
    let Some(found) = row::<wire::ForwardingRow>(new, t::RECODED, key)? else {
        // If the snapshot still has an owner of the extent, the balance of the references shows that.
        return Ok(new.get(t::EXTENTS, key)?.is_none());
    };
    let undoes_release = found.keeps_old && !own.keeps_old;
    Ok(found.new == own.new && found.batch == own.batch && !undoes_release)
}

/// Checks a forwarding row of the snapshot. `earliest` is the earliest cluster time between the states. The caller verifies the
/// signatures of all new evidence.
pub(crate) fn check_found(
    (own, own_rows): View<'_>,
    (new, new_rows): View<'_>,
    (key, found): (&[u8], &wire::ForwardingRow),
    earliest: Timestamp,
) -> Result<()> {
    let kept: Option<wire::ExtentRow> = row(new_rows, t::EXTENTS, key)?;
    let is_followed = new.may_be_forwarded(t::extent_of(key)?.1);
    require(is_followed && found.keeps_old == kept.is_some(), "it contradicts a forwarding row")?;
    // Nodes sign any length that the leader names. The balance compares the owner with the successors only after the release.
    require(
        kept.is_none_or(|kept| kept.length == bytes_of(&found.new)),
        "it forwards an extent to successors of another length",
    )?;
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
