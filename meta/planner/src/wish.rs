//! The input of the planner, with its defaults.

use monitor::energy::{DISK_WATTS, OTHER_WATTS, PROCESSOR_WATTS};
use placement::FailureDomain;
use proto::limits::{EXTENT_BYTES_MAX, INLINE_BYTES_MAX, OBJECT_BYTES_MAX, PURGE_PERCENT};
use proto::{InvalidInput, MetaId};
use serde::Serialize;

/// The metadata of an object or of a further extent, as `cargo xtask bench meta` measures it.
const ROW_BYTES: f64 = 200.0;
/// The mean size of an object that lies in the metadata.
const INLINE_BYTES: f64 = INLINE_BYTES_MAX as f64 / 2.0;
/// The Raft log, the reserve and the ballast of a metadata server.
const VOLUME_BASE_BYTES: f64 = 5e9;
/// The largest demand that the planner computes.
const DATA_BYTES_MAX: f64 = 1e18;

/// The data that a cluster should store, the hardware that it may use, and the accepted risk.
#[derive(Clone, Debug, Serialize)]
pub struct Wish {
    /// The data.
    pub demand: Demand,
    /// The kind of hardware.
    pub hardware: Hardware,
    /// Prices and carbon factors.
    pub costs: Costs,
    /// The highest accepted probability that any data is lost in a year.
    pub risk_max: f64,
    /// The days for which a vault keeps its recovery points; `None` without a vault.
    pub vault_days: Option<f64>,
    /// The levels at which disks count as full.
    #[serde(skip)]
    pub fullness: meta::Fullness,
}

/// The data of all tenants.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Demand {
    /// Today's bytes, with older versions and without parity.
    pub bytes: u64,
    /// Today's number of objects and older versions.
    pub objects: u64,
    /// The share of the objects that are small enough to lie in the metadata.
    pub inline_percent: f64,
    /// The yearly growth of bytes and objects.
    pub growth_percent: f64,
    /// The years of that growth.
    pub years: u32,
    /// The share of the data that is deleted or replaced each day.
    pub deleted_percent: f64,
    /// The days for which deleted data keeps its space.
    pub grace_days: f64,
}

/// Equal racks with equal disks.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Hardware {
    /// The number of racks. With the failure domain `site`, each rack is a site.
    pub racks: u32,
    /// The failure domain of the profiles.
    pub failure_domain: FailureDomain,
    /// The disks that may fail in addition to a site.
    pub further_disks: u32,
    /// The capacity of a disk.
    pub disk_bytes: u64,
    /// The most disks of a node.
    pub bays: u32,
    /// The transfer rate of a disk.
    pub disk_bytes_per_s: u64,
    /// The time of a seek, and of a flush.
    pub seek_ms: f64,
    /// The network port of a node.
    pub port_gbit_per_s: f64,
    /// The uplink of a rack.
    pub uplink_gbit_per_s: f64,
    /// The share of the disks that fail in a year.
    pub failure_percent: f64,
    /// The number of bits that a disk reads for each unreadable sector.
    pub bits_per_error: f64,
    /// The power of a disk.
    pub disk_watts: f64,
    /// The power of a node without its disks.
    pub node_watts: f64,
}

/// Prices in any currency, and emissions in kg of CO₂ equivalent. They differ too much to have defaults.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Costs {
    /// The price of a disk.
    pub disk_price: Option<f64>,
    /// The price of a node without its disks.
    pub node_price: Option<f64>,
    /// The price of a kWh.
    pub kwh_price: Option<f64>,
    /// The emissions of manufacturing a TB of disks.
    pub carbon_kg_per_tb: Option<f64>,
    /// The emissions of a kWh.
    pub carbon_kg_per_kwh: Option<f64>,
}

impl Wish {
    /// A wish without growth and deletions, for hard disks and the default settings of a cluster.
    pub fn new(bytes: u64, objects: u64, racks: u32, disk_bytes: u64) -> Self {
        let defaults = meta::Options::new(MetaId(1), "");
        Self {
            demand: Demand {
                bytes,
                objects,
                inline_percent: 0.0,
                growth_percent: 0.0,
                years: 5,
                deleted_percent: 0.0,
                grace_days: defaults.first_grace.as_secs_f64() / 86_400.0,
            },
            hardware: Hardware {
                racks,
                failure_domain: FailureDomain::Rack,
                further_disks: 0,
                disk_bytes,
                bays: 12,
                disk_bytes_per_s: 200_000_000,
                seek_ms: 8.0,
                port_gbit_per_s: 10.0,
                uplink_gbit_per_s: 25.0,
                failure_percent: 1.5,
                bits_per_error: 1e15,
                disk_watts: DISK_WATTS.into(),
                node_watts: (PROCESSOR_WATTS + OTHER_WATTS).into(),
            },
            costs: Costs::default(),
            risk_max: 1e-6,
            vault_days: None,
            fullness: meta::Fullness::default(),
        }
    }

    /// The fill level from which tenants are refused or operators are warned.
    pub(crate) fn fill_percent_max(&self) -> u8 {
        PURGE_PERCENT.min(self.fullness.near_full_percent)
    }

    /// The wish for the vault, which keeps deleted data for as long as its points.
    pub(crate) fn of_vault(&self) -> Option<Self> {
        let demand = Demand { grace_days: self.vault_days?, ..self.demand };
        Some(Self { demand, vault_days: None, ..self.clone() })
    }

    /// Refuses figures that are out of range. The messages name the options of `clusterctl plan`.
    pub(crate) fn check(&self) -> Result<(), InvalidInput> {
        let Self { demand, hardware, .. } = self;
        let rules = [
            (demand.objects > 0, "--objects must be at least 1"),
            (demand.inline_percent < 100.0, "--tiny must be less than 100 %"),
            (
                demand.object_bytes() > INLINE_BYTES_MAX as f64,
                "the mean object would have at most 4 KiB, and such objects take no disk: give --data and --object-size a unit, as \
                 in 1.8PB, or give their share with --tiny",
            ),
            (
                demand.object_bytes() <= OBJECT_BYTES_MAX as f64,
                "the mean object would be larger than 5 TiB: raise --objects",
            ),
            (
                demand.stored_bytes() <= DATA_BYTES_MAX,
                "the data would exceed 1000 PB: lower --data, --growth, --years or --deleted",
            ),
            ((1..=200).contains(&hardware.racks), "--racks must be from 1 to 200, and so must --sites"),
            (
                hardware.further_disks == 0 || hardware.failure_domain == FailureDomain::Site,
                "--further-disks needs --sites",
            ),
            (hardware.further_disks <= 16, "--further-disks must be at most 16"),
            ((1..=256).contains(&hardware.bays), "--bays must be from 1 to 256"),
            (
                (64 << 20..=1 << 50).contains(&hardware.disk_bytes),
                "--disk-size must be from 64MiB to 1PiB: give it a unit, as in 20TB",
            ),
            (hardware.disk_bytes_per_s >= 1_000_000, "--disk-rate must be at least 1MB/s"),
            (
                hardware.port_gbit_per_s.min(hardware.uplink_gbit_per_s) >= 0.01,
                "--port and --uplink must be at least 0.01 Gbit/s",
            ),
            (hardware.failure_percent > 0.0, "--failures must be more than 0 %"),
            (
                hardware.bits_per_error >= 1e6,
                "--bits-per-error counts the bits for one error: write for example 1e15",
            ),
            ((crate::Risk::LEAST..=1.0).contains(&self.risk_max), "--risk must be from 1e-11 to 1"),
        ];
        match rules.into_iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(InvalidInput::new(rule)),
            None => self.of_vault().map_or(Ok(()), |vault| vault.check()),
        }
    }
}

impl Demand {
    /// Changes today's bytes, and keeps the mean size of the objects.
    pub fn scale_to(&mut self, bytes: u64) {
        self.objects = (self.objects as f64 * bytes as f64 / self.bytes.max(1) as f64).ceil() as u64;
        self.bytes = bytes;
    }

    /// Gives the objects this mean size, without those that `inline_percent` counts, and keeps today's bytes.
    pub fn set_object_bytes(&mut self, object_bytes: u64) {
        let others = self.bytes as f64 / object_bytes.max(1) as f64;
        self.objects = (others / (1.0 - self.inline_percent / 100.0)).ceil() as u64;
    }

    /// The bytes of the tenants after the growth.
    pub(crate) fn grown_bytes(&self) -> f64 {
        self.bytes as f64 * (1.0 + self.growth_percent / 100.0).powf(self.years.into())
    }

    /// The stored bytes for each byte of the tenants, since deleted data keeps its space for a while.
    pub(crate) fn deletion_factor(&self) -> f64 {
        1.0 + self.deleted_percent / 100.0 * self.grace_days
    }

    /// The bytes after the growth, with the deleted data.
    pub(crate) fn stored_bytes(&self) -> f64 {
        self.grown_bytes() * self.deletion_factor()
    }

    /// The mean size of the objects, without those that `inline_percent` counts.
    pub(crate) fn object_bytes(&self) -> f64 {
        self.bytes as f64 / (self.objects as f64 * (1.0 - self.inline_percent / 100.0))
    }

    /// The size of the metadata service's state.
    pub(crate) fn metadata_bytes(&self) -> f64 {
        let inline_share = self.inline_percent / 100.0;
        let of_other = ROW_BYTES * (self.object_bytes() / EXTENT_BYTES_MAX as f64).ceil();
        let objects = self.objects as f64 * self.stored_bytes() / self.bytes as f64;
        objects * (inline_share * (ROW_BYTES + INLINE_BYTES) + (1.0 - inline_share) * of_other)
    }

    /// The volume of a metadata server: the state, its own snapshot, and one from the leader.
    pub(crate) fn metadata_volume_bytes(&self) -> f64 {
        3.0 * self.metadata_bytes() + VOLUME_BASE_BYTES
    }
}
