//! Damage destroys the shards that it hits. Near the end of a log, it may also destroy later ones.

use std::time::Duration;

use futures_util::future::join_all;
use simhost::{Death, World, WorldOptions};

use super::*;
use crate::world::testing::{PATH, Store, name, shard, store};

fn places_in(store: &Store) -> RecordPlaces {
    (0..9).filter_map(|stripe| Some((name(stripe), store.place(name(stripe)).unwrap()?))).collect()
}

/// The effect of damage that begins `pages` after the start of a shard's record.
async fn weighed(host: &Host, whole: &RecordPlaces, stripe: u32, pages: u64, stale: bool) -> Harm {
    let device = host.disk(PATH).unwrap();
    let RecordPlace { file, offset, .. } = whole[&name(stripe)].clone();
    let (offset, bytes) = (offset + pages * PAGE as u64, PAGE as u64);
    let damage = if stale { Damage::StaleOnce { offset, bytes } } else { Damage::Zero { offset, bytes } };
    weigh(host, &device, whole, (&file, &damage)).await.unwrap()
}

fn names(stripes: &[u32]) -> BTreeSet<ShardName> {
    stripes.iter().map(|stripe| name(*stripe)).collect()
}

/// Damage in the middle of the log destroys only the record that it hits. In the last batch of records, it endangers
/// all later ones, too, and destroys them if the index has forgotten them. A damaged deletion may restore the deleted shard.
/// A stale read only endangers shards.
#[test]
fn what_damage_costs() {
    let world = World::new(WorldOptions::new(1));
    let host = world.add_host("a", "node/1".parse().unwrap());
    host.insert_disk(PATH, 64 << 20);
    let test = async {
        let store = store(&host).await;
        store.put(shard(0), Priority::Client).await.unwrap();
        store.put(shard(1), Priority::Client).await.unwrap();
        store.delete(name(1)).await.unwrap();
        store.put(shard(2), Priority::Client).await.unwrap();
        join_all((3..6).map(|stripe| store.put(shard(stripe), Priority::Client))).await;
        let whole = places_in(&store);

        let middle = weighed(&host, &whole, 0, 0, false).await;
        assert_eq!((middle.now, middle.later, middle.forgets), (names(&[0]), names(&[0]), false));
        let payload = weighed(&host, &whole, 0, 1, false).await;
        assert_eq!((payload.now, payload.later, payload.forgets), (names(&[0]), names(&[]), false));
        // Shard 1 follows shard 0, and the deletion of shard 1 follows next.
        let deletion = weighed(&host, &whole, 0, 4, false).await;
        assert_eq!((deletion.now, deletion.later, deletion.forgets), (names(&[]), names(&[]), true));
        let end = weighed(&host, &whole, 3, 1, false).await;
        assert_eq!((end.now, end.later), (names(&[3]), names(&[3, 4, 5])));
        assert_eq!(end.torn, names(&[]));
        let stale = weighed(&host, &whole, 3, 1, true).await;
        assert_eq!((stale.now, stale.later), (names(&[]), names(&[3, 4, 5])));

        host.kill(Death::Power);
        assert!(host.kvs().remove_at_rest(&index_of(PATH)));
        let end = weighed(&host, &whole, 3, 1, false).await;
        assert_eq!((end.now, end.torn), (names(&[3, 4, 5]), names(&[4, 5])));
        let middle = weighed(&host, &whole, 0, 0, false).await;
        assert_eq!((middle.now, middle.torn), (names(&[0]), names(&[])));
    };
    world.run(Duration::from_secs(100), test).unwrap();
}
