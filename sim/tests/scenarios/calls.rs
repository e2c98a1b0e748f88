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
}

impl Calls {
    pub(crate) fn watch(world: &World) -> Arc<Self> {
        let calls = Arc::new(Self { world: world.clone(), seen: Lock::default(), broken: Lock::default() });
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
}

impl Tap for Calls {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        if !sent.opener || sent.index > 0 {
            return Verdict::Pass;
        }
        let request = frame::decode::<wire::Request>(sent.bytes.slice(frame::LENGTH_BYTES..));
        let Some(call) = request.ok().and_then(|request| request.call) else { return Verdict::Pass };
        let name = calls::rule(&call).name;
        self.seen.lock().push((name, sent.from, self.world.now(), sent.to));
        if *self.broken.lock() == Some((name, sent.from)) { Verdict::Reset } else { Verdict::Pass }
    }
}
