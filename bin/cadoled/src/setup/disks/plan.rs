//! Decides what happens to each device. This module reads no device, and changes nothing.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use proto::Label;

use super::devices::{Device, Probe, Probed};
use super::tables::{Crypttab, Encrypted, Fstab, Mount};
use super::{Bay, FileSystem};

/// A device with one of these mount points belongs to the system. `lsblk` writes the last one for swap space.
const SYSTEM: [&str; 8] = ["/", "/boot", "/boot/efi", "/usr", "/var", "/home", "/var/lib/cadole", "[SWAP]"];
/// The smallest file system that `mkfs.xfs` makes.
const BYTES_MIN: u64 = 300 << 20;

/// The facts of a machine on which a plan depends.
#[derive(Default)]
pub(super) struct Machine {
    /// The disks of its node.
    pub(super) bays: Vec<Bay>,
    /// The directories at which something is mounted.
    pub(super) mounts: BTreeSet<PathBuf>,
    pub(super) fstab: Fstab,
    pub(super) crypttab: Crypttab,
    /// The directory of new mount points.
    pub(super) parent: PathBuf,
}

/// The use of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    Blank,
    /// It is mounted as a disk of the node.
    Mounted(Bay),
    /// It was prepared for the node, and is not mounted now.
    Unmounted(Bay, Option<Encrypted>),
    /// An interrupted command has encrypted it, but has made no file system.
    Unfinished(Bay),
    /// It has data that this command does not know, of this kind.
    HasData(String),
    /// It cannot be used, for this reason.
    Unusable(String),
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => f.write_str("blank"),
            Self::Mounted(bay) => write!(f, "disk {} of the node", bay.name),
            Self::Unmounted(bay, _) => write!(f, "disk {} of the node, not mounted", bay.name),
            Self::Unfinished(bay) => write!(f, "disk {} of the node, not formatted yet", bay.name),
            Self::HasData(kind) => write!(f, "has data: {kind}"),
            Self::Unusable(reason) => f.write_str(reason),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Format {
    pub(super) file_system: FileSystem,
    pub(super) is_encrypted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Keep,
    /// The device keeps its data. An encrypted one is opened first.
    Mount(Option<Encrypted>),
    Format(Format),
}

/// The plan for one device.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) device: Device,
    pub(super) bay: Bay,
    pub(super) action: Action,
    /// The bay has had another disk.
    pub(super) is_swap: bool,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Bay { name, path } = &self.bay;
        let path = path.display();
        match self.action {
            Action::Keep => write!(f, "keep as {name} at {path}"),
            Action::Mount(_) => write!(f, "mount with its data as {name} at {path}"),
            Action::Format(Format { file_system, is_encrypted }) => {
                let encrypt = if is_encrypted { "encrypt, " } else { "" };
                let swap = if self.is_swap { ", in place of the old disk" } else { "" };
                write!(f, "{encrypt}format with {}, mount as {name} at {path}{swap}", file_system.name())
            }
        }
    }
}

impl Machine {
    /// A plain disk among encrypted ones would leave the building with its data.
    pub(super) fn has_encrypted_disks(&self) -> bool {
        self.crypttab
            .devices()
            .any(|encrypted| encrypted.is_of_cadole() || self.named(&encrypted.mapping).is_some())
    }

    pub(super) fn state_of(&self, device: &Device, probe: &Probe) -> State {
        if let Some(state) = self.state_of_mounted(device) {
            return state;
        }
        if let Probe::Unreadable(reason) = probe {
            return State::Unusable(format!("cannot be read: {reason}"));
        }
        if let Some(encrypted) = self.crypttab.devices().find(|encrypted| device.is_at(&encrypted.device)) {
            let mount =
                self.fstab.mounts().find(|mount| mount.mapping().as_ref() == Some(&encrypted.mapping));
            return match (mount.and_then(|mount| self.bay_at(&mount.path)), probe) {
                (Some(bay), Probe::Blank | Probe::BlankAndBusy) => State::Unfinished(bay),
                (Some(bay), _) => State::Unmounted(bay, Some(encrypted)),
                (None, _) => {
                    State::Unusable(format!("is in use: /etc/crypttab has it as {}", encrypted.mapping))
                }
            };
        }
        if let Some(holder) = device.family().into_iter().skip(1).find(|member| member.kind != "part") {
            return State::Unusable(format!("is in use: it is a part of {}", holder.path.display()));
        }
        match probe {
            Probe::Signature { kind, uuid } => {
                let mount = self.fstab.mounts().find(|mount| mount.uuid.is_some() && mount.uuid == *uuid);
                match mount.and_then(|mount| self.bay_at(&mount.path)) {
                    Some(bay) => State::Unmounted(bay, None),
                    None => State::HasData(format!("a signature of {kind}")),
                }
            }
            Probe::Data => State::HasData("bytes without a signature, as on an encrypted disk".to_owned()),
            Probe::Blank if device.is_read_only => State::Unusable("is read-only".to_owned()),
            Probe::Blank if device.size < BYTES_MIN => State::Unusable("is too small".to_owned()),
            Probe::Blank if device.children.is_empty() => State::Blank,
            _ => State::Unusable(
                "is in use: a program has it open, or the kernel knows partitions of it".to_owned(),
            ),
        }
    }

    /// `None` if neither the device nor any that is built on it is mounted.
    fn state_of_mounted(&self, device: &Device) -> Option<State> {
        let family = device.family();
        let mounts: Vec<&PathBuf> = family.iter().flat_map(|member| member.mounts()).collect();
        if let Some(path) = mounts.iter().find(|path| SYSTEM.iter().any(|system| **path == Path::new(system)))
        {
            return Some(State::Unusable(format!("belongs to the system: it has {}", path.display())));
        }
        let is_one_disk = family.iter().skip(1).all(|member| member.kind == "crypt");
        match mounts.iter().find_map(|path| self.bay_at(path)) {
            Some(bay) if is_one_disk => Some(State::Mounted(bay)),
            _ => Some(State::Unusable(format!("is in use: it is mounted at {}", mounts.first()?.display()))),
        }
    }

    /// The disk of the node at this path. A disk that was prepared for the node may be missing in its configuration.
    fn bay_at(&self, path: &Path) -> Option<Bay> {
        if let Some(bay) = self.bays.iter().find(|bay| bay.path == path) {
            return Some(bay.clone());
        }
        self.fstab.at(path).filter(Mount::is_for_node)?;
        let name: Label = path.file_name()?.to_str()?.parse().ok()?;
        match self.named(name.as_str()) {
            Some(_) => None,
            None => Some(Bay { name, path: path.to_owned() }),
        }
    }

    fn named(&self, name: &str) -> Option<&Bay> {
        self.bays.iter().find(|bay| bay.name.as_str() == name)
    }

    /// The steps for the devices, each of which may have a name. One refusal stops them all.
    pub(super) fn plan(
        &self,
        devices: Vec<(Option<Label>, Probed)>,
        format: Format,
    ) -> anyhow::Result<Vec<Step>> {
        let mut steps: Vec<Step> = Vec::new();
        let mut unnamed = Vec::new();
        let mut refusals = Vec::new();
        let mut seen = BTreeSet::new();
        for (name, Probed { device, probe }) in devices {
            // A pattern in /dev/disk/by-id matches several links to each device.
            if !seen.insert(device.number.clone()) {
                ensure!(name.is_none(), "{} is named twice", device.path.display());
                continue;
            }
            match (self.state_of(&device, &probe), name) {
                (State::Blank, None) => unnamed.push(device),
                (state, name) => match self.step(&device, state, name, format) {
                    Ok(step) => steps.push(step),
                    Err(refusal) => refusals.push(format!("{} {refusal}", device.path.display())),
                },
            }
        }
        ensure!(refusals.is_empty(), "nothing was changed:\n  {}", refusals.join("\n  "));
        for (place, step) in steps.iter().enumerate() {
            let is_taken = steps[..place].iter().any(|other| other.bay.name == step.bay.name);
            ensure!(
                !is_taken,
                "two devices would become disk {}: is one a copy of the other?",
                step.bay.name
            );
        }

        for device in unnamed {
            let bay = self.free_bay(&steps).context("there is no free name for a disk")?;
            steps.push(Step { device, bay, action: Action::Format(format), is_swap: false });
        }
        Ok(steps)
    }

    /// The error goes on after the path of the device.
    fn step(
        &self,
        device: &Device,
        state: State,
        name: Option<Label>,
        format: Format,
    ) -> anyhow::Result<Step> {
        let (bay, action) = match (state, &name) {
            (State::Mounted(bay), _) => (bay, Action::Keep),
            (State::Unmounted(bay, encrypted), _) => (bay, Action::Mount(encrypted)),
            (State::Unfinished(bay), _) => (bay, Action::Format(format)),
            (State::Blank, Some(name)) => (self.bay_for(name)?, Action::Format(format)),
            (state @ State::HasData(_), _) => {
                let path = device.path.display();
                bail!(
                    "{state}. If that may be destroyed: wipefs --all {path} && dd if=/dev/zero of={path} bs=1M count=1 conv=fsync"
                )
            }
            (state, _) => bail!("{state}"),
        };
        ensure!(name.is_none_or(|name| name == bay.name), "is disk {} of the node already", bay.name);
        if action != Action::Keep && self.mounts.contains(&bay.path) {
            let path = bay.path.display();
            bail!(
                "is for {}, but another device is mounted at {path}. If that one has failed or has left, type `umount {path}`; \
                 the node lets go of a working disk only after `clusterctl disk replace`",
                bay.name
            );
        }
        let is_swap = self.named(bay.name.as_str()).is_some();
        Ok(Step { device: device.clone(), bay, action, is_swap })
    }

    fn bay_for(&self, name: &Label) -> anyhow::Result<Bay> {
        if let Some(bay) = self.named(name.as_str()) {
            return Ok(bay.clone());
        }
        let bay = Bay { name: name.clone(), path: self.parent.join(name.as_str()) };
        ensure!(
            !self.has_other_use(&bay.path),
            "cannot be {name}, since {} has another use",
            bay.path.display()
        );
        Ok(bay)
    }

    /// A line of the node in `/etc/fstab` that its configuration lacks is no use: an interrupted command has left it.
    fn has_other_use(&self, path: &Path) -> bool {
        self.bays.iter().any(|bay| bay.path == path)
            || self.fstab.at(path).is_some_and(|mount| !mount.is_for_node())
    }

    fn free_bay(&self, steps: &[Step]) -> Option<Bay> {
        for number in 1..10_000 {
            let name: Label = format!("bay-{number:02}").parse().ok()?;
            let path = self.parent.join(name.as_str());
            let is_named =
                self.named(name.as_str()).is_some() || steps.iter().any(|step| step.bay.name == name);
            if !is_named && !self.mounts.contains(&path) && !self.has_other_use(&path) {
                return Some(Bay { name, path });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::super::BOOT_OPTIONS;
    use super::*;

    const PLAIN: Format = Format { file_system: FileSystem::Xfs, is_encrypted: false };

    /// The node has the mounted `bay-01`, and `bay-02` and the encrypted `bay-03`, which are not mounted. `/srv/bay-04` has
    /// another use, and an interrupted command has left a line for `bay-05`.
    fn machine() -> Machine {
        let bay = |name: &str| Bay { name: name.parse().unwrap(), path: Path::new("/srv").join(name) };
        let line = |number| format!("UUID={number}-0 /srv/bay-0{number} xfs {BOOT_OPTIONS}\n");
        Machine {
            bays: ["bay-01", "bay-02", "bay-03"].map(bay).into(),
            mounts: ["/".into(), "/srv/bay-01".into()].into(),
            fstab: Fstab::parse(&([1, 2, 3, 5].map(line).concat() + "UUID=4-0 /srv/bay-04 ext4 defaults")),
            crypttab: Crypttab::parse(
                "cadole_3 /dev/third /etc/luks/k luks,header=/etc/luks/h\nhome /dev/private none",
            ),
            parent: "/srv".into(),
        }
    }

    fn device(name: &str, kind: &str, mount: Option<&str>, children: Vec<Device>) -> Device {
        Device {
            path: Path::new("/dev").join(name),
            kind: kind.into(),
            size: 1 << 40,
            number: name.into(),
            mountpoints: vec![mount.map(PathBuf::from)],
            children,
            ..Default::default()
        }
    }

    fn disk(name: &str) -> Device {
        device(name, "disk", None, Vec::new())
    }

    fn signature(uuid: &str) -> Probe {
        Probe::Signature { kind: "xfs".into(), uuid: Some(uuid.into()) }
    }

    fn plan(devices: Vec<(Option<&str>, Device, Probe)>) -> String {
        let probed = |(name, device, probe): (Option<&str>, _, _)| {
            (name.map(|name| name.parse().unwrap()), Probed { device, probe })
        };
        match machine().plan(devices.into_iter().map(probed).collect(), PLAIN) {
            Ok(steps) => Vec::from_iter(steps.iter().map(Step::to_string)).join("; "),
            Err(error) => error.to_string(),
        }
    }

    /// Each refusal has its reason, also if the device is named as a replacement, and stops the plan for a blank device.
    #[test]
    fn only_blank_devices_are_formatted() {
        let with = |child: Device| device("a", "disk", None, vec![child]);
        let root = device("a2", "part", None, vec![device("root", "lvm", Some("/"), Vec::new())]);
        for (device, probe, reason) in [
            (with(root), Probe::Skipped, "belongs to the system: it has /"),
            (with(device("a1", "part", Some("[SWAP]"), Vec::new())), Probe::Skipped, "belongs to the system"),
            (
                device("a", "disk", Some("/mnt"), Vec::new()),
                Probe::Skipped,
                "is in use: it is mounted at /mnt",
            ),
            (with(device("a1", "part", Some("/srv/bay-01"), Vec::new())), Probe::Skipped, "is in use"),
            (with(device("md0", "raid1", None, Vec::new())), Probe::BlankAndBusy, "it is a part of /dev/md0"),
            (with(device("a1", "part", None, Vec::new())), Probe::Blank, "partitions"),
            (disk("a"), Probe::BlankAndBusy, "a program has it open"),
            (disk("private"), Probe::Blank, "/etc/crypttab has it as home"),
            (disk("a"), signature("4-0"), "has data: a signature of xfs"),
            (disk("a"), Probe::Data, "has data: bytes without a signature"),
            (disk("a"), Probe::Unreadable("it does not answer".into()), "cannot be read: it does not answer"),
            (Device { is_read_only: true, ..disk("a") }, Probe::Blank, "is read-only"),
            (Device { size: 1 << 20, ..disk("a") }, Probe::Blank, "is too small"),
        ] {
            for name in [None, Some("bay-02")] {
                let said = plan(vec![(None, disk("b"), Probe::Blank), (name, device.clone(), probe.clone())]);
                assert!(said.starts_with("nothing was changed") && said.contains(reason), "{reason}: {said}");
            }
        }
    }

    /// A new disk never takes the name of a dead one, unless it is told to.
    #[test]
    fn new_disks_get_free_names() {
        let blank = |name, device| (name, disk(device), Probe::Blank);
        assert_eq!(
            plan(vec![blank(None, "a"), blank(None, "a"), blank(None, "b"), blank(Some("bay-06"), "c")]),
            "format with xfs, mount as bay-06 at /srv/bay-06; format with xfs, mount as bay-05 at /srv/bay-05; \
             format with xfs, mount as bay-07 at /srv/bay-07"
        );
        assert!(plan(vec![blank(Some("bay-02"), "a")]).ends_with("in place of the old disk"));
        assert!(plan(vec![blank(Some("bay-01"), "a")]).contains("umount /srv/bay-01"));
        assert!(plan(vec![blank(Some("bay-04"), "a")]).contains("has another use"));
        assert!(plan(vec![blank(Some("x"), "a"), blank(Some("x"), "b")]).contains("two devices"));
        assert!(machine().has_encrypted_disks());
    }

    /// A repeated command keeps the data of each disk that it has prepared, wherever it was interrupted.
    #[test]
    fn own_disks_keep_their_data() {
        let mounted = device("a", "disk", Some("/srv/bay-01"), Vec::new());
        for (name, device, probe, expected) in [
            (None, mounted.clone(), Probe::Skipped, "keep as bay-01"),
            (Some("bay-02"), mounted, Probe::Skipped, "is disk bay-01 of the node already"),
            (None, disk("a"), signature("2-0"), "mount with its data as bay-02"),
            (None, disk("a"), signature("5-0"), "mount with its data as bay-05"),
            (None, disk("copy"), signature("1-0"), "another device is mounted"),
            (None, disk("third"), Probe::Data, "mount with its data as bay-03"),
            (None, disk("third"), Probe::BlankAndBusy, "format with xfs, mount as bay-03"),
        ] {
            let said = plan(vec![(name, device, probe)]);
            assert!(said.contains(expected), "{expected}: {said}");
        }
    }
}
