//! Daemons that are alive while their disks hang.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use launcher::Shape;
use rustix::process::Signal;
use tests::{Content, TestCluster, eventually, get, program, put, shape};

/// A daemon with the library `hang.c`, under a watchdog.
struct Watched {
    home: PathBuf,
    systemd: UnixDatagram,
}

impl Watched {
    fn restart(cluster: &TestCluster, name: &str, threads: &str) -> Self {
        cluster.kill(name);
        let home = cluster.path().join(name);
        let source = tests::directory().join("chaos/src/hang.c");
        program::run(
            Command::new("cc").args(["-shared", "-fPIC", "-o", "hang.so"]).arg(source).current_dir(&home),
        )
        .ok();
        let socket = home.join("notify");
        let systemd = UnixDatagram::bind(&socket).expect("a socket");
        cluster.spawn_with(name, &program::path("cadoled"), |command| {
            command.current_dir(&home).env("NOTIFY_SOCKET", &socket);
            command.envs([
                ("LD_PRELOAD", "./hang.so"),
                ("TOKIO_WORKER_THREADS", threads),
                ("WATCHDOG_USEC", "2000000"),
            ]);
        });
        Self { home, systemd }
    }

    fn hang(&self, order: &str) {
        fs::write(self.home.join("hang"), order).expect("written");
    }

    fn release(&self) {
        fs::remove_file(self.home.join("hang")).expect("removed");
    }

    /// Whether the daemon feeds the watchdog in its next period.
    fn feeds(&self) -> bool {
        let mut message = [0; 64];
        self.systemd.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout");
        while self.systemd.recv(&mut message).is_ok() {}
        self.systemd.set_read_timeout(Some(Duration::from_secs(2))).expect("a timeout");
        self.systemd.recv(&mut message).is_ok() && message.starts_with(b"WATCHDOG=1")
    }

    async fn wait_feeds(&self, feeds: bool) {
        eventually(&format!("the watchdog is fed: {feeds}"), async || (self.feeds() == feeds).then_some(()))
            .await;
    }
}

/// A leader whose flush or `apply` hangs is replaced, named by `health`, and left to the watchdog. It returns with its disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_leader_is_replaced() {
    let cluster = TestCluster::start(Shape { disks: 1, ..shape() }).await;
    let (operator, bucket) = (cluster.operator().await, cluster.bucket().await);
    for (id, threads, order) in [(1, "64", "f /raft/"), (2, "64", "w /state-"), (3, "1", "w /state-")] {
        let name = format!("meta-{id}");
        let leader = Watched::restart(&cluster, &name, threads);
        leader.wait_feeds(true).await;
        eventually("the server leads", async || {
            operator.admin().transfer_leader(proto::MetaId(id)).await.ok()
        })
        .await;
        leader.hang(order);
        put(&bucket, &name, Content::new(id, 100)).await.expect("a receipt");
        let is_named = || {
            cluster.problems().iter().any(|problem| {
                // A server whose threads are all blocked cannot say why it does not answer.
                let is_right =
                    problem["code"] == "META_STALLED" || (id > 1 && problem["code"] == "META_SILENT");
                is_right && problem.to_string().contains(&format!("metadata server {id} "))
            })
        };
        eventually("health names the server", async || is_named().then_some(())).await;
        assert_ne!(cluster.leader(&operator).await, name);
        assert_eq!(get(&bucket, &name).await.expect("an object").len(), 100);
        leader.wait_feeds(false).await;
        leader.release();
        leader.wait_feeds(true).await;
        eventually("the server is well", async || (!is_named()).then_some(())).await;
    }
}

/// A restart would help neither the only metadata server nor a node with one hung disk. Both still obey SIGTERM.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_daemons_that_are_needed_stay_and_can_exit() {
    let cluster = TestCluster::start(Shape { metas: 1, ..shape() }).await;
    let bucket = cluster.bucket().await;
    fs::write(cluster.path().join("node-1/hang"), "f /index-disk-0/").expect("written");
    let node = Watched::restart(&cluster, "node-1", "4");
    node.wait_feeds(true).await;
    let meta = Watched::restart(&cluster, "meta-1", "4");
    put(&bucket, "before", Content::new(1, 100)).await.expect("a receipt");
    meta.hang("f /raft/");
    cluster.run("--timeout 2 tenant create waits").failed_with(&[]);
    eventually("health names the server", async || {
        let said = cluster.run("--timeout 2 health");
        (said.out + &said.err).contains("meta-1 is stalled").then_some(())
    })
    .await;
    assert_eq!(get(&bucket, "before").await.expect("an object").len(), 100);
    for (name, daemon) in [("node-1", node), ("meta-1", meta)] {
        daemon.wait_feeds(true).await;
        cluster.daemon(name).signal(Signal::TERM);
    }
    for name in ["node-1", "meta-1"] {
        eventually("the daemon has ended", async || (!cluster.runs(name)).then_some(())).await;
        assert!(cluster.log_of(name).contains("the shutdown timed out"), "{name}");
    }
}
