//! Watches the calls between all hosts, and breaks some of them.

use std::sync::Arc;
use std::time::Duration;

use env::Lock;
use proto::{calls, frame, wire};
use simhost::net::{Sent, Tap, Verdict};
use simhost::{HostId, World};

/// A tap in place of the simulator's own.
pub(crate) struct Calls {
    world: World,
    /// The name, the caller, the time and the receiver of each call.
    seen: Lock<Vec<(&'static str, HostId, Duration, HostId)>>,
    broken: Lock<Option<(&'static str, HostId)>>,
    broken_once: Lock<Option<(&'static str, HostId)>>,
}

impl Calls {
    pub(crate) fn watch(world: &World) -> Arc<Self> {
        let calls = Arc::new(Self {
            world: world.clone(),
            seen: Lock::default(),
            broken: Lock::default(),
            broken_once: Lock::default(),
        });
        world.network().set_tap(Some(calls.clone()));
        calls
    }

    /// The times at which the host has made this call.
    pub(crate) fn times(&self, name: &str, from: HostId) -> Vec<Duration> {
        self.seen.lock().iter().filter(|call| (call.0, call.1) == (name, from)).map(|call| call.2).collect()
    }

    /// The number of these calls that the host was sent.
    pub(crate) fn received(&self, name: &str, to: HostId) -> usize {
        self.seen.lock().iter().filter(|call| (call.0, call.3) == (name, to)).count()
    }

    /// From now on this call of this host fails, and no other.
    pub(crate) fn break_only(&self, call: Option<(&'static str, HostId)>) {
        *self.broken.lock() = call;
    }

    /// The next such call of this host fails.
    pub(crate) fn break_next(&self, call: (&'static str, HostId)) {
        *self.broken_once.lock() = Some(call);
    }
}

/// The request, if the message is the header of one.
pub(crate) fn request_of(sent: Sent<'_>) -> Option<wire::Request> {
    if !sent.opener || sent.index > 0 {
        return None;
    }
    frame::decode(sent.bytes.slice(frame::LENGTH_BYTES..)).ok()
}

impl Tap for Calls {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        let Some(call) = request_of(sent).and_then(|request| request.call) else { return Verdict::Pass };
        let name = calls::rule(&call).name;
        self.seen.lock().push((name, sent.from, self.world.now(), sent.to));
        let is_next = self.broken_once.lock().take_if(|call| *call == (name, sent.from)).is_some();
        if is_next || *self.broken.lock() == Some((name, sent.from)) { Verdict::Reset } else { Verdict::Pass }
    }
}
