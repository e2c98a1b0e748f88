//! The memory of buffers that are no longer in use.
//!
//! Fresh memory from the system costs a page fault and a cleared page for every 4 KiB. This takes several times
//! as long as copying the bytes or computing their checksum. Moreover, 1 MiB of fresh memory is spread over
//! hundreds of physical places, and the kernel and the device must be told of each place in every transfer.
//!
//! So buffers are pieces of slabs. Each class of sizes has one slab, or [more](allow_growth). A slab is taken from the system as a
//! whole when its first piece is needed, and is then kept. A slab is virtual memory until its pieces are used.
//! The system may be asked to back large slabs with huge pages ([`advise`]). A buffer has memory of its own
//! when its class has no free piece, or when the buffer is larger than any class. This memory goes back to the
//! system.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

use bytes::BytesMut;

use super::ALIGN_BYTES;
use crate::Lock;

/// Number of classes: pieces of 4 KiB to 8 MiB. All but the smallest have one more page, for the header of a
/// stored record.
const CLASSES: u32 = 12;
/// Slab sizes: for classes up to 128 KiB, for classes up to 512 KiB, and for the other classes.
const SMALL_BYTES: usize = 4 << 20;
const MIDDLE_BYTES: usize = 16 << 20;
const LARGE_BYTES: usize = 32 << 20;
/// Slabs begin at a multiple of this size, as huge pages do.
const SLAB_ALIGN_BYTES: usize = 2 << 20;

static POOL: LazyLock<Vec<Class>> = LazyLock::new(|| (0..CLASSES).map(Class::new).collect());
static ADVICE: OnceLock<fn(&mut [u8])> = OnceLock::new();
/// The bytes that further slabs may still take.
static GROWTH_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Lets classes that run out of pieces take further slabs, of this many bytes in all.
pub fn allow_growth(bytes: usize) {
    GROWTH_BYTES.store(bytes, Ordering::Relaxed);
}

/// Passes every large slab that is created from now on to `advice`, before the slab is used. Only the first
/// call counts.
pub fn advise(advice: fn(&mut [u8])) {
    // A second call changes nothing: the first advice is as good.
    ADVICE.set(advice).ok();
}

/// The memory of a buffer. It is aligned and has at least the requested size.
#[derive(Default)]
pub(super) struct Memory {
    pub(super) bytes: BytesMut,
    is_of_slab: bool,
}

/// Pieces of one size.
struct Class {
    piece_bytes: usize,
    slab_bytes: usize,
    /// The pieces that are not in use; none while there is no slab. The piece that was used last is taken first: its memory is
    /// in the caches, and pieces that were never used take no memory.
    free: Lock<Option<Vec<BytesMut>>>,
}

impl Class {
    fn new(class: u32) -> Self {
        let slab_bytes = match class {
            0..=5 => SMALL_BYTES,
            6..=7 => MIDDLE_BYTES,
            _ => LARGE_BYTES,
        };
        let piece_bytes = if class == 0 { ALIGN_BYTES } else { (ALIGN_BYTES << class) + ALIGN_BYTES };
        Self { piece_bytes, slab_bytes, free: Lock::new(None) }
    }

    fn take(&self) -> Option<BytesMut> {
        let mut free = self.free.lock();
        let free = free.get_or_insert_with(|| self.make());
        let spend = |left: usize| left.checked_sub(self.slab_bytes);
        if free.is_empty() && GROWTH_BYTES.try_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok() {
            *free = self.make();
        }
        free.pop()
    }

    /// A new slab, in pieces.
    fn make(&self) -> Vec<BytesMut> {
        let mut slab = aligned(self.slab_bytes, SLAB_ALIGN_BYTES);
        if self.slab_bytes > SMALL_BYTES
            && let Some(advice) = ADVICE.get()
        {
            advice(&mut slab);
        }
        (0..self.slab_bytes / self.piece_bytes).map(|_| slab.split_to(self.piece_bytes)).collect()
    }
}

/// Returns memory for `bytes` bytes. The bytes are zero or have old content.
pub(super) fn take(bytes: usize) -> Memory {
    let class = POOL.iter().find(|class| bytes <= class.piece_bytes);
    match class.and_then(Class::take) {
        Some(bytes) => Memory { bytes, is_of_slab: true },
        None => Memory { bytes: aligned(bytes, ALIGN_BYTES), is_of_slab: false },
    }
}

/// Takes back the memory of a buffer.
pub(super) fn give(memory: Memory) {
    let class = POOL.iter().find(|class| memory.bytes.len() == class.piece_bytes);
    if memory.is_of_slab
        && let Some(class) = class
    {
        class.free.lock().get_or_insert_default().push(memory.bytes);
    }
}

/// Returns zero bytes at a multiple of `align`. Fresh memory from the system is zero already, and is not
/// touched.
fn aligned(bytes: usize, align: usize) -> BytesMut {
    let mut memory = BytesMut::zeroed(bytes + align);
    let skipped = memory.as_ptr().addr().wrapping_neg() % align;
    drop(memory.split_to(skipped));
    memory.truncate(bytes);
    memory
}
