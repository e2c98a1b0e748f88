//! The values that a gateway adds to the act of a verified administrator: sealed secrets and proofs.

use env::Env;
use proto::limits::DAY_MS;
use proto::portal::{self, check_key, check_person};
use proto::wire::portal_reply::Answer;
use proto::wire::portal_request::Call;
use proto::wire::{AccessKey, Grant, PortalAccess, PortalAct, PortalProblem, PortalRefusal, Right};
use proto::{BucketName, ErrorCode, TenantName, wire};

use super::invitations::new_invitation;
use super::{Portal, Result, proofs, unavailable};
use crate::access_keys::{self, Preset};
use crate::buckets::check_new_name;

/// Portals before 0.4.0 let a key with locks delete the versions below this prefix, where Veeam stores its backups.
const PRUNED_PREFIX: &str = "Veeam/";

impl<E: Env> Portal<E> {
    /// Completes the act. Returns the answer for its success, if only this gateway knows it.
    pub(super) async fn prepare(
        &self,
        tenant: &TenantName,
        call: &Call,
        act: &mut PortalAct,
    ) -> Result<Option<Answer>> {
        let rng = self.gateway.env().rng();
        let (AccessKey { description, grants, networks, .. }, days) = match call {
            Call::CreateKey(create) => {
                let description = create.description.clone();
                (AccessKey { description, grants: grants(create)?, ..Default::default() }, create.days)
            }
            Call::ReplaceKey(replace) => (self.verified_key(tenant, &replace.id).await?, replace.days),
            Call::BindKey(bind) => {
                let networks = access_keys::networks(&bind.networks)?;
                if networks.is_empty() {
                    return Err(PortalProblem::Invalid.because("name at least one network"));
                }
                (AccessKey { networks, ..self.verified_key(tenant, &bind.id).await? }, bind.days)
            }
            Call::Invite(invite) => {
                check_person(&invite.name, invite.role())?;
                portal::check_new_name(&invite.name)?;
                let (code, invitation) =
                    new_invitation(rng, tenant, &invite.name, invite.role(), self.now_ms());
                let invited = wire::PortalInvited { code, expires_ms: invitation.expires_ms };
                let keys = self.gateway.keys_for_writing(tenant).await.map_err(unavailable)?;
                act.invitation = Some(proofs::prove_invitation(&keys, rng, invitation).map_err(unavailable)?);
                return Ok(Some(Answer::Invited(invited)));
            }
            Call::CreateBucket(_) => {
                act.profile = self.gateway.settings().profile.to_string();
                return Ok(None);
            }
            Call::SetBucket(set) => {
                act.profile =
                    set.new.map(|_| self.gateway.settings().profile.to_string()).unwrap_or_default();
                act.policy = published(set)?;
                return Ok(None);
            }
            _ => return Ok(None),
        };
        let ((id, secret), created_ms) = (access_keys::random(rng), self.now_ms());
        let expires_ms = created_ms.saturating_add(u64::from(days) * DAY_MS);
        let key = AccessKey {
            id,
            tenant: tenant.to_string(),
            description,
            grants,
            networks,
            created_ms,
            expires_ms,
            ..Default::default()
        };
        check_key(&key, created_ms)?;
        let current_key =
            self.gateway.ring().current_key(self.gateway.cluster()).await.map_err(unavailable)?;
        act.key = Some(current_key.seal_secret(rng, key.clone(), &secret));
        Ok(Some(Answer::NewKey(wire::PortalNewKey { key: Some(key), secret })))
    }

    /// An access key of the tenant. Its secret authenticates its rights, so a metadata server cannot widen the replacement.
    async fn verified_key(&self, tenant: &TenantName, id: &str) -> Result<AccessKey> {
        let key = self.gateway.cluster().access_key(id).await.map_err(|error| match error.code() {
            Some(ErrorCode::NoSuchAccessKey | ErrorCode::Locked) => PortalRefusal::no_such_key(),
            _ => unavailable(error),
        })?;
        if key.id != id || key.tenant != tenant.as_str() {
            return Err(PortalRefusal::no_such_key());
        }
        self.gateway.ring().open_secret(&key).map_err(unavailable)?;
        Ok(key)
    }
}

/// No level of access configures buckets, since that includes their deletion and their default retention.
fn grants(create: &wire::PortalCreateKey) -> Result<Vec<Grant>> {
    let bucket = (!create.bucket.is_empty()).then(|| create.bucket.parse::<BucketName>()).transpose()?;
    let (preset, further): (_, &[Right]) = match create.access() {
        PortalAccess::Unspecified => {
            return Err(PortalProblem::Invalid.because("the key's access is missing"));
        }
        PortalAccess::Read => (Preset::Read, &[]),
        PortalAccess::Write => (Preset::Backup, &[]),
        PortalAccess::DeleteVersions => (Preset::Backup, &[Right::DeleteVersions]),
        PortalAccess::Lock | PortalAccess::LockOnly => (Preset::Backup, &[Right::Lock]),
        PortalAccess::LockAndDeleteVersions => (Preset::Backup, &[Right::Lock, Right::DeleteVersions]),
    };
    let mut grant = preset.grant(bucket.as_ref(), "");
    further.iter().for_each(|right| grant.push_rights(*right));
    if create.access() != PortalAccess::Lock {
        return Ok(vec![grant]);
    }
    // With a prefix, this right only deletes versions that have no lock.
    let pruning =
        Grant { prefix: PRUNED_PREFIX.into(), rights: vec![Right::Configure.into()], ..grant.clone() };
    Ok(vec![grant, pruning])
}

/// The policy of a publication.
fn published(set: &wire::PortalSetBucket) -> Result<Option<wire::BucketPolicy>> {
    let publication = set.publishing.as_ref().and_then(|publishing| publishing.publication.as_ref());
    let Some(wire::PortalPublication { prefix: Some(prefix), lists, .. }) = publication else {
        return Ok(None);
    };
    let policy = crate::policy::of_prefix(&set.name, prefix, *lists);
    policy.map(Some).map_err(|error| PortalProblem::Invalid.because(error.message))
}

/// The cluster accepts names that S3 clients cannot use.
pub(super) fn check_bucket_name(call: &Call) -> Result<()> {
    let name = match call {
        Call::CreateBucket(create) => &create.name,
        Call::SetBucket(set) if set.new.is_some() => &set.name,
        Call::PreviewRestore(restore) | Call::StartRestore(restore) if !restore.into.is_empty() => {
            &restore.into
        }
        _ => return Ok(()),
    };
    check_new_name(name).map_err(|error| PortalProblem::Invalid.because(error.message))
}
