//! Keeps all work from the nodes until the leader has begun as many moves as it allows at a time.
//!
//! The leader begins some twenty moves a second. Real slots take an hour each, so all allowed moves are soon under way. The small
//! slots of the model would be whole as fast as they are begun, and the rehearsal would measure the leader's rounds.

use std::sync::Arc;
use std::time::Duration;

use proto::wire::response::Result as Reply;
use proto::{frame, wire};
use simhost::net::{Sent, Tap, Verdict};

use super::text;
use crate::cluster::Cluster;

/// The leader has no more moves when it begins none for this long.
const QUIET: Duration = Duration::from_secs(2);

/// Empties the offers of work.
struct Gate;

impl Tap for Gate {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let emptied = || {
            let body = sent.bytes.slice(frame::LENGTH_BYTES.min(sent.bytes.len())..);
            let mut response: wire::Response = frame::decode(body).ok()?;
            let Some(Reply::TakeWork(work)) = &mut response.result else { return None };
            *work = wire::TakeWorkReply::default();
            frame::encode(&response).ok()
        };
        (!sent.opener && sent.index == 0).then(emptied).flatten().map_or(Verdict::Pass, Verdict::Replace)
    }
}

pub(super) fn close(cluster: &Cluster) {
    cluster.world.network().set_tap(Some(Arc::new(Gate)));
}

/// Lets the work begin when the leader has no more moves. Returns the bytes of the slots that are lost or rebuilding.
pub(super) async fn open(cluster: &Cluster) -> Result<u64, String> {
    let (admin, mut begun) = (cluster.admin().await.map_err(text)?, 0);
    loop {
        cluster.world.sleep(QUIET).await;
        let status = admin.status().await.map_err(text)?;
        if begun > 0 && status.slots_rebuilding == begun {
            cluster.world.network().set_tap(None);
            return Ok(status.bytes_away + status.bytes_rebuilding);
        }
        begun = status.slots_rebuilding;
    }
}
