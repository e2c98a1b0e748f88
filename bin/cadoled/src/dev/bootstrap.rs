//! Bootstraps a development cluster and creates its profile, tenant and bucket.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::Cluster;
use launcher::Layout;
use os::{Credentials, Host, HostOptions};
use proto::wire;

/// Shards of a full stripe.
const SHARD_BYTES: u32 = 1 << 20;
/// Longest time until all daemons have started.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Connects to the cluster in `dir` as its operator.
///
/// # Errors
///
/// When the certificates cannot be read.
pub async fn connect(dir: &Path, layout: &Layout) -> anyhow::Result<Cluster<Host>> {
    let credentials = Credentials::load(&Layout::operator(dir))?;
    let host = Host::start(HostOptions::new(credentials))?;
    Ok(Cluster::connect(host, client::Options::new(layout.meta_addresses())).await?)
}

/// Bootstraps the cluster, unless that was done before, and waits until all nodes have registered their initial disks,
/// because placement groups are created only on known disks.
///
/// # Errors
///
/// When the cluster does not start in time, or the profile, tenant or bucket cannot be created.
pub async fn bootstrap(dir: &Path, layout: &Layout) -> anyhow::Result<()> {
    let cluster = without_tenant(dir, layout).await?;
    // A cluster that is or was a vault gets its tenants from the other site.
    if cluster.admin().status().await?.sites.is_some_and(|sites| sites.vault.is_some()) {
        return Ok(());
    }
    create_bucket(&cluster).await
}

/// Like [`bootstrap`], but creates only the profile.
pub(super) async fn without_tenant(dir: &Path, layout: &Layout) -> anyhow::Result<Cluster<Host>> {
    let start = Instant::now();
    let cluster = connect(dir, layout).await?;
    let admin = cluster.admin();
    let members: Vec<_> = layout
        .metas
        .iter()
        .map(|meta| wire::Member { id: meta.id.0, address: meta.address.clone(), voter: true })
        .collect();
    let disks = layout.disks(dir)?;
    let mut last = String::from("no answer yet");
    while start.elapsed() < START_TIMEOUT {
        match admin.status().await {
            // The first groups would avoid a disk that is not open yet, and the new cluster would be uneven.
            Ok(status)
                if status.profiles.is_empty()
                    && has_disk_down(&status)
                    && start.elapsed() < START_TIMEOUT / 2 =>
            {
                "a disk is not open yet".clone_into(&mut last);
            }
            Ok(status)
                if status.nodes.len() == layout.nodes.len()
                    && all_up(&status)
                    && status.disks.len() >= disks =>
            {
                match create_profile(&cluster).await {
                    // A new disk may count as down until a heartbeat has reported it.
                    Err(error) if has_disk_down(&status) => last = format!("{error:#}"),
                    created => return created.map(|()| cluster),
                }
            }
            Ok(status) => {
                let (up, nodes, known) = (count_up(&status), layout.nodes.len(), status.disks.len());
                last = format!("{up} of {nodes} nodes are up, {known} of {disks} disks are known");
            }
            Err(error) if error.code() == Some(proto::ErrorCode::NotBootstrapped) => {
                let id = admin.bootstrap(members.clone()).await.context("cannot bootstrap the cluster")?;
                eprintln!("bootstrapped cluster {id}");
            }
            Err(error) => last = error.to_string(),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    bail!("the cluster did not come up within {} s: {last}", START_TIMEOUT.as_secs())
}

fn count_up(status: &wire::GetStatusReply) -> usize {
    let up = i32::from(wire::Health::Up);
    status.nodes.iter().filter(|node| node.node.as_ref().is_some_and(|node| node.health == up)).count()
}

fn all_up(status: &wire::GetStatusReply) -> bool {
    count_up(status) == status.nodes.len()
}

fn has_disk_down(status: &wire::GetStatusReply) -> bool {
    status.disks.iter().flat_map(|disk| &disk.disk).any(|disk| disk.health() != wire::Health::Up)
}

async fn create_profile(cluster: &Cluster<Host>) -> anyhow::Result<()> {
    let admin = cluster.admin();
    let profile = wire::CreateProfile {
        name: super::PROFILE.into(),
        k: 4,
        m: 2,
        shard_bytes: SHARD_BYTES,
        failure_domain: wire::Domain::Rack.into(),
        ..Default::default()
    };
    // This call succeeds without effect if the profile exists already.
    admin.create_profile(profile).await.context("cannot create the profile")?;
    Ok(())
}

/// Creates the tenant and its bucket, unless they exist.
async fn create_bucket(cluster: &Cluster<Host>) -> anyhow::Result<()> {
    let tenant = super::TENANT.parse()?;
    cluster.admin().create_tenant(&tenant).await.context("cannot create the tenant")?;
    let bucket = super::BUCKET.parse()?;
    let profile = super::PROFILE.parse()?;
    cluster.tenant(tenant).create_bucket(&bucket, &profile).await.context("cannot create the bucket")?;
    Ok(())
}
