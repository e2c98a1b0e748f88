//! Chooses the versions of one key that are taken back. This module does no I/O.
//!
//! The shards do not say whether their put was committed, or how many parts their upload had. A version that may be cut short is
//! therefore taken back only on request, and no version replaces an object that was written after its put began.

use std::collections::BTreeMap;

use proto::recovery::may_follow_point;
use proto::wire;

use super::plan::{End, PartPut, Version};
use super::{Fate, Options};

/// A client uses a write lease for a second, so a put may begin this long after the time in its id.
const LEASE_MS: u64 = 2000;
/// In S3, only the last part of an upload may be shorter.
const PART_BYTES_MIN: u64 = 5 << 20;

/// The parts that the metadata has of an open upload, by number.
pub(super) type StoredParts = BTreeMap<u32, wire::Part>;

/// The last change of a key, as the metadata has it now.
#[derive(Clone, Debug, Default)]
pub(super) struct Latest {
    /// The version of its object, if it has one.
    pub(super) version: Option<proto::Version>,
    /// The time of the change; 0 for a key that never had an object.
    pub(super) changed_ms: u64,
    /// The size of its object.
    pub(super) bytes: u64,
    /// The value of [`MARK`](super::MARK) in the user metadata of its object.
    pub(super) mark: Option<String>,
    pub(super) keeps_versions: bool,
    /// The marks of its older versions.
    pub(super) older_marks: Vec<String>,
    /// From level 5 on: the time at which a recovery has made its version current, or that of the decision which it has repeated.
    pub(super) decided_ms: Option<u64>,
    /// From level 5 on: a vault has given the bucket all changes before this time; 0 if it has not.
    pub(super) recovered_ms: u64,
}

impl Latest {
    /// Whether the vault's point has had its say on the put: the point has it, has replaced it, or lacks it for good.
    fn is_settled(&self, put_ms: u64, bytes: u64) -> bool {
        let is_before_version =
            self.version.is_some() && put_ms <= self.decided_ms.unwrap_or(self.changed_ms);
        let is_before_point = put_ms < self.recovered_ms;
        is_before_point && (is_before_version || !may_follow_point(put_ms, bytes, self.recovered_ms))
    }
}

/// A version on the disks, together with the parts that its upload had before the backup.
pub(super) struct Candidate<'a> {
    pub(super) version: &'a Version,
    /// `Some` if the upload is open in the metadata. It has only the parts that need not be put again.
    pub(super) stored: Option<StoredParts>,
    pub(super) bytes: u64,
    /// Whether the end is known, or the reason why the version is incomplete.
    has_end: Result<bool, String>,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(version: &'a Version, mut stored: Option<StoredParts>) -> Self {
        let Some((id, puts)) = &version.upload else {
            let has_end =
                version.missing.first().map_or(Ok(version.end != End::Open), |gap| Err(gap.to_string()));
            return Self { version, stored, bytes: version.bytes, has_end };
        };
        let mut parts = puts.clone();
        // The metadata does not say whether a part of a long put was its last one.
        let end = if id.is_of_long_put() { End::Open } else { End::Certain };
        if let Some(stored) = &mut stored {
            let is_sent_again = |part: &wire::Part| {
                puts.get(&part.number).is_some_and(|put| put.is_whole && !is_older(put.put, part.modified_ms))
            };
            stored.retain(|_, part| !is_sent_again(part));
            for part in stored.values() {
                let (put, bytes) = (version.put, part.size);
                parts.insert(part.number, PartPut { put, bytes, end, announced: None, is_whole: true });
            }
        }
        let bytes = parts.values().fold(0, |sum: u64, part| sum.saturating_add(part.bytes));
        let has_end = if id.is_of_long_put() {
            long_put_has_end(&parts, bytes)
        } else {
            upload_has_end(&parts, bytes, version.plain_size(bytes))
        };
        Self { version, stored, bytes, has_end }
    }
}

/// Whether the put began before a change at this time.
fn is_older(put: proto::ExtentId, changed_ms: u64) -> bool {
    put.granted().as_millis() + LEASE_MS < changed_ms
}

fn check_parts(parts: &BTreeMap<u32, PartPut>) -> Result<(), String> {
    let gap = (1..).zip(parts).find(|(next, (number, part))| next != *number || !part.is_whole);
    gap.map_or(Ok(()), |(number, _)| Err(format!("part {number} of its upload is missing or incomplete")))
}

/// Only the last part of a long put can end within a stripe. The first part announces the size of the whole object.
fn long_put_has_end(parts: &BTreeMap<u32, PartPut>, bytes: u64) -> Result<bool, String> {
    check_parts(parts)?;
    match parts.get(&1).and_then(|first| first.announced) {
        _ if parts.last_key_value().is_some_and(|(_, last)| last.end == End::Certain) => Ok(true),
        Some(announced) if announced > bytes => Err(format!("bytes {bytes} to {announced} were not found")),
        announced => Ok(announced == Some(bytes)),
    }
}

/// Clients number their parts from 1, and cut them at one round size. So an upload very likely ends with a part of another size.
/// `sent` is the size that the client has sent, if the upload has only one part.
fn upload_has_end(parts: &BTreeMap<u32, PartPut>, bytes: u64, sent: u64) -> Result<bool, String> {
    check_parts(parts)?;
    let parts: Vec<&PartPut> = parts.values().collect();
    let (Some(first), Some((last, others))) = (parts.first(), parts.split_last()) else { return Ok(false) };
    // Gateways older than 0.4.0 store a large put as an upload, whose first part announces the size of the whole object.
    match first.announced.filter(|announced| *announced > first.bytes) {
        Some(announced) if announced > bytes => {
            return Err(format!("bytes {bytes} to {announced} were not found"));
        }
        Some(announced) => return Ok(announced == bytes),
        None => {}
    }
    let is_last = if others.is_empty() {
        let is_round = sent.is_multiple_of(1000) || sent.is_multiple_of(1024);
        sent < PART_BYTES_MIN || last.announced == Some(bytes) && !is_round
    } else {
        last.bytes < first.bytes && others.iter().all(|part| part.bytes == first.bytes)
    };
    Ok(is_last && last.end != End::Open)
}

/// The fate of each candidate, if all puts succeed. The candidates are ordered, the oldest first.
///
/// A put that may have begun after `attacked_ms` is left out, and so does not supersede an honest one.
pub(super) fn decide(
    candidates: &[Candidate<'_>],
    latest: &Latest,
    restored_ms: u64,
    attacked_ms: Option<u64>,
    options: &Options,
) -> Vec<Fate> {
    // A mark that a client has copied from another key names none of these puts.
    let mut puts = candidates.iter().map(|candidate| candidate.version.put);
    let salvaged = puts.find(|put| latest.mark == Some(put.to_string()));
    let replaces = latest.version.is_some();
    let is_covered = latest.keeps_versions && salvaged.is_none() && latest.changed_ms >= restored_ms;
    let fate = |candidate: &Candidate<'_>| {
        let put = candidate.version.put;
        let put_ms = put.granted().as_millis();
        let follows_decision = latest.decided_ms.is_some_and(|decided_ms| put_ms > decided_ms);
        let is_superseded = match salvaged {
            Some(salvaged) => put < salvaged,
            None if latest.decided_ms.is_some() => !follows_decision,
            None if latest.changed_ms >= restored_ms || is_older(put, latest.changed_ms) => true,
            // The object's own put may have abandoned this extent, and continued in another group.
            None => {
                let may_be_own = match candidate.has_end {
                    Ok(true) => candidate.bytes == latest.bytes,
                    Ok(false) if replaces => candidate.bytes <= latest.bytes,
                    _ => true,
                };
                put_ms <= latest.changed_ms && may_be_own
            }
        };
        match &candidate.has_end {
            _ if salvaged == Some(put) => Fate::AlreadyBack,
            _ if salvaged.is_none() && latest.older_marks.contains(&put.to_string()) => Fate::AlreadyBack,
            _ if latest.is_settled(put_ms, candidate.bytes) => Fate::Superseded,
            Ok(_) if is_covered && !follows_decision => Fate::Covered,
            _ if is_superseded => Fate::Superseded,
            Err(problem) => Fate::Incomplete(problem.clone()),
            Ok(_) if options.keeps_existing && replaces && salvaged.is_none() => Fate::Exists,
            Ok(false) if !options.takes_open_ends => Fate::OpenEnd,
            Ok(_) if attacked_ms.is_some_and(|ms| !is_older(put, ms)) => Fate::Suspect,
            Ok(_) => Fate::TakenBack { replaces },
        }
    };
    let mut fates: Vec<Fate> = candidates.iter().map(fate).collect();
    let newest = fates.iter().rposition(|fate| matches!(fate, Fate::TakenBack { .. }));
    if let Some(newest) = newest.filter(|_| !latest.keeps_versions) {
        fates[..newest].fill(Fate::Superseded);
    }
    fates
}

#[cfg(test)]
mod tests {
    use proto::{CommandId, ObjectHint};

    use super::Fate::{AlreadyBack, Covered, Exists, Incomplete, OpenEnd, Superseded, TakenBack};
    use super::*;
    use crate::salvage::inventory::Inventory;
    use crate::salvage::plan::tests::{FULL, hint, planned, short, stripe};

    const RESTORED_MS: u64 = 100_000;
    const NEW: Fate = TakenBack { replaces: false };
    const OVER: Fate = TakenBack { replaces: true };

    /// The versions that these stripes form, the oldest first.
    fn versions(hints: &[ObjectHint]) -> Vec<Version> {
        let mut found = Inventory::default();
        hints.iter().for_each(|hint| stripe(&mut found, hint, 0, &[0, 1, 2, 3]));
        let object = planned(&found).objects.remove(0);
        let mut versions = Vec::from_iter(object.versions.into_iter().chain(object.lost));
        versions.sort_by_key(|version| version.put);
        versions
    }

    fn fates(hints: &[ObjectHint], latest: &Latest, options: &Options) -> Vec<Fate> {
        fates_after_attack(hints, latest, None, options)
    }

    fn fates_after_attack(
        hints: &[ObjectHint],
        latest: &Latest,
        attacked_ms: Option<u64>,
        options: &Options,
    ) -> Vec<Fate> {
        let versions = versions(hints);
        let candidates = Vec::from_iter(versions.iter().map(|version| Candidate::new(version, None)));
        decide(&candidates, latest, RESTORED_MS, attacked_ms, options)
    }

    fn written(changed_ms: u64) -> Latest {
        Latest { version: Some(proto::Version(1)), changed_ms, ..Latest::default() }
    }

    /// The newest put wins, unless the key was changed after it began, or after the restore. A versioned bucket gets all puts.
    #[test]
    fn newer_changes_stay() {
        let puts = [short(&hint("a", 10_000)), short(&hint("a", 99_000))];
        let (usual, keeping) = (Options::default(), Options { keeps_existing: true, ..Options::default() });
        for (latest, options, expected) in [
            (Latest::default(), &usual, [Superseded, NEW]),
            (Latest::default(), &keeping, [Superseded, NEW]),
            (written(5000), &usual, [Superseded, OVER]),
            (written(5000), &keeping, [Exists, Exists]),
            (Latest { keeps_versions: true, ..written(11_000) }, &usual, [OVER, OVER]),
            (Latest { keeps_versions: true, bytes: 100, ..written(11_000) }, &usual, [Superseded, OVER]),
            (Latest { keeps_versions: true, ..written(50_000) }, &usual, [Superseded, OVER]),
            (written(RESTORED_MS), &usual, [Superseded, Superseded]),
            (Latest { version: None, ..written(u64::MAX) }, &usual, [Superseded, Superseded]),
        ] {
            assert_eq!(fates(&puts, &latest, options), expected, "{latest:?}");
        }
    }

    /// An intruder has overwritten a file that only the disks have. The honest put returns.
    #[test]
    fn a_suspect_put_hides_no_honest_one() {
        let puts = [short(&hint("a", 10_000)), short(&hint("a", 30_000))];
        for (attacked_ms, expected) in
            [(20_000, [NEW, Fate::Suspect]), (11_000, [Fate::Suspect, Fate::Suspect])]
        {
            assert_eq!(
                fates_after_attack(&puts, &Latest::default(), Some(attacked_ms), &Options::default()),
                expected
            );
        }
    }

    /// A restore has made an old content current again. The puts that it has undone stay undone, and later ones return.
    #[test]
    fn puts_are_ordered_by_decisions() {
        let puts = [short(&hint("a", 10_000)), short(&hint("a", 30_000))];
        let restored = Latest { decided_ms: Some(10_500), ..written(5000) };
        assert_eq!(fates(&puts, &restored, &Options::default()), [Superseded, OVER]);
        let copied = Latest { keeps_versions: true, decided_ms: Some(10_500), ..written(200_000) };
        assert_eq!(fates(&puts, &copied, &Options::default()), [Covered, OVER]);
    }

    /// A put that the vault's later point lacks was deleted.
    #[test]
    fn a_point_settles_earlier_puts() {
        let puts = [short(&hint("a", 10_000))];
        for (recovered_ms, fate) in [(20_000, Superseded), (10_500, NEW), (5000, NEW)] {
            assert_eq!(
                fates(&puts, &Latest { recovered_ms, ..Latest::default() }, &Options::default()),
                [fate]
            );
        }
    }

    /// While cluster time stands still, a later put has the time of the object. If it is longer, it is no piece of that object.
    #[test]
    fn a_longer_put_of_the_same_time_is_needed() {
        for (bytes, fate) in [(FULL - 1, OpenEnd), (FULL, Superseded), (FULL + 1, Superseded)] {
            let latest = Latest { bytes, ..written(10_000) };
            assert_eq!(fates(&[hint("a", 10_000)], &latest, &Options::default()), [fate]);
        }
    }

    /// A repeat puts nothing twice, and continues behind the version that is back. A copied mark protects the object like any other.
    #[test]
    fn repeats_continue() {
        let puts = [short(&hint("a", 10_000)), short(&hint("a", 20_000))];
        let after = |put: &ObjectHint| {
            let latest = Latest { mark: Some(put.put.to_string()), keeps_versions: true, ..written(200_000) };
            fates(&puts, &latest, &Options::default())
        };
        assert_eq!(after(&puts[0]), [AlreadyBack, OVER]);
        assert_eq!(after(&puts[1]), [Superseded, AlreadyBack]);
        assert_eq!(after(&hint("b", 5000)), [Covered, Covered]);
        let older_marks = vec![puts[0].put.to_string()];
        let buried = Latest { older_marks, keeps_versions: true, ..written(200_000) };
        assert_eq!(fates(&puts, &buried, &Options::default()), [AlreadyBack, Covered]);
    }

    /// An interrupted put never comes back, and one that may have been interrupted only on request. Neither hides an older put.
    #[test]
    fn unknown_ends_need_consent() {
        let cut = ObjectHint { object_bytes: Some(FULL + 1), ..hint("a", 30_000) };
        let puts = [short(&hint("a", 10_000)), hint("a", 20_000), cut];
        let gap = Incomplete(format!("bytes {FULL} to {} were not found", FULL + 1));
        assert_eq!(fates(&puts, &Latest::default(), &Options::default()), [NEW, OpenEnd, gap.clone()]);
        let consent = Options { takes_open_ends: true, ..Options::default() };
        assert_eq!(fates(&puts, &Latest::default(), &consent), [Superseded, NEW, gap]);
    }

    /// The sizes of its parts tell whether an upload is complete.
    #[test]
    fn uploads_end_with_a_short_part() {
        const PART: u64 = 8 << 20;
        let has_end = |sizes: &[(u32, u64)], announced: u64| {
            let put = proto::ExtentId(1);
            let part = |bytes| PartPut {
                put,
                bytes,
                end: End::Announced,
                announced: Some(announced),
                is_whole: true,
            };
            let parts = sizes.iter().map(|(number, bytes)| (*number, part(*bytes))).collect();
            let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
            upload_has_end(&parts, bytes, bytes).ok()
        };
        assert_eq!(has_end(&[(1, PART), (2, PART), (3, 7)], PART), Some(true));
        assert_eq!(has_end(&[(1, PART), (2, PART)], PART), Some(false));
        assert_eq!(has_end(&[(1, PART), (3, 7)], PART), None);
        assert_eq!(has_end(&[(2, PART), (3, 7)], PART), None);
        assert_eq!(has_end(&[(1, PART)], PART), Some(false));
        assert_eq!(has_end(&[(1, PART + 1)], PART + 1), Some(true));
        assert_eq!(has_end(&[(1, 7), (2, PART)], PART + 7), Some(true));
        assert_eq!(has_end(&[(1, PART), (2, 7)], 2 * PART), None);
    }

    /// The first part of a long put names no upload, and is found by the upload's id. The put ends as a single one does.
    #[test]
    fn long_puts_are_joined() {
        let has_end = |object_bytes, numbers: &[u32], is_short: bool| {
            let first = ObjectHint { object_bytes, ..hint("a", 10_000) };
            let id = CommandId::of_long_put(proto::Timestamp::from_millis(15_000), first.put);
            let later = |number: &u32| ObjectHint {
                part: Some((id, *number)),
                object_bytes: None,
                ..hint("a", 10_000 * u64::from(*number))
            };
            let mut hints = Vec::from_iter([first].into_iter().chain(numbers.iter().map(later)));
            if let Some(last) = hints.last_mut().filter(|_| is_short) {
                *last = short(last);
            }
            let [version] = &versions(&hints)[..] else { panic!("the parts are not one version") };
            let has_end = Candidate::new(version, None).has_end.ok();
            assert_eq!(has_end == Some(true), version.end != End::Open, "an offline salvage disagrees");
            has_end
        };
        assert_eq!(has_end(None, &[2, 3], true), Some(true));
        assert_eq!(has_end(None, &[2, 3], false), Some(false));
        assert_eq!(has_end(Some(3 * FULL), &[2, 3], false), Some(true));
        assert_eq!(has_end(Some(3 * FULL), &[2], false), None);
        assert_eq!(has_end(None, &[3], true), None);
    }

    /// The parts from before the backup complete an upload. A part that was sent again since replaces the stored one.
    #[test]
    fn stored_parts_fill_gaps() {
        let part = |number| ObjectHint {
            part: Some((CommandId(7), number)),
            ..hint("a", 10_000 * u64::from(number))
        };
        let versions = versions(&[part(2), short(&part(3))]);
        assert!(Candidate::new(&versions[0], None).has_end.is_err());
        let stored =
            [1, 2].map(|number| (number, wire::Part { number, size: FULL, modified_ms: 5000, s3: None }));
        let candidate = Candidate::new(&versions[0], Some(stored.into()));
        assert_eq!((candidate.has_end, candidate.bytes), (Ok(true), 2 * FULL + 100));
        assert_eq!(Vec::from_iter(candidate.stored.unwrap().into_keys()), [1]);
    }
}
