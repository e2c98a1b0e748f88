//! The rack and the disks of a new storage node.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use clap::Args;
use proto::{Identity, Label};
use toml::{Table, toml};

use super::files::Files;
use super::invitation::Machine;
use super::say;
use crate::setup::disks::{self, Bay, Named, Preparation};

/// The options of a machine with a storage node.
#[derive(Debug, Args)]
pub(super) struct Storage {
    /// The site of this machine's storage node.
    #[arg(long, default_value = "site-1")]
    site: Label,
    /// The rack of this machine's storage node.
    #[arg(long)]
    rack: Option<Label>,
    /// Its blank devices, which are formatted and mounted, or the mount points of its empty disks. NAME=PATH names a disk's bay.
    /// The default is the last part of a mount point, and a number for a device.
    #[arg(long = "disk", value_name = "PATH", num_args = 1..)]
    disks: Vec<Disk>,
    /// Accept directories that are not mount points, for a trial.
    #[arg(long)]
    any_directory: bool,
    #[command(flatten)]
    formatting: disks::Formatting,
}

/// A disk on the command line.
#[derive(Clone, Debug)]
enum Disk {
    Device(Named),
    Mounted(Bay),
}

impl std::str::FromStr for Disk {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let last = || (text.trim_end_matches('/').rsplit('/').next().unwrap_or_default(), text);
        let (name, path) = text.split_once('=').unwrap_or_else(last);
        let path: PathBuf = std::path::absolute(path).map_err(|error| error.to_string())?;
        if path.starts_with("/dev") && !path.is_dir() {
            return text.parse().map(Self::Device);
        }
        let name = name
            .parse()
            .map_err(|error| format!("{error}; name the disk as in bay-01={}", path.display()))?;
        Ok(Self::Mounted(Bay { name, path }))
    }
}

/// The options after their check.
pub(super) struct CheckedStorage<'a> {
    storage: &'a Storage,
    /// `None` if no device is named.
    preparation: Option<Preparation<'a>>,
}

impl Storage {
    /// Checks the options before anything is changed, and has the operator confirm the formatting of devices. A machine that is
    /// configured already needs no options.
    pub(super) fn check<'a>(
        &'a self,
        machine: &Machine,
        files: &'a Files,
    ) -> anyhow::Result<CheckedStorage<'a>> {
        let Some(node) = machine.daemons.iter().find(|daemon| matches!(daemon, Identity::Node(_))) else {
            ensure!(
                self.disks.is_empty(),
                "{} runs no storage node: omit --disk, or add it to --nodes on the first machine",
                machine.host
            );
            return Ok(CheckedStorage { storage: self, preparation: None });
        };
        let mut mounted = Vec::new();
        if !files.config(node).0.exists() {
            ensure!(
                self.rack.is_some() && !self.disks.is_empty(),
                "this machine runs a storage node: add --rack NAME, and --disk with the device or the mount point of each disk; \
                 `cadoled setup disks` lists the devices"
            );
            mounted = self.mounted();
            self.check_mounted(&mounted)?;
        }

        let devices = self.devices();
        if devices.is_empty() {
            ensure!(
                !self.formatting.is_chosen(),
                "--encrypt and --file-system need devices in --disk, not mount points"
            );
            return Ok(CheckedStorage { storage: self, preparation: None });
        }
        let preparation = Preparation::new(files, &devices, &self.formatting, mounted)?;
        preparation.confirm()?;
        Ok(CheckedStorage { storage: self, preparation: Some(preparation) })
    }

    fn mounted(&self) -> Vec<Bay> {
        let mut mounted = Vec::new();
        for disk in &self.disks {
            if let Disk::Mounted(bay) = disk {
                mounted.push(bay.clone());
            }
        }
        mounted
    }

    fn devices(&self) -> Vec<Named> {
        let mut devices = Vec::new();
        for disk in &self.disks {
            if let Disk::Device(device) = disk {
                devices.push(device.clone());
            }
        }
        devices
    }

    fn check_mounted(&self, bays: &[Bay]) -> anyhow::Result<()> {
        for (place, Bay { name, path }) in bays.iter().enumerate() {
            let mut entries = fs::read_dir(path)
                .with_context(|| format!("disk {name}: {} cannot be read", path.display()))?;
            let problem = if bays[..place].iter().any(|other| other.name == *name || other.path == *path) {
                "has the name or the path of another disk"
            } else if !self.any_directory && !os::disk::is_mount_point(path)? {
                "is not a mount point: name its device, mount the disk, or add --any-directory for a trial"
            } else if entries.any(|entry| !entry.is_ok_and(|entry| entry.file_name() == "lost+found")) {
                "is not empty: a new node accepts only empty disks"
            } else {
                continue;
            };
            bail!("disk {name}: {} {problem}", path.display());
        }
        Ok(())
    }
}

impl CheckedStorage<'_> {
    /// Formats and mounts the devices. Returns the keys of `[node]` that follow from the options.
    pub(super) fn prepare(self) -> anyhow::Result<Table> {
        let mut bays = self.storage.mounted();
        if let Some(preparation) = &self.preparation {
            if let Some(advice) = preparation.carry_out()? {
                say(&advice);
            }
            bays.extend(preparation.bays());
        }
        let mut disks = Vec::new();
        for Bay { name, path } in bays {
            let name = name.to_string();
            let path = path.display().to_string();
            disks.push(toml! { name = name path = path });
        }
        let site = self.storage.site.to_string();
        let rack = self.storage.rack.as_ref().map(Label::to_string).unwrap_or_default();
        let only_mounted = !self.storage.any_directory;
        Ok(toml! { site = site rack = rack only_mounted = only_mounted disk = disks })
    }
}
