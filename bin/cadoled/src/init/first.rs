//! The first machine: it makes the authority, invites the other machines, and bootstraps the cluster.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use client::{Admin, Cluster};
use monitor::summary::served_disks;
use os::ca::Authority;
use os::{CredentialPaths, Host, HostOptions};
use proto::{ErrorCode, Identity, MetaId, NodeId, wire};
use tokio::net::TcpListener;

use super::files::{Files, private_directory, write, write_secret};
use super::invitation::{HostName, Invitation, Machine, listed};
use super::{Arguments, ports, profile, prometheus, say, start};
use crate::ca::{CERTIFICATE_DAYS, DAY, issue_into};

/// Time between two polls of the cluster.
const POLL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(arguments: &Arguments, files: &Files) -> anyhow::Result<String> {
    let (metas, nodes) =
        (&arguments.metas, if arguments.nodes.is_empty() { &arguments.metas } else { &arguments.nodes });
    let machines = machines(metas, nodes)?;
    let own = machines.first().context("name the machines with --metas")?;
    let storage = arguments.storage.check(own, files)?;
    let listener = TcpListener::bind(own.host.listen(ports::AUTHORITY)).await;
    let listener = listener.with_context(|| {
        format!(
            "cannot listen on {}: the first of --metas must be this machine",
            own.host.at(ports::AUTHORITY)
        )
    })?;
    let authority = authority(files, own, nodes)?;
    let issue = |holder: &Identity, directory: &Path| {
        let paths = CredentialPaths::of(directory, holder);
        private_directory(directory)?;
        if paths.certificate.exists() {
            Ok(paths)
        } else {
            issue_into(&authority, holder, CERTIFICATE_DAYS, directory)
        }
    };
    own.daemons.iter().try_for_each(|daemon| issue(daemon, &files.certs(daemon)).map(drop))?;
    let operator = Identity::Operator(arguments.operator.clone());
    let directory = files.etc.join("operator");
    if !CredentialPaths::of(&directory, &operator).certificate.exists() {
        say(&format!("{} gets a new certificate for {operator}", directory.display()));
    }
    let credentials = issue(&operator, &directory)?.credentials()?;
    files.write_client("clusterctl.toml", metas, "operator", &operator)?;
    issue(&prometheus::viewer()?, &prometheus::directory(files))?;
    prometheus::configure(files, &machines)?;
    files.configure(own, &storage.prepare()?)?;
    say(&start(files, own)?);
    invite(files, &authority, &machines)?;

    let host = Host::start(HostOptions::new(credentials))?;
    let formed = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => bail!("the cluster is not complete: run the same command again to continue"),
        never = os::ca::serve(authority, listener) => match never {},
        formed = wait(host, metas, nodes) => formed,
    };
    Ok(summary(files, &formed))
}

/// A cluster whose nodes have all tried to open their disks.
struct Formed {
    status: wire::GetStatusReply,
    /// A line for each disk that does not serve.
    unserved: Vec<String>,
}

fn summary(files: &Files, Formed { status, unserved }: &Formed) -> String {
    let next = match profile::proposal(status) {
        _ if status.groups > 0 => "clusterctl rebalance".to_owned(),
        Some(profile) => format!("clusterctl profile create {profile}"),
        None => "cadoled setup disks    # a profile needs two disks".to_owned(),
    };
    let mut lines = unserved.clone();
    lines.push(format!(
        "the cluster has {} metadata servers, {} nodes and {} disks. Next:\n  {next}",
        status.members.len(),
        status.nodes.len(),
        served_disks(status).count(),
    ));
    if status.gateways.is_empty() {
        lines.push("  cadoled setup gateway --host HOST    # for S3".to_owned());
    }
    lines.push(format!(
        "  clusterctl status\nThen move {} and {} off this machine: their keys control the cluster.",
        files.etc.join("ca").display(),
        files.etc.join("operator").display()
    ));
    lines.join("\n")
}

/// The machines, the first one first. The id of a daemon is its place in its list.
fn machines(metas: &[HostName], nodes: &[HostName]) -> anyhow::Result<Vec<Machine>> {
    ensure!(
        matches!(metas.len(), 1 | 3 | 5 | 7),
        "--metas names {} machines: use 1, 3, 5 or 7, usually 3",
        metas.len()
    );
    let of_metas = (1..).zip(metas).map(|(id, host)| (host, Identity::Meta(MetaId(id))));
    let of_nodes = (1..).zip(nodes).map(|(id, host)| (host, Identity::Node(NodeId(id))));
    let mut machines: Vec<Machine> = Vec::new();
    for (host, daemon) in of_metas.chain(of_nodes) {
        match machines.iter_mut().find(|machine| machine.host == *host) {
            Some(known) if known.daemons.iter().any(|other| other.role() == daemon.role()) => {
                bail!("{host} is named twice in one list")
            }
            Some(known) => known.daemons.push(daemon),
            None => {
                machines.push(Machine { host: host.clone(), metas: metas.to_vec(), daemons: vec![daemon] })
            }
        }
    }
    Ok(machines)
}

/// Makes the authority, or opens that of an earlier run with the same machines. More nodes may follow the earlier ones.
fn authority(files: &Files, own: &Machine, nodes: &[HostName]) -> anyhow::Result<Authority> {
    let directory = files.etc.join("ca");
    let (record, lists) =
        (directory.join("machines"), format!("--metas {} --nodes {},", listed(&own.metas), listed(nodes)));
    let authority = if directory.join("ca.crt").exists() {
        let earlier = fs::read_to_string(&record).unwrap_or_default();
        ensure!(
            lists.starts_with(&earlier),
            "this cluster was initialized with {}: repeat these lists, with new nodes at the end",
            earlier.trim_end_matches(',')
        );
        Authority::open(&directory)?
    } else {
        ensure!(
            !files.has_joined(),
            "this machine belongs to a cluster already: to add nodes, restore its certificate authority to {}",
            directory.display()
        );
        private_directory(&directory)?;
        Authority::init(&directory)?
    };
    write(&record, &lists)?;
    Ok(authority)
}

/// Prints a command for each machine that does not have its certificates yet.
fn invite(files: &Files, authority: &Authority, machines: &[Machine]) -> anyhow::Result<()> {
    let issued: Vec<Identity> =
        authority.issued()?.into_iter().map(|certificate| certificate.identity).collect();
    for machine in
        machines.iter().filter(|machine| !machine.daemons.iter().all(|daemon| issued.contains(daemon)))
    {
        let address = machine.metas[0].at(ports::AUTHORITY);
        let tokens = machine
            .daemons
            .iter()
            .map(|daemon| authority.token(daemon, &address, DAY, DAY * CERTIFICATE_DAYS));
        let invitation = Invitation { machine: machine.clone(), tokens: tokens.collect::<Result<_, _>>()? };
        keep_token(&files.etc.join("ca"), &machine.host.to_string(), &invitation.to_string())?;
        let has_node = machine.daemons.iter().any(|daemon| matches!(daemon, Identity::Node(_)));
        let rest = if has_node { ", with its --rack and --disk" } else { "" };
        say(&format!("\non {}{rest}:\n  cadoled init --token '{invitation}'", machine.host));
    }
    Ok(())
}

/// Stores a printed token in the directory of the authority, for scripts that run the command in the background.
pub(crate) fn keep_token(authority: &Path, name: &str, token: &str) -> anyhow::Result<()> {
    let directory = authority.join("invitations");
    private_directory(&directory)?;
    write_secret(&directory.join(name), format!("{token}\n").as_bytes())
}

/// Bootstraps the cluster once all metadata servers answer, and waits for all nodes.
async fn wait(host: Host, metas: &[HostName], nodes: &[HostName]) -> Formed {
    let options = client::Options { timeout: CALL_TIMEOUT, ..client::Options::new(ports::metas(metas)) };
    let mut printed = String::new();
    loop {
        let progress = match Cluster::connect(host.clone(), options.clone()).await {
            Ok(cluster) => step(&cluster.admin(), metas, nodes).await,
            Err(_) => Err(format!("the metadata server of {}", metas[0])),
        };
        match progress {
            Ok(formed) => return formed,
            Err(missing) if missing == printed => {}
            Err(missing) => {
                say(&format!("{}waiting for {missing}", if printed.is_empty() { "\n" } else { "" }));
                printed = missing;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// The status of the complete cluster, or what it still lacks.
async fn step(admin: &Admin<Host>, metas: &[HostName], nodes: &[HostName]) -> Result<Formed, String> {
    let mut absent = Vec::new();
    let mut joined = 0;
    for host in metas {
        match admin.cluster_info_of(&host.at(ports::META)).await {
            Ok(info) => joined += usize::from(!info.members.is_empty()),
            Err(_) => absent.push(host.clone()),
        }
    }
    // Only the bootstrap needs all servers. When nodes are added later, a server may be down or replaced.
    if !absent.is_empty() && joined == 0 {
        return Err(format!("the metadata servers of {}", listed(&absent)));
    }
    if absent.is_empty() && joined < metas.len() {
        let members =
            (1..).zip(ports::metas(metas)).map(|(id, address)| wire::Member { id, address, voter: true });
        match admin.bootstrap(members.collect()).await {
            Ok(cluster) => say(&format!("bootstrapped cluster {cluster}")),
            Err(error) if error.code() == Some(ErrorCode::AlreadyBootstrapped) => {}
            Err(error) => return Err(format!("the bootstrap: {error}")),
        }
    }
    let status = admin.status().await.map_err(|error| format!("a leader: {error}"))?;
    let mut absent = Vec::new();
    let mut unserved = Vec::new();
    for (id, host) in (1..).zip(nodes) {
        let node = NodeId(id);
        let info = admin.node_info(&host.at(ports::of(&Identity::Node(node)).0), node).await;
        match unserved_disks(&status, node, info.ok()) {
            Some(lines) => unserved.extend(lines.iter().map(|line| format!("warning: on {host}, {line}"))),
            None => absent.push(host.clone()),
        }
    }
    if absent.is_empty() {
        Ok(Formed { status, unserved })
    } else {
        Err(format!("the nodes of {}", listed(&absent)))
    }
}

/// A line for each disk of the node that does not serve. `None` until the cluster has all its other disks.
fn unserved_disks(
    status: &wire::GetStatusReply,
    node: NodeId,
    info: Option<wire::NodeInfoReply>,
) -> Option<Vec<String>> {
    let mut known = status.disks.iter().flat_map(|status| &status.disk).filter(|disk| disk.node == node.0);
    // When nodes are added later, an earlier one may be down, or rebuild an index for hours.
    let is_in_use = status.groups > 0 && known.clone().next().is_some();
    let Some(info) = info else {
        return known.next().map(|_| vec!["the node does not answer".to_owned()]);
    };
    let mut lines = Vec::new();
    for report in info.disks {
        let is_on_its_way = if report.failure.is_empty() {
            !known.clone().any(|disk| disk.id == report.disk)
        } else {
            report.trouble() == wire::DiskTrouble::Opening
        };
        if is_on_its_way && !is_in_use {
            return None;
        }
        if !report.failure.is_empty() {
            lines.push(format!("disk {} does not serve: {}", report.name, proto::printable(&report.failure)));
        }
    }
    Some(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first disk of a node is not all of them. A refused disk is named, and is no reason to wait.
    #[test]
    fn all_disks_are_awaited() {
        let disk = wire::Disk { id: 7, node: 1, ..Default::default() };
        let disks = vec![wire::DiskStatus { disk: Some(disk), ..Default::default() }];
        let status = wire::GetStatusReply { disks, ..Default::default() };
        let with_second = |failure: &str, trouble: wire::DiskTrouble| {
            let first = wire::DiskReport { disk: 7, ..Default::default() };
            let second = wire::DiskReport {
                name: "bay-02".into(),
                failure: failure.into(),
                trouble: trouble.into(),
                ..Default::default()
            };
            unserved_disks(
                &status,
                NodeId(1),
                Some(wire::NodeInfoReply { disks: vec![first, second], ..Default::default() }),
            )
        };
        assert_eq!(with_second("", wire::DiskTrouble::Unspecified), None);
        assert_eq!(with_second("it is being opened", wire::DiskTrouble::Opening), None);
        let named = with_second("it has other files", wire::DiskTrouble::Refused);
        assert_eq!(named.unwrap(), ["disk bay-02 does not serve: it has other files"]);
        assert_eq!(unserved_disks(&status, NodeId(2), None), None);
    }
}
