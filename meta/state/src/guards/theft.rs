//! The alarm for unusual reads, from level 5 on. `docs/operators/emergencies/stolen-data.md` states its rules for operators.
//!
//! Reads are judged like [losses](super::alarm): the sum of 24 hours against the size of the bucket, and of the whole tenant. Unlike
//! losses, they are summed for each author, since many honest readers of one bucket do no harm.
//!
//! A backup program reads its whole bucket to check it. Only a person can allow that, by a routine or by closing a false alarm, so
//! an intruder cannot train the threshold. And it is allowed only from the author's usual addresses, so the program hides no thief.

use proto::limits::{DAY_MS, HOUR_MS, SUSPECTS_MAX};
use proto::text::quoted;
use proto::traffic::CHECKED_PERCENT;
use proto::wire::{self, Actor, AuthorTraffic, Quantity, Theft, Traffic, WatchedReads};
use proto::{Timestamp, limits};

use crate::db::error::Result;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::alarm::is_large;
use crate::guards::audit::Act;
use crate::tenants::{ledger, traffic};

/// The buckets of one author that are watched one by one. Further ones count only in the sum of the tenant.
pub(crate) const BUCKETS_MAX: usize = 8;
/// The buckets and the addresses that one alarm names.
const NAMES_MAX: usize = 8;
/// A closed alarm allows this many times the largest reading of a day, since the bucket's program may read a little more next time.
const ACCEPTED_FACTOR: u64 = 2;

/// One entry of a report.
pub(super) struct Reading<'a> {
    pub(super) bucket: &'a str,
    pub(super) address: &'a str,
    pub(super) is_new_address: bool,
    pub(super) traffic: Traffic,
}

impl Reading<'_> {
    fn quantity(&self) -> Quantity {
        Quantity { versions: self.traffic.reads, bytes: self.traffic.read_bytes }
    }
}

/// A bucket or a whole tenant, against which reads are judged.
#[derive(Clone, Copy)]
struct Measure {
    stored_bytes: u64,
    /// The tenant's threshold; 0 for no alarm.
    percent: u32,
    is_checked: bool,
}

impl Measure {
    /// The threshold for all reads together, whatever their addresses.
    fn allowed_percent(self) -> u32 {
        if self.is_checked { self.percent.max(CHECKED_PERCENT) } else { self.percent }
    }

    /// Whether a person has allowed more reads than the tenant's threshold does.
    fn is_raised(self, watched: &WatchedReads) -> bool {
        let usual_bytes = u128::from(self.stored_bytes) * u128::from(self.percent) / 100;
        self.allowed_percent() > self.percent || u128::from(watched.accepted_bytes) > usual_bytes
    }

    fn is_exceeded(self, watched: &WatchedReads, now: Timestamp) -> bool {
        if self.percent == 0 {
            return false;
        }
        let all = ledger::sum(&watched.hours, now);
        let new = ledger::sum(&watched.new_hours, now);
        // Programs get small objects all day, so the number of gets alone says nothing.
        let bytes = |bytes| Quantity { versions: 0, bytes };
        let stored = bytes(self.stored_bytes);
        // A small bucket never reaches the least size for an alarm, but its copy from a new address is worth one.
        let is_copied =
            new.versions >= limits::ALARM_VERSIONS_MIN && new.bytes >= self.stored_bytes.div_ceil(2).max(1);
        let is_too_much =
            all.bytes > watched.accepted_bytes && is_large(bytes(all.bytes), stored, self.allowed_percent());
        is_too_much || is_large(bytes(new.bytes), stored, self.percent) || is_copied
    }

    /// Adds a reading. Returns whether the sum is unusual then.
    fn add(self, watched: &mut WatchedReads, reading: &Reading<'_>, now: Timestamp) -> bool {
        ledger::add(&mut watched.hours, now, reading.quantity(), Quantity::default());
        if reading.is_new_address {
            ledger::add(&mut watched.new_hours, now, reading.quantity(), Quantity::default());
        }
        let is_exceeded = self.is_exceeded(watched, now);
        if is_exceeded {
            watched.peak_bytes = watched.peak_bytes.max(ledger::sum(&watched.hours, now).bytes);
        }
        is_exceeded
    }
}

/// The author's sums for a bucket, or for the tenant if the name is empty.
fn watched_in<'a>(row: &'a mut AuthorTraffic, bucket: &str, now: Timestamp) -> &'a mut WatchedReads {
    let index = row.watched.iter().position(|watched| watched.bucket == bucket).unwrap_or_else(|| {
        let buckets = row.watched.iter().enumerate().filter(|(_, watched)| !watched.bucket.is_empty());
        if !bucket.is_empty() && buckets.clone().count() >= BUCKETS_MAX {
            let weight =
                |watched: &WatchedReads| (watched.accepted_bytes > 0, ledger::sum(&watched.hours, now).bytes);
            if let Some((least, _)) = buckets.min_by_key(|(_, watched)| weight(watched)) {
                row.watched.remove(least);
            }
        }
        row.watched.push(WatchedReads { bucket: bucket.to_owned(), ..Default::default() });
        row.watched.len() - 1
    });
    &mut row.watched[index]
}

fn add_name(names: &mut Vec<String>, name: &str) {
    if !name.is_empty() && names.len() < NAMES_MAX && !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}

impl GuardLayer {
    /// Counts the readings of one author for the alarm, and raises it. Reads beyond a limit, and refusals, raise it in any case.
    pub(super) fn judge_reads(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        row: &mut AuthorTraffic,
        readings: &[Reading<'_>],
        exceeds_limit: bool,
    ) -> Result<()> {
        let now = tx.now;
        let mut unusual = Vec::new();
        for reading in readings.iter().filter(|reading| reading.quantity() != Quantity::default()) {
            if self.add_reading(tenant, row, reading, now) || exceeds_limit {
                unusual.push(reading);
            }
        }
        let refused = Vec::from_iter(readings.iter().filter(|reading| reading.traffic.refusals > 0));

        let actor = row.actor();
        let thefts = self.ledger(tenant).map_or(&[][..], |ledger| &ledger.thefts);
        let index = thefts.iter().position(|theft| theft.actor.as_ref() == Some(&actor));
        let before = index.map(|index| thefts[index].clone());
        let has_cause = !unusual.is_empty() || !refused.is_empty();
        // The sums stay, so an author that finds no room raises its alarm with its first read after another was closed.
        if before.is_none() && (!has_cause || thefts.len() >= SUSPECTS_MAX) {
            return Ok(());
        }
        let description = row.author.as_ref().map(|author| author.description.clone()).unwrap_or_default();
        let first =
            Theft { actor: Some(actor), description, began_ms: now.as_millis(), ..Default::default() };
        let mut theft = before.clone().unwrap_or(first);

        if let Some(read) = &mut theft.read {
            readings.iter().for_each(|reading| read.add(reading.quantity()));
        } else if !unusual.is_empty() {
            describe_reads(&mut theft, row, now);
            let path = quoted(format!("{tenant}/{}", theft.buckets.first().map_or("", String::as_str)));
            let bytes = theft.read.unwrap_or_default().bytes;
            let since = Timestamp::from_millis(theft.began_ms);
            let detail = format!("{path}, {bytes} bytes, by {} since {since}", row.actor());
            self.record(tx, None, Act::new("mass-read", detail))?;
        }
        for reading in unusual {
            if self.bucket(tenant, reading.bucket).is_ok() {
                add_name(&mut theft.buckets, reading.bucket);
            }
            add_name(&mut theft.addresses, reading.address);
        }
        for reading in refused {
            if theft.refusals == 0 {
                let detail = format!("{}, {} from {}", quoted(tenant), row.actor(), quoted(reading.address));
                self.record(tx, None, Act::new("foreign-address", detail))?;
            }
            theft.refusals = theft.refusals.saturating_add(reading.traffic.refusals);
            add_name(&mut theft.addresses, reading.address);
        }

        if before.as_ref() != Some(&theft) {
            self.change_ledger(tx, tenant, |ledger| match index {
                Some(index) => ledger.thefts[index] = theft,
                None => ledger.thefts.push(theft),
            });
        }
        Ok(())
    }

    /// Adds a reading to the sums of its bucket and of the tenant. Returns whether one of them is unusual.
    fn add_reading(
        &self,
        tenant: &str,
        row: &mut AuthorTraffic,
        reading: &Reading<'_>,
        now: Timestamp,
    ) -> bool {
        let percent = self.alarm_percent(tenant);
        let mut is_unusual = false;
        if let Ok(bucket) = self.bucket(tenant, reading.bucket) {
            let stored_bytes = bucket.bytes.saturating_add(bucket.older_bytes);
            let measure =
                Measure { stored_bytes, percent, is_checked: bucket.routine.is_some_and(|it| it.is_checked) };
            let watched = watched_in(row, reading.bucket, now);
            is_unusual = measure.add(watched, reading, now);
            // The allowed reads of a large bucket would raise the alarm of its tenant nevertheless.
            if measure.is_raised(watched) && !reading.is_new_address {
                return is_unusual;
            }
        }
        let stored_bytes = self.stored_before(tenant, Quantity::default()).bytes;
        let of_tenant = Measure { stored_bytes, percent, is_checked: false };
        of_tenant.add(watched_in(row, "", now), reading, now) || is_unusual
    }

    /// Ends the alarms of these authors, whose reads then count from zero.
    pub(super) fn clear_thefts(&mut self, tx: &mut Tx<'_>, tenant: &str, authors: &[Actor]) -> Result<()> {
        let thefts = self.ledger(tenant).map_or(&[][..], |ledger| &ledger.thefts);
        let suspects = thefts.iter().filter_map(|theft| theft.actor.clone());
        let closed = Vec::from_iter(suspects.filter(|actor| authors.contains(actor)));
        for actor in &closed {
            let Some(mut row) = traffic::find(tx, tenant, actor)? else { continue };
            // An operator who has stopped the credential takes the reads for a theft.
            let is_false_alarm = self.still_works(actor);
            for watched in &mut row.watched {
                let peak_bytes = std::mem::take(&mut watched.peak_bytes);
                if is_false_alarm {
                    watched.accepted_bytes =
                        watched.accepted_bytes.max(peak_bytes.saturating_mul(ACCEPTED_FACTOR));
                }
                watched.hours.clear();
                watched.new_hours.clear();
            }
            for address in row.addresses.iter_mut().filter(|address| is_false_alarm && !address.is_refused) {
                address.is_accepted = true;
            }
            traffic::store(tx, tenant, &row);
        }
        if !closed.is_empty() {
            self.change_ledger(tx, tenant, |ledger| {
                ledger.thefts.retain(|theft| !theft.actor.iter().any(|actor| closed.contains(actor)));
            });
        }
        Ok(())
    }

    fn still_works(&self, actor: &Actor) -> bool {
        if actor.access_key.is_empty() {
            return !self.is_revoked(&wire::Holder {
                identity: actor.identity.clone(),
                serial: actor.serial.clone(),
            });
        }
        self.access_key_rows().get(&actor.access_key).is_some_and(|key| key.suspended_ms == 0)
    }
}

/// Gives a new alarm the reads of the last 24 hours. The reading that passed the threshold may have been an honest one, so the alarm
/// names all addresses of that time.
fn describe_reads(theft: &mut Theft, row: &AuthorTraffic, now: Timestamp) {
    let now_ms = now.as_millis();
    let day = Traffic::since(&row.hours, ledger::first_hour(now));
    theft.read = Some(Quantity { versions: day.reads, bytes: day.read_bytes });

    let mut buckets =
        Vec::from_iter(row.watched.iter().map(|watched| (ledger::sum(&watched.hours, now).bytes, watched)));
    buckets.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    let is_scattered =
        buckets.iter().all(|(_, watched)| watched.bucket.is_empty() || watched.peak_bytes == 0);
    for (bytes, watched) in buckets {
        if watched.peak_bytes > 0 || (is_scattered && bytes > 0) {
            add_name(&mut theft.buckets, &watched.bucket);
        }
    }

    let mut readers = Vec::from_iter(row.addresses.iter().rev());
    readers.retain(|address| address.read_ms != 0 && now_ms.saturating_sub(address.read_ms) < DAY_MS);
    readers.sort_by_key(|address| !address.is_new(now_ms));
    readers.iter().for_each(|address| add_name(&mut theft.addresses, &address.address));

    // The reads begin with the first hour that has more than an even share of them, but not before the author was first seen.
    let is_heavy =
        |hour: &&wire::TrafficPeriod| hour.traffic.unwrap_or_default().read_bytes >= day.read_bytes / 24;
    let hour_ms = row.hours.iter().find(is_heavy).map_or(now_ms, |hour| hour.number * HOUR_MS);
    let first_ms = row.author.as_ref().map_or(0, |author| author.first_ms);
    theft.began_ms = theft.began_ms.min(hour_ms.max(first_ms));
}
