//! Imports from a simulated store under faults. A gateway reads the copies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Lock;
use import::{Counts, Outcome};
use proto::prost::Message;
use proto::wire::request::Call;
use proto::{ObjectHint, frame, wire};
use sim::faults;
use sim::load::import::Importer;
use sim::load::import::source::Cut;
use sim::world::cluster::TENANT;
use sim::world::fault_class::FaultClass;
use sim::world::plan::Plan;
use simhost::Death;
use simhost::net::{Sent, Tap, Verdict};

use crate::scenario;

const MIB: u64 = 1 << 20;
const FAULTS: [FaultClass; 5] = [
    FaultClass::KillProcess,
    FaultClass::PowerMachine,
    FaultClass::IsolateLeader,
    FaultClass::BreakConnections,
    FaultClass::TransferLeader,
];

/// The import is killed again and again. Each version arrives once, and the tenant loses nothing, so no alarm is raised.
#[test]
fn a_first_import_with_versions_survives_faults_and_raises_no_alarm() {
    for seed in seeds() {
        scenario(stormy(seed), async |cluster, _| {
            let site = Importer::new(cluster, true, 30, 300).unwrap();
            let replaced: usize = site.source.state.lock().keys.values().map(|it| it.len() - 1).sum();
            assert!(replaced as u64 > proto::limits::ALARM_VERSIONS_MIN, "only {replaced} older versions");

            let storm = async {
                faults::storm(cluster, |_| false).await;
                faults::calm(cluster).await;
            };
            tokio::join!(biased; storm, site.work(false)).1.unwrap();
            finish(&site, false).await;
            let status = cluster.admin().await.unwrap().ledger(&TENANT.parse().unwrap()).await.unwrap();
            assert_eq!(status.lost.unwrap_or_default(), wire::Quantity::default());
            assert_eq!(status.ledger.unwrap_or_default().alarm, None);
        });
    }
}

/// At level 3, `apply` would give a version from the future an earlier time, and the next import would not know its own copy.
#[test]
fn a_leader_of_level_3_refuses_a_version_from_the_future() {
    crate::scenario_at(
        proto::Level::RECOVERY,
        Duration::from_secs(60),
        Plan::bench(5),
        async |cluster, _| {
            let operator = cluster.operator().await.unwrap();
            let modified_ms = operator.now().as_millis() + 5_000;
            let object = Some(wire::Object { key: "a".into(), modified_ms, ..Default::default() });
            let row = Some(wire::CopyRow { object, ..Default::default() });
            let import = wire::ImportVersions {
                tenant: TENANT.into(),
                bucket: sim::world::cluster::BUCKET.into(),
                command_id: operator.command_id(),
                added: vec![wire::Arrival { row, ..Default::default() }],
                ..Default::default()
            };
            let refusal = operator.ask(import).await.unwrap_err().to_string();
            assert!(refusal.contains("later than cluster time"), "{refusal}");
        },
    );
}

/// A node dies during the first piece, and the import during the second. The next import does not read the first piece again.
#[test]
fn a_large_encrypted_version_continues_behind_its_last_piece() {
    scenario(Plan::bench(5), async |cluster, world| {
        let site = Importer::new(cluster, true, 0, 0).unwrap();
        site.source.put("large", &[33 * MIB + 1, 31 * MIB + 400_000], true);
        let cut = Some(Cut { offset: 64 * MIB + 300_000, is_damaged: false });
        site.source.state.lock().cut = cut;
        let faults = async {
            while site.source.state.lock().reads.is_empty() {
                world.sleep(Duration::from_millis(500)).await;
            }
            cluster.nodes()[0].process.kill(Death::Process, Duration::from_secs(1));
            while site.source.state.lock().cut.is_some() {
                world.sleep(Duration::from_millis(10)).await;
            }
        };
        assert!(site.import_until(faults, false, false).await.is_none());
        assert_eq!((site.rows().await.unwrap().len(), site.cache.0.lock().len()), (0, 1));

        site.source.state.lock().reads.clear();
        site.source.state.lock().cut = cut;
        let outcome = import(&site, false).await;
        assert!(outcome.is_complete() && outcome.counts.copied == 1, "{outcome:?}");
        let reads = site.source.state.lock().reads.clone();
        assert!(reads.len() == 2 && reads.iter().all(|range| range.start > 63 * MIB), "{reads:?}");
        assert!(site.cache.0.lock().is_empty());
        site.check_copies().await.unwrap();
    });
}

/// A download sends wrong bytes, and breaks after some of their shards were written. The right bytes get another key.
#[test]
fn a_repeated_download_is_encrypted_with_a_new_key() {
    scenario(Plan::bench(5), async |cluster, world| {
        let site = Importer::new(cluster, true, 0, 0).unwrap();
        site.source.put("secret", &[2 * MIB], true);
        site.source.state.lock().cut = Some(Cut { offset: 2 * MIB - 1, is_damaged: true });
        let keys = Arc::new(KeysOfShards::default());
        world.network().set_tap(Some(keys.clone()));
        finish(&site, false).await;
        assert_eq!(keys.0.lock().len(), 2);
    });
}

/// `--delete` removes the copy of a key that is gone. It reports the keys that the source only does not list, and keeps their copies.
#[test]
fn keys_that_the_source_hides_are_not_deleted() {
    for has_versions in [false, true] {
        scenario(Plan::bench(5), async |cluster, _| {
            let site = Importer::new(cluster, has_versions, 0, 0).unwrap();
            for key in ["gone", "photos/1", "photos/1", "photos/2"] {
                site.source.put(key, &[100], false);
            }
            site.source.delete("photos/2");
            finish(&site, true).await;

            site.source.state.lock().keys.remove("gone");
            let hidden = BTreeSet::from_iter(site.source.state.lock().keys.keys().cloned());
            site.source.state.lock().hidden = hidden.clone();
            let Counts { deleted, problems, .. } = import(&site, true).await.counts;
            assert_eq!(BTreeSet::from_iter(problems.iter().map(|it| it.key.clone())), hidden);
            assert!(problems.iter().all(|it| it.reason.contains("does not list it")), "{problems:?}");
            assert_eq!(deleted, 1);
            site.check_copies().await.unwrap();
        });
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    let seeds =
        std::env::var("CADOLE_IMPORT_SEEDS").map_or(2, |seeds| seeds.parse().expect("a number of seeds"));
    // The seeds 3 and 6 have a legacy and a present sealing key.
    (1..=seeds).map(|number| number * 3).inspect(|seed| eprintln!("seed {seed}"))
}

fn stormy(seed: u64) -> Plan {
    let mut plan = Plan::bench(seed);
    plan.faults = FAULTS.map(|class| (class, Duration::from_secs(10))).into();
    plan.storm = Duration::from_secs(20);
    plan
}

async fn import(site: &Importer, delete: bool) -> Outcome {
    site.import_until(std::future::pending(), delete, false).await.unwrap().unwrap()
}

/// Without faults, one import must complete the copy.
async fn finish(site: &Importer, delete: bool) {
    site.finish(delete).await.unwrap();
    site.check_copies().await.unwrap();
}

/// Collects the sealed keys that the shards on the network name.
#[derive(Default)]
struct KeysOfShards(Lock<BTreeSet<Bytes>>);

impl Tap for KeysOfShards {
    fn message(&self, sent: Sent<'_>) -> Verdict {
        if sent.opener
            && sent.index == 0
            && let Ok(request) = frame::decode::<wire::Request>(sent.bytes.slice(frame::LENGTH_BYTES..))
            && let Some(Call::WriteShard(write)) = request.call
        {
            let hint = ObjectHint::decode(write.hint).unwrap();
            self.0.lock().insert(wire::Encryption::decode(hint.encryption).unwrap().sealed_key);
        }
        Verdict::Pass
    }
}
