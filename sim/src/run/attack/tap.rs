//! The tap of an attack. It only lets planted bugs change messages: the usual tap takes a restore of the metadata for a bug.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use proto::wire::request::Call;
use proto::{frame, wire};
use simhost::net::{Sent, Tap, Verdict};

use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::traffic::{Traffic, parse};

struct MutatingTap {
    traffic: Arc<Traffic>,
    /// The requests without a reply, by connection and stream.
    asked: Mutex<BTreeMap<(u64, u64), Call>>,
}

pub(crate) fn install(cluster: &Cluster) {
    let traffic = Arc::<Traffic>::default();
    lock(&cluster.traffic).replace(traffic.clone());
    cluster.world.network().set_tap(Some(Arc::new(MutatingTap { traffic, asked: Mutex::default() })));
}

impl Tap for MutatingTap {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let stream = (sent.connection, sent.stream);
        let change = || {
            let mut state = lock(&self.traffic.state);
            let bug = state.mutation.as_mut().filter(|_| sent.index == 0)?;
            if sent.opener {
                let mut request: wire::Request = parse(sent.bytes)?;
                let is_changed = bug.request(request.call.as_mut()?);
                lock(&self.asked).insert(stream, request.call.clone()?);
                is_changed.then(|| frame::encode(&request).ok())?
            } else {
                let (asked, mut response) =
                    (lock(&self.asked).remove(&stream)?, parse::<wire::Response>(sent.bytes)?);
                bug.reply(&asked, response.result.as_mut()?).then(|| frame::encode(&response).ok())?
            }
        };
        change().map_or(Verdict::Pass, Verdict::Replace)
    }
}
