//! Checks each write of a metadata server at either site against the histories of both.

use std::collections::{BTreeMap, BTreeSet};

use env::kv::Change;
use meta::raft::{encoding, inspect};
use meta::state::MetaState;
use meta::state::checks::snapshot::Comparison;
use meta::state::db::tables as t;
use proto::prost::Message;
use proto::wire::command::Action;
use proto::wire::entry::Payload;
use proto::wire::{self, Collection, SitePhase};
use simhost::kv::{ForensicKv, ScratchKv};
use simhost::{Stream, World};

use super::contents::{self, Contents, Copied, Rows, sites};
use super::{Blame, Outcome};
use crate::checkers::vault::{EXACT, HARMLESS, HONEST, IMMUTABLE, LIVE, REVERSIBLE};
use crate::model::{Checked, ensure, same_entries};
use crate::world::cluster::MISBEHAVING_BUCKET;

/// Clocks count whole milliseconds, and a reported time is computed from three of them.
const ROUNDING_MS: u64 = 3;
/// The share of the states that are checked as snapshots, in a million.
const SNAPSHOT_PPM: u32 = 30_000;

/// The facts about one site.
#[derive(Default)]
pub(super) struct Site {
    pub(super) applied: u64,
    pub(super) phase: SitePhase,
    /// Each state in which the site has served, by its entry of the log, with the time at which it began.
    history: BTreeMap<u64, (u64, Contents)>,
    pub(super) copies: BTreeMap<Collection, Copied>,
    pub(super) heads: Vec<wire::CopyHead>,
    pub(super) alarms: BTreeSet<String>,
    snapshots: Vec<(u64, MetaState, ScratchKv)>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) sites: [Site; 2],
    pub(super) keep_ms: u64,
    /// The newest points may have rows that the source has invented.
    pub(super) has_lies: bool,
    /// The main site has lost its metadata, so later writes are not judged.
    pub(super) is_over: bool,
    /// The highest number that each site has given a version, and all versions so far. A restore may bring one of them back.
    highest_versions: [u64; 2],
    versions: BTreeSet<(bytes::Bytes, u64)>,
}

/// A write to the state of a metadata server.
pub(super) struct Write<'a> {
    pub(super) world: &'a World,
    pub(super) draws: &'a Stream,
    pub(super) site: usize,
    pub(super) now_ms: u64,
    pub(super) kv: ForensicKv,
    pub(super) raft: ForensicKv,
    pub(super) changes: &'a [Change],
}

impl Write<'_> {
    fn touches(&self, tables: &[&str]) -> bool {
        self.changes.iter().any(
            |(Change::Put(table, ..) | Change::Delete(table, _) | Change::DeleteRange(table, _))| {
                tables.contains(table)
            },
        )
    }

    fn is_for_vault(&self, index: u64) -> bool {
        let entry = inspect::entries(&self.raft, index, 1).unwrap_or_default().pop();
        let Some(Payload::Command(bytes)) = entry.and_then(|it| encoding::entry(&it).payload) else {
            return false;
        };
        let action = wire::Command::decode(bytes).unwrap_or_default().action;
        matches!(action, Some(Action::NoteVault(_) | Action::TendSites(_)))
    }
}

/// Describes the first difference between two states.
pub(super) fn same_contents(found: &Contents, expected: &Contents) -> Checked {
    found
        .keys()
        .chain(expected.keys())
        .try_for_each(|of| same_entries(&of.to_string(), rows_of(found, of), rows_of(expected, of)))
}

pub(super) fn rows_of<'a>(contents: &'a Contents, of: &Collection) -> &'a Rows {
    static NONE: Rows = Rows::new();
    contents.get(of).unwrap_or(&NONE)
}

impl Site {
    /// The last state in which the site has served.
    pub(super) fn own(&self) -> &Contents {
        static NONE: Contents = Contents::new();
        self.history.values().next_back().map_or(&NONE, |(_, contents)| contents)
    }

    /// The rows of the newest points that were complete at a time.
    pub(super) fn points_as_of(&self, time_ms: u64) -> Contents {
        self.copies
            .iter()
            .filter_map(|(of, copy)| Some((of.clone(), Rows::clone(&copy.as_of(time_ms)?.1))))
            .collect()
    }

    /// The last time at which a collection had these rows.
    fn had_until_ms(&self, of: &Collection, rows: &Rows) -> Option<u64> {
        let mut until_ms = u64::MAX - ROUNDING_MS;
        for (since_ms, contents) in self.history.values().rev() {
            if rows_of(contents, of) == rows {
                return Some(until_ms + ROUNDING_MS);
            }
            until_ms = until_ms.min(*since_ms);
        }
        None
    }

    /// A server that is behind by any number of entries has to accept the present state.
    fn check_snapshot(&mut self, write: &Write<'_>) -> Checked {
        let (new, new_kv) = (MetaState::load(&write.kv)?, write.kv.scratch());
        for (applied, own, kv) in write.draws.pick(&self.snapshots).into_iter().chain(self.snapshots.last()) {
            let refused = |error| format!("a server at entry {applied} refuses a snapshot: {error}");
            let mut comparison = Comparison::new(own, &new, write.draws.u128()).map_err(refused)?;
            while comparison.step(kv, &new_kv).map_err(refused)? {}
        }
        self.snapshots.push((self.applied, new, new_kv));
        Ok(())
    }
}

impl Model {
    pub(super) fn observe(&mut self, write: &Write<'_>) -> Outcome {
        let (Ok(Some(applied)), false) = (inspect::applied(&write.kv), self.is_over) else { return Ok(()) };
        let (site, applied) = (&self.sites[write.site], applied.index);
        let (is_new, phase) = (
            applied > site.applied,
            sites::<wire::VaultRow>(&write.kv, 0).next().unwrap_or_default().phase(),
        );
        let has_changed = is_new && phase != site.phase
            || write.touches(&[
                t::OBJECTS,
                t::VERSIONS,
                t::BUCKETS,
                t::BUCKET_SETTINGS,
                t::TENANTS,
                t::ACCESS_KEYS,
                t::AUTHORS,
            ]);
        // Servers apply the log in different batches, so a late server may show a state that no other has had.
        if phase == SitePhase::Serving && has_changed && !site.history.contains_key(&applied) {
            let contents = contents::own(&write.kv);
            if is_new && site.phase == phase {
                if (site.applied + 1..=applied).all(|index| write.is_for_vault(index)) {
                    same_contents(&contents, site.own()).blame(HARMLESS)?;
                }
                self.check_numbers(write.site, &contents).blame(REVERSIBLE)?;
            }
            self.sites[write.site].history.insert(applied, (write.now_ms, contents));
        }
        if !is_new {
            return Ok(());
        }
        if write.touches(&[t::SITES, t::COPIES, t::POINTS]) {
            self.read_copies(write)?;
            self.check_status(write).blame(HONEST)?;
        }
        if write.touches(&[t::ARRIVALS]) {
            write.world.probe("a version was staged");
        }
        let site = &mut self.sites[write.site];
        (site.applied, site.phase) = (applied, phase);
        if write.draws.chance(SNAPSHOT_PPM) { site.check_snapshot(write).blame(LIVE) } else { Ok(()) }
    }

    fn check_numbers(&mut self, site: usize, contents: &Contents) -> Checked {
        let highest = self.highest_versions[1 - site];
        for (of, rows) in contents {
            let known = rows_of(self.sites[site].own(), of);
            for name in rows.keys().filter(|name| name.1 != 0 && !known.contains_key(name)) {
                if !self.versions.insert(name.clone()) {
                    continue;
                }
                ensure!(
                    name.1 > highest,
                    "{name:?} of {of} is new, but the other site has used the number {highest}"
                );
                self.highest_versions[site] = self.highest_versions[site].max(name.1);
            }
        }
        Ok(())
    }

    fn read_copies(&mut self, write: &Write<'_>) -> Outcome {
        let site = &mut self.sites[write.site];
        let alarms =
            sites::<wire::TenantCopy>(&write.kv, 2).filter(|it| it.mass_change_ms + it.conflict_ms > 0);
        let had_alarms = std::mem::replace(&mut site.alarms, alarms.map(|it| it.tenant).collect());
        let held = &had_alarms & &site.alarms;
        site.heads = sites(&write.kv, 3).collect();
        let mut copies = std::mem::take(&mut site.copies);
        for of in site
            .heads
            .iter()
            .map(wire::CopyHead::collection)
            .filter(|of| !of.is_audit() && of.bucket != MISBEHAVING_BUCKET)
        {
            copies.entry(of.clone()).or_default();
        }
        for (of, before) in copies.iter_mut().filter(|_| write.touches(&[t::COPIES, t::POINTS])) {
            let after = before.read_again(&write.kv, of);
            self.check_kept(write, of, [before, &after], held.contains(&of.tenant)).blame(IMMUTABLE)?;
            for (number, (point, rows)) in &after.points {
                if !point.is_unproven
                    && before.points.get(number).is_none_or(|old| old.0.completed_ms != point.completed_ms)
                {
                    self.check_new(write, of, rows)?;
                }
            }
            *before = after;
        }
        self.sites[write.site].copies = copies;
        Ok(())
    }

    fn check_new(&self, write: &Write<'_>, of: &Collection, rows: &Rows) -> Outcome {
        let (site, source) = (&self.sites[write.site], &self.sites[1 - write.site]);
        if site.phase != SitePhase::Following {
            return same_entries(&format!("the conversion of {of}"), rows, rows_of(site.own(), of))
                .blame(REVERSIBLE);
        }
        match source.had_until_ms(of, rows) {
            Some(_) => write.world.probe("a recovery point was exact"),
            None if self.has_lies => write.world.probe("a forged point was completed"),
            None => same_entries(
                &format!("{of} never had the rows of its new point"),
                rows,
                rows_of(source.own(), of),
            )
            .blame(EXACT)?,
        }
        Ok(())
    }

    fn check_kept(
        &self,
        write: &Write<'_>,
        of: &Collection,
        [before, after]: [&Copied; 2],
        has_alarm: bool,
    ) -> Checked {
        for (number, (point, rows)) in &before.points {
            match after.points.get(number).filter(|found| found.0.completed_ms == point.completed_ms) {
                Some(_) if before.stored == after.stored => {}
                Some((_, found)) => same_entries(&format!("point {number} of {of}"), found, rows)?,
                None => {
                    let next = before
                        .points
                        .get(&(number + 1))
                        .map(|next| &next.0)
                        .or(rows.is_empty().then_some(point));
                    let is_over = next.is_some_and(|next| next.completed_ms + self.keep_ms <= write.now_ms);
                    ensure!(is_over && !has_alarm, "point {number} of {of} has expired early");
                    write.world.probe("a recovery point expired");
                }
            }
        }
        for (key, value) in
            before.stored.iter().filter(|old| after.stored.binary_search_by_key(&&old.0, |it| &it.0).is_err())
        {
            let row = wire::ObjectRow::decode(value.clone())?;
            let was_complete = before.points.range(row.stay.unwrap_or_default().arrived..).next().is_some();
            let retention = row
                .lock()
                .retention
                .filter(|it| it.mode() == wire::LockMode::Compliance && it.until_ms > write.now_ms);
            ensure!(
                !was_complete || retention.is_none(),
                "the copy {key:?} is destroyed despite {retention:?}"
            );
        }
        Ok(())
    }

    /// The vault has a point with all changes before the time that a status names, at either site.
    fn check_status(&self, write: &Write<'_>) -> Checked {
        let status = MetaState::load(&write.kv)?.sites_status().filter(|_| !self.has_lies);
        for copy in status.unwrap_or_default().copies {
            let vault = if copy.vault.is_empty() { write.site } else { 1 - write.site };
            for named in copy.points.iter().filter(|it| {
                it.point_ms != 0
                    && it.bucket != MISBEHAVING_BUCKET
                    && self.sites[vault].phase == SitePhase::Following
            }) {
                let of = Collection::new(&named.tenant, &named.bucket);
                let points =
                    self.sites[vault].copies.get(&of).into_iter().flat_map(|it| it.points.values().rev());
                let mut ends = points.filter_map(|(_, rows)| self.sites[1 - vault].had_until_ms(&of, rows));
                let newest = ends.next();
                ensure!(
                    newest.into_iter().chain(ends).any(|until_ms| named.point_ms <= until_ms),
                    "the status names {named:?}, but the vault's rows held until {newest:?}"
                );
            }
        }
        Ok(())
    }
}
