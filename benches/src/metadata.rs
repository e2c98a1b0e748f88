//! The state machine of a metadata server with its store, and commands that fill it.

#![allow(
    clippy::missing_errors_doc,
    reason = "each function fails when the store fails or a command is refused"
)]

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use codec::Crc32c;
use env::{Kv, Kvs, Monotonic, Rng};
use meta::leader::recode::{Recoder, Round};
use meta::options::JobLimits;
use meta::state::db::tables;
use meta::state::features::open_put::{OpenOptions, Opened, open_put};
use meta::state::features::{get, list, restore};
use meta::state::{MetaState, Pending};
use os::kv::{OsKv, OsKvs};
use placement::{DiskSpace, Fills};
use proto::limits::{LIST_PAGE_MAX, PARTS_MAX};
use proto::prost::Message;
use proto::wire::{self, change_request::Change, command::Action, outcome::Outcome};
use proto::{CommandId, ExtentId, Level, Timestamp};

/// Commands that are written at once, as a busy server does.
const BATCH: usize = 64;
const TENANT: &str = "t";
/// The buckets of the tenant. The second one keeps older versions.
pub const BUCKETS: [&str; 2] = ["plain", "versioned"];
/// The time of all commands, in 2027.
const NOW_MS: u64 = 1_800_000_000_000;

/// The state of a metadata server, and its store.
#[derive(Debug)]
pub struct State {
    state: MetaState,
    kv: OsKv,
    pending: Pending,
    commands: usize,
    index: u64,
    /// The author of the next commands.
    caller: Option<wire::Holder>,
}

impl State {
    /// Creates the store in `dir`, and founds a cluster in it.
    pub async fn create(dir: PathBuf) -> anyhow::Result<Self> {
        let kv = OsKvs::new(Some(dir)).open("state", &tables::ALL).await?;
        let mut state = Self {
            state: MetaState::default(),
            kv,
            pending: Pending::new(),
            commands: 0,
            index: 0,
            caller: None,
        };
        state.found()?;
        Ok(state)
    }

    fn id(&self) -> Bytes {
        CommandId::new(Timestamp::from_millis(NOW_MS), u128::from(self.index)).to_wire()
    }

    /// Applies a command. Its changes are written with those of the next commands.
    pub fn apply(&mut self, action: Action) -> anyhow::Result<Outcome> {
        self.index += 1;
        let command = wire::Command {
            proposed_ms: NOW_MS,
            caller: self.caller.clone(),
            action: Some(action),
            ..Default::default()
        };
        let outcome = self.state.apply(&self.kv, self.index, command, &mut self.pending)?;
        self.commands += 1;
        if self.commands >= BATCH {
            self.write()?;
        }
        match outcome.outcome {
            Some(Outcome::Failure(failure)) => bail!("refused: {}", failure.message),
            outcome => outcome.context("no outcome"),
        }
    }

    /// Writes the changes of all commands so far.
    pub fn write(&mut self) -> anyhow::Result<()> {
        self.commands = 0;
        Ok(self.kv.write(std::mem::take(&mut self.pending).into_batch())?)
    }

    /// A cluster of three racks, with two buckets.
    fn found(&mut self) -> anyhow::Result<()> {
        let cluster_id = Bytes::from_static(&[7; 16]);
        self.apply(Action::FoundCluster(wire::FoundCluster { cluster_id, level: Level::NEWEST.number() }))?;
        for node in 1..=3_u32 {
            let disk = wire::DiskReport {
                uuid: Bytes::copy_from_slice(&u128::from(node).to_be_bytes()),
                name: "d0".into(),
                capacity_bytes: 1 << 50,
                ..Default::default()
            };
            self.apply(Action::RegisterNode(wire::RegisterNode {
                takes_refusals: false,
                node,
                incarnation: 1,
                site: "s".into(),
                rack: format!("r{node}"),
                address: format!("node{node}:7000"),
                disks: vec![disk],
            }))?;
        }
        self.create_profile("rs-2-1")?;
        let command_id = self.id();
        self.apply(Action::CreateTenant(wire::CreateTenant { tenant: TENANT.into(), command_id }))?;
        for bucket in BUCKETS {
            let command_id = self.id();
            self.apply(Action::CreateBucket(wire::CreateBucket {
                tenant: TENANT.into(),
                bucket: bucket.into(),
                profile: "rs-2-1".into(),
                command_id,
                ..Default::default()
            }))?;
        }
        let command_id = self.id();
        self.apply(Action::SetBucket(wire::SetBucket {
            tenant: TENANT.into(),
            bucket: "versioned".into(),
            versioning: Some(wire::Versioning::Enabled.into()),
            command_id,
            ..Default::default()
        }))?;
        Ok(())
    }

    fn create_profile(&mut self, name: &str) -> anyhow::Result<Outcome> {
        self.apply(Action::CreateProfile(wire::CreateProfile {
            name: name.into(),
            k: 2,
            m: 1,
            shard_bytes: 1 << 16,
            failure_domain: wire::Domain::Rack.into(),
            min_durable: 2,
            slots_per_disk: 30,
            command_id: self.id(),
            ..Default::default()
        }))
    }

    /// A group for large objects of the first bucket.
    fn open_put(&self) -> anyhow::Result<wire::Placement> {
        let open = wire::OpenPut {
            tenant: TENANT.into(),
            bucket: BUCKETS[0].into(),
            bytes_hint: 5 << 20,
            ..Default::default()
        };
        let (tried, full_disks) = (BTreeSet::new(), BTreeSet::new());
        let options = OpenOptions {
            spread: 0,
            now: Timestamp::from_millis(NOW_MS),
            tried: &tried,
            full_disks: &full_disks,
        };
        let Ok(Opened::Granted(reply)) = open_put(&self.state, &open, options) else {
            bail!("no group takes the put")
        };
        reply.groups.into_iter().next().context("no group")
    }

    /// Commits objects of one extent, whose keys are the numbers below `count`.
    pub fn put_large(&mut self, count: u64) -> anyhow::Result<()> {
        let wire::Placement { group, epoch, .. } = self.open_put()?;
        for number in 0..count {
            let id = ExtentId::new(Timestamp::from_millis(NOW_MS), number.into()).to_wire();
            self.apply(Action::CommitObject(wire::CommitObject {
                tenant: TENANT.into(),
                bucket: BUCKETS[0].into(),
                key: number.to_string().into(),
                command_id: self.id(),
                size: 5 << 20,
                extents: vec![wire::Extent { id, group, epoch, length: 5 << 20, missing: 0 }],
                ..Default::default()
            }))?;
        }
        self.write()
    }

    /// Locates one of these objects.
    pub fn get(&self, number: u64) -> anyhow::Result<wire::GetObjectReply> {
        let ask = wire::GetObject {
            tenant: TENANT.into(),
            bucket: BUCKETS[0].into(),
            key: number.to_string().into(),
            ..Default::default()
        };
        get::get_object(&self.state, &self.kv, &ask).map_err(|error| anyhow::anyhow!("{error:?}"))
    }

    /// Recodes these objects as a leader does, without nodes. The state machine reads only the names in signatures.
    pub fn recode(&mut self, count: u64, rng: &impl Rng) -> anyhow::Result<()> {
        let signature = |identity: &str| wire::Signature {
            holder: Some(wire::Holder { identity: identity.into(), serial: identity.to_owned().into() }),
            certificate_end_ms: u64::MAX,
            ..Default::default()
        };
        self.apply(Action::BeginProtection(wire::BeginProtection::default()))?;
        let to = "other";
        self.create_profile(to)?;
        let order = wire::Recode { from: "rs-2-1".into(), to: to.into(), ..Default::default() };
        let request =
            wire::ChangeRequest { id: self.id(), change: Some(Change::Recode(order)) }.encode_to_vec().into();
        self.apply(Action::SignChange(wire::SignChange {
            request,
            signature: Some(signature("operator/alice")),
        }))?;
        let disks = self.state.map().disks().keys().map(|disk| (*disk, DiskSpace::new(0, 1 << 50)));
        let fills = Fills { disks: disks.collect(), ..Fills::default() };
        let wall = Timestamp::from_millis(NOW_MS);
        let mut recoder = Recoder::default();
        let mut swapped = 0;
        while swapped < count {
            self.write()?;
            let decisions = recoder.next(&Round {
                state: &self.state,
                kv: &self.kv,
                fills: &fills,
                limits: JobLimits::default(),
                now: Monotonic::default(),
                wall,
                is_metadata_short: false,
                absent_voter: None,
                rng,
            });
            let decisions = decisions.map_err(|error| anyhow::anyhow!("{error:?}"))?;
            ensure!(!decisions.jobs.is_empty(), "the recoding waits: {:?}", decisions.waits);
            for job in decisions.jobs {
                let wire::RecodeExtents { task, placements, mut swaps, .. } = job.call.clone();
                for new in swaps.iter_mut().flat_map(|swap| &mut swap.new) {
                    new.id = ExtentId::of_recoding(wall, swapped.into()).to_wire();
                    swapped += 1;
                }
                recoder.ended(&job, swaps.len(), None);
                let groups = placements.iter().map(Into::into).collect();
                self.apply(Action::SwapExtents(wire::SwapExtents {
                    swaps: wire::Swaps { task, groups, swaps }.encode_to_vec().into(),
                    signatures: ["node/1", "node/2"].map(signature).into(),
                }))?;
            }
        }
        self.write()
    }

    /// Commits an object of 100 bytes.
    pub fn put(&mut self, bucket: &str, number: u64) -> anyhow::Result<()> {
        let inline = Bytes::from_static(&[1; 100]);
        let mut crc32c = Crc32c::new();
        crc32c.update(&inline);
        let command_id = self.id();
        self.apply(Action::CommitObject(wire::CommitObject {
            tenant: TENANT.into(),
            bucket: bucket.into(),
            key: format!("2026/{:03}/{number:010}", number % 997).into(),
            command_id,
            size: 100,
            crc32c: crc32c.finish(),
            inline,
            ..Default::default()
        }))?;
        Ok(())
    }

    /// Stores this many versions in a bucket, of which an intruder has put a third over honest ones. Returns the restore that undoes that.
    pub fn attack(&mut self, bucket: &str, versions: u64) -> anyhow::Result<wire::Restore> {
        let grace_ms = proto::limits::DAY_MS;
        self.apply(Action::BeginProtection(wire::BeginProtection { grace_ms, ..Default::default() }))?;
        let identity = format!("tenant/{TENANT}");
        for (serial, objects) in [("owner", versions * 2 / 3), ("stolen", versions / 3)] {
            self.caller = Some(wire::Holder { identity: identity.clone(), serial: serial.into() });
            for number in 0..objects {
                self.put(bucket, number)?;
            }
        }
        self.write()?;
        let intruder = wire::Actor { identity, serial: "stolen".into(), ..Default::default() };
        Ok(wire::Restore {
            tenant: TENANT.into(),
            as_of_ms: NOW_MS - 1,
            authors: vec![intruder],
            ..Default::default()
        })
    }

    /// Reads all pages of the plan of a restore, and returns its counts.
    pub fn plan(&self, order: &wire::Restore) -> anyhow::Result<wire::RestoreCounts> {
        let mut progress = None;
        loop {
            let ask = wire::PlanRestore { restore: Some(order.clone()), progress };
            let page = restore::plan_restore(&self.state, &self.kv, ask, Timestamp::from_millis(NOW_MS))
                .map_err(|error| anyhow::anyhow!("{error:?}"))?;
            progress = page.progress;
            if page.is_done {
                return progress.and_then(|progress| progress.counts).context("a plan without counts");
            }
        }
    }

    /// Lists all pages of a bucket, and returns the number of objects.
    pub fn list(&self, bucket: &str) -> anyhow::Result<u64> {
        let mut ask = wire::ListObjects {
            tenant: TENANT.into(),
            bucket: bucket.into(),
            limit: u32::try_from(LIST_PAGE_MAX)?,
            ..Default::default()
        };
        let mut objects = 0;
        loop {
            let page = list::list_objects(&self.state, &self.kv, &ask)
                .map_err(|error| anyhow::anyhow!("{error:?}"))?;
            objects += page.objects.len() as u64;
            if page.next_token.is_empty() {
                return Ok(objects);
            }
            ask.token = page.next_token;
        }
    }

    /// Sends all parts that an upload can have, and returns the command that puts them together.
    pub fn upload(&mut self) -> anyhow::Result<Action> {
        let key = Bytes::from_static(b"large");
        let upload = self.id();
        let (tenant, bucket) = (TENANT.to_owned(), "plain".to_owned());
        self.apply(Action::CreateUpload(wire::CreateUpload {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            key: key.clone(),
            command_id: upload.clone(),
            ..Default::default()
        }))?;
        let now = Timestamp::from_millis(NOW_MS);
        let wire::Placement { group, epoch, .. } = self.open_put()?;
        let mut parts = Vec::new();
        for number in 1..=PARTS_MAX {
            let id = ExtentId::new(now, u128::from(number)).to_wire();
            let md5 = Bytes::copy_from_slice(&u128::from(number).to_be_bytes());
            let facts = wire::S3Facts { md5: md5.clone(), ..Default::default() };
            let command_id = self.id();
            self.apply(Action::CommitObject(wire::CommitObject {
                tenant: tenant.clone(),
                bucket: bucket.clone(),
                key: key.clone(),
                command_id,
                size: 5 << 20,
                extents: vec![wire::Extent { id, group, epoch, length: 5 << 20, missing: 0 }],
                s3: Some(facts),
                part: Some(wire::PartOf { upload: upload.clone(), number }),
                ..Default::default()
            }))?;
            parts.push(wire::NamedPart { number, md5 });
        }
        self.write()?;
        let command_id = self.id();
        let s3 = Some(wire::S3Facts { parts: PARTS_MAX, ..Default::default() });
        Ok(Action::CompleteUpload(wire::CompleteUpload {
            tenant,
            bucket,
            key,
            upload,
            parts,
            command_id,
            s3,
            ..Default::default()
        }))
    }
}
