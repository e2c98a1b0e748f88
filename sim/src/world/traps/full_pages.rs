//! Probes for the [limits](crate::world::limits) that show in the calls between servers.

use proto::wire::request::Call;
use proto::wire::response::Result as Reply;

use super::step::Step;

/// The probe of a call that has met a limit, or has carried more than one thing.
pub(super) fn probe_of(step: Step, call: &Call, reply: &Reply) -> Option<&'static str> {
    Some(match (call, reply) {
        (Call::TakeWork(take), Reply::TakeWork(work))
            if work.drops.len() + work.fills.len() + work.rebuilds.len() >= take.limit as usize =>
        {
            "a page of work was full"
        }
        (_, Reply::ListGroupExtents(page)) if page.more && step == Step::ExtentsToCompare => {
            "a comparison needed a further page of extents"
        }
        // The repair of a single extent asks for a page of one.
        (Call::ListGroupExtents(list), Reply::ListGroupExtents(page)) if page.more && list.limit > 1 => {
            "a rebuild needed a further page of extents"
        }
        (_, Reply::ListGroupExtents(page)) if page.extents.len() > 3 && step == Step::ExtentsToRepair => {
            "a rebuild had more than three extents on a page"
        }
        (_, Reply::ListShards(page)) if page.more => "a slot's new disk listed its shards in several pages",
        (_, Reply::ReadShard(head)) if !head.following.is_empty() => "a run had several shards",
        (Call::ReadShard(read), Reply::ReadShard(_)) if !read.digest && read.shard.as_ref()?.stripe > 0 => {
            "an extent needed a further run"
        }
        (Call::ConfirmDrops(confirm), _) if confirm.extents.len() > 1 => {
            "several drops were confirmed at once"
        }
        (Call::RecodeExtents(recode), _) if recode.swaps.len() > 1 => "a job recoded several extents",
        _ => return None,
    })
}
