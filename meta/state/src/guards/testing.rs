//! Lets tests forge the memory of this layer, as a bug or a hostile leader would.

use std::collections::BTreeMap;

use proto::CommandId;

use super::GuardLayer;
use super::requests::Request;

impl GuardLayer {
    pub(crate) fn forge_requests(&mut self) -> &mut BTreeMap<CommandId, Request> {
        &mut self.requests
    }
}
