//! The cluster's account of who has changed each version has to agree with the [`Journal`](super::journal::Journal).

use std::collections::BTreeMap;

use bytes::Bytes;
use meta::state::features::trace::trace_versions;
use proto::wire::{self, TracedVersion, VersionAct, VersionChange};

use super::journal::Change;
use super::restore::purged_ms;
use super::state::Version;
use super::{Checked, Draw, Replica, Target, same, same_entries};

/// The versions of a bucket, by key and number.
type Traces = BTreeMap<(Bytes, u64), TracedVersion>;

impl Replica {
    /// Asks for the history of a bucket or a file, and for the changes of one author since a time.
    pub(super) fn check_traces(
        &self,
        draw: &Draw<'_>,
        Target { tenant, bucket, key, .. }: &Target,
    ) -> Checked {
        let state = &self.state;
        if state.level < 5 || !state.tenants.contains_key(tenant) {
            return Ok(());
        }
        let prefix = if draw.chance(50) { key.clone() } else { Bytes::new() };
        let whole = message!(TraceVersions { tenant, bucket, is_key: !prefix.is_empty(), prefix });
        let mut traces = self.trace(whole.clone())?;

        let id = state.bucket(tenant, bucket).map_or(0, |row| row.id);
        let present = state.versions_in(id).map(|(name, it)| ((name.1.clone(), name.2), it));
        let deleted = state.deleted.iter().filter(|(path, _)| (&path.0, &path.1) == (tenant, bucket));
        let mut versions =
            BTreeMap::from_iter(present.chain(deleted.map(|(path, it)| ((path.2.clone(), path.3), it))));
        versions.retain(|name, _| whole.prefix.is_empty() || name.0 == key);
        same("traced versions", Vec::from_iter(traces.keys()), versions.keys().collect())?;
        for (name, version) in versions {
            self.check_changes(tenant, &traces[&name], version)
                .map_err(|error| format!("{name:?}: {error}"))?;
        }

        let authors = Vec::from_iter(draw.any(state.authors_of(tenant)).map(wire::Actor::author_id));
        let since_ms = draw.past_ms();
        let is_meant =
            |it: &VersionChange| it.time_ms > since_ms && authors.iter().all(|author| *author == it.author);
        if traces.values().any(|traced| traced.has_more) || state.protection.returned.is_some() {
            return Ok(());
        }
        traces.values_mut().for_each(|traced| traced.changes.retain(is_meant));
        traces.retain(|_, traced| !traced.changes.is_empty());
        same_entries(
            "changes of one author",
            &self.trace(wire::TraceVersions { authors, since_ms, ..whole })?,
            &traces,
        )
    }

    /// Reads all pages. Each has the names of its authors.
    fn trace(&self, mut request: wire::TraceVersions) -> Checked<Traces> {
        let mut traces = Traces::new();
        loop {
            let page = trace_versions(&self.machine, &self.rows, &request)?;
            for traced in page.versions {
                for change in
                    traced.changes.iter().filter(|it| it.author != 0 && it.time_ms > self.journal.since_ms)
                {
                    let has_name = page.authors.iter().any(|author| author.id() == change.author);
                    ensure!(
                        has_name || self.state.protection.returned.is_some(),
                        "the author of {change:?} has no name"
                    );
                }
                traces.insert((traced.key.clone(), traced.version), traced);
            }
            request.after = page.next;
            if request.after.is_none() {
                return Ok(traces);
            }
        }
    }

    fn check_changes(&self, tenant: &str, traced: &TracedVersion, version: &Version) -> Checked {
        let summary = |change: &VersionChange| (change.act(), change.author);
        same(
            "the first change",
            traced.changes.last().map(summary),
            Some((VersionAct::Added, version.author)),
        )?;
        same("it is deleted", traced.is_deleted, version.deleted_ms != 0)?;
        if traced.is_deleted {
            let removal = (VersionAct::Removed, version.deleted_by);
            same("the last change", traced.changes.first().map(summary), Some(removal))?;
        }
        let since_ms = self.journal.since_ms.max(purged_ms(&self.machine, tenant));
        // One step of a restore may bring the version `null` back and replace it with its copy. The journal does not see that.
        let may_be_unseen =
            !version.is_named && traced.changes.iter().any(|it| it.act() == VersionAct::Returned);
        if traced.has_more || may_be_unseen || !self.journal.is_complete_after(&self.state, since_ms) {
            return Ok(());
        }
        let mut expected = Vec::new();
        let entries =
            self.journal.entries.iter().filter(|it| it.tenant == tenant && it.bucket == traced.bucket);
        for entry in entries.filter(|entry| entry.time_ms > since_ms) {
            let acts = acts_of(&entry.change, &traced.key, traced.version);
            expected.extend(acts.into_iter().map(|act| (entry.time_ms, act, entry.author)));
        }
        let is_later = |it: &&VersionChange| {
            it.time_ms > since_ms && ![VersionAct::Added, VersionAct::Removed].contains(&it.act())
        };
        let mut found = Vec::from_iter(
            traced.changes.iter().filter(is_later).map(|it| (it.time_ms, it.act(), it.author)),
        );
        found.sort_unstable();
        expected.sort_unstable();
        same("the later changes", found, expected)
    }
}

/// The acts of a change on a version that existed before it.
fn acts_of(change: &Change, key: &Bytes, number: u64) -> Vec<VersionAct> {
    match change {
        Change::Properties(other, changed, change) if (other, *changed) == (key, number) => {
            let [old, new] = &**change;
            let acts = [
                (VersionAct::Tags, old.tags != new.tags),
                (VersionAct::Lock, old.lock != new.lock),
                (VersionAct::Acl, old.is_public != new.is_public),
            ];
            acts.into_iter().filter_map(|(act, applies)| applies.then_some(act)).collect()
        }
        Change::Returned(other, returned) if (other, *returned) == (key, number) => {
            vec![VersionAct::Returned]
        }
        _ => Vec::new(),
    }
}
