//! `--shard-size auto`. On a hard disk, a shard of 1 MiB takes less time than the seek before it, so such disks get larger ones.
//!
//! A profile keeps its size for good. Its creation often follows the first start of the nodes at once, before they have reported
//! their devices. So the choice waits for those reports, and says why it stays with small shards.

use std::time::Duration;

use proto::{ProfileName, wire};

use crate::shared::output::note;
use crate::shared::session::Session;

const SMALL_BYTES: u32 = 1 << 20;
/// Each put and each get keeps a stripe in memory.
const STRIPE_BYTES_MAX: u64 = 32 << 20;
/// The end of a segment stays empty if the next shard does not fit.
const SHARDS_IN_SEGMENT_MIN: u64 = 100;
/// A node reports its devices within three heartbeats, unless their file system hides them.
const POLL: Duration = Duration::from_millis(500);
const POLLS_MAX: u32 = 20;

#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Bytes(u32),
    /// This disk has no platters.
    Solid(u32),
    /// This disk serves, but its kind or its size is not known.
    Unknown(u32),
}

/// The bytes of a shard for a profile with `k` data shards.
pub(super) async fn suitable(session: &Session, name: &ProfileName, k: u32) -> anyhow::Result<u32> {
    let admin = session.admin().await?;
    let mut polls = 0;
    let reason = loop {
        match choose(&admin.status().await?, name, k) {
            Choice::Bytes(bytes) => return Ok(bytes),
            Choice::Solid(disk) => break format!("disk {disk} is not a hard disk"),
            Choice::Unknown(disk) if polls == POLLS_MAX => {
                break format!("disk {disk} does not report whether it is a hard disk");
            }
            Choice::Unknown(_) => polls += 1,
        }
        tokio::time::sleep(POLL).await;
    };
    note(&format!("shards have 1 MiB, since {reason}; on hard disks, --shard-size 4MiB saves seeks"));
    Ok(SMALL_BYTES)
}

/// An existing profile keeps its size, so that its creation can be repeated.
fn choose(status: &wire::GetStatusReply, name: &ProfileName, k: u32) -> Choice {
    if let Some(existing) = status.profiles.iter().find(|profile| profile.name == name.as_str()) {
        return Choice::Bytes(existing.shard_bytes);
    }
    let mut segments_bytes = Vec::new();
    let mut unknown = None;
    for (disk, of_disk) in monitor::summary::served_disks(status) {
        let segment_bytes = of_disk.report.as_ref().and_then(|report| report.shard_bytes_max);
        match (of_disk.device(), segment_bytes) {
            (Some(device), _) if !device.is_rotating => return Choice::Solid(disk.id),
            (Some(_), Some(bytes)) => segments_bytes.push(bytes),
            _ if disk.health() == wire::Health::Up => unknown = Some(disk.id),
            // A dead disk will not report, and is probably like the others.
            _ => {}
        }
    }
    if let Some(disk) = unknown {
        return Choice::Unknown(disk);
    }
    let segment_bytes = segments_bytes.into_iter().min().unwrap_or(0);
    let fits = |shard_bytes: &u32| {
        let shard_bytes = u64::from(*shard_bytes);
        shard_bytes * u64::from(k) <= STRIPE_BYTES_MAX && shard_bytes * SHARDS_IN_SEGMENT_MIN <= segment_bytes
    };
    Choice::Bytes([4 << 20, 2 << 20].into_iter().find(fits).unwrap_or(SMALL_BYTES))
}

#[cfg(test)]
mod tests {
    use wire::Health;

    use super::*;

    fn unreported(health: Health) -> wire::DiskStatus {
        wire::DiskStatus {
            disk: Some(wire::Disk { id: 7, health: health.into(), ..Default::default() }),
            report: Some(wire::DiskReport::default()),
            ..Default::default()
        }
    }

    fn disk(is_rotating: bool, segment_mib: u64) -> wire::DiskStatus {
        let report = wire::DiskReport {
            shard_bytes_max: Some((segment_mib << 20) - 12_288),
            device: Some(wire::Device { is_rotating, ..Default::default() }),
            ..Default::default()
        };
        wire::DiskStatus { report: Some(report), ..unreported(Health::Up) }
    }

    fn choice(disks: &[wire::DiskStatus], k: u32) -> Choice {
        let status = wire::GetStatusReply { disks: disks.to_vec(), ..Default::default() };
        choose(&status, &"main".parse().unwrap(), k)
    }

    fn mib(count: u32) -> Choice {
        Choice::Bytes(count << 20)
    }

    /// Only large hard disks get large shards, and a wide code gets smaller ones.
    #[test]
    fn shards_fit_the_disks() {
        assert_eq!([4, 8, 14, 20].map(|k| choice(&[disk(true, 4096)], k)), [4, 4, 2, 1].map(mib));
        assert_eq!(choice(&[disk(true, 4096), disk(true, 256)], 4), mib(2));
        assert_eq!(choice(&[disk(true, 64)], 4), mib(1));
        assert_eq!(choice(&[disk(true, 4096), disk(false, 4096)], 4), Choice::Solid(7));
        assert_eq!(choice(&[], 4), mib(1));
    }

    /// A node that has just started is waited for. A dead disk does not make the shards small.
    #[test]
    fn a_missing_report_is_no_solid_disk() {
        assert_eq!(choice(&[disk(true, 4096), unreported(Health::Up)], 4), Choice::Unknown(7));
        assert_eq!(choice(&[disk(true, 4096), unreported(Health::Down)], 4), mib(4));
        assert_eq!(choice(&[unreported(Health::Up), disk(false, 4096)], 4), Choice::Solid(7));
    }

    #[test]
    fn a_repeated_command_keeps_the_size() {
        let profile =
            wire::ProfileSpace { name: "main".to_owned(), shard_bytes: 1 << 20, ..Default::default() };
        let status = wire::GetStatusReply {
            disks: vec![disk(true, 4096)],
            profiles: vec![profile],
            ..Default::default()
        };
        assert_eq!(choose(&status, &"main".parse().unwrap(), 4), mib(1));
    }
}
