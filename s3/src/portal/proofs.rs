//! The proofs of memberships and invitations.
//!
//! A proof is an empty value that is sealed with the tenant's key, and whose context has the fields that give rights. So a rotation
//! of the sealing key leaves it valid, and the erasure of the tenant's key ends it.

use env::Rng;
use keys::{KeyError, TenantKeychain};
use proto::wire::{PortalInvitation, PortalMember};

pub(super) fn prove_member(
    keys: &TenantKeychain,
    rng: &impl Rng,
    member: PortalMember,
) -> Result<PortalMember, KeyError> {
    let proof = keys.seal_value(rng, &member.tenant, &of_member(&member), &[])?;
    Ok(PortalMember { proof, ..member })
}

pub(super) fn check_member(keys: &TenantKeychain, member: &PortalMember) -> Result<(), KeyError> {
    keys.open_value(&member.tenant, &of_member(member), &member.proof).map(drop)
}

pub(super) fn prove_invitation(
    keys: &TenantKeychain,
    rng: &impl Rng,
    invitation: PortalInvitation,
) -> Result<PortalInvitation, KeyError> {
    let end = invitation.expires_ms.to_string();
    let proof = keys.seal_value(rng, &invitation.tenant, &of_invitation(&invitation, &end), &[])?;
    Ok(PortalInvitation { proof, ..invitation })
}

pub(super) fn check_invitation(keys: &TenantKeychain, invitation: &PortalInvitation) -> Result<(), KeyError> {
    let end = invitation.expires_ms.to_string();
    keys.open_value(&invitation.tenant, &of_invitation(invitation, &end), &invitation.proof).map(drop)
}

fn of_member(member: &PortalMember) -> [&[u8]; 7] {
    let (issuer, subject) = member.account.as_ref().map_or(("", ""), |it| (&it.issuer, &it.subject));
    ["portal member", &member.id, &member.tenant, &member.name, member.role().name(), issuer, subject]
        .map(str::as_bytes)
}

fn of_invitation<'a>(invitation: &'a PortalInvitation, end: &'a str) -> [&'a [u8]; 6] {
    let PortalInvitation { id, tenant, name, .. } = invitation;
    ["portal invitation", id, tenant, name, invitation.role().name(), end].map(str::as_bytes)
}
