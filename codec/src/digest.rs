//! A digest of a shard to which the erasure code can be applied as to the shard itself.
//!
//! The parity of the digests of the data shards is the digests of the parity shards. So nodes can check whether shards fit
//! together by comparing eight bytes of each, without sending whole shards. And the writer of a stripe can compute the
//! expected digest of every shard, including parity, from the digests of the `k` data shards ([`StripeDigests`]).
//!
//! The shard is cut into rows of 16 KiB, of which the first may be short. The rows are added in the field of the code, GF(2^8)
//! with 0x11d. Before the addition, each row is multiplied by 2 once for every row that follows it. The bytes of the sum are
//! the coefficients of a polynomial over the field, and the digest is the remainder after a division by a polynomial of degree
//! 8. All these steps are linear, like the code. The divisor is primitive, so two shards that differ only within eight
//! consecutive bytes of one row never have the same digest. Other different shards have the same digest with probability
//! 2^-64. The digest does not protect against an attacker.
//!
//! This is a stable format: digests are stored with shards, and nodes of different versions compare them. Tests with golden
//! values keep it unchanged.

use bytes::Bytes;
use proto::SlotIndex;

use crate::codec::{Codec, CodecError};
use crate::mask::SlotMask;

/// Bytes of a row. Even in the longest shard, no two rows have the same factor, except the first and the last.
const ROW_BYTES: usize = 16 << 10;
/// The divisor without its leading coefficient, which is 1; the coefficient of x^7 first.
const DIVISOR: u64 = 0xe249_3e8a_37b7_bfb0;
/// The low byte of the field's polynomial.
const FIELD: u8 = 0x1d;
/// The remainder of a leading byte that is followed by `i` bytes: entry `[i][byte]`.
static REMAINDERS: [[u64; 256]; 8] = remainders();

/// The digest of a shard, or of the same range of each shard of a stripe.
///
/// ```
/// assert_eq!(codec::digest(&[0; 64]), 0);
/// assert_ne!(codec::digest(b"a"), codec::digest(b"b"));
/// ```
pub fn digest(shard: &[u8]) -> u64 {
    Digester::new(shard).finish()
}

/// Computes the digest of a shard in steps.
pub(crate) struct Digester<'a> {
    /// The rows that were not added yet.
    rows: &'a [[u8; ROW_BYTES]],
    sum: Vec<u8>,
}

impl<'a> Digester<'a> {
    pub(crate) fn new(shard: &'a [u8]) -> Self {
        let (first, rows) = shard.as_rchunks::<ROW_BYTES>();
        let mut sum = vec![0; shard.len().min(ROW_BYTES)];
        sum[..first.len()].copy_from_slice(first);
        Self { rows, sum }
    }

    /// Reads at least `bytes` further bytes, if the shard has them.
    pub(crate) fn advance(&mut self, bytes: usize) {
        let next;
        (next, self.rows) = self.rows.split_at(self.rows.len().min(bytes.div_ceil(ROW_BYTES)));
        for row in next {
            self.sum.iter_mut().zip(row).for_each(|(sum, byte)| *sum = twice(*sum) ^ byte);
        }
    }

    pub(crate) fn finish(mut self) -> u64 {
        self.advance(usize::MAX);
        remainder(&self.sum)
    }
}

/// An element of the field, times 2.
const fn twice(element: u8) -> u8 {
    let carry = if element >= 0x80 { FIELD } else { 0 };
    (element << 1) ^ carry
}

fn remainder(row: &[u8]) -> u64 {
    let (words, rest) = row.as_chunks::<8>();
    let remainder = words.iter().fold(0, |remainder, word| step(remainder ^ u64::from_be_bytes(*word)));
    rest.iter().fold(remainder, |remainder, byte| {
        let [leading, ..] = remainder.to_be_bytes();
        (remainder << 8) ^ REMAINDERS[0][usize::from(leading ^ byte)]
    })
}

fn step(word: u64) -> u64 {
    let bytes = word.to_be_bytes();
    bytes.iter().zip(REMAINDERS.iter().rev()).fold(0, |sum, (byte, table)| sum ^ table[usize::from(*byte)])
}

#[allow(clippy::cast_possible_truncation, reason = "indexes of tables of 256")]
const fn remainders() -> [[u64; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut remainder = times(byte as u8, DIVISOR);
        let mut followed_by = 0;
        while followed_by < 8 {
            tables[followed_by][byte] = remainder;
            remainder = (remainder << 8) ^ times((remainder >> 56) as u8, DIVISOR);
            followed_by += 1;
        }
        byte += 1;
    }
    tables
}

/// Eight elements of the field, each times `factor`.
const fn times(factor: u8, elements: u64) -> u64 {
    const LOW: u64 = 0x0101_0101_0101_0101;
    let (mut product, mut power, mut bit) = (0, elements, 0);
    while bit < 8 {
        if (factor >> bit) & 1 == 1 {
            product ^= power;
        }
        let carries = (power >> 7) & LOW;
        power = ((power & !(LOW << 7)) << 1) ^ (carries * FIELD as u64);
        bit += 1;
    }
    product
}

/// The expected digest of each shard of a stripe, by slot, as the writer of the stripe computed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StripeDigests(Vec<u64>);

impl StripeDigests {
    /// Computes the digests of a stripe from its data only. So a wrongly computed parity shard does not match its digest.
    ///
    /// # Errors
    ///
    /// As [`Codec::encode`].
    pub fn of(codec: &Codec, stripe: &Bytes) -> Result<Self, CodecError> {
        Self::of_data(codec, codec.data_shards(stripe)?.iter().map(|shard| digest(shard)))
    }

    /// Adds the digests of the parity to those of the data shards.
    pub(crate) fn of_data(codec: &Codec, data: impl Iterator<Item = u64>) -> Result<Self, CodecError> {
        let (k, slots) = (codec.geometry().k(), codec.geometry().slots());
        let mut known: Vec<_> = data.map(|digest| Some(digest.to_be_bytes())).collect();
        known.resize(slots, None);
        let mut parity = vec![[0; 8]; slots - k];
        codec.reconstruct_slices(
            &known,
            SlotMask::first(slots).difference(SlotMask::first(k)),
            &mut parity,
        )?;
        let all = known.into_iter().flatten().chain(parity);
        Ok(Self(all.map(u64::from_be_bytes).collect()))
    }

    /// Parses digests that were received. Returns `None` if no stripe can have these digests, because they were damaged or
    /// invented.
    pub fn parse(codec: &Codec, digests: &[u64]) -> Option<Self> {
        let shards: Vec<[u8; 8]> = digests.iter().map(|digest| digest.to_be_bytes()).collect();
        codec.verify(&shards).ok()?.then(|| Self(digests.to_vec()))
    }

    /// The digests by slot; data shards come first.
    pub fn as_slice(&self) -> &[u64] {
        &self.0
    }

    /// Whether this is the expected digest of the shard of `slot`.
    pub fn fits(&self, slot: SlotIndex, digest: u64) -> bool {
        self.0.get(usize::from(slot.0)) == Some(&digest)
    }
}

/// A slot, and the digest of the shard that was found there.
type FoundDigest = (SlotIndex, u64);

/// The result of comparing the shards of a stripe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// The shards fit together, and have the expected content.
    Whole,
    /// Too few shards can be read.
    Unknown,
    /// These shards are wrong. The other shards are correct, and suffice to reconstruct them.
    AllBut(SlotMask),
    /// The shards do not fit together, and it is not known which are wrong, or too many are wrong.
    None,
}

/// Compares the shards of a stripe by their digests. `digests` is indexed by slot, with `None` for a missing shard. Entries
/// beyond the profile's slots are ignored.
///
/// Shards are reported as wrong only if the expected digests are known. The shards alone are not enough: if other shards were
/// reconstructed from a wrong shard, they fit to it, and together they may outnumber the correct shards.
pub fn agreement(codec: &Codec, should_be: Option<&StripeDigests>, digests: &[Option<u64>]) -> Agreement {
    let slots = codec.geometry().slots();
    let there: Vec<FoundDigest> = (0..)
        .map(SlotIndex)
        .zip(digests)
        .take(slots)
        .filter_map(|(slot, digest)| Some((slot, (*digest)?)))
        .collect();
    let Some(should_be) = should_be else { return agreement_alone(codec, &there) };
    let (right, wrong): (Vec<_>, Vec<_>) =
        there.iter().partition(|(slot, digest)| should_be.fits(*slot, *digest));
    let mask = |shards: Vec<FoundDigest>| shards.into_iter().map(|(slot, _)| slot).collect::<SlotMask>();
    let (right, wrong) = (mask(right), mask(wrong));
    let suffice = |others| codec.sources(others, wrong).is_some();
    match wrong.is_empty() {
        true if there.len() > codec.geometry().k() => Agreement::Whole,
        true => Agreement::Unknown,
        false if suffice(right) => Agreement::AllBut(wrong),
        // Those that cannot be read now may be right.
        false if suffice(SlotMask::first(slots).difference(wrong)) => Agreement::Unknown,
        false => Agreement::None,
    }
}

/// Do these fit together?
fn agreement_alone(codec: &Codec, there: &[FoundDigest]) -> Agreement {
    let (sources, others) = sources_alone(codec, there);
    let mut known: Vec<Option<[u8; 8]>> = vec![None; codec.geometry().slots()];
    for (slot, digest) in &sources {
        known[usize::from(slot.0)] = Some(digest.to_be_bytes());
    }
    let mut made = vec![[0; 8]; others.len()];
    let wanted: SlotMask = others.iter().map(|(slot, _)| *slot).collect();
    if others.is_empty() || codec.reconstruct_slices(&known, wanted, &mut made).is_err() {
        return Agreement::Unknown;
    }
    let is_made = |((_, digest), made): (&FoundDigest, &[u8; 8])| digest.to_be_bytes() == *made;
    if others.iter().zip(&made).all(is_made) { Agreement::Whole } else { Agreement::None }
}

/// Splits the shards into independent shards, and shards that can be computed from these.
fn sources_alone(codec: &Codec, there: &[FoundDigest]) -> (Vec<FoundDigest>, Vec<FoundDigest>) {
    if codec.geometry().local_groups().count() == 0 {
        let (sources, others) = there.split_at(codec.geometry().k().min(there.len()));
        return (sources.to_vec(), others.to_vec());
    }
    let mut known = SlotMask::EMPTY;
    there.iter().copied().partition(|(slot, _)| {
        let is_new = codec.sources(known, SlotMask::from_iter([*slot])).is_none();
        if is_new {
            known.insert(*slot);
        }
        is_new
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::geometry::Geometry;

    fn bytes(length: usize, seed: u8) -> Vec<u8> {
        (0..length).map(|at| (at * 31 + at / 251 * 7 + usize::from(seed)).to_le_bytes()[0]).collect()
    }

    /// Nodes of all versions get the same digests.
    #[test]
    fn golden() {
        assert_eq!(digest(b""), 0);
        assert_eq!(digest(&[1]), DIVISOR);
        assert_eq!(digest(b"123456789"), 0x99a9_2732_a940_359b);
        assert_eq!(digest(&bytes(20_000, 0)), 0x11c8_f729_ec9d_aec5);
        assert_eq!(digest(&bytes(65_536, 0)), 0xafa4_49c2_f9a6_f654);
    }

    /// A byte at a time gives what eight at a time do.
    #[test]
    fn words_are_bytes() {
        let shard = bytes(1000, 9);
        let slowly = shard.iter().fold(0, |digest: u64, byte| {
            let [leading, ..] = digest.to_be_bytes();
            (digest << 8) ^ times(leading ^ byte, DIVISOR)
        });
        assert_eq!(digest(&shard), slowly);
    }

    /// The rows of a shard are added up as they are said to be, whatever its length.
    #[test]
    fn rows_are_added_up() {
        for length in [ROW_BYTES - 1, ROW_BYTES, ROW_BYTES + 64, 3 * ROW_BYTES, 5 * ROW_BYTES - 8] {
            let shard = bytes(length, 5);
            let mut sum = vec![0; ROW_BYTES.min(length)];
            for row in shard.rchunks(ROW_BYTES).rev() {
                sum = sum.iter().map(|byte| u8::try_from(times(*byte, 2)).unwrap()).collect();
                sum.iter_mut().zip(row).for_each(|(sum, byte)| *sum ^= byte);
            }
            assert_eq!(digest(&shard), remainder(&sum), "{length}");
        }
    }

    fn digests(codec: &Codec, stripe: Vec<u8>) -> (StripeDigests, Vec<u64>) {
        let stripe = Bytes::from(stripe);
        let said = StripeDigests::of(codec, &stripe).unwrap();
        let shards = codec.encode(stripe).unwrap().into_shards();
        (said, shards.iter().map(|shard| digest(shard)).collect())
    }

    fn codecs() -> Vec<Codec> {
        let plain = [(1, 1), (1, 2), (2, 1), (2, 2), (4, 2), (3, 3), (8, 4), (17, 3)];
        let plain = plain.map(|(k, m)| Geometry::new(k, m, 65_536).unwrap());
        let local = Geometry::new(12, 4, 65_536).unwrap().with_local_groups(2).unwrap();
        plain.into_iter().chain([local]).map(Codec::new).collect()
    }

    /// The digests computed before encoding match the encoded shards. Digests that no stripe can have are refused.
    #[test]
    fn digests_of_parity_are_predicted() {
        for codec in codecs() {
            let geometry = codec.geometry();
            for length in [1, 7_777, geometry.stripe_bytes()] {
                let (said, found) = digests(&codec, bytes(length, 3));
                assert_eq!(said.as_slice(), found, "{geometry:?}, {length}");
                assert_eq!(StripeDigests::parse(&codec, &found), Some(said));
                for slot in 0..found.len() {
                    let mut changed = found.clone();
                    changed[slot] ^= 1 << slot;
                    assert_eq!(StripeDigests::parse(&codec, &changed), None, "{geometry:?}, {slot}");
                }
                assert_eq!(StripeDigests::parse(&codec, &found[1..]), None);
            }
        }
    }

    fn mask(bits: u32) -> SlotMask {
        SlotMask::from_wire(bits, proto::limits::SLOTS_MAX).unwrap()
    }

    /// For any set of wrong and of readable shards, exactly the wrong shards are reported, and only if the others suffice to
    /// reconstruct them. This holds even if the wrong shards fit together, as shards do that were reconstructed from a wrong
    /// shard. Without the writer's digests, no shard is reported as wrong.
    #[test]
    fn only_the_wrong_are_blamed() {
        for codec in codecs().into_iter().filter(|codec| codec.geometry().slots() <= 6) {
            let (k, slots) = (codec.geometry().k(), codec.geometry().slots());
            let (said, right) = digests(&codec, bytes(7_777, 3));
            let (_, other) = digests(&codec, bytes(7_777, 4).iter().map(|byte| byte ^ 0x55).collect());
            assert!(right.iter().zip(&other).all(|(right, other)| right != other));
            let masks = || (0..1 << slots).map(mask);
            for (wrong, there) in masks().flat_map(|wrong| masks().map(move |there| (wrong, there))) {
                let found = |slot: SlotIndex| {
                    let of = if wrong.contains(slot) { &other } else { &right };
                    there.contains(slot).then(|| of[usize::from(slot.0)])
                };
                let found: Vec<Option<u64>> = (0..).map(SlotIndex).take(slots).map(found).collect();
                let (seen, good) = (wrong.intersection(there), there.difference(wrong));
                let expected = match seen.len() {
                    0 if there.len() > k => Agreement::Whole,
                    0 => Agreement::Unknown,
                    _ if good.len() >= k => Agreement::AllBut(seen),
                    wrong if slots - wrong >= k => Agreement::Unknown,
                    _ => Agreement::None,
                };
                let text = format!("{k} of {slots}, wrong {wrong:?}, there {there:?}");
                assert_eq!(agreement(&codec, Some(&said), &found), expected, "{text}");
                let alone = match there.len() {
                    there if there <= k => Agreement::Unknown,
                    _ if seen.is_empty() || good.is_empty() => Agreement::Whole,
                    _ => Agreement::None,
                };
                assert_eq!(agreement(&codec, None, &found), alone, "{text}");
            }
        }
    }

    /// Shows why the shards alone are not enough: one shard of 4 + 2 is wrong, and another was reconstructed from it. Then all
    /// shards except a correct one fit together.
    #[test]
    fn the_wrong_can_be_more() {
        let codec = Codec::new(Geometry::new(4, 2, 65_536).unwrap());
        let (said, right) = digests(&codec, bytes(50_000, 3));
        let mut found: Vec<Option<u64>> = right.iter().copied().map(Some).collect();
        found[2] = found[2].map(|digest| digest ^ 0xff00);
        let mut shards: Vec<Option<Bytes>> = found
            .iter()
            .map(|digest| digest.map(|digest| Bytes::copy_from_slice(&digest.to_be_bytes())))
            .collect();
        (shards[0], shards[5]) = (None, None);
        codec.reconstruct(&mut shards, mask(1)).unwrap();
        found[0] = shards[0].as_deref().map(|digest| u64::from_be_bytes(digest.try_into().unwrap()));
        assert_ne!(found[0], Some(right[0]));

        let but_the_right_one: Vec<_> = found[..5].iter().copied().chain([None]).collect();
        assert_eq!(agreement(&codec, None, &but_the_right_one), Agreement::Whole);
        assert_eq!(agreement(&codec, None, &found), Agreement::None);
        assert_eq!(agreement(&codec, Some(&said), &found), Agreement::AllBut(mask(0b101)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        /// What differs in a run of up to eight bytes has another digest.
        #[test]
        fn runs_are_noticed(length in 9_usize..50_000, at: prop::sample::Index, run in prop::array::uniform8(0_u8..)) {
            prop_assume!(run != [0; 8]);
            let shard = bytes(length, 1);
            let mut other = shard.clone();
            let at = at.index(length - 8);
            other[at..at + 8].iter_mut().zip(run).for_each(|(byte, change)| *byte ^= change);
            prop_assert_ne!(digest(&shard), digest(&other));
        }
    }
}
