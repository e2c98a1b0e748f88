//! The answer of one server to a node that is about to drop shards.

use env::KvRead;
use proto::limits::WORK_PAGE_MAX;
use proto::{ExtentId, GroupId, wire};

use crate::db::error::{Result, corrupt, invalid};
use crate::db::parse::is_over;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::guards::GuardLayer;

/// The stripes of each extent that are needed. The state may be old: an extent that it releases is released in every later
/// state, since deleted extents never return and no grant becomes valid again.
///
/// That does not hold across the different logs of a compromised leader. So a node takes the answers about a new extent of a
/// recoding from all voters, which it can tell by the id.
///
/// # Errors
///
/// `InvalidRequest`; `Unavailable` before protection has begun; those of the store.
pub fn confirm_drops(
    state: &GuardLayer,
    kv: &dyn KvRead,
    confirm: &wire::ConfirmDrops,
) -> Result<wire::ConfirmDropsReply> {
    state.protected()?;
    if confirm.extents.len() > WORK_PAGE_MAX {
        return Err(invalid(format!("at most {WORK_PAGE_MAX} extents are confirmed at once")));
    }
    let mut reply =
        wire::ConfirmDropsReply { voters: state.protection().voters.clone(), ..Default::default() };
    for (place, name) in (0..).zip(&confirm.extents) {
        let (group, extent) = (GroupId(name.group), ExtentId::from_wire(&name.extent)?);
        let profile =
            state.map().groups().get(&group).and_then(|group| state.map().profiles().get(&group.profile));
        let key = t::extent_key(group, extent);
        let needed = if state.may_become_successor(extent) {
            u32::MAX
        } else if let Some(wire::ExtentRow { length, .. }) = row(kv, t::EXTENTS, &key)? {
            let profile = profile.ok_or_else(|| corrupt(format!("group {group} is unknown")))?;
            u32::try_from(length.div_ceil(profile.stripe_bytes())).unwrap_or(u32::MAX)
        } else if let Some(forwarding) = kv.get(t::RECODED, &key)? {
            reply.successors.insert(place, forwarding);
            u32::MAX
        } else if kv.get(t::GARBAGE, &key)?.is_some() {
            0
        } else if extent.is_of_recoding() {
            // A leader may have shown its swap only to another voter. With an empty row, the node asks all voters.
            reply.successors.insert(place, bytes::Bytes::new());
            u32::MAX
        } else if is_over(extent.granted(), state.orphan_time()) {
            0
        } else {
            u32::MAX
        };
        reply.stripes_needed.push(needed);
        reply.codes.push(profile.map(Into::into).unwrap_or_default());
    }
    Ok(reply)
}
