//! Measures how long writes stall after the leading metadata server is killed, and how long a new client then needs to
//! connect.
//!
//! `cargo build --workspace --bins`, then `cargo run -p cadole-tests --example leader_kills -- 20` kills 20 leaders of
//! a development cluster, one after the other, while a client writes small objects without a pause.

#![allow(clippy::expect_used, clippy::panic, clippy::disallowed_methods, clippy::disallowed_types)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Bucket, Cluster, Options};
use launcher::Shape;
use os::{Credentials, Host, HostOptions};
use tests::{Content, TestCluster, peer, put, shape};

/// The client writes for this long before each kill, and again after writes have resumed.
const STEADY: Duration = Duration::from_millis(700);

#[tokio::main]
async fn main() {
    let kills = std::env::args().nth(1).map_or(20, |count| count.parse().expect("a number of kills"));
    let cluster = TestCluster::start(Shape { nodes_per_rack: 1, ..shape() }).await;
    let operator = cluster.operator().await;
    let bucket = cluster.bucket().await;
    let (mut stalls, mut connects) = (Vec::new(), Vec::new());
    for kill in 0..kills {
        let leader = cluster.leader(&operator).await;
        let is_over = Arc::new(AtomicBool::new(false));
        let writer = tokio::spawn(write(bucket.clone(), kill, is_over.clone()));
        tokio::time::sleep(STEADY).await;
        cluster.kill(&leader);
        let connect = connect(&cluster, &leader).await;
        // The writer continues until a write has succeeded after the kill.
        let _ = cluster.leader(&operator).await;
        tokio::time::sleep(STEADY).await;
        is_over.store(true, Ordering::Relaxed);
        let stall = writer.await.expect("it writes");
        println!(
            "{leader} killed: writes stalled for {} ms, a new client took {} ms",
            stall.as_millis(),
            connect.as_millis()
        );
        stalls.push(stall);
        connects.push(connect);
        cluster.start_again(&leader);
        let all_answer = |status: &proto::wire::GetStatusReply| {
            let silent =
                status.members.iter().filter(|member| member.answered_ms_ago.is_none_or(|ago| ago > 500));
            Some(format!("{} silent", silent.count())).filter(|silent| silent != "0 silent")
        };
        cluster.wait_for(&operator, Duration::from_secs(60), "all metadata servers answer", all_answer).await;
    }
    println!("writes stalled: {}", summary(stalls));
    println!("new clients took: {}", summary(connects));
}

/// Writes small objects until told to stop. Returns the longest time between two successful writes.
async fn write(bucket: Bucket<Host>, kill: u64, is_over: Arc<AtomicBool>) -> Duration {
    let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        put(&bucket, &format!("{kill}/{number}"), Content::new(number, 100)).await.expect("written");
        longest = longest.max(last.elapsed());
        last = Instant::now();
    }
    longest
}

/// Returns the time until a new client gets its first answer when the first server in its list is dead.
async fn connect(cluster: &TestCluster, dead: &str) -> Duration {
    let mut metas = cluster.layout().meta_addresses();
    let dead = cluster.address(dead);
    metas.sort_by_key(|address| *address != dead);
    let credentials = Credentials::load(&peer::issue(&cluster.ca(), "operator/alice")).expect("credentials");
    let began = Instant::now();
    let host = Host::start(HostOptions::new(credentials)).expect("a host");
    Cluster::connect(host, Options::new(metas)).await.expect("connected");
    began.elapsed()
}

fn summary(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let at = |place: usize| times.get(place).map_or(0, Duration::as_millis);
    format!(
        "median {} ms, longest {} ms, of {}",
        at(times.len() / 2),
        at(times.len().saturating_sub(1)),
        times.len()
    )
}
