//! The load of the busiest tenants as rates. The leader has only sums over a period.

use proto::wire;

/// The load of one tenant at one kind of daemon.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rates {
    /// The kind of daemon: `gateways`, `nodes` or `metadata`.
    pub place: &'static str,
    /// The requests that all these daemons have got.
    pub requests_per_s: f64,
    /// The bytes that they have moved.
    pub bytes_per_s: f64,
    /// The mean time for which a request has waited for its turn. Without requests there is no mean.
    pub wait_seconds: Option<f64>,
}

impl Rates {
    /// The rates of a tenant at gateways, at nodes and at metadata servers.
    pub fn of(tenant: &wire::BusyTenant, period_ms: u64) -> [Self; 3] {
        let period_s = period_ms.max(1) as f64 / 1000.0;
        tenant.places().map(|(place, load)| Self {
            place,
            requests_per_s: load.requests as f64 / period_s,
            bytes_per_s: load.bytes as f64 / period_s,
            wait_seconds: match load.requests {
                0 => None,
                requests => Some(load.waited_us as f64 / requests as f64 / 1e6),
            },
        })
    }
}
