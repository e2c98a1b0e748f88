//! Removes the obstacles of a command, as a user would. Otherwise most commands with several preconditions are refused.

use proto::wire::command::Action;
use proto::wire::{self, Versioning};

use super::{Draft, Draw, Target};
use crate::model::rights;

/// The commands that should come before this one, and the time until which it should wait.
pub(crate) fn preparations(draw: &Draw<'_>, action: &Action) -> (Vec<Draft>, u64) {
    let mut calls = Vec::new();
    let mut ready_ms = 0;
    let (tenant, bucket) = match action {
        Action::BeginTask(begin) => (begin.tenant.as_str(), begin.bucket.as_str()),
        Action::BeginRestore(wire::BeginRestore { restore: Some(restore), .. }) if draw.chance(40) => {
            return (
                vec![draw.by_operator(call!(Freeze { tenant: &restore.tenant, command_id: draw.id() }))],
                0,
            );
        }
        _ => rights::bucket_of(action).unwrap_or_default(),
    };
    if draw.state.is_frozen(tenant) && draw.state.restore_of(tenant).is_none() {
        calls.push(call!(Thaw { tenant, command_id: draw.id() }));
    }
    for row in draw.state.buckets_of(tenant).filter(|row| bucket.is_empty() || row.name == bucket) {
        match (action, row.lock) {
            (Action::SetLock(_) | Action::SetBucketLock(_), None)
                if draw.state.versions_in(row.id).next().is_some() =>
            {
                calls.push(call!(SetBucket {
                    tenant,
                    bucket,
                    versioning: i32::from(Versioning::Enabled),
                    command_id: draw.id()
                }));
                calls.push(call!(SetBucketLock { tenant, bucket, command_id: draw.id() }));
            }
            (Action::BeginTask(_), Some(lock)) => {
                ready_ms =
                    ready_ms.max(lock.retained_until_ms.saturating_add(draw.state.protection.held_back_ms));
                for (name, _) in draw.state.versions_in(row.id).filter(|(_, version)| version.lock.is_held())
                {
                    let Target { tenant, bucket, key, version, command_id, .. } = draw.target_at(name);
                    calls.push(call!(SetLock {
                        tenant,
                        bucket,
                        key,
                        version,
                        command_id,
                        hold: false,
                        bypass: true
                    }));
                }
            }
            _ => {}
        }
    }
    (calls.into_iter().map(|call| draw.by_operator(call)).collect(), ready_ms)
}
