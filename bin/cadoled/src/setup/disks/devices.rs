//! The block devices of the machine, and whether they have data. Nothing here writes to a device.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::fs::{Mode, OFlags, major, minor};
use rustix::io::Errno;
use serde::Deserialize;

use crate::setup::tools;

/// A disk that spins up answers within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// A device is blank only if it has no data in this many bytes at its beginning. An encrypted disk with a detached header has no
/// signature, and neither have the disks of some other programs.
const BLANK_BYTES: u64 = 1 << 20;

/// A device, as `lsblk` describes it. That program asks the kernel and udev, so a hung disk does not stop it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
pub(super) struct Device {
    pub(super) path: PathBuf,
    /// Such as `disk`, `part`, `crypt`, `lvm` or `mpath`.
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) size: u64,
    pub(super) model: Option<String>,
    pub(super) serial: Option<String>,
    #[serde(rename = "ro")]
    pub(super) is_read_only: bool,
    #[serde(rename = "maj:min")]
    pub(super) number: String,
    /// A device that is not mounted has one `None`.
    pub(super) mountpoints: Vec<Option<PathBuf>>,
    /// Its partitions, and the devices that are built on it.
    #[serde(default)]
    pub(super) children: Vec<Device>,
}

impl Device {
    /// The devices that are built on no other one.
    pub(super) fn all() -> anyhow::Result<Vec<Self>> {
        #[derive(Deserialize)]
        struct Output {
            blockdevices: Vec<Device>,
        }
        let columns = "NAME,PATH,TYPE,SIZE,MODEL,SERIAL,RO,MAJ:MIN,MOUNTPOINTS";
        let text = tools::run(Command::new("lsblk").args(["--json", "--bytes", "--output", columns]))?;
        Ok(serde_json::from_str::<Output>(&text)
            .context("cannot understand the output of lsblk")?
            .blockdevices)
    }

    /// The device with this path, which may be a link.
    pub(super) fn find(all: &[Self], path: &Path) -> anyhow::Result<Self> {
        let advice = "`cadoled setup disks` lists the devices";
        let file =
            path.metadata().with_context(|| format!("there is no device {}: {advice}", path.display()))?;
        ensure!(file.file_type().is_block_device(), "{} is not a block device: {advice}", path.display());
        let number = format!("{}:{}", major(file.rdev()), minor(file.rdev()));
        let found = all.iter().flat_map(Self::family).find(|device| device.number == number);
        found.cloned().with_context(|| format!("{} has no medium: {advice}", path.display()))
    }

    /// This device, and all that are built on it.
    pub(super) fn family(&self) -> Vec<&Self> {
        let mut family = vec![self];
        family.extend(self.children.iter().flat_map(Self::family));
        family
    }

    pub(super) fn mounts(&self) -> impl Iterator<Item = &PathBuf> {
        self.mountpoints.iter().flatten()
    }

    /// The devices that a list shows for this one. A disk with several paths is used through its multipath device.
    pub(super) fn whole_disks(self) -> Vec<Self> {
        if self.size == 0 || self.kind == "rom" || !self.path.exists() {
            return Vec::new();
        }
        match self.children.iter().find(|child| child.kind == "mpath") {
            Some(multipath) => {
                vec![Self { model: self.model.clone(), serial: self.serial.clone(), ..multipath.clone() }]
            }
            None => vec![self],
        }
    }

    /// A path of the device that stays the same when the machine starts again.
    pub(super) fn stable_path(&self) -> Option<PathBuf> {
        let links = fs::read_dir("/dev/disk/by-id").ok()?.flatten().map(|entry| entry.path());
        // The names that begin with `wwn-` sort last. The device itself has them, whatever its controller.
        links.filter(|link| self.is_at(link)).max()
    }

    /// Whether this path leads to the device.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        resolved(path) == resolved(&self.path)
    }
}

/// The content of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The device is mounted, so it was not read.
    Skipped,
    Blank,
    /// It is blank, but a program or another device has it open for itself.
    BlankAndBusy,
    /// It has a file system, a partition table, or the mark of a RAID or of LVM.
    Signature {
        kind: String,
        uuid: Option<String>,
    },
    /// It has bytes of an unknown kind.
    Data,
    Unreadable(String),
}

pub(super) struct Probed {
    pub(super) device: Device,
    pub(super) probe: Probe,
}

/// Probes the devices at the same time, and waits for no hung one longer than [`PROBE_TIMEOUT`].
pub(super) fn probe_all(devices: Vec<Device>) -> Vec<Probed> {
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let mut pending = Vec::new();
    for device in devices {
        let (sender, answer) = mpsc::sync_channel(1);
        let path = device.path.clone();
        let is_mounted = device.family().iter().any(|member| member.mounts().next().is_some());
        thread::spawn(move || sender.send(if is_mounted { Probe::Skipped } else { probe(&path) }));
        pending.push((device, answer));
    }
    let mut probed = Vec::new();
    for (device, answer) in pending {
        let answer = answer.recv_timeout(deadline.saturating_duration_since(Instant::now()));
        probed.push(Probed {
            device,
            probe: answer.unwrap_or_else(|_| Probe::Unreadable("it does not answer".into())),
        });
    }
    probed
}

pub(super) fn probe(path: &Path) -> Probe {
    try_probe(path).unwrap_or_else(|error| Probe::Unreadable(format!("{error:#}")))
}

fn try_probe(path: &Path) -> anyhow::Result<Probe> {
    #[derive(Deserialize)]
    struct Output {
        signatures: Vec<Signature>,
    }
    #[derive(Deserialize)]
    struct Signature {
        #[serde(rename = "type")]
        kind: String,
        uuid: Option<String>,
    }

    // Without options, wipefs only lists. It reads first, because a thread that waits for a hung disk would keep this process alive.
    let text = tools::run(Command::new("wipefs").args(["--no-act", "--json"]).arg(path))?;
    if !text.trim().is_empty() {
        let output: Output = serde_json::from_str(&text).context("cannot understand the output of wipefs")?;
        if let Some(Signature { kind, uuid }) = output.signatures.into_iter().next() {
            return Ok(Probe::Signature { kind, uuid });
        }
    }
    let mut beginning = Vec::new();
    File::open(path)?.take(BLANK_BYTES).read_to_end(&mut beginning)?;
    // Some SSDs give ones for the blocks that were never written.
    if ![0, 0xff].iter().any(|filler| beginning.iter().all(|byte| byte == filler)) {
        return Ok(Probe::Data);
    }
    // The kernel refuses this while the device is mounted in any namespace, or is a part of another device (`open(2)`).
    match rustix::fs::open(path, OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC, Mode::empty()) {
        Ok(_) => Ok(Probe::Blank),
        Err(Errno::BUSY) => Ok(Probe::BlankAndBusy),
        Err(error) => Err(error.into()),
    }
}
