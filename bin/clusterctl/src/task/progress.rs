//! The progress of a task as text.

use proto::wire;
use wire::TaskState;

use super::{Job, unit};
use crate::shared::output::{count, duration, size};

/// `12 of 80 slots, 1.5 GiB of 10 GiB, 64 MiB/s, 2 min 16 s left`.
pub(super) fn progress(task: &wire::Task, pace: Option<&wire::TaskPace>) -> String {
    let bytes = format!("{} of {}", size(task.bytes_done), size(task.bytes_total));
    let counted = format!("{} of {} {}s, {bytes}", task.slots_done, task.slots_total, unit(task.kind()));
    let mut text = match Job::of(task) {
        Job::Recode { kept_bytes, .. } if task.is_active() => {
            format!("{bytes}, old shards of {} are kept", size(kept_bytes))
        }
        Job::Recode { .. } => format!("{}, {bytes}", count(task.slots_done, "extent")),
        Job::Scrub { scrub, .. } if scrub.damaged > 0 => {
            format!("{counted}, {} found damaged", count(scrub.damaged, "extent"))
        }
        _ => counted,
    };
    match (task.state(), pace) {
        (TaskState::Paused, _) => text += &format!(", paused: clusterctl task resume {}", task.id),
        (TaskState::Running, Some(pace)) if !pace.stuck.is_empty() => {
            text +=
                &format!(", {}: {}", if task.recoding.is_some() { "waiting" } else { "blocked" }, pace.stuck);
        }
        (TaskState::Running, Some(pace)) => {
            text += &format!(", {}/s", size(pace.bytes_per_s));
            if let Some(seconds) = left_s(task, pace.bytes_per_s) {
                text += &format!(", about {} left", duration(seconds));
            }
        }
        _ => {}
    }
    text
}

/// Seconds until the task ends at this rate; `None` at a rate of 0.
pub(super) fn left_s(task: &wire::Task, bytes_per_s: u64) -> Option<u64> {
    let left = task.bytes_total.saturating_sub(task.bytes_done);
    (bytes_per_s > 0).then(|| left.div_ceil(bytes_per_s))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text has the completed work, the rate and the remaining time. Unknown values are omitted.
    #[test]
    fn says_what_is_known() {
        let mut task = wire::Task {
            id: 4,
            state: TaskState::Running.into(),
            slots_total: 80,
            slots_done: 12,
            bytes_total: 10 << 30,
            bytes_done: 3 << 29,
            ..Default::default()
        };
        let done = "12 of 80 slots, 1.5 GiB of 10 GiB";
        let pace = |bytes_per_s| wire::TaskPace { id: 4, bytes_per_s, ..Default::default() };
        assert_eq!(progress(&task, None), done);
        assert_eq!(progress(&task, Some(&pace(0))), format!("{done}, 0 B/s"));
        assert_eq!(
            progress(&task, Some(&pace(64 << 20))),
            format!("{done}, 64 MiB/s, about 2 min 16 s left")
        );
        let stuck = wire::TaskPace { stuck: "no place".into(), ..pace(0) };
        assert_eq!(progress(&task, Some(&stuck)), format!("{done}, blocked: no place"));
        task.set_state(TaskState::Paused);
        assert_eq!(progress(&task, Some(&stuck)), format!("{done}, paused: clusterctl task resume 4"));
        task.set_state(TaskState::Done);
        assert_eq!(progress(&task, Some(&pace(1))), done);
    }
}
