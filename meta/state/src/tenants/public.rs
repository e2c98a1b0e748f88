//! Public access: the permission of a bucket, its policy, and the ACLs of its objects. [`proto::public`] says what they mean.

use std::collections::BTreeMap;

use env::KvRead;
use proto::limits::KEY_BYTES_MAX;
use proto::prost::Message;
use proto::public::{POLICY_BYTES_MAX, PREFIXES_BYTES_MAX, PREFIXES_MAX};
use proto::wire::command::Action;
use proto::{InvalidInput, ObjectKey, TenantId, wire};

use crate::db::error::{Result, corrupt};
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::tenants::TenantLayer;

/// The options that a bucket keeps for clients to read back, and the length of a name or a value.
const ECHOES_MAX: usize = 16;
const ECHO_BYTES_MAX: usize = 255;

/// Removes the fields that change nothing or are only shown, so that their commands work below level 4.
pub fn strip(action: &mut Action) {
    match action {
        Action::SetBucket(set) => {
            set.echoes.clear();
            set.policy.take_if(|policy| *policy == wire::BucketPolicy::default());
            set.website.take_if(|website| *website == wire::Website::default());
        }
        Action::PortalAct(wire::PortalAct { joins: Some(member), .. }) => member.email.clear(),
        _ => {}
    }
}

/// Checks the sizes of the settings that came with level 4.
pub(crate) fn check(settings: &wire::BucketSettings) -> Result<(), InvalidInput> {
    let wrong = |text: String| Err(InvalidInput::new(text));
    if let Some(policy) = &settings.policy {
        let prefixes = || policy.read_prefixes.iter().chain(&policy.list_prefixes);
        if policy.text.len() > POLICY_BYTES_MAX
            || prefixes().count() > PREFIXES_MAX
            || prefixes().map(|prefix| prefix.len()).sum::<usize>() > PREFIXES_BYTES_MAX
        {
            return wrong(format!(
                "a policy has at most {POLICY_BYTES_MAX} bytes, and {PREFIXES_MAX} prefixes with {PREFIXES_BYTES_MAX} bytes together"
            ));
        }
        if policy.read_keys.iter().map(|key| key.len()).sum::<usize>() > POLICY_BYTES_MAX {
            return wrong(format!("the keys in a policy have at most {POLICY_BYTES_MAX} bytes together"));
        }
        for key in &policy.read_keys {
            ObjectKey::parse(key.clone())?;
        }
    }
    if let Some(wire::Website { index, error }) = &settings.website
        && (index.is_empty() || index.contains('/') || index.len().max(error.len()) > KEY_BYTES_MAX)
    {
        return wrong(format!(
            "an index document needs a name without a slash, and no document's name has more than {KEY_BYTES_MAX} bytes"
        ));
    }
    let is_long = |(name, value): (&String, &String)| name.len().max(value.len()) > ECHO_BYTES_MAX;
    if settings.echoes.len() > ECHOES_MAX || settings.echoes.iter().any(is_long) {
        return wrong(format!("a bucket keeps at most {ECHOES_MAX} options of {ECHO_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// A setting after a request: an absent value keeps it, and an empty one removes it.
pub(super) fn changed<T: Default + PartialEq>(old: Option<T>, new: Option<T>) -> Option<T> {
    new.map_or(old, |new| Some(new).filter(|new| *new != T::default()))
}

pub(super) fn changed_echoes(
    mut echoes: BTreeMap<String, String>,
    changes: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    echoes.extend(changes);
    echoes.retain(|_, value| !value.is_empty());
    echoes
}

impl TenantLayer {
    /// A bucket with the settings that decide on public access. Of the single objects in its policy, it has only the first.
    pub(crate) fn describe_publicity(
        &self,
        kv: &dyn KvRead,
        bucket: &wire::BucketRow,
    ) -> Result<wire::Bucket> {
        let settings = kv.get(t::BUCKET_SETTINGS, &t::number_key(bucket.id))?.unwrap_or_default();
        let wire::BucketPublicity { public_access, is_owner_enforced, mut policy } =
            Message::decode(settings)
                .map_err(|error| corrupt("a row of bucket_settings does not parse").because(error))?;
        if let Some(policy) = &mut policy {
            // The listing of all buckets of a tenant has to fit into one message.
            policy.text.clear();
            policy.read_keys.truncate(1);
        }
        Ok(wire::Bucket { public_access, is_owner_enforced, policy, ..self.describe_bucket(bucket) })
    }

    /// Refuses a new version with the ACL `public-read`, unless its bucket takes one.
    pub(crate) fn check_new_acl(
        &self,
        tx: &Tx<'_>,
        bucket: &wire::BucketRow,
        facts: Option<&wire::S3Facts>,
    ) -> Result<()> {
        if facts.is_some_and(|facts| facts.is_public) {
            self.describe_publicity(&tx.view(), bucket)?.check_public_acl()?;
        }
        Ok(())
    }

    /// The bucket that requests without a signature find by this name alone, with its tenant.
    pub(crate) fn short_name_holder(&self, bucket: &str) -> Option<(&wire::TenantRow, &wire::BucketRow)> {
        self.tenants.values().find_map(|tenant| {
            let id = self.bucket_ids.get(&(TenantId(tenant.id), bucket.to_owned()))?;
            Some((tenant, self.buckets.get(id).filter(|row| row.has_short_name)?))
        })
    }

    /// The buckets that allow public access, with their tenants.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn public_buckets(&self, kv: &dyn KvRead) -> Result<Vec<(String, wire::Bucket)>> {
        let mut found = Vec::new();
        for tenant in self.tenants.values() {
            for bucket in self.buckets_of(TenantId(tenant.id)).filter(|bucket| bucket.allows_public) {
                found.push((tenant.name.clone(), self.describe_publicity(kv, bucket)?));
            }
        }
        Ok(found)
    }
}

/// The bucket of a request without a signature.
///
/// # Errors
///
/// Those of the store.
pub fn get_public_bucket(
    state: &TenantLayer,
    kv: &dyn KvRead,
    get: &wire::GetPublicBucket,
) -> Result<wire::GetPublicBucketReply> {
    let found = if get.tenant.is_empty() {
        state.short_name_holder(&get.bucket)
    } else {
        state.tenant(&get.tenant).ok().zip(state.bucket(&get.tenant, &get.bucket).ok())
    };
    let Some((tenant, bucket)) = found.filter(|(_, bucket)| bucket.allows_public) else {
        return Ok(wire::GetPublicBucketReply::default());
    };
    let mut settings: wire::BucketSettings =
        row(kv, t::BUCKET_SETTINGS, &t::number_key(bucket.id))?.unwrap_or_default();
    settings.tags.clear();
    settings.expiry.clear();
    settings.policy.iter_mut().for_each(|policy| policy.text.clear());
    let bucket = wire::Bucket { rate_limit: tenant.rate_limit, ..state.describe_settings(bucket, settings) };
    Ok(wire::GetPublicBucketReply { tenant: tenant.name.clone(), bucket: Some(bucket) })
}
