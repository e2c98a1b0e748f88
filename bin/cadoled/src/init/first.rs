//! The first machine: it makes the authority, invites the other machines, and bootstraps the cluster.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use client::{Admin, Cluster};
use os::ca::Authority;
use os::{CredentialPaths, Host, HostOptions};
use proto::{ErrorCode, Identity, MetaId, NodeId, wire};
use tokio::net::TcpListener;

use super::files::{Files, private_directory, write};
use super::invitation::{HostName, Invitation, Machine, listed};
use super::{Arguments, ports, say, start};
use crate::ca::{CERTIFICATE_DAYS, DAY, issue_into};

/// Time between two polls of the cluster.
const POLL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(arguments: &Arguments, files: &Files) -> anyhow::Result<String> {
    let (metas, nodes) =
        (&arguments.metas, if arguments.nodes.is_empty() { &arguments.metas } else { &arguments.nodes });
    let machines = machines(metas, nodes)?;
    let own = machines.first().context("name the machines with --metas")?;
    arguments.storage.check(own, files)?;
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
    let viewer = Identity::Viewer("prometheus".parse()?);
    let directory = files.etc.join("operator");
    if !CredentialPaths::of(&directory, &operator).certificate.exists() {
        say(&format!("{} gets a new certificate for {operator}", directory.display()));
    }
    let credentials = issue(&operator, &directory)?.credentials()?;
    files.write_client("clusterctl.toml", metas, "operator", &operator)?;
    issue(&viewer, &files.etc.join("prometheus"))?;
    files.write_prometheus(&machines, &viewer)?;
    files.configure(own, &arguments.storage)?;
    say(&start(files, own)?);
    invite(&authority, &machines)?;

    let host = Host::start(HostOptions::new(credentials))?;
    let status = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => bail!("the cluster is not complete: run the same command again to continue"),
        never = os::ca::serve(authority, listener) => match never {},
        status = wait(host, metas, nodes) => status,
    };
    let disks = status.disks.iter().flat_map(|status| &status.disk);
    let next = if status.groups == 0 { "profile create rs-4-2 --k 4 --m 2" } else { "rebalance" };
    Ok(format!(
        "the cluster has {} metadata servers, {} nodes and {} disks. Next:\n  clusterctl {next}\n  \
         clusterctl status\nThen move {} and {} off this machine: their keys control the cluster.",
        status.members.len(),
        status.nodes.len(),
        disks.filter(|disk| disk.duty() != wire::Duty::Retired).count(),
        files.etc.join("ca").display(),
        files.etc.join("operator").display()
    ))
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
fn invite(authority: &Authority, machines: &[Machine]) -> anyhow::Result<()> {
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
        let has_node = machine.daemons.iter().any(|daemon| matches!(daemon, Identity::Node(_)));
        let rest = if has_node { ", with its --rack and --disk" } else { "" };
        say(&format!("\non {}{rest}:\n  cadoled init --token '{invitation}'", machine.host));
    }
    Ok(())
}

/// Bootstraps the cluster once all metadata servers answer, and waits for all nodes.
async fn wait(host: Host, metas: &[HostName], nodes: &[HostName]) -> wire::GetStatusReply {
    let options = client::Options { timeout: CALL_TIMEOUT, ..client::Options::new(ports::metas(metas)) };
    let mut printed = String::new();
    loop {
        let progress = match Cluster::connect(host.clone(), options.clone()).await {
            Ok(cluster) => step(&cluster.admin(), metas, nodes).await,
            Err(_) => Err(format!("the metadata server of {}", metas[0])),
        };
        match progress {
            Ok(status) => return status,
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
async fn step(
    admin: &Admin<Host>,
    metas: &[HostName],
    nodes: &[HostName],
) -> Result<wire::GetStatusReply, String> {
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
    let has_disks =
        |id: u32| status.disks.iter().any(|status| status.disk.as_ref().is_some_and(|disk| disk.node == id));
    let absent: Vec<_> =
        (1..).zip(nodes).filter(|(id, _)| !has_disks(*id)).map(|(_, host)| host.clone()).collect();
    if absent.is_empty() { Ok(status) } else { Err(format!("the nodes of {}", listed(&absent))) }
}
