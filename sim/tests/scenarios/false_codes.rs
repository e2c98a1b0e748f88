//! A leader names a false erasure code for a rebuild, while the node's map has the true one.

use std::sync::Arc;

use bytes::Bytes;
use env::Lock;
use proto::wire::command::Action;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{frame, wire};
use simhost::Death;
use simhost::net::{Sent, Tap, Verdict};

use crate::calls::request_of;
use crate::small::*;
use crate::{leader_and_followers, scenario};

/// Turns the code 2+1 into three copies, under which any shard of a stripe passes for any other.
#[derive(Default)]
struct Liar {
    /// The number of times that a node has asked the voters.
    questions: Lock<u32>,
}

impl Tap for Liar {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        if let Some(Call::ConfirmDrops(_)) = request_of(sent).and_then(|request| request.call) {
            *self.questions.lock() += 1;
        }
        if sent.opener || sent.index > 0 || sent.bytes.len() < frame::LENGTH_BYTES {
            return Verdict::Pass;
        }
        let Ok(mut response) = frame::decode::<wire::Response>(sent.bytes.slice(frame::LENGTH_BYTES..))
        else {
            return Verdict::Pass;
        };
        match &mut response.result {
            Some(Reply::TakeWork(work)) => {
                for placement in work.rebuilds.iter_mut().flat_map(|rebuild| &mut rebuild.placement) {
                    (placement.k, placement.m) = (1, 2);
                }
            }
            Some(Reply::ListGroupExtents(page)) => {
                page.extents.iter_mut().for_each(|extent| extent.length /= 2)
            }
            _ => return Verdict::Pass,
        }
        Verdict::Replace(frame::encode(&response).unwrap())
    }
}

/// The voters are asked about the code that would decode, and not about that of the map. So no wrong shard is stored.
#[test]
fn a_true_map_confirms_no_false_code() {
    let mut plan = plan(4);
    plan.metas = 3;
    scenario(plan, async |cluster, world| {
        let content = Bytes::from([vec![1; SHARD_BYTES], vec![2; SHARD_BYTES]].concat());
        let (bucket, key) = (bucket(cluster).await, "a".parse().unwrap());
        bucket.put(&key, content.clone(), Default::default()).await.unwrap();
        world.sleep(3 * SECOND).await;
        let (shard, from) = first_shard(&extent(cluster));
        let to = spare_disk(cluster);

        // Without its old disk, the shard has to be decoded.
        node_of(cluster, from).process.kill(Death::Power, 3_600 * SECOND);
        let liar = Arc::new(Liar::default());
        world.network().set_tap(Some(liar.clone()));
        let group = extent(cluster).group;
        let slot =
            wire::MoveSlot { group: group.id.0, slot: 0, epoch: group.epoch.0, to_disk: to.0, task: 0 };
        leader_and_followers(cluster).0.server().unwrap().propose(Action::MoveSlot(slot)).await.unwrap();
        world.sleep(40 * SECOND).await;
        assert!(*liar.questions.lock() > 0, "the node never came to decode");
        assert!(!has(cluster, (shard, to)), "a shard was stored under the false code");

        world.network().set_tap(None);
        until(cluster, || has(cluster, (shard, to)) && extent(cluster).missing == 0).await;
        let mut stream = bucket.get(&key, Default::default()).await.unwrap();
        let mut read = Vec::new();
        while let Some(piece) = stream.next().await.unwrap() {
            read.extend_from_slice(&piece);
        }
        assert!(read == content, "the object has other bytes");
    });
}
