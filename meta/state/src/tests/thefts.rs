//! The count of traffic, the alarm for unusual reads, and the limit on reads.

use proto::limits::{DAY_MS, HOUR_MS};
use proto::prost::Message;
use proto::traffic::ENTRIES_MAX;

use super::*;
use crate::tenants::traffic;

const GIB: u64 = 1 << 30;
const OFFICE: &str = "192.0.2.7";
const ABROAD: &str = "203.0.113.66";

fn entry(key: &str, bucket: &str, address: &str, traffic: wire::Traffic) -> wire::TrafficEntry {
    let actor = wire::Actor::of_key(key);
    message!(TrafficEntry, tenant: "t", actor: actor, bucket: bucket, address: address, traffic: traffic)
}

fn reads(reads: u64, read_bytes: u64) -> wire::Traffic {
    wire::Traffic { reads, read_bytes, ..Default::default() }
}

impl Cluster {
    /// Bucket `b` has 20 GiB, and all keys have been used from the office for two days.
    fn with_readers() -> Self {
        let mut cluster = Self::with_authors();
        for number in 0..160 {
            cluster.store(&number.to_string(), GIB / 8);
        }
        for key in ["THIEF", "NIGHTLY"] {
            cluster.fetch(key, OFFICE, 1);
        }
        cluster.pass(2 * DAY_MS);
        cluster
    }

    /// Returns the stopped keys.
    fn note_traffic(&mut self, sequence: u64, entries: Vec<wire::TrafficEntry>) -> Vec<String> {
        let note = wire::NoteTraffic { reporter: "gateway/s3".into(), instance: 1, sequence, entries };
        match self.done(Action::NoteTraffic(note)) {
            Outcome::NoteTraffic(reply) => reply.stopped_keys,
            other => panic!("{other:?}"),
        }
    }

    /// Reports one get in bucket `b`.
    fn fetch(&mut self, key: &str, address: &str, bytes: u64) -> Vec<String> {
        self.now_ms += 1;
        self.note_traffic(self.now_ms, vec![entry(key, "b", address, reads(1, bytes))])
    }

    fn thieves(&self) -> Vec<String> {
        let thefts = self.state.ledger("t").map_or(&[][..], |ledger| &ledger.thefts);
        thefts.iter().map(|theft| theft.author().actor().access_key).collect()
    }

    fn close_theft(&mut self, key: &str) {
        send!(self, SetLossRules, tenant: "t", clears_thefts: [wire::Actor::of_key(key)]);
    }

    fn traffic(&self) -> wire::GetTrafficReply {
        let get = message!(GetTraffic, tenant: "t");
        let now = Timestamp::from_millis(self.now_ms);
        traffic::get(&self.state, &self.pending.over(&self.kv), &get, now).unwrap()
    }
}

/// Neither a repeat nor a late copy of an earlier report counts.
#[test]
fn a_report_counts_once() {
    let mut cluster = Cluster::with_authors();
    for sequence in [1, 1, 2, 1, 2] {
        cluster.note_traffic(sequence, vec![entry("THIEF", "b", OFFICE, reads(1, 100 * sequence))]);
    }
    let traffic = cluster.traffic();
    assert_eq!(wire::Traffic::since(&traffic.days, 0), reads(2, 300));
    assert_eq!(wire::Traffic::since(&traffic.authors[0].hours, 0), reads(2, 300));
    cluster.verify();
}

/// Each key is judged alone, by the last 24 hours.
#[test]
fn the_alarm_names_the_key_the_bucket_and_the_address() {
    let mut cluster = Cluster::with_readers();
    cluster.fetch("THIEF", OFFICE, 2 * GIB - 1);
    cluster.pass(DAY_MS + HOUR_MS);
    cluster.fetch("NIGHTLY", OFFICE, 2 * GIB - 1);
    cluster.fetch("THIEF", ABROAD, 2 * GIB - 1);
    assert_eq!(cluster.thieves(), [""; 0]);

    let stopped = cluster.fetch("THIEF", ABROAD, 1);
    assert_eq!((cluster.thieves(), stopped), (vec!["THIEF".to_owned()], Vec::new()));
    let theft = cluster.ledger().thefts[0].clone();
    assert_eq!((theft.buckets, theft.addresses), (vec!["b".to_owned()], vec![ABROAD.to_owned()]));
    assert_eq!(theft.read.unwrap().bytes, 2 * GIB);
    assert_eq!(cluster.records().last().unwrap().act, "mass-read");
    cluster.verify();
}

/// A declared check raises no alarm, but the same key does from a new address.
#[test]
fn a_check_hides_no_thief() {
    let mut cluster = Cluster::with_readers();
    let routine = message!(Routine, is_checked: true);
    assert_eq!(cluster.set_as("operator/alice", message!(SetBucket, routine: routine)), None);
    for _ in 0..3 {
        cluster.fetch("NIGHTLY", OFFICE, 21 * GIB);
        cluster.pass(DAY_MS + HOUR_MS);
    }
    assert_eq!(cluster.thieves(), [""; 0]);
    cluster.fetch("NIGHTLY", ABROAD, 2 * GIB);
    assert_eq!(cluster.thieves(), ["NIGHTLY"]);
}

/// The reads of a key that still works become usual when its alarm is closed. Those of a suspended key do not.
#[test]
fn only_a_false_alarm_raises_the_threshold() {
    let mut cluster = Cluster::with_readers();
    let keys = ["NIGHTLY", "THIEF"];
    for key in keys {
        cluster.fetch(key, OFFICE, 20 * GIB);
    }
    assert_eq!(cluster.thieves(), keys);
    send!(cluster, SetAccessKey, id: "THIEF", is_suspended: true);
    keys.iter().for_each(|key| cluster.close_theft(key));
    send!(cluster, SetAccessKey, id: "THIEF", is_suspended: false);
    assert_eq!(cluster.thieves(), [""; 0]);
    for key in keys {
        cluster.fetch(key, OFFICE, 20 * GIB);
    }
    assert_eq!(cluster.thieves(), ["THIEF"]);
}

/// Reads that were accepted while the bucket was nearly empty do not hide a copy of the grown bucket.
#[test]
fn accepted_reads_do_not_grow_with_the_bucket() {
    let mut cluster = Cluster::with_authors();
    cluster.store("first", 1 << 20);
    cluster.fetch("NIGHTLY", OFFICE, GIB);
    assert_eq!(cluster.thieves(), ["NIGHTLY"]);
    cluster.close_theft("NIGHTLY");
    for number in 0..160 {
        cluster.store(&number.to_string(), GIB / 8);
    }
    cluster.fetch("NIGHTLY", OFFICE, 2 * GIB);
    assert_eq!(cluster.thieves(), [""; 0]);
    cluster.fetch("NIGHTLY", OFFICE, GIB);
    assert_eq!(cluster.thieves(), ["NIGHTLY"]);
}

/// A thief whose alarm finds no room is named as soon as there is some.
#[test]
fn a_further_thief_waits_for_room() {
    let mut cluster = Cluster::with_readers();
    let refused = wire::Traffic { refusals: 1, ..Default::default() };
    let others =
        (0..proto::limits::SUSPECTS_MAX).map(|number| entry(&format!("K{number}"), "", ABROAD, refused));
    cluster.note_traffic(cluster.now_ms, others.collect());
    cluster.fetch("THIEF", OFFICE, 3 * GIB);
    assert_eq!(cluster.thieves().len(), proto::limits::SUSPECTS_MAX);
    cluster.close_theft("K0");
    cluster.fetch("THIEF", OFFICE, 1);
    assert_eq!(cluster.thieves().last().unwrap(), "THIEF");
}

/// A freeze lets a thief read, so the freeze of all tenants must not stop the records.
#[test]
fn a_freeze_of_all_spares_the_records() {
    let mut cluster = Cluster::with_authors();
    send!(cluster, CreateTenant, tenant: proto::traffic::RECORDS_TENANT);
    send!(cluster, Freeze, tenant: "");
    let is_frozen = |tenant| cluster.state.ledger(tenant).is_some_and(|ledger| ledger.frozen.is_some());
    assert!(is_frozen("t"));
    assert!(!is_frozen(proto::traffic::RECORDS_TENANT));
}

/// The limit holds for 24 hours, and a resumed key begins at zero.
#[test]
fn a_limit_suspends_the_key() {
    let mut cluster = Cluster::with_readers();
    send!(cluster, SetAccessKey, id: "THIEF", read_bytes_max: 1_000_u64);
    assert_eq!(cluster.fetch("THIEF", OFFICE, 1_000), [""; 0]);
    cluster.pass(DAY_MS + HOUR_MS);
    assert_eq!(cluster.fetch("THIEF", OFFICE, 1_000), [""; 0]);
    assert_eq!(cluster.fetch("THIEF", OFFICE, 1), ["THIEF"]);
    assert_eq!(cluster.thieves(), ["THIEF"]);
    send!(cluster, SetAccessKey, id: "THIEF", is_suspended: false);
    assert_eq!(cluster.fetch("THIEF", OFFICE, 1_000), [""; 0]);
    cluster.verify();
}

/// One refusal is a sign of theft, and its address is never proposed for a binding.
#[test]
fn a_refusal_raises_the_alarm() {
    let mut cluster = Cluster::with_readers();
    let refused = wire::Traffic { refusals: 1, ..Default::default() };
    cluster.note_traffic(cluster.now_ms, vec![entry("THIEF", "", ABROAD, refused)]);
    let theft = cluster.ledger().thefts[0].clone();
    assert_eq!((theft.has_reads(), theft.refusals, theft.addresses), (false, 1, vec![ABROAD.to_owned()]));

    cluster.close_theft("THIEF");
    cluster.pass(8 * DAY_MS);
    let traffic = cluster.traffic();
    let own = traffic.authors.iter().find(|author| author.actor().access_key == "THIEF").unwrap();
    assert_eq!(own.usual_networks(traffic.now_ms), [OFFICE.parse().unwrap()]);
}

/// The bounds of `docs/internals/bounds.md` hold for a key with the longest names, and for any number of keys.
#[test]
fn the_counters_are_bounded() {
    let mut cluster = Cluster::with_readers();
    let buckets = Vec::from_iter((0..12).map(|number| format!("{number:063}")));
    for name in &buckets {
        let create = cluster.bucket(name, "rs-2-1");
        cluster.done(create);
    }
    let large = wire::Traffic {
        reads: 1 << 40,
        read_bytes: 1 << 50,
        writes: 1 << 40,
        written_bytes: 1 << 50,
        refusals: 0,
        is_unrecorded: true,
    };
    for step in 0..80_u64 {
        cluster.pass(if step < 50 { DAY_MS } else { HOUR_MS });
        let address = format!("2001:1db8:ffff:{:x}:ffff:ffff:ffff:ffff", 0x1000 + step);
        let read = if step < 50 { &buckets[..] } else { &buckets[..8] };
        let entries = read.iter().map(|bucket| entry("THIEF", bucket, &address, large)).collect();
        cluster.note_traffic(cluster.now_ms, entries);
    }
    for report in 0..3 {
        let of_removed_key = |number| entry(&format!("GONE{report}X{number}"), "b", OFFICE, reads(1, 1));
        cluster.now_ms += 1;
        cluster.note_traffic(cluster.now_ms, (0..ENTRIES_MAX).map(of_removed_key).collect());
    }

    let all = env::KeyRange::prefix(&tables::tenant_key("t", &[&[1]]));
    let view = cluster.pending.over(&cluster.kv);
    let rows = env::KvRead::scan(&view, tables::TRAFFIC, &all, env::Order::Ascending, usize::MAX).unwrap();
    assert_eq!(rows.len(), traffic::AUTHORS_MAX);
    let largest = rows.into_iter().map(|(_, value)| value).max_by_key(Bytes::len).unwrap();
    assert!((8 << 10..16 << 10).contains(&largest.len()), "{}", largest.len());
    assert_eq!(wire::AuthorTraffic::decode(largest).unwrap().actor().access_key, "THIEF");
}

/// Missing counts never pass for a time without traffic, however many restores have lost some.
#[test]
fn the_times_without_counts_are_named() {
    let mut cluster = Cluster::with_authors();
    let uncounted = |cluster: &Cluster| {
        Vec::from_iter(cluster.traffic().uncounted.iter().map(|time| time.from_ms..time.until_ms))
    };
    let mut lost = Vec::new();
    lost.push(0..cluster.state.tenant("t").unwrap().created_ms);
    assert_eq!(uncounted(&cluster), lost);

    for _ in 0..20 {
        cluster.pass(DAY_MS);
        cluster.flush();
        let state_ms = cluster.state.settled_time().as_millis();
        cluster.now_ms += HOUR_MS;
        lost.push(state_ms..cluster.now_ms);
        let indexes = (cluster.index, cluster.index);
        let now = Timestamp::from_millis(cluster.now_ms);
        cluster.pending =
            cluster.state.clone().restored(&cluster.kv, indexes, vec![1, 2, 3], &[], now).unwrap();
        cluster.flush();
        cluster.state = MetaState::load(&cluster.kv).unwrap();
    }
    let named = uncounted(&cluster);
    assert_eq!(named[..2], [lost[0].clone(), lost[1].start..lost[5].end]);
    assert_eq!(named[2..], lost[6..]);

    cluster.pass(500 * DAY_MS);
    let [expired] = &uncounted(&cluster)[..] else { panic!("{:?}", uncounted(&cluster)) };
    assert_eq!(*expired, 0..(cluster.now_ms / DAY_MS - 399) * DAY_MS);
}
