//! Tenants take turns wherever they queue.
//!
//! A queue in the order of arrival serves each tenant in proportion to the requests that it sends, so the greediest one gets nearly
//! everything. The types here decide by what a [`Party`] holds or has moved instead. Gateways, storage nodes and metadata servers
//! all use them.
//!
//! - [`FairSemaphore`] shares a limited resource among parties.
//! - [`Gates`] give each key a limit of its own, which may follow its speed.
//! - [`Company`] says whether a party is alone, so that limits for the sake of others cost a single tenant nothing.
//! - [`LoadMeter`] counts the requests, bytes and waiting time of each party, for operators.

mod company;
mod gates;
mod load;
mod semaphore;

pub use company::Company;
pub use gates::{Gates, Held, Pass, Width};
pub use load::{LoadMeter, busiest};
pub use semaphore::{FairSemaphore, Permit};

use proto::{Identity, TenantTag};

/// The owner of a turn.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A tenant, with all its certificates and access keys.
    Tenant(TenantTag),
    /// All readers of public buckets together. They need no key, so one of them could otherwise take the shares of many tenants.
    Anonymous,
    /// A holder of a certificate that works for itself, such as an operator or a vault.
    Holder(Identity),
}

impl Party {
    /// The party of a request from `peer`. Only a gateway works for the tenant that the request names. An operator who reads a
    /// tenant's objects must not use up that tenant's turns.
    pub fn of(peer: &Identity, named: Option<TenantTag>) -> Self {
        match (peer, named) {
            (Identity::Tenant(tenant) | Identity::Writer(tenant), _) => Self::Tenant(TenantTag::of(tenant)),
            (Identity::Gateway(_), Some(tag)) => Self::Tenant(tag),
            _ => Self::Holder(peer.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tenant cannot take the turns of another one by naming it.
    #[test]
    fn only_gateways_name_their_party() {
        let [dijon, beaune] = ["dijon", "beaune"].map(TenantTag::of_text);
        let party = |peer: &str, named| Party::of(&peer.parse().unwrap(), named);
        assert_eq!(party("tenant/dijon", Some(beaune)), Party::Tenant(dijon));
        assert_eq!(party("writer/dijon", None), Party::Tenant(dijon));
        assert_eq!(party("gateway/s3-1", Some(beaune)), Party::Tenant(beaune));
        for (peer, named) in [("gateway/s3-1", None), ("operator/alice", Some(beaune))] {
            assert_eq!(party(peer, named), Party::Holder(peer.parse().unwrap()));
        }
    }
}
