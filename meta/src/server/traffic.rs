//! The part of the tenants' traffic that only a metadata server sees.
//!
//! A service reads shards from the nodes, which count their bytes. But its lookups, its smallest objects and its commits pass
//! through here.

use std::net::IpAddr;
use std::time::Duration;

use env::rpc::Software;
use env::traffic::{Place, Source};
use env::{Clock, DaemonEnv};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::wire::{self, Traffic};
use proto::{Failure, Level};

use super::changes::Sender;
use super::service::{ServerState, Service};

/// Time for the leader to count a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two looks at whether the service has stopped.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// A call of a service that counts if it succeeds.
pub(super) struct Counted {
    source: Source,
    place: Place,
    /// The size of a commit.
    written_bytes: u64,
}

impl Counted {
    /// `None` for other calls, and for holders that belong to no tenant.
    pub(super) fn of(call: &Call, sender: &Sender, address: Option<IpAddr>) -> Option<Self> {
        let (bucket, written_bytes) = match call {
            Call::GetObject(get) if !get.head && get.from == 0 => (&get.bucket, 0),
            Call::CommitObject(commit) => (&commit.bucket, commit.size),
            _ => return None,
        };
        let source = Source::of_certificate(&sender.identity, &sender.serial)?;
        Some(Self { source, place: Place { bucket: bucket.clone(), address }, written_bytes })
    }
}

impl<E: DaemonEnv> ServerState<E> {
    pub(super) fn count_traffic(&self, counted: Option<Counted>, reply: &Reply) {
        let Some(Counted { source, place, written_bytes }) = counted else { return };
        let traffic = match reply {
            Reply::GetObject(got) => {
                Traffic { reads: 1, read_bytes: got.inline.len() as u64, ..Traffic::default() }
            }
            Reply::CommitObject(commit) if !commit.repeated => {
                Traffic { writes: 1, written_bytes, ..Traffic::default() }
            }
            _ => return,
        };
        self.local.traffic().add(&source, &place, traffic);
    }

    /// A gateway before 0.5.0 counts nothing, and records nothing. It only tells which keys it has served.
    pub(super) fn note_uncounted(&self, note: &wire::NoteKeyUse, gateway: &Software) {
        if gateway.level >= Level::TRAFFIC {
            return;
        }
        for used in note.uses.iter().take(proto::limits::KEY_USES_MAX) {
            let Some(tenant) = self.read_local(|state| state.tenant_of_key(&used.id).map(str::to_owned))
            else {
                continue;
            };
            let place = Place { bucket: String::new(), address: used.address.parse().ok() };
            let mark = Traffic { is_unrecorded: true, ..Traffic::default() };
            self.local.traffic().add(&Source::of_key(&tenant, &used.id), &place, mark);
        }
    }

    pub(super) async fn note_traffic(
        &self,
        note: wire::NoteTraffic,
        sender: &Sender,
    ) -> Result<Reply, Failure> {
        // A daemon must not use up the numbers of another one.
        let note = wire::NoteTraffic { reporter: sender.identity.to_string(), ..note };
        self.command(Call::NoteTraffic(note), sender).await
    }
}

/// Reports this server's counts to the leader, until the service stops.
pub(super) async fn report<E: DaemonEnv>(service: Service<E>) {
    let Some(caller) = service.shared().map(|shared| shared.caller.clone()) else { return };
    let send = |note| {
        let caller = caller.clone();
        let leader = service.shared().and_then(|shared| shared.leader());
        async move { caller.ask(&leader.ok_or(None)?, note, REPORT_TIMEOUT).await.map_err(|error| error.code()) }
    };
    let stopped = async {
        while !service.is_stopping() {
            caller.env().clock().sleep(LOOK_EVERY).await;
        }
    };
    tokio::select! {
        biased;
        () = stopped => {}
        never = caller.local().traffic().report(caller.env(), send) => match never {},
    }
}
