//! The state machine of a metadata server on RocksDB, without Raft. A bucket without versions is the yardstick.
#![allow(missing_docs, clippy::expect_used)]

use cadole_benches::metadata::{BUCKETS, State};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use tokio::runtime::Runtime;

const OBJECTS: u64 = 1000;

fn objects(c: &mut Criterion) {
    let (runtime, dir) = (Runtime::new().expect("a runtime"), tempfile::tempdir().expect("a directory"));
    let mut state = runtime.block_on(State::create(dir.path().to_owned())).expect("a state");
    let mut group = c.benchmark_group(format!("{OBJECTS} objects"));
    group.throughput(Throughput::Elements(OBJECTS)).sample_size(20);
    for bucket in BUCKETS {
        let put_all = |state: &mut State| {
            (0..OBJECTS).try_for_each(|number| state.put(bucket, number)).and_then(|()| state.write())
        };
        put_all(&mut state).expect("commits");
        group.bench_function(BenchmarkId::new("list", bucket), |b| {
            b.iter(|| state.list(bucket).expect("a listing"))
        });
        group.bench_function(BenchmarkId::new("commit", bucket), |b| {
            b.iter(|| put_all(&mut state).expect("commits"))
        });
    }
    group.finish();
}

criterion_group!(benches, objects);
criterion_main!(benches);
