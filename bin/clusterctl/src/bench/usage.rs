//! The resources that a measurement uses, read from `/proc`; see proc(5).

use std::fs;

use anyhow::Context;

/// The resources of this process, of the daemons on this machine, and of its network.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) client: Processes,
    /// The daemons that `--server-pid` names; none without that option.
    pub(super) servers: Option<Processes>,
    /// The IP packets of all programs on this machine, with their headers.
    pub(super) network: Option<Traffic>,
}

/// The resources of some processes together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Processes {
    /// User and system time.
    pub(super) cpu_seconds: f64,
    /// Resident memory at the last reading.
    pub(super) memory_bytes: u64,
    /// Transfers of block devices; none for the processes of other users.
    pub(super) disks: Option<Traffic>,
}

/// Bytes in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Traffic {
    /// Read or received.
    pub(super) bytes_in: u64,
    /// Written or sent.
    pub(super) bytes_out: u64,
}

impl Usage {
    /// Reads the counters of this process, of the daemons `servers`, and of the network.
    ///
    /// # Errors
    ///
    /// When a process does not exist.
    pub(super) fn until_now(servers: &[u32]) -> anyhow::Result<Self> {
        let of_server = |pid: &u32| {
            Processes::of(&pid.to_string())
                .with_context(|| format!("--server-pid {pid}: there is no such process"))
        };
        let servers = servers.iter().map(of_server).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self {
            client: Processes::of("self").context("cannot read the CPU time of this process from /proc")?,
            servers: servers.into_iter().reduce(Processes::plus),
            network: network(&read("net/netstat"), &read("net/snmp6")),
        })
    }

    /// The resources used since `before`.
    pub(super) fn since(self, before: Self) -> Self {
        Self {
            client: self.client.since(before.client),
            servers: self.servers.zip(before.servers).map(|(now, before)| now.since(before)),
            network: combined(self.network, before.network, u64::saturating_sub),
        }
    }
}

impl Processes {
    fn of(process: &str) -> Option<Self> {
        let [stat, status, io] = ["stat", "status", "io"].map(|file| read(&format!("{process}/{file}")));
        // Field 2, the name of the program, may contain spaces and parentheses. Fields 14 and 15 are user and system time, in
        // ticks of 1/100 s.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
        let ticks = fields.next()?.parse::<f64>().ok()? + fields.next()?.parse::<f64>().ok()?;
        let disks = number(&io, "read_bytes:").zip(number(&io, "write_bytes:"));
        Some(Self {
            cpu_seconds: ticks / 100.0,
            memory_bytes: number(&status, "VmRSS:")? * 1024,
            disks: disks.map(|(bytes_in, bytes_out)| Traffic { bytes_in, bytes_out }),
        })
    }

    fn plus(self, other: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            memory_bytes: self.memory_bytes + other.memory_bytes,
            disks: combined(self.disks, other.disks, u64::saturating_add),
        }
    }

    fn since(self, before: Self) -> Self {
        let disks = combined(self.disks, before.disks, u64::saturating_sub);
        Self { cpu_seconds: self.cpu_seconds - before.cpu_seconds, disks, ..self }
    }
}

fn combined(one: Option<Traffic>, other: Option<Traffic>, by: fn(u64, u64) -> u64) -> Option<Traffic> {
    let (one, other) = one.zip(other)?;
    Some(Traffic {
        bytes_in: by(one.bytes_in, other.bytes_in),
        bytes_out: by(one.bytes_out, other.bytes_out),
    })
}

/// The counters of IPv4 and IPv6 together. Those of interfaces would count a packet twice on bonds and VLANs.
fn network(netstat: &str, snmp6: &str) -> Option<Traffic> {
    let mut lines = netstat.lines().filter(|line| line.starts_with("IpExt:")).map(str::split_whitespace);
    let counters = lines.next()?.zip(lines.next()?);
    let both = |name: &str| {
        let ipv4: u64 = counters.clone().find(|(found, _)| *found == name)?.1.parse().ok()?;
        Some(ipv4 + number(snmp6, &format!("Ip6{name}")).unwrap_or(0))
    };
    Some(Traffic { bytes_in: both("InOctets")?, bytes_out: both("OutOctets")? })
}

/// The text of a file below `/proc`, which is empty if the file cannot be read.
fn read(file: &str) -> String {
    fs::read_to_string(format!("/proc/{file}")).unwrap_or_default()
}

/// The number in the line that begins with `key`.
fn number(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error names a process that does not exist, and the counters of this process can be read.
    #[test]
    fn processes_are_known() {
        let missing = Usage::until_now(&[u32::MAX]).expect_err("no such process");
        assert!(missing.to_string().contains("--server-pid 4294967295"), "{missing}");
        let own = Usage::until_now(&[std::process::id()]).expect("it runs");
        assert!(own.servers.is_some_and(|servers| servers.cpu_seconds <= own.client.cpu_seconds));
        let Processes { cpu_seconds, memory_bytes, .. } = own.since(own).client;
        assert!(cpu_seconds.abs() < 1e-9 && memory_bytes > 0);
    }

    /// Both versions of IP count, and a machine may lack IPv6.
    #[test]
    fn packets_are_counted() {
        let netstat = "TcpExt: A\nTcpExt: 9\nIpExt: InNoRoutes InOctets OutOctets\nIpExt: 0 100 200\n";
        assert_eq!(network(netstat, ""), Some(Traffic { bytes_in: 100, bytes_out: 200 }));
        assert_eq!(
            network(netstat, "Ip6InOctets \t1\nIp6OutOctets \t2\n"),
            Some(Traffic { bytes_in: 101, bytes_out: 202 })
        );
        assert_eq!(network("", ""), None);
    }
}
