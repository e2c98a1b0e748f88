//! The commands of vaults, their sources and imports. The copied rows may contradict each other and the cluster's own past.

use bytes::Bytes;
use meta::state::sites;
use proto::limits::{OPEN_POINT, VERSIONS_PER_MS_MAX};
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::wire::{self, Collection, CopyHead, CopyRow, SitePhase};
use proto::{ExtentId, Timestamp};

use super::{Draw, Target, operators, tenants};
use crate::model::{DAY_MS, Replica};
use crate::world::cluster::PROFILE;

/// A command that usually fits the phase of the cluster.
pub(crate) fn command(draw: &Draw<'_>, replica: &Replica) -> Action {
    let any_phase = draw.maybe(10, || draw.one_of(&[SitePhase::Serving, SitePhase::Following]));
    match any_phase.unwrap_or(replica.machine.phase()) {
        SitePhase::Serving if draw.chance(85) => at_source(draw, replica),
        SitePhase::Following if draw.chance(85) => at_vault(draw, replica),
        _ => action!(TendSites { rows_max: draw.one_of(&[0_u32, 0, 1, 3]) }),
    }
}

fn at_source(draw: &Draw<'_>, replica: &Replica) -> Action {
    let Target { tenant, bucket, command_id, .. } = draw.target();
    let of = Collection::new(&tenant, &bucket);
    let vault = draw.one_of(&["north", "north", "south"]);
    match draw.draws.below(16) {
        0..2 => follow(draw),
        2 if draw.chance(50) => {
            draw.signed(Change::AcceptChanges(message!(AcceptChanges { tenant, drops_history: true })))
        }
        2..5 => action!(NoteVault { vault, report: message!(VaultReport { time_ms: draw.past_ms() }) }),
        5 => draw.signed(Change::ForgetVault(vault.to_owned())),
        6..9 => piece(draw, replica, of, false),
        9..12 if draw.state.level >= 5 => exact_return(draw, replica, of),
        _ => {
            let added = draw.several(|| arrival(draw, replica, &of, version(draw)));
            action!(ImportVersions { tenant, bucket, command_id, added, is_restore: draw.chance(40) })
        }
    }
}

fn at_vault(draw: &Draw<'_>, replica: &Replica) -> Action {
    let Target { tenant, bucket, command_id, .. } = draw.target();
    let of = match draw.draws.below(20) {
        0 => Collection::default(),
        1..5 => Collection::new(&tenant, ""),
        _ => Collection::new(&tenant, &bucket),
    };
    let vault = sites::get_vault(&replica.machine, &replica.rows, &Default::default(), Timestamp::ZERO);
    let head =
        vault.into_iter().flat_map(|it| it.copies).flat_map(|it| it.head).find(|it| *it.collection() == of);
    let Some(head) = head.filter(|_| draw.chance(95)) else {
        let changed = vec![message!(Lag { collection: of })];
        let state = draw.maybe(30, || message!(PullState { frozen: vec![tenant] }));
        return action!(NotePull { command_id, changed, state, time_ms: draw.now_ms });
    };
    match draw.draws.below(24) {
        0 => follow(draw),
        1 if draw.chance(30) => action!(NoteVaultDrill {}),
        1 => action!(NoteVaultDrill {
            sealing_keys: vec![draw.state.sealing.current],
            as_of_ms: draw.past_ms()
        }),
        2 => draw.signed(Change::AcceptChanges(wire::AcceptChanges {
            tenant,
            alarm_percent: draw.maybe(50, || 0),
            drops_history: draw.chance(5),
            pruned_after_ms: draw
                .maybe(if draw.state.level >= 5 { 40 } else { 0 }, || (bucket, draw.period_ms()))
                .into_iter()
                .collect(),
        })),
        3..6 => take_over(draw, tenant),
        6..8 => piece(draw, replica, of, true),
        8..13 => {
            let source = replica.machine.vault().follow.clone().and_then(|follow| follow.source);
            let source_ms = if draw.state.level >= 5 { draw.past_ms() } else { 0 };
            let completion =
                wire::Completion { source_ms, summary: head.open, source, time_ms: draw.past_ms() };
            action!(MarkCopy { command_id, collection: of, completion })
        }
        _ => copy(draw, replica, &head),
    }
}

fn take_over(draw: &Draw<'_>, tenant: String) -> Action {
    let take_over = wire::TakeOver {
        as_of_ms: draw.one_of(&[draw.now_ms, draw.past_ms()]),
        without_access_keys: draw.chance(20),
        is_final: draw.chance(10),
        freezes: draw.chance(20),
    };
    let own_time = || {
        let authors = Vec::from_iter(draw.maybe(60, || message!(Actor { access_key: draw.key_id() })));
        message!(TenantTime { tenant, as_of_ms: draw.past_ms(), authors })
    };
    let tenants = draw.maybe(if draw.state.level >= 5 { 40 } else { 0 }, own_time);
    draw.signed(Change::take_over(take_over, Vec::from_iter(tenants)))
}

/// Returns new versions, and changes or deletes those that the bucket has.
fn exact_return(draw: &Draw<'_>, replica: &Replica, of: Collection) -> Action {
    let list = message!(ListRows { collection: of.clone() });
    let listed = sites::list_rows(&replica.machine, &replica.rows, &list).unwrap_or_default();
    let keeps_later = draw.chance(50);
    let mut order = message!(ReturnVersions {
        command_id: draw.id(),
        collection: of.clone(),
        point_ms: draw.past_ms(),
        keeps_later,
        is_complete: keeps_later && draw.chance(20),
    });
    match (draw.draws.below(4), draw.any(listed.rows.into_iter().filter(|row| !row.is_record()))) {
        (0, Some(known)) => order.removed.push(message!(Surplus { name: known.name() })),
        (1, Some(mut known)) => {
            known.object.iter_mut().flat_map(|it| &mut it.s3).for_each(|facts| facts.lock = lock(draw));
            order.added.push(message!(Arrival { row: CopyRow { decided_ms: draw.past_ms(), ..known } }));
        }
        _ => {}
    }
    if draw.chance(70) {
        order.added.extend(draw.several(|| arrival(draw, replica, &of, version(draw))));
    }
    Action::ReturnVersions(order)
}

fn follow(draw: &Draw<'_>) -> Action {
    draw.signed(Change::Follow(message!(Follow {
        source: message!(Lineage { cluster_id: vec![draw.one_of(&[8_u8, 9]); 16] }),
        profile: PROFILE,
        keep_ms: draw.period_ms(),
        tenant_budget: draw.maybe(10, || message!(Quantity { versions: draw.draws.below(8) })),
        if_empty: draw.chance(5),
    })))
}

/// Adds new rows to the open point, or removes, changes or brings back a row of some point.
fn copy(draw: &Draw<'_>, replica: &Replica, head: &CopyHead) -> Action {
    let of = head.collection();
    let point = draw.one_of(&[OPEN_POINT, draw.draws.between(1, head.open_point())]);
    let list = message!(ListRows { collection: of.clone(), point });
    let listed = sites::list_rows(&replica.machine, &replica.rows, &list).unwrap_or_default();
    let mut copy = message!(CopyRows { command_id: draw.id(), collection: of.clone() });
    match (draw.draws.below(8), draw.any(listed.rows.into_iter())) {
        (0..2, Some(known)) => copy.removed.push(known.name()),
        (2..4, Some(known)) if !known.is_record() => {
            let mut object = known.object().clone();
            object.s3.iter_mut().filter(|_| draw.chance(50)).for_each(|facts| facts.lock = lock(draw));
            copy.added.push(arrival(draw, replica, of, object));
        }
        (..7, _) if of.is_bucket() => copy.added = draw.several(|| arrival(draw, replica, of, version(draw))),
        _ => copy.added.push(message!(Arrival { row: record(draw, of) })),
    }
    Action::CopyRows(copy)
}

fn record(draw: &Draw<'_>, of: &Collection) -> CopyRow {
    if of.is_audit() {
        CopyRow::of_record(draw.key(), &message!(AuditRecord { time_ms: draw.now_ms }))
    } else if of.is_bucket() {
        let default =
            || message!(DefaultRetention { mode: tenants::mode(draw), period_ms: draw.period_ms() });
        let record = message!(BucketRecord {
            versioning: draw.one_of(&[0_i32, 1, 2]),
            routine: draw.maybe(if draw.state.level >= 5 { 30 } else { 0 }, || draw.routine()),
            lock: draw.maybe(30, || message!(BucketLock { default_retention: draw.maybe(50, default) })),
            settings: draw.maybe(50, || message!(BucketSettings { expiry: vec![tenants::rule(draw, 0)] })),
        });
        CopyRow::of_record("", &record)
    } else if draw.state.level >= 5 && draw.chance(20) {
        message!(Author { actor: message!(Actor { access_key: draw.key_id() }), first_ms: draw.past_ms() })
            .to_record()
    } else if draw.chance(40) {
        let key = operators::new_key(draw, draw.key_id(), of.tenant.clone());
        CopyRow::of_record(key.id.clone(), &wire::AccessKey { created_ms: draw.past_ms(), ..key })
    } else {
        let keys = draw.any(draw.state.tenant_keys.values()).filter(|_| draw.chance(70));
        let record = message!(TenantRecord {
            created_ms: draw.past_ms(),
            is_removed: draw.chance(15),
            keys: keys.map(|keys| wire::TenantKeys { tenant: of.tenant.clone(), ..keys.clone() }),
            sealing: wire::Sealing { changed_ms: draw.past_ms(), ..draw.state.sealing.clone() },
        });
        CopyRow::of_record("", &record)
    }
}

/// A version of another cluster. Its number may be that of a version that this cluster has deleted.
fn version(draw: &Draw<'_>) -> wire::Object {
    let deleted = draw.any(draw.state.deleted.keys()).map_or(1, |path| path.3);
    let highest = draw.near((draw.now_ms + DAY_MS) * VERSIONS_PER_MS_MAX);
    let is_marker = draw.chance(20);
    let facts =
        || wire::S3Facts { lock: lock(draw), ..tenants::facts(draw, &draw.target()).unwrap_or_default() };
    message!(Object {
        key: draw.key(),
        version: draw.one_of(&[1, 2, 3, deleted, deleted, highest]),
        size: if is_marker { 0 } else { draw.one_of(&[0_u64, 1, 2, 40]) },
        modified_ms: draw.one_of(&[0, draw.past_ms(), draw.past_ms(), draw.now_ms + DAY_MS]),
        s3: draw.maybe(if is_marker { 0 } else { 70 }, facts),
        named: draw.chance(50),
        is_marker,
    })
}

fn lock(draw: &Draw<'_>) -> Option<wire::Lock> {
    draw.maybe(35, || tenants::lock(draw, &draw.target()))
}

/// Gives a version new extents, or the staged ones.
fn arrival(draw: &Draw<'_>, replica: &Replica, of: &Collection, object: wire::Object) -> wire::Arrival {
    let (staged, size) = staged(draw, replica, of);
    if size > 0 && !object.is_marker && draw.chance(50) {
        return message!(Arrival { staged, row: CopyRow::from(wire::Object { size, ..object }) });
    }
    let extents = extents(draw, object.size);
    let author = if draw.state.level >= 5 { draw.draws.below(3) } else { 0 };
    message!(Arrival { extents, row: CopyRow { is_missing: draw.chance(8), author, ..object.into() } })
}

fn piece(draw: &Draw<'_>, replica: &Replica, collection: Collection, for_vault: bool) -> Action {
    let (id, size) = staged(draw, replica, &collection);
    let offset = draw.one_of(&[0, size, size, draw.near(size)]);
    let extents = extents(draw, draw.draws.below(3));
    action!(StagePiece { command_id: draw.id(), collection, id, offset, extents, for_vault })
}

/// An id for staged bytes, and the number of bytes that it has.
fn staged(draw: &Draw<'_>, replica: &Replica, of: &Collection) -> (Bytes, u64) {
    let get = message!(GetStaged { collection: of.clone(), id: vec![draw.one_of(&[1_u8, 1, 2]); 32] });
    let size = sites::get_staged(&replica.rows, &get).unwrap_or_default().size;
    (get.id, size)
}

/// A few small versions have an extent for each byte, and so more extents than their row can list.
fn extents(draw: &Draw<'_>, size: u64) -> Vec<wire::Extent> {
    let (group, epoch) = draw.group.unwrap_or_default();
    let length = if size < 64 && draw.chance(15) { 1 } else { size.max(1) };
    let id = || ExtentId::new(Timestamp::from_millis(draw.now_ms), draw.draws.u128()).to_wire();
    (0..size / length).map(|_| message!(Extent { id: id(), group, epoch, length })).collect()
}
