//! Lets tests forge the memory of this layer, as a bug or a hostile leader would.

use proto::wire;

use super::GlobalLayer;

impl GlobalLayer {
    pub(crate) fn forge_protection(&mut self) -> &mut wire::ProtectionRow {
        &mut self.protection
    }
}
