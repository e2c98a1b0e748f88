//! Everything that a machine needs to join a new cluster, as one argument.

use std::net::IpAddr;
use std::str::FromStr;
use std::{fmt, fs};

use os::ca::Token;
use proto::{Identity, InvalidInput, check_address};

/// The DNS name or the IP address of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostName(String);

impl FromStr for HostName {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let host = Self(text.trim().trim_matches(['[', ']']).to_ascii_lowercase());
        let is_name = host.0.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'));
        let is_usable =
            host.ip().map_or(is_name, |ip| !ip.is_unspecified()) && check_address(&host.at(1)).is_ok();
        is_usable.then_some(host).ok_or_else(|| {
            InvalidInput::new(format!(
                "{text:?} is not a valid host: use a DNS name or an IP address, without a port"
            ))
        })
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl HostName {
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.0.parse().ok()
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_loopback())
    }

    /// The address at which other machines reach a port.
    pub(crate) fn at(&self, port: u16) -> String {
        if self.0.contains(':') { format!("[{self}]:{port}") } else { format!("{self}:{port}") }
    }

    /// The address on which the machine listens. Debian resolves a machine's own name to loopback, so a name stands for all
    /// interfaces.
    pub(crate) fn listen(&self, port: u16) -> String {
        if self.ip().is_some() { self.at(port) } else { all_interfaces(port) }
    }
}

/// The address of all interfaces. It includes IPv6 only if other machines can reach this one that way, since a daemon with such an
/// address does not start once IPv6 is switched off.
pub(crate) fn all_interfaces(port: u16) -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    // With this setting, a socket of IPv6 would refuse IPv4.
    let serves_both = read("/proc/sys/net/ipv6/bindv6only").trim() == "0";
    if serves_both && has_global_address(&read("/proc/net/if_inet6")) {
        format!("[::]:{port}")
    } else {
        format!("0.0.0.0:{port}")
    }
}

/// Each line has an address, its interface, the length of its prefix, and its scope, which is 00 unless it is only local.
fn has_global_address(addresses: &str) -> bool {
    addresses.lines().any(|line| line.split_whitespace().nth(3) == Some("00"))
}

/// The roles of a machine in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Machine {
    pub(super) host: HostName,
    /// The machines of all metadata servers.
    pub(super) metas: Vec<HostName>,
    /// A metadata server, a storage node, or both.
    pub(super) daemons: Vec<Identity>,
}

/// `HOST+META,META,META+TOKEN`, with a token for each daemon.
#[derive(Clone)]
pub(super) struct Invitation {
    pub(super) machine: Machine,
    pub(super) tokens: Vec<Token>,
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.machine.fmt(f)
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.machine.host, listed(&self.machine.metas))?;
        self.tokens.iter().try_for_each(|token| write!(f, "+{token}"))
    }
}

impl FromStr for Invitation {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let parse = || {
            let mut parts = text.trim().split('+');
            let host = parts.next()?.parse().ok()?;
            let metas = parts.next()?.split(',').map(|meta| meta.parse().ok()).collect::<Option<_>>()?;
            let tokens: Vec<Token> = parts.map(|token| token.parse().ok()).collect::<Option<_>>()?;
            let daemons: Vec<_> = tokens.iter().map(|token| token.identity.clone()).collect();
            let is_whole = matches!(
                daemons[..],
                [Identity::Meta(_) | Identity::Node(_)] | [Identity::Meta(_), Identity::Node(_)]
            );
            is_whole.then_some(Self { machine: Machine { host, metas, daemons }, tokens })
        };
        parse().ok_or_else(|| InvalidInput::new("the token is incomplete: copy the whole line that `cadoled init` printed on the first machine"))
    }
}

/// `a,b,c`.
pub(super) fn listed(hosts: &[HostName]) -> String {
    hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names and addresses of both families are hosts. Ports, lists and text that would break a file are not.
    #[test]
    fn hosts_parse() {
        let addresses = |text: &str| text.parse::<HostName>().map(|host| [host.at(1), host.listen(1)]).ok();
        assert_eq!(addresses(" Meta-1.example.org").unwrap(), ["meta-1.example.org:1", &all_interfaces(1)]);
        assert_eq!(addresses("[fd00::1]").unwrap(), ["[fd00::1]:1", "[fd00::1]:1"]);
        for wrong in ["", "a:7101", "10.0.0.1:7101", "0.0.0.0", "a+b", "a,b", "a\"b", "a b"] {
            assert_eq!(addresses(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn local_addresses_of_ipv6_do_not_count() {
        let local = "00000000000000000000000000000001 01 80 10 80 lo\nfe800000000000000000000000000002 02 40 20 80 eth0\n";
        assert!(!has_global_address(local));
        assert!(has_global_address(&format!("{local}fd000000000000000000000000000002 02 40 00 80 eth0\n")));
    }

    /// An invitation reads back. One that is cut inside a token is refused.
    #[test]
    fn invitations_read_back() {
        let token = |holder| format!("{holder},a:7001,{},{}", "ab".repeat(32), "cd".repeat(16));
        let text = format!("b+a,b,c+{}+{}", token("meta/2"), token("node/2"));
        assert_eq!(format!("{text}\r\n").parse::<Invitation>().unwrap().to_string(), text);
        let whole = (0..text.len()).filter(|end| text[..*end].parse::<Invitation>().is_ok());
        assert_eq!(whole.collect::<Vec<_>>(), [text.rfind('+').unwrap()]);
        assert!(format!("b+a+{}", token("operator/eve")).parse::<Invitation>().is_err());
    }
}
