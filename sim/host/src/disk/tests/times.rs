//! The times of a hard disk, as its owner sees them.

use futures_util::future::join_all;

use super::*;

const COUNT: u32 = 200;
/// Transfers this far apart do not continue each other.
const APART_PAGES: u64 = 512;

/// Runs `story` with a new file on a hard disk without latencies.
fn on_hard_disk(story: impl AsyncFnOnce(&World, SimFile)) {
    let (world, host, _) = machine(1, Schedule::Fifo);
    let device = host.insert_disk("/hard", 1 << 30);
    device.configure(DiskFaults { latency_us: (0, 0), flush_us: (0, 0), ..DiskFaults::default() });
    device.make_hard_disk(1);
    let whole = async {
        let disk = host.boot().disks().open("/hard").await.unwrap();
        story(&world, disk.create(&name("a"), 512 << 20).await.unwrap()).await;
    };
    world.run(LIMIT, whole).unwrap();
}

/// The milliseconds for one of [`COUNT`] steps.
async fn ms_each(world: &World, steps: impl Future<Output = ()>) -> f64 {
    let began = world.now();
    steps.await;
    world.now().saturating_sub(began).as_secs_f64() * 1e3 / f64::from(COUNT)
}

/// A lone read takes the mean seek and half a rotation. A queue is sorted, and neighbours cost only their bytes.
#[test]
fn reads_take_the_times_of_the_model() {
    on_hard_disk(async |world, file| {
        let in_turn = async |step| {
            for number in 0..u64::from(COUNT) {
                read(&file, number * step).await.unwrap();
            }
        };
        let lone = ms_each(world, in_turn(APART_PAGES)).await;
        let neighbours = ms_each(world, in_turn(1)).await;
        let reads = (0..u64::from(COUNT)).map(|number| read(&file, number * APART_PAGES + 400));
        let queued = ms_each(world, async { drop(join_all(reads).await) }).await;
        assert!((10.5..12.5).contains(&lone), "{lone} ms");
        assert!((3.0..6.0).contains(&queued), "{queued} ms");
        assert!(neighbours < 0.2, "{neighbours} ms");
    });
}

/// A flushed append takes a rotation, and the seeks to the journal and back if it is the first write to its place.
#[test]
fn first_writes_pay_for_the_journal() {
    on_hard_disk(async |world, file| {
        let append = async || {
            for number in 0..u64::from(COUNT) {
                // Without a pause, the head would find the next page at once.
                world.sleep(Duration::from_micros(100)).await;
                write(&file, number, page(1)).await.unwrap();
                file.flush().await.unwrap();
            }
        };
        let first = ms_each(world, append()).await;
        let second = ms_each(world, append()).await;
        assert!((8.0..8.7).contains(&second), "{second} ms");
        assert!(first > 1.9 * second, "{first} ms against {second} ms");
    });
}
