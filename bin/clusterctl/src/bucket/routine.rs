//! `clusterctl bucket routine`: the ordinary work in a bucket, which raises no alarm.

use anyhow::ensure;
use proto::time::Period;
use proto::{BucketName, wire};
use serde::Serialize;

use crate::shared::arguments::parse_percent;
use crate::shared::output::labelled;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the bucket.
    name: BucketName,
    /// Its program deletes versions of at least this age, such as 14d. These deletions raise no alarm; overwrites still do.
    #[arg(long, value_name = "AGE")]
    pruned_after: Option<Period>,
    /// Raise the alarm when other losses reach this share of the bucket in 24 hours, or off. Default: the tenant's threshold.
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent)]
    alarm_percent: Option<u32>,
    /// Its program reads the whole bucket to check it. Up to 250 % in 24 hours then raise no alarm, unless the address is new.
    #[arg(long)]
    checked: bool,
    /// Remove the routine. Other options then declare a new one.
    #[arg(long)]
    clear: bool,
}

/// The reply of `bucket routine`. `alarm_percent` is 0 for no alarm.
#[derive(Serialize)]
struct RoutineJson {
    bucket: String,
    pruned_after_ms: Option<u64>,
    alarm_percent: Option<u32>,
    checked: bool,
}

/// Changes the given parts of the routine, and prints it.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(
        arguments.pruned_after != Some(Period(0)),
        "an age of 0 would hide each deletion: give a longer one, or use --clear"
    );
    let bucket = session.tenant().await?.bucket(arguments.name.clone());
    let present = bucket.settings().await?.routine.unwrap_or_default();
    let mut routine = if arguments.clear { wire::Routine::default() } else { present };
    if let Some(Period(age_ms)) = arguments.pruned_after {
        routine.pruned_after_ms = age_ms;
    }
    routine.alarm_percent = arguments.alarm_percent.or(routine.alarm_percent);
    routine.is_checked |= arguments.checked;
    if routine != present {
        bucket.set(wire::SetBucket { routine: Some(routine), ..Default::default() }).await?;
        // A server of an earlier release drops the field.
        let stored = bucket.settings().await?.routine.unwrap_or_default();
        ensure!(
            stored == routine,
            "the routine has not changed, since it needs level 5: see `clusterctl upgrade status`"
        );
    }
    let json = RoutineJson {
        bucket: arguments.name.to_string(),
        pruned_after_ms: Some(routine.pruned_after_ms).filter(|ms| *ms != 0),
        alarm_percent: routine.alarm_percent,
        checked: routine.is_checked,
    };
    session.format.print(&json, || {
        let mut lines = vec![labelled("routine", &routine.to_string())];
        if routine.is_checked {
            lines.push(labelled("risk", "a thief on the program's own machine can copy the bucket without an alarm"));
        }
        if routine.pruned_after_ms != 0 || routine.alarm_percent.is_some() {
            let risk = "an intruder can do the same without an alarm; only the grace period, locks and a vault keep those versions";
            lines.push(labelled("risk", risk));
        }
        lines.join("\n")
    });
    Ok(())
}
