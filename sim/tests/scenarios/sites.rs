//! One cluster over two or three sites, with 20 ms on each link.

use std::time::Duration;

use bytes::Bytes;
use client::PutOptions;
use proto::wire::can_stop::Daemons;
use proto::wire::{self, SiteTolerance};
use sim::world::cluster::{BUCKET, Cluster, TENANT};
use sim::world::plan::Plan;
use sim::world::sites::{self, SitesPlan};
use simhost::{Death, SimEnv};

use crate::scenario;
use crate::small::{SECOND, SHARD_BYTES};

const A_SITE_AND_A_DISK: SiteTolerance =
    SiteTolerance { sites_of_shards: 1, further_disks: 1, sites_of_voters: 1 };
/// An object that is replicated.
const SMALL_BYTES: usize = 10_000;

fn plan(sites: u32) -> Plan {
    let mut plan = Plan::bench(5);
    plan.spread_over_sites(sites);
    plan.sites = plan.sites.map(|sites| SitesPlan { delay_us: 20_000, ..sites });
    plan
}

/// A program at one site. Each of its operations has to succeed.
struct Program {
    client: client::Cluster<SimEnv>,
    bucket: client::Bucket<SimEnv>,
    /// The size of an object of two stripes.
    large_bytes: usize,
}

impl Program {
    async fn at(cluster: &Cluster, site: u32) -> Self {
        let host = cluster.world.add_host(&format!("program-{site}"), "operator/alice".parse().unwrap());
        cluster.plan.sites.unwrap().place(&cluster.world, &host, site);
        let options = client::Options::new(cluster.meta_addresses());
        let client = client::Cluster::connect(host.boot(), options).await.unwrap();
        client.set_site(sites::label(site));
        let bucket = client.tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        Self { client, bucket, large_bytes: 2 * cluster.plan.profile.k as usize * SHARD_BYTES }
    }

    /// Every third object is small.
    fn content(&self, number: u8) -> Bytes {
        vec![number; if number.is_multiple_of(3) { SMALL_BYTES } else { self.large_bytes }].into()
    }

    async fn put(&self, number: u8) {
        let key = number.to_string().parse().unwrap();
        self.bucket.put(&key, self.content(number), PutOptions::default()).await.unwrap();
    }

    async fn get(&self, number: u8) {
        let mut stream =
            self.bucket.get(&number.to_string().parse().unwrap(), Default::default()).await.unwrap();
        let mut bytes = Vec::new();
        while let Some(piece) = stream.next().await.unwrap() {
            bytes.extend_from_slice(&piece);
        }
        assert!(bytes == self.content(number), "object {number} has other bytes");
    }

    /// Puts these objects, about one a second, and reads each of them and an older one.
    async fn work(&self, cluster: &Cluster, numbers: std::ops::Range<u8>) {
        for number in numbers {
            self.put(number).await;
            self.get(number).await;
            self.get(number / 2).await;
            cluster.world.sleep(SECOND).await;
        }
    }

    async fn status(&self) -> wire::GetStatusReply {
        self.client.admin().status().await.unwrap()
    }

    fn remote_read_bytes(&self) -> u64 {
        self.client.local().site().traffic().values().map(|traffic| traffic.read_bytes).sum()
    }
}

/// The site of the leader loses its power under load. After its return, the objects of that time move back by themselves.
#[test]
fn a_dark_site_fails_no_operation() {
    for count in [2, 3] {
        scenario(plan(count), async |cluster, world| {
            cluster.admin().await.unwrap().transfer_leader(proto::MetaId(1)).await.unwrap();
            let program = Program::at(cluster, 2).await;
            program.work(cluster, 0..20).await;
            assert_eq!(program.status().await.site_tolerance, Some(A_SITE_AND_A_DISK));

            let darken = async {
                world.sleep(5 * SECOND).await;
                cluster.daemons_at(1).iter().for_each(|daemon| daemon.kill(Death::Power, 120 * SECOND));
            };
            tokio::join!(biased; darken, program.work(cluster, 20..60));
            assert_eq!(program.status().await.site_tolerance.unwrap().sites(), 0);

            while program.status().await.site_tolerance != Some(A_SITE_AND_A_DISK) {
                world.sleep(5 * SECOND).await;
            }
            cluster.daemons_at(count).iter().for_each(|daemon| daemon.kill(Death::Power, 120 * SECOND));
            let other = Program::at(cluster, 1).await;
            for number in 0..60 {
                other.get(number).await;
            }
        });
    }
}

/// With two sites, no shard crosses the link. With three, the code 5+4 has three shards at each site, and needs two more.
#[test]
fn whole_reads_stay_local() {
    for (count, remote_shards) in [(2, 0), (3, 2)] {
        scenario(plan(count), async |cluster, world| {
            let program = Program::at(cluster, 1).await;
            for number in 0..30 {
                program.put(number).await;
            }
            world.sleep(10 * SECOND).await;
            let before = world.network().bytes_between_sites();
            for number in 0..30 {
                program.get(number).await;
            }
            let expected = (20 * 2 * remote_shards * SHARD_BYTES) as u64;
            assert_eq!(program.remote_read_bytes(), expected);
            // The links also carry lookups, heartbeats and the log.
            let carried = world.network().bytes_between_sites() - before;
            assert!(
                (expected..expected + 4 * SHARD_BYTES as u64).contains(&carried),
                "{carried} for {expected}"
            );
        });
    }
}

/// The delay of the links causes no election, and makes no disk or node suspect.
#[test]
fn slow_links_raise_no_alarm() {
    scenario(plan(3), async |cluster, _| {
        let program = Program::at(cluster, 3).await;
        program.work(cluster, 0..1).await;
        let before = program.status().await;
        program.work(cluster, 1..200).await;
        let after = program.status().await;
        assert_eq!((after.term, after.map_version), (before.term, before.map_version));
    });
}

/// The server of an announced site counts as stopped, although it stands in no rack of a storage node.
#[test]
fn only_one_site_may_stop() {
    scenario(plan(3), async |cluster, _| {
        let program = Program::at(cluster, 1).await;
        program.work(cluster, 0..5).await;
        let admin = program.client.admin();
        let site = |number| Daemons::Site(sites::label(number).to_string());
        let answer = admin.can_stop(site(2)).await.unwrap();
        assert!(answer.yes && answer.members == [2] && answer.nodes.len() == 4, "{answer:?}");

        admin.start_maintenance(site(2), Duration::from_hours(1), "", false).await.unwrap();
        for daemons in [site(3), Daemons::Meta(3)] {
            let answer = admin.can_stop(daemons).await.unwrap();
            assert!(!answer.yes && answer.obstacles[0].contains("no majority"), "{answer:?}");
        }
        admin.end_maintenance(site(2)).await.unwrap();
        assert!(admin.can_stop(site(3)).await.unwrap().yes);
    });
}
