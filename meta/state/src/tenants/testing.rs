//! Lets tests forge the memory of this layer, as a bug or a hostile leader would.

use std::collections::BTreeMap;

use proto::TenantId;

use super::TenantLayer;
use super::quota::Usage;

impl TenantLayer {
    pub(crate) fn forge_usage(&mut self) -> &mut BTreeMap<TenantId, Usage> {
        &mut self.usage
    }
}
