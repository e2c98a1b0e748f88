//! Answers "what was taken?" from the records of all gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{Cluster, ListOptions};
use env::{Clock, Env};
use futures_util::{StreamExt, stream};
use keys::SealingKeyRing;
use proto::network::Network;
use proto::prost::Message;
use proto::traffic::{RECORDS_BUCKET, RECORDS_FORMAT};
use proto::wire::{ReadRecord, ReadRecords};
use proto::{ErrorCode, TenantName};

use super::coverage::{Cause, Coverage, Gap, uncounted, unrecorded};
use super::{STORED_EVERY, sortable_time};
use crate::access::{Gateway, RequestContext, Settings};
use crate::error::{Code, Error};
use crate::get::GetRequest;

/// The objects before and after the period that are read, too. They show which gateways ran, and which of them had crashed.
const MARGIN_MS: u64 = 10 * 60_000;
/// A running gateway stores its next records within this time.
const AWAITED_FOR: Duration = STORED_EVERY.saturating_add(Duration::from_secs(15));
const LOOK_EVERY: Duration = Duration::from_secs(2);
const CONCURRENT_GETS: usize = 16;
/// No gateway writes a larger object.
const OBJECT_BYTES_MAX: u64 = 128 << 20;

/// A question to the records.
#[derive(Clone, Debug)]
pub struct Search {
    /// The tenant of the access key.
    pub tenant: TenantName,
    /// The id of the key, which may have been removed.
    pub access_key: String,
    /// The period, by cluster time.
    pub time_ms: Range<u64>,
    /// Only the reads from these networks, unless there is none.
    pub networks: Vec<Network>,
}

/// The answer.
#[derive(Clone, Debug, Default)]
pub struct Taken {
    /// By bucket and key.
    pub objects: Vec<TakenObject>,
    /// The times for which records are missing.
    pub gaps: Vec<Gap>,
    /// The gateways whose records were read.
    pub gateways: BTreeSet<String>,
    /// The objects of records that cannot be read, each with the reason.
    pub unreadable: Vec<String>,
}

/// All reads of one version from one address, or all its copies to one name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TakenObject {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: Bytes,
    /// The number of the version.
    pub version: u64,
    /// The address of the client.
    pub address: String,
    /// `bucket/key` for copies, which send no bytes; otherwise empty.
    pub copied_to: String,
    /// The size of the version.
    pub size: u64,
    /// The bytes that were sent. Several reads may add up to more than the size.
    pub bytes: u64,
    /// The number of requests.
    pub requests: u64,
    /// The time of the first byte.
    pub first_ms: u64,
    /// The time of the last byte.
    pub last_ms: u64,
}

/// The bucket, the key, the version, the address and the name of the copy.
type Name = (String, Bytes, u64, String, String);

/// A search in progress.
#[derive(Default)]
struct Findings {
    objects: BTreeMap<Name, TakenObject>,
    coverage: Coverage,
    /// The names of the objects of records that were handled, as far as a later listing may show them again.
    seen: BTreeSet<String>,
    taken: Taken,
}

impl Search {
    /// Reads the records of the period. If that has just ended, this first waits until each running gateway has stored them.
    ///
    /// `ring` is needed only for encrypted records. `progress` gets the time that the search has reached, and the awaited gateways.
    ///
    /// # Errors
    ///
    /// When the cluster is unresponsive, or the caller is no operator. Records that are missing or unreadable are gaps of the answer.
    pub async fn run<E: Env>(
        &self,
        cluster: &Cluster<E>,
        ring: SealingKeyRing,
        mut progress: impl FnMut(u64, &[String]) + Send,
    ) -> Result<Taken, client::Error> {
        let clock = cluster.env().clock();
        let settings =
            Settings { profile: "unused".parse()?, public: BTreeMap::new(), limits: Default::default() };
        let reader = Gateway::new(cluster.env().clone(), cluster.clone(), ring, settings).records_context();
        let alive_ms = cluster.now().as_millis().saturating_sub(2 * 60_000);
        let deadline = clock.now().after(AWAITED_FOR);

        let mut findings = Findings::default();
        let mut from_ms = self.time_ms.start.saturating_sub(MARGIN_MS);
        loop {
            self.read_from(cluster, &reader, from_ms, &mut findings, &mut progress).await?;
            let awaited = findings.coverage.awaited(alive_ms, self.time_ms.end);
            if awaited.is_empty() || clock.now() >= deadline {
                break;
            }
            progress(self.time_ms.end, &awaited);
            clock.sleep(LOOK_EVERY).await;
            from_ms = from_ms.max(self.time_ms.end.saturating_sub(MARGIN_MS));
        }

        let gaps = findings.coverage.gaps(&self.time_ms, self.gaps_by_counts(cluster).await?);
        Ok(Taken { objects: findings.objects.into_values().collect(), gaps, ..findings.taken })
    }

    /// A gateway without records leaves no object at all, so only the cluster's counts show it.
    async fn gaps_by_counts<E: Env>(&self, cluster: &Cluster<E>) -> Result<Vec<Gap>, client::Error> {
        match cluster.admin().traffic(&self.tenant).await {
            Ok(traffic) => Ok([unrecorded(&traffic, &self.access_key), uncounted(&traffic)].concat()),
            Err(error) if error.code() == Some(ErrorCode::NoSuchTenant) => {
                Ok(vec![Gap { time_ms: self.time_ms.clone(), cause: Cause::Uncounted }])
            }
            // Such a cluster has no records either, and that gap covers the whole period.
            Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Reads the objects whose periods end after this time, and that were not read yet.
    async fn read_from<E: Env>(
        &self,
        cluster: &Cluster<E>,
        reader: &RequestContext<E>,
        from_ms: u64,
        findings: &mut Findings,
        progress: &mut (impl FnMut(u64, &[String]) + Send),
    ) -> Result<(), client::Error> {
        let last_name = sortable_time(self.time_ms.end.saturating_add(MARGIN_MS));
        let listed_again_from = sortable_time(self.time_ms.end.saturating_sub(MARGIN_MS));
        let Some(options) = ListOptions::default().after(sortable_time(from_ms).as_bytes()) else {
            return Ok(());
        };
        let mut listing = cluster.tenant(super::tenant()).bucket(RECORDS_BUCKET.parse()?).list(options);
        loop {
            let page = match listing.next_page().await {
                Ok(Some(page)) => page,
                Ok(None) => return Ok(()),
                Err(error)
                    if matches!(error.code(), Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket)) =>
                {
                    return Ok(());
                }
                Err(error) => return Err(error),
            };
            let mut names = Vec::from_iter(page.objects.iter().map(|object| object.key.as_str().to_owned()));
            let is_last_page = names.last().is_some_and(|name| *name > last_name);
            names.retain(|name| *name <= last_name && !findings.seen.contains(name));
            let gets = names.into_iter().map(|name| async move { (read(reader, &name).await, name) });
            let mut gets = stream::iter(gets).buffered(CONCURRENT_GETS);
            while let Some((records, name)) = gets.next().await {
                match records {
                    Ok(records) => {
                        progress(records.until_ms, &[]);
                        self.take(records, findings);
                    }
                    Err(error) => findings.taken.unreadable.push(format!("{name}: {error}")),
                }
                if name >= listed_again_from {
                    findings.seen.insert(name);
                }
            }
            if is_last_page {
                return Ok(());
            }
        }
    }

    fn take(&self, records: ReadRecords, findings: &mut Findings) {
        findings.coverage.add(&records);
        findings.taken.gateways.insert(records.gateway);
        for read in records.reads.into_iter().filter(|read| self.is_about(read)) {
            let ReadRecord { bucket, key, version, address, copied_to, size, first_ms, .. } = read;
            // A slice would keep the whole object of records in memory.
            let key = Bytes::copy_from_slice(&key);
            let name = (bucket.clone(), key.clone(), version, address.clone(), copied_to.clone());
            let first = TakenObject {
                bucket,
                key,
                version,
                address,
                copied_to,
                size,
                first_ms,
                ..Default::default()
            };
            let object = findings.objects.entry(name).or_insert(first);
            object.bytes = object.bytes.saturating_add(read.bytes);
            // A download that began before the period counts as a request, too.
            object.requests += u64::from(!read.is_continued || object.requests == 0);
            object.first_ms = object.first_ms.min(first_ms);
            object.last_ms = object.last_ms.max(read.last_ms);
        }
    }

    fn is_about(&self, read: &ReadRecord) -> bool {
        let is_in = |network: &Network| read.address.parse().is_ok_and(|address| network.contains(address));
        read.access_key == self.access_key
            && read.tenant == self.tenant.as_str()
            && read.last_ms >= self.time_ms.start
            && read.first_ms <= self.time_ms.end
            && (self.networks.is_empty() || self.networks.iter().any(is_in))
    }
}

async fn read<E: Env>(reader: &RequestContext<E>, name: &str) -> Result<ReadRecords, Error> {
    let wrong = |text: &str| Error::new(Code::InternalError, text);
    let mut object = Box::pin(reader.get_object(RECORDS_BUCKET, GetRequest::new(name, None)?)).await?;
    if object.length() > OBJECT_BYTES_MAX {
        return Err(wrong("it is too large for records"));
    }
    let mut content = BytesMut::new();
    while let Some(piece) = object.next().await? {
        content.extend_from_slice(&piece);
    }
    match ReadRecords::decode(content.freeze()) {
        Ok(records) if records.format == RECORDS_FORMAT => Ok(records),
        Ok(records) if records.format > RECORDS_FORMAT => {
            Err(wrong("a newer gateway has written it: upgrade clusterctl"))
        }
        _ => Err(wrong("it has no records")),
    }
}
