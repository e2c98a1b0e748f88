//! The authors of a tenant's changes, from level 5 on.
//!
//! A restore that knows only times has to undo honest work together with an intruder's. So each version, deletion and earlier value
//! names its author, by the [id](wire::Actor::author_id) in `Tx::author`. This table has the name for each id. It outlives the access
//! key, since operators remove a stolen key before they restore.

use env::{KeyRange, KvRead, Order, StorageError};
use proto::wire;

use crate::db::tables as t;
use crate::db::tx::{Tx, decode, row};
use crate::tenants::TenantLayer;

impl TenantLayer {
    /// Makes this actor the author of the command's further changes.
    pub(crate) fn act_as(&self, tx: &mut Tx<'_>, actor: &wire::Actor) {
        if self.has_authors() {
            tx.author = actor.author_id();
        }
    }

    /// Stores the name of an author who has changed the tenant, unless it is known.
    pub(crate) fn note_author(
        &self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &wire::Actor,
    ) -> Result<(), StorageError> {
        if !self.has_authors() {
            return Ok(());
        }
        let key = t::author_key(tenant, actor.author_id());
        if tx.get(t::AUTHORS, &key)?.is_none() {
            let access_key = self.access_key_rows().get(&actor.access_key);
            let description = access_key.map(|key| key.description.clone()).unwrap_or_default();
            tx.put(
                t::AUTHORS,
                key,
                &wire::Author { actor: Some(actor.clone()), description, first_ms: tx.now.as_millis() },
            );
        }
        Ok(())
    }
}

/// The author with this id. `None` for the id 0 of changes from before level 5.
pub(crate) fn find(kv: &dyn KvRead, tenant: &str, id: u64) -> Result<Option<wire::Author>, StorageError> {
    row(kv, t::AUTHORS, &t::author_key(tenant, id))
}

/// At most `limit` authors of a tenant whose ids are higher than `after`.
pub(crate) fn list(
    kv: &dyn KvRead,
    tenant: &str,
    after: u64,
    limit: usize,
) -> Result<Vec<wire::Author>, StorageError> {
    let range = KeyRange::prefix(&t::tenant_key(tenant, &[])).after(&t::author_key(tenant, after));
    let rows = kv.scan(t::AUTHORS, &range, Order::Ascending, limit)?;
    rows.into_iter().map(|(_, value)| decode(t::AUTHORS, value)).collect()
}

/// The origins of these expiry rules. A rule that the bucket had before keeps its origin, since S3 clients send all rules to change one.
pub(crate) fn rule_origins(
    before: &wire::BucketSettings,
    rules: &[wire::ExpiryRule],
    new: wire::RuleOrigin,
) -> Vec<wire::RuleOrigin> {
    let mut origins = Vec::new();
    for rule in rules {
        origins.push(match before.expiry.iter().position(|known| known == rule) {
            Some(place) => before.expiry_origins.get(place).copied().unwrap_or_default(),
            None => new,
        });
    }
    if origins.iter().all(|origin| origin.author == 0) { Vec::new() } else { origins }
}
