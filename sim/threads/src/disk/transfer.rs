//! Stands in for a transfer. It takes one call of the kernel, and only claims its size.

use rustix::io::Errno;

#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    ToDisk,
    #[expect(dead_code, reason = "the ring treats reads like writes")]
    FromDisk,
}

pub(super) enum Next {
    #[expect(dead_code, reason = "only the thread of the disk sees a short call")]
    Call,
    End(Result<(), Errno>),
}

#[derive(Debug)]
pub(super) struct Transfer {
    offset: u64,
    bytes: usize,
    buffer: Box<[u8; 1]>,
}

impl Transfer {
    pub(super) fn write(offset: u64, bytes: usize) -> Self {
        Self { offset, bytes, buffer: Box::default() }
    }

    pub(super) fn direction(&self) -> Direction {
        Direction::ToDisk
    }

    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn rest(&mut self) -> Result<(u64, &mut [u8]), Errno> {
        Ok((self.offset, &mut self.buffer[..]))
    }

    pub(super) fn called(&mut self, result: Result<usize, Errno>) -> Next {
        Next::End(result.map(drop))
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        assert!(!kernel::is_lent(self.buffer.as_ptr().addr()), "a buffer is freed while the kernel has it");
    }
}
