//! The power that the machine of a storage node draws: measured where possible, and modelled otherwise.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use os::power::{Measured, PowerSensors};
use proto::wire::{self, PowerSource};

use crate::config::Power;

/// Time between two readings. A counter of RAPL wraps after some minutes.
const READ_EVERY: Duration = Duration::from_secs(10);

/// Reads the sensors of a machine with this many disks, and calls `report` with each result. Never returns.
pub(crate) async fn follow(config: &Power, disks: usize, report: impl Fn(wire::Power)) -> Infallible {
    let (mut sensors, mut last) = (PowerSensors::new(config.sysfs.clone()), Instant::now());
    loop {
        let elapsed = std::mem::replace(&mut last, Instant::now()).elapsed();
        let Ok((returned, measured)) = tokio::task::spawn_blocking(move || {
            let measured = sensors.read(elapsed);
            (sensors, measured)
        })
        .await
        else {
            break;
        };
        sensors = returned;
        report(complete(config, disks, measured));
        tokio::time::sleep(READ_EVERY).await;
    }
    // The runtime is shutting down.
    std::future::pending().await
}

/// Adds the model of the parts that were not measured.
fn complete(config: &Power, disks: usize, measured: Option<Measured>) -> wire::Power {
    let rest = (u64::from(config.other_watts) + u64::from(config.disk_watts) * disks as u64) * 1000;
    let (milliwatts, source) = match measured {
        Some(Measured::Machine(all)) => (all, PowerSource::Meter),
        Some(Measured::Processors(processors)) => (processors.saturating_add(rest), PowerSource::Rapl),
        None => (u64::from(config.processor_watts) * 1000 + rest, PowerSource::Model),
    };
    wire::Power { milliwatts: milliwatts.try_into().unwrap_or(u32::MAX), source: source.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the parts that were not measured are modelled, and the source says which these are.
    #[test]
    fn the_model_fills_the_gaps() {
        let powers = [None, Some(Measured::Processors(45_000)), Some(Measured::Machine(212_000))];
        let powers = powers
            .map(|measured| complete(&Power::default(), 12, measured))
            .map(|power| (power.milliwatts, power.source()));
        assert_eq!(
            powers,
            [(206_000, PowerSource::Model), (191_000, PowerSource::Rapl), (212_000, PowerSource::Meter)]
        );
    }
}
