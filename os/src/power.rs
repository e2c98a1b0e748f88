//! The power that this machine draws, from the kernel's sysfs.
//!
//! - An ACPI power meter is a device `power_meter` of `class/hwmon`, with `power1_average` in microwatts
//!   (`Documentation/hwmon/acpi_power_meter.rst`).
//! - RAPL has zones in `class/powercap`, each with a counter `energy_uj` that wraps at `max_energy_range_uj`
//!   (`Documentation/power/powercap/powercap.rst`). The zones `package-N` and `dram` do not overlap; all others are part of them,
//!   or contain them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::sysfs::{entries, text};

/// A measured power in milliwatts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measured {
    /// Of the whole machine.
    Machine(u64),
    /// Of the processors and the memory.
    Processors(u64),
}

/// Reads the power again and again.
#[derive(Debug)]
pub struct PowerSensors {
    sysfs: PathBuf,
    /// The last reading of each RAPL zone.
    energy_uj: BTreeMap<PathBuf, u64>,
}

impl PowerSensors {
    /// `sysfs` is `/sys`, or a copy of it.
    pub fn new(sysfs: PathBuf) -> Self {
        Self { sysfs, energy_uj: BTreeMap::new() }
    }

    /// Reads the sensors, `elapsed` after the last call. RAPL needs two calls, between which no counter wraps twice. `None`
    /// without a sensor that this user may read. Blocks while a meter is asked.
    pub fn read(&mut self, elapsed: Duration) -> Option<Measured> {
        let processors =
            self.rapl_uj().and_then(|energy_uj| energy_uj.checked_div(elapsed.as_millis().try_into().ok()?));
        self.meter_mw().map(Measured::Machine).or(processors.map(Measured::Processors))
    }

    fn meter_mw(&self) -> Option<u64> {
        // Older kernels have the attributes in the directory of the device.
        let devices =
            entries(&self.sysfs.join("class/hwmon")).flat_map(|hwmon| [hwmon.join("device"), hwmon]);
        let meters = devices.filter(|device| text(&device.join("name")).as_deref() == Some("power_meter"));
        // Some firmware has a meter that always says 0.
        meters
            .filter_map(|meter| number(&meter.join("power1_average")))
            .find(|microwatts| *microwatts > 0)
            .map(|microwatts| microwatts / 1000)
    }

    /// The energy of all zones since the last call.
    fn rapl_uj(&mut self) -> Option<u64> {
        let is_counted = |zone: &PathBuf| {
            // `intel-rapl-mmio` repeats the zones of `intel-rapl`, which is the name on AMD's processors, too.
            zone.file_name().is_some_and(|name| name.to_string_lossy().starts_with("intel-rapl:"))
                && text(&zone.join("name")).is_some_and(|name| name.starts_with("package-") || name == "dram")
        };
        let zones = entries(&self.sysfs.join("class/powercap")).filter(is_counted);
        let now = zones.filter_map(|zone| Some((zone.clone(), number(&zone.join("energy_uj"))?))).collect();
        let before = std::mem::replace(&mut self.energy_uj, now);
        let used = self.energy_uj.iter().map(|(zone, now)| {
            let before = *before.get(zone)?;
            now.checked_sub(before)
                .or_else(|| number(&zone.join("max_energy_range_uj"))?.checked_sub(before)?.checked_add(*now))
        });
        used.reduce(|sum, next| sum?.checked_add(next?)).flatten()
    }
}

fn number(file: &Path) -> Option<u64> {
    text(file)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const TEN_SECONDS: Duration = Duration::from_secs(10);

    fn record(sysfs: &Path, device: &str, files: &[(&str, &str)]) {
        let directory = sysfs.join("class").join(device);
        fs::create_dir_all(&directory).unwrap();
        files.iter().for_each(|(name, value)| fs::write(directory.join(name), format!("{value}\n")).unwrap());
    }

    /// Packages and memory count once, also across a wrap of the counter. A meter of the whole machine comes first.
    #[test]
    fn sensors_are_read() {
        let sysfs = tempfile::tempdir().unwrap();
        let (sysfs, mut sensors) = (sysfs.path(), PowerSensors::new(sysfs.path().into()));
        assert_eq!(sensors.read(TEN_SECONDS), None);
        let zones = |package: &str, others: &str| {
            let range = ("max_energy_range_uj", "262143328850");
            record(sysfs, "powercap/intel-rapl:0", &[("name", "package-0"), ("energy_uj", package), range]);
            for (zone, name) in [
                ("intel-rapl:0:0", "core"),
                ("intel-rapl:0:1", "dram"),
                ("intel-rapl:1", "psys"),
                ("intel-rapl-mmio:0", "package-0"),
            ] {
                record(sysfs, &format!("powercap/{zone}"), &[("name", name), ("energy_uj", others), range]);
            }
        };
        zones("262043328850", "0");
        assert_eq!(sensors.read(TEN_SECONDS), None);
        zones("300000000", "50000000");
        assert_eq!(sensors.read(TEN_SECONDS), Some(Measured::Processors(45_000)));
        record(sysfs, "hwmon/hwmon0", &[("name", "amdgpu"), ("power1_average", "9000000")]);
        record(sysfs, "hwmon/hwmon1/device", &[("name", "power_meter"), ("power1_average", "0")]);
        zones("300000000", "not a number");
        assert_eq!(sensors.read(TEN_SECONDS), Some(Measured::Processors(0)));
        record(sysfs, "hwmon/hwmon1/device", &[("power1_average", "212000000")]);
        assert_eq!(sensors.read(TEN_SECONDS), Some(Measured::Machine(212_000)));
    }
}
