//! Copies into memory that the processor does not read again, such as the buffers of disk writes.

/// Copies `from` into `to`, which has the same length, with non-temporal stores if the processor has them. These stores
/// bypass the caches: they do not read the target first, and do not evict other data. Large copies take half the time. Use a
/// normal copy for data that is read again soon.
///
/// # Panics
///
/// When the lengths differ.
pub fn copy_past_caches(to: &mut [u8], from: &[u8]) {
    assert_eq!(to.len(), from.len(), "bytes to copy, and room for them");
    #[cfg(target_arch = "x86_64")]
    stream(to, from);
    #[cfg(not(target_arch = "x86_64"))]
    to.copy_from_slice(from);
}

#[cfg(target_arch = "x86_64")]
fn stream(to: &mut [u8], from: &[u8]) {
    use std::arch::x86_64::{__m128i, _mm_loadu_si128, _mm_sfence, _mm_stream_si128};
    // Only whole cache lines can bypass the caches.
    let start = to.as_ptr().align_offset(LINE_BYTES).min(to.len());
    let (to_first, to) = to.split_at_mut(start);
    let (first, from) = from.split_at(start);
    let ((to, to_last), (from, last)) = (to.as_chunks_mut::<LINE_BYTES>(), from.as_chunks::<LINE_BYTES>());
    to_first.copy_from_slice(first);
    for (to, from) in to.iter_mut().zip(from) {
        let (to, from) = (to.as_mut_ptr().cast::<__m128i>(), from.as_ptr().cast::<__m128i>());
        // SAFETY: both are 64 bytes, one borrowed for writing and at a multiple of 64. Every x86-64 has the instructions.
        #[allow(unsafe_code)]
        unsafe {
            for quarter in 0..4 {
                _mm_stream_si128(to.add(quarter), _mm_loadu_si128(from.add(quarter)));
            }
        }
    }
    to_last.copy_from_slice(last);
    // SAFETY: every x86-64 has it. Other threads see the streamed bytes before all later writes.
    #[allow(unsafe_code)]
    unsafe {
        _mm_sfence();
    }
}

#[cfg(target_arch = "x86_64")]
const LINE_BYTES: usize = 64;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// All bytes are copied for any alignment of source and target, and no byte outside the target changes.
        #[test]
        fn copies(bytes in prop::collection::vec(any::<u8>(), 0..1000), (skip, at) in (0..64_usize, 0..64_usize)) {
            let from = &bytes[skip.min(bytes.len())..];
            let mut room = vec![0x5a; at + from.len() + 70];
            copy_past_caches(&mut room[at..at + from.len()], from);
            prop_assert_eq!(&room[at..at + from.len()], from);
            prop_assert!(room[..at].iter().chain(&room[at + from.len()..]).all(|byte| *byte == 0x5a));
        }
    }
}
