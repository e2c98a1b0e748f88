//! Operators make a drill with the sealing keys of the first day. Whatever the source rotates later, these keys have to open the
//! drilled tenant keys after a take-over.

use keys::{SealingKeyRing, TenantKeychain};
use proto::wire;

use super::{MAIN, SECOND_SITE, Sites};
use crate::model::{Checked, ensure, message};
use crate::world::cluster::TENANT;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;

/// The key file in the vault's safe, and the tenant keys that it has opened.
pub(super) struct Drill {
    ring: SealingKeyRing,
    keys: Vec<wire::TenantKey>,
}

impl Sites {
    /// Returns `None` if the key is never rotated, or the tenant can have no key yet.
    pub(super) async fn drill(&self) -> Checked<Option<Drill>> {
        let ring = lock(&self.clusters[MAIN].sealing).clone();
        if !self.clusters[MAIN].plan.has(FaultClass::Rotation) || ring.keys().iter().all(|key| key.is_legacy)
        {
            return Ok(None);
        }
        TenantKeychain::for_writing(&self.operators[MAIN], ring.clone(), TENANT).await?;
        self.rounds(SECOND_SITE).await?;
        let sealing_keys = Vec::from_iter(ring.keys().iter().map(|key| key.id.0));
        self.operators[SECOND_SITE]
            .ask(message!(NoteVaultDrill { sealing_keys, as_of_ms: self.now_ms() }))
            .await?;
        Ok(Some(Drill { ring, keys: self.tenant_keys(MAIN).await? }))
    }

    /// Each drilled tenant key still has a wrap by a key in the safe.
    pub(super) async fn check_drill(&self) -> Checked {
        let Some(Drill { ring, keys }) = &self.drill else { return Ok(()) };
        let served = self.tenant_keys(SECOND_SITE).await?;
        for drilled in keys {
            let mut wraps = served.iter().filter(|key| key.id == drilled.id).flat_map(|key| &key.wraps);
            let opens = wraps.any(|wrap| ring.has(proto::keys::sealed_by(wrap)));
            ensure!(opens, "the keys of the last drill no longer open the tenant key {:x}", drilled.id);
            self.world.probe("the keys of a drill outlasted a rotation");
        }
        Ok(())
    }

    async fn tenant_keys(&self, site: usize) -> Checked<Vec<wire::TenantKey>> {
        Ok(self.operators[site].tenant_keys(&TENANT.parse()?).await?.keys.unwrap_or_default().keys)
    }
}
