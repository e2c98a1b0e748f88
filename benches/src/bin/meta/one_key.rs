//! A client deletes all versions of one key, while other tenants commit.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::limits::LIST_PAGE_MAX;
use proto::wire;

use crate::load::Client;
use crate::model;
use crate::parts::{COMMITS_AT_ONCE, COMMITS_BESIDE_DELETION};

/// Ten times as many versions may take this many times as long.
const RATIO_MAX: f64 = 12.0;
/// No commit of another tenant may take this long.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A bucket of the first tenant, which the load does not use.
const BUCKET: u32 = 2;

/// Compares the deletion of `count` versions with that of a tenth of them.
pub(crate) async fn run(client: &Arc<Client>, count: usize) -> anyhow::Result<()> {
    let (tenant, bucket) = model::names(BUCKET);
    let versioning = Some(wire::Versioning::Enabled.into());
    let command_id = client.command_id();
    client.peer.ask(wire::SetBucket { tenant, bucket, versioning, command_id, ..Default::default() }).await?;
    let mut seconds = Vec::new();
    let mut is_prompt = true;
    for count in [count / 10, count] {
        let key = Bytes::from(format!("state-{count}"));
        let versions = put(client, &key, count).await?;
        let (measured, took) = client.beside(COMMITS_BESIDE_DELETION, delete(client, &key, &versions)).await;
        let took = took?.as_secs_f64();
        println!("{count} versions of one key deleted in {took:.2} s; other tenants beside it:\n{measured}");
        seconds.push(took);
        let [commits, ..] = &measured.0;
        is_prompt &= commits.all_succeed_within(WAIT_MAX);
    }
    let ratio = seconds[1] / seconds[0];
    let verdict = |is_met| if is_met { "met" } else { "MISSED" };
    println!(
        "ten times the versions take {ratio:.1} times as long; at most {RATIO_MAX}: {}",
        verdict(ratio <= RATIO_MAX)
    );
    println!("each commit of another tenant takes less than {WAIT_MAX:?}: {}", verdict(is_prompt));
    Ok(())
}

/// Returns the versions in the order of a listing: the newest first.
async fn put(client: &Client, key: &Bytes, count: usize) -> anyhow::Result<Vec<u64>> {
    let commit = |_| {
        let (tenant, bucket) = model::names(BUCKET);
        let command_id = client.command_id();
        client.peer.ask(wire::CommitObject {
            tenant,
            bucket,
            key: key.clone(),
            command_id,
            ..Default::default()
        })
    };
    let replies = stream::iter(0..count).map(commit).buffer_unordered(COMMITS_AT_ONCE);
    let mut versions: Vec<u64> = replies.map_ok(|reply| reply.version).try_collect().await?;
    versions.sort_unstable_by_key(|version| std::cmp::Reverse(*version));
    Ok(versions)
}

async fn delete(client: &Client, key: &Bytes, versions: &[u64]) -> anyhow::Result<Duration> {
    let began = Instant::now();
    for page in versions.chunks(LIST_PAGE_MAX) {
        let (tenant, bucket) = model::names(BUCKET);
        let delete = wire::DeleteObjects {
            tenant,
            bucket,
            keys: vec![key.clone(); page.len()],
            versions: page.to_vec(),
            command_id: client.command_id(),
            bypass: false,
        };
        let deleted = client.peer.ask(delete).await?.deleted.iter().filter(|reply| reply.existed).count();
        ensure!(deleted == page.len(), "{deleted} of {} versions were deleted", page.len());
    }
    Ok(began.elapsed())
}
