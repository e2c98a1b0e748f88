//! The plan of a deletion: the versions that it would delete.

use proto::wire;
use state::features::deletion::plan_deletion;
use state::{Error, MetaState};

/// Counts the versions of the bucket or the tenant that a request names.
pub(crate) fn plan(state: &MetaState, begin: &wire::BeginTask) -> Result<wire::TaskPlan, Error> {
    let (_, versions, bytes) = plan_deletion(state, begin)?;
    Ok(wire::TaskPlan { slots: versions, bytes, ..Default::default() })
}
