//! Encrypts, formats and mounts one device.
//!
//! The tables get their lines before the device gets its file system. So a command that is interrupted leaves either a blank
//! device, or one that the next command knows as its own. No key is ever overwritten or removed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use env::Rng;
use os::rng::OsRng;

use super::devices::{self, Device, Probe};
use super::plan::{Action, Format, Step};
use super::tables::{Crypttab, Encrypted, Fstab, mapping_for};
use super::{Bay, FileSystem};
use crate::daemon::warn_user;
use crate::init::files::{Files, private_directory, write_secret};
use crate::init::say;
use crate::init::systemd::systemctl;
use crate::init::users::{User, give_directory};
use crate::setup::tools;

/// Finds the reasons why a step would fail, before any step has begun.
pub(super) fn check(step: &Step) -> anyhow::Result<()> {
    if step.action == Action::Keep {
        return Ok(());
    }
    let path = &step.bay.path;
    let has_files = fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some());
    ensure!(!has_files, "{} has files, which a disk would hide: move them away", path.display());
    let Action::Format(format) = step.action else { return Ok(()) };
    match format.file_system {
        FileSystem::Xfs => tools::require("mkfs.xfs", "xfsprogs")?,
        FileSystem::Ext4 => tools::require("mkfs.ext4", "e2fsprogs")?,
    }
    if format.is_encrypted {
        tools::require("cryptsetup", "cryptsetup")?;
        stable_path(&step.device)?;
    }
    Ok(())
}

/// Carries out the step, and gives the disk to `user`.
pub(super) fn carry_out(
    files: &Files,
    Step { device, bay, action, .. }: &Step,
    user: User,
) -> anyhow::Result<()> {
    let source = match action {
        // A dead disk must not keep the others from being prepared.
        Action::Keep if !bay.path.is_dir() => {
            warn_user(&format!(
                "disk {} is mounted, but has failed: `clusterctl health` says what to do",
                bay.name
            ));
            return Ok(());
        }
        Action::Keep => None,
        Action::Mount(None) => Some(device.path.clone()),
        Action::Mount(Some(encrypted)) => Some(open(device, encrypted)?),
        Action::Format(chosen) => Some(format(files, device, bay, *chosen)?),
    };
    if let Some(source) = source {
        mount(files, &source, &bay.path)?;
        say(&format!("{} is mounted at {}", device.path.display(), bay.path.display()));
    }
    give_directory(&bay.path, user)
}

/// Returns the device that has the new file system.
fn format(files: &Files, device: &Device, bay: &Bay, format: Format) -> anyhow::Result<PathBuf> {
    let mut fstab = Fstab::read(&files.root)?;
    let mut crypttab = Crypttab::read(&files.root)?;
    // The manual of earlier releases gave an encrypted device the name of its bay.
    let old_mappings = [fstab.at(&bay.path).and_then(|mount| mount.mapping()), Some(bay.name.to_string())];
    let old =
        crypttab.devices().find(|old| old_mappings.iter().flatten().any(|mapping| *mapping == old.mapping));
    if let Some(old) = old {
        forget(&mut crypttab, &old)?;
    }
    // Another disk may have got this name while the operator was reading the plan.
    ensure!(devices::probe(&device.path) == Probe::Blank, "it is no longer blank");

    let uuid = new_uuid();
    fstab.set(&bay.path, &uuid, format.file_system.name())?;
    let mut target = device.path.clone();
    if format.is_encrypted {
        let encrypted = encrypt(files, device, bay, &mapping_for(&uuid))?;
        crypttab.add(&encrypted)?;
        target = open(device, &encrypted)?;
    }
    let mut mkfs = Command::new(format!("mkfs.{}", format.file_system.name()));
    match format.file_system {
        FileSystem::Xfs => mkfs.args(["-q", "-m", &format!("uuid={uuid}")]),
        // The disk has only large files, and root needs no reserve on it.
        FileSystem::Ext4 => mkfs.args(["-q", "-m", "0", "-T", "largefile4", "-U", &uuid]),
    };
    tools::run(mkfs.arg(&target))?;
    Ok(target)
}

/// Closes the former disk of a bay, and says how to destroy its key.
fn forget(crypttab: &mut Crypttab, old: &Encrypted) -> anyhow::Result<()> {
    if old.opened().exists() {
        tools::run(Command::new("cryptsetup").args(["close", "--deferred", &old.mapping]))?;
    }
    crypttab.remove(&old.mapping)?;
    if let Some(header) = &old.header {
        say(&format!(
            "before the old disk leaves the building, destroy its key: shred --remove {} {}",
            old.key.display(),
            header.display()
        ));
    }
    Ok(())
}

/// Makes a key and a detached header. The disk itself gets only ciphertext, so its key can be destroyed when it is dead.
fn encrypt(files: &Files, device: &Device, bay: &Bay, mapping: &str) -> anyhow::Result<Encrypted> {
    let directory = files.root.join("etc/luks");
    private_directory(&directory)?;
    let key = directory.join(format!("{}-{mapping}.key", bay.name));
    let header = key.with_extension("header");
    ensure!(!key.exists(), "{} exists", key.display());
    let mut secret = [0; 64];
    OsRng::new().fill(&mut secret);
    write_secret(&key, &secret)?;

    let mut cryptsetup = Command::new("cryptsetup");
    cryptsetup.args(["luksFormat", "--batch-mode", "--type", "luks2"]);
    // A random key cannot be guessed. The default would spend seconds and a gigabyte on each disk at each boot.
    cryptsetup.args(["--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"]);
    if device.size.is_multiple_of(4096) {
        cryptsetup.args(["--sector-size", "4096"]);
    }
    tools::run(cryptsetup.arg("--header").arg(&header).arg("--key-file").arg(&key).arg(&device.path))?;
    // The data of the disk is lost without its header.
    fs::File::open(&header)?.sync_all()?;
    fs::File::open(&directory)?.sync_all()?;
    Ok(Encrypted { mapping: mapping.to_owned(), device: stable_path(device)?, key, header: Some(header) })
}

fn stable_path(device: &Device) -> anyhow::Result<PathBuf> {
    device.stable_path().with_context(|| {
        format!(
            "{} cannot be encrypted: it has no name in /dev/disk/by-id, by which the machine could find it when it starts",
            device.path.display()
        )
    })
}

/// Opens an encrypted device, and returns the path of its plain bytes.
fn open(device: &Device, encrypted: &Encrypted) -> anyhow::Result<PathBuf> {
    let opened = encrypted.opened();
    if device.children.iter().any(|child| child.path == opened) {
        return Ok(opened);
    }
    // A disk that has left and come back is a new device, and the mapping still leads to the old one.
    if opened.exists() {
        tools::run(Command::new("cryptsetup").args(["close", &encrypted.mapping]))?;
    }
    let mut cryptsetup = Command::new("cryptsetup");
    cryptsetup.args(["open", "--key-file"]).arg(&encrypted.key);
    if let Some(header) = &encrypted.header {
        cryptsetup.arg("--header").arg(header);
    }
    tools::run(cryptsetup.arg(&device.path).arg(&encrypted.mapping))?;
    Ok(opened)
}

fn mount(files: &Files, source: &Path, path: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
    if files.has_systemd() {
        // systemd unmounts a directory at once if it expects another device there, or does not know this one yet.
        systemctl(&["daemon-reload"])?;
        // A container has no udev, and a hung disk may keep it busy.
        drop(tools::run(Command::new("udevadm").args(["settle", "--timeout=10"])));
    }
    // systemd mounts the disk by itself if the node is waiting for it.
    let mounted = tools::run(Command::new("mount").args(["-o", "noatime"]).arg(source).arg(path));
    if os::disk::is_mount_point(path)? {
        return Ok(());
    }
    mounted?;
    anyhow::bail!("{} was unmounted at once: the journal has the reason", path.display())
}

/// A random UUID, as in RFC 9562.
fn new_uuid() -> String {
    let digits = format!("{:032x}", OsRng::new().u128());
    format!("{}-{}-4{}-8{}-{}", &digits[..8], &digits[8..12], &digits[13..16], &digits[17..20], &digits[20..])
}
