//! The block device under a disk, from the kernel's sysfs.
//!
//! - `dev/block/MAJOR:MINOR` leads to the device of a file system. A partition has the file `partition`, and lies in the directory
//!   of its disk. A mapped device, such as an encrypted one, lists the devices under it in `slaves`.
//! - A serial number is in `serial` (virtio), `device/serial` (NVMe), or behind the four bytes of header in `device/vpd_pg80` (SCSI
//!   and SATA).
//! - The driver `ses` links `device/enclosure_device:NAME` to the bay, which is a directory in `class/enclosure/ENCLOSURE` with the
//!   attribute `locate` (`drivers/misc/enclosure.c`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use env::disk::Hardware;
use proto::wire;

use super::smart;
use crate::sysfs::{self, entries};

/// The most layers of partitions and mapped devices that are followed.
const LAYERS_MAX: usize = 8;

static SOURCES: OnceLock<DeviceSources> = OnceLock::new();

/// The directories that tell about the devices of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceSources {
    /// `/sys`, or a copy of it.
    pub sysfs: PathBuf,
    /// The directory in which a privileged helper keeps the output of `smartctl --json` for each device, as `NAME.json`.
    pub smart: PathBuf,
}

impl Default for DeviceSources {
    fn default() -> Self {
        Self { sysfs: "/sys".into(), smart: "/run/cadole-smart".into() }
    }
}

impl DeviceSources {
    /// Makes all disks of this process use these directories. This has no effect once a disk has been opened.
    pub fn install(self) {
        SOURCES.set(self).ok();
    }

    pub(super) fn of_process() -> &'static Self {
        SOURCES.get_or_init(Self::default)
    }

    /// The hardware of the file system with this device number.
    pub(super) fn hardware(&self, number: u64) -> Hardware {
        let device = self.device(number);
        let smart = device.as_ref().and_then(|device| smart::read(&self.smart, device));
        Hardware { device, smart }
    }

    /// `None` for a file system without a block device of its own, such as tmpfs, Btrfs and ZFS.
    pub(super) fn device(&self, number: u64) -> Option<wire::Device> {
        let major = rustix::fs::major(number);
        let minor = rustix::fs::minor(number);
        let top = self.sysfs.join(format!("dev/block/{major}:{minor}")).canonicalize().ok()?;
        let disk = std::iter::successors(Some(top), |layer| layer_under(layer)).take(LAYERS_MAX).last()?;
        let text = |name: &str| sysfs::text(&disk.join(name));
        // SATA devices all name this vendor. A virtio device has a number here, and no model.
        let vendor = text("device/vendor").filter(|vendor| vendor != "ATA");
        let model =
            text("device/model").map(|model| vendor.map_or(String::new(), |vendor| vendor + " ") + &model);
        let serial = text("serial").or_else(|| text("device/serial"));
        Some(wire::Device {
            name: name_of(&disk),
            model: model.unwrap_or_default(),
            serial: serial
                .or_else(|| sysfs::text_behind(&disk.join("device/vpd_pg80"), 4))
                .unwrap_or_default(),
            bay: bay_of(&disk),
            is_rotating: text("queue/rotational").as_deref() == Some("1"),
        })
    }

    /// Switches the locator light of a bay. The names are only compared, so they cannot lead out of the enclosures.
    pub(super) fn locate(&self, bay: &wire::Bay, is_on: bool) -> io::Result<()> {
        let enclosures =
            entries(&self.sysfs.join("class/enclosure")).filter(|path| id_of(path) == bay.enclosure);
        let bays =
            enclosures.flat_map(|enclosure| entries(&enclosure)).filter(|path| name_of(path) == bay.name);
        let light = bays.map(|path| path.join("locate")).find(|light| light.is_file());
        fs::write(light.ok_or(io::ErrorKind::NotFound)?, if is_on { "1" } else { "0" })
    }
}

/// The disk of a partition, or the one device under a mapped device. All paths of a multipath device lead to one disk.
fn layer_under(device: &Path) -> Option<PathBuf> {
    if device.join("partition").exists() {
        return device.parent().map(Path::to_owned);
    }
    let under = Vec::from_iter(entries(&device.join("slaves")));
    let is_multipath = sysfs::text(&device.join("dm/uuid")).is_some_and(|uuid| uuid.starts_with("mpath-"));
    under.first().filter(|_| under.len() == 1 || is_multipath)?.canonicalize().ok()
}

fn bay_of(disk: &Path) -> Option<wire::Bay> {
    let link = entries(&disk.join("device")).find(|entry| name_of(entry).starts_with("enclosure_device:"))?;
    let bay = link.canonicalize().ok()?;
    Some(wire::Bay { enclosure: id_of(bay.parent()?), name: name_of(&bay) })
}

/// The name of an enclosure's directory may change when the machine starts. Its id does not.
fn id_of(enclosure: &Path) -> String {
    sysfs::text(&enclosure.join("id")).unwrap_or_else(|| name_of(enclosure))
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::makedev;

    use super::*;

    /// A SAS disk in an enclosure, with a partition that is encrypted; an NVMe disk; and a volume on both.
    fn machine(root: &Path) -> DeviceSources {
        for (path, content) in [
            ("devices/sas/vendor", "SEAGATE \n"),
            ("devices/sas/model", "ST12000NM002G   \n"),
            ("devices/sas/vpd_pg80", "\0\x7f\0\x0a  ZL2ABC\0\0"),
            ("devices/sas/block/sdb/queue/rotational", "1\n"),
            ("devices/sas/block/sdb/sdb1/partition", "1\n"),
            ("devices/nvme/model", "Fast 1TB\n"),
            ("devices/nvme/serial", "N123\n"),
            ("devices/nvme/nvme0n1/queue/rotational", "0\n"),
            ("devices/dm-0/dm/uuid", "CRYPT-LUKS2-1\n"),
            ("devices/dm-1/dm/uuid", "LVM-1\n"),
            ("devices/ses/0:0:9:0/id", "0x5000ccab04\n"),
            ("devices/ses/0:0:9:0/Slot 03/locate", "0\n"),
        ] {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), content).unwrap();
        }
        for (link, target) in [
            ("devices/sas/block/sdb/device", "devices/sas"),
            ("devices/sas/enclosure_device:Slot 03", "devices/ses/0:0:9:0/Slot 03"),
            ("devices/nvme/nvme0n1/device", "devices/nvme"),
            ("devices/dm-0/slaves/sdb1", "devices/sas/block/sdb/sdb1"),
            ("devices/dm-1/slaves/sdb1", "devices/sas/block/sdb/sdb1"),
            ("devices/dm-1/slaves/nvme0n1", "devices/nvme/nvme0n1"),
            ("class/enclosure/0:0:9:0", "devices/ses/0:0:9:0"),
            ("dev/block/253:0", "devices/dm-0"),
            ("dev/block/253:1", "devices/dm-1"),
            ("dev/block/259:0", "devices/nvme/nvme0n1"),
        ] {
            fs::create_dir_all(root.join(link).parent().unwrap()).unwrap();
            symlink(root.join(target), root.join(link)).unwrap();
        }
        DeviceSources { sysfs: root.into(), smart: root.join("smart") }
    }

    fn bay(name: &str) -> wire::Bay {
        wire::Bay { enclosure: "0x5000ccab04".into(), name: name.into() }
    }

    /// The device is found under encryption and partitions. A volume on several disks is not taken for one of them.
    #[test]
    fn devices_are_identified() {
        let root = tempfile::tempdir().unwrap();
        let sources = machine(root.path());
        let device = |name: &str, model: &str, serial: &str| wire::Device {
            name: name.into(),
            model: model.into(),
            serial: serial.into(),
            ..Default::default()
        };
        let sas = wire::Device {
            bay: Some(bay("Slot 03")),
            is_rotating: true,
            ..device("sdb", "SEAGATE ST12000NM002G", "ZL2ABC")
        };
        assert_eq!(sources.device(makedev(253, 0)), Some(sas));
        assert_eq!(sources.device(makedev(259, 0)), Some(device("nvme0n1", "Fast 1TB", "N123")));
        assert_eq!(sources.device(makedev(253, 1)), Some(device("dm-1", "", "")));
        assert_eq!(sources.device(makedev(0, 40)), None);
    }

    /// Only the light of the named bay is switched.
    #[test]
    fn bays_are_lit() {
        let root = tempfile::tempdir().unwrap();
        let sources = machine(root.path());
        let light = || fs::read_to_string(root.path().join("devices/ses/0:0:9:0/Slot 03/locate")).unwrap();
        for wrong in [
            bay("Slot 04"),
            bay("../0:0:9:0/Slot 03"),
            wire::Bay { enclosure: "0x1".into(), ..bay("Slot 03") },
        ] {
            assert_eq!(sources.locate(&wrong, true).unwrap_err().kind(), io::ErrorKind::NotFound);
        }
        for (is_on, expected) in [(true, "1"), (false, "0")] {
            sources.locate(&bay("Slot 03"), is_on).unwrap();
            assert_eq!(light(), expected);
        }
    }
}
