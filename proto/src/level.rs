//! Levels: which commands, record fields and messages a cluster may use.
//!
//! Each version of the software knows all levels up to its own. The replicated state holds the level that the cluster
//! has reached. An operator raises it once every daemon knows the next one; until then a downgrade to the previous
//! version is possible. The level is also the protocol version in greetings and the format of a metadata server's
//! stores.
//!
//! | level | software | brings |
//! | --- | --- | --- |
//! | 1 | 0.1.0 | everything before levels existed |
//! | 2 | 0.2.0 | levels themselves, removal of buckets and tenants, S3 properties, packs of small shards, protection, growth of profiles |
//! | 3 | 0.3.0 | checks of gateways' decisions in `apply`, rate limits of tenants, bounded audit of tenants' settings, recovery from attacks and wrong clocks, shared entries of the log, vaults, keys of tenants, the portal |
//! | 4 | 0.4.0 | restores that keep object lock and versioning together, bounds on settings, markers and uploads, counted extensions of locks, widely spread groups, confirmed labels, changes of profiles, times of arrival, restores of a prefix, further guards of vaults, tombstones of tenants, maintenance and limits of nodes, histories of disks, quotas for long puts, public access, the right to delete versions, undeletes and settings in the portal, recoding |
//! | 5 | 0.5.0 | repeated completions of uploads that store nothing, policies for single objects, charges of tenants for all their rows, turns of tenants in purges, further checks of the portal and of imports in `apply`, authors of changes, restores by author, alarms by bucket and author, routines of buckets, exact restores from a vault, times of decisions, take-overs by tenant, corrections of recodings and of ended tasks, cleared warnings of disks, traffic and the alarm for reads, networks of access keys |

use std::fmt;

/// The level of a cluster. Levels only rise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(u32);

impl Level {
    /// The level that every version knows.
    pub const FIRST: Self = Self(1);
    /// The first level at which buckets and tenants can be removed.
    pub const REMOVAL: Self = Self(2);
    /// The first level with access keys and with S3 properties of objects.
    pub const S3: Self = Self(2);
    /// The first level at which small shards share records on disks.
    pub const PACKS: Self = Self(2);
    /// The first level with object lock, undelete, audit, and the guards against a compromised server.
    pub const PROTECTION: Self = Self(2);
    /// The first level at which profiles get new groups as disks are added.
    pub const GROWTH: Self = Self(2);
    /// The first level at which `apply` checks the decisions of gateways again.
    pub const RECHECKS: Self = Self(3);
    /// The first level at which several commands share an entry of the log.
    pub const SHARED_ENTRIES: Self = Self(3);
    /// The first level at which tenants have rate limits, and a limit on their records in the audit log.
    pub const TENANT_LIMITS: Self = Self(3);
    /// The first level with ledgers of deletions, freezes and restores, and at which cluster time can go back.
    pub const RECOVERY: Self = Self(3);
    /// The first level at which a cluster can be or have a vault, and import versions.
    pub const VAULT: Self = Self(3);
    /// The first level with keys of tenants, authenticated encryption, and sealing keys that have ids.
    pub const TENANT_KEYS: Self = Self(3);
    /// The first level at which tenants have members, who use the portal.
    pub const PORTAL: Self = Self(3);
    /// The first level at which each bucket with object lock has versioning, and the history has all changes by restores.
    pub const SOUND_RESTORES: Self = Self(4);
    /// The first level with limits on settings, buckets, markers, uploads and the work of a command, and counted extensions of locks.
    pub const BOUNDS: Self = Self(4);
    /// The first level at which new groups spread by capacity, doubtful labels wait for an operator, and profiles change or go.
    pub const TOPOLOGY: Self = Self(4);
    /// The first level at which versions have a time of arrival, restores take a prefix, and the losses of recoveries count alike.
    pub const HISTORIES: Self = Self(4);
    /// The first level at which a vault guards keys, has points with gaps, and learns of removed tenants.
    pub const VAULT_GUARDS: Self = Self(4);
    /// The first level at which a removed tenant leaves a tombstone, and a later tenant of its name gets none of its keys and requests.
    pub const IDENTITIES: Self = Self(4);
    /// The first level at which operators announce the maintenance of nodes.
    pub const MAINTENANCE: Self = Self(4);
    /// The first level at which operators limit the repairs and moves of nodes with a command.
    pub const NODE_LIMITS: Self = Self(4);
    /// The first level at which the state has the device and the history of each disk.
    pub const DISK_HISTORY: Self = Self(4);
    /// The first level at which the parts of a hidden upload may use the quota of the object that they replace.
    pub const LONG_PUTS: Self = Self(4);
    /// The first level at which tenants publish objects, and buckets keep the S3 options that clients read back.
    pub const PUBLISHING: Self = Self(4);
    /// The first level with the right to delete versions, and at which members of the portal undelete and change settings.
    pub const SELF_SERVICE: Self = Self(4);
    /// The first level at which stored data changes its erasure code.
    pub const RECODING: Self = Self(4);
    /// The first level at which the repeated completion of an upload stores nothing.
    pub const FREE_REPEATS: Self = Self(5);
    /// The first level at which a row whose key names no tenant is charged to the tenant that has caused it.
    pub const CHARGES: Self = Self(5);
    /// The first level at which a purge names its tenants, which take turns.
    pub const PURGE_TURNS: Self = Self(5);
    /// The first level at which `apply` holds the portal and imports to rules that otherwise only their programs check.
    pub const RULES_FOR_ALL: Self = Self(5);
    /// The first level at which a bucket policy publishes single objects.
    pub const PUBLIC_OBJECTS: Self = Self(5);
    /// The first level at which each change has an author, and losses are judged by bucket and author.
    pub const AUTHORS: Self = Self(5);
    /// The first level at which versions return from a vault with their ids, and the state knows when each became current.
    pub const EXACT_RECOVERIES: Self = Self(5);
    /// The first level at which operators correct the time of old shards and the limit of a cancelled task, and clear warnings of disks.
    pub const CORRECTIONS: Self = Self(5);
    /// The first level at which clients withdraw unanswered commands, and services put no plain object into a bucket that encrypts.
    pub const SERVICES: Self = Self(5);
    /// The first level at which traffic is counted and judged, and access keys have networks and limits on reads.
    pub const TRAFFIC: Self = Self(5);
    /// The first level at which a profile promises a site and further disks, and a whole site goes into maintenance.
    pub const SITES: Self = Self(5);
    /// The newest level that this software knows.
    pub const NEWEST: Self = Self(5);

    /// The level in a message or row. 0 means the first level, from before levels existed.
    pub const fn from_wire(number: u32) -> Self {
        if number == 0 { Self::FIRST } else { Self(number) }
    }

    /// The number of the level in messages and rows.
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The first release that knows this level. `None` for levels that are unknown to this software.
    pub const fn release(self) -> Option<&'static str> {
        match self.0 {
            1 => Some("0.1.0"),
            2 => Some("0.2.0"),
            3 => Some("0.3.0"),
            4 => Some("0.4.0"),
            5 => Some("0.5.0"),
            _ => None,
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Name and version of this software, as sent in greetings and commands.
pub const SOFTWARE: &str = concat!("cadole ", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
mod tests {
    use super::*;

    /// Each level up to the newest names its release, and this software knows the newest level.
    #[test]
    fn levels_have_releases() {
        for number in 1..=Level::NEWEST.number() {
            assert!(Level::from_wire(number).release().is_some(), "level {number}");
        }
        assert_eq!(Level::from_wire(Level::NEWEST.number() + 1).release(), None);
        assert_eq!(Level::from_wire(0), Level::FIRST);
        assert!(SOFTWARE.ends_with(env!("CARGO_PKG_VERSION")));
    }
}
