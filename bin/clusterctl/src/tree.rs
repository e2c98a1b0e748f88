//! `clusterctl tree`: sites, racks, nodes and disks, each with its fill and its state.

use std::collections::BTreeMap;

use monitor::health::{Problem, Subject};
use monitor::space::{disk_space, percent};
use monitor::summary::{counted_nodes, served_disks};
use proto::{printable, wire};
use serde::Serialize;

use crate::disk::health_of;
use crate::shared::output::{duty, health, size};
use crate::shared::screen;
use crate::shared::session::Session;
use crate::shared::watch::{View, watch};
use crate::status::is_at_rest;

/// The widths of the columns with numbers.
const HEADER: [(&str, usize); 4] = [("used", 10), ("size", 10), ("fill", 5), ("slots", 6)];

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The last level to show.
    #[arg(long, value_name = "LEVEL", default_value = "disk")]
    down_to: Level,
    /// Show all sites and racks, but only the nodes and disks that have a problem or are not in service.
    #[arg(long)]
    problems: bool,
    /// Refresh the tree every 2 s, until the storage has no problem and no task runs.
    #[arg(long)]
    watch: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Level {
    Site,
    Rack,
    Node,
    Disk,
}

/// A site, a rack, a node or a disk. The figures of a parent are the sums of its children.
#[derive(Serialize)]
struct Branch {
    level: Level,
    /// For a node or a disk.
    id: Option<u32>,
    /// The label of a site or a rack; the address of a node; the bay of a disk.
    name: String,
    state: String,
    /// The codes of its own problems.
    problems: Vec<&'static str>,
    used_bytes: u64,
    /// The size by which the cluster judges the fill. Reserves make it a little less than the capacity.
    size_bytes: u64,
    slots: u64,
    children: Vec<Branch>,
    /// It is up and in service, and has no problem. The same holds for all below it.
    #[serde(skip)]
    is_well: bool,
}

/// The reply of `tree`.
#[derive(Serialize)]
struct TreeJson {
    view_of: u64,
    sites: Vec<Branch>,
}

/// Prints the tree.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let look = async || {
        let status = admin.status().await?;
        let problems = session.problems(&status)?;
        let mut sites = sites(&status, &problems);
        sites.iter_mut().for_each(|site| site.prune(arguments));
        let text = to_text(&sites, status.leader_id, screen::width());
        let is_at_rest = !arguments.watch || is_at_rest(&problems, &admin.tasks().await?);
        Ok(View { json: TreeJson { view_of: status.leader_id, sites }, text, is_at_rest })
    };
    let first = look().await?;
    if arguments.watch {
        watch(session.format, look).await;
    } else {
        session.format.print(&first.json, || first.text.clone());
    }
    Ok(())
}

fn sites(status: &wire::GetStatusReply, problems: &[Problem]) -> Vec<Branch> {
    let mut codes = BTreeMap::<&Subject, Vec<&'static str>>::new();
    for problem in problems {
        codes.entry(&problem.subject).or_default().push(problem.code);
    }
    let codes_of = |subject: Subject| codes.get(&subject).cloned().unwrap_or_default();
    let mut disks = BTreeMap::<u32, Vec<Branch>>::new();
    for (disk, of_disk) in served_disks(status) {
        disks.entry(disk.node).or_default().push(of_disk_status(
            status,
            disk,
            of_disk,
            codes_of(Subject::Disk(disk.id)),
        ));
    }
    let mut sites = BTreeMap::<&str, BTreeMap<&str, Vec<Branch>>>::new();
    for (node, _) in counted_nodes(status) {
        let mut branch = Branch::of(Level::Node, &node.address, disks.remove(&node.id).unwrap_or_default());
        branch.id = Some(node.id);
        branch.problems = codes_of(Subject::Node(node.id));
        branch.state = health(node.health).to_owned();
        if status.maintenance_of(node.id).is_some() {
            branch.state += ", maintenance";
        }
        branch.is_well &= branch.state == "up" && branch.problems.is_empty();
        sites.entry(&node.site).or_default().entry(&node.rack).or_default().push(branch);
    }
    let of_site = |(site, racks): (&str, BTreeMap<&str, Vec<Branch>>)| {
        let racks = racks.into_iter().map(|(rack, nodes)| Branch::of(Level::Rack, rack, nodes));
        Branch::of(Level::Site, site, racks.collect())
    };
    sites.into_iter().map(of_site).collect()
}

fn of_disk_status(
    status: &wire::GetStatusReply,
    disk: &wire::Disk,
    of_disk: &wire::DiskStatus,
    problems: Vec<&'static str>,
) -> Branch {
    let space = disk_space(status, of_disk);
    let mut state = health_of(status, disk).to_owned();
    if disk.duty() != wire::Duty::Unspecified {
        state += &format!(", {}", duty(disk.duty));
    }
    Branch {
        level: Level::Disk,
        id: Some(disk.id),
        name: disk.name.clone(),
        is_well: state == "up" && problems.is_empty(),
        state,
        problems,
        used_bytes: space.used_bytes,
        size_bytes: space.size_bytes,
        slots: of_disk.slots.into(),
        children: Vec::new(),
    }
}

impl Branch {
    /// A parent. Its state is that of its children if they agree.
    fn of(level: Level, name: &str, children: Vec<Self>) -> Self {
        let sum = |figure: fn(&Self) -> u64| children.iter().map(figure).fold(0, u64::saturating_add);
        let state = match &children[..] {
            [first, others @ ..] if others.iter().all(|other| other.state == first.state) => {
                first.state.clone()
            }
            _ => {
                let up = children.iter().filter(|child| child.state.starts_with("up")).count();
                let noun = if level == Level::Site { "racks" } else { "nodes" };
                format!("{up} of {} {noun} up", children.len())
            }
        };
        Self {
            level,
            id: None,
            name: name.to_owned(),
            state,
            problems: Vec::new(),
            used_bytes: sum(|child| child.used_bytes),
            size_bytes: sum(|child| child.size_bytes),
            slots: sum(|child| child.slots),
            is_well: children.iter().all(|child| child.is_well),
            children,
        }
    }

    fn prune(&mut self, arguments: &Arguments) {
        let is_down = self.level == Level::Node && self.state.starts_with("down");
        self.children.retain(|child| {
            // The disks of a node that is down say nothing new.
            let is_news = !child.is_well && (!is_down || !child.problems.is_empty());
            child.level <= arguments.down_to && (!arguments.problems || child.level <= Level::Rack || is_news)
        });
        self.children.iter_mut().for_each(|child| child.prune(arguments));
    }

    /// Adds the label and the branch for each line, from the top.
    fn flatten<'a>(&'a self, lines: &mut Vec<(String, &'a Self)>) {
        let id = self.id.unwrap_or(0);
        let label = match self.level {
            Level::Site => format!("site {}", self.name),
            Level::Rack => format!("  rack {}", self.name),
            Level::Node => format!("    node {id}"),
            Level::Disk => format!("      disk {id} {}", self.name),
        };
        lines.push((printable(&label).into_owned(), self));
        self.children.iter().for_each(|child| child.flatten(lines));
    }
}

fn to_text(sites: &[Branch], leader: u64, width: Option<usize>) -> String {
    let mut branches = Vec::new();
    sites.iter().for_each(|site| site.flatten(&mut branches));
    let label_width = branches.iter().map(|(label, _)| label.chars().count()).max().unwrap_or(0);
    let line = |label: &str, cells: [String; 4], state: &str| {
        let cells = cells.iter().zip(HEADER).map(|(cell, (_, width))| format!(" {cell:>width$}"));
        let figures = format!("{label:<label_width$}{}  ", String::from_iter(cells));
        let below = " ".repeat(figures.chars().count());
        let options = textwrap::Options::new(width.unwrap_or(usize::MAX)).break_words(false);
        textwrap::fill(state, options.initial_indent(&figures).subsequent_indent(&below))
    };
    let mut lines = vec![line("", HEADER.map(|(name, _)| name.to_owned()), "state")];
    for (label, branch) in &branches {
        let fill = if branch.size_bytes == 0 { 0 } else { percent(branch.used_bytes, branch.size_bytes) };
        let cells =
            [size(branch.used_bytes), size(branch.size_bytes), format!("{fill} %"), branch.slots.to_string()];
        // These codes only repeat the state.
        let codes =
            branch.problems.iter().copied().filter(|code| !["NODE_SILENT", "NODE_AWAY"].contains(code));
        lines.push(line(
            label,
            cells,
            &Vec::from_iter([branch.state.as_str()].into_iter().chain(codes)).join(", "),
        ));
    }
    lines.push(format!("as metadata server {leader} sees it"));
    lines.join("\n")
}
