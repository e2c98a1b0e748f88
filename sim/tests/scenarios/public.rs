//! Anonymous readers get exactly the objects and names that a small model calls public, while connections break.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use futures_util::future::join;
use keys::SealingKeyRing;
use proto::wire::{self, PublicAccess, SetBucket};
use s3::access_keys::Preset;
use s3::acl::Acl;
use s3::copy::CopyOptions;
use s3::delete::Deletion;
use s3::digest::ExpectedBody;
use s3::get::GetRequest;
use s3::list::ListRequest;
use s3::put::{Attributes, Condition};
use s3::{Code, Error, Gateway, Limits, RequestContext, Settings};
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use simhost::net::NetFaults;
use simhost::{SimEnv, Stream};

use crate::scenario_within;
use crate::small::{SECOND, plan};

const KEYS: [&str; 4] = ["a/1", "a/2", "ab", "b"];
const PREFIXES: [&str; 4] = ["", "a", "a/", "b"];
const STEPS: u32 = 120;

/// A bucket, by the manual.
#[derive(Clone, Debug, Default)]
struct Model {
    is_allowed: bool,
    /// The prefix that everyone may read, and whether everyone may list it.
    policy: Option<(&'static str, bool)>,
    block: PublicAccess,
    is_owner_enforced: bool,
    /// The content and the ACL of each version, the oldest first. `None` is a delete marker.
    versions: BTreeMap<&'static str, Vec<Option<(String, bool)>>>,
}

impl Model {
    fn current(&self, key: &str) -> Option<(String, bool)> {
        self.versions.get(key)?.last()?.clone()
    }

    fn policy(&self) -> Option<(&str, bool)> {
        self.policy.filter(|_| !self.block.is_restricted)
    }

    fn takes_acls(&self) -> bool {
        self.is_allowed && !self.block.blocks_lists && !self.is_owner_enforced
    }

    fn covers(&self, key: &str) -> bool {
        self.policy().is_some_and(|(prefix, _)| key.starts_with(prefix))
    }

    fn read(&self, key: &str) -> Result<String, Code> {
        let honours_acls = self.is_allowed && !self.block.ignores_lists && !self.is_owner_enforced;
        match self.current(key) {
            Some((content, is_public)) if self.covers(key) || is_public && honours_acls => Ok(content),
            None if self.covers(key) => Err(Code::NoSuchKey),
            _ => Err(Code::AccessDenied),
        }
    }

    fn list(&self, prefix: &str) -> Result<Vec<String>, Code> {
        self.policy().filter(|(open, lists)| *lists && prefix.starts_with(open)).ok_or(Code::AccessDenied)?;
        let listed = KEYS.into_iter().filter(|key| key.starts_with(prefix) && self.current(key).is_some());
        Ok(listed.map(str::to_owned).collect())
    }
}

/// The tenant writes through one gateway, and the readers use another.
struct Site {
    operator: client::Cluster<SimEnv>,
    tenant: RequestContext<SimEnv>,
    readers: Gateway<SimEnv>,
}

impl Site {
    async fn new(cluster: &Cluster) -> Self {
        let operator = cluster.operator().await.unwrap();
        let ring = SealingKeyRing::generate(operator.env().rng());
        let grants = vec![Preset::Full.grant(None, "")];
        let key = wire::AccessKey { id: "KEY".into(), tenant: TENANT.into(), grants, ..Default::default() };
        operator
            .admin()
            .add_access_key(s3::access_keys::seal(&operator, &ring, key, "secret").await.unwrap())
            .await
            .unwrap();
        let gateway = async |name: &str| {
            let env = cluster.world.add_host(name, format!("gateway/{name}").parse().unwrap()).boot();
            let client =
                client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses()));
            let settings =
                Settings { profile: PROFILE.parse().unwrap(), public: [].into(), limits: Limits::default() };
            Gateway::new(env, client.await.unwrap(), ring.clone(), settings)
        };
        let own = gateway("one").await;
        let readers = gateway("two").await;
        Self { tenant: own.context(own.signer("KEY").await.unwrap().caller.clone()), operator, readers }
    }

    async fn allow(&self, is_allowed: bool) {
        let bucket = self.operator.tenant(TENANT.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        bucket.set(SetBucket { allows_public: Some(is_allowed), ..Default::default() }).await.unwrap();
    }

    async fn publish(&self, prefix: &str, lists: bool) -> Result<(), Error> {
        self.tenant.set_policy(BUCKET, Some(&s3::policy::of_prefix(BUCKET, prefix, lists)?.text)).await
    }

    /// The cluster is the only check of the ACL here, as it is in a race with a change of the settings.
    async fn put(&self, key: &str, content: &str, is_public: bool) -> Result<(), Error> {
        let expected = ExpectedBody { size: Some(content.len() as u64), ..Default::default() };
        let bytes = Bytes::from(content.to_owned());
        let attributes = Attributes { is_public, ..Default::default() };
        self.tenant.put_object(BUCKET, key, bytes, attributes, Condition::None, expected).await.map(drop)
    }

    async fn delete(&self, key: &str, version: Option<String>) {
        let deletion = Deletion { key: key.to_owned(), version, ..Default::default() };
        self.tenant.delete_object(BUCKET, &deletion).await.unwrap();
    }

    /// The ids of the key's versions and markers, the newest first.
    async fn version_ids(&self, key: &str) -> Vec<String> {
        let page = self.tenant.list_versions(BUCKET, listing(key), 0).await.unwrap();
        let own = page.versions.iter().filter(|it| it.info.key.as_str() == key);
        own.map(|it| s3::versions::name(it.is_named, it.info.version)).collect()
    }

    async fn restore(&self, cluster: &Cluster, as_of_ms: u64) {
        let restore =
            wire::Restore { tenant: TENANT.into(), as_of_ms, removes_newer: true, ..Default::default() };
        let admin = self.operator.admin();
        let id = admin.begin_restore(&restore, &Default::default()).await.unwrap().id;
        while admin.tasks().await.unwrap().tasks.iter().any(|it| it.id == id && it.is_active()) {
            cluster.world.sleep(SECOND).await;
        }
    }

    async fn reader(&self) -> Result<RequestContext<SimEnv>, Code> {
        let caller = self.readers.anonymous_caller(&format!("{TENANT}_{BUCKET}")).await;
        Ok(self.readers.context(caller.map_err(|error| error.code)?))
    }

    async fn read(&self, key: &str, version: Option<&str>) -> Result<String, Code> {
        read(&self.reader().await?, key, version).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<String>, Code> {
        let page = self.reader().await?.list(BUCKET, listing(prefix)).await.map_err(|error| error.code)?;
        Ok(page.objects.iter().map(|object| object.info.key.as_str().to_owned()).collect())
    }
}

fn listing(prefix: &str) -> ListRequest {
    ListRequest { prefix: prefix.to_owned().into(), entries_max: 1_000, ..Default::default() }
}

async fn read(reader: &RequestContext<SimEnv>, key: &str, version: Option<&str>) -> Result<String, Code> {
    let request = GetRequest::new(key, version).unwrap();
    let mut object = reader.get_object(BUCKET, request).await.map_err(|error| error.code)?;
    Ok(String::from_utf8(object.next().await.unwrap().unwrap().to_vec()).unwrap())
}

/// Makes one change in the cluster and in the model. A refusal has to be one that the model expects.
async fn change(site: &Site, model: &mut Model, draws: &Stream, is_versioned: bool, content: String) {
    let [key, other] = [(); 2].map(|()| *draws.pick(&KEYS).unwrap());
    let coin = |of: u64| draws.below(of) == 0;
    let is_public = coin(2);
    let is_taken = !is_public || model.takes_acls();
    let add = |model: &mut Model, version| {
        let versions = model.versions.entry(key).or_default();
        versions.retain(|_| is_versioned);
        versions.push(version);
    };
    match draws.below(16) {
        0..4 => {
            assert_eq!(site.put(key, &content, is_public).await.is_ok(), is_taken);
            is_taken.then(|| add(model, Some((content, is_public))));
        }
        4..6 if key != other => {
            let options = CopyOptions {
                attributes: Attributes { is_public, ..Default::default() },
                ..Default::default()
            };
            let from = (BUCKET, GetRequest::new(other, None).unwrap());
            let source = model.current(other).filter(|_| is_taken);
            assert_eq!(
                site.tenant.copy_object(from, (BUCKET, key), options, Condition::None).await.is_ok(),
                source.is_some()
            );
            source.into_iter().for_each(|(content, _)| add(model, Some((content, is_public))));
        }
        6 => {
            site.delete(key, None).await;
            add(model, None);
        }
        7 if is_versioned => {
            if let Some(newest) = site.version_ids(key).await.into_iter().next() {
                site.delete(key, Some(newest)).await;
                model.versions.entry(key).or_default().pop();
            }
        }
        8..10 => {
            let acl = Acl {
                canned: Some(if is_public { "public-read" } else { "private" }.into()),
                grants: Vec::new(),
            };
            let changed = model.current(key).filter(|_| is_taken && (is_public || !model.covers(key)));
            let set = site.tenant.put_object_acl(BUCKET, &GetRequest::new(key, None).unwrap(), &acl).await;
            assert_eq!(set.is_ok(), changed.is_some(), "{set:?}");
            if let Some((content, _)) = changed {
                *model.versions.get_mut(key).unwrap().last_mut().unwrap() = Some((content, is_public));
            }
        }
        10 => {
            let policy = (*draws.pick(&PREFIXES).unwrap(), coin(2));
            let is_taken = model.is_allowed && !model.block.blocks_policies;
            assert_eq!(site.publish(policy.0, policy.1).await.is_ok(), is_taken);
            model.policy = if is_taken { Some(policy) } else { model.policy };
        }
        11 if coin(2) => {
            site.tenant.set_policy(BUCKET, None).await.unwrap();
            model.policy = None;
        }
        12 => {
            let [blocks_lists, ignores_lists, blocks_policies, is_restricted] = [5; 4].map(coin);
            model.block = PublicAccess { blocks_lists, ignores_lists, blocks_policies, is_restricted };
            model.is_owner_enforced = coin(8);
            let is_owner_enforced = Some(model.is_owner_enforced);
            let set = SetBucket { public_access: Some(model.block), is_owner_enforced, ..Default::default() };
            site.tenant.set_bucket(BUCKET, set).await.unwrap();
        }
        13 => {
            let set = SetBucket { allows_public: Some(true), ..Default::default() };
            assert!(
                site.tenant.set_bucket(BUCKET, set).await.is_err(),
                "a gateway has allowed public access"
            );
        }
        _ => {
            model.is_allowed = !coin(8);
            model.policy = model.policy.filter(|_| model.is_allowed);
            site.allow(model.is_allowed).await;
        }
    }
}

/// Policies, ACLs, blocks, versions, copies and restores come in a random order, and each is followed by all reads.
#[test]
fn anonymous_access_matches_the_model() {
    let mut answers = BTreeSet::new();
    for seed in 0..8 {
        let mut plan = plan(3);
        plan.seed = seed;
        plan.tunables.grace = 36_000 * SECOND;
        scenario_within(Duration::from_secs(3_600), plan, async |cluster, world| {
            let site = Site::new(cluster).await;
            let draws = world.stream("public");
            let is_versioned = seed % 2 == 0;
            let versioning = is_versioned.then_some(wire::Versioning::Enabled.into());
            site.tenant.set_bucket(BUCKET, SetBucket { versioning, ..Default::default() }).await.unwrap();
            world.network().configure(NetFaults {
                reset_ppm: 1_000,
                spike_ppm: 5_000,
                ..NetFaults::default()
            });
            let mut model = Model::default();
            let mut past = Vec::<(u64, Model)>::new();
            for step in 0..STEPS {
                if let Some((as_of_ms, then)) = draws.pick(&past).filter(|_| draws.below(15) == 0) {
                    site.restore(cluster, *as_of_ms).await;
                    let is_allowed = model.is_allowed && then.is_allowed;
                    model = Model { is_allowed, policy: then.policy.filter(|_| is_allowed), ..then.clone() };
                } else {
                    Box::pin(change(&site, &mut model, &draws, is_versioned, format!("content {step}")))
                        .await;
                }
                let place = format!("seed {seed}, step {step}: {model:?}");
                for (key, prefix) in KEYS.into_iter().zip(PREFIXES) {
                    let (read, listed) = join(site.read(key, None), site.list(prefix)).await;
                    assert_eq!(
                        (&read, &listed),
                        (&model.read(key), &model.list(prefix)),
                        "{key}, {prefix:?} at {place}"
                    );
                    answers.extend([
                        format!("{:?}", read.map(|_| model.covers(key))),
                        listed.is_ok().to_string(),
                    ]);
                }
                let key = draws.pick(&KEYS).unwrap();
                if let Some(id) = draws.pick(&site.version_ids(key).await) {
                    assert_eq!(site.read(key, Some(id)).await, Err(Code::AccessDenied), "{place}");
                }
                world.sleep(SECOND).await;
                past.push((site.operator.admin().status().await.unwrap().cluster_time_ms, model.clone()));
                world.sleep(SECOND).await;
            }
        });
    }
    assert_eq!(answers.len(), 6, "some kinds of answers were never given: {answers:?}");
}

/// A reader has found the bucket public, and then waits. Meanwhile the publication ends, and a secret is put.
#[test]
fn a_waiting_reader_gets_nothing_that_was_never_public() {
    scenario_within(Duration::from_secs(900), plan(3), async |cluster, _| {
        let site = Site::new(cluster).await;
        site.allow(true).await;
        site.publish("", true).await.unwrap();
        let reader = site.reader().await.unwrap();
        site.tenant.set_policy(BUCKET, None).await.unwrap();
        site.put("secret", "secret", false).await.unwrap();
        assert_eq!(read(&reader, "secret", None).await, Err(Code::AccessDenied));
        assert_eq!(
            reader.list(BUCKET, listing("")).await.map(drop).map_err(|error| error.code),
            Err(Code::AccessDenied)
        );
    });
}
