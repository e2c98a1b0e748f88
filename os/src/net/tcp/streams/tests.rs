//! Two sides without a socket between them.

use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::net::tcp::frame::PAYLOAD_BYTES_MAX;

/// Every stream carries a beginning of these bytes.
static CONTENT: LazyLock<Bytes> = LazyLock::new(|| (0..251).cycle().take(8 << 20).collect());

fn next_batch(side: &mut Streams) -> Vec<Frame> {
    let mut batch = Vec::new();
    assert!(side.outgoing(&mut batch, Waker::noop()).is_ready() || batch.is_empty());
    batch
}

/// Delivers one batch. Returns false if there was none.
fn deliver(from: &mut Streams, to: &mut Streams) -> bool {
    next_batch(from).into_iter().map(|frame| to.incoming(frame).unwrap()).count() > 0
}

/// Returns the number of bytes that the windows took.
fn write(side: &mut Streams, id: u64, offset: usize, length: usize) -> usize {
    let all = CONTENT.slice(offset..CONTENT.len().min(offset + length));
    let mut rest = all.clone();
    let _ = side.write(id, &mut rest, Waker::noop());
    all.len() - rest.len()
}

/// The expected state of a stream.
#[derive(Clone, Default)]
struct Model {
    written: usize,
    read: usize,
    is_finished: bool,
    is_given_up: bool,
}

impl Model {
    /// Reads once and compares. Returns false if there were no bytes.
    fn read(&mut self, side: &mut Streams, id: u64, max_bytes: usize) -> bool {
        match side.read(id, max_bytes, Waker::noop()) {
            Poll::Ready(Ok(Some(bytes))) => {
                assert!((1..=max_bytes).contains(&bytes.len()) && CONTENT[self.read..].starts_with(&bytes));
                self.read += bytes.len();
                return true;
            }
            Poll::Ready(Ok(None)) => assert!(self.is_finished && self.read == self.written),
            Poll::Ready(Err(error)) => assert!(self.is_given_up && error == NetError::Reset),
            Poll::Pending => {}
        }
        false
    }
}

fn lengths() -> impl Strategy<Value = usize> {
    prop_oneof![1_usize..100, 1_usize..40_000, 1_usize..3 << 20]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    /// In any order of events, bytes arrive in order, only a finished stream ends without an error, and no credit is lost.
    #[test]
    fn streams_follow_their_model(steps in prop::collection::vec((0..40, 0_usize..40, lengths()), 0..500)) {
        let (mut client, mut server) = (Streams::new(Side::Client), Streams::new(Side::Server));
        let mut models: Vec<_> = (0..40).map(|_| (client.open().unwrap(), Model::default())).collect();
        deliver(&mut client, &mut server);
        for (step, stream, length) in steps {
            let (id, model) = &mut models[stream];
            match step {
                0 => client.finish(*id),
                1 => client.reset(*id),
                2 => server.stop(*id),
                3..20 => model.written += write(&mut client, *id, model.written, length),
                20..30 => _ = model.read(&mut server, *id, length),
                30..36 => _ = deliver(&mut client, &mut server),
                _ => _ = deliver(&mut server, &mut client),
            }
            model.is_finished |= step == 0 && !model.is_given_up;
            model.is_given_up |= step == 2 || (step == 1 && !model.is_finished);
        }
        while deliver(&mut client, &mut server) {}
        for (id, model) in &mut models {
            while model.read(&mut server, *id, usize::MAX) {}
            prop_assert!(model.is_given_up || model.read == model.written);
            server.stop(*id);
            server.finish(*id);
        }
        while deliver(&mut server, &mut client) {}
        prop_assert_eq!((client.queued, client.unread, client.opened), (0, server.peer_bytes.freed, 0));
    }

    /// Any frames are taken or refused without a panic, and the bytes that are kept fit the window.
    #[test]
    fn any_frames_are_harmless(
        frames in prop::collection::vec((0_u8..9, 0_u64..6, prop_oneof![0_u32..3, 0_u32..2 << 20, any::<u32>()]), 0..300),
    ) {
        let mut side = Streams::new(Side::Server);
        let own = side.open().unwrap();
        for (kind, id, value) in frames {
            let header = Frame::new(Kind::ALL[usize::from(kind)], id, value).header();
            let Ok((frame, length)) = Frame::parse(&header) else { continue };
            let _ = side.incoming(Frame { payload: CONTENT.slice(..length), ..frame });
            write(&mut side, own, 0, length);
            let _ = side.read(own, 1 + length, Waker::noop());
            next_batch(&mut side);
            for stream in side.receiving.values() {
                prop_assert!(stream.frames.iter().map(|frame| frame.value).sum::<u32>() <= STREAM_RECEIVE_WINDOW_BYTES);
            }
        }
    }
}

/// The limits are part of the protocol: a peer gets exactly this far.
#[test]
fn limits_are_enforced() {
    let accepted = |frames: &mut dyn Iterator<Item = Frame>| {
        let mut side = Streams::new(Side::Server);
        frames.take_while(|frame| side.incoming(frame.clone()).is_ok()).count()
    };
    let open = |number: u64| Frame::new(Kind::Open, 2 * number, 0);
    let data = |number: u64, bytes| Frame::carrying(Kind::Data, 2 * number, &CONTENT, bytes);
    let one_stream = |bytes| std::iter::once(open(0)).chain(std::iter::repeat(data(0, bytes)));
    assert_eq!(accepted(&mut (0..).map(open)), 256);
    assert_eq!(accepted(&mut one_stream(1024)), 1 + 1088);
    assert_eq!(accepted(&mut one_stream(1)), 1 + (16 << 20) / 129);
    assert_eq!(accepted(&mut (0..).flat_map(|number| [open(number), data(number, PAYLOAD_BYTES_MAX)])), 31);
}

/// A request overtakes waiting shards, and a shard that the peer no longer wants is not sent.
#[test]
fn bulk_data_waits() {
    let mut side = Streams::new(Side::Client);
    for length in [1 << 20, 1 << 20, 1 << 20, 100] {
        let id = side.open().unwrap();
        assert_eq!(write(&mut side, id, 0, length), length);
        side.finish(id);
    }
    side.incoming(Frame::new(Kind::Stop, 2, 0)).unwrap();
    let mut next = || -> Vec<u64> {
        next_batch(&mut side)
            .iter()
            .filter(|frame| frame.kind != Kind::Open)
            .map(|frame| frame.stream)
            .collect()
    };
    assert_eq!([next(), next(), next()], [vec![6, 6, 0, 0], vec![4, 4], vec![]]);
}

/// A receiver that reads one stream after the other gets all of them, although the newest writers always run first.
#[test]
fn later_streams_leave_room_for_the_oldest() {
    for length in [1 << 20, 4 << 20] {
        let (mut client, mut server) = (Streams::new(Side::Client), Streams::new(Side::Server));
        let mut models: Vec<_> = (0..60).map(|_| (client.open().unwrap(), Model::default())).collect();
        for (id, model) in &mut models {
            model.written = write(&mut client, *id, 0, length);
        }
        for _ in 0..2000 {
            while deliver(&mut client, &mut server) || deliver(&mut server, &mut client) {}
            for (id, model) in models.iter_mut().rev() {
                model.written += write(&mut client, *id, model.written, length - model.written);
            }
            let Some((id, model)) = models.iter_mut().find(|(_, model)| model.read < length) else { break };
            model.read(&mut server, *id, usize::MAX);
        }
        assert!(models.iter().all(|(_, model)| model.read == length), "shards of {length} bytes are stuck");
    }
}

/// A node has memory for one long shard, and for none of the older and later ones, which fill the window as far as they may.
#[test]
fn unread_streams_leave_room_for_one_that_is_read() {
    const LENGTH: usize = 4 << 20;
    const ADMITTED: usize = 5;
    let (mut client, mut server) = (Streams::new(Side::Client), Streams::new(Side::Server));
    let mut models: Vec<_> = (0..60).map(|_| (client.open().unwrap(), Model::default())).collect();
    for _ in 0..2000 {
        for (id, model) in &mut models {
            model.written += write(&mut client, *id, model.written, LENGTH - model.written);
        }
        while deliver(&mut client, &mut server) {}
        let (id, model) = &mut models[ADMITTED];
        model.read(&mut server, *id, usize::MAX);
        while deliver(&mut server, &mut client) {}
        // The other writers are the first to learn of the new credit.
        for (id, model) in &mut models[ADMITTED + 1..] {
            model.written += write(&mut client, *id, model.written, LENGTH - model.written);
        }
    }
    assert_eq!(models[ADMITTED].1.read, LENGTH);
}
