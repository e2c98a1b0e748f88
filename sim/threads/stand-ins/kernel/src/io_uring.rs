//! The items of the crate `io-uring` that the ring uses. This kernel supports everything, and its queues are never full.

#![allow(missing_docs, reason = "the names and their meanings are those of `io-uring`")]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;

use crate::Kernel;
use crate::io::Errno;
use crate::model::{Completion, Entry, Wait};

#[derive(Default)]
pub struct IoUring {
    submissions: RefCell<Vec<Entry>>,
    completions: RefCell<VecDeque<Completion>>,
}

/// The ring serves as its own submitter and submission queue.
impl IoUring {
    pub fn builder() -> Builder {
        Builder
    }

    pub fn submitter(&self) -> &Self {
        self
    }

    pub fn submission(&mut self) -> &Self {
        self
    }

    pub fn completion(&mut self) -> impl Iterator<Item = Completion> {
        std::iter::from_fn(|| self.completions.get_mut().pop_front())
    }

    pub fn register_probe(&self, _probe: &mut Probe) -> io::Result<()> {
        Ok(())
    }

    pub fn register_files_sparse(&self, _slots: u32) -> io::Result<()> {
        Ok(())
    }

    pub fn register_files_update(&self, slot: u32, &[file]: &[RawFd; 1]) -> io::Result<usize> {
        Kernel::get().register(slot, file);
        Ok(1)
    }

    pub fn push(&self, entry: &Entry) -> io::Result<()> {
        self.submissions.borrow_mut().push(*entry);
        Ok(())
    }

    pub fn submit(&self) -> io::Result<usize> {
        self.enter(Wait::No)
    }

    pub fn submit_and_wait(&self, completions: usize) -> io::Result<usize> {
        assert_eq!(completions, 1, "the model waits for one completion");
        self.enter(Wait::ForEver)
    }

    pub fn submit_with_args(&self, completions: usize, arguments: &types::SubmitArgs) -> io::Result<usize> {
        assert_eq!(completions, 1, "the model waits for one completion");
        self.enter(arguments.limit.map_or(Wait::ForEver, Wait::AtMost))
    }

    fn enter(&self, wait: Wait) -> io::Result<usize> {
        let entries = self.submissions.take();
        let submitted = entries.len();
        let completions = Kernel::get().enter(entries, wait);
        if completions.is_empty() && matches!(wait, Wait::AtMost(_)) {
            return Err(io::Error::from_raw_os_error(Errno::TIME.0));
        }
        self.completions.borrow_mut().extend(completions);
        Ok(submitted)
    }
}

impl Drop for IoUring {
    fn drop(&mut self) {
        Kernel::get().close_ring();
    }
}

pub struct Builder;

impl Builder {
    pub fn setup_single_issuer(self) -> Self {
        self
    }

    pub fn setup_defer_taskrun(self) -> Self {
        self
    }

    pub fn setup_taskrun_flag(self) -> Self {
        self
    }

    pub fn build(self, _entries: u32) -> io::Result<IoUring> {
        Ok(IoUring::default())
    }
}

#[derive(Default)]
pub struct Probe(());

impl Probe {
    pub fn new() -> Self {
        Self(())
    }

    pub fn is_supported(&self, _code: u8) -> bool {
        true
    }
}

/// An entry serves as its own builder.
impl Entry {
    pub fn offset(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    pub fn flags(self, _flags: types::FsyncFlags) -> Self {
        self
    }

    pub fn build(self) -> Self {
        self
    }

    pub fn user_data(self, mark: u64) -> Self {
        Self { mark, ..self }
    }
}

impl Completion {
    pub fn result(&self) -> i32 {
        self.result
    }

    pub fn user_data(&self) -> u64 {
        self.mark
    }
}

pub mod squeue {
    pub use crate::model::Entry;
}

#[allow(clippy::new_ret_no_self, reason = "an entry serves as its own builder")]
pub mod opcode {
    use crate::model::{Entry, Operation, Target};

    pub struct Read;
    pub struct Write;
    pub struct Fsync;

    impl Read {
        pub const CODE: u8 = 22;

        pub fn new(file: impl Into<Target>, buffer: *mut u8, bytes: u32) -> Entry {
            entry(Operation::Read, file.into(), Some(buffer.addr()), bytes)
        }
    }

    impl Write {
        pub const CODE: u8 = 23;

        pub fn new(file: impl Into<Target>, buffer: *const u8, bytes: u32) -> Entry {
            entry(Operation::Write, file.into(), Some(buffer.addr()), bytes)
        }
    }

    impl Fsync {
        pub const CODE: u8 = 3;

        pub fn new(file: impl Into<Target>) -> Entry {
            entry(Operation::Flush, file.into(), None, 0)
        }
    }

    fn entry(operation: Operation, target: Target, buffer: Option<usize>, bytes: u32) -> Entry {
        Entry { operation, target, buffer, bytes, offset: 0, mark: 0 }
    }
}

pub mod types {
    use std::os::fd::RawFd;
    use std::time::Duration;

    use crate::model::Target;

    pub struct Fd(pub RawFd);
    pub struct Fixed(pub u32);

    impl From<Fd> for Target {
        fn from(file: Fd) -> Self {
            Self::Descriptor(file.0)
        }
    }

    impl From<Fixed> for Target {
        fn from(slot: Fixed) -> Self {
            Self::Slot(slot.0)
        }
    }

    pub enum FsyncFlags {
        DATASYNC,
    }

    pub type Timespec = Duration;

    #[derive(Default)]
    pub struct SubmitArgs {
        pub(super) limit: Option<Duration>,
    }

    impl SubmitArgs {
        pub fn new() -> Self {
            Self::default()
        }

        pub fn timespec(self, limit: &Timespec) -> Self {
            Self { limit: Some(*limit) }
        }
    }
}
