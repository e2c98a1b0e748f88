//! The answer of one server to a node that is about to drop shards.

use env::KvRead;
use proto::limits::WORK_PAGE_MAX;
use proto::{ExtentId, GroupId, wire};

use crate::state::MetaState;
use crate::state::db::tables as t;
use crate::state::db::tx::row;
use crate::state::error::{Result, corrupt, invalid};
use crate::state::parse::is_over;

/// The stripes of each extent that are needed. The state may be old: an extent that it releases is released in every later
/// state, since deleted extents never return and no grant becomes valid again.
///
/// # Errors
///
/// `InvalidRequest`; `Unavailable` before protection has begun; those of the store.
pub fn confirm_drops(
    state: &MetaState,
    kv: &dyn KvRead,
    confirm: &wire::ConfirmDrops,
) -> Result<wire::ConfirmDropsReply> {
    state.protected()?;
    if confirm.extents.len() > WORK_PAGE_MAX {
        return Err(invalid(format!("at most {WORK_PAGE_MAX} extents are confirmed at once")));
    }
    let profile = |group| state.map.profiles().get(&state.map.groups().get(&group)?.profile);
    let needed = |name: &wire::ExtentName| -> Result<u32> {
        let (group, extent) = (GroupId(name.group), ExtentId::from_wire(&name.extent)?);
        let key = t::extent_key(group, extent);
        let Some(wire::ExtentRow { length, .. }) = row(kv, t::EXTENTS, &key)? else {
            let is_gone =
                is_over(extent.granted(), state.orphan_time()) || kv.get(t::GARBAGE, &key)?.is_some();
            return Ok(if is_gone { 0 } else { u32::MAX });
        };
        let profile = profile(group).ok_or_else(|| corrupt(format!("group {group} is unknown")))?;
        let stripe_bytes = profile.k() as u64 * u64::from(profile.shard_bytes());
        Ok(u32::try_from(length.div_ceil(stripe_bytes)).unwrap_or(u32::MAX))
    };
    let stripes_needed = confirm.extents.iter().map(needed).collect::<Result<_, _>>()?;
    let code = |profile: &placement::Profile| wire::ErasureCode {
        k: profile.k() as u64,
        m: profile.m() as u64,
        local_groups: profile.local_groups().to_wire(),
    };
    let codes = confirm
        .extents
        .iter()
        .map(|name| profile(GroupId(name.group)).map(code).unwrap_or_default())
        .collect();
    Ok(wire::ConfirmDropsReply { stripes_needed, codes, voters: state.protection.voters.clone() })
}
