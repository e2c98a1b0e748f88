//! A node with disks that hang or are in use, and a metadata service that does as little as a node can tell from a real one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::rpc::{self, Answer, Handler, Incoming, Local};
use env::{DaemonEnv, Disks, Env, Net, Spawn};
use node::{DiskOptions, Options};
use proto::calls::Service;
use proto::wire::DiskTrouble;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ClusterId, ErrorCode, Failure, NodeId, wire};
use simdaemons::StorageNode;
use simhost::{Death, Host, SimEnv, World, WorldOptions, lock};

const CLUSTER: ClusterId = ClusterId(7);
/// A node that is unresponsive for longer is suspect.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What the node has said last.
#[derive(Debug, Default)]
struct Heard {
    at: Duration,
    registered: Vec<String>,
    /// Why each disk does not work; empty for one that does.
    disks: BTreeMap<String, String>,
    /// What kind of cause that is.
    troubles: Vec<DiskTrouble>,
    /// It has asked whether it may register without disks.
    has_asked: bool,
    /// The answer.
    may_register: bool,
}

#[derive(Clone)]
struct Meta {
    world: World,
    heard: Arc<Mutex<Heard>>,
}

impl Handler<SimEnv> for Meta {
    fn service(&self) -> Service {
        Service::Meta
    }

    async fn handle(&self, incoming: Incoming<SimEnv>) -> Result<Answer, Failure> {
        let mut heard = lock(&self.heard);
        let cluster_id = CLUSTER.to_wire();
        Ok(Answer::new(match incoming.call {
            Call::ClusterInfo(_) => {
                Reply::ClusterInfo(wire::ClusterInfoReply { cluster_id, ..Default::default() })
            }
            Call::RegisterNode(call) => {
                heard.registered = call.disks.into_iter().map(|disk| disk.name).collect();
                let id = |name: &String| if name == "a" { 1 } else { 2 };
                let disks = heard.registered.iter().map(id).collect();
                Reply::RegisterNode(wire::RegisterNodeReply { cluster_id, disks, ..Default::default() })
            }
            Call::Heartbeat(call) if call.waits_for_disks => {
                heard.has_asked = true;
                let may_register = heard.may_register;
                Reply::Heartbeat(wire::HeartbeatReply { may_register, ..Default::default() })
            }
            Call::Heartbeat(call) => {
                heard.at = self.world.now();
                heard.troubles = call.disks.iter().map(wire::DiskReport::trouble).collect();
                heard.disks = call.disks.into_iter().map(|disk| (disk.name, disk.failure)).collect();
                Reply::Heartbeat(wire::HeartbeatReply::default())
            }
            Call::GetNodeMap(_) => Reply::GetNodeMap(wire::GetNodeMapReply::default()),
            Call::TakeWork(_) => Reply::TakeWork(wire::TakeWorkReply::default()),
            _ => return Err(Failure::new(ErrorCode::InvalidRequest, "not needed here")),
        }))
    }
}

impl Meta {
    async fn start(world: &World) -> (Self, String) {
        let host = world.add_host("meta", "meta/1".parse().unwrap());
        let (env, address) = (host.boot(), format!("{}:1", host.address()));
        let listener = env.net().listen(&address).await.unwrap();
        let meta = Self { world: world.clone(), heard: Arc::default() };
        env.spawn().spawn("meta", rpc::serve(env.clone(), Local::new(), listener, meta.clone()));
        (meta, address)
    }

    /// Waits until the node has said, within so many seconds, that these disks work and those do not.
    async fn hears(&self, working: &[&str], failing: &[&str], seconds: u64) {
        let until = self.world.now() + Duration::from_secs(seconds);
        loop {
            {
                let heard = lock(&self.heard);
                let those = |fail: bool| {
                    let disks = heard.disks.iter().filter(move |(_, failure)| failure.is_empty() != fail);
                    disks.map(|(name, _)| name.as_str()).collect::<Vec<_>>()
                };
                let is_fresh = self.world.now().saturating_sub(heard.at) < SILENCE_MAX;
                if is_fresh && those(false) == working && those(true) == failing {
                    return;
                }
                assert!(self.world.now() < until, "{working:?} working and {failing:?} failing: {heard:?}");
            }
            self.world.sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn start_node(host: &Host, env: SimEnv, meta: &str) -> Box<dyn StorageNode> {
    let disk =
        |name: &str| DiskOptions { name: name.parse().unwrap(), path: format!("/{name}"), capacity: None };
    let (site, rack) = ("s".parse().unwrap(), "r".parse().unwrap());
    let listen = format!("{}:1", host.address());
    let options =
        Options::new(NodeId(1), site, rack, listen, vec![meta.to_owned()], vec![disk("a"), disk("b")]);
    simdaemons::start_node(env, options).await.unwrap()
}

/// While a disk hangs the node is heard, and says which disk it is: when it hangs for a while, when it hangs for good,
/// and when it already does at the start. Once it answers it serves.
#[test]
fn a_hung_disk_takes_no_other_with_it() {
    for seed in 0..10 {
        let world = World::new(WorldOptions::new(seed));
        let host = world.add_host("node", "node/1".parse().unwrap());
        host.insert_disk("/a", 64 << 20);
        let hung = host.insert_disk("/b", 64 << 20);
        let test = async {
            let (meta, address) = Meta::start(&world).await;
            let _node = start_node(&host, host.boot(), &address).await;
            meta.hears(&["a", "b"], &[], 20).await;
            hung.set_stuck(true);
            meta.hears(&["a"], &["b"], 20).await;
            for _ in 0..100 {
                meta.hears(&["a"], &["b"], 0).await;
                world.sleep(Duration::from_secs(1)).await;
            }
            hung.set_stuck(false);
            meta.hears(&["a", "b"], &[], 5).await;

            host.kill(Death::Process);
            hung.set_stuck(true);
            let _node = start_node(&host, host.boot(), &address).await;
            meta.hears(&["a"], &["b"], 10).await;
            world.sleep(Duration::from_secs(50)).await;
            meta.hears(&["a"], &["b"], 0).await;
            hung.set_stuck(false);
            meta.hears(&["a", "b"], &[], 60).await;
        };
        world.run(Duration::from_secs(1000), test).unwrap();
        world.end_of_days();
    }
}

/// A daemon whose disks are open elsewhere registers only once nobody else is the node. It says why it has none, and serves
/// them as soon as they are free.
#[test]
fn a_daemon_without_disks_asks_first() {
    let world = World::new(WorldOptions::new(1));
    let host = world.add_host("node", "node/1".parse().unwrap());
    let paths = ["/a", "/b"];
    for path in paths {
        host.insert_disk(path, 64 << 20);
    }
    let test = async {
        let (meta, address) = Meta::start(&world).await;
        let env = host.boot();
        let mut held = Vec::new();
        for path in paths {
            held.push(env.disks().open(path).await.unwrap());
        }
        let _node = start_node(&host, env, &address).await;
        world.sleep(Duration::from_secs(60)).await;
        {
            let mut heard = lock(&meta.heard);
            assert!(heard.has_asked && heard.at == Duration::ZERO, "{heard:?}");
            heard.may_register = true;
        }
        meta.hears(&[], &["a", "b"], 20).await;
        assert_eq!(lock(&meta.heard).troubles, [DiskTrouble::InUse; 2]);
        held.clear();
        meta.hears(&["a", "b"], &[], 20).await;
    };
    world.run(Duration::from_secs(200), test).unwrap();
    world.end_of_days();
}
