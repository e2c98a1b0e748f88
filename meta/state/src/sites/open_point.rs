//! Rows enter and leave the open point of a collection. Each row comes from a source that may be hostile.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::KvRead;
use proto::limits::{BUCKET_TAGS_MAX, COPY_ROWS_MAX, DAY_MS, VERSIONS_PER_MS_MAX};
use proto::prost::Message;
use proto::text::quoted;
use proto::wire::{self, Collection, CopyHead, CopyRow, LockMode, ObjectRow, Stay};
use proto::{BucketId, Level, ObjectKey};
use wire::outcome::Outcome;

use super::arrivals::{Content, check_batch, check_version};
use super::keys::{self, Queue};
use super::rows::{from_copy, has_same_content, is_open, latest_row, name_of, to_copy};
use crate::db::error::{Result, invalid};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::sites::SiteLayer;
use crate::sites::tenant_keys::{has_valid_keys, tells_of_removal};
use crate::tenants::{access_keys, changed_rate_limit, public, rules};
use crate::versions::contents::share;

/// The name and the description of a real author are shorter.
const AUTHOR_BYTES_MAX: usize = 2 << 10;

/// A checked change of one row. A version without `content` keeps the bytes of the old row.
struct Replacement {
    key: Bytes,
    /// If a version returns, this row has left the open point already.
    old: Option<ObjectRow>,
    new: Option<ObjectRow>,
    content: Option<Content>,
}

/// The end of a version's retention in COMPLIANCE mode; 0 if it has none.
pub(super) fn compliance_ms(row: &ObjectRow) -> u64 {
    row.lock().retention.filter(|it| it.mode() == LockMode::Compliance).map_or(0, |it| it.until_ms)
}

fn lacks_bytes(old: Option<&ObjectRow>, new: &ObjectRow) -> bool {
    new.version != 0 && old.is_none_or(|old| old.is_missing || !has_same_content(old, new))
}

impl SiteLayer {
    pub(crate) fn copy_rows(&mut self, tx: &mut Tx<'_>, copy: wire::CopyRows) -> Result<Outcome> {
        let mut head = self.head(&copy.collection)?.clone();
        let of = head.collection().clone();
        if copy.removals.len() > copy.removed.len() {
            return Err(invalid("the command has more authors of removals than removals"));
        }
        let removals = copy.removals.clone();
        let (changes, cost) = self.check_changes(tx, &of, copy)?;
        let mut highest = self.vault().highest_version;
        for Replacement { key, mut old, mut new, content } in changes {
            match (&mut old, &mut new, content) {
                (_, Some(new), Some(content)) => self.attach(tx, BucketId(0), &key, new, content)?,
                (Some(old), Some(new), None) if new.version != 0 && !new.is_missing => share(tx, old, new)?,
                _ => {}
            }
            if let Some(new) = new.as_ref().filter(|_| self.has_vault_guards()) {
                self.watch_arrival(tx, &head, &key, old.as_ref(), new)?;
            }
            if let Some(mut old) = old {
                self.watch_departure(tx, &of, &key, &old, new.as_ref());
                if new.is_none() && self.records_decisions() {
                    note_removal(tx, &key, &mut old, &removals);
                }
                if is_open(&old) {
                    self.leave(tx, &mut head, &key, old)?;
                } else {
                    // The row may share its extents now.
                    tx.put(t::COPIES, keys::copy(&of, &name_of(&key, &old)), &old);
                }
            }
            if let Some(new) = new {
                highest = highest.max(new.version);
                enter(tx, &mut head, &key, self.honoured_lock_ms(&new), new);
            }
        }
        self.change_vault(tx, |vault| vault.highest_version = highest);
        self.spend_on_rows(tx, &of, cost);
        self.put_head(tx, head);
        Ok(Outcome::Done(true))
    }

    /// The changes that have an effect, and their cost. Records of the audit log are only added.
    fn check_changes(
        &self,
        tx: &Tx<'_>,
        of: &Collection,
        copy: wire::CopyRows,
    ) -> Result<(Vec<Replacement>, wire::Quantity)> {
        let profile = self.profile_for_writing(&of.tenant, &of.bucket, true)?;
        let names =
            copy.added.iter().flat_map(|it| &it.row).map(CopyRow::name).chain(copy.removed.iter().cloned());
        let names: BTreeSet<_> =
            names.map(|name| (name.key, name.version)).filter(|(key, _)| !key.contains(&0)).collect();
        check_batch(&copy.added, copy.added.len() + copy.removed.len(), names.len())?;
        let (mut changes, mut cost) = (Vec::new(), wire::Quantity::default());
        for name in copy.removed.into_iter().filter(|_| !of.is_audit()) {
            changes.push(Replacement {
                old: latest_row(&tx.view(), of, &name)?.filter(is_open),
                key: name.key,
                new: None,
                content: None,
            });
        }
        for mut arrival in copy.added {
            let given = arrival.row.take().unwrap_or_default();
            self.check_row(of, &given)?;
            let name = given.name();
            let mut new = from_copy(&given);
            let old = latest_row(&tx.view(), of, &name)?;
            // A puller cannot take away bytes that the vault has.
            new.is_missing &= lacks_bytes(old.as_ref(), &new);
            let open = old.as_ref().filter(|old| is_open(old));
            if open.is_some_and(|open| of.is_audit() || from_copy(&to_copy(&name.key, open)) == new) {
                continue;
            }
            let lacks_bytes = !new.is_missing && lacks_bytes(old.as_ref(), &new);
            let bytes = if lacks_bytes && arrival.staged.is_empty() { new.size } else { 0 };
            cost.add(wire::Quantity::version(bytes.saturating_add(given.encoded_len() as u64)));
            let content =
                lacks_bytes.then(|| self.check_arrival(tx, of, arrival, &new, profile)).transpose()?;
            changes.push(Replacement { key: name.key, old, new: Some(new), content });
        }
        if cost.versions > 0 && !self.has_allowance(of) {
            self.check_budget(&of.tenant)?;
        }
        Ok((changes, cost))
    }

    fn check_row(&self, of: &Collection, row: &CopyRow) -> Result<()> {
        if row.is_record() || !of.is_bucket() {
            return check_record(of, row, self.level());
        }
        self.check_numbered_version(row)
    }

    /// Checks a version that keeps its number.
    pub(super) fn check_numbered_version(&self, row: &CopyRow) -> Result<()> {
        let wire::Object { key, version, .. } = row.object();
        if *version > self.totals.cluster_time_ms.saturating_add(DAY_MS).saturating_mul(VERSIONS_PER_MS_MAX) {
            return Err(invalid(format!(
                "the number of version {version} of {} belongs to a time more than a day ahead: check the clocks of both sites",
                quoted(key)
            )));
        }
        check_version(row)
    }

    /// A source cannot occupy the vault for longer than the vault's longest retention.
    fn honoured_lock_ms(&self, row: &ObjectRow) -> u64 {
        compliance_ms(row)
            .min(self.totals.cluster_time_ms.saturating_add(self.safeguards().longest_retention_ms))
    }

    /// Takes a row out of the open point. The complete points keep it.
    pub(super) fn leave(
        &mut self,
        tx: &mut Tx<'_>,
        head: &mut CopyHead,
        key: &Bytes,
        mut row: ObjectRow,
    ) -> Result<()> {
        head.open.get_or_insert_default().remove(&to_copy(key, &row));
        head.missing = head.missing.saturating_sub(row.is_missing.into());
        let (of, name, open) = (head.collection(), name_of(key, &row), head.open_point());
        if name.point == open {
            tx.delete(t::COPIES, keys::copy(of, &name));
            return self.discard(tx, &row).map(drop);
        }
        let stay = row.stay.unwrap_or_default();
        let locked_until_ms = stay.locked_until_ms.max(self.honoured_lock_ms(&row));
        row.stay = Some(Stay { left: open, locked_until_ms, ..stay });
        tx.put(t::COPIES, keys::copy(of, &name), &row);
        tx.put_bytes(t::DEPARTURES, keys::departure(of, Queue::Point, open, &name), Bytes::new());
        Ok(())
    }
}

/// Keeps the author of a removal, so that a recovery can leave it out.
fn note_removal(tx: &Tx<'_>, key: &Bytes, row: &mut ObjectRow, removals: &[wire::Removal]) {
    let is_of_row = |name: &wire::RowName| name.key == *key && name.version == row.version;
    let known = removals.iter().find(|removal| removal.name.as_ref().is_some_and(is_of_row));
    let stay = row.stay.get_or_insert_default();
    stay.left_by = known.map_or(0, |removal| removal.author);
    stay.left_ms = known.map_or(tx.now.as_millis(), |removal| removal.time_ms);
}

/// Adds a row with its bytes to the open point, which has no row of this name.
pub(super) fn enter(tx: &mut Tx<'_>, head: &mut CopyHead, key: &Bytes, locked_until_ms: u64, row: ObjectRow) {
    head.open.get_or_insert_default().insert(&to_copy(key, &row));
    head.missing += u64::from(row.is_missing);
    let stay = Some(Stay { arrived: head.open_point(), locked_until_ms, ..Default::default() });
    let row = ObjectRow { stay, replaced_ms: 0, ..row };
    tx.put(t::COPIES, keys::copy(head.collection(), &name_of(key, &row)), &row);
}

/// Checks a record as the command that sets it would, so that a take-over can rely on it.
pub(super) fn check_record(of: &Collection, row: &CopyRow, level: Level) -> Result<()> {
    let key = &row.object().key;
    let (has_guards, has_authors) = (level >= Level::VAULT_GUARDS, level >= Level::AUTHORS);
    if of.is_audit() {
        ObjectKey::parse(key.clone())?;
        parse::<wire::AuditRecord>(row, |_| true)?;
    } else if of.is_bucket() {
        let is_known = |it: &wire::BucketRecord| {
            let policy = it.settings.as_ref().and_then(|settings| settings.policy.as_ref());
            let knows_policy = policy.is_none_or(|policy| policy.level() <= level);
            knows_policy && (has_guards || !tells_of_publishing(it)) && (has_authors || !tells_of_authors(it))
        };
        let settings = parse(row, |it| key.is_empty() && is_known(it))?.settings.unwrap_or_default();
        public::check(&settings)?;
        rules::check_tags(&settings.tags, BUCKET_TAGS_MAX)?;
        crate::tenants::rules::check_expiry_rules(&settings.expiry)?;
    } else if key.is_empty() {
        let limit = parse::<wire::TenantRecord>(row, |it| {
            let is_known =
                (has_guards || !tells_of_removal(it)) && (has_authors || it.advised_undo.is_none());
            has_valid_keys(&of.tenant, it) && is_known
        })?
        .rate_limit;
        changed_rate_limit(Default::default(), limit.unwrap_or_default())?;
    } else if wire::Author::has_record_key(key) {
        parse(row, |it: &wire::Author| {
            has_authors && it.record_key() == *key && it.encoded_len() <= AUTHOR_BYTES_MAX
        })?;
    } else {
        access_keys::check(&parse(row, |it: &wire::AccessKey| {
            let is_known = has_guards || it.level_of_rights() < Level::SELF_SERVICE;
            it.id == *key && it.tenant == of.tenant && it.losses.is_empty() && is_known
        })?)?;
    }
    Ok(())
}

/// Whether the record has a field of level 4.
fn tells_of_publishing(record: &wire::BucketRecord) -> bool {
    let has_newer =
        |it: &wire::BucketSettings| it.policy.is_some() || it.website.is_some() || !it.echoes.is_empty();
    record.allows_public || record.has_short_name || record.settings.iter().any(has_newer)
}

/// Whether the record has a field of level 5.
fn tells_of_authors(record: &wire::BucketRecord) -> bool {
    record.routine.is_some() || record.settings.iter().any(|settings| !settings.expiry_origins.is_empty())
}

fn parse<M: Message + Default>(row: &CopyRow, fits: impl Fn(&M) -> bool) -> Result<M> {
    let key = &row.object().key;
    let record = M::decode(row.record.clone())
        .ok()
        .filter(|it| fits(it) && CopyRow::of_record(key.clone(), it) == *row);
    record.ok_or_else(|| {
        invalid(format!("the source has sent an invalid record under the key {}", quoted(key)))
    })
}

/// For each row, whether its bytes have to be copied.
///
/// # Errors
///
/// `QuotaExceeded` when a budget is used up; `InvalidRequest`, `NoSuchBucket`; those of the store.
pub fn find_missing(
    state: &SiteLayer,
    kv: &dyn KvRead,
    find: &wire::FindMissing,
) -> Result<wire::FindMissingReply> {
    let of = state.head(&find.collection)?.collection();
    if find.rows.len() > COPY_ROWS_MAX {
        return Err(invalid(format!("at most {COPY_ROWS_MAX} rows are looked up at once")));
    }
    let mut reply = wire::FindMissingReply::default();
    for row in &find.rows {
        state.check_row(of, row)?;
        reply.lacks_bytes.push(lacks_bytes(latest_row(kv, of, &row.name())?.as_ref(), &from_copy(row)));
    }
    if reply.lacks_bytes.contains(&true) {
        state.check_budget(&of.tenant)?;
    }
    Ok(reply)
}
