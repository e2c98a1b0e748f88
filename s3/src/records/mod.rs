//! The records of reads: which objects each access key has fetched, when, and from where.
//!
//! After a theft, a town has to report what was taken. The logs of gateways know that, but they lie on several machines, and nothing
//! tells whether they are complete. The metadata cannot hold a row for each get. So each gateway stores its reads once a minute, as
//! one ordinary object in the tenant [`RECORDS_TENANT`], and the bucket's expiry rule is their retention.
//!
//! An idle gateway stores an empty object. The periods of a process follow each other without a gap, and its last object says that it
//! has stopped. So a [`Search`] knows the times for which records are missing.

mod coverage;
mod journal;
mod search;

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Env, Net, Rng};
use proto::prost::Message;
use proto::traffic::{RECORDS_BUCKET, RECORDS_TENANT};
use proto::{TenantName, Timestamp, wire};
use tracing::{info, warn};

use crate::access::{Caller, Gateway, RequestContext};
use crate::digest::ExpectedBody;
use crate::error::Code;
use crate::put::{Attributes, Condition};

pub use coverage::{Cause, Gap};
pub(crate) use journal::{Journal, Position};
pub use search::{Search, Taken, TakenObject};

/// A gateway stores its records this often, and sooner if they are many.
pub const STORED_EVERY: Duration = Duration::from_mins(1);
/// The pause between two looks at the journal.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The start of a gateway waits this long for its first object.
const FIRST_WITHIN: Duration = Duration::from_secs(3);

/// The tenant [`RECORDS_TENANT`].
pub fn tenant() -> TenantName {
    RECORDS_TENANT.parse().unwrap_or_else(|error| unreachable!("the name is valid: {error}"))
}

/// The name of an object. Names sort by the end of their periods.
fn object_name(records: &wire::ReadRecords, sequence: u64) -> String {
    format!("{}_{:016x}_{sequence}", sortable_time(records.until_ms), records.instance)
}

/// Each such text has the same length.
fn sortable_time(time_ms: u64) -> String {
    Timestamp::from_millis(time_ms / 1000 * 1000).to_string()
}

impl<E: Env> Gateway<E> {
    /// The gateway's own puts take the way of a client's, so they are encrypted if operators require that.
    fn records_context(&self) -> RequestContext<E> {
        self.context(Caller::of_records(tenant(), RECORDS_BUCKET))
    }

    /// Stores an empty object, which says that this process exists, in case it dies within its first minute. A gateway calls this
    /// before it serves, since earlier requests would count as unrecorded. A repeat does nothing, and cancelling loses nothing.
    pub async fn begin_records(&self) {
        if self.journal().lock().has_writer() {
            return;
        }
        self.close_period(false);
        // After a timeout, the object is stored with the next ones.
        let _ = self.env().clock().timeout(FIRST_WITHIN, self.store_closed()).await;
    }

    /// Stores the records until the future is dropped, which loses none.
    pub(crate) async fn store_records(&self) -> Infallible {
        self.begin_records().await;
        let clock = self.env().clock();
        let mut due_at = clock.now().after(STORED_EVERY);
        loop {
            if clock.now() >= due_at || self.journal().lock().is_full() {
                self.close_period(false);
                due_at = clock.now().after(STORED_EVERY);
            }
            // While a put waits for the cluster, further periods have to end, or the open one would grow without a bound.
            let _ = clock.timeout(STORED_EVERY / 2, self.store_closed()).await;
            clock.sleep(LOOK_EVERY).await;
        }
    }

    /// Stores all records, and says that there will be no others.
    pub(crate) async fn store_last_records(&self) {
        self.close_period(true);
        self.store_closed().await;
    }

    fn close_period(&self, is_last: bool) {
        let mut journal = self.journal().lock();
        if !journal.has_writer() {
            // A signature names the holder of the process's certificate.
            let holder = self.env().net().sign(b"records").ok().and_then(|signature| signature.holder);
            let identity = holder.map(|holder| holder.identity).unwrap_or_default();
            journal.set_writer(identity.trim_start_matches("gateway/"), self.env().rng().u64());
        }
        let dropped = journal.close(self.cluster().now(), is_last);
        if dropped > 0 {
            warn!(
                periods = dropped,
                "records of reads are lost, since the cluster has not taken them for too long"
            );
        }
    }

    /// Stores the closed periods, the oldest first, until a put fails.
    async fn store_closed(&self) {
        loop {
            let Some((name, content)) = self.journal().lock().oldest() else { return };
            let expected = ExpectedBody { size: Some(content.len() as u64), ..Default::default() };
            let context = self.records_context();
            let put = context.put_object(
                RECORDS_BUCKET,
                &name,
                content,
                Attributes::default(),
                Condition::None,
                expected,
            );
            match Box::pin(put).await {
                Ok(_) => {
                    if self.journal().lock().note_stored() {
                        info!("the reads of access keys are recorded");
                    }
                }
                // Operators have not switched the records on.
                Err(error) if error.code == Code::NoSuchBucket => {
                    return self.journal().lock().note_no_bucket();
                }
                Err(error) => {
                    if self.journal().lock().note_failure() {
                        warn!(%error, "the records of reads cannot be stored yet");
                    }
                    return;
                }
            }
        }
    }
}

fn encode(records: &wire::ReadRecords) -> Bytes {
    records.encode_to_vec().into()
}
