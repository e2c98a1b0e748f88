//! Three metadata servers on simulated hosts: how they are led, how they are found, and what they say of themselves.

use std::sync::Arc;
use std::time::Duration;

use env::rpc::{CallError, Caller, Leader, Local, Target};
use env::{Clock, Env, Expect};
use meta::Options;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Identity, MetaId, Timestamp, wire};
use simdaemons::MetaServer;
use simhost::kv::KvFaults;
use simhost::{Death, Host, SimEnv, World, WorldOptions};

const SECONDS: Duration = Duration::from_secs(30);

/// The servers and an operator, in a world of their own.
pub(crate) struct Scene {
    pub(crate) world: World,
    pub(crate) hosts: Vec<Host>,
    pub(crate) servers: Vec<Option<Arc<dyn MetaServer>>>,
    ports: [u16; 3],
    /// Entries between two snapshots, and kept behind one.
    entries: Option<u64>,
    operator: Caller<SimEnv>,
}

impl Scene {
    pub(crate) fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let world = World::new(WorldOptions::new(seed));
        let host = |id| world.add_host(&format!("meta-{id}"), Identity::Meta(MetaId(id)));
        let hosts = (1..=3).map(host).collect();
        let operator = world.add_host("operator", "operator/alice".parse().unwrap());
        let operator = Caller::new(operator.boot(), Local::new());
        Self { world, hosts, servers: vec![None, None, None], ports: [1; 3], entries: None, operator }
    }

    fn address(&self, id: u64) -> String {
        format!("{}:{}", self.hosts[at(id)].address(), self.ports[at(id)])
    }

    fn addresses(&self) -> Vec<String> {
        (1..=3).map(|id| self.address(id)).collect()
    }

    pub(crate) async fn start(&mut self, id: u64) {
        self.start_with(id, Vec::new()).await;
    }

    async fn start_with(&mut self, id: u64, members: Vec<(MetaId, String)>) {
        let mut options = Options { members, ..Options::new(MetaId(id), self.address(id)) };
        if let Some(entries) = self.entries {
            (options.raft.snapshot_every_entries, options.raft.entries_kept) = (entries, entries);
        }
        self.servers[at(id)] =
            Some(simdaemons::start_meta(self.hosts[at(id)].boot(), options).await.unwrap());
    }

    pub(crate) fn kill(&mut self, id: u64) {
        self.hosts[at(id)].kill(Death::Process);
        self.servers[at(id)] = None;
    }

    /// Starts all three and makes them a cluster.
    pub(crate) async fn found(&mut self) {
        for id in 1..=3 {
            self.start(id).await;
        }
        let member = |id| wire::Member { id, address: self.address(id), voter: true };
        let call = Call::Bootstrap(wire::Bootstrap { members: (1..=3).map(member).collect() });
        let target = Target { address: self.address(1), expect: Expect::Exactly(Identity::Meta(MetaId(1))) };
        self.operator.call(&target, call, Vec::new(), SECONDS).await.unwrap();
    }

    pub(crate) async fn ask(&self, call: Call) -> Result<Reply, CallError> {
        let leader = Leader::new(self.operator.clone(), self.addresses());
        leader.call(call, SECONDS).await.map(|reply| reply.result)
    }

    pub(crate) async fn status(&self) -> Result<wire::GetStatusReply, CallError> {
        match self.ask(Call::GetStatus(wire::GetStatus::default())).await? {
            Reply::GetStatus(status) => Ok(status),
            other => panic!("{other:?}"),
        }
    }

    /// Changes the state.
    async fn write(&self, number: u64) {
        let (tenant, command_id) = (format!("tenant-{number}"), command_id(self, number));
        self.ask(Call::CreateTenant(wire::CreateTenant { tenant, command_id })).await.unwrap();
    }

    /// Waits until all three answer the leader, and the membership has them where they are.
    pub(crate) async fn all_answer(&self) -> wire::GetStatusReply {
        let until = self.world.now() + Duration::from_secs(60);
        let answers = |member: &wire::MemberStatus| member.answered_ms_ago.is_some_and(|ago| ago < 1000);
        let address = |member: &wire::MemberStatus| member.member.clone().unwrap_or_default().address;
        loop {
            match self.status().await {
                Ok(status)
                    if status.members.iter().all(answers)
                        && status.members.iter().map(address).eq(self.addresses()) =>
                {
                    return status;
                }
                status => assert!(self.world.now() < until, "{:?} in vain: {status:?}", self.addresses()),
            }
            self.world.sleep(Duration::from_millis(200)).await;
        }
    }

    pub(crate) fn run(mut self, test: impl AsyncFnOnce(&mut Self)) {
        let world = self.world.clone();
        world.run(Duration::from_secs(3600), test(&mut self)).unwrap();
        world.end_of_days();
    }
}

pub(crate) fn at(id: u64) -> usize {
    usize::try_from(id).unwrap() - 1
}

/// A server that was started at another address is found there, and so are all three once their configuration names the new
/// addresses. Whoever asks for the list of servers gets these.
#[test]
fn servers_move() {
    for seed in 0..5 {
        Scene::new(seed).run(async |scene: &mut Scene| {
            scene.found().await;
            let leader = scene.all_answer().await.leader_id;
            for moved in [leader % 3 + 1, leader] {
                scene.kill(moved);
                scene.ports[at(moved)] = 2;
                scene.start(moved).await;
                scene.all_answer().await;
            }
            (1..=3).for_each(|id| scene.kill(id));
            scene.ports = [3; 3];
            let members: Vec<_> = (1..=3).map(|id| (MetaId(id), scene.address(id))).collect();
            for id in 1..=3 {
                scene.start_with(id, members.clone()).await;
            }
            scene.all_answer().await;
            // The configuration is needed no more.
            (1..=3).for_each(|id| scene.kill(id));
            for id in 1..=3 {
                scene.start(id).await;
            }
            scene.all_answer().await;
        });
    }
}

/// Leadership is handed only to servers that answer: asked to hand it to another, the leader refuses and leads on, and one that
/// stops passes that one over.
#[test]
fn leadership_goes_to_the_living() {
    for seed in 0..5 {
        Scene::new(seed).run(async |scene: &mut Scene| {
            scene.found().await;
            let before = scene.all_answer().await;
            let leader = before.leader_id;
            let (dead, alive) = (leader % 3 + 1, (leader + 1) % 3 + 1);
            scene.kill(dead);
            scene.world.sleep(Duration::from_secs(5)).await;
            let refused = scene.ask(Call::TransferLeader(wire::TransferLeader { to: dead })).await;
            assert_eq!(refused.unwrap_err().code(), Some(ErrorCode::MembershipRefused));
            let after = scene.status().await.unwrap();
            assert_eq!((after.leader_id, after.term), (leader, before.term), "it leads on");

            let began = scene.world.now();
            scene.servers[at(leader)].take().unwrap().stop().await;
            let took = scene.world.now() - began;
            assert!(took < Duration::from_secs(1), "handed over, not elected: {took:?}");
            assert!(scene.servers[at(alive)].as_ref().unwrap().leadership().unwrap().leads);
        });
    }
}

/// The leader knows until when the certificates of all members are valid, and how fast they flush.
#[test]
fn members_tell_how_they_do() {
    Scene::new(1).run(async |scene: &mut Scene| {
        let end = |id: u64| Timestamp::from_millis(2_000_000_000_000 + id);
        (1..=3).for_each(|id| scene.hosts[at(id)].set_certificate_end(end(id)));
        scene.found().await;
        let status = scene.all_answer().await;
        let ends: Vec<_> = status.members.iter().map(|member| member.certificate_end_ms).collect();
        assert_eq!(ends, [1, 2, 3].map(|id| end(id).as_millis()));
        assert!(status.members.iter().all(|member| member.flush_ms == 0), "nothing is known yet");

        scene.hosts[1].kvs().configure(KvFaults { flush_us: (400_000, 400_000), ..KvFaults::default() });
        for number in 0..400 {
            scene.write(number).await;
            scene.world.sleep(Duration::from_millis(300)).await;
        }
        let status = scene.status().await.unwrap();
        let flush_ms: Vec<_> = status.members.iter().map(|member| member.flush_ms).collect();
        assert!(flush_ms[0] < 10 && flush_ms[1] >= 400 && flush_ms[2] < 10, "{flush_ms:?}");
    });
}

/// A follower whose disk hangs can commit nothing, so the only other follower may not stop.
#[test]
fn a_follower_with_a_hung_disk_does_not_count() {
    Scene::new(1).run(async |scene: &mut Scene| {
        scene.found().await;
        let hung = scene.all_answer().await.leader_id % 3 + 1;
        let may_stop = async || {
            let daemons = Some(wire::can_stop::Daemons::Meta(hung % 3 + 1));
            let reply = scene.ask(Call::CanStop(wire::CanStop { daemons })).await;
            let Ok(Reply::CanStop(reply)) = reply else { panic!("{reply:?}") };
            reply.obstacles.is_empty()
        };
        for (number, is_stuck) in [(1, true), (2, false)] {
            scene.hosts[at(hung)].kvs().set_stuck(is_stuck);
            scene.write(number).await;
            scene.world.sleep(Duration::from_secs(6)).await;
            assert_eq!(may_stop().await, !is_stuck);
        }
    });
}

/// A leader whose flush or `apply` hangs is replaced within ten seconds, and reported. It leads again only when its disk is back.
#[test]
fn a_stalled_leader_gives_way() {
    for (seed, (flushes, reads)) in
        (0..12).zip([(true, false), (false, true), (true, true)].into_iter().cycle())
    {
        Scene::new(seed).run(async |scene: &mut Scene| {
            scene.found().await;
            let hung = scene.all_answer().await.leader_id;
            let disk = scene.hosts[at(hung)].kvs().clone();
            disk.set_stuck(flushes);
            disk.set_reads_stuck(reads);
            let deadline = scene.world.now() + Duration::from_secs(10);
            scene.write(0).await;
            while scene.status().await.unwrap().leader_id == hung && scene.world.now() < deadline {
                scene.world.sleep(Duration::from_millis(200)).await;
            }
            assert!(scene.world.now() < deadline);

            let hand_back = || Call::TransferLeader(wire::TransferLeader { to: hung });
            for number in 1..5 {
                scene.world.sleep(Duration::from_secs(2)).await;
                let status = scene.status().await.unwrap();
                let stalled = status.members.iter().map(|member| member.stalled_ms >= 5_000);
                assert!(stalled.eq([1, 2, 3].map(|id| id == hung)), "{:?}", status.members);
                assert!(scene.ask(hand_back()).await.unwrap_err().to_string().contains("is stalled"));
                let daemons = Some(wire::can_stop::Daemons::Meta(status.leader_id));
                let reply = scene.ask(Call::CanStop(wire::CanStop { daemons })).await;
                assert!(matches!(reply, Ok(Reply::CanStop(reply)) if !reply.obstacles.is_empty()));
                scene.kill(status.leader_id);
                scene.world.sleep(Duration::from_secs(3)).await;
                let own = scene.servers[at(hung)].as_ref().unwrap().leadership().unwrap();
                assert!(!own.leads || own.term < status.term, "{own:?}");
                scene.start(status.leader_id).await;
                scene.write(number).await;
            }

            disk.set_stuck(false);
            disk.set_reads_stuck(false);
            scene.world.sleep(Duration::from_secs(2)).await;
            scene.ask(hand_back()).await.unwrap();
            scene.write(5).await;
        });
    }
}

/// No election begins while all servers are stalled, and the next commands that are as slow depose no leader.
#[test]
fn a_stall_of_all_servers_causes_few_elections() {
    for seed in 0..4 {
        Scene::new(seed).run(async |scene: &mut Scene| {
            scene.found().await;
            for number in 0..3 {
                let term = scene.all_answer().await.term;
                scene.world.sleep(Duration::from_secs(1)).await;
                scene.hosts.iter().for_each(|host| host.kvs().set_reads_stuck(true));
                assert!(
                    scene
                        .operator
                        .env()
                        .clock()
                        .timeout(Duration::from_secs(20), scene.write(number))
                        .await
                        .is_err()
                );
                assert!(
                    scene.servers.iter().flatten().all(|server| server.leadership().unwrap().term == term)
                );
                scene.hosts.iter().for_each(|host| host.kvs().set_reads_stuck(false));
                scene.world.sleep(Duration::from_secs(3)).await;
                assert!(number == 0 || scene.all_answer().await.term == term);
            }
        });
    }
}

/// A server whose disk is slow falls behind the log, gets the whole state, and goes on.
#[test]
fn a_server_falls_behind() {
    for seed in 0..2 {
        let mut scene = Scene::new(seed);
        scene.entries = Some(20);
        scene.run(async |scene: &mut Scene| {
            scene.found().await;
            let behind = scene.all_answer().await.leader_id % 3 + 1;
            let slow =
                KvFaults { slow_ppm: 200_000, slow_us: (1_000_000, 20_000_000), ..KvFaults::default() };
            scene.hosts[at(behind)].kvs().configure(slow);
            for number in 0..600 {
                scene.write(number).await;
            }
            scene.hosts[at(behind)].kvs().configure(KvFaults::default());
            scene.all_answer().await;
        });
    }
}

/// 48 bits of time, then what makes it another one.
pub(crate) fn command_id(scene: &Scene, number: u64) -> bytes::Bytes {
    let now = scene.operator.env().clock().wall().as_millis();
    let mut id = now.to_be_bytes()[2..].to_vec();
    id.extend([0; 2]);
    id.extend(number.to_be_bytes());
    id.into()
}
