//! Knows each honest change, and judges a recovery that has ended with 0.

use std::collections::BTreeMap;

use client::Cluster;
use proto::wire::{Collection, CopyRow};
use simhost::SimEnv;

use crate::model::{Checked, ensure};
use crate::run::attack::clients::bytes_of;

/// One acknowledged change of a key.
#[derive(Clone, Debug)]
pub(super) struct Change {
    /// The number of the new version or delete marker; 0 for a deletion without a marker.
    pub(super) version: u64,
    /// The content type of a put, from which its bytes follow. Empty for a deletion.
    pub(super) label: String,
    pub(super) is_large: bool,
    /// The changes of all keys are numbered in their order.
    number: usize,
    /// The metadata was lost while no backup and no vault had the change.
    is_lost: bool,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    changes: BTreeMap<(Collection, String), Vec<Change>>,
    count: usize,
    /// The numbers of changes that the vault and the backup have.
    pulled: usize,
    backed_up: usize,
    /// The shards of some lost puts are gone, or may be an intruder's.
    pub(super) may_lack_puts: bool,
}

impl Oracle {
    pub(super) fn note(&mut self, of: &Collection, key: &str, version: u64, label: String, is_large: bool) {
        let change = Change { version, label, is_large, number: self.count, is_lost: false };
        self.changes.entry((of.clone(), key.to_owned())).or_default().push(change);
        self.count += 1;
    }

    pub(super) fn note_pull(&mut self) {
        self.pulled = self.count;
    }

    pub(super) fn note_backup(&mut self) {
        self.backed_up = self.count;
    }

    pub(super) fn lose_metadata(&mut self) {
        self.lose_from(self.pulled.max(self.backed_up));
    }

    pub(super) fn lose_site(&mut self) {
        self.may_lack_puts = true;
        self.lose_from(self.pulled);
    }

    fn lose_from(&mut self, number: usize) {
        self.changes.values_mut().flatten().for_each(|change| change.is_lost |= change.number >= number);
    }

    /// Compares a bucket with the honest changes, and reads each version. Returns the number of versions.
    pub(super) async fn check(
        &self,
        site: &Cluster<SimEnv>,
        of: &Collection,
        is_versioned: bool,
    ) -> Checked<usize> {
        let mut found = BTreeMap::<String, Vec<CopyRow>>::new();
        let mut rows = vault::Rows::new(site, of, 0, None);
        while let Some(row) = rows.next().await? {
            if !row.is_record() {
                found.entry(String::from_utf8_lossy(&row.object().key).into_owned()).or_default().push(row);
            }
        }
        let known = self.changes.keys().filter(|(bucket, _)| bucket == of).map(|(_, key)| key.clone());
        for key in known {
            found.entry(key).or_default();
        }

        let mut count = 0;
        for (key, rows) in &found {
            let changes = self.changes.get(&(of.clone(), key.clone())).map_or(&[][..], Vec::as_slice);
            self.compare(changes, rows, is_versioned).map_err(|error| {
                let has = Vec::from_iter(
                    rows.iter()
                        .map(|row| (row.object().version, &row.object().content_type, row.object().size)),
                );
                format!("{of}/{key}: {error}; it has {has:?}, after {changes:?}")
            })?;
            for row in rows.iter().filter(|row| !row.object().is_marker) {
                read(site, of, row, changes).await.map_err(|error| format!("{of}/{key}: {error}"))?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// `rows` has the newest version first.
    fn compare(&self, changes: &[Change], rows: &[CopyRow], is_versioned: bool) -> Checked {
        let last_kept = changes.iter().rposition(|change| !change.is_lost);
        let after_kept = &changes[last_kept.map_or(0, |index| index + 1)..];
        let is_salvaged = |row: &CopyRow| row.object().user_metadata.contains_key(backup::salvage::MARK);
        let is_put =
            |change: &Change, row: &CopyRow| change.is_large && row.object().size == size_of_put(change);

        // A version has its own id, unless only the disks had it.
        for row in rows {
            let is_known = changes.iter().any(|change| change.version == row.object().version);
            let lost = if is_versioned { changes } else { after_kept };
            let is_lost_put =
                is_salvaged(row) && lost.iter().any(|change| change.is_lost && is_put(change, row));
            ensure!(
                is_known || is_lost_put,
                "version {} is no honest one, or was replaced",
                row.object().version
            );
        }
        let is_covered = rows.first().is_some_and(is_salvaged);
        if is_versioned {
            for change in changes.iter().filter(|change| !change.is_lost) {
                ensure!(
                    rows.iter().any(|row| row.object().version == change.version),
                    "version {} is missing",
                    change.version
                );
            }
            let top_is_late =
                rows.first().is_some_and(|top| after_kept.iter().any(|change| is_put(change, top)));
            ensure!(!is_covered || top_is_late, "an older put is current");
        } else if !is_covered {
            let wanted = last_kept.map_or(0, |index| changes[index].version);
            ensure!(
                rows.first().map_or(0, |row| row.object().version) == wanted,
                "its object is not version {wanted}"
            );
        }
        if let Some(last) = after_kept.last().filter(|last| last.is_large && !self.may_lack_puts) {
            ensure!(
                rows.first().is_some_and(|top| is_put(last, top)),
                "its last put is on the disks, and is not current"
            );
        }
        Ok(())
    }
}

/// Each large put has a size of its own, since a salvage loses the label.
pub(super) fn size_of_number(number: u64, is_large: bool) -> u64 {
    if is_large { 5000 + number } else { 1 + number % 50 }
}

fn size_of_put(change: &Change) -> u64 {
    size_of_number(change.label.rsplit('/').next().and_then(|number| number.parse().ok()).unwrap_or(0), true)
}

async fn read(site: &Cluster<SimEnv>, of: &Collection, row: &CopyRow, changes: &[Change]) -> Checked {
    let object = row.object();
    let mut stream = site.open_row(of, &row.name(), None, 0..object.size).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = stream.next().await? {
        bytes.extend_from_slice(&piece);
    }
    let is_its_put = |change: &&Change| {
        change.version == object.version || (change.is_large && size_of_put(change) == object.size)
    };
    let put = changes.iter().find(is_its_put).ok_or("no put has made it")?;
    ensure!(bytes == bytes_of(&put.label, object.size), "version {} has wrong bytes", object.version);
    Ok(())
}
