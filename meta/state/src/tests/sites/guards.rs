//! The rules of a vault from level 4 on: losses, gaps, drills, allowances and dropped history.

use super::*;

fn records() -> Collection {
    Collection::new("t", "")
}

/// A wrap by a sealing key.
fn wrap(sealing_key: u64, content: u8) -> Bytes {
    [&[2][..], &sealing_key.to_be_bytes(), &[content; 60]].concat().into()
}

impl Cluster {
    fn guarded_vault() -> Self {
        let mut cluster = Self::as_vault();
        cluster.apply(Action::RaiseLevel(wire::RaiseLevel { level: Level::VAULT_GUARDS.number() }));
        cluster
    }

    fn alarm(&self) -> wire::TenantCopy {
        self.state.sites_status().unwrap().alarms.pop().unwrap_or_default()
    }

    fn take_over(&mut self) {
        self.ask_for(Change::TakeOver(message!(TakeOver, as_of_ms: self.now_ms)));
        self.tend(0);
    }

    /// The next point of the tenant's records has one key with this wrap, or no record at all.
    fn next_record(&mut self, wrap: Option<Bytes>) {
        let mut copy = message!(CopyRows, command_id: self.command_id(), collection: records());
        let mut summary = wire::Summary::default();
        if let Some(wrap) = wrap {
            let keys = message!(TenantKeys, tenant: "t", keys: [wire::TenantKey::new(5, wrap)]);
            let row = CopyRow::of_record("", &message!(TenantRecord, keys: keys));
            summary.insert(&row);
            copy.added.push(message!(Arrival, row: row));
        } else {
            copy.removed.push(wire::RowName::default());
        }
        self.done(Action::CopyRows(copy));
        let completion =
            message!(Completion, summary: summary, source: follow().source, time_ms: self.now_ms);
        let mark =
            message!(MarkCopy, command_id: self.command_id(), collection: records(), completion: completion);
        self.done(Action::MarkCopy(mark));
    }

    fn record_points(&self) -> usize {
        let list = message!(ListPoints, collection: records(), from: u64::MAX);
        sites::list_points(&self.state, &self.pending.over(&self.kv), &list).unwrap().points.len()
    }

    fn drill(&mut self, sealing_key: u64) {
        self.done(Action::NoteVaultDrill(
            message!(NoteVaultDrill, sealing_keys: [sealing_key], as_of_ms: self.now_ms),
        ));
    }
}

/// A version that a newer one or a marker covers is lost, as at the source. Imported versions and first copies lose nothing.
#[test]
fn replaced_versions_are_losses() {
    for (age_ms, is_marker, alarms) in [(0, false, true), (0, true, true), (DAY_MS, false, false)] {
        let mut cluster = Cluster::guarded_vault();
        cluster.pass(2 * DAY_MS);
        let now_ms = cluster.now_ms;
        cluster.next_point(
            &[1, 2].map(|number| wire::Object { modified_ms: now_ms, ..version("a", number) }),
            &[],
        );
        assert!(!cluster.alarm().has_alarm());
        cluster.next_point(
            &[wire::Object { modified_ms: now_ms - age_ms, is_marker, size: 0, ..version("a", 3) }],
            &[],
        );
        assert_eq!(cluster.alarm().mass_change_ms != 0, alarms, "{age_ms} ms old, marker: {is_marker}");
    }
}

/// A point with a gap raises an alarm and is served. A gap can be filled later, and never takes bytes away.
#[test]
fn a_point_may_have_a_named_gap() {
    for (is_filled, served) in [(false, 1), (true, 2)] {
        let mut cluster = Cluster::guarded_vault();
        let versions = [version("a", 1), version("b", 2)];
        cluster.next_point(&versions[..1], &[]);
        let Action::CopyRows(mut copy) = cluster.copying(&versions, &[]) else { unreachable!() };
        copy.added.iter_mut().flat_map(|arrival| &mut arrival.row).for_each(|row| row.is_missing = true);
        cluster.done(Action::CopyRows(copy));
        cluster.next_point(&[], &[]);
        assert!(cluster.alarm().gap.contains("\"b\""), "{:?}", cluster.alarm());
        cluster.next_point(if is_filled { &versions } else { &[] }, &[]);
        cluster.take_over();
        assert_eq!(cluster.state.totals().objects, served);
    }
}

/// The source drops the drilled wrap, and later forges it. The genuine wrap stays until a take-over or the next drill.
#[test]
fn drilled_wraps_outlast_a_rotation() {
    for takes_over in [true, false] {
        let mut cluster = Cluster::guarded_vault();
        cluster.next_record(Some(wrap(7, 1)));
        cluster.drill(7);
        assert_eq!(cluster.state.sites_status().unwrap().undrilled_tenants, 0);
        for later in [wrap(8, 2), wrap(7, 3), wrap(8, 2)] {
            cluster.next_record(Some(later));
        }
        cluster.tend(3 * KEEP_MS);
        assert_eq!(cluster.state.sites_status().unwrap().undrilled_tenants, 1);
        if takes_over {
            cluster.take_over();
            assert_eq!(cluster.state.tenant_keys().next().unwrap().keys[0].wraps, [wrap(8, 2), wrap(7, 1)]);
        } else {
            cluster.drill(8);
            cluster.tend(0);
            assert_eq!(cluster.record_points(), 1);
        }
    }
}

#[test]
fn keys_stay_as_long_as_buckets() {
    let mut cluster = Cluster::guarded_vault();
    cluster.next_record(Some(wrap(7, 1)));
    cluster.next_record(None);
    cluster.tend(3 * KEEP_MS);
    cluster.take_over();
    assert_eq!(cluster.state.tenant_keys().next().unwrap().keys[0].wraps, [wrap(7, 1)]);
}

#[test]
fn keys_and_settings_pass_a_used_budget() {
    let mut cluster = Cluster::guarded_vault();
    cluster.ask_for(Change::Follow(wire::Follow {
        tenant_budget: Some(wire::Quantity::version(1)),
        ..follow()
    }));
    cluster.next_point(&[version("a", 1)], &[]);
    let flood = cluster.copying(&[version("b", 2)], &[]);
    cluster.refused(flood, ErrorCode::QuotaExceeded, "budget");
    cluster.next_record(Some(wrap(7, 1)));
}

#[test]
fn a_final_take_over_is_checked_at_its_approval() {
    let mut cluster = Cluster::guarded_vault();
    let stale = Change::TakeOver(message!(TakeOver, as_of_ms: cluster.now_ms, is_final: true));
    cluster.pass(1);
    cluster.next_point(&[version("a", 1)], &[]);
    let approval = Action::SignChange(sign(&cluster.request(stale), "operator/alice"));
    cluster.refused(approval, ErrorCode::PreconditionFailed, "t/b since the request");
}

/// Served versions and locked ones stay, and other servers accept the result as a snapshot.
#[test]
fn history_is_dropped_only_after_a_take_over() {
    let mut cluster = Cluster::guarded_vault();
    let versions = [version("a", 1), locked(version("b", 2), cluster.now_ms + 99 * DAY_MS), version("c", 3)];
    cluster.next_point(&versions, &[]);
    cluster.next_point(&[], &versions[..2]);
    let drop = Change::AcceptChanges(message!(AcceptChanges, tenant: "t", drops_history: true));
    let early = Action::SignChange(sign(&cluster.request(drop.clone()), "operator/alice"));
    cluster.refused(early, ErrorCode::InvalidRequest, "only after a take-over");
    cluster.take_over();
    let before = cluster.replica();
    assert_eq!(cluster.state.totals().extents, 3);
    cluster.ask_for(drop);
    cluster.tend(0);
    assert_eq!((cluster.state.totals().objects, cluster.state.totals().extents), (1, 2));
    cluster.flush();
    cluster.follows(&before).unwrap();
}
