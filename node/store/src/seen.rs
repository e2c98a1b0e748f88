//! The set of shards that a rebuild has found so far, in memory of bounded size.

use std::hash::{DefaultHasher, Hash, Hasher};

use proto::ShardName;

/// The most bits that one name sets in its word.
const BITS_PER_NAME: u32 = 4;
/// Names per word of 64 bits: at most 16 bits are set for 4 names.
const NAMES_PER_WORD: u64 = 4;
/// 16 MiB. With more names than that has room for, there are more false positives.
const WORDS_MAX: u64 = 2 << 20;

/// A Bloom filter of names (B. H. Bloom, Space/time trade-offs in hash coding with allowable errors, 1970) that keeps
/// all bits of a name in one machine word. There are no false negatives.
pub(super) struct ShardFilter {
    words: Vec<u64>,
}

impl ShardFilter {
    /// An empty filter for at most `names` names.
    pub(super) fn new(names: u64) -> Self {
        let words = names.div_ceil(NAMES_PER_WORD).clamp(1, WORDS_MAX);
        Self { words: vec![0; usize::try_from(words).unwrap_or(1)] }
    }

    /// Adds a name. True when the name may have been in the filter before.
    pub(super) fn insert(&mut self, name: &ShardName) -> bool {
        let (at, bits) = self.place(name);
        let Some(word) = self.words.get_mut(at) else { return true };
        let was_there = *word & bits == bits;
        *word |= bits;
        was_there
    }

    /// Whether the name may be in the filter.
    pub(super) fn has(&self, name: &ShardName) -> bool {
        let (at, bits) = self.place(name);
        self.words.get(at).is_none_or(|word| word & bits == bits)
    }

    /// The word of a name, and the bits of the name in that word.
    fn place(&self, name: &ShardName) -> (usize, u64) {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let hash = hasher.finish();
        let bits = (0..BITS_PER_NAME).fold(0, |bits, turn| bits | 1 << ((hash >> (6 * turn)) & 63));
        let words = self.words.len() as u64;
        // The upper half of the hash chooses the word, the lower half the bits in the word.
        let at = ((hash >> 32) * words) >> 32;
        (usize::try_from(at).unwrap_or(usize::MAX), bits)
    }
}

#[cfg(test)]
mod tests {
    use proto::{ExtentId, GroupId, SlotIndex, StripeIndex};

    use super::*;

    fn name(number: u32) -> ShardName {
        let (extent, stripe) = (ExtentId(u128::from(number / 256)), StripeIndex(number % 256));
        ShardName { group: GroupId(7), extent, stripe, slot: SlotIndex(1) }
    }

    /// There are no false negatives, however small the filter, and few false positives.
    #[test]
    fn what_was_there_is_known() {
        for names in [0, 1, 100, 10_000, u64::MAX] {
            let mut seen = ShardFilter::new(names);
            let taken = (0..10_000).filter(|number| seen.insert(&name(*number))).count();
            assert!((0..10_000).all(|number| seen.has(&name(number))), "room for {names}");
            assert!(
                names < 10_000 || (10_000..20_000).filter(|number| seen.has(&name(*number))).count() < 400
            );
            assert!(names < 10_000 || taken < 200, "{taken} of 10 000 seemed to have been there");
        }
    }
}
