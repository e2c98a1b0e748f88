//! `cadoled setup disks`: from blank devices to mounted disks of the storage node.
//!
//! Formatting the wrong device destroys data, so no option overrides a refusal. The command reads the machine's [`devices`] and
//! [`tables`], makes a [`plan`] without changing anything, and carries out its [`steps`] only after a confirmation.

mod devices;
mod plan;
mod steps;
mod tables;

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};
use proto::{ByteSize, Label};

use super::UNCHANGED;
use super::document::Document;
use crate::config::{Config, Node};
use crate::init::files::Files;
use crate::init::say;
use crate::init::systemd::Unit;
use crate::init::users::User;
use devices::{Device, Probed};
use plan::{Action, Machine, State, Step};
use tables::Crypttab;
pub(crate) use tables::{BOOT_OPTIONS, Fstab};

/// The arguments of `cadoled setup disks`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// The devices. NAME=DEVICE names the bay, or replaces the disk that had this name. Without a device, all are listed.
    #[arg(value_name = "DEVICE")]
    devices: Vec<Named>,
    #[command(flatten)]
    formatting: Formatting,
    /// Only show the plan.
    #[arg(long, requires = "devices")]
    dry_run: bool,
    /// Restart the node if it has new disks. Ask `clusterctl can-stop` first.
    #[arg(long, requires = "devices")]
    restart: bool,
}

/// The options for blank devices.
#[derive(Debug, Args)]
pub(crate) struct Formatting {
    /// Encrypt the devices with LUKS, with keys in /etc/luks. A node that has encrypted disks always does.
    #[arg(long)]
    encrypt: bool,
    /// The file system of the devices. Default: xfs.
    #[arg(long, value_enum)]
    file_system: Option<FileSystem>,
    /// Format the devices without asking.
    #[arg(long, short)]
    yes: bool,
}

impl Formatting {
    pub(crate) fn is_chosen(&self) -> bool {
        self.encrypt || self.file_system.is_some()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FileSystem {
    Xfs,
    Ext4,
}

impl FileSystem {
    fn name(self) -> &'static str {
        match self {
            Self::Xfs => "xfs",
            Self::Ext4 => "ext4",
        }
    }
}

/// A device on the command line: `DEVICE`, or `NAME=DEVICE`.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    name: Option<Label>,
    path: PathBuf,
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, path)) if !name.starts_with('/') => {
                Ok(Self { name: Some(name.parse().map_err(|error| format!("{error}"))?), path: path.into() })
            }
            _ => Ok(Self { name: None, path: text.into() }),
        }
    }
}

/// The name of a disk in its node, and its mount point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bay {
    pub(crate) name: Label,
    pub(crate) path: PathBuf,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<String> {
    let files = Files::at("/".as_ref())?;
    if arguments.devices.is_empty() {
        ensure!(
            !arguments.formatting.is_chosen(),
            "name the devices: `cadoled setup disks` without options lists them"
        );
        return list(&files);
    }
    let preparation = Preparation::new(&files, &arguments.devices, &arguments.formatting, Vec::new())?;
    if arguments.dry_run {
        return Ok(format!("{}\n{UNCHANGED}", preparation.text()));
    }
    preparation.confirm()?;
    let advice = preparation.carry_out()?;

    let Some(node) = &preparation.node else {
        let paths: Vec<String> = preparation.bays().map(|bay| bay.path.display().to_string()).collect();
        return Ok(format!(
            "this machine has no storage node yet: give `cadoled init` --disk {}",
            paths.join(" ")
        ));
    };
    match (advice, Unit::of(&files, "node")) {
        (Some(_), Some(unit)) if arguments.restart => {
            unit.start()?;
            Ok(format!("restarted node {}. When all new disks are up, type `clusterctl rebalance`", node.id))
        }
        (Some(advice), _) => Ok(advice),
        (None, _) if preparation.steps.iter().all(|step| step.action == Action::Keep) => {
            Ok(UNCHANGED.to_owned())
        }
        (None, _) => Ok(format!("node {} finds the disks within 10 s, without a restart", node.id)),
    }
}

fn list(files: &Files) -> anyhow::Result<String> {
    let machine = machine(files, node_of(files)?.as_ref(), Vec::new())?;
    let mut rows = Vec::new();
    let mut blank = Vec::new();
    for Probed { device, probe } in
        devices::probe_all(Device::all()?.into_iter().flat_map(Device::whole_disks).collect())
    {
        let state = machine.state_of(&device, &probe);
        if state == State::Blank {
            blank.push(device.path.display().to_string());
        }
        rows.push(row(&device, state.to_string()));
    }
    let next = match blank.len() {
        0 => "no device is blank".to_owned(),
        _ => format!("to use the blank ones: cadoled setup disks {}", blank.join(" ")),
    };
    Ok(format!("{}\n{next}", table("state", rows)))
}

fn row(device: &Device, last: String) -> [String; 5] {
    let text = |value: &Option<String>| proto::printable(value.as_deref().unwrap_or("-").trim()).to_string();
    [
        device.path.display().to_string(),
        ByteSize(device.size).to_string(),
        text(&device.model),
        text(&device.serial),
        last,
    ]
}

fn table(last: &str, rows: Vec<[String; 5]>) -> String {
    let mut table = comfy_table::Table::new();
    table
        .load_style(comfy_table::presets::NOTHING)
        .set_header(["device", "size", "model", "serial", last])
        .add_rows(rows);
    table.trim_fmt()
}

/// The configuration of this machine's storage node, if it has one.
fn node_of(files: &Files) -> anyhow::Result<Option<Node>> {
    let file = files.etc.join("node.toml");
    if file.exists() { Ok(Config::read(&file)?.node) } else { Ok(None) }
}

/// `bays` has the disks that the node is about to get besides those of its configuration.
fn machine(files: &Files, node: Option<&Node>, mut bays: Vec<Bay>) -> anyhow::Result<Machine> {
    ensure!(rustix::process::geteuid().is_root(), "only root can examine devices: use sudo");
    for disk in node.iter().flat_map(|node| &node.disks) {
        bays.push(Bay { name: disk.name.clone(), path: disk.path.clone() });
    }
    Ok(Machine {
        bays,
        mounts: tables::mount_points()?,
        fstab: Fstab::read(&files.root)?,
        crypttab: Crypttab::read(&files.root)?,
        parent: files.root.join("srv"),
    })
}

/// A plan that is ready to be carried out.
pub(crate) struct Preparation<'a> {
    files: &'a Files,
    formatting: &'a Formatting,
    node: Option<Node>,
    steps: Vec<Step>,
}

impl<'a> Preparation<'a> {
    /// Makes the plan, and changes nothing. `others` has the further disks of a new node, whose names are taken.
    pub(crate) fn new(
        files: &'a Files,
        named: &[Named],
        formatting: &'a Formatting,
        others: Vec<Bay>,
    ) -> anyhow::Result<Self> {
        let node = node_of(files)?;
        let machine = machine(files, node.as_ref(), others)?;
        let all = Device::all()?;
        let devices =
            named.iter().map(|named| Device::find(&all, &named.path)).collect::<anyhow::Result<_>>()?;
        let names = named.iter().map(|named| named.name.clone());
        let format = plan::Format {
            file_system: formatting.file_system.unwrap_or(FileSystem::Xfs),
            is_encrypted: formatting.encrypt || machine.has_encrypted_disks(),
        };
        let steps = machine.plan(names.zip(devices::probe_all(devices)).collect(), format)?;
        for step in &steps {
            steps::check(step)?;
        }
        Ok(Self { files, formatting, node, steps })
    }

    pub(crate) fn bays(&self) -> impl Iterator<Item = Bay> {
        self.steps.iter().map(|step| step.bay.clone())
    }

    fn text(&self) -> String {
        table("plan", self.steps.iter().map(|step| row(&step.device, step.to_string())).collect())
    }

    /// Shows the plan, and asks before a device is formatted.
    pub(crate) fn confirm(&self) -> anyhow::Result<()> {
        say(&self.text());
        if self.formatting.yes || !self.steps.iter().any(|step| matches!(step.action, Action::Format(_))) {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            bail!(
                "this needs a confirmation, but there is no terminal: compare the serial numbers, and add --yes"
            );
        }
        write!(io::stderr(), "format these devices? [y/N] ")?;
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was changed");
        Ok(())
    }

    /// Mounts the disks, and adds them to the configuration of the node, if there is one. Returns the advice if the node has to
    /// be restarted.
    pub(crate) fn carry_out(&self) -> anyhow::Result<Option<String>> {
        // After an upgrade from 0.2.0, the node may still run as the shared user.
        let home = self.files.etc.join("node");
        let own_directory =
            self.node.iter().map(|node| &node.data).find(|data| data.exists()).unwrap_or(&home);
        let user = User::owning(own_directory).with_context(|| {
            format!("cannot read {}: install the package cadole", own_directory.display())
        })?;
        for step in &self.steps {
            steps::carry_out(self.files, step, user).with_context(|| {
                format!("cannot prepare {}; the same command continues", step.device.path.display())
            })?;
        }

        let Some(node) = &self.node else { return Ok(None) };
        let mut config = Document::open(&self.files.etc.join("node.toml"))?;
        for Bay { name, path } in self.bays() {
            if !node.disks.iter().any(|disk| disk.name == name) {
                config.add_disk(name.as_str(), &path)?;
            }
        }
        let unit = Unit::of(self.files, "node");
        let needs_restart = config.is_changed() || unit.as_ref().is_some_and(Unit::is_outdated);
        if let Some(unit) = unit.filter(|_| config.is_changed()) {
            unit.mark_outdated()?;
        }
        config.save()?;
        if !needs_restart {
            return Ok(None);
        }
        Ok(Some(format!(
            "the node takes its new disks when it starts. Next:\n  clusterctl can-stop node {}\n  systemctl restart cadole-node\n  \
             clusterctl rebalance",
            node.id
        )))
    }
}
