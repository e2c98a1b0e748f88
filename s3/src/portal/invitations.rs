//! New invitations. The cluster stores only a hash of the code, so a copy of the metadata contains no usable invitation.

use aws_lc_rs::digest::{SHA256, digest};
use client::Cluster;
use env::{Env, Rng};
use keys::{KeyError, SealingKeyRing, TenantKeychain};
use proto::TenantName;
use proto::portal::{DEVELOPMENT_ISSUER, INVITATION_MS};
use proto::text::hex;
use proto::wire::manage_portal::Order;
use proto::wire::{PortalAccount, PortalInvitation, PortalRole};

use super::proofs::{prove_invitation, prove_member};

/// Invites a person, for an operator. Returns the code, which cannot be shown again, and the invitation.
///
/// # Errors
///
/// When the ring has no key for the tenant, or the cluster refuses or does not answer.
pub async fn invite<E: Env>(
    env: &E,
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    name: &str,
    role: PortalRole,
) -> Result<(String, PortalInvitation), KeyError> {
    let keys = TenantKeychain::for_writing(cluster, ring.clone(), tenant.as_str()).await?;
    let (code, invitation) = new_invitation(env.rng(), tenant, name, role, cluster.now().as_millis());
    let invitation = prove_invitation(&keys, env.rng(), invitation)?;
    cluster.admin().manage_portal(Some(tenant), Order::Invite(invitation.clone())).await?;
    Ok((code, invitation))
}

/// Adds a member who signs in without a provider, for a development cluster. Returns the member's secret.
///
/// # Errors
///
/// As [`invite`].
pub async fn add_developer<E: Env>(
    env: &E,
    cluster: &Cluster<E>,
    ring: &SealingKeyRing,
    tenant: &TenantName,
    name: &str,
    role: PortalRole,
) -> Result<String, KeyError> {
    let keys = TenantKeychain::for_writing(cluster, ring.clone(), tenant.as_str()).await?;
    let (secret, invitation) = new_invitation(env.rng(), tenant, name, role, 0);
    let member = prove_member(&keys, env.rng(), invitation.accepted_by(Some(developer(&secret))))?;
    cluster.admin().manage_portal(Some(tenant), Order::AddDeveloper(member)).await?;
    Ok(secret)
}

/// The account of the developer who has this secret.
pub(super) fn developer(secret: &str) -> PortalAccount {
    PortalAccount { issuer: DEVELOPMENT_ISSUER.to_owned(), subject: id_of(secret) }
}

/// A random code, and its invitation without a proof.
pub(super) fn new_invitation(
    rng: &impl Rng,
    tenant: &TenantName,
    name: &str,
    role: PortalRole,
    now_ms: u64,
) -> (String, PortalInvitation) {
    let mut random = [0; 20];
    rng.fill(&mut random);
    let code = hex(&random);
    let invitation = PortalInvitation {
        id: id_of(&code),
        tenant: tenant.to_string(),
        name: name.to_owned(),
        role: role.into(),
        expires_ms: now_ms.saturating_add(INVITATION_MS),
        ..Default::default()
    };
    (code, invitation)
}

/// The first 128 bits of the code's SHA-256.
pub(super) fn id_of(code: &str) -> String {
    let mut id = hex(digest(&SHA256, code.trim().as_bytes()).as_ref());
    id.truncate(32);
    id
}
