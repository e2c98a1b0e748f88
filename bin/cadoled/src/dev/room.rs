//! Fits a new development cluster into a file system that is nearly full.
//!
//! A disk without a capacity has the size of its file system, and allocates four segments in proportion to that size. Twelve such
//! disks on a file system of 500 GB take 6 GiB while they are empty, however little is free.

use std::path::Path;

use anyhow::ensure;
use launcher::Shape;
use proto::ByteSize;

/// The least capacity of a disk. Its segments then have 8 MiB, as on all disks of up to 32 GiB.
const DISK_BYTES_MIN: u64 = 512 << 20;

/// Parses the value of `--disk-size` into bytes.
pub(super) fn parse_disk_size(text: &str) -> anyhow::Result<u64> {
    let ByteSize(bytes) = text.parse()?;
    ensure!(bytes >= DISK_BYTES_MIN, "a disk needs at least {}", ByteSize(DISK_BYTES_MIN));
    Ok(bytes)
}

/// The shape for a new cluster in the existing directory `dir`. A capacity that the user has chosen stays.
pub(super) fn fit(shape: &Shape, dir: &Path) -> Shape {
    if shape.disk_bytes.is_some() {
        return shape.clone();
    }
    let Ok(found) = rustix::fs::statvfs(dir) else { return shape.clone() };
    let capacity_bytes = found.f_blocks.saturating_mul(found.f_frsize);
    let available_bytes = found.f_bavail.saturating_mul(found.f_frsize);
    let disks = shape.racks * shape.nodes_per_rack * shape.disks;
    Shape { disk_bytes: disk_bytes(capacity_bytes, available_bytes, disks.into()), ..shape.clone() }
}

/// Disks get equal shares of the free space if less than a quarter of the file system is free. Otherwise they need no limit.
fn disk_bytes(capacity_bytes: u64, available_bytes: u64, disks: u64) -> Option<u64> {
    if available_bytes >= capacity_bytes / 4 {
        return None;
    }
    Some((available_bytes / disks).max(DISK_BYTES_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a nearly full file system limits the disks, and never to a size that is useless.
    #[test]
    fn disks_share_the_last_free_space() {
        assert_eq!(disk_bytes(500 << 30, 200 << 30, 12), None);
        assert_eq!(disk_bytes(500 << 30, 24 << 30, 12), Some(2 << 30));
        assert_eq!(disk_bytes(500 << 30, 1 << 30, 12), Some(DISK_BYTES_MIN));
    }

    #[test]
    fn a_useless_disk_size_is_refused() {
        assert_eq!(parse_disk_size("512MiB").unwrap(), DISK_BYTES_MIN);
        assert!(parse_disk_size("511MiB").unwrap_err().to_string().contains("at least 512 MiB"));
    }
}
