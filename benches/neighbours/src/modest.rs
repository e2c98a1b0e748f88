//! The tenant whose latency is measured.
//!
//! It begins its operations on a fixed schedule, however long the earlier ones take, and each time counts from the scheduled start.
//! A client that waited for each answer would send least when the cluster is slowest, and so miss most of a stall.

use std::time::Duration;

use bytes::Bytes;
use client::Bucket;
use env::{Clock, Env, Monotonic};
use futures_util::{StreamExt, stream};

use crate::{WARM_UP, get, list, put, zeros};

/// The time between two operations. It divides no period of a greedy load, so the operations meet each phase of it.
const INTERVAL: Duration = Duration::from_millis(31);
const SMALL_BYTES: usize = 4 << 10;
const LARGE_BYTES: usize = 1 << 20;
/// The objects that are read and listed. They lie in different groups, so the gets reach all disks.
const STORED_OBJECTS: usize = 20;
const STORED_PREFIX: &str = "stored/";
const IN_FLIGHT_MAX: usize = 1024;

/// The operations of the modest tenant, which take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    SmallPut,
    Get,
    LargePut,
    Listing,
}

impl Operation {
    pub(crate) const ALL: [Self; 4] = [Self::SmallPut, Self::Get, Self::LargePut, Self::Listing];

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::SmallPut => "put 4 KiB",
            Self::Get => "get 1 MiB",
            Self::LargePut => "put 1 MiB",
            Self::Listing => "list 20 keys",
        }
    }
}

/// The outcomes of the operations in one measurement.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    /// A failed operation has its time here, too.
    pub(crate) times: Vec<(Operation, Duration)>,
    pub(crate) errors: Vec<String>,
}

impl Samples {
    /// The time that this percentage of the operations has not exceeded: of one kind, or of all.
    pub(crate) fn percentile(&self, percent: usize, kind: Option<Operation>) -> Duration {
        let of_kind = self.times.iter().filter(|(operation, _)| kind.is_none_or(|kind| kind == *operation));
        let mut times: Vec<Duration> = of_kind.map(|(_, took)| *took).collect();
        times.sort();
        let place = (times.len() * percent).div_ceil(100).saturating_sub(1);
        times.get(place).copied().unwrap_or_default()
    }
}

/// The modest tenant.
pub struct Modest<E: Env> {
    bucket: Bucket<E>,
    content: Bytes,
    /// The operations so far. Each put has a new key, so that no purge runs beside a later measurement.
    begun: usize,
}

impl<E: Env> Modest<E> {
    /// Stores the objects that the tenant reads.
    ///
    /// # Errors
    ///
    /// The description of a put that has failed.
    pub async fn prepare(bucket: Bucket<E>) -> Result<Self, String> {
        let content = zeros(LARGE_BYTES);
        for number in 0..STORED_OBJECTS {
            put(&bucket, &format!("{STORED_PREFIX}{number}"), content.clone()).await?;
        }
        Ok(Self { bucket, content, begun: 0 })
    }

    /// Works for [`WARM_UP`], and then measures the operations that begin within `length`.
    pub async fn measure(&mut self, length: Duration) -> Samples {
        let this = &*self;
        let clock = this.bucket.env().clock();
        let began = clock.now();
        let offsets = (0..).map(|step| INTERVAL * step).take_while(|offset| *offset < WARM_UP + length);
        let schedule = stream::iter((this.begun..).zip(offsets)).then(|(number, offset)| async move {
            let due = began.after(offset);
            clock.sleep_until(due).await;
            (number, due)
        });
        let operations = schedule.map(|(number, due)| this.operate(number, due));
        let ended: Vec<Ended> = operations.buffer_unordered(IN_FLIGHT_MAX).collect().await;
        self.begun += ended.len();

        let mut samples = Samples::default();
        for Ended { operation, due, took, result } in ended {
            if due.since(began) >= WARM_UP {
                samples.times.push((operation, took));
            }
            samples.errors.extend(result.err());
        }
        samples
    }

    async fn operate(&self, number: usize, due: Monotonic) -> Ended {
        let bucket = &self.bucket;
        let operation = Operation::ALL[number % Operation::ALL.len()];
        let round = number / Operation::ALL.len();
        let result = match operation {
            Operation::SmallPut => {
                put(bucket, &format!("small/{round}"), self.content.slice(..SMALL_BYTES)).await
            }
            Operation::Get => {
                get(bucket, &format!("{STORED_PREFIX}{}", round % STORED_OBJECTS), LARGE_BYTES).await
            }
            Operation::LargePut => put(bucket, &format!("large/{round}"), self.content.clone()).await,
            Operation::Listing => list(bucket, STORED_PREFIX, STORED_OBJECTS).await,
        };
        Ended { operation, due, took: bucket.env().clock().now().since(due), result }
    }
}

struct Ended {
    operation: Operation,
    due: Monotonic,
    took: Duration,
    result: Result<(), String>,
}
