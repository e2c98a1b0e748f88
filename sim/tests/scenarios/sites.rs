//! One cluster over two or three sites, with 20 ms on each link.

use std::time::Duration;

use bytes::Bytes;
use client::PutOptions;
use proto::wire::can_stop::Daemons;
use proto::wire::{self, SiteTolerance};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::plan::Plan;
use sim::world::sites::{self, SitesPlan};
use simhost::net::Link;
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

    /// Puts an object of this size. Returns the sites and the further disks of its receipt, which a lookup has to confirm.
    async fn promise_for(&self, bytes: usize) -> (u32, u32) {
        let (key, content) = ("promise".parse().unwrap(), Bytes::from(vec![1; bytes]));
        let facts = std::future::ready(Ok(None));
        let receipt =
            self.bucket.put_in_full(&key, content, PutOptions::default(), None, facts).await.unwrap();
        assert_eq!(self.bucket.stat_with_sites(&key).await.unwrap().1, receipt.sites);
        assert_eq!(receipt.to_string().contains("1 site"), receipt.sites.sites == 1, "{receipt}");
        (receipt.sites.sites, receipt.sites.further_disks)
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

/// A receipt promises a site only while the shards and the metadata servers both survive it. Followers know that, too.
#[test]
fn receipts_and_plans_name_the_site() {
    let mut plan = plan(2);
    plan.tunables.follower_reads = true;
    scenario(plan, async |cluster, world| {
        let admin = cluster.admin().await.unwrap();
        admin.transfer_leader(proto::MetaId(1)).await.unwrap();
        world.sleep(5 * SECOND).await;
        let program = Program::at(cluster, 1).await;
        for (bytes, expected) in [(program.large_bytes, (1, 1)), (SMALL_BYTES, (1, 1)), (100, (1, 0))] {
            assert_eq!(program.promise_for(bytes).await, expected, "{bytes} bytes");
        }
        program.put(1).await;
        let outlook =
            admin.what_if(wire::WhatIf { failed_nodes: vec![1], ..Default::default() }).await.unwrap();
        let before = outlook.effects.unwrap().profiles.remove(0).before.unwrap();
        assert_eq!(before.site_tolerance, Some(A_SITE_AND_A_DISK));

        // The third site has no shards.
        cluster.daemons_at(3).iter().for_each(|daemon| daemon.kill(Death::Power, 600 * SECOND));
        world.sleep(5 * SECOND).await;
        for bytes in [program.large_bytes, SMALL_BYTES, 100] {
            assert_eq!(program.promise_for(bytes).await, (0, 0), "{bytes} bytes");
        }
    });
}

fn cut(cluster: &Cluster, here: u32, there: u32) {
    let network = cluster.world.network();
    for one in network.hosts_at(here) {
        for other in network.hosts_at(there) {
            network.set_link(one, other, Link::Cut);
            network.set_link(other, one, Link::Cut);
        }
    }
}

/// Sites 1 and 2 lose each other. Site 1 goes on, whether it has the leader or the third site has, and says what has happened.
#[test]
fn one_side_of_a_cut_goes_on() {
    for (count, leader) in [(2, 1), (2, 3), (3, 3)] {
        scenario(plan(count), async |cluster, world| {
            cluster.admin().await.unwrap().transfer_leader(proto::MetaId(leader)).await.unwrap();
            let program = Program::at(cluster, 1).await;
            program.work(cluster, 0..10).await;

            cut(cluster, 1, 2);
            program.work(cluster, 10..40).await;
            let status = program.status().await;
            assert_eq!((status.leader_id, status.site_tolerance.unwrap().sites()), (1, 0));
            let codes = Vec::from_iter(monitor::health::problems(&status).iter().map(|problem| problem.code));
            let misleading = ["META_SILENT", "SITE_SILENT", "NODE_UNREACHABLE"];
            assert!(
                codes.contains(&"SITE_CUT") && !misleading.iter().any(|code| codes.contains(code)),
                "{codes:?}"
            );
            assert_eq!(program.promise_for(program.large_bytes).await, (0, 0));
            program.work(cluster, 40..50).await;
            assert_eq!(program.status().await.term, status.term, "the lead does not go back and forth");

            world.network().heal();
            while program.status().await.site_tolerance != Some(A_SITE_AND_A_DISK) {
                world.sleep(5 * SECOND).await;
            }
            let other = Program::at(cluster, 2).await;
            for number in 0..50 {
                other.get(number).await;
            }
        });
    }
}

/// The nodes of a site share the limit, and the repair of a lost node ends all the same.
#[test]
fn repairs_keep_to_the_limit_of_the_links() {
    const LIMIT: u64 = 4 * SHARD_BYTES as u64;
    let mut plan = plan(3);
    plan.tunables.out_after = plan.tunables.down_after + SECOND;
    scenario(plan, async |cluster, world| {
        let program = Program::at(cluster, 1).await;
        for number in 0..90 {
            program.put(number).await;
        }
        let limits = wire::NodeLimits { link_bytes_per_s: Some(LIMIT), ..Default::default() };
        let admin = cluster.admin().await.unwrap();
        admin.set_node_limits(Some(limits)).await.unwrap();
        // The end of other limits leaves this one.
        admin.set_node_limits(None).await.unwrap();

        cluster.nodes()[0].process.kill(Death::Power, 3_600 * SECOND);
        while admin.status().await.unwrap().slots_rebuilding == 0 {
            world.sleep(SECOND / 10).await;
        }
        let (began, before) = (world.now(), world.network().bytes_between_sites());
        while admin.status().await.unwrap().site_tolerance != Some(A_SITE_AND_A_DISK) {
            world.sleep(SECOND).await;
        }
        let carried = world.network().bytes_between_sites() - before;
        let rate = carried / (world.now() - began).as_secs().max(1);
        assert!(
            carried > 40 * LIMIT && (LIMIT / 3..LIMIT * 5 / 4).contains(&rate),
            "{carried} bytes at {rate} a second"
        );
    });
}

/// The profile for sites has the code 2+4, but only four copies of a small object.
#[test]
fn a_recoding_counts_the_copies_of_small_objects() {
    scenario(plan(2), async |cluster, _| {
        let program = Program::at(cluster, 1).await;
        let admin = program.client.admin();
        let create = |name: &str, further_disks| wire::CreateProfile {
            name: name.to_owned(),
            k: 2,
            m: 4,
            further_disks,
            failure_domain: wire::Domain::Site.into(),
            shard_bytes: 65_536,
            small_bytes_max: 8_192,
            slots_per_disk: 2,
            ..Default::default()
        };
        let recoding =
            |from: &str| wire::Recode { from: from.into(), to: PROFILE.into(), ..Default::default() };

        // Without further disks, the same code has five copies.
        admin.create_profile(create("five-copies", 0)).await.unwrap();
        assert!(admin.plan_recode(recoding("five-copies")).await.unwrap().is_weaker);

        // This object is small only for the new profile. Its copies would be weaker than its stripe, so it gets a stripe again.
        admin.create_profile(create("lower-limit", 1)).await.unwrap();
        let (tenant, name) = (program.client.tenant(TENANT.parse().unwrap()), "short".parse().unwrap());
        tenant.create_bucket(&name, &"lower-limit".parse().unwrap()).await.unwrap();
        let content = Bytes::from(vec![1; SMALL_BYTES]);
        tenant.bucket(name).put(&"a".parse().unwrap(), content, PutOptions::default()).await.unwrap();
        let plan = admin.plan_recode(recoding("lower-limit")).await.unwrap();
        assert_eq!((plan.is_weaker, plan.bytes, plan.staying_bytes), (false, SMALL_BYTES as u64, 0));
    });
}
