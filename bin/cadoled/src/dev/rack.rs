//! `cadoled dev add-rack`: new storage nodes for a running development cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use launcher::{Daemon, Layout, select};
use proto::{Label, NodeId, wire};

use super::{connect, listed, word};

/// Longest time until the cluster has the disks of nodes that serve.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two looks at the cluster's disks.
const POLL: Duration = Duration::from_millis(200);

/// Installs and starts as many nodes as the first rack has. Returns when their disks are up, so that a rebalance finds all of them.
pub(super) fn add(dir: &Path) -> anyhow::Result<String> {
    let mut layout = Layout::open(dir)?;
    ensure!(
        select(dir, &["metas".to_owned()])?.iter().any(Daemon::is_alive),
        "the cluster is not running; start it first: cadoled dev --dir {}",
        word(dir)
    );
    let first = layout.nodes.first().context("the cluster has no storage node")?;
    let node_count = layout.nodes.iter().filter(|node| node.rack == first.rack).count();
    let highest_id = layout.nodes.iter().map(|node| node.id.0).max().unwrap_or_default();
    let ids = Vec::from_iter((highest_id + 1..=u32::MAX).take(node_count).map(NodeId));
    let rack = unused_rack(&layout)?;

    let disks_before = layout.disks(dir)?;
    let mut nodes = Vec::new();
    for id in &ids {
        nodes.push(layout.add_twin(dir, *id, rack.clone())?);
    }
    layout.save(dir)?;
    let disk_count = layout.disks(dir)? - disks_before;

    launcher::start(&nodes, &std::env::current_exe()?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(wait_for_disks(dir, &layout, &ids, disk_count))?;
    Ok(format!("{}\nto move data to it: clusterctl rebalance", listed(&format!("added {rack}"), &nodes)))
}

fn unused_rack(layout: &Layout) -> anyhow::Result<Label> {
    let mut number = 1;
    loop {
        let rack: Label = format!("rack-{number}").parse()?;
        if layout.nodes.iter().all(|node| node.rack != rack) {
            return Ok(rack);
        }
        number += 1;
    }
}

async fn wait_for_disks(dir: &Path, layout: &Layout, nodes: &[NodeId], count: usize) -> anyhow::Result<()> {
    let cluster = connect(dir, layout).await?;
    let start = Instant::now();
    loop {
        let map = cluster.admin().map().await?;
        let new = map.disks.iter().filter(|disk| nodes.contains(&NodeId(disk.node)));
        let up = new.filter(|disk| disk.health() == wire::Health::Up).count();
        if up >= count {
            return Ok(());
        }
        ensure!(
            start.elapsed() < JOIN_TIMEOUT,
            "only {up} of the {count} new disks are up after {} s; for the reason: clusterctl health",
            JOIN_TIMEOUT.as_secs()
        );
        tokio::time::sleep(POLL).await;
    }
}
