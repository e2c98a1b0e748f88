//! `--shard-size auto`. On a hard disk, a shard of 1 MiB takes less time than the seek before it, so such disks get larger ones.
//!
//! A profile keeps its size for good. Its creation often follows the first start of the nodes at once, before they have reported
//! their devices. So the choice waits for those reports, and says why it stays with small shards.

use std::time::Duration;

use client::Admin;
use os::Host;
use proto::{ProfileName, wire};

use crate::shared::output::{domain, size};

const SMALL_BYTES: u32 = 1 << 20;
/// Each put and each get keeps a stripe in memory.
const STRIPE_BYTES_MAX: u64 = 32 << 20;
/// The end of a segment stays empty if the next shard does not fit.
const SHARDS_IN_SEGMENT_MIN: u64 = 100;
const POLL: Duration = Duration::from_millis(500);
/// A node reports its devices within three heartbeats, unless their file system hides them.
const POLLS_MAX: u32 = 20;

/// The size that `auto` stands for.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    /// The size that the shards would have if all disks were hard disks.
    hard_disk_bytes: u32,
    obstacle: Option<Obstacle>,
}

/// A disk that keeps the shards small.
#[derive(Debug, PartialEq, Eq)]
enum Obstacle {
    /// This disk has no platters.
    Solid(u32),
    /// This disk serves, but its kind or its size is not known.
    Unknown(u32),
}

impl Choice {
    pub(super) fn bytes(&self) -> u32 {
        if self.obstacle.is_some() { SMALL_BYTES } else { self.hard_disk_bytes }
    }

    /// Says why the created profile has small shards, and how to get larger ones. A controller or a virtual machine may hide
    /// the platters, so only the operator knows whether that is worth it.
    pub(super) fn notes(&self, created: &wire::CreateProfile) -> Vec<String> {
        let reason = match self.obstacle {
            None => return Vec::new(),
            Some(Obstacle::Solid(disk)) => format!("disk {disk} reports that it is not a hard disk"),
            Some(Obstacle::Unknown(disk)) => format!("disk {disk} does not report whether it is a hard disk"),
        };
        let mut notes = vec![format!("shards have {}, since {reason}", size(SMALL_BYTES.into()))];
        if self.hard_disk_bytes > SMALL_BYTES {
            notes.push(format!(
                "if all disks are hard disks, shards of {} save seeks. A profile keeps its size, so replace it now, before a bucket uses it:",
                size(self.hard_disk_bytes.into())
            ));
            notes.push(format!("  clusterctl profile rm {}", created.name));
            notes.push(format!("  {}", create_command(created, self.hard_disk_bytes)));
        }
        notes
    }
}

/// The command that creates the same profile with other shards.
fn create_command(profile: &wire::CreateProfile, shard_bytes: u32) -> String {
    let wire::CreateProfile { name, k, m, local_groups, .. } = profile;
    let mut command = format!("clusterctl profile create {name} --k {k} --m {m}");
    if *local_groups > 0 {
        command += &format!(" --local-groups {local_groups}");
    }
    if profile.further_disks > 0 {
        command += &format!(" --further-disks {}", profile.further_disks);
    }
    if profile.refuse_below_policy {
        command += " --refuse-below-policy";
    }
    format!(
        "{command} --failure-domain {} --shard-size {}MiB",
        domain(profile.failure_domain),
        shard_bytes >> 20
    )
}

/// Chooses the size for a profile with `k` data shards.
pub(super) async fn suitable(admin: &Admin<Host>, name: &ProfileName, k: u32) -> anyhow::Result<Choice> {
    let mut choice = choose(&admin.status().await?, name, k);
    for _ in 0..POLLS_MAX {
        if !matches!(choice.obstacle, Some(Obstacle::Unknown(_))) {
            break;
        }
        tokio::time::sleep(POLL).await;
        choice = choose(&admin.status().await?, name, k);
    }
    Ok(choice)
}

/// An existing profile keeps its size, so that its creation can be repeated.
fn choose(status: &wire::GetStatusReply, name: &ProfileName, k: u32) -> Choice {
    if let Some(existing) = status.profiles.iter().find(|profile| profile.name == name.as_str()) {
        return Choice { hard_disk_bytes: existing.shard_bytes, obstacle: None };
    }
    let mut segments_bytes = Vec::new();
    let mut solid = None;
    let mut unknown = None;
    for (disk, of_disk) in monitor::summary::served_disks(status) {
        let segment_bytes = of_disk.report.as_ref().and_then(|report| report.shard_bytes_max);
        segments_bytes.extend(segment_bytes);
        match (of_disk.device(), segment_bytes) {
            (Some(device), _) if !device.is_rotating => solid = solid.or(Some(Obstacle::Solid(disk.id))),
            (Some(_), Some(_)) => {}
            _ if disk.health() == wire::Health::Up => unknown = Some(Obstacle::Unknown(disk.id)),
            // A dead disk will not report, and is probably like the others.
            _ => {}
        }
    }
    let segment_bytes = segments_bytes.into_iter().min().unwrap_or(0);
    let fits = |shard_bytes: &u32| {
        let shard_bytes = u64::from(*shard_bytes);
        shard_bytes * u64::from(k) <= STRIPE_BYTES_MAX && shard_bytes * SHARDS_IN_SEGMENT_MIN <= segment_bytes
    };
    let hard_disk_bytes = [4 << 20, 2 << 20].into_iter().find(fits).unwrap_or(SMALL_BYTES);
    Choice { hard_disk_bytes, obstacle: solid.or(unknown) }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use wire::Health;

    use super::*;
    use crate::profile::{Command, ShardSize};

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
        Choice { hard_disk_bytes: count << 20, obstacle: None }
    }

    /// Only large hard disks get large shards, and a wide code gets smaller ones.
    #[test]
    fn shards_fit_the_disks() {
        assert_eq!([4, 8, 14, 20].map(|k| choice(&[disk(true, 4096)], k)), [4, 4, 2, 1].map(mib));
        assert_eq!(choice(&[disk(true, 4096), disk(true, 256)], 4), mib(2));
        assert_eq!(choice(&[disk(true, 64)], 4), mib(1));
        assert_eq!(choice(&[disk(true, 4096), disk(false, 4096)], 4).bytes(), SMALL_BYTES);
        assert_eq!(choice(&[], 4), mib(1));
    }

    /// A node that has just started is waited for. A dead disk does not make the shards small.
    #[test]
    fn a_missing_report_is_no_solid_disk() {
        assert_eq!(
            choice(&[disk(true, 4096), unreported(Health::Up)], 4).obstacle,
            Some(Obstacle::Unknown(7))
        );
        assert_eq!(choice(&[disk(true, 4096), unreported(Health::Down)], 4), mib(4));
        assert_eq!(
            choice(&[unreported(Health::Up), disk(false, 4096)], 4).obstacle,
            Some(Obstacle::Solid(7))
        );
    }

    #[derive(Parser)]
    struct Typed {
        #[command(subcommand)]
        command: Command,
    }

    /// The commands among these lines, as the program reads them.
    fn commands(lines: &[String]) -> Vec<Command> {
        let commands = lines.iter().filter_map(|line| line.trim().strip_prefix("clusterctl "));
        commands.map(|command| Typed::try_parse_from(command.split(' ')).expect(command).command).collect()
    }

    /// An operator whose controller hides the platters types the advice, and gets the same profile with the shards of hard disks.
    #[test]
    fn the_advice_leads_to_the_shards_of_hard_disks() {
        for (code, segment_mib) in [
            ("--k 4 --m 2", 4096),
            ("--k 4 --m 2 --failure-domain node", 256),
            ("--k 14 --m 4 --refuse-below-policy", 4096),
            ("--k 12 --m 4 --local-groups 2", 4096),
            ("--k 20 --m 4", 4096),
            ("--k 4 --m 2", 64),
        ] {
            let typed = Typed::parse_from(format!("profile create main {code} --shard-size auto").split(' '));
            let Command::Create(first) = typed.command else { panic!("{code}") };
            let wanted = first.request(choice(&[disk(true, segment_mib)], first.k).bytes());
            let hidden = choice(&[disk(false, segment_mib)], first.k);
            let created = first.request(hidden.bytes());
            match &commands(&hidden.notes(&created))[..] {
                [] => assert_eq!(created, wanted),
                [Command::Rm { name, .. }, Command::Create(second)] => {
                    let ShardSize::Given(given) = second.shard else { panic!("{second:?}") };
                    assert_eq!(*name, first.name);
                    assert_ne!(created, wanted);
                    assert_eq!(second.request(given.0.try_into().unwrap()), wanted);
                }
                other => panic!("{other:?}"),
            }
        }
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
