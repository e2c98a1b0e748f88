//! Tests of breaks within messages, of limits, and of taps.

use std::sync::Mutex;
use std::time::Duration;

use env::rpc::CallError;
use env::{Connection, NetError, RecvStream, SendStream};

use super::*;
use crate::host::HostId;
use crate::net::{Link, Sent, Tap, Verdict};
use crate::world::lock;

/// Sends messages on many streams and connections, and counts how many arrive completely and how many do not. The
/// received bytes must always be a prefix of the message.
async fn storm(scene: &Scene, seed: u64) -> (u32, u32) {
    let (tenant, node) = (scene.tenant.boot(), scene.node.boot());
    let random_lengths = Stream::new(seed);
    let (mut whole, mut failed) = (0, 0);
    for _ in 0..10 {
        let (ours, theirs) = scene.pair(&tenant, &node).await;
        let outcomes = Arc::new(Mutex::new(Vec::new()));
        let (mut tasks, mut lengths) = (Vec::new(), Vec::new());
        for number in 0..8_u8 {
            let length = usize::try_from(random_lengths.skewed(1, 3_000_000)).unwrap();
            let message = random(u64::from(number), length);
            let cuts = [0, random_lengths.index(length), length];
            let pieces: Vec<_> = cuts.windows(2).map(|cut| message.slice(cut[0]..cut[1])).collect();
            let sender = ours.clone();
            tasks.push(scene.world.spawn("send", async move {
                let Ok((mut send, _recv)) = sender.open().await else { return };
                if send.write(Bytes::copy_from_slice(&[number])).await.is_ok() {
                    drop(write_all(&mut send, &pieces).await);
                }
            }));
            let (receiver, outcomes) = (theirs.clone(), outcomes.clone());
            tasks.push(scene.world.spawn("receive", async move {
                let Ok((_send, mut recv)) = receiver.accept().await else { return };
                let Ok(Some(number)) = recv.read(1).await else { return };
                let (bytes, result) = read_all(&mut recv, 100_000).await;
                lock(&outcomes).push((number[0], bytes, result));
            }));
            lengths.push(length);
        }
        drop((ours, theirs));
        for task in tasks {
            env::Task::join(task).await;
        }
        for (number, bytes, result) in lock(&outcomes).drain(..) {
            let length = lengths[usize::from(number)];
            let message = random(u64::from(number), length);
            assert!(message.starts_with(&bytes), "stream {number}: something else arrived");
            match result {
                Ok(()) => {
                    assert_eq!(bytes.len(), length, "stream {number} ended early");
                    whole += 1;
                }
                Err(_) => failed += 1,
            }
        }
    }
    (whole, failed)
}

/// With any faults, a stream delivers a message completely, or a prefix followed by an error.
#[test]
fn whole_or_failed() {
    let (mut whole, mut failed) = (0, 0);
    for seed in 0..30 {
        let scene = Scene::on(seed, SCHEDULES[usize::try_from(seed % 3).unwrap()]);
        scene.world.network().configure(NetFaults { reset_ppm: 10_000, ..rough() });
        let (a, b) = (scene.tenant.id(), scene.node.id());
        let world = scene.world.clone();
        let stream = world.stream("flapping");
        scene.world.spawn("flap", async move {
            loop {
                world.sleep(Duration::from_micros(stream.skewed(1, 3_000_000))).await;
                let (from, to) = if stream.chance(500_000) { (a, b) } else { (b, a) };
                let link = [Link::Up, Link::Cut, Link::Slow { extra_us: 50_000 }][stream.index(3)];
                world.network().set_link(from, to, link);
                world.sleep(Duration::from_micros(stream.skewed(1, 2_000_000))).await;
                world.network().heal();
                if stream.chance(50_000) {
                    world.network().break_connections(a, b);
                }
            }
        });
        let (some_whole, some_failed) = scene.run(storm(&scene, seed));
        whole += some_whole;
        failed += some_failed;
    }
    println!("{whole} whole, {failed} failed");
    assert!(whole > 500 && failed > 50, "{whole} whole, {failed} failed");
}

/// Each side can have at most 256 open streams. When a stream is finished on both sides, another one can be opened.
#[test]
fn stream_limit() {
    let scene = Scene::new(1);
    let (tenant, node) = (scene.tenant.boot(), scene.node.boot());
    scene.run(async {
        let (ours, theirs) = scene.pair(&tenant, &node).await;
        let mut streams = Vec::new();
        for _ in 0..256 {
            streams.push(ours.open().await.unwrap());
        }
        let opened = Arc::new(AtomicU32::new(0));
        let (more, count) = (ours.clone(), opened.clone());
        scene.world.spawn("open", async move {
            let streams = more.open().await.unwrap();
            count.fetch_add(1, Ordering::Relaxed);
            std::future::pending::<()>().await;
            drop(streams);
        });
        // The arrival of the last stream makes all of them arrive, in order.
        streams[255].0.write(Bytes::from_static(b"x")).await.unwrap();
        let mut accepted = Vec::new();
        for _ in 0..256 {
            accepted.push(theirs.accept().await.unwrap());
        }
        assert_eq!(accepted[255].1.read(5).await, Ok(Some(Bytes::from_static(b"x"))));
        drop(streams.pop());
        scene.sleep_ms(1000).await;
        assert_eq!(opened.load(Ordering::Relaxed), 0, "the peer holds its halves");
        drop(accepted.pop());
        scene.sleep_ms(1000).await;
        assert_eq!(opened.load(Ordering::Relaxed), 1);
    });
}

/// The total of unread bytes on a connection is limited. The window opens again when the bytes are read, or their
/// streams end in another way.
#[test]
fn connection_window() {
    for stop in [false, true] {
        let scene = Scene::new(1);
        let (tenant, node) = (scene.tenant.boot(), scene.node.boot());
        scene.run(async {
            let (ours, theirs) = scene.pair(&tenant, &node).await;
            let done = Arc::new(AtomicU32::new(0));
            let piece = random(1, 1 << 20);
            for _ in 0..20 {
                let (ours, done, piece) = (ours.clone(), done.clone(), piece.clone());
                scene.world.spawn("send", async move {
                    let (mut send, _recv) = ours.open().await.unwrap();
                    write_all(&mut send, &[piece]).await.unwrap();
                    done.fetch_add(1, Ordering::Relaxed);
                });
            }
            scene.sleep_ms(1000).await;
            assert_eq!(done.load(Ordering::Relaxed), 16, "16 MiB and no more");
            for _ in 0..4 {
                let (_send, mut recv) = theirs.accept().await.unwrap();
                if !stop {
                    assert_eq!(read_all(&mut recv, usize::MAX).await, (piece.to_vec(), Ok(())));
                }
            }
            scene.sleep_ms(1000).await;
            assert_eq!(done.load(Ordering::Relaxed), 20);
        });
    }
}

/// The arguments that a tap received: sender, receiver, stream, opener, index of the write, bytes.
type Seen = (HostId, HostId, u64, bool, u64, Bytes);

#[derive(Default)]
struct Recorder {
    seen: Mutex<Vec<Seen>>,
    verdict: Mutex<Option<(u64, Verdict)>>,
}

impl Tap for Recorder {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Sent { from, to, stream, opener, index, .. } = sent;
        lock(&self.seen).push((from, to, stream, opener, index, sent.bytes.clone()));
        let verdict = lock(&self.verdict);
        match &*verdict {
            Some((index, verdict)) if *index == sent.index && sent.opener => verdict.clone(),
            _ => Verdict::Pass,
        }
    }
}

/// A tap sees each write once. It can replace a write or refuse it. After a refusal, both sides see a reset stream, and
/// the connection stays open.
#[test]
fn taps() {
    for seed in 0..10 {
        let scene = Scene::new(seed);
        scene.world.network().configure(rough());
        scene.serve();
        let caller = scene.caller();
        let tap = Arc::new(Recorder::default());
        scene.run(async {
            let call = || {
                let payload = vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")];
                caller.call(&scene.target, write(1), payload, Duration::from_secs(60))
            };
            assert!(call().await.is_ok());
            scene.world.network().set_tap(Some(tap.clone()));
            assert_eq!(call().await.unwrap().payload, &b"owteno"[..]);
            let seen = std::mem::take(&mut *lock(&tap.seen));
            let (tenant, node) = (scene.tenant.id(), scene.node.id());
            let who: Vec<_> = seen.iter().map(|seen| (seen.0, seen.1, seen.3, seen.4)).collect();
            let request = (tenant, node, true);
            assert_eq!(
                who,
                [
                    (request.0, request.1, true, 0),
                    (request.0, request.1, true, 1),
                    (request.0, request.1, true, 2),
                    (node, tenant, false, 0),
                    (node, tenant, false, 1),
                ]
            );
            assert!(seen.iter().all(|other| other.2 == seen[0].2), "one stream");
            assert_eq!((&seen[1].5[..], &seen[2].5[..]), (&b"one"[..], &b"two"[..]));

            *lock(&tap.verdict) = Some((1, Verdict::Replace(Bytes::from_static(b"ONE"))));
            assert_eq!(call().await.unwrap().payload, &b"owtENO"[..]);
            *lock(&tap.verdict) = Some((1, Verdict::Reset));
            let refused = call().await;
            assert!(
                matches!(refused, Err(CallError::Net { error: NetError::Reset, .. } | CallError::Failed(_))),
                "{refused:?}"
            );
            let before = scene.world.network().connections();
            scene.world.network().set_tap(None);
            assert_eq!(call().await.unwrap().payload, &b"owteno"[..]);
            assert_eq!(scene.world.network().connections(), before);
            scene.sleep_ms(1000).await;
            assert_eq!(scene.echo.under_way(), 0, "the request cut short is over");
        });
    }
}

/// Holds up the first request, or the first reply.
struct Holder {
    holds_request: bool,
    held: Mutex<Option<crate::net::Direction>>,
}

impl Tap for Holder {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let mut held = lock(&self.held);
        if held.is_some() || sent.opener != self.holds_request {
            return Verdict::Pass;
        }
        *held = Some(sent.direction());
        Verdict::Hold
    }
}

/// A held request or reply arrives whole after its release, and not before. Other calls may overtake it.
#[test]
fn held_messages() {
    for seed in 0..12 {
        let scene = Scene::new(seed);
        scene.serve();
        let caller = scene.caller();
        let holder = Arc::new(Holder { holds_request: seed % 2 == 0, held: Mutex::default() });
        scene.run(async {
            let call = || {
                let payload = vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")];
                caller.call(&scene.target, write(1), payload, Duration::from_secs(60))
            };
            assert!(call().await.is_ok());
            scene.world.network().set_second_tap(Some(holder.clone()));
            let held_call = async {
                assert_eq!(call().await.unwrap().payload, &b"owteno"[..], "seed {seed}");
                scene.world.now()
            };
            let release = async {
                scene.sleep_ms(1000).await;
                if seed % 3 == 0 {
                    assert!(call().await.is_ok(), "seed {seed}");
                }
                let held = lock(&holder.held).unwrap();
                scene.world.network().release(held);
                scene.world.now()
            };
            let (answered, released) = tokio::join!(biased; held_call, release);
            assert!((released..released + Duration::from_secs(1)).contains(&answered), "seed {seed}");
        });
    }
}

/// Closed connections are removed.
#[test]
fn nothing_stays() {
    let scene = Scene::new(1);
    let (tenant, node) = (scene.tenant.boot(), scene.node.boot());
    scene.run(async {
        for _ in 0..20 {
            let (ours, theirs) = scene.pair(&tenant, &node).await;
            pass(&ours, &theirs, &random(1, 1000)).await;
        }
        scene.sleep_ms(1000).await;
    });
    assert_eq!(scene.world.network().connections(), 0);
}
