//! Counts the retentions that only become longer, from level 4 on. Backup programs extend the locks of all their objects again and
//! again, and a record for each extension would outgrow the objects.
//!
//! The first extension by a sender in a bucket and an hour has its own record. The further ones are counted in a row, which a tick
//! turns into one record after the hour. These rows are in the table `activity`, under the empty name of a tenant.

use bytes::Bytes;
use env::{KeyRange, StorageError};
use proto::limits::HOUR_MS;
use proto::prost::Message;
use proto::text::quoted;
use proto::{Timestamp, wire};

use super::audit::Act;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::GuardLayer;

/// The counts that one tick records.
const COUNTS_PER_TICK: usize = 256;

impl GuardLayer {
    /// Whether a tick that is proposed at `wall` has counts to record.
    pub fn has_extensions_to_record(&self, wall: Timestamp) -> bool {
        let now = self.cluster_time().max(self.limit_time(wall));
        self.totals.extensions_hour.is_some_and(|hour| hour != now.as_millis() / HOUR_MS)
    }

    /// Returns whether the command is counted, so that it needs no record.
    pub(super) fn count_extension(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<bool, StorageError> {
        let Some((bucket, until_ms)) = tx.extension.take().filter(|_| self.has_bounds()) else {
            return Ok(false);
        };
        let hour = tx.now.as_millis() / HOUR_MS;
        let first = wire::LockExtensions {
            hour,
            tenant: tenant.to_owned(),
            bucket,
            caller: tx.caller.clone(),
            access_key: tx.access_key.clone(),
            ..Default::default()
        };
        let key = key_of(&first);
        let row = tx.row(t::ACTIVITY, &key)?.map_or(first, |known: wire::LockExtensions| {
            wire::LockExtensions { count: known.count + 1, until_ms: known.until_ms.max(until_ms), ..known }
        });
        tx.put(t::ACTIVITY, key, &row);
        self.totals.extensions_hour = Some(self.totals.extensions_hour.map_or(hour, |first| first.min(hour)));
        Ok(row.count > 0)
    }

    /// Records the counts of past hours, and those that wrong clocks have dated in the future.
    pub(crate) fn record_extensions(&mut self, tx: &mut Tx<'_>) -> Result<(), StorageError> {
        if !self.has_extensions_to_record(tx.now) {
            return Ok(());
        }
        self.totals.extensions_hour = None;
        let rows = tx.scan(t::ACTIVITY, &KeyRange::prefix(&t::tenant_key("", &[])), COUNTS_PER_TICK + 1)?;
        for (place, (key, value)) in rows.into_iter().enumerate() {
            let row: wire::LockExtensions = decode(t::ACTIVITY, value)?;
            if place >= COUNTS_PER_TICK || row.hour == tx.now.as_millis() / HOUR_MS {
                self.totals.extensions_hour = Some(row.hour);
                break;
            }
            tx.delete(t::ACTIVITY, key);
            if row.count > 0 {
                // A tick names no tenant, and records the counts of several.
                let payer_of_command = std::mem::replace(&mut tx.payer, self.payer_named(&row.tenant));
                self.record(tx, row.caller.clone(), Act::new("extend-locks", detail(&row)))?;
                tx.payer = payer_of_command;
            }
        }
        Ok(())
    }
}

/// The key of a count: its hour, and its row before anything is counted.
fn key_of(first: &wire::LockExtensions) -> Bytes {
    t::tenant_key("", &[&first.hour.to_be_bytes(), &first.encode_to_vec()])
}

fn detail(row: &wire::LockExtensions) -> String {
    let text = format!(
        "{}, further extensions {} in the hour from {}, at most until {}",
        quoted(format!("{}/{}", row.tenant, row.bucket)),
        row.count,
        Timestamp::from_millis(row.hour.saturating_mul(HOUR_MS)),
        Timestamp::from_millis(row.until_ms)
    );
    if row.access_key.is_empty() {
        text
    } else {
        format!("{text}, with access key {}", quoted(&row.access_key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of a count is part of the format.
    #[test]
    fn golden_key_of_extensions() {
        let first = wire::LockExtensions {
            hour: 7,
            tenant: "t".into(),
            bucket: "b".into(),
            caller: Some(wire::Holder { identity: "g".into(), serial: "1".into() }),
            access_key: "K".into(),
            ..Default::default()
        };
        assert_eq!(
            format!("{:x}", key_of(&first)),
            "000000000000000000000708071201741a016222060a01671201312a014b"
        );
    }
}
