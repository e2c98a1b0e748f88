//! Clients of a metadata service whose leader dies or is slow.

use std::collections::BTreeMap;
use std::sync::Mutex;

use env::rpc::Leader;
use env::{Env, Spawn};
use proto::{Detail, ErrorCode};

use super::*;
use crate::host::Death;
use crate::world::lock;

/// The shared state of the servers, and the requests that they received.
#[derive(Default)]
struct Agreed {
    leader: u64,
    /// A server that has lost touch with the others, and knows no leader.
    cut_off: Option<u64>,
    /// The time that a leader needs for a change.
    takes: Duration,
    /// Number of change requests that each server received.
    asked: BTreeMap<u64, u32>,
}

/// A simplified metadata server, with the parts that clients see.
#[derive(Clone)]
struct Meta {
    id: u64,
    world: World,
    addresses: Arc<Vec<String>>,
    agreed: Arc<Mutex<Agreed>>,
}

impl Handler<SimEnv> for Meta {
    fn service(&self) -> Service {
        Service::Meta
    }

    async fn handle(&self, incoming: Incoming<SimEnv>) -> Result<Answer, Failure> {
        let leader_id = match &*lock(&self.agreed) {
            agreed if agreed.cut_off == Some(self.id) => 0,
            agreed => agreed.leader,
        };
        if let Call::ClusterInfo(_) = incoming.call {
            let members = (1..).zip(&*self.addresses);
            let member =
                |(id, address): (u64, &String)| wire::Member { id, address: address.clone(), voter: true };
            let members = members.map(member).collect();
            let cluster_id = ClusterId(5).to_wire();
            return Ok(Answer::new(Reply::ClusterInfo(wire::ClusterInfoReply {
                cluster_id,
                leader_id,
                members,
                ..Default::default()
            })));
        }
        let takes = {
            let mut agreed = lock(&self.agreed);
            *agreed.asked.entry(self.id).or_default() += 1;
            agreed.takes
        };
        if leader_id == 0 {
            return Err(Failure::new(ErrorCode::NotLeader, "no leader is known"));
        }
        if self.id != leader_id {
            let address = usize::try_from(leader_id).ok().and_then(|id| self.addresses.get(id - 1)).cloned();
            let hint = Detail::Leader { id: proto::MetaId(leader_id), address: address.unwrap() };
            return Err(Failure::new(ErrorCode::NotLeader, "another one leads").with(hint));
        }
        self.world.sleep(takes).await;
        Ok(Answer::new(Reply::DeleteObject(wire::DeleteObjectReply::default())))
    }
}

/// Three metadata servers. The first one leads.
struct Service3 {
    scene: Scene,
    hosts: Vec<Host>,
    addresses: Arc<Vec<String>>,
    agreed: Arc<Mutex<Agreed>>,
}

impl Service3 {
    fn new(seed: u64) -> Self {
        let scene = Scene::new(seed);
        let host =
            |id: u64| scene.world.add_host(&format!("meta-{id}"), format!("meta/{id}").parse().unwrap());
        let hosts: Vec<Host> = (1..=3).map(host).collect();
        let addresses = Arc::new(hosts.iter().map(|host| format!("{}:{PORT}", host.address())).collect());
        let agreed = Arc::new(Mutex::new(Agreed { leader: 1, ..Agreed::default() }));
        let service = Self { scene, hosts, addresses, agreed };
        (1..=3).for_each(|id| service.boot(id));
        service
    }

    fn boot(&self, id: u64) {
        let env = self.hosts[usize::try_from(id).unwrap() - 1].boot();
        let meta = Meta {
            id,
            world: self.scene.world.clone(),
            addresses: self.addresses.clone(),
            agreed: self.agreed.clone(),
        };
        let address = self.addresses[usize::try_from(id).unwrap() - 1].clone();
        let serving = {
            let env = env.clone();
            async move {
                let listener = env.net().listen(&address).await.unwrap();
                serve(env, local(), listener, meta).await;
            }
        };
        env.spawn().spawn("serve", serving);
    }

    fn client(&self) -> Leader<SimEnv> {
        Leader::new(self.scene.caller(), self.addresses.to_vec())
    }
}

fn delete() -> Call {
    Call::DeleteObject(wire::DeleteObject { tenant: "dijon".into(), ..Default::default() })
}

const SECONDS: Duration = Duration::from_secs(30);

/// A change waits for a dead leader only until the other servers have elected a new one. It is never sent to two servers at once.
#[test]
fn a_dead_leader_is_left_for_the_new_one() {
    for seed in 0..20 {
        let service = Service3::new(seed);
        let client = service.client();
        let scene = &service.scene;
        scene.run(async {
            client.call(delete(), SECONDS).await.unwrap();
            service.hosts[0].kill(Death::Process);
            let election = async {
                scene.sleep_ms(1000).await;
                lock(&service.agreed).leader = 3;
            };
            // Of several concurrent calls, one searches the new leader for all.
            let calls =
                async { tokio::join!(client.call(delete(), SECONDS), client.call(delete(), SECONDS)) };
            let ((calls, took), ()) = tokio::join!(scene.timed(calls), election);
            assert!(calls.0.is_ok() && calls.1.is_ok(), "{calls:?}");
            assert!((1000..1700).contains(&took.as_millis()), "{took:?}");
            assert_eq!(lock(&service.agreed).asked.get(&2), None, "only who leads is asked for a change");
        });
    }
}

/// A slow but living leader is asked only once, and no other server is asked.
#[test]
fn a_slow_leader_is_waited_for() {
    for seed in 0..20 {
        let service = Service3::new(seed);
        let client = service.client();
        service.scene.run(async {
            client.call(delete(), SECONDS).await.unwrap();
            lock(&service.agreed).takes = Duration::from_millis(2500);
            client.call(delete(), SECONDS).await.unwrap();
            assert_eq!(lock(&service.agreed).asked, BTreeMap::from([(1, 2)]));
        });
    }
}

/// A new client does not wait for several dead servers one after another.
#[test]
fn dead_servers_are_passed_over() {
    for seed in 0..20 {
        let service = Service3::new(seed);
        let client = service.client();
        service.scene.run(async {
            service.hosts[..2].iter().for_each(|host| host.kill(Death::Power));
            // The other servers have not noticed yet that their leader is dead, but they know the members of the cluster.
            let info = client.call(Call::ClusterInfo(wire::ClusterInfo {}), SECONDS);
            let (info, took) = service.scene.timed(info).await;
            assert!(info.is_ok() && took.as_millis() < 1000, "{info:?}, {took:?}");
            lock(&service.agreed).leader = 3;
            let (result, took) = service.scene.timed(client.call(delete(), SECONDS)).await;
            assert!(result.is_ok(), "{result:?}");
            assert!(took.as_millis() < 1000, "{took:?}");
        });
    }
}

/// A server without a leader answers first whenever the client searches for a way past a dead server. The leader is found nevertheless.
#[test]
fn a_server_without_a_leader_does_not_trap_clients() {
    for seed in 0..20 {
        let service = Service3::new(seed);
        let client = service.client();
        *lock(&service.agreed) = Agreed { leader: 3, cut_off: Some(1), ..Agreed::default() };
        service.scene.run(async {
            service.hosts[1].kill(Death::Power);
            let (result, took) = service.scene.timed(client.call(delete(), SECONDS)).await;
            assert!(result.is_ok() && took.as_millis() < 1000, "{result:?}, {took:?}");
        });
    }
}
