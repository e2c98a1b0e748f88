//! IP networks, as operators and tenants write them.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;

use crate::InvalidInput;
use crate::text::quoted;

/// The most networks of one access key.
pub const NETWORKS_MAX: usize = 32;
/// A computer chooses the rest of its IPv6 address itself, and changes it daily.
const SUBNET_BITS: u8 = 64;

/// The addresses with a common prefix, such as `192.0.2.0/28` or `2001:db8::/48`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(IpNet);

impl Network {
    /// The smallest network in which the client with this address stays: an IPv4 address, or an IPv6 subnet.
    pub fn around(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V6(address) if address != Ipv6Addr::LOCALHOST => {
                Self(IpNet::new_assert(address.into(), SUBNET_BITS).trunc())
            }
            address => Self(address.into()),
        }
    }

    /// Whether the address lies in the network. An IPv4 address may have the form of an IPv6 one.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether the network has all IPv4 addresses, or all IPv6 addresses.
    pub fn is_everything(&self) -> bool {
        self.0.prefix_len() == 0
    }

    /// Parses the networks of an access key, which commas, semicolons or white space may separate. Each one appears once in the result.
    ///
    /// # Errors
    ///
    /// When one is malformed or has all addresses, or they are too many.
    pub fn of_key<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Self>, InvalidInput> {
        let is_separator = |letter: char| letter.is_whitespace() || [',', ';', '\u{feff}'].contains(&letter);
        let mut networks = Vec::new();
        for word in
            texts.into_iter().flat_map(|text| text.split(is_separator)).filter(|word| !word.is_empty())
        {
            let network: Self = word.parse()?;
            if network.is_everything() {
                return Err(InvalidInput::new(format!(
                    "{network} has all addresses: name the networks in which the key's programs run"
                )));
            }
            if !networks.contains(&network) {
                networks.push(network);
            }
            if networks.len() > NETWORKS_MAX {
                return Err(InvalidInput::new(format!(
                    "an access key has at most {NETWORKS_MAX} networks: name larger ones"
                )));
            }
        }
        Ok(networks)
    }
}

impl FromStr for Network {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let wrong = || {
            InvalidInput::new(format!(
                "{} is not an IP address, or a network such as 192.0.2.0/28",
                quoted(text)
            ))
        };
        let (first, prefix) = text.split_once('/').map_or((text, None), |(first, rest)| (first, Some(rest)));
        let first = first.parse::<IpAddr>().map_err(|_| wrong())?.to_canonical();
        let prefix = prefix.map_or(Ok(IpNet::from(first).prefix_len()), str::parse).map_err(|_| wrong())?;
        let network = IpNet::new(first, prefix).map_err(|_| wrong())?;
        if network.network() != first {
            return Err(InvalidInput::new(format!(
                "{} is ambiguous: write {first} alone, or {} for the whole network",
                quoted(text),
                network.trunc()
            )));
        }
        Ok(Self(network))
    }
}

/// A single address has no prefix length.
impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.prefix_len() == self.0.max_prefix_len() { self.0.addr().fmt(f) } else { self.0.fmt(f) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(typed: &str) -> Result<Vec<String>, InvalidInput> {
        Ok(Network::of_key([typed])?.iter().map(ToString::to_string).collect())
    }

    /// A list may be pasted from anywhere, and gets one spelling.
    #[test]
    fn lists_get_one_spelling() {
        let typed = "\u{feff}192.0.2.7/32, 2001:DB8:0::/48;\r\n::ffff:192.0.2.7\u{a0}198.51.100.0/24\n";
        assert_eq!(texts(typed).unwrap(), ["192.0.2.7", "2001:db8::/48", "198.51.100.0/24"]);
        let many = Vec::from_iter((0..=NETWORKS_MAX).map(|last| format!("192.0.2.{last}"))).join(" ");
        for wrong in
            ["mairie", "10.0.0.0/33", "10.0.0.0/", "10.0.0.1/24", "0.0.0.0/0", "::/0", "010.0.0.1", &many]
        {
            assert!(texts(wrong).is_err(), "{wrong}");
        }
    }

    /// A socket for both families shows IPv4 clients as IPv6 addresses. They belong to no IPv6 network.
    #[test]
    fn families_stay_apart() {
        let has = |network: &str, address: &str| {
            network.parse::<Network>().unwrap().contains(address.parse().unwrap())
        };
        assert!(has("192.0.2.0/28", "192.0.2.15") && !has("192.0.2.0/28", "192.0.2.16"));
        assert!(has("192.0.2.0/28", "::ffff:192.0.2.1") && !has("::/8", "::ffff:192.0.2.1"));
        assert!(has("2001:db8::/48", "2001:db8:0:7::1") && !has("2001:db8::/48", "2001:db8:1::1"));
    }

    proptest::proptest! {
        /// The network that is proposed for an address contains it, and is accepted as typed.
        #[test]
        fn proposals_are_accepted(address: IpAddr) {
            let network = Network::around(address);
            proptest::prop_assert!(network.contains(address));
            proptest::prop_assert_eq!(Network::of_key([&*network.to_string()]).unwrap(), [network]);
        }
    }
}
