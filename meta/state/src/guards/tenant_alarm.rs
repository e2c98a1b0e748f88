//! The alarm of levels 3 and 4: one for the whole tenant, which names the actor with the most losses.
//!
//! Servers of earlier releases apply the same commands until an upgrade is finalized, so these rules must not change.

use std::collections::BTreeMap;

use env::StorageError;
use proto::limits::ALARM_PERCENT;
use proto::text::quoted;
use proto::{Timestamp, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row};
use crate::guards::GuardLayer;
use crate::guards::activity::rows_from;
use crate::guards::alarm::{grow, is_large, share};
use crate::guards::audit::Act;
use crate::tenants::ledger::{largest, sum};

/// A shorter pause does not end a run of changes.
const PAUSE_MS: u64 = 10 * 60_000;

/// Whether the losses are a large share of the tenant's largest usage in these hours.
fn is_mass_deletion(ledger: &wire::Ledger, lost: wire::Quantity) -> bool {
    is_large(lost, largest(&ledger.losses), ledger.alarm_percent.unwrap_or(ALARM_PERCENT))
}

impl GuardLayer {
    /// Judges losses that the ledger has counted already. Losses beyond a limit raise the alarm in any case.
    pub(super) fn judge_tenant(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        lost: wire::Quantity,
        exceeds_limit: bool,
    ) -> Result<()> {
        let now = tx.now;
        let mut needs_a_look = false;
        self.change_ledger(tx, tenant, |ledger| {
            needs_a_look = match &mut ledger.alarm {
                // The search for the cause reads many rows, so an open alarm does not repeat it for each loss.
                Some(alarm) => grow(&mut alarm.versions, lost.versions) | grow(&mut alarm.bytes, lost.bytes),
                None => is_mass_deletion(ledger, sum(&ledger.losses, now)),
            };
        });
        if needs_a_look || exceeds_limit {
            self.raise_tenant_alarm(tx, tenant)?;
        }
        Ok(())
    }

    /// Raises the alarm, or corrects an open one that names another actor. An intruder's first losses may only have added the
    /// last percent to those of a backup program.
    fn raise_tenant_alarm(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let Some(ledger) = self.ledger(tenant) else { return Ok(()) };
        let wire::Quantity { versions, bytes } = sum(&ledger.losses, tx.now);
        let new = wire::MassDeletion { began_ms: tx.now.as_millis(), versions, bytes, ..Default::default() };
        let mut alarm = ledger.alarm.clone().unwrap_or(new);
        let mut causes = causes(tx, tenant, self.first_hour_of_alarm(tx, tenant))?;
        let Some(main) = causes.pop().filter(|main| alarm.actor.as_ref() != Some(&main.actor)) else {
            return Ok(());
        };
        // An intruder may have several keys.
        causes.retain(|other| is_mass_deletion(ledger, other.lost));
        alarm.began_ms = causes.iter().map(|other| other.began_ms).fold(main.began_ms, u64::min);
        let detail = format!(
            "{}, {} versions, {} bytes, by {} since {}",
            quoted(tenant),
            alarm.versions,
            alarm.bytes,
            main.actor,
            Timestamp::from_millis(alarm.began_ms)
        );
        alarm.actor = Some(main.actor);
        self.change_ledger(tx, tenant, |ledger| ledger.alarm = Some(alarm));
        Ok(self.record(tx, None, Act::new("mass-deletion", detail))?)
    }
}

/// The losses of one actor.
struct Cause {
    actor: wire::Actor,
    lost: wire::Quantity,
    /// The time at which the actor's large losses began.
    began_ms: u64,
}

/// The actors with losses from this hour on. The one with the largest share is the last.
fn causes(tx: &Tx<'_>, tenant: &str, hour: u64) -> Result<Vec<Cause>, StorageError> {
    let (mut by_actor, mut all) = (BTreeMap::<String, Vec<wire::Activity>>::new(), wire::Quantity::default());
    for_each_row(&tx.view(), t::ACTIVITY, rows_from(tenant, hour), |_, value| {
        let row: wire::Activity = decode(t::ACTIVITY, value)?;
        if row.first_loss_ms != 0 {
            all.add(row.lost.unwrap_or_default());
            by_actor.entry(row.actor.clone().unwrap_or_default().to_string()).or_default().push(row);
        }
        Ok(())
    })?;
    let mut causes: Vec<_> = by_actor.values().filter_map(|rows| cause(rows, all)).collect();
    causes.sort_by_key(|cause| share(cause.lost, all));
    Ok(causes)
}

/// The ordinary work of a stolen key is left out: the attack begins with the first hour of large losses, or with the run of
/// changes that leads into that hour.
fn cause(rows: &[wire::Activity], all: wire::Quantity) -> Option<Cause> {
    let mut lost = wire::Quantity::default();
    rows.iter().for_each(|row| lost.add(row.lost.unwrap_or_default()));
    let large = share(lost, all).checked_div(2 * rows.len() as u128)?;
    let place = rows.iter().position(|row| share(row.lost.unwrap_or_default(), all) >= large);
    let mut earlier = rows.iter().take(place.unwrap_or_default() + 1).rev();
    let mut first = earlier.next()?;
    for row in earlier {
        if row.last_ms.saturating_add(PAUSE_MS) < first.first_loss_ms {
            break;
        }
        first = row;
    }
    Some(Cause { actor: first.actor.clone()?, lost, began_ms: first.first_loss_ms })
}
