//! Metadata servers on file systems of 48 MiB, which fill up.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;

use client::Bucket;
use env::{Batch, KeyRange, Kv, KvRead, Kvs, Order, Purpose, StorageErrorKind};
use futures_util::future::join_all;
use launcher::Shape;
use os::Host;
use os::kv::OsKvs;
use prerequisites::Prerequisite;
use proto::ErrorCode;
use tests::{Content, TestCluster, eventually, program, put, shape};

/// A small file system, until this is dropped.
pub(crate) struct Volume(PathBuf);

impl Volume {
    /// A real file system in an image beside `path`.
    pub(crate) fn ext4(path: PathBuf, mebibytes: u64) -> Self {
        let image = path.with_extension("image");
        // An earlier image here may still belong to a loop device.
        fs::remove_file(&image).ok();
        File::create(&image).and_then(|file| file.set_len(mebibytes << 20)).expect("an image");
        program::run(Command::new("mkfs.ext4").args(["-q", "-b", "4096"]).arg(&image)).ok();
        program::run(Command::new("mount").args(["-o", "loop,nobarrier"]).args([&image, &path])).ok();
        Self(path)
    }

    fn mount(path: PathBuf) -> Self {
        fs::create_dir_all(&path).expect("a directory");
        program::run(
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=48m,mode=700", "meta"]).arg(&path),
        )
        .ok();
        Self(path)
    }

    fn available_bytes(&self) -> u64 {
        let found = rustix::fs::statvfs(&self.0).expect("a file system");
        found.f_bavail * found.f_frsize
    }

    /// Another program takes all free space.
    fn fill(&self) {
        let mut file = File::create(self.0.join("other")).expect("a file");
        assert_eq!(
            io::copy(&mut io::repeat(7), &mut file).expect_err("full").kind(),
            io::ErrorKind::StorageFull
        );
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        program::run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

/// Puts small objects with the keys 0, 1 and so on, until the tenant has its share. Returns the number of keys.
async fn fill(bucket: &Bucket<Host>) -> u64 {
    let mut keys = 0;
    loop {
        let puts =
            (keys..keys + 32).map(async |key| put(bucket, &key.to_string(), Content::new(key, 4000)).await);
        keys += 32;
        if let Some(error) = join_all(puts).await.into_iter().find_map(Result::err) {
            assert_eq!(error.code(), Some(ErrorCode::QuotaExceeded), "{error:?}");
            assert!(error.to_string().contains("metadata of tenant demo"), "{error}");
            return keys;
        }
    }
}

/// A tenant takes its share, and another program the rest. The servers start, and deleting and purging brings the space back.
#[tokio::test(flavor = "multi_thread")]
async fn full_metadata_volumes_are_survived() {
    if !rustix::process::geteuid().is_root() {
        return Prerequisite::Root.skip("only root may mount file systems");
    }
    let cluster = TestCluster::make(Shape { disks: 1, ..shape() }).await;
    let metas = cluster.names("metas");
    let volumes: Vec<_> =
        metas.iter().map(|name| Volume::mount(cluster.path().join(name).join("data"))).collect();
    cluster.launch().await;
    fs::write(cluster.path().join("file"), "text").expect("written");
    let other = |line: &str| cluster.run(&format!("--tenant other {line}"));
    cluster.run("tenant create other").ok();
    other("bucket create files --profile rs-4-2").ok();
    let has = |code: &str| cluster.problems().iter().any(|problem| problem["code"] == code);

    let bucket = cluster.bucket().await;
    let keys = fill(&bucket).await;
    other("object put file files/a").ok();
    eventually("usage shows the shares", async || {
        let usage = cluster.json("usage");
        let [large, small] = [0, 1].map(|tenant| usage[tenant]["metadata_bytes"].as_u64().expect("a share"));
        ((3800..4400).contains(&(large / keys)) && small < 100_000).then_some(())
    })
    .await;
    assert!(cluster.run("usage").ok().out.contains("metadata, max"));

    cluster.kill("metas");
    volumes.iter().for_each(Volume::fill);
    cluster.start_again("metas");
    for name in &metas {
        eventually("a server starts on its full volume", async || {
            assert!(cluster.runs(name), "{}", cluster.log_of(name));
            (cluster.log_of(name).matches("daemon: metadata server started").count() == 2).then_some(())
        })
        .await;
    }
    eventually("health shows the refusal", async || has("METADATA_FULL").then_some(())).await;
    other("object get files/a back").ok();
    other("object rm files/a").ok();
    cluster.run("object put file files/b").failed_with(&["volumes of the metadata servers"]);

    let keys: Vec<_> = (0..keys).map(|key| (key.to_string().parse().expect("a key"), 0)).collect();
    for keys in keys.chunks(100) {
        eventually("objects are deleted", async || bucket.delete_many(keys).await.ok()).await;
        cluster.run("purge demo --yes").ok();
    }
    let is_free = |bytes| volumes.iter().all(|volume| volume.available_bytes() > bytes);
    eventually("the space returns", async || is_free(12 << 20).then_some(())).await;
    volumes.iter().for_each(|volume| fs::remove_file(volume.0.join("other")).expect("removed"));
    eventually("the warning ends", async || {
        // One look has to lack both codes. Between two looks, one code may replace the other.
        let problems = cluster.problems();
        let is_warned = |code| problems.iter().any(|problem| problem["code"] == code);
        (!is_warned("METADATA_FULL") && !is_warned("METADATA_NEAR_FULL")).then_some(())
    })
    .await;
    cluster.run("object put file files/b").ok();
    assert!(metas.iter().all(|name| cluster.runs(name)));
}

/// The Raft log is larger than the ballast, and its compaction is due. That compaction must not take the space of the start.
#[tokio::test]
async fn a_start_begins_no_compaction_that_does_not_fit() {
    if !rustix::process::geteuid().is_root() {
        return Prerequisite::Root.skip("only root may mount file systems");
    }
    let temporary = tempfile::tempdir().expect("a directory");
    let volume = Volume::mount(temporary.path().join("data"));
    let stores = OsKvs::new(Some(volume.0.clone()));
    let open = async |purpose, name| stores.open_for(purpose, name, &["rows"]).await;
    let rows = |round: u8, count: u8| {
        let mut batch = Batch::new();
        (0..count).for_each(|number| batch.put("rows", vec![number, round], vec![7; 20_000]));
        batch
    };
    drop(open(Purpose::Log, "raft").await.expect("the ballast is made"));
    // Each round adds a file to level 0, since a copy is never compacted.
    for round in 0..12 {
        open(Purpose::Copy, "raft").await.expect("opened").write(rows(round, 40)).expect("written");
    }
    volume.fill();
    let log = open(Purpose::Log, "raft").await.expect("opened");
    for round in 0..20 {
        open(Purpose::State, "state").await.expect("opened").write(rows(round, 1)).expect("written");
    }
    assert_eq!(log.scan("rows", &KeyRange::all(), Order::Ascending, usize::MAX).expect("read").len(), 480);
    drop(log);
    let warnings = fs::read_to_string(volume.0.join("raft/LOG")).expect("read");
    assert_eq!(warnings.lines().find(|line| line.contains("No space left")), None);

    // The other program takes the space of the ballast, too.
    volume.fill();
    let error = open(Purpose::Log, "raft").await.expect_err("full");
    assert_eq!(error.kind(), StorageErrorKind::Full);
    assert!(error.to_string().contains("remove other files"), "{error}");
    fs::remove_file(volume.0.join("other")).expect("removed");
    open(Purpose::Log, "raft").await.expect("opened");
}
