//! Shared state whose accesses Loom can reorder.
//!
//! Loom's objects live for one schedule, so they cannot be the values of statics. The types for statics keep their values in
//! Loom's table instead, and each schedule begins with fresh ones.

use std::marker::PhantomData;
use std::ops::Deref;

use loom::lazy_static::Lazy;

/// Loom does not see its counts. No checked file decides anything by them.
pub use std::sync::Arc;

/// A static that is initialised at its first use in each schedule.
pub struct LazyLock<T>(Lazy<T>);

impl<T> LazyLock<T> {
    /// The result has to be the value of a static.
    pub const fn new(init: fn() -> T) -> Self {
        Self(Lazy { init, _p: PhantomData })
    }
}

impl<T: 'static> Deref for LazyLock<T> {
    type Target = T;

    #[allow(unsafe_code)]
    fn deref(&self) -> &T {
        // SAFETY: Loom keeps only the address, as the key of the value. It uses the reference during this call alone.
        let key: &'static Lazy<T> = unsafe { &*std::ptr::from_ref(&self.0) };
        key.get()
    }
}

/// A value that is set once.
#[derive(Debug)]
pub struct OnceLock<T> {
    value: std::sync::OnceLock<T>,
    /// Makes each access a step of the schedule.
    step: Option<loom::sync::Mutex<()>>,
}

impl<T> Default for OnceLock<T> {
    fn default() -> Self {
        Self { value: std::sync::OnceLock::new(), step: Some(loom::sync::Mutex::new(())) }
    }
}

impl<T> OnceLock<T> {
    /// For a static that is set before any thread starts. Loom does not see it, and it keeps its value in later schedules.
    pub const fn new() -> Self {
        Self { value: std::sync::OnceLock::new(), step: None }
    }

    /// The value, if it is set.
    pub fn get(&self) -> Option<&T> {
        let _step = self.step.as_ref().map(|step| step.lock());
        self.value.get()
    }

    /// Sets the value, or returns it if there is one already.
    pub fn set(&self, value: T) -> Result<(), T> {
        let _step = self.step.as_ref().map(|step| step.lock());
        self.value.set(value)
    }
}

/// Atomics under Loom's memory model, in which a load may return an old value.
pub mod atomic {
    use std::ops::Deref;

    pub use loom::sync::atomic::{AtomicU64, Ordering};

    use super::LazyLock;

    /// A static counter.
    pub struct AtomicUsize(LazyLock<loom::sync::atomic::AtomicUsize>);

    impl AtomicUsize {
        /// The result has to be the value of a static.
        pub const fn new(value: usize) -> Self {
            assert!(value == 0, "a static counter has to begin at zero");
            Self(LazyLock::new(Default::default))
        }
    }

    impl Deref for AtomicUsize {
        type Target = loom::sync::atomic::AtomicUsize;

        fn deref(&self) -> &Self::Target {
            &self.0
        }
    }
}

/// A channel for a single message.
pub mod mpsc {
    use loom::sync::mpsc::{Receiver, Sender};

    /// Loom's channel has no bound, which makes no difference for one message.
    pub fn sync_channel<T>(_bound: usize) -> (Sender<T>, Receiver<T>) {
        loom::sync::mpsc::channel()
    }
}
