//! The rehearsed cluster: its map and tenants as commands make them, and its objects as functions of their numbers.

use std::ops::Range;

use anyhow::bail;
use bytes::Bytes;
use env::MemoryKv;
use meta::state::db::tables;
use meta::state::{MetaState, Pending};
use proto::wire::{self, command::Action, outcome::Outcome};
use proto::{CommandId, ExtentId, Level, Timestamp};

pub(crate) const DISKS: u32 = 290;
pub(crate) const NODES: u32 = 24;
const RACKS: u32 = 6;
const TENANTS: u32 = 200;
const BUCKETS_OF_TENANT: u32 = 10;
const BUCKETS: u64 = (TENANTS * BUCKETS_OF_TENANT) as u64;
pub(crate) const DISK_BYTES: u64 = 16_000_000_000_000;
const PROFILE: &str = "rs-4-2";
/// The grace of deleted versions is short, so that a measurement sees them purged.
pub(crate) const GRACE_MS: u64 = 5_000;

/// A state without objects, which is only in memory.
pub(crate) struct Founded {
    pub(crate) state: MetaState,
    /// All rows.
    pub(crate) pending: Pending,
    pub(crate) empty: MemoryKv,
    now: Timestamp,
    index: u64,
}

impl Founded {
    /// A cluster with these disks and a profile. The profile is that of the first level, so that earlier versions open it.
    pub(crate) fn new(disks: u32, nodes: u32, now: Timestamp) -> anyhow::Result<Self> {
        let empty = MemoryKv::new(&tables::ALL);
        let mut state = Self { state: MetaState::default(), pending: Pending::new(), empty, now, index: 0 };
        state.apply(Action::FoundCluster(wire::FoundCluster { cluster_id: vec![7; 16].into(), level: 0 }))?;
        for node in 1..=nodes {
            let disk = |number: u32| wire::DiskReport {
                uuid: u128::from(number).to_be_bytes().to_vec().into(),
                name: format!("disk-{number}"),
                capacity_bytes: DISK_BYTES,
                ..Default::default()
            };
            state.apply(Action::RegisterNode(wire::RegisterNode {
                takes_refusals: false,
                node,
                incarnation: 1,
                site: "main".into(),
                rack: format!("rack-{}", node % RACKS),
                address: format!("127.0.0.23:{}", 7200 + node),
                disks: (node..=disks).step_by(nodes as usize).map(disk).collect(),
            }))?;
        }
        state.apply(Action::CreateProfile(wire::CreateProfile {
            name: PROFILE.into(),
            k: 4,
            m: 2,
            shard_bytes: 1 << 20,
            failure_domain: wire::Domain::Rack.into(),
            command_id: state.command_id(),
            ..Default::default()
        }))?;
        state.apply(Action::RaiseLevel(wire::RaiseLevel { level: Level::NEWEST.number() }))?;
        state.apply(Action::BeginProtection(wire::BeginProtection {
            grant_key: vec![7; 32].into(),
            grace_ms: GRACE_MS,
            ..Default::default()
        }))?;
        Ok(state)
    }

    /// Creates the tenants and their buckets.
    pub(crate) fn add_buckets(&mut self) -> anyhow::Result<()> {
        for id in 1..=TENANTS * BUCKETS_OF_TENANT {
            let (tenant, bucket) = names(id);
            if id % BUCKETS_OF_TENANT == 1 {
                self.apply(Action::CreateTenant(wire::CreateTenant {
                    tenant: tenant.clone(),
                    command_id: self.command_id(),
                }))?;
            }
            let (profile, command_id) = (PROFILE.into(), self.command_id());
            self.apply(Action::CreateBucket(wire::CreateBucket {
                tenant,
                bucket,
                profile,
                command_id,
                ..Default::default()
            }))?;
        }
        Ok(())
    }

    pub(crate) fn apply(&mut self, action: Action) -> anyhow::Result<()> {
        self.index += 1;
        let command =
            wire::Command { proposed_ms: self.now.as_millis(), action: Some(action), ..Default::default() };
        match self.state.apply(&self.empty, self.index, command, &mut self.pending)?.outcome {
            Some(Outcome::Failure(failure)) => bail!("a command was refused: {}", failure.message),
            _ => Ok(()),
        }
    }

    fn command_id(&self) -> Bytes {
        CommandId::new(self.now, self.index.into()).to_wire()
    }
}

/// The tenant and the name of a bucket.
pub(crate) fn names(bucket: u32) -> (String, String) {
    (format!("town-{:03}", (bucket - 1) / BUCKETS_OF_TENANT), format!("bucket-{bucket:04}"))
}

/// This many objects. The first bucket has a tenth of them, and the other buckets share the rest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Objects(pub(crate) u64);

impl Objects {
    pub(crate) fn of_first_bucket(self) -> Range<u64> {
        0..self.0 / 10
    }

    /// The objects of all tenants but the first, which may be deleted.
    pub(crate) fn lasting(self) -> Range<u64> {
        let first = self.of_first_bucket().end;
        first + ((self.0 - first) * u64::from(BUCKETS_OF_TENANT)).div_ceil(BUCKETS - 1)..self.0
    }

    pub(crate) fn bucket(self, object: u64) -> u32 {
        let first = self.of_first_bucket().end;
        object.checked_sub(first).map_or(1, |rest| 2 + (rest * (BUCKETS - 1) / (self.0 - first)) as u32)
    }
}

/// A key of 52 bytes. Keys have the order of their numbers.
pub(crate) fn key(object: u64) -> Bytes {
    format!("documents/{:08}/{object:012}-{:016x}.pdf", object / 1000, hash(object)).into()
}

/// From 1 to 35 MB, 18 MB on average.
pub(crate) fn size(object: u64) -> u64 {
    1_000_000 + hash(object) % 34_000_000
}

/// The ids have the order of the objects' numbers.
pub(crate) fn extent(first_grant: Timestamp, object: u64) -> ExtentId {
    ExtentId::new(Timestamp::from_millis(first_grant.as_millis() + object), random(object))
}

/// 128 bits that look random.
pub(crate) fn random(number: u64) -> u128 {
    u128::from(hash(number)) << 64 | u128::from(hash(!number))
}

/// The finalizer of SplitMix64.
pub(crate) fn hash(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}
