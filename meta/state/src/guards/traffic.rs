//! Counts the traffic that gateways and daemons report, and suspends a key that has read more than its limit.
//!
//! The answer names the stopped keys of the report. A gateway sends only a bounded number of bytes before it has that answer, so a
//! limit needs no call from the cluster to the gateways.

use std::net::IpAddr;

use proto::limits::ACCESS_KEY_BYTES_MAX;
use proto::text::quoted;
use proto::traffic::ENTRIES_MAX;
use proto::wire::outcome::Outcome;
use proto::wire::{self, Actor, Quantity, TrafficEntry};
use proto::{Identity, Serial};

use crate::db::error::{Result, invalid};
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::audit::Act;
use crate::guards::theft::Reading;
use crate::tenants::{ledger, traffic};

impl GuardLayer {
    pub(crate) fn record_traffic(&mut self, tx: &mut Tx<'_>, note: wire::NoteTraffic) -> Result<Outcome> {
        if note.reporter.parse::<Identity>().is_err()
            || note.entries.len() > ENTRIES_MAX
            || !note.entries.iter().all(is_well_formed)
        {
            return Err(invalid(format!(
                "the report has no sender, more than {ENTRIES_MAX} entries, or an invalid author or address"
            )));
        }
        if traffic::is_new_report(tx, &note)? {
            let have_one_author = |one: &TrafficEntry, other: &TrafficEntry| {
                (&one.tenant, &one.actor) == (&other.tenant, &other.actor)
            };
            for entries in note.entries.chunk_by(have_one_author) {
                self.count_traffic(tx, entries)?;
            }
        }

        // The answer to the first attempt may be lost, so a repeat names the stopped keys, too.
        let keys = note.entries.into_iter().filter_map(|entry| entry.actor).map(|actor| actor.access_key);
        let is_stopped = |id: &String| {
            !id.is_empty() && self.access_key_rows().get(id).is_none_or(|key| key.suspended_ms != 0)
        };
        let mut stopped_keys = Vec::from_iter(keys.filter(is_stopped));
        stopped_keys.dedup();
        Ok(Outcome::NoteTraffic(wire::NoteTrafficReply { stopped_keys }))
    }

    /// Counts the entries of one author. The last reads of a removed key count, too.
    fn count_traffic(&mut self, tx: &mut Tx<'_>, entries: &[TrafficEntry]) -> Result<()> {
        let Some(TrafficEntry { tenant, actor: Some(actor), .. }) = entries.first() else { return Ok(()) };
        let is_of_other_tenant =
            self.access_key_rows().get(&actor.access_key).is_some_and(|key| key.tenant != *tenant);
        if !self.tenant_rows().contains_key(tenant) || is_of_other_tenant {
            return Ok(());
        }

        // A report has the entries of several tenants, and each pays for the audit records of its own alarms.
        tx.payer = self.payer_named(tenant);
        let mut row = self.traffic_row(tx, tenant, actor)?;
        let mut sum = wire::Traffic::default();
        for entry in entries {
            sum.add(entry.traffic.unwrap_or_default());
        }
        traffic::add_to_tenant(tx, tenant, sum)?;
        traffic::add_to_author(&mut row, tx.now, sum);

        // Anyone may read a public bucket, so those readers have no alarm, and their addresses are not kept.
        if actor.is_credential() {
            let mut readings = Vec::new();
            for entry in entries {
                let traffic = entry.traffic.unwrap_or_default();
                let is_new_address =
                    traffic::note_address(&mut row, tx.now.as_millis(), &entry.address, traffic);
                readings.push(Reading {
                    bucket: &entry.bucket,
                    address: &entry.address,
                    is_new_address,
                    traffic,
                });
            }
            let read = Quantity { versions: sum.reads, bytes: sum.read_bytes };
            let exceeds_limit = self.count_reads_of_key(tx, &actor.access_key, read)?;
            self.judge_reads(tx, tenant, &mut row, &readings, exceeds_limit)?;
        }
        traffic::store(tx, tenant, &row);
        Ok(())
    }

    /// Counts reads for the limit of a key, and suspends the key if they exceed it. Returns whether it has done that.
    fn count_reads_of_key(&mut self, tx: &mut Tx<'_>, id: &str, read: Quantity) -> Result<bool> {
        let Some(key) = self.access_key_rows().get(id) else { return Ok(false) };
        let bytes_max = key.read_bytes_max;
        let now = tx.now;
        if bytes_max == 0 || read.bytes == 0 || key.suspended_ms != 0 {
            return Ok(false);
        }
        let is_exceeded = ledger::sum(&key.reads, now).bytes.saturating_add(read.bytes) > bytes_max;
        self.change_access_key(tx, id, |key| {
            ledger::add(&mut key.reads, now, read, Quantity::default());
            if is_exceeded {
                key.suspended_ms = now.as_millis();
            }
        });
        if is_exceeded {
            let detail = format!("{}, at its limit of {bytes_max} read bytes in 24 hours", quoted(id));
            self.record(tx, None, Act::new("suspend-access-key", detail))?;
        }
        Ok(is_exceeded)
    }
}

/// The author is an access key, a certificate of the entry's tenant, or its anonymous readers.
fn is_well_formed(entry: &TrafficEntry) -> bool {
    let Some(Actor { identity, serial, access_key }) = &entry.actor else { return false };
    let is_author = if !access_key.is_empty() {
        let is_id = access_key.len() <= ACCESS_KEY_BYTES_MAX
            && access_key.bytes().all(|byte| byte.is_ascii_graphic());
        is_id && identity.is_empty() && serial.is_empty()
    } else if !serial.is_empty() {
        let is_of_tenant = matches!(
            identity.parse(),
            Ok(Identity::Tenant(own) | Identity::Writer(own)) if own.as_str() == entry.tenant
        );
        is_of_tenant && serial.len() <= Serial::BYTES
    } else {
        identity == Actor::ANONYMOUS
    };
    is_author && (entry.address.is_empty() || entry.address.parse::<IpAddr>().is_ok())
}
