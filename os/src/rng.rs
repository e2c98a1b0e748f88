//! Randomness, from the kernel.

use std::hash::{BuildHasher, RandomState};

use env::Rng;

use crate::fatal;

/// The kernel's generator, which waits at boot until it is seeded and cannot run dry.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsRng;

impl OsRng {
    /// The kernel's generator.
    pub fn new() -> Self {
        Self
    }
}

impl Rng for OsRng {
    /// Ends the process if the kernel has no randomness to give: identifiers that can be guessed or
    /// repeat would be worse.
    fn fill(&self, bytes: &mut [u8]) {
        if let Err(error) = getrandom::fill(bytes) {
            fatal::end(&format!("the kernel gives no randomness: {error}"));
        }
    }

    /// Each `RandomState` has other keys, and only the first one of a thread asks the kernel.
    fn guessable_u64(&self) -> u64 {
        RandomState::new().hash_one(0)
    }
}
