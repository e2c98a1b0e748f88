//! Tells a program's scratch objects from losses.
//!
//! Programs write lock files, journals and temporary uploads, and remove them minutes later. If these counted, the alarm would always
//! be raised. But an intruder with the program's key also removes young versions. The difference is that scratch objects come and go,
//! while he only takes. So a *run* begins with the loss of a young version, and compares with that moment: it counts the versions of
//! that moment that are lost since, less the keys that were added since. If these become many, the run *bursts*, and they all count.

use proto::limits::SCRATCH_MS;
use proto::wire::{Quantity, ScratchRun};

/// The loss of a version that is younger than [`SCRATCH_MS`].
#[derive(Clone, Copy)]
pub(crate) struct YoungLoss {
    pub(crate) version: u64,
    pub(crate) bytes: u64,
    pub(crate) now_ms: u64,
    /// No version has a higher number now.
    pub(crate) highest_version: u64,
}

/// Losses that count, and the time of the first of them.
pub(crate) struct Counting {
    pub(crate) lost: Quantity,
    pub(crate) first_ms: u64,
}

/// Whether a version of this date may still be a scratch object.
pub(crate) fn is_young(modified_ms: u64, now_ms: u64) -> bool {
    now_ms.abs_diff(modified_ms) < SCRATCH_MS
}

/// Adds a loss to the run. Returns the losses that count from now on, if `are_many` says so.
pub(crate) fn add_loss(
    run: &mut Option<ScratchRun>,
    loss: YoungLoss,
    are_many: impl FnOnce(Quantity) -> bool,
) -> Option<Counting> {
    // All versions of an older run's first moment are no longer young.
    run.take_if(|run| !is_young(run.since_ms, loss.now_ms));
    let new = ScratchRun { since_ms: loss.now_ms, since_version: loss.highest_version, ..Default::default() };
    let run = run.get_or_insert(new);
    if loss.version > run.since_version {
        return None;
    }
    let lost = Quantity::version(loss.bytes);
    if run.has_burst {
        return Some(Counting { lost, first_ms: loss.now_ms });
    }
    let missing = run.missing.get_or_insert_default();
    missing.add(lost);
    if !are_many(*missing) {
        return None;
    }
    run.has_burst = true;
    Some(Counting { lost: run.missing.take().unwrap_or_default(), first_ms: run.since_ms })
}

/// Takes note of new keys. The run ends when they make up for its missing versions.
pub(crate) fn add_keys(run: &mut Option<ScratchRun>, keys: u64) {
    if keys == 0 {
        return;
    }
    match run.as_mut().and_then(|run| run.missing.as_mut()) {
        Some(missing) if missing.versions > keys => {
            missing.bytes -= missing.bytes / missing.versions * keys;
            missing.versions -= keys;
        }
        _ => *run = None,
    }
}
