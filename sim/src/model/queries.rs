//! The answers to queries, and the work that the leader finds, have to agree with the state of the model.

use std::collections::BTreeSet;
use std::ops::Range;

use env::{KeyRange, KvRead, Order};
use meta::state::db::tables as t;
use meta::state::features::undelete::find_deleted;
use meta::state::features::{get, list, open_put};
use meta::state::guards::purge::{NextPurge, plan_purge};
use meta::state::tenants::{self, access_keys};
use meta::state::versions::uploads;
use proto::Timestamp;
use proto::prost::Message;
use proto::wire::{self, BucketRow, Quantity};

use super::state::Version;
use super::{Checked, DAY_MS, Draw, Replica, Target, made_ms, same};
use crate::world::oracle;

impl Replica {
    /// Asks some random queries.
    pub(crate) fn check_queries(&self, draw: &Draw<'_>) -> Checked {
        let (Self { machine, rows, state, .. }, target) = (self, draw.target());
        if let Some(row) = state.bucket(&target.tenant, &target.bucket) {
            self.check_reads(row, &target)
                .and_then(|()| self.check_usage(row, &target, draw.size(&target).max(1)))
                .and_then(|()| {
                    self.check_undelete(row, &target, if draw.chance(30) { 0 } else { draw.past_ms() })
                })
                .map_err(|error| format!("{error}; for {target:?} after entry {}", self.index))?;
        }
        self.check_traces(draw, &target)
            .map_err(|error| format!("{error}; for {target:?} after entry {}", self.index))?;
        let id = draw.key_id();
        let served =
            access_keys::get(machine, &message!(GetAccessKey { id })).ok().and_then(|reply| reply.key);
        let rights = |key: &wire::AccessKey| (key.tenant.clone(), key.grants.clone(), key.expires_ms);
        same(
            "the key for gateways",
            served.as_ref().map(rights),
            state.keys.get(id).filter(|key| key.suspended_ms == 0).map(rights),
        )?;
        if let Ok(listed) = access_keys::list(machine, &message!(ListAccessKeys { tenant: &target.tenant })) {
            same(
                "listed keys",
                listed.keys.len(),
                state.keys.values().filter(|key| key.tenant == target.tenant).count(),
            )?;
        }
        same("waiting requests", Vec::from_iter(machine.waiting_changes()), state.waiting().collect())?;
        same(
            "capability tokens",
            machine.grant_rules().is_some_and(|it| it.is_required),
            state.safeguards().needs_grants,
        )?;
        let until_ms = draw.past_ms();
        if let Ok(plan) = plan_purge(machine, rows, &message!(PlanPurge { tenant: &target.tenant, until_ms }))
        {
            let due = state
                .deleted
                .iter()
                .filter(|(path, it)| path.0 == target.tenant && it.deleted_ms <= until_ms);
            same(
                "the plan of a purge",
                plan.buckets.values().map(|it| it.versions).sum(),
                due.count() as u64,
            )?;
        }
        let is_due = state
            .deleted
            .iter()
            .any(|(path, it)| state.purge_ms(&path.0, it.deleted_ms) <= state.retention_ms());
        ensure!(
            !is_due || machine.next_purge(rows, Timestamp::ZERO)? == NextPurge::Due,
            "the leader does not purge"
        );
        let has_old = state.uploads.keys().any(|id| made_ms(id) + 7 * DAY_MS < state.now_ms);
        ensure!(
            !has_old || machine.has_expired_uploads(Timestamp::ZERO),
            "the leader does not abort old uploads"
        );
        Ok(())
    }

    /// The ids of versions and uploads may be those of other keys and tenants.
    fn check_reads(&self, row: &BucketRow, target: &Target) -> Checked {
        let (Self { machine, rows, state, .. }, Target { tenant, bucket, key, version, upload, .. }) =
            (self, target);
        let get = message!(GetObject { tenant, bucket, key: key.clone(), version: *version });
        let found = get::get_object(machine, rows, &get).ok().and_then(|reply| reply.object);
        let found = found.map(|it| (it.version, Version::new(it.size, &it.content_type, &it.s3)));
        let expected =
            state.find(row.id, key, *version).filter(|(_, it)| !it.is_marker && it.tenant_key.is_none());
        same("a get", found, expected.map(|(name, it)| (name.2, Version { lock: it.lock, ..it.content() })))?;
        let listed = list::list_versions(machine, rows, &message!(ListVersions { tenant, bucket }))?.versions;
        let listed = BTreeSet::from_iter(listed.iter().map(|it| (&it.key, it.version)));
        same(
            "listed versions",
            listed,
            state.versions_in(row.id).map(|(name, _)| (&name.1, name.2)).collect(),
        )?;
        let listed = uploads::list_uploads(machine, rows, &message!(ListUploads { tenant, bucket }))?.uploads;
        let listed = BTreeSet::from_iter(listed.iter().map(|it| &it.id));
        let shown = state.open_uploads(row.id).filter(|(_, upload)| !upload.is_hidden);
        same("listed uploads", listed, shown.map(|(id, _)| id).collect())?;
        let list = message!(ListParts { tenant, bucket, key: key.clone(), upload: upload.clone() });
        let open = state.upload(row.id, key, upload).filter(|it| it.completed_ms.is_none());
        let parts = uploads::list_parts(machine, rows, &list).ok().map(|reply| reply.parts.len());
        same("listed parts", parts, open.map(|_| state.parts_of(upload).count()))
    }

    /// A put that would exceed a quota is refused before its bytes are sent.
    fn check_usage(&self, row: &BucketRow, target: &Target, size: u64) -> Checked {
        let (Self { machine, rows, state, .. }, Target { tenant, bucket, key, .. }) = (self, target);
        let open = message!(OpenPut { tenant, bucket, key: key.clone(), bytes_hint: size });
        let is_refused = machine.is_limited(&open) && open_put::check_open(machine, rows, &open).is_err();
        same(
            "a put is refused early",
            is_refused,
            state.exceeds_quota(row, Quantity::version(size), state.freed_by_put(row, key)),
        )?;
        let it = tenants::list::list_buckets(machine, rows, &message!(ListBuckets { tenant, bucket }))?
            .buckets
            .pop()
            .unwrap_or_default();
        let usage = Quantity {
            versions: it.objects + it.older_versions,
            bytes: it.bytes + it.older_bytes + it.upload_bytes,
        };
        same("usage and quota", (usage, it.quota), (state.usage(|other| other.id == row.id), row.quota))
    }

    /// An undelete finds the object that a key had at a time, or without a time the last object of a deleted key.
    fn check_undelete(&self, row: &BucketRow, target: &Target, as_of_ms: u64) -> Checked {
        let (Self { machine, rows, state, .. }, Target { tenant, bucket, key, .. }) = (self, target);
        let find = message!(FindDeleted { tenant, bucket, prefix: key.clone(), is_key: true, as_of_ms });
        let found = find_deleted(machine, rows, &find);
        let is_deleting =
            state.buckets.keys().any(|id| *id != row.id && state.names(*id) == state.names(row.id));
        same("an undelete waits for the deletion of the bucket", found.is_err(), is_deleting)?;
        let Ok(found) = found else { return Ok(()) };
        let deleted =
            state.deleted.iter().filter(|(path, _)| (&path.0, &path.1, &path.2) == (tenant, bucket, key));
        let all = deleted
            .map(|(path, it)| (path.3, it))
            .chain(state.versions_of(row.id, key).map(|(name, it)| (name.2, it)))
            .collect::<Vec<_>>();
        let current = state.find(row.id, key, 0);
        // A date in the future stands for the time to which the clocks have returned.
        let is_earlier = |dated_ms: u64| {
            let returned = state.protection.returned.as_ref().filter(|_| dated_ms > state.now_ms);
            returned.map_or(dated_ms, |returned| returned.time_ms) <= as_of_ms
        };
        let mut away = BTreeSet::new();
        for (number, _) in all.iter().copied() {
            let absences = self.absences(target, number)?;
            if !absences.is_empty() && state.protection.returned.is_some() {
                return Ok(());
            }
            away.extend(absences.iter().any(|times| times.contains(&as_of_ms)).then_some(number));
        }
        let existed = |number: &u64, it: &Version| match as_of_ms {
            0 => !it.is_marker && current.is_none(),
            _ => {
                is_earlier(it.modified_ms)
                    && (it.deleted_ms == 0 || !is_earlier(it.deleted_ms))
                    && !away.contains(number)
            }
        };
        let wanted = all
            .into_iter()
            .filter(|(number, it)| existed(number, it))
            .max_by_key(|(number, _)| *number)
            .filter(|(_, it)| !it.is_marker);
        if found.versions.is_empty()
            && wanted.map(|(_, it)| it.content()) == current.map(|(_, it)| it.content())
        {
            return Ok(());
        }
        same(
            "versions to undelete",
            Vec::from_iter(found.versions.iter().map(|it| it.version)),
            wanted.iter().map(|it| it.0).collect(),
        )
    }

    /// The times during which a version was not in its bucket: until a restore brought it back, or since the bucket's deletion.
    fn absences(&self, Target { tenant, bucket, key, .. }: &Target, number: u64) -> Checked<Vec<Range<u64>>> {
        let deleted = self.rows.get(t::DELETED, &t::deleted_key(tenant, bucket, key, number))?;
        let mut absences = Vec::new();
        absences.push(wire::ObjectRow::decode(deleted.unwrap_or_default())?.left_ms..u64::MAX);
        let subject = t::version_history(tenant, bucket, key, number);
        for (place, value) in
            self.rows.scan(t::HISTORY, &KeyRange::prefix(&subject), Order::Ascending, usize::MAX)?
        {
            let back_ms = u64::from_be_bytes(place[subject.len()..][..8].try_into()?);
            absences.push(wire::HistoryRow::decode(value)?.deleted_ms..back_ms);
        }
        absences.retain(|times| times.start != 0);
        Ok(absences)
    }

    /// The commands of the leader's search, which has to find every version that has expired.
    pub(crate) fn search_expired(&self) -> Checked<Vec<wire::Expire>> {
        let found = oracle::expired(&self.rows, self.machine.retention_time())?;
        for (name, version) in &self.state.versions {
            let mut named = found.iter().filter(|it| it.bucket == name.0).flat_map(|it| &it.versions);
            let is_due = self.state.expiry_ms(name, version) <= self.state.retention_ms();
            ensure!(
                !is_due || named.any(|it| it.version == name.2),
                "the leader does not find the expired {name:?}"
            );
        }
        Ok(found)
    }
}
