//! Sums of the load of tenants, and of their charges for metadata.

use crate::wire;

impl wire::Load {
    /// Adds another load to this one.
    pub fn add(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.waited_us = self.waited_us.saturating_add(other.waited_us);
    }
}

impl wire::BusyTenant {
    /// The load at each kind of daemon, with the name of that kind.
    pub fn places(&self) -> [(&'static str, wire::Load); 3] {
        [("gateways", self.gateways), ("nodes", self.nodes), ("metadata", self.metadata)]
            .map(|(place, load)| (place, load.unwrap_or_default()))
    }
}

impl wire::Charges {
    /// The bytes of all charged rows.
    pub fn bytes(&self) -> u64 {
        self.passing_bytes() + self.upload_bytes + self.extent_bytes
    }

    /// The bytes that follow from the number of a tenant's requests. They go when their time is over, and no deletion frees them.
    pub fn passing_bytes(&self) -> u64 {
        self.reply_bytes + self.audit_bytes + self.feed_bytes
    }
}
