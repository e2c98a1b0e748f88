//! The address of a client behind proxies.
//!
//! Each proxy appends the address of its peer to a header, and a client can send that header with any content. So the header is
//! read from its end, and an entry counts only if a trusted proxy has written it. Only one header is read, because a proxy passes
//! the other one on as the client sent it.

use std::net::{IpAddr, SocketAddr};

use hyper::http::HeaderMap;
use serde::Deserialize;

/// The proxies whose word on a client's address counts.
#[derive(Debug, Default)]
pub struct Proxies {
    /// The addresses of the proxies.
    pub networks: Vec<Network>,
    /// The header that they write.
    pub header: ProxyHeader,
}

/// The header to which the proxies append the address of their peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProxyHeader {
    /// `X-Forwarded-For`.
    #[default]
    XForwardedFor,
    /// The header of RFC 7239.
    Forwarded,
}

/// The addresses with a common prefix.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct Network(proto::network::Network);

impl Proxies {
    /// The first address on the way back from `peer` that is not a trusted proxy. If a proxy names no address, it counts as the
    /// client itself.
    pub fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let name = match self.header {
            ProxyHeader::XForwardedFor => "x-forwarded-for",
            ProxyHeader::Forwarded => "forwarded",
        };
        let mut entries =
            headers.get_all(name).iter().rev().flat_map(|line| split_back(line.as_bytes(), b','));
        let mut client = peer.to_canonical();
        while self.networks.iter().any(|network| network.0.contains(client))
            && let Some(earlier) = entries.next().and_then(|entry| self.address(entry))
        {
            client = earlier.to_canonical();
        }
        client
    }

    fn address(&self, entry: &[u8]) -> Option<IpAddr> {
        let text = match self.header {
            ProxyHeader::XForwardedFor => entry,
            ProxyHeader::Forwarded => split_back(entry, b';').find_map(|pair| {
                let (name, value) = pair.split_at_checked("for=".len())?;
                name.eq_ignore_ascii_case(b"for=").then_some(value)
            })?,
        };
        let text = str::from_utf8(text).ok()?.trim_matches('"');
        let with_port = text.parse().map(|address: SocketAddr| address.ip());
        with_port.or_else(|_| text.trim_matches(['[', ']']).parse()).ok()
    }
}

/// The pieces between the separators outside of quotes, the last one first. An open quote at the start cannot hide the end.
fn split_back(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let (text, mut is_quoted) = (rest?, false);
        let at = (0..text.len()).rev().find(|&at| {
            let is_escaped = is_quoted && text[..at].ends_with(b"\\");
            is_quoted ^= text[at] == b'"' && !is_escaped;
            text[at] == separator && !is_quoted
        });
        rest = at.map(|at| &text[..at]);
        Some(text[at.map_or(0, |at| at + 1)..].trim_ascii())
    })
}

impl TryFrom<String> for Network {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let network: proto::network::Network = text.parse().map_err(|error| format!("{error}"))?;
        if network.is_everything() {
            return Err(format!("{text:?} would let every client choose its address: list only the proxies"));
        }
        Ok(Self(network))
    }
}

#[cfg(test)]
mod tests {
    use hyper::http::HeaderValue;

    use super::*;

    fn client(header: ProxyHeader, peer: &str, lines: &[(&'static str, &str)]) -> String {
        let networks = ["10.0.0.0/24", "fd00::1"].map(|text| text.to_owned().try_into().unwrap()).to_vec();
        let mut headers = HeaderMap::new();
        for (name, line) in lines {
            headers.append(*name, HeaderValue::from_bytes(line.as_bytes()).unwrap());
        }
        Proxies { networks, header }.client(peer.parse().unwrap(), &headers).to_string()
    }

    /// Only the entries that trusted proxies have appended count.
    #[test]
    fn clients_cannot_choose_their_address() {
        for (peer, lines, expected) in [
            ("10.0.1.1", &["192.0.2.66"][..], "10.0.1.1"),
            ("::a00:1", &["192.0.2.66"], "::a00:1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("::ffff:10.0.0.1", &["192.0.2.66, 192.0.2.7"], "192.0.2.7"),
            ("fd00::1", &["192.0.2.66", "192.0.2.7:4000, 10.0.0.2"], "192.0.2.7"),
            ("10.0.0.1", &["é\"192.0.2.66, 2001:db8::7"], "2001:db8::7"),
            ("10.0.0.1", &["192.0.2.66, unknown"], "10.0.0.1"),
        ] {
            let lines = lines.iter().map(|line| ("x-forwarded-for", *line));
            let lines: Vec<_> = lines.chain([("forwarded", "for=192.0.2.66")]).collect();
            assert_eq!(client(ProxyHeader::XForwardedFor, peer, &lines), expected, "{lines:?}");
        }
        for (line, expected) in [
            ("for=192.0.2.66, proto=https;For=192.0.2.7", "192.0.2.7"),
            (r#"for="192.0.2.66, for="[2001:db8::7]:4000""#, "2001:db8::7"),
            (r#"for="[2001:db8::7]";host="a\",for=192.0.2.66;b=\\""#, "2001:db8::7"),
            ("for=192.0.2.66, for=_hidden", "10.0.0.1"),
            ("for=192.0.2.66, proto=https", "10.0.0.1"),
        ] {
            let lines = [("forwarded", line), ("x-forwarded-for", "192.0.2.66")];
            assert_eq!(client(ProxyHeader::Forwarded, "10.0.0.1", &lines), expected, "{line}");
        }
    }

    /// A network that is malformed, ambiguous or the whole internet is refused.
    #[test]
    fn networks_are_checked() {
        for text in ["proxy", "10.0.0.0/33", "10.0.0.0/", "10.0.0.1/24", "0.0.0.0/0", "::/0"] {
            assert!(Network::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
