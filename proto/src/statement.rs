//! The statements that holders of certificates sign.
//!
//! ```text
//! "cadole statement 1" | 0 | kind u8 | cluster id, 16 bytes | content
//! ```
//!
//! The same keys sign TLS handshakes, whose messages begin with 64 spaces (RFC 8446, section 4.4.3). So neither kind of
//! signature can be used as the other.

use prost::Message;

use crate::wire::{KeyAnswer, KeyRequest};

/// A statement about one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statement<'a> {
    /// The signer's clock has shown this time, in milliseconds.
    Clock(u64),
    /// The signer was short of space at this time, in milliseconds.
    Full(u64),
    /// The signer wants this encoded [`ChangeRequest`](crate::wire::ChangeRequest) carried out.
    Change(&'a [u8]),
    /// The signer wants its certificate renewed. The authority knows no cluster, so the id is empty.
    Renewal,
    /// The signer has written or compared the extents of this encoded [`Swaps`](crate::wire::Swaps).
    Swaps(&'a [u8]),
}

impl Statement<'_> {
    /// The bytes that are signed.
    pub fn encode(self, cluster_id: &[u8]) -> Vec<u8> {
        let with = |kind: u8, content: &[u8]| encode(kind, cluster_id, content);
        match self {
            Self::Clock(time_ms) => with(1, &time_ms.to_le_bytes()),
            Self::Full(time_ms) => with(2, &time_ms.to_le_bytes()),
            Self::Change(request) => with(3, request),
            Self::Renewal => with(4, &[]),
            Self::Swaps(swaps) => with(5, swaps),
        }
    }
}

impl KeyRequest {
    /// The bytes that the service signs.
    pub fn statement(&self, cluster_id: &[u8]) -> Vec<u8> {
        encode(6, cluster_id, &Self { signature: None, ..self.clone() }.encode_to_vec())
    }
}

impl KeyAnswer {
    /// The bytes that the gateway signs.
    pub fn statement(&self, cluster_id: &[u8]) -> Vec<u8> {
        encode(7, cluster_id, &Self { signature: None, ..self.clone() }.encode_to_vec())
    }
}

fn encode(kind: u8, cluster_id: &[u8], content: &[u8]) -> Vec<u8> {
    [b"cadole statement 1\0", &[kind][..], cluster_id, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored signatures stay valid only as long as these bytes stay the same.
    #[test]
    fn golden_bytes() {
        let encode = |statement: Statement<'_>| statement.encode(b"0123456789abcdef");
        assert_eq!(
            encode(Statement::Clock(258)),
            b"cadole statement 1\0\x010123456789abcdef\x02\x01\0\0\0\0\0\0"
        );
        assert_eq!(encode(Statement::Full(1)), b"cadole statement 1\0\x020123456789abcdef\x01\0\0\0\0\0\0\0");
        assert_eq!(encode(Statement::Change(b"x")), b"cadole statement 1\0\x030123456789abcdefx");
        assert_eq!(encode(Statement::Swaps(b"x")), b"cadole statement 1\0\x050123456789abcdefx");
        assert_eq!(Statement::Renewal.encode(&[]), b"cadole statement 1\0\x04");
        let request =
            KeyRequest { tenant: "t".into(), signature: Some(Default::default()), ..Default::default() };
        assert_eq!(request.statement(b"id"), b"cadole statement 1\0\x06id\x0a\x01t");
        let answer =
            KeyAnswer { tenant: "t".into(), signature: Some(Default::default()), ..Default::default() };
        assert_eq!(answer.statement(b"id"), b"cadole statement 1\0\x07id\x0a\x01t");
    }
}
