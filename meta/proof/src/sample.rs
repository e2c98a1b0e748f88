//! The random sample of stripes, and the confidence that it gives.

use proto::ExtentId;

use crate::report::{Confidence, Counts};

/// ln(100) in millionths, rounded up. A sample of `n` misses a share `p` with a probability below `e^(-np)`.
const LN_100_PPM: u64 = 4_605_171;

/// Chooses each stripe with the same probability. A repeated check of an extent gets the same stripes.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    seed: u64,
    threshold: u128,
}

impl Sample {
    /// Chooses about `wanted` of `stripes` stripes, or all of them.
    pub(crate) fn new(seed: u64, wanted: Option<u64>, stripes: u64) -> Self {
        let share = |wanted| (u128::from(wanted) << 64) / u128::from(stripes.max(1));
        Self { seed, threshold: wanted.map_or(u128::MAX, share) }
    }

    #[allow(clippy::cast_possible_truncation, reason = "both halves of the id are used")]
    pub(crate) fn has(self, extent: ExtentId, stripe: u32) -> bool {
        let words = [(extent.0 >> 64) as u64, extent.0 as u64, stripe.into()];
        u128::from(words.into_iter().fold(self.seed, |hash, word| mix(hash ^ word))) < self.threshold
    }
}

/// The finalizer of `SplitMix64`.
fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// The confidence follows from the stripes that were really read, and not from the wanted number.
pub(crate) fn confidence(counts: &Counts) -> Option<Confidence> {
    match counts.stripes_sampled {
        read if read == 0 || counts.stripes_failed > 0 => None,
        read if read == counts.stripes => Some(Confidence { percent: 100, faulty_ppm_max: 0 }),
        read => Some(Confidence { percent: 99, faulty_ppm_max: LN_100_PPM.div_ceil(read).min(1_000_000) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Damage of the stated size escapes about one sample in a hundred, even if it lies in neighbouring stripes.
    #[test]
    fn the_confidence_is_true() {
        let counts = Counts { stripes: 1_000_000, stripes_sampled: 5_000, ..Counts::default() };
        let faulty = u32::try_from(confidence(&counts).unwrap().faulty_ppm_max).unwrap();
        let misses = |seed: &u64| {
            let sample = Sample::new(*seed, Some(5_000), 1_000_000);
            !(0..faulty).any(|at| sample.has(ExtentId((at / 10).into()), at % 10))
        };
        let missed = (0..10_000).filter(misses).count();
        assert!((70..130).contains(&missed), "{missed}");
        assert_eq!(confidence(&Counts { stripes_failed: 1, ..counts }), None);
        assert_eq!(confidence(&Counts { stripes_sampled: 0, ..counts }), None);
    }
}
