//! The power that storage nodes draw, and its relation to the data that they store.

use proto::wire;

use crate::summary::{counted_nodes, served_disks};

/// The default estimate for the processors and the memory of a node.
pub const PROCESSOR_WATTS: u16 = 60;
/// The default estimate for a disk.
pub const DISK_WATTS: u16 = 8;
/// The default estimate for the other parts of a node.
pub const OTHER_WATTS: u16 = 50;
/// Hours of a mean month.
const MONTH_HOURS: f64 = 365.25 * 24.0 / 12.0;

/// The power of one node, or of several.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Energy {
    /// The present power.
    pub watts: f64,
    /// The origin of the figure. For several nodes, the least exact one.
    pub source: wire::PowerSource,
    /// Bytes on the disks, parity included.
    pub used_bytes: u64,
}

impl Energy {
    /// The nodes that are up and report their power.
    pub fn of_nodes(status: &wire::GetStatusReply) -> impl Iterator<Item = (&wire::Node, Self)> {
        counted_nodes(status).filter_map(|(node, reported)| {
            let power = reported.power.filter(|_| node.health() == wire::Health::Up)?;
            let disks = served_disks(status).filter(|(disk, _)| disk.node == node.id);
            let used = disks.filter_map(|(_, status)| Some(status.report.as_ref()?.used_bytes));
            let watts = f64::from(power.milliwatts) / 1000.0;
            Some((
                node,
                Self { watts, source: power.source(), used_bytes: used.fold(0, u64::saturating_add) },
            ))
        })
    }

    /// All these nodes together.
    pub fn total(status: &wire::GetStatusReply) -> Option<Self> {
        Self::of_nodes(status).map(|(_, energy)| energy).reduce(|sum, next| Self {
            watts: sum.watts + next.watts,
            source: sum.source.min(next.source),
            used_bytes: sum.used_bytes.saturating_add(next.used_bytes),
        })
    }

    /// The energy of a month at the present power, for each 10^12 bytes on the disks. `None` while the disks are empty.
    pub fn watt_hours_per_tb_month(&self) -> Option<f64> {
        (self.used_bytes > 0).then(|| self.watts * MONTH_HOURS / (self.used_bytes as f64 / 1e12))
    }

    /// The name of the source in text, JSON and labels.
    pub fn source_name(&self) -> &'static str {
        match self.source {
            wire::PowerSource::Model => "model",
            wire::PowerSource::Rapl => "rapl+model",
            wire::PowerSource::Meter => "meter",
        }
    }
}
