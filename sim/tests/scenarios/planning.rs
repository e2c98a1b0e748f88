//! The planner's space and repair times agree with simulated clusters.

use std::time::Duration;

use bytes::Bytes;
use monitor::space::{Space, disk_space};
use planner::{Site, Wish, profile_named};
use proto::limits::PURGE_PERCENT;
use sim::run::rehearsal::{Event, Rehearsal, rehearse};
use sim::world::cluster::PROFILE;
use sim::world::plan::{NodePlan, Plan};

use crate::{scenario_within, small};

/// Clients fill three racks until a disk reaches the level at which tenants are refused.
#[test]
fn the_planned_space_is_that_of_a_filled_cluster() {
    const DISK_BYTES: u64 = 128 << 20;
    // With only 1000 objects, chance alone puts the fullest disk 3 % ahead of the others.
    const OBJECT_BYTES: usize = 300_000;
    for (k, m, rack_disks) in [(8, 4, 5), (4, 2, 3)] {
        let mut plan = Plan::bench(5);
        plan.metas = 1;
        plan.racks = vec![vec![NodePlan { disks: vec![DISK_BYTES; rack_disks as usize] }]; 3];
        plan.profile.k = k;
        plan.profile.m = m;
        plan.profile.slots_per_disk = placement::SLOTS_PER_DISK;
        scenario_within(Duration::from_hours(2), plan, async |cluster, world| {
            cluster
                .nodes()
                .iter()
                .flat_map(|node| node.process.host().disks().into_values())
                .for_each(|disk| disk.make_sparse());
            let bucket = small::bucket(cluster).await;
            let content = Bytes::from(vec![0; OBJECT_BYTES]);
            let mut status = cluster.admin().await.unwrap().status().await.unwrap();
            while status.disks.iter().all(|disk| disk_space(&status, disk).percent() < PURGE_PERCENT.into()) {
                for number in status.objects..status.objects + 6 {
                    bucket
                        .put(&number.to_string().parse().unwrap(), content.clone(), Default::default())
                        .await
                        .unwrap();
                    // Puts within a second share a group, which would fill these small disks unevenly.
                    world.sleep(Duration::from_millis(1_100)).await;
                }
                status = cluster.admin().await.unwrap().status().await.unwrap();
            }
            let wish = Wish::new(status.object_bytes, status.objects, 3, DISK_BYTES);
            let profile = small::metadata(cluster).machine.map().profile_named(PROFILE).unwrap().clone();
            let site = Site::with_disks(&wish, &profile, rack_disks).unwrap();
            assert_near("used bytes", site.used_bytes(), Space::of(&status).used_bytes, 3);
            assert_near("room", site.room().bytes, status.object_bytes, 3);
        });
    }
}

#[test]
fn the_planned_repair_rate_is_that_of_a_rehearsal() {
    let mut rehearsal = Rehearsal { puts_per_s: 1, ..Rehearsal::of_290_disks(Event::Disk, 600, 1) };
    rehearsal.plan.racks = vec![vec![NodePlan { disks: vec![1 << 30; 4] }]; 6];
    let findings = rehearse(&rehearsal, simhost::TraceOutput::Off).unwrap();
    let wish = Wish::new(144_000_000_000_000, 8_000_000, 6, 16_000_000_000_000);
    let site = Site::with_disks(&wish, &profile_named("rs-4-2").unwrap(), 4).unwrap();
    assert_near("rate", site.disk_repair().unwrap().bytes_per_s, findings.bytes_per_s, 30);
}

fn assert_near(subject: &str, planned: u64, found: u64, percent: u64) {
    println!("{subject}: planned {planned}, found {found}");
    assert!(planned.abs_diff(found) * 100 <= found * percent);
}
