//! Requests and replies between two hosts of one process, over loopback. QUIC is the yardstick for TCP.
#![allow(missing_docs, clippy::expect_used, clippy::disallowed_methods)]

use std::time::Duration;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use env::{Connection, Expect, Listener, Net, NetError, RecvStream, SendStream};
use futures_util::future::try_join_all;
use os::Credentials;
use os::ca::Authority;
use os::net::OsNet;
use tokio::runtime::Runtime;

const IN_FLIGHT: usize = 16;

/// Sends `request` on a new stream, and waits for the end of the reply.
async fn call(connection: &impl Connection, request: Bytes) -> Result<(), NetError> {
    let (mut send, recv) = connection.open().await?;
    send.write(request).await?;
    send.finish()?;
    drain(recv).await
}

async fn drain(mut recv: impl RecvStream) -> Result<(), NetError> {
    while recv.read(1 << 20).await?.is_some() {}
    Ok(())
}

/// Answers each request of the first connection with an empty reply.
async fn serve(mut listener: impl Listener) {
    let connection = listener.accept().await.expect("a connection");
    while let Ok((mut send, recv)) = connection.accept().await {
        tokio::spawn(async move { drain(recv).await.and_then(|()| send.finish()) });
    }
}

fn requests(c: &mut Criterion) {
    let (runtime, dir) = (Runtime::new().expect("a runtime"), tempfile::tempdir().expect("a directory"));
    let _context = runtime.enter();
    let authority = Authority::init(&dir.path().join("ca")).expect("an authority");
    let node = "node/1".parse().expect("an identity");
    let issued = authority.issue(&node, Duration::from_hours(24), &[]).expect("a certificate");
    let files = issued.write(&dir.path().join("node")).expect("its files");
    let mut group = c.benchmark_group(format!("{IN_FLIGHT} requests"));
    for (transport, uses_tcp) in [("tcp", true), ("quic", false)] {
        let [server, client] = [(); 2].map(|()| {
            let net = OsNet::start(Credentials::load(&files).expect("credentials")).expect("a network");
            net.use_tcp(uses_tcp);
            net
        });
        let listener = runtime.block_on(server.listen("127.0.0.1:0")).expect("a port");
        let address = listener.address();
        runtime.spawn(serve(listener));
        let connection =
            runtime.block_on(client.connect(&address, &Expect::Exactly(node.clone()))).expect("connected");
        for bytes in [256, 64 << 10, 1 << 20] {
            let request = Bytes::from(vec![7; bytes]);
            let round = || try_join_all((0..IN_FLIGHT).map(|_| call(&connection, request.clone())));
            group.throughput(Throughput::Bytes((IN_FLIGHT * bytes) as u64));
            group.bench_function(BenchmarkId::new(transport, bytes), |b| {
                b.iter(|| runtime.block_on(round()).expect("replies"));
            });
        }
    }
    group.finish();
}

criterion_group!(benches, requests);
criterion_main!(benches);
