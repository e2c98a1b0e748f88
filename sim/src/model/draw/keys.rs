//! The commands about keys. Their sealed values are random, so they are drawn only for a copy of the metadata.

use bytes::Bytes;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::request::Call;
use proto::wire::{self, KeyOrigin, TenantKey};

use super::{Draw, Target, operators};

/// Few ids, so that commands meet the same keys, and stay below the limits on their number.
fn key_id(draw: &Draw<'_>) -> u64 {
    draw.draws.below(20)
}

fn sealed_with(draw: &Draw<'_>, id: u64) -> Bytes {
    [&[2][..], &id.to_be_bytes(), &draw.draws.u128().to_be_bytes()].concat().into()
}

/// A value that is usually sealed with the current key.
pub(super) fn sealed(draw: &Draw<'_>) -> Bytes {
    let current = draw.state.sealing.current;
    let is_odd = !draw.is_live() && (current == 0 || draw.chance(10));
    sealed_with(draw, if is_odd { key_id(draw) } else { current })
}

/// The encryption of an object of a tenant that has or had keys.
pub(super) fn encryption(draw: &Draw<'_>, tenant: &str) -> Option<wire::Encryption> {
    let row = draw.state.tenant_keys.get(tenant).filter(|_| draw.chance(30))?;
    let key = draw.any(row.keys.iter().chain(&row.erased)).filter(|_| draw.chance(90));
    Some(message!(Encryption {
        sealed_key: sealed_with(draw, key.map_or_else(|| key_id(draw), |key| key.id))
    }))
}

pub(super) fn command(draw: &Draw<'_>, target: Target) -> Call {
    if draw.is_live() {
        return operators::approve(draw, target);
    }
    let (Target { tenant, command_id, .. }, sealing) = (target, &draw.state.sealing);
    let row = draw.state.keys_of(&tenant);
    if draw.state.must_encrypt(&tenant) || draw.chance(3) {
        let is_required = !draw.state.must_encrypt(&tenant);
        let tenant = if sealing.requires_encryption || draw.chance(20) { String::new() } else { tenant };
        return call!(RequireEncryption { tenant, command_id, is_required });
    }
    match draw.draws.below(12) {
        0..3 => {
            let origin = draw.one_of(&[
                KeyOrigin::FirstUse,
                KeyOrigin::FirstUse,
                KeyOrigin::Import,
                KeyOrigin::Renewal,
            ]);
            call!(AddTenantKey { tenant, origin, key: TenantKey::new(key_id(draw), sealed(draw)) })
        }
        3..5 => {
            let expected = if draw.chance(85) { sealing.current } else { key_id(draw) };
            call!(SetSealingKey { command_id, id: key_id(draw), expected })
        }
        5..7 => {
            let resealed = |owner: &str, old: &Bytes| {
                message!(Resealed {
                    owner,
                    old: if draw.chance(85) { old.clone() } else { sealed(draw) },
                    new: sealed(draw)
                })
            };
            let tenant_keys = Vec::from_iter(row.keys.iter().map(|key| resealed(&tenant, &key.wraps[0])));
            let secrets = Vec::from_iter(
                draw.any(draw.state.keys.values()).map(|key| resealed(&key.id, &key.sealed_secret)),
            );
            call!(Rewrap { command_id, tenant_keys, secrets })
        }
        _ => call!(SignChange {
            request: message!(ChangeRequest { id: command_id, change: change(draw, row) }).encode_to_vec()
        }),
    }
}

fn change(draw: &Draw<'_>, wire::TenantKeys { tenant, keys, erased, .. }: wire::TenantKeys) -> Change {
    if draw.chance(35) {
        Change::RetireSealingKeys(draw.state.retirement())
    } else if draw.chance(if erased.is_empty() { 5 } else { 70 }) {
        let keys = erased.iter().filter(|_| draw.chance(80)).map(|key| TenantKey::new(key.id, sealed(draw)));
        Change::UndoErasure(wire::UndoErasure { tenant, keys: keys.collect() })
    } else {
        let is_of_former = keys.iter().any(|key| key.is_former) && draw.chance(50);
        let named = keys.iter().filter(|key| key.is_former || !is_of_former);
        Change::EraseTenant(wire::EraseTenant { tenant, keys: named.map(|key| key.id).collect() })
    }
}
