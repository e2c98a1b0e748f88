//! The handles and spans of `cadole`, which the simulator does not run, on a cluster of `cadole-test`.
//!
//! Each future is dropped at each point at which it waits. `sim/tests/scenarios/library` does that for the calls below the handles.

use std::future::poll_fn;
use std::io::SeekFrom;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use cadole::Bucket;
use futures_util::TryStreamExt;
use tests::Content;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tracing::instrument::WithSubscriber;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::services::start;

#[tokio::test(flavor = "multi_thread")]
async fn handles_survive_each_drop() {
    let test = start().await;
    let bucket = test.bucket();
    bucket.set_versioning(true).await.expect("enabled");
    writers_never_overwrite(&bucket).await;
    readers_lose_no_byte(&bucket).await;
    deletions_of_versions_can_be_repeated(&bucket).await;
    calls_have_spans(&bucket).await;
}

/// Drops the future when it has to wait for the time number `point`, counted from 0. Returns its result if it ends before.
async fn drop_at<T>(point: usize, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut waits = 0;
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending if waits == point => Poll::Ready(None),
        Poll::Pending => {
            waits += 1;
            Poll::Pending
        }
    })
    .await
}

async fn writers_never_overwrite(bucket: &Bucket) {
    let content = Content::new(1, 3_000_000);
    let mut overwritten = Vec::new();
    for point in 0.. {
        let key = format!("written/{point}");
        let write = async {
            let mut writer = bucket.writer(&key).await.expect("opened");
            writer.write_all(&content.bytes()).await.expect("written");
            writer.finish().await.expect("stored")
        };
        if drop_at(point, write).await.is_some() {
            let found = bucket.get(&key).await.expect("found").bytes().await.expect("read");
            assert_eq!(content.difference(&found), None);
            break;
        }
        let later = bucket.put(&key, "later").await.expect("stored");
        overwritten.push((key, later.version));
    }

    assert!(overwritten.len() >= 2, "a writer waits for its buffer and for its commit");
    for (key, version) in overwritten {
        assert_eq!(bucket.head(&key).await.expect("found").version, version, "{key}");
    }
}

async fn readers_lose_no_byte(bucket: &Bucket) {
    const SIZE: u64 = 3_000_000;
    let content = Content::new(2, SIZE);
    bucket.put("read", content.bytes()).await.expect("stored");
    for point in 0..4 {
        let mut reader = bucket.reader("read").await.expect("opened");
        for start in [2_000_000, 1, SIZE - 10] {
            reader.seek(SeekFrom::Start(start)).await.expect("a position");
            let mut found = Vec::new();
            loop {
                // A read that follows a dropped one runs to its end, so that the test makes progress.
                let length = match drop_at(point, reader.read_buf(&mut found)).await {
                    Some(length) => length,
                    None => reader.read_buf(&mut found).await,
                };
                if length.expect("read") == 0 {
                    break;
                }
            }
            assert!(found == content.slice(start..SIZE), "from {start}, dropped at wait {point}");
        }
    }
}

async fn deletions_of_versions_can_be_repeated(bucket: &Bucket) {
    for point in 0.. {
        let key = format!("versions/{point}/key");
        let mut versions = Vec::new();
        for _ in 0..3 {
            versions.push(bucket.put(&key, "").await.expect("stored").version);
        }
        let delete = || bucket.delete_versions([(&key, versions[0]), (&key, versions[2])]);
        let undisturbed = drop_at(point, delete()).await;
        let was_dropped = undisturbed.is_none();
        match undisturbed {
            Some(result) => result.expect("deleted"),
            None => delete().await.expect("deleted"),
        }

        let left: Vec<_> =
            bucket.versions(&key).map_ok(|found| found.info.version).try_collect().await.expect("listed");
        assert_eq!(left, [versions[1]], "dropped at wait {point}");
        if !was_dropped {
            break;
        }
    }
}

/// The text that a subscriber has written.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        std::io::Write::write(&mut *self.0.lock().expect("no panic"), bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

async fn calls_have_spans(bucket: &Bucket) {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_span_events(FmtSpan::CLOSE)
        .with_writer(move || writer.clone())
        .finish();
    let calls = async {
        bucket.put("traced", "").await.expect("stored");
        bucket.head("absent").await.expect_err("no object");
    };
    calls.with_subscriber(subscriber).await;

    let text = String::from_utf8(log.0.lock().expect("no panic").clone()).expect("text");
    for span in [
        r#"cadole{call="put" bucket="files" key=traced}"#,
        r#"cadole{call="head" bucket="files" key=absent error=NoSuchObject}"#,
    ] {
        assert!(text.contains(span), "{span} is not in {text}");
    }
}
