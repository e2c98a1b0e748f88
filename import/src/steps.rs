//! Decides what one key needs, from its versions on both sides.

use std::collections::BTreeSet;
use std::ops::Range;

use proto::wire::Object;

use crate::listing::Listed;
use crate::stamp::{Stamp, digest};

/// Equal for a version and its copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Identity {
    Marker {
        modified_ms: u64,
    },
    Version {
        modified_ms: u64,
        size: u64,
        etag: String,
    },
    /// A version in this cluster that the import has not written.
    Foreign,
}

impl Identity {
    pub(crate) fn of_source(listed: &Listed) -> Self {
        let Listed { modified_ms, size, .. } = *listed;
        if listed.is_marker {
            Self::Marker { modified_ms }
        } else {
            Self::Version { modified_ms, size, etag: digest(&listed.etag) }
        }
    }

    pub(crate) fn of_target(bucket: &str, object: &Object) -> Self {
        let modified_ms = object.modified_ms;
        let size = proto::keys::plain_size(object.size, object.s3.as_ref());
        match Stamp::read(bucket, object) {
            Some(stamp) => Self::Version { modified_ms, size, etag: stamp.etag.to_owned() },
            None if object.is_marker => Self::Marker { modified_ms },
            None => Self::Foreign,
        }
    }
}

/// All numbers are indexes into the two lists of versions, which have the oldest first.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Steps {
    /// Versions of the source, with their copies.
    pub(crate) pairs: Vec<(usize, usize)>,
    /// Versions of the source that lack a copy, although a later one has one.
    pub(crate) gaps: Vec<usize>,
    /// Versions of the source to copy.
    pub(crate) missing: Range<usize>,
    /// Imported versions and markers that the source no longer has.
    pub(crate) surplus: Vec<usize>,
    /// The copies would replace or hide a change that was made in this cluster.
    pub(crate) is_conflict: bool,
}

impl Steps {
    pub(crate) fn decide(source: &[Identity], target: &[Identity]) -> Self {
        let mut steps = Self::pair(source, target);
        let is_top_paired = steps.pairs.last().is_some_and(|pair| pair.1 + 1 == target.len());
        steps.is_conflict = match (source.last(), target.last()) {
            (None, _) => false,
            _ if is_top_paired => false,
            // A marker has no stamp. It counts as a delete in this cluster unless the source has a later version.
            (Some(Identity::Version { modified_ms: put_ms, .. }), Some(Identity::Marker { modified_ms })) => {
                modified_ms >= put_ms || steps.missing.is_empty()
            }
            (_, top) => top == Some(&Identity::Foreign),
        };
        if steps.is_conflict && steps.missing.is_empty() {
            steps.missing.start -= 1;
        }
        let paired: BTreeSet<_> = steps.pairs.iter().map(|pair| pair.1).collect();
        // Without its marker, a version that its writer has deleted would return.
        let first_foreign = target.iter().position(|it| *it == Identity::Foreign).unwrap_or(usize::MAX);
        let is_own =
            |place: &usize| *place < first_foreign || matches!(target[*place], Identity::Version { .. });
        steps.surplus = (0..target.len()).filter(|place| !paired.contains(place)).filter(is_own).collect();
        steps
    }

    fn pair(source: &[Identity], target: &[Identity]) -> Self {
        let mut steps = Self::default();
        let places = BTreeSet::from_iter(target.iter().zip(0_usize..));
        for (index, wanted) in source.iter().enumerate() {
            let (next_index, from) = steps.pairs.last().map_or((0, 0), |pair| (pair.0 + 1, pair.1 + 1));
            let mut copies = places.range((wanted, from)..(wanted, usize::MAX));
            // After a conflict, the latest version may have a second copy.
            let copy = if index + 1 == source.len() { copies.next_back() } else { copies.next() };
            if let Some((_, place)) = copy {
                steps.gaps.extend(next_index..index);
                steps.pairs.push((index, *place));
            }
        }
        Self { missing: steps.pairs.last().map_or(0, |pair| pair.0 + 1)..source.len(), ..steps }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A small letter is a version, a capital is a marker, and `?` is the version of another writer. The alphabet gives the times.
    fn history(text: &str) -> Vec<Identity> {
        let identity = |letter: u8| match (letter, u64::from(letter.to_ascii_lowercase())) {
            (b'?', _) => Identity::Foreign,
            (b'A'..=b'Z', modified_ms) => Identity::Marker { modified_ms },
            (_, modified_ms) => Identity::Version { modified_ms, size: 0, etag: String::new() },
        };
        text.bytes().map(identity).collect()
    }

    /// Each case has the right steps, and nothing is missing once they are taken.
    #[test]
    fn steps_lead_to_the_history_of_the_source() {
        for (source, target, missing, gaps, surplus, is_conflict) in [
            ("aBc", "", "aBc", "", "", false),
            ("aaBB", "aaB", "B", "", "", false),
            ("aa", "a", "a", "", "", false),
            ("abc", "b", "c", "a", "", false),
            ("bd", "abc", "d", "", "ac", false),
            ("", "aB", "", "", "aB", false),
            ("", "a?C", "", "", "a", false),
            ("ab", "a?", "b", "", "", true),
            ("a", "a?", "a", "", "", true),
            ("a", "aB", "a", "", "B", true),
            ("ac", "aB", "c", "", "B", false),
        ] {
            let steps = Steps::decide(&history(source), &history(target));
            let pick =
                |text: &str, places: &[usize]| String::from_iter(places.iter().map(|it| &text[*it..=*it]));
            let found = (
                &source[steps.missing],
                pick(source, &steps.gaps),
                pick(target, &steps.surplus),
                steps.is_conflict,
            );
            assert_eq!(found, (missing, gaps.into(), surplus.into(), is_conflict), "{source} to {target}");
            let after = Steps::decide(&history(source), &history(&format!("{target}{missing}")));
            assert!(after.missing.is_empty() && !after.is_conflict, "{source} to {target}: {after:?}");
        }
    }
}
