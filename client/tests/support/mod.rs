//! A cluster on simulated hosts that does as little as a client can tell from a real one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, Cluster, Options};
use codec::block_checksums;
use env::rpc::{Answer, Handler, Incoming, Local, serve};
use env::{Env, Net, Spawn};
use proto::calls::Service;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::wire::{self, Health, SlotState};
use proto::{ClusterId, ErrorCode, Failure};
use simhost::{SimEnv, World, WorldOptions};

/// Cluster time, which stands still.
const NOW_MS: u64 = 1_700_000_000_000;
/// Nodes, each with one disk of the same number.
pub const NODES: u32 = 8;

/// What a node does instead of its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Takes requests and never answers.
    Silent,
    /// Answers with this.
    Refuses(u32),
    /// Gives wrong bytes with right checksums of the right bytes.
    Rots,
}

#[derive(Default)]
pub struct State {
    /// Of the nodes.
    pub addresses: BTreeMap<u32, String>,
    pub groups: BTreeMap<u32, wire::Placement>,
    pub objects: BTreeMap<Bytes, wire::CommitObject>,
    pub versions: BTreeMap<Bytes, u64>,
    /// By group, extent, stripe, slot and disk.
    pub shards: BTreeMap<(u32, Bytes, u32, u32, u32), Bytes>,
    pub faults: BTreeMap<u32, Fault>,
    pub writes: usize,
    pub reads: usize,
    pub opens: usize,
    /// At so many writes, slot 0 of this group moves to that disk.
    pub move_at: Option<(usize, u32, u32)>,
    pub next_version: u64,
    /// Commits are refused with this code.
    pub refuses_commits: Option<ErrorCode>,
}

#[derive(Clone)]
pub struct Fake {
    state: Arc<Mutex<State>>,
    world: World,
    /// Of the metadata server.
    meta: String,
}

/// Runs a test in virtual time.
pub fn simulated<F: Future<Output = ()>>(test: impl FnOnce(World) -> F) {
    let world = World::new(WorldOptions::new(1));
    world.run(Duration::from_hours(24), test(world.clone())).expect("the test ends");
}

#[derive(Clone)]
struct Part {
    fake: Fake,
    /// None for the metadata server.
    node: Option<u32>,
}

impl Fake {
    /// Groups: 1 and 2 of 4 + 2 on disks 1 to 6 and 3 to 8, and 9 of 1 + 2 for small objects.
    pub async fn start(world: &World) -> Self {
        let mut fake = Self { state: Arc::default(), world: world.clone(), meta: String::new() };
        fake.meta = fake.serve("meta/1", None).await;
        for node in 1..=NODES {
            let address = fake.serve(&format!("node/{node}"), Some(node)).await;
            fake.state().addresses.insert(node, address);
        }
        for (id, first, k, m) in [(1, 1, 4, 2), (2, 3, 4, 2), (9, 1, 1, 2)] {
            let mut state = fake.state();
            let group = placement(id, first, k, m, &state.addresses);
            state.groups.insert(id, group);
        }
        fake
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub async fn bucket(&self) -> Bucket<SimEnv> {
        self.bucket_with_extents_of(u64::MAX).await
    }

    pub async fn bucket_with_extents_of(&self, stripes: u64) -> Bucket<SimEnv> {
        let options = Options { timeout: Duration::from_secs(20), ..Options::new(vec![self.meta.clone()]) };
        let env = self.world.add_host("tenant", "tenant/dijon".parse().unwrap()).boot();
        let cluster = Cluster::connect(env, options).await.unwrap();
        cluster.set_extent_stripes_max(stripes);
        cluster.tenant("dijon".parse().unwrap()).bucket("archive".parse().unwrap())
    }

    /// Starts a server, and returns its address.
    async fn serve(&self, me: &str, node: Option<u32>) -> String {
        let host = self.world.add_host(me, me.parse().unwrap());
        let (env, address) = (host.boot(), format!("{}:1", host.address()));
        let listener = env.net().listen(&address).await.unwrap();
        let serving = serve(env.clone(), Local::new(), listener, Part { fake: self.clone(), node });
        env.spawn().spawn("serve", serving);
        address
    }
}

fn placement(id: u32, first_disk: u32, k: u32, m: u32, addresses: &BTreeMap<u32, String>) -> wire::Placement {
    let place = |slot| wire::Place {
        disk: first_disk + slot,
        node: first_disk + slot,
        address: addresses[&(first_disk + slot)].clone(),
        health: Health::Up.into(),
        state: SlotState::Whole.into(),
        since_epoch: 1,
        ..Default::default()
    };
    wire::Placement {
        group: id,
        epoch: 1,
        k,
        m,
        shard_bytes: 65_536,
        min_durable: k + 1,
        places: (0..k + m).map(place).collect(),
        ..Default::default()
    }
}

impl Handler<SimEnv> for Part {
    fn service(&self) -> Service {
        if self.node.is_some() { Service::Shard } else { Service::Meta }
    }

    async fn handle(&self, incoming: Incoming<SimEnv>) -> Result<Answer, Failure> {
        let fault = self.node.and_then(|node| self.fake.state().faults.get(&node).copied());
        match fault {
            Some(Fault::Silent) => std::future::pending().await,
            Some(Fault::Refuses(code)) => Err(Failure::new(ErrorCode::from_number(code), "as told")),
            _ => match incoming.call {
                Call::WriteShard(call) => {
                    let payload = incoming.payload.collect().await?;
                    self.fake.state().write(&call, payload)
                }
                Call::ReadShard(call) => self.fake.state().read(&call, fault == Some(Fault::Rots)),
                call => self.fake.state().answer(call),
            },
        }
    }
}

fn refuse<T>(code: ErrorCode) -> Result<T, Failure> {
    Err(Failure::new(code, "as the rules say"))
}

impl State {
    fn write(&mut self, call: &wire::WriteShard, payload: Bytes) -> Result<Answer, Failure> {
        let name = call.shard.clone().unwrap();
        self.writes += 1;
        if let Some((_, group, disk)) = self.move_at.take_if(|(at, ..)| *at == self.writes) {
            self.move_slot(group, disk);
        }
        let group = &self.groups[&name.group];
        if group.places[name.slot as usize].disk != call.disk {
            return refuse(ErrorCode::NotMine);
        }
        if group.epoch != call.epoch {
            return refuse(ErrorCode::StaleEpoch);
        }
        assert_eq!(block_checksums(&payload), call.block_crc32c);
        self.shards.insert((name.group, name.extent, name.stripe, name.slot, call.disk), payload);
        Ok(Answer::new(Reply::WriteShard(wire::WriteShardReply {})))
    }

    /// Slot 0 of the group is on that disk from now on, with nothing there.
    pub fn move_slot(&mut self, group: u32, disk: u32) {
        let group = self.groups.get_mut(&group).unwrap();
        group.epoch += 1;
        let epoch = group.epoch;
        let place = &mut group.places[0];
        (place.disk, place.node, place.address) = (disk, disk, self.addresses[&disk].clone());
        (place.since_epoch, place.state) = (epoch, SlotState::Rebuilding.into());
    }

    fn read(&mut self, call: &wire::ReadShard, rots: bool) -> Result<Answer, Failure> {
        self.reads += 1;
        let name = call.shard.clone().unwrap();
        let Some(shard) = self.shards.get(&(name.group, name.extent, name.stripe, name.slot, call.disk))
        else {
            return refuse(ErrorCode::NoSuchShard);
        };
        let start = call.first_block as usize * 65_536;
        let end = shard.len().min(start + call.blocks as usize * 65_536);
        let mut payload = shard.slice(start..end);
        let reply = wire::ReadShardReply {
            shard_bytes: shard.len().try_into().unwrap(),
            block_crc32c: block_checksums(&payload),
            tenant_tag: proto::TenantTag::of(&"dijon".parse().unwrap()).0,
            ..Default::default()
        };
        if rots {
            let mut bytes = payload.to_vec();
            bytes[0] ^= 1;
            payload = bytes.into();
        }
        Ok(Answer { payload: vec![payload], ..Answer::new(Reply::ReadShard(reply)) })
    }

    fn answer(&mut self, call: Call) -> Result<Answer, Failure> {
        let result = match call {
            Call::ClusterInfo(_) => Reply::ClusterInfo(wire::ClusterInfoReply {
                cluster_id: ClusterId(5).to_wire(),
                ..Default::default()
            }),
            Call::OpenPut(call) => Reply::OpenPut(self.open_put(&call)?),
            Call::GetPlacement(call) => Reply::GetPlacement(wire::GetPlacementReply {
                placement: self.groups.get(&call.group).cloned(),
            }),
            Call::CommitObject(call) => Reply::CommitObject(self.commit(call)?),
            Call::GetObject(call) => Reply::GetObject(self.get(&call)?),
            other => panic!("{other:?}"),
        };
        Ok(Answer { cluster_time_ms: NOW_MS, ..Answer::new(result) })
    }

    /// Offers the kinds of groups that the size needs, as far as there are any.
    fn open_put(&mut self, call: &wire::OpenPut) -> Result<wire::OpenPutReply, Failure> {
        self.opens += 1;
        let needs_coded = call.size_unknown || call.bytes_hint > 65_536;
        let needs_small = call.size_unknown || (call.bytes_hint > 4096 && !needs_coded);
        let offered = |small: bool| {
            let groups = self.groups.values().filter(|group| (group.k == 1) == small);
            groups.filter(|group| !call.avoid_groups.contains(&group.group) || small).cloned().collect()
        };
        let (mut small_groups, mut groups): (Vec<_>, Vec<_>) = (offered(true), offered(false));
        if groups.is_empty() {
            groups = self.groups.values().filter(|group| group.k > 1).cloned().collect();
        }
        small_groups.retain(|_| needs_small);
        groups.retain(|_| needs_coded);
        if (needs_small || needs_coded) && small_groups.is_empty() && groups.is_empty() {
            return refuse(ErrorCode::NoLegalPlace);
        }
        Ok(wire::OpenPutReply {
            granted_ms: NOW_MS,
            expires_ms: NOW_MS + 1,
            inline_bytes_max: 4096,
            small_bytes_max: 65_536,
            small_groups,
            groups,
            ..Default::default()
        })
    }

    fn commit(&mut self, call: wire::CommitObject) -> Result<wire::CommitObjectReply, Failure> {
        self.refuses_commits.map_or(Ok(()), refuse)?;
        let mut extents = BTreeSet::new();
        for extent in &call.extents {
            let group = &self.groups[&extent.group];
            assert!(extents.insert(extent.id.clone()), "an extent twice");
            assert!(group.places.len() as u32 - extent.missing.count_ones() >= group.min_durable);
            for (slot, place) in group.places.iter().enumerate() {
                if place.since_epoch > extent.epoch && extent.missing & 1 << slot == 0 {
                    return refuse(ErrorCode::StaleEpoch);
                }
            }
        }
        let held = call.extents.iter().map(|extent| extent.length).sum::<u64>() + call.inline.len() as u64;
        assert_eq!(held, call.size);
        self.next_version += 1;
        self.versions.insert(call.key.clone(), self.next_version);
        self.objects.insert(call.key.clone(), call);
        Ok(wire::CommitObjectReply { version: self.next_version, modified_ms: NOW_MS, ..Default::default() })
    }

    fn get(&self, call: &wire::GetObject) -> Result<wire::GetObjectReply, Failure> {
        let Some(commit) = self.objects.get(&call.key) else { return refuse(ErrorCode::NoSuchObject) };
        // Behind the end there are no extents.
        let is_behind = call.from > 0 && call.from >= commit.size;
        Ok(wire::GetObjectReply {
            object: Some(wire::Object {
                key: call.key.clone(),
                version: self.versions[&call.key],
                size: commit.size,
                crc32c: commit.crc32c,
                ..Default::default()
            }),
            inline: commit.inline.clone(),
            extents: if is_behind { Vec::new() } else { commit.extents.clone() },
            placements: self.groups.values().cloned().collect(),
            tolerance: None,
            extents_from: if is_behind { commit.size } else { 0 },
            ..Default::default()
        })
    }

    /// Every shard that the object's record does not call missing is on its slot's disk.
    pub fn assert_durable(&self, key: &str) {
        let commit = &self.objects[key.as_bytes()];
        for extent in &commit.extents {
            let group = &self.groups[&extent.group];
            let stripes = extent.length.div_ceil(u64::from(group.k) * 65_536);
            for (slot, place) in
                (0_u32..).zip(&group.places).filter(|(slot, _)| extent.missing & 1 << slot == 0)
            {
                for stripe in 0..u32::try_from(stripes).unwrap() {
                    let name = (extent.group, extent.id.clone(), stripe, slot, place.disk);
                    assert!(self.shards.contains_key(&name), "{name:?}");
                }
            }
        }
    }
}
