//! The traffic of tenants: its bounds, its sums, and the advice after an alarm for a theft.
//!
//! `health`, `clusterctl` and the portal all ask here, so they name the same times and the same commands.

use std::net::IpAddr;

use crate::Timestamp;
use crate::limits::{DAY_MS, LOOK_BACK_MS};
use crate::network::Network;
use crate::wire::{
    Actor, Author, AuthorTraffic, ClientAddress, Theft, Traffic, TrafficPeriod, UncountedTime,
};

/// The most entries of one report.
pub const ENTRIES_MAX: usize = 256;
/// A gateway sends at most this many bytes to one access key before the cluster has counted them.
pub const UNCOUNTED_BYTES_MAX: u64 = 256 << 20;
/// The hours and the days that are kept for each author.
pub const AUTHOR_HOURS: u64 = 24;
/// See [`AUTHOR_HOURS`].
pub const AUTHOR_DAYS: u64 = 35;
/// The days that are kept for each tenant.
pub const TENANT_DAYS: u64 = 400;
/// The share of a bucket that may be read in 24 hours if its program checks it. That allows a check and the trial of a restore.
pub const CHECKED_PERCENT: u32 = 250;

/// The tenant in which gateways store the records of reads.
pub const RECORDS_TENANT: &str = "cadole-records";
/// Its bucket for them.
pub const RECORDS_BUCKET: &str = "reads";
/// The version of [`ReadRecords`](crate::wire::ReadRecords).
pub const RECORDS_FORMAT: u32 = 1;

impl Actor {
    /// The stored identity of those who read a public bucket without a signature. It is a part of the format.
    pub const ANONYMOUS: &str = "anonymous readers";

    /// The holder of an access key.
    pub fn of_key(id: &str) -> Self {
        Self { access_key: id.to_owned(), ..Self::default() }
    }

    /// Whether this is an access key or a certificate, which can be stolen.
    pub fn is_credential(&self) -> bool {
        !self.access_key.is_empty() || !self.serial.is_empty()
    }

    /// The command that lists the objects which this actor has read. Only gateways keep records, so a certificate has none.
    pub fn list_command(&self, tenant: &str, since_ms: u64) -> Option<String> {
        if self.access_key.is_empty() {
            return None;
        }
        let since = Timestamp::from_millis(since_ms);
        Some(format!("clusterctl tenant taken {tenant} --by {} --since {since}", self.word()))
    }
}

impl Traffic {
    /// Adds `other`, saturating.
    pub fn add(&mut self, other: Self) {
        self.reads = self.reads.saturating_add(other.reads);
        self.read_bytes = self.read_bytes.saturating_add(other.read_bytes);
        self.writes = self.writes.saturating_add(other.writes);
        self.written_bytes = self.written_bytes.saturating_add(other.written_bytes);
        self.refusals = self.refusals.saturating_add(other.refusals);
        self.is_unrecorded |= other.is_unrecorded;
    }

    /// The sum of the periods from the one with this number on.
    pub fn since(periods: &[TrafficPeriod], first: u64) -> Self {
        let mut sum = Self::default();
        for period in periods.iter().filter(|period| period.number >= first) {
            sum.add(period.traffic.unwrap_or_default());
        }
        sum
    }

    /// The sum of today and the days before it, `count` in all.
    pub fn of_last_days(days: &[TrafficPeriod], count: u64, now_ms: u64) -> Self {
        Self::since(days, (now_ms / DAY_MS + 1).saturating_sub(count))
    }
}

impl UncountedTime {
    /// Sorts the times, drops the empty ones, and joins those that overlap or touch.
    pub fn join(times: &mut Vec<Self>) {
        times.retain(|time| time.from_ms < time.until_ms);
        times.sort_by_key(|time| time.from_ms);
        times.dedup_by(|later, earlier| {
            let is_adjacent = later.from_ms <= earlier.until_ms;
            if is_adjacent {
                earlier.until_ms = earlier.until_ms.max(later.until_ms);
            }
            is_adjacent
        });
    }
}

/// How far an address from which a credential was used can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressState {
    /// The address seems to be that of the credential's own programs.
    Usual,
    /// The address [is new](ClientAddress::is_new), and may be that of a thief.
    New,
    /// The address lies outside the networks of the access key.
    Refused,
}

impl ClientAddress {
    /// The state at cluster time `now_ms`.
    pub fn state(&self, now_ms: u64) -> AddressState {
        if self.is_refused {
            AddressState::Refused
        } else if self.is_new(now_ms) {
            AddressState::New
        } else {
            AddressState::Usual
        }
    }

    /// Whether the author has used the address for less than a week, and nobody has accepted it.
    pub fn is_new(&self, now_ms: u64) -> bool {
        !self.is_accepted && now_ms.saturating_sub(self.first_ms) < LOOK_BACK_MS
    }

    /// The network that it stands for. `None` if the address was not known.
    pub fn network(&self) -> Option<Network> {
        self.address.parse::<IpAddr>().ok().map(Network::around)
    }
}

impl AuthorTraffic {
    /// The actor, which an honest cluster always gives.
    pub fn actor(&self) -> Actor {
        self.author.as_ref().map(Author::actor).unwrap_or_default()
    }

    /// The networks to which the key could be bound. A new address is left out, since it may be that of a thief.
    pub fn usual_networks(&self, now_ms: u64) -> Vec<Network> {
        let usual = self.addresses.iter().filter(|address| address.state(now_ms) == AddressState::Usual);
        let mut networks = Vec::from_iter(usual.filter_map(ClientAddress::network));
        networks.sort();
        networks
    }
}

impl Theft {
    /// The suspect, with the description of its access key.
    pub fn author(&self) -> Author {
        Author { actor: self.actor.clone(), description: self.description.clone(), first_ms: 0 }
    }

    /// Whether unusual reads have raised the alarm, and not only refused requests.
    pub fn has_reads(&self) -> bool {
        self.read.is_some()
    }

    /// See [`Actor::list_command`].
    pub fn list_command(&self, tenant: &str) -> Option<String> {
        let actor = self.actor.as_ref()?;
        // The beginning is a guess, and a list that is too long does less harm than one that is too short.
        actor.list_command(tenant, self.began_ms.saturating_sub(DAY_MS))
    }

    /// The command that ends the alarm.
    pub fn close_command(&self, tenant: &str) -> String {
        format!("clusterctl tenant incident {tenant} --close --by {}", self.author().actor().word())
    }
}
