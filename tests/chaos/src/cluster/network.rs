//! The network: one namespace for each machine, and a bridge in the namespace of the clients.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context;

use crate::system::{run, words};

/// The first three bytes of all addresses in namespaces.
pub(crate) const SUBNET: &str = "10.77.0";

fn ip(line: &str) -> anyhow::Result<()> {
    run(&mut words(&format!("ip {line}"))).with_context(|| format!("ip {line}"))
}

/// Creates the bridge. The caller has its own namespaces for mounts and for the network.
pub(super) fn create() -> anyhow::Result<()> {
    fs::create_dir_all("/run/netns")?;
    run(&mut words("mount -t tmpfs names /run/netns"))?;
    ip("link set lo up")?;
    // Without a fixed hardware address, a bridge takes the lowest one of its ports.
    ip("link add name switch address 02:00:00:00:00:01 up type bridge")?;
    ip(&format!("address add {SUBNET}.1/24 dev switch"))
}

/// Creates the namespace of a machine, and connects it to the bridge.
pub(super) fn attach(machine: &str, address: &str) -> anyhow::Result<()> {
    ip(&format!("netns add {machine}"))?;
    ip(&format!("link add name {machine} up master switch type veth peer name eth0 netns {machine}"))?;
    ip(&format!("-netns {machine} address add {address}/24 dev eth0"))?;
    ip(&format!("-netns {machine} link set eth0 up"))?;
    ip(&format!("-netns {machine} link set lo up"))
}

/// A command that runs its arguments in the network of a machine, or in that of the caller.
pub(super) fn within(machine: Option<&str>) -> Command {
    words(&machine.map_or("env".to_owned(), |name| format!("nsenter --net=/run/netns/{name} env")))
}

/// A table of nftables.
pub(crate) struct Filter {
    machine: Option<String>,
    table: String,
}

impl Filter {
    /// Makes the bridge drop the packets that match one of these expressions. Their senders get no error.
    pub(crate) fn drop_packets(matches: &[String]) -> anyhow::Result<Self> {
        let rules: String = matches.iter().map(|expression| format!("{expression} drop; ")).collect();
        Self::add(None, "bridge", &["prerouting", "output"], &rules)
    }

    /// Makes a machine answer this share of its TCP packets with a reset.
    pub(crate) fn reset_connections(machine: &str, percent: u64) -> anyhow::Result<Self> {
        let rule =
            format!("meta l4proto tcp numgen random mod 100 <= {} reject with tcp reset;", percent - 1);
        Self::add(Some(machine), "inet", &["input"], &rule)
    }

    fn add(machine: Option<&str>, family: &str, hooks: &[&str], rules: &str) -> anyhow::Result<Self> {
        static TABLES: AtomicU32 = AtomicU32::new(0);
        let table = format!("{family} fault{}", TABLES.fetch_add(1, Ordering::Relaxed));
        let chain =
            |hook: &&str| format!("chain at_{hook} {{ type filter hook {hook} priority 0; {rules} }}; ");
        let chains: String = hooks.iter().map(chain).collect();
        run(within(machine).arg("nft").arg(format!("table {table} {{ {chains} }}")))?;
        Ok(Self { machine: machine.map(str::to_owned), table })
    }

    pub(crate) fn remove(self) -> anyhow::Result<()> {
        run(within(self.machine.as_deref()).arg("nft").arg(format!("delete table {}", self.table)))
    }
}
