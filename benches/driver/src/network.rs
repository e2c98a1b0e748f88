//! `cargo xtask bench network` compares TCP and QUIC, with the cluster in one network namespace and its client in another.

use std::fs;
use std::path::Path;

use anyhow::Context;
use support::cluster::{self, Cluster};
use support::run;

use super::cluster::SHAPE;
use super::load::{Figures, Load, cases, compare};
use super::machine;

const SIZES: [u32; 2] = [64 << 10, 4 << 20];

pub(super) fn run(load: Load, bin: &Path, dir: &Path) -> anyhow::Result<()> {
    println!("{}; {} in flight, {} s each", machine(), load.concurrency, load.seconds);
    let (cases, home) = (cases(&SIZES), dir.join("cluster"));
    for packet_bytes in [1500, 9000] {
        let link = Link::new(packet_bytes).context("network namespaces need root and iproute2")?;
        let measure = |tcp: bool| -> anyhow::Result<Vec<Figures>> {
            drop(Cluster::start(bin, &home, &SHAPE)?);
            for name in ["metas", "nodes"] {
                cluster::configure(&home, name, &format!("network.tcp = {tcp}"))?;
            }
            let cluster = Cluster::start_between(bin, &home, &link.servers, &link.clients)?;
            let measured = cases
                .iter()
                .map(|(workload, bytes)| Ok(load.measure(&cluster, *workload, *bytes)?.0))
                .collect();
            drop(cluster);
            fs::remove_dir_all(&home)?;
            measured
        };
        let table = compare(&cases, ["TCP", "QUIC"], &measure(true)?, &measure(false)?);
        println!("packets of {packet_bytes} bytes\n{table}");
    }
    Ok(())
}

/// Two new network namespaces with a virtual Ethernet cable between them. Dropping the link removes them.
pub(super) struct Link {
    pub(super) servers: String,
    pub(super) clients: String,
}

impl Link {
    pub(super) fn new(packet_bytes: u32) -> anyhow::Result<Self> {
        let [servers, clients] =
            ["servers", "clients"].map(|side| format!("cadole-{side}-{}", std::process::id()));
        let link = Self { servers, clients };
        let Self { servers, clients } = &link;
        ip(&format!("netns add {servers}"))?;
        ip(&format!("netns add {clients}"))?;
        ip(&format!("-n {servers} link add cable type veth peer name cable netns {clients}"))?;
        for (host, side) in [(1, servers), (2, clients)] {
            ip(&format!("-n {side} address add 192.0.2.{host}/24 dev cable"))?;
            ip(&format!("-n {side} link set cable mtu {packet_bytes} up"))?;
            ip(&format!("netns exec {side} sysctl -q net.ipv4.conf.cable.route_localnet=1"))?;
        }
        ip(&format!("-n {servers} link set lo mtu {packet_bytes} up"))?;
        // A development cluster listens on 127.0.0.1. Clients have no loopback, and reach that address over the cable.
        ip(&format!("-n {clients} route add 127.0.0.1 via 192.0.2.1"))?;
        Ok(link)
    }

    /// Limits both directions to a rate in the notation of `tc`, such as `100mbit`.
    pub(super) fn limit(&self, rate: &str) -> anyhow::Result<()> {
        for side in [&self.servers, &self.clients] {
            ip(&format!(
                "netns exec {side} tc qdisc add dev cable root tbf rate {rate} burst 128k latency 100ms"
            ))?;
        }
        Ok(())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        for side in [&self.servers, &self.clients] {
            // `ip` prints the reason of a failure.
            let _ = ip(&format!("netns delete {side}"));
        }
    }
}

fn ip(arguments: &str) -> anyhow::Result<()> {
    run::check(&mut run::words(&format!("ip {arguments}")))
}
