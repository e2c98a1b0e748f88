//! The items of the crate `rustix` that the ring uses.

#![allow(missing_docs, reason = "the names and their meanings are those of `rustix`")]

pub mod fd {
    use std::os::fd::{AsRawFd, RawFd};

    #[derive(Debug)]
    pub struct OwnedFd(pub(crate) RawFd);

    impl AsRawFd for OwnedFd {
        fn as_raw_fd(&self) -> RawFd {
            self.0
        }
    }
}

pub mod event {
    use super::fd::OwnedFd;
    use super::io::Errno;
    use crate::model::BELL;

    pub enum EventfdFlags {
        CLOEXEC,
    }

    pub fn eventfd(_count: u32, _flags: EventfdFlags) -> Result<OwnedFd, Errno> {
        Ok(OwnedFd(BELL))
    }
}

pub mod io {
    use std::fmt;

    use super::fd::OwnedFd;
    use crate::Kernel;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Errno(pub(crate) i32);

    impl Errno {
        pub const INTR: Self = Self(4);
        pub const IO: Self = Self(5);
        pub const AGAIN: Self = Self(11);
        pub const BUSY: Self = Self(16);
        pub const TIME: Self = Self(62);

        pub fn from_raw_os_error(number: i32) -> Self {
            Self(number)
        }

        pub fn from_io_error(error: &std::io::Error) -> Option<Self> {
            error.raw_os_error().map(Self)
        }
    }

    impl fmt::Display for Errno {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "error {}", self.0)
        }
    }

    /// The bell is the only `OwnedFd`.
    pub fn write(_bell: &OwnedFd, bytes: &[u8]) -> Result<usize, Errno> {
        Kernel::get().ring_bell();
        Ok(bytes.len())
    }
}
