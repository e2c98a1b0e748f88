//! The records of reads name each object that a key has got, or a gap that covers the time of the get.

use std::collections::{BTreeMap, BTreeSet};

use env::{Env, Spawn};
use keys::SealingKeyRing;
use proto::traffic::RECORDS_BUCKET;
use proto::wire;
use s3::access_keys::Preset;
use s3::get::GetRequest;
use s3::records::{self, Cause, Search, Taken};
use s3::{Gateway, Limits, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use simhost::{Death, Host, SimEnv};

use crate::scenario;
use crate::small::{self, SECOND};

const OBJECTS: u32 = 60;

/// Two gateways, and a thief who reads through both.
struct Site {
    operator: client::Cluster<SimEnv>,
    ring: SealingKeyRing,
    hosts: [Host; 2],
    /// The time at which the thief has got each object.
    stolen_ms: BTreeMap<String, u64>,
}

impl Site {
    async fn new(cluster: &Cluster) -> Self {
        small::put_inline(cluster, 0..OBJECTS, 100).await;
        let operator = cluster.operator().await.unwrap();
        let ring = SealingKeyRing::generate(operator.env().rng());
        let grants = vec![Preset::Full.grant(None, "")];
        let key = wire::AccessKey { id: "KEY".into(), tenant: TENANT.into(), grants, ..Default::default() };
        let key = s3::access_keys::seal(&operator, &ring, key, "secret").await.unwrap();
        operator.admin().add_access_key(key).await.unwrap();
        operator.admin().create_tenant(&records::tenant()).await.unwrap();
        let bucket = RECORDS_BUCKET.parse().unwrap();
        let profile = PROFILE.parse().unwrap();
        operator.tenant(records::tenant()).create_bucket(&bucket, &profile).await.unwrap();
        let host = |name| cluster.world.add_host(name, format!("gateway/{name}").parse().unwrap());
        Self { operator, ring, hosts: ["one", "two"].map(host), stolen_ms: BTreeMap::new() }
    }

    async fn start_gateway(&self, cluster: &Cluster, number: usize) -> Gateway<SimEnv> {
        let env = self.hosts[number].boot();
        let client = client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses()));
        let settings =
            Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits: Limits::default() };
        let gateway = Gateway::new(env.clone(), client.await.unwrap(), self.ring.clone(), settings);
        let reporter = gateway.clone();
        env.spawn().spawn("reports", async move { match reporter.report_key_uses().await {} });
        gateway
    }

    /// Gets these objects through the gateways in turn, three seconds apart.
    async fn steal(
        &mut self,
        cluster: &Cluster,
        gateways: &[Gateway<SimEnv>],
        numbers: std::ops::Range<u32>,
    ) {
        for (number, gateway) in numbers.zip(gateways.iter().cycle()) {
            cluster.world.sleep(3 * SECOND).await;
            let key = number.to_string();
            let caller = gateway.accept(gateway.signer("KEY").await.unwrap().caller.clone(), None).unwrap();
            let context = gateway.context(caller);
            let request = GetRequest::new(&key, None).unwrap();
            context.get_object(BUCKET, request).await.unwrap().next().await.unwrap();
            self.stolen_ms.insert(key, self.operator.now().as_millis());
        }
    }

    async fn search(&self, since_ms: u64) -> (Taken, BTreeSet<String>) {
        let time_ms = since_ms..self.operator.now().as_millis() + 1;
        let search = Search {
            tenant: TENANT.parse().unwrap(),
            access_key: "KEY".into(),
            time_ms,
            networks: Vec::new(),
        };
        let taken = search.run(&self.operator, self.ring.clone(), |_, _| ()).await.unwrap();
        assert!(taken.objects.iter().all(|it| (it.bytes, it.requests) == (100, 1)), "{taken:?}");
        let keys = taken.objects.iter().map(|it| String::from_utf8(it.key.to_vec()).unwrap()).collect();
        (taken, keys)
    }
}

/// The download was admitted before the suspension, and no further request tells the gateway of it.
#[test]
fn a_suspension_ends_a_running_download() {
    scenario(small::plan(3), async |cluster, world| {
        let site = Site::new(cluster).await;
        small::put(cluster, "large", 40).await;
        let gateway = site.start_gateway(cluster, 0).await;
        let caller = gateway.accept(gateway.signer("KEY").await.unwrap().caller.clone(), None).unwrap();
        let request = GetRequest::new("large", None).unwrap();
        let mut object = gateway.context(caller).get_object(BUCKET, request).await.unwrap();
        let mut bytes = 0;
        while bytes < 1 << 20 {
            bytes += object.next().await.unwrap().unwrap().len();
        }

        let suspend = wire::SetAccessKey { id: "KEY".into(), is_suspended: Some(true), ..Default::default() };
        site.operator.admin().set_access_key(suspend).await.unwrap();
        world.sleep(10 * SECOND).await;
        let error = object.next().await.unwrap_err();
        assert!(error.to_string().contains("suspended"), "{error}");
    });
}

/// The records outlive a tenant, but its counts do not, and only they would show a gateway without records. A new tenant of its
/// name changes nothing about that.
#[test]
fn the_list_of_a_removed_tenant_is_in_doubt() {
    scenario(small::plan(3), async |cluster, world| {
        let site = Site::new(cluster).await;
        let _gateway = site.start_gateway(cluster, 0).await;
        world.sleep(5 * SECOND).await;
        let time_ms = site.operator.now().as_millis() - 1_000..site.operator.now().as_millis();
        let tenant = "removed".parse().unwrap();
        let search =
            Search { tenant, access_key: "KEY".into(), time_ms: time_ms.clone(), networks: Vec::new() };
        let gaps = async || search.run(&site.operator, site.ring.clone(), |_, _| ()).await.unwrap().gaps;
        let whole_period = [records::Gap { time_ms, cause: Cause::Uncounted }];
        assert_eq!(gaps().await, whole_period);
        site.operator.admin().create_tenant(&search.tenant).await.unwrap();
        assert_eq!(gaps().await, whole_period);
    });
}

/// Running gateways lose no record, and double none. A crash loses some, and the answer says when.
#[test]
fn the_list_is_complete_or_names_its_gaps() {
    scenario(small::plan(3), async |cluster, world| {
        let mut site = Site::new(cluster).await;
        let mut gateways = vec![site.start_gateway(cluster, 0).await, site.start_gateway(cluster, 1).await];
        world.sleep(5 * SECOND).await;
        let since_ms = site.operator.now().as_millis();
        site.steal(cluster, &gateways, 0..30).await;
        let (taken, keys) = site.search(since_ms).await;
        assert_eq!((taken.gaps, keys), (Vec::new(), site.stolen_ms.keys().cloned().collect()));

        site.steal(cluster, &gateways, 30..40).await;
        site.hosts[0].kill(Death::Process);
        gateways[0] = site.start_gateway(cluster, 0).await;
        site.steal(cluster, &gateways, 40..OBJECTS).await;
        let (taken, keys) = site.search(since_ms).await;
        let [gap] = &taken.gaps[..] else { panic!("{:?}", taken.gaps) };
        assert_eq!(gap.cause, Cause::End("one".into()));
        let missed = Vec::from_iter(site.stolen_ms.iter().filter(|(key, _)| !keys.contains(*key)));
        assert!(!missed.is_empty(), "the crash has lost no record");
        for (key, time_ms) in missed {
            assert!((gap.time_ms.start..=gap.time_ms.end).contains(time_ms), "{key} at {time_ms}: {gap:?}");
        }
    });
}
