//! Encodes stripes, and reconstructs shards.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use proto::limits::BLOCK_BYTES;
use proto::{Remedy, SlotIndex};

use crate::checksum::block_checksums;
use crate::crc;
use crate::digest::{Digester, StripeDigests};
use crate::geometry::Geometry;
use crate::kernel::{Combination, Kernel};
use crate::layout::slot_index;
use crate::mask::SlotMask;
use crate::matrix::{Row, lagrange_row, local_rows};
use crate::restoration::{Restoration, Restorations};
use crate::slices::{Slices, SlicesMut};

/// Bytes of parity that are computed at a time for a comparison. They fit into the L1 cache.
const COMPARED_BYTES: usize = 16 << 10;
/// Number of codes in the cache. A cluster has a few profiles.
const KNOWN_MAX: usize = 16;
/// The alignment that non-temporal stores of vectors need.
const ALIGN_BYTES: usize = 64;

/// The code of one profile. Cloning is cheap. Between calls it caches the coefficients for recent patterns of losses. The
/// cache saves time and does not change any result.
#[derive(Clone, Debug)]
pub struct Codec {
    geometry: Geometry,
    code: Arc<Code>,
}

/// The parameters `k`, `m` and local groups.
type Numbers = (usize, usize, usize);

#[derive(Debug)]
struct Code {
    kernel: Kernel,
    /// For each slot, the coefficients of the data slots.
    generator: Vec<Row>,
    parity: Combination,
    restorations: Restorations,
}

/// A stripe's shards, by slot: `k` of data, then `m` of parity, all of one length.
///
/// All data shards share the buffer of the stripe, and all parity shards share a second buffer. A buffer is freed when
/// the last of its shards is dropped.
#[derive(Clone, Debug)]
pub struct EncodedStripe {
    shards: Vec<Bytes>,
    stripe_bytes: usize,
}

/// Why shards could not be encoded or reconstructed. [`Self::remedy`] says what the caller can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// A stripe is empty, or longer than a full stripe.
    #[error("a stripe of {bytes} bytes: expected 1 to {max}")]
    StripeLength {
        /// Bytes given.
        bytes: usize,
        /// Bytes of a full stripe.
        max: usize,
    },
    /// The number of places is not the number of slots.
    #[error("{found} shards of a stripe, expected {expected}")]
    ShardCount {
        /// Places given.
        found: usize,
        /// `k + m`.
        expected: usize,
    },
    /// A shard is empty, or its length differs from that of the first present shard.
    #[error("the shard of slot {slot} has {found} bytes, expected {expected}")]
    ShardLength {
        /// The slot.
        slot: SlotIndex,
        /// Its length.
        found: usize,
        /// The length of the first present shard, or 1 if that shard is empty.
        expected: usize,
    },
    /// Fewer than `k` shards are present.
    #[error("{present} shards of a stripe are present, {needed} are needed")]
    TooFewShards {
        /// Shards given.
        present: usize,
        /// `k`.
        needed: usize,
    },
    /// At least `k` shards are present, but they do not determine the wanted shards, because too many shards of one local
    /// group are lost.
    #[error("the shards of slots {wanted:?} do not follow from those of {present:?}")]
    WrongShards {
        /// The shards that cannot be reconstructed.
        wanted: SlotMask,
        /// Shards given.
        present: SlotMask,
    },
    /// A wanted slot does not exist in the stripe.
    #[error("slot {slot} is wanted of a stripe of {slots} slots")]
    NoSuchSlot {
        /// The slot.
        slot: SlotIndex,
        /// `k + m`.
        slots: usize,
    },
}

impl CodecError {
    /// What the caller may do.
    pub const fn remedy(&self) -> Remedy {
        match self {
            Self::TooFewShards { .. } | Self::WrongShards { .. } | Self::ShardLength { .. } => {
                Remedy::GoElsewhere
            }
            Self::StripeLength { .. } | Self::ShardCount { .. } | Self::NoSuchSlot { .. } => {
                Remedy::FixRequest
            }
        }
    }
}

impl EncodedStripe {
    /// The shards, by slot.
    pub fn shards(&self) -> &[Bytes] {
        &self.shards
    }

    /// The shards, by slot.
    pub fn into_shards(self) -> Vec<Bytes> {
        self.shards
    }

    /// Length of each shard.
    pub fn shard_bytes(&self) -> usize {
        self.shards.first().map_or(0, Bytes::len)
    }

    /// Bytes of the object in this stripe.
    pub const fn stripe_bytes(&self) -> usize {
        self.stripe_bytes
    }
}

impl Codec {
    /// The code for `geometry`, with the fastest kernel of this processor. Codes with the same parameters share their cache.
    pub fn new(geometry: Geometry) -> Self {
        static KNOWN: Mutex<Vec<(Numbers, Arc<Code>)>> = Mutex::new(Vec::new());
        let numbers = (geometry.k(), geometry.m(), geometry.local_groups().count());
        // A panic of another thread cannot leave the list in an invalid state.
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, code)) = known.iter().find(|(other, _)| *other == numbers) {
            return Self { geometry, code: code.clone() };
        }
        let made = Self::with_kernel(geometry, Kernel::chosen());
        if known.len() == KNOWN_MAX {
            known.remove(0);
        }
        known.push((numbers, made.code.clone()));
        made
    }

    /// The same code with a certain kernel, for tests and measurements.
    ///
    /// # Panics
    ///
    /// When the processor does not [support](Kernel::is_supported) it.
    pub fn with_kernel(geometry: Geometry, kernel: Kernel) -> Self {
        let generator = generator(geometry);
        let parity = Combination::new(kernel, generator[geometry.k()..].to_vec());
        let code = Code { kernel, generator, parity, restorations: Restorations::default() };
        Self { geometry, code: Arc::new(code) }
    }

    /// The profile's numbers.
    pub const fn geometry(&self) -> Geometry {
        self.geometry
    }

    /// Encodes a stripe that has `stripe.len()` bytes of the object.
    ///
    /// A full stripe is not copied: its data shards are slices of it. Of a shorter stripe, only the shard with its end is
    /// copied, and padded with zeros. Collect a stripe in a
    /// [`BytesMut`] and freeze it, or use a [`Cutter`](crate::Cutter).
    ///
    /// # Errors
    ///
    /// [`CodecError::StripeLength`] when the stripe is empty or longer than a full stripe.
    pub fn encode(&self, stripe: Bytes) -> Result<EncodedStripe, CodecError> {
        self.encode_into(stripe, fresh)
    }

    /// As [`Self::encode`], for callers with a pool of buffers. `buffer` returns a buffer of the given length for the parity;
    /// its old contents do not matter. It is not called if `k = 1`, since all shards are then the stripe itself.
    ///
    /// # Errors
    ///
    /// As [`Self::encode`].
    pub fn encode_into<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        stripe: Bytes,
        buffer: impl FnOnce(usize) -> B,
    ) -> Result<EncodedStripe, CodecError> {
        self.encode_by_range(stripe, buffer, usize::MAX, |_| ())
    }

    /// As [`Self::encode_into`], but also returns the [`block_checksums`](crate::block_checksums) of each shard.
    ///
    /// # Errors
    ///
    /// As [`Self::encode_into`].
    pub fn encode_checked<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        stripe: Bytes,
        buffer: impl FnOnce(usize) -> B,
    ) -> Result<(EncodedStripe, Vec<Vec<u32>>), CodecError> {
        self.encode_with_digests(stripe, buffer).map(|(encoded, checksums, _)| (encoded, checksums))
    }

    /// As [`Self::encode_checked`], but also returns the digests. All results are computed block by block, while the block is in
    /// the cache.
    ///
    /// # Errors
    ///
    /// As [`Self::encode`].
    pub fn encode_with_digests<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        stripe: Bytes,
        buffer: impl FnOnce(usize) -> B,
    ) -> Result<(EncodedStripe, Vec<Vec<u32>>, StripeDigests), CodecError> {
        let blocks = self.geometry.shard_bytes().div_ceil(BLOCK_BYTES);
        let mut checksums: Vec<Vec<u32>> =
            (0..self.geometry.slots()).map(|_| Vec::with_capacity(blocks)).collect();
        let data = self.data_shards(&stripe)?;
        let mut digesters: Vec<_> = data.iter().map(|shard| Digester::new(shard)).collect();
        // The digests are one block ahead, so that they reveal every later fault.
        let mut digest_block = || digesters.iter_mut().for_each(|digester| digester.advance(BLOCK_BYTES));
        digest_block();
        let encoded = self.encode_by_range(stripe, buffer, BLOCK_BYTES, |shards| {
            checksums.iter_mut().zip(shards).for_each(|(sums, block)| sums.push(crc::append(0, block)));
            digest_block();
        })?;
        let digests = StripeDigests::of_data(self, digesters.into_iter().map(Digester::finish))?;
        if self.geometry.k() == 1 {
            checksums = vec![block_checksums(&encoded.shards[0]); self.geometry.slots()];
        }
        Ok((encoded, checksums, digests))
    }

    /// A stripe's data, not encoded yet.
    pub(crate) fn data_shards(&self, stripe: &Bytes) -> Result<Vec<Bytes>, CodecError> {
        let (bytes, max) = (stripe.len(), self.geometry.stripe_bytes());
        if bytes == 0 || bytes > max {
            return Err(CodecError::StripeLength { bytes, max });
        }
        Ok(data_shards(stripe, self.geometry.k(), self.geometry.shard_bytes_for(bytes)))
    }

    /// Encodes `range_bytes` of each shard at a time, and passes each encoded range to `each`, unless `k` is 1.
    fn encode_by_range<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        stripe: Bytes,
        buffer: impl FnOnce(usize) -> B,
        range_bytes: usize,
        mut each: impl FnMut(&mut dyn Iterator<Item = &[u8]>),
    ) -> Result<EncodedStripe, CodecError> {
        let stripe_bytes = stripe.len();
        let mut shards = self.data_shards(&stripe)?;
        let bytes = shards[0].len();
        if self.geometry.k() == 1 {
            shards.resize(self.geometry.slots(), shards[0].clone());
            return Ok(EncodedStripe { shards, stripe_bytes });
        }
        let mut buffer = buffer(self.geometry.m() * bytes);
        for start in (0..bytes).step_by(range_bytes) {
            let range = start..bytes.min(start.saturating_add(range_bytes));
            let data: Slices<'_> = shards.iter().map(|shard| &shard[range.clone()]).collect();
            let parity = buffer.as_mut().chunks_exact_mut(bytes).map(|shard| &mut shard[range.clone()]);
            let mut parity: SlicesMut<'_> = parity.collect();
            self.code.parity.write(data.get(), parity.get());
            each(&mut data.get().iter().copied().chain(parity.get().iter().map(|shard| &**shard)));
        }
        shards.extend(cut(buffer.into(), bytes));
        Ok(EncodedStripe { shards, stripe_bytes })
    }

    /// Writes the parity of `data` into `parity`. The caller owns all buffers, and no memory is allocated.
    ///
    /// The code works on each byte separately: a range of bytes of the data shards determines the same range of the parity
    /// shards. So a stripe can be encoded range by range, before its end has arrived.
    ///
    /// # Errors
    ///
    /// When there are not `k` data and `m` parity shards, or they are empty or differ in length.
    pub fn encode_slices(
        &self,
        data: &[impl AsRef<[u8]>],
        parity: &mut [impl AsMut<[u8]>],
    ) -> Result<(), CodecError> {
        self.check_count(data.len() + parity.len())?;
        if data.len() != self.geometry.k() {
            return Err(CodecError::ShardCount { found: data.len(), expected: self.geometry.k() });
        }
        let (data, mut parity) = (Slices::new(data), SlicesMut::new(parity));
        let lengths = data.get().iter().map(|shard| shard.len());
        common_length((0..).zip(lengths.chain(parity.get().iter().map(|shard| shard.len()))))?;
        self.code.parity.write(data.get(), parity.get());
        Ok(())
    }

    /// Reconstructs the missing shards of `wanted`, data or parity, from the present shards.
    ///
    /// `shards` has a place for each slot, `None` for a missing shard. Present shards are only read, never copied. Other
    /// missing shards stay `None`. After an error, `shards` is unchanged. If more shards are present than necessary, those of
    /// the lowest slots are used.
    ///
    /// The code works on each byte separately, so a range of bytes of the present shards determines the same range of the
    /// wanted shards. A range read needs only the same blocks of `k` shards, not whole shards.
    ///
    /// # Errors
    ///
    /// When the number of places is not the number of slots, a wanted slot does not exist, present shards are empty or
    /// differ in length, or the present shards do not suffice.
    pub fn reconstruct(&self, shards: &mut [Option<Bytes>], wanted: SlotMask) -> Result<(), CodecError> {
        self.reconstruct_into(shards, wanted, fresh)
    }

    /// As [`Self::reconstruct`], but with memory from `buffer`, as in [`Self::encode_into`].
    ///
    /// # Errors
    ///
    /// As [`Self::reconstruct`].
    pub fn reconstruct_into<B: AsMut<[u8]> + Into<Bytes>>(
        &self,
        shards: &mut [Option<Bytes>],
        wanted: SlotMask,
        buffer: impl FnOnce(usize) -> B,
    ) -> Result<(), CodecError> {
        let Some((absent, restoration)) = self.restoration(shards, wanted)? else { return Ok(()) };
        let sources = Slices::of(shards, restoration.sources);
        let made = match sources.get() {
            [_] if self.geometry.k() == 1 => {
                let only = restoration.sources.iter().find_map(|slot| shards[usize::from(slot.0)].clone());
                vec![only.unwrap_or_default(); absent.len()]
            }
            sources => combined(&restoration.combination, sources, buffer),
        };
        for (slot, shard) in absent.iter().zip(made) {
            shards[usize::from(slot.0)] = Some(shard);
        }
        Ok(())
    }

    /// As [`Self::reconstruct`], but into buffers of the caller: `restored` has a buffer for each slot of `wanted`, and none of
    /// these slots is present. Only the first call for a pattern of losses allocates memory.
    ///
    /// # Errors
    ///
    /// As [`Self::reconstruct`], and when `restored` does not have a buffer of the shards' length for each wanted slot.
    pub fn reconstruct_slices(
        &self,
        shards: &[Option<impl AsRef<[u8]>>],
        wanted: SlotMask,
        restored: &mut [impl AsMut<[u8]>],
    ) -> Result<(), CodecError> {
        let found = self.restoration(shards, wanted)?;
        let absent = found.as_ref().map_or(SlotMask::EMPTY, |(absent, _)| *absent);
        if absent != wanted || restored.len() != wanted.len() {
            return Err(CodecError::ShardCount { found: restored.len(), expected: absent.len() });
        }
        let Some((_, restoration)) = found else { return Ok(()) };
        let (sources, mut restored) = (Slices::of(shards, restoration.sources), SlicesMut::new(restored));
        let source =
            restoration.sources.iter().zip(sources.get()).take(1).map(|(slot, shard)| (slot, shard.len()));
        let lengths = wanted.iter().zip(restored.get().iter().map(|shard| shard.len()));
        common_length(source.chain(lengths).map(|(slot, bytes)| (usize::from(slot.0), bytes)))?;
        restoration.combination.write(sources.get(), restored.get());
        Ok(())
    }

    /// The slots that [`Self::reconstruct`] reads to reconstruct `wanted` from `present`. They are as few as possible, and none
    /// of them is in `wanted`. `None` when `present` does not suffice.
    pub fn sources(&self, present: SlotMask, wanted: SlotMask) -> Option<SlotMask> {
        let present = present.difference(wanted);
        if wanted.is_empty() {
            return Some(SlotMask::EMPTY);
        }
        self.code.restoration(present, wanted).map(|restoration| restoration.sources)
    }

    /// Selects the slots to read in order to get the shards of `wanted`, directly or by reconstruction. The selection is
    /// small, and uses the shortest prefix of `candidates` that suffices. `None` when all candidates together do not suffice.
    pub fn choose(
        &self,
        candidates: impl IntoIterator<Item = SlotIndex>,
        wanted: SlotMask,
    ) -> Option<SlotMask> {
        if wanted.is_empty() {
            return Some(wanted);
        }
        let fewest = self.geometry.k() / self.geometry.local_groups().count().max(1);
        let mut present = SlotMask::EMPTY;
        candidates.into_iter().find_map(|slot| {
            present.insert(slot);
            let absent = wanted.difference(present);
            if absent.is_empty() {
                return Some(wanted);
            }
            let sources = (present.len() >= fewest).then(|| self.sources(present, absent)).flatten();
            sources.map(|sources| sources.union(wanted.difference(absent)))
        })
    }

    /// Whether the parity fits the data. `shards` has whole shards, or the same range of each shard. No memory is allocated.
    ///
    /// # Errors
    ///
    /// When the number of shards is not the number of slots, or shards are empty or differ in length.
    pub fn verify(&self, shards: &[impl AsRef<[u8]>]) -> Result<bool, CodecError> {
        self.check_count(shards.len())?;
        let shards = Slices::new(shards);
        let bytes = common_length((0..).zip(shards.get().iter().map(|shard| shard.len())))?;
        let (data, parity) = shards.get().split_at(self.geometry.k());
        let mut computed = Computed([0; COMPARED_BYTES]);
        let row_bytes = COMPARED_BYTES / parity.len() / ALIGN_BYTES * ALIGN_BYTES;
        Ok((0..bytes).step_by(row_bytes).all(|start| {
            let range = start..bytes.min(start + row_bytes);
            let data = Slices::from_iter(data.iter().map(|shard| &shard[range.clone()]));
            let rows = computed.0.chunks_exact_mut(row_bytes).take(parity.len());
            let rows = rows.map(|row| &mut row[..range.len()]);
            self.code.parity.write(data.get(), SlicesMut::from_iter(rows).get());
            let mut rows = computed.0.chunks_exact(row_bytes).zip(parity);
            rows.all(|(row, shard)| row[..range.len()] == shard[range.clone()])
        }))
    }

    /// The missing slots of `wanted`, and how to reconstruct them; `None` if none of them is missing.
    fn restoration<T: AsRef<[u8]>>(
        &self,
        shards: &[Option<T>],
        wanted: SlotMask,
    ) -> Result<Option<(SlotMask, Arc<Restoration>)>, CodecError> {
        self.check_count(shards.len())?;
        let slots = self.geometry.slots();
        if let Some(slot) = wanted.difference(SlotMask::first(slots)).iter().next() {
            return Err(CodecError::NoSuchSlot { slot, slots });
        }
        let lengths = shards
            .iter()
            .enumerate()
            .filter_map(|(slot, shard)| Some((slot, shard.as_ref()?.as_ref().len())));
        common_length(lengths)?;
        let present = (0..slots).filter(|slot| shards[*slot].is_some()).map(slot_index).collect();
        let absent = wanted.difference(present);
        if absent.is_empty() {
            return Ok(None);
        }
        let needed = self.geometry.k();
        match self.code.restoration(present, absent) {
            Some(restoration) => Ok(Some((absent, restoration))),
            None if present.len() < needed => {
                Err(CodecError::TooFewShards { present: present.len(), needed })
            }
            None => Err(CodecError::WrongShards { wanted: absent, present }),
        }
    }

    fn check_count(&self, found: usize) -> Result<(), CodecError> {
        let expected = self.geometry.slots();
        if found == expected { Ok(()) } else { Err(CodecError::ShardCount { found, expected }) }
    }
}

impl Code {
    fn restoration(&self, present: SlotMask, absent: SlotMask) -> Option<Arc<Restoration>> {
        self.restorations.get(self.kernel, &self.generator, present, absent)
    }
}

/// Buffers for computed parity. Each is aligned for vectors.
#[repr(align(64))]
struct Computed([u8; COMPARED_BYTES]);

/// The generator matrix: the unit matrix, and the rows of parity.
fn generator(geometry: Geometry) -> Vec<Row> {
    let data: Vec<u8> = (0..geometry.k()).map(|slot| slot_index(slot).0).collect();
    let unit = data.iter().map(|slot| data.iter().map(|other| u8::from(other == slot)).collect());
    if geometry.local_groups().count() > 0 {
        return unit.chain(local_rows(geometry.k())).collect();
    }
    let parity = geometry.k()..geometry.slots();
    unit.chain(parity.map(|slot| lagrange_row(&data, slot_index(slot).0))).collect()
}

/// Cuts the stripe into `k` shards, padded with zeros.
fn data_shards(stripe: &Bytes, k: usize, shard_bytes: usize) -> Vec<Bytes> {
    let mut shards: Vec<Bytes> = (0..stripe.len() / shard_bytes)
        .map(|slot| stripe.slice(slot * shard_bytes..(slot + 1) * shard_bytes))
        .collect();
    if shards.len() < k {
        // One buffer has the shard with the stripe's end, and a shard of zeros that all following slots share.
        let tail = &stripe[shards.len() * shard_bytes..];
        let mut padded = BytesMut::zeroed(2 * shard_bytes);
        padded[..tail.len()].copy_from_slice(tail);
        let padded = padded.freeze();
        shards.push(padded.slice(..shard_bytes));
        shards.resize(k, padded.slice(shard_bytes..));
    }
    shards
}

/// Computes the shards of `combination` from `inputs`, in one buffer.
fn combined<B: AsMut<[u8]> + Into<Bytes>>(
    combination: &Combination,
    inputs: &[&[u8]],
    buffer: impl FnOnce(usize) -> B,
) -> Vec<Bytes> {
    let (outputs, bytes) = (combination.outputs(), inputs[0].len());
    let mut buffer = buffer(outputs * bytes);
    combination.write(inputs, buffer.as_mut().chunks_exact_mut(bytes).collect::<SlicesMut<'_>>().get());
    cut(buffer.into(), bytes).collect()
}

/// Cuts a buffer into shards of `bytes` bytes.
fn cut(buffer: Bytes, bytes: usize) -> impl Iterator<Item = Bytes> {
    (0..buffer.len() / bytes).map(move |shard| buffer.slice(shard * bytes..(shard + 1) * bytes))
}

/// Memory that is aligned for vectors.
fn fresh(bytes: usize) -> BytesMut {
    // Zeroed pages from the allocator are cheaper than filling a buffer with zeros.
    let mut buffer = BytesMut::zeroed(bytes + ALIGN_BYTES);
    buffer.advance(buffer.as_ptr().align_offset(ALIGN_BYTES));
    buffer.truncate(bytes);
    buffer
}

/// The common length of the shards; 1 without shards.
fn common_length(mut shards: impl Iterator<Item = (usize, usize)>) -> Result<usize, CodecError> {
    let mut common = None;
    shards.try_for_each(|(slot, found)| {
        let expected = *common.get_or_insert(found.max(1));
        if found == expected {
            Ok(())
        } else {
            Err(CodecError::ShardLength { slot: slot_index(slot), found, expected })
        }
    })?;
    Ok(common.unwrap_or(1))
}
