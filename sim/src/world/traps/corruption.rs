//! A new shard of a recoding gets a wrong byte on its way, with checksums that fit it.
//!
//! A writer with bad memory, or one that lies, has this effect. Only the comparison by the second node can notice it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use codec::block_checksums;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ExtentId, frame, wire};
use simhost::net::Sent;

use crate::world::traffic::parse;

/// The changed writes.
#[derive(Default)]
pub(super) struct Corruption {
    /// Those without an answer, by connection and stream.
    under_way: BTreeMap<(u64, u64), ExtentId>,
    /// The extents of those that a node has acknowledged.
    stored: BTreeSet<ExtentId>,
}

impl Corruption {
    /// The header of a write, with the checksum that its last block will have.
    pub(super) fn header(&mut self, sent: Sent<'_>) -> Option<Bytes> {
        let mut request: wire::Request = parse(sent.bytes)?;
        let Some(Call::WriteShard(write)) = &mut request.call else { return None };
        // A CRC is linear, so a flip of the last bit changes it in the same way whatever the other bytes are.
        *write.block_crc32c.last_mut()? ^= block_checksums(&[0])[0] ^ block_checksums(&[1])[0];
        let extent = ExtentId::from_wire(&write.shard.as_ref()?.extent).ok()?;
        self.under_way.insert((sent.connection, sent.stream), extent);
        frame::encode(&request).ok()
    }

    /// The shard behind such a header.
    pub(super) fn payload(&self, sent: Sent<'_>) -> Option<Bytes> {
        if !sent.opener || !self.under_way.contains_key(&(sent.connection, sent.stream)) {
            return None;
        }
        let mut bytes = sent.bytes.to_vec();
        *bytes.last_mut()? ^= 1;
        Some(bytes.into())
    }

    pub(super) fn note_answer(&mut self, sent: Sent<'_>, reply: &Reply) {
        if let Some(extent) = self.under_way.remove(&(sent.connection, sent.stream))
            && matches!(reply, Reply::WriteShard(_))
        {
            self.stored.insert(extent);
        }
    }

    pub(super) fn has_reached(&self, extent: ExtentId) -> bool {
        self.stored.contains(&extent)
    }

    pub(super) fn has_reached_any(&self) -> bool {
        !self.stored.is_empty()
    }
}
