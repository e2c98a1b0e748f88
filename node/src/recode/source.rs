//! The bytes of an old extent, in order.
//!
//! Each stripe is read with all its shards, and its parity has to fit. That reveals as many wrong shards as the code tolerates
//! losses. The digests would not do, since a node can forge a shard with the right digest.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use env::DaemonEnv;
use proto::{ErrorCode, Failure, InvalidInput, ObjectHint, TenantTag};

use super::extent::RemoteExtent;
use crate::repair::fetch::Fetched;
use crate::run::{ExpectedShard, runs};

pub(super) struct Source<'a, E: DaemonEnv> {
    extent: &'a RemoteExtent<'a, E>,
    unread: &'a [ExpectedShard],
    ready: VecDeque<Bytes>,
    pub(super) tenant_tag: TenantTag,
    /// The hint that most shards of the first stripe have, if it is valid.
    pub(super) hint: Option<ObjectHint>,
}

impl<'a, E: DaemonEnv> Source<'a, E> {
    /// Reads the first run.
    pub(super) async fn open(extent: &'a RemoteExtent<'a, E>) -> Result<Self, Failure> {
        let mut source = Self {
            extent,
            unread: &extent.shards,
            ready: VecDeque::new(),
            tenant_tag: TenantTag(0),
            hint: None,
        };
        source.read_run().await?;
        Ok(source)
    }

    /// The next bytes.
    pub(super) async fn take(&mut self, length: usize) -> Result<Bytes, Failure> {
        let mut taken = BytesMut::with_capacity(length);
        while taken.len() < length {
            match self.ready.front_mut() {
                None => self.read_run().await?,
                Some(piece) if piece.is_empty() => drop(self.ready.pop_front()),
                Some(piece) => {
                    taken.extend_from_slice(&piece.split_to(piece.len().min(length - taken.len())))
                }
            }
        }
        Ok(taken.freeze())
    }

    async fn read_run(&mut self) -> Result<(), Failure> {
        let extent = self.extent;
        let run = runs(self.unread, extent.node.options.run_bytes).next();
        let run = run.ok_or_else(|| InvalidInput::new("the old extent has no more bytes"))?;
        self.unread = &self.unread[run.len()..];
        for (ExpectedShard { name, .. }, stripe) in run.iter().zip(extent.read(run).await?) {
            if name.stripe.0 == 0
                && let Some(usual) = most_common(&stripe)
            {
                self.tenant_tag = usual.tenant_tag;
                self.hint = ObjectHint::decode(usual.hint.clone()).ok();
            }
            let has_one_owner = stripe.iter().all(|shard| shard.tenant_tag == self.tenant_tag);
            let shards = Vec::from_iter(stripe.into_iter().map(|shard| shard.bytes));
            if !has_one_owner || !extent.codec.verify(&shards).unwrap_or(false) {
                let text = format!(
                    "the stripe of shard {name} contradicts itself: type `clusterctl scrub start --deep`"
                );
                return Err(Failure::new(ErrorCode::DamagedShard, text));
            }
            // The padding is behind the last byte of the extent, so it is never taken.
            self.ready.extend(shards.into_iter().take(extent.codec.geometry().k()));
        }
        Ok(())
    }
}

fn most_common(stripe: &[Fetched]) -> Option<&Fetched> {
    stripe.iter().max_by_key(|shard| stripe.iter().filter(|other| other.hint == shard.hint).count())
}
