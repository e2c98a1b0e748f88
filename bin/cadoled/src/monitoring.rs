//! The metrics of storage nodes and metadata servers, and the content of the status page.

use std::sync::Arc;
use std::time::{Duration, Instant};

use daemon::monitoring::Observed;
use jiff::tz::TimeZone;
use metadaemon::Observer;
use monitor::metrics::Metrics;
use monitor::page::{self, Language};
use os::flush_times;
use proto::{Failure, wire};
use tokio::sync::Mutex;

/// A status is cached this long, so that many readers cost the leader no more than one.
const FRESH_FOR: Duration = Duration::from_secs(2);

type Overview = Arc<Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure>>;

pub(crate) struct ObservedNode;

impl Observed for ObservedNode {
    async fn add_metrics(&self, metrics: &mut Metrics) {
        add_flushes(metrics);
    }
}

pub(crate) struct ObservedMeta {
    observer: Box<dyn Observer>,
    cached: Mutex<Option<(Instant, Overview)>>,
}

impl ObservedMeta {
    pub(crate) fn new(observer: Box<dyn Observer>) -> Self {
        Self { observer, cached: Mutex::default() }
    }

    async fn overview(&self) -> Overview {
        let mut cached = self.cached.lock().await;
        if let Some((_, overview)) = cached.as_ref().filter(|(time, _)| time.elapsed() < FRESH_FOR) {
            return overview.clone();
        }
        let overview = Arc::new(self.observer.overview().await);
        cached.insert((Instant::now(), overview)).1.clone()
    }
}

impl Observed for ObservedMeta {
    async fn add_metrics(&self, metrics: &mut Metrics) {
        add_flushes(metrics);
        let Some((leadership, applied_index)) = self.observer.leadership() else { return };
        metrics.add_raft(leadership.leads, leadership.term, applied_index);
        if leadership.leads
            && let Ok((status, tenants)) = &*self.overview().await
        {
            metrics.add_cluster(status, tenants);
        }
    }

    async fn page(&self, language: Language) -> Option<Result<String, Failure>> {
        Some(match &*self.overview().await {
            Ok((status, tenants)) => {
                Ok(page::render(language, &TimeZone::try_system().unwrap_or(TimeZone::UTC), status, tenants))
            }
            Err(failure) => Err(failure.clone()),
        })
    }
}

fn add_flushes(metrics: &mut Metrics) {
    metrics.add_flushes(flush_times::DISKS.histogram(), flush_times::STORES.histogram());
}
