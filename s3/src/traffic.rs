//! What a gateway does against a theft: it holds each key to its networks, counts its traffic, and ends its downloads when the cluster
//! has stopped it.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use env::traffic::{Download, Place, Source, Stopped};
use env::{Clock, Elapsed, Env};
use proto::ErrorCode;
use proto::wire::{self, ReadRecord, Traffic};

use crate::access::{Caller, Gateway, RequestContext};
use crate::error::{Code, Error};
use crate::get::Head;
use crate::records::Position;

/// A download waits this long for the cluster to count its earlier bytes.
const COUNT_WITHIN: Duration = Duration::from_mins(1);

impl Caller {
    /// `None` for the gateway's own work.
    fn source(&self) -> Option<Source> {
        match &self.key {
            Some(id) => Some(Source::of_key(self.tenant.as_str(), id)),
            None => self.public.as_ref().map(|_| Source::anonymous(self.tenant.as_str())),
        }
    }

    fn place(&self, bucket: &str) -> Place {
        Place { bucket: bucket.to_owned(), address: self.address }
    }
}

impl<E: Env> Gateway<E> {
    /// Admits a request whose signature is right, from a client at `address`, and notes the use of its key. This sends no request.
    ///
    /// # Errors
    ///
    /// `AccessDenied` if the address lies outside the key's networks. The cluster takes that for a sign of theft.
    pub fn accept(&self, mut caller: Caller, address: Option<IpAddr>) -> Result<Caller, Error> {
        caller.address = address;
        let is_allowed = caller.networks.is_empty()
            || address.is_some_and(|address| caller.networks.iter().any(|network| network.contains(address)));
        if let Some(source) = caller.source() {
            // Even without bytes, the cluster learns the address, and whether this gateway records the key's reads.
            let is_unrecorded = is_allowed && !self.journal().lock().is_stored();
            let traffic = Traffic { refusals: u64::from(!is_allowed), is_unrecorded, ..Traffic::default() };
            self.cluster().local().traffic().add(&source, &caller.place(""), traffic);
        }
        if !is_allowed {
            // The key's networks are not named, since the client may be a thief.
            let seen = address.map_or_else(|| "an unknown address".to_owned(), |address| address.to_string());
            let text = format!(
                "access key {} is bound to other networks, and this request came from {seen}: send it from one of them, or ask for \
                 a key with this address; if that is the address of a proxy, an operator has to add it to trusted_proxies",
                caller.key.unwrap_or_default()
            );
            return Err(self.over_limit("network", Code::AccessDenied, text));
        }
        self.note_key_use(&caller, address);
        Ok(caller)
    }

    /// Reports the traffic until the future is dropped.
    pub(crate) async fn report_traffic(&self) -> Infallible {
        self.cluster().local().traffic().report(self.env(), |note| self.send_traffic(note)).await
    }

    /// Reports all traffic. A gateway calls this before it stops.
    pub(crate) async fn report_last_traffic(&self) {
        self.cluster().local().traffic().report_all(self.env(), |note| self.send_traffic(note)).await;
    }

    async fn send_traffic(
        &self,
        note: wire::NoteTraffic,
    ) -> Result<wire::NoteTrafficReply, Option<ErrorCode>> {
        let reply = self.cluster().ask(note).await.map_err(|error| error.code())?;
        // Further requests are refused at once, and not only when the cache expires.
        reply.stopped_keys.iter().for_each(|id| self.forget_access_key(id));
        Ok(reply)
    }
}

/// One get, whose bytes are counted and recorded before they leave.
pub(crate) struct CountedGet<E: Env> {
    gateway: Gateway<E>,
    download: Download,
    /// `None` for anonymous readers.
    record: Option<ReadRecord>,
    /// Where the journal has the get's latest record. `None` before its first bytes.
    position: Option<Position>,
    has_begun: bool,
}

impl<E: Env> CountedGet<E> {
    /// Waits until these bytes may be sent.
    ///
    /// # Errors
    ///
    /// `AccessDenied` if the key is stopped; `SlowDown` if the cluster does not count the earlier bytes.
    pub(crate) async fn admit(&mut self, bytes: u64) -> Result<(), Error> {
        let traffic = Traffic { reads: u64::from(!self.has_begun), read_bytes: bytes, ..Traffic::default() };
        match self.gateway.env().clock().timeout(COUNT_WITHIN, self.download.admit(traffic)).await {
            Ok(Ok(())) => {}
            Ok(Err(Stopped)) => {
                let id = self.record.as_ref().map_or("", |record| &record.access_key);
                let text = format!("access key {id} was suspended or removed: ask an operator");
                return Err(Error::new(Code::AccessDenied, text));
            }
            Err(Elapsed) => {
                let text = "the metadata service is not responding, so further reads cannot be counted: try again later";
                return Err(Error::new(Code::SlowDown, text));
            }
        }
        self.has_begun = true;
        if let Some(record) = &self.record {
            let now = self.gateway.cluster().now();
            self.position = Some(self.gateway.journal().lock().add(record, self.position, bytes, now));
        }
        Ok(())
    }
}

impl<E: Env> RequestContext<E> {
    /// Begins to count a get. `None` for the gateway's own work.
    pub(crate) fn count_get(&self, bucket: &str, head: &Head) -> Option<CountedGet<E>> {
        let gateway = self.gateway().clone();
        let caller = &self.caller;
        let download = gateway.cluster().local().traffic().download(
            caller.source()?,
            caller.place(bucket),
            caller.valid_at,
        );
        Some(CountedGet {
            gateway,
            download,
            record: self.record_of(bucket, head),
            position: None,
            has_begun: false,
        })
    }

    /// Counts a put, or a part of an upload.
    pub(crate) fn count_put(&self, written_bytes: u64) {
        if let Some(source) = self.caller.source() {
            let traffic = Traffic { writes: 1, written_bytes, ..Traffic::default() };
            self.gateway().cluster().local().traffic().add(&source, &self.caller.place(""), traffic);
        }
    }

    /// Records a copy before it is made. It sends no bytes, but a thief could fetch the copy from a public bucket.
    pub(crate) fn record_copy(&self, bucket: &str, head: &Head, (to_bucket, to_key): (&str, &str)) {
        if let Some(record) = self.record_of(bucket, head) {
            let record = ReadRecord { copied_to: format!("{to_bucket}/{to_key}"), ..record };
            self.gateway().journal().lock().add(&record, None, 0, self.now());
        }
    }

    /// The readers of public buckets are not recorded: they take nothing secret, and their addresses are personal data.
    fn record_of(&self, bucket: &str, head: &Head) -> Option<ReadRecord> {
        let info = &head.object.info;
        Some(ReadRecord {
            access_key: self.caller.key.clone()?,
            tenant: self.caller.tenant.to_string(),
            address: self.caller.address.as_ref().map(IpAddr::to_string).unwrap_or_default(),
            bucket: bucket.to_owned(),
            key: bytes::Bytes::copy_from_slice(info.key.as_bytes()),
            version: info.version.0,
            size: info.size,
            ..Default::default()
        })
    }
}
