//! A tenant with more rows than one page or one command covers, on a copy of the metadata.
//!
//! Listings and the search for expired versions have to continue where they stopped, settings beyond a limit have to be refused
//! ([`limits`]), and the deletion of the tenant has to leave nothing.

mod limits;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use env::{KvRead, Monotonic};
use meta::state::checks::verify;
use meta::state::db::tables;
use meta::state::features::expiry::Search;
use meta::state::features::list;
use meta::state::tenants::{self, access_keys};
use meta::state::versions::uploads;
use meta::state::{MetaState, refused};
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{CommandId, ErrorCode, Failure, Level, Timestamp, wire};
use simhost::Stream;
use simhost::kv::ScratchKv;

use super::commands::apply;
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::oracle::Metadata;
use crate::world::verdict::{Checked, Kind};

/// The name of this checker in [`super::TABLE`], and of its tenant and bucket.
pub(super) const NAME: &str = "tenancy";

/// How often a run has this check, in a million.
const SHARE_PPM: u32 = 250_000;
/// Number of puts and deletes, and of uploads. Half of each expire, which takes more than one command.
const CHANGES: usize = 800;
const UPLOADS: usize = 60;
/// Everything below this prefix expires.
const EXPIRING: &str = "0/";
/// No listing, search or deletion takes more steps.
const STEPS_MAX: usize = 2 * CHANGES;

/// Plays the life of a tenant.
pub(super) fn check(cluster: &Cluster, latest: &Metadata) {
    let (draws, machine) = (cluster.world.stream(NAME), latest.machine.clone());
    if machine.level() < Level::S3 || !draws.chance(SHARE_PPM) {
        return;
    }
    let (rows, index) = (latest.rows.kv.scratch(), latest.rows.applied);
    let mut tenancy = Tenancy { machine, rows, index, draws, versions: Vec::new(), uploads: BTreeSet::new() };
    if let Err(error) = tenancy.live() {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
    }
}

/// The copy of the metadata, and the expected content of the bucket.
struct Tenancy {
    machine: MetaState,
    rows: ScratchKv,
    index: u64,
    draws: Stream,
    /// The key of each version and whether it is a marker, in the order of a listing.
    versions: Vec<(Bytes, bool)>,
    /// The key and the id of each upload that is not hidden.
    uploads: BTreeSet<(Bytes, Bytes)>,
}

/// A request about the bucket. Fields that are not named have their defaults.
macro_rules! of_bucket {
    ($message:ident { $($field:ident $(: $value:expr)?),* }) => {
        wire::$message { tenant: NAME.to_owned(), bucket: NAME.to_owned(), $($field $(: $value)?,)* ..Default::default() }
    };
}
use of_bucket;

impl Tenancy {
    fn live(&mut self) -> Checked {
        self.run(Action::CreateTenant(wire::CreateTenant {
            tenant: NAME.to_owned(),
            command_id: self.id(),
        }))?;
        self.run(Action::CreateBucket(of_bucket!(CreateBucket {
            profile: PROFILE.to_owned(),
            command_id: self.id()
        })))?;
        let versioning = Some(wire::Versioning::Enabled.into());
        self.run(Action::SetBucket(of_bucket!(SetBucket { versioning, command_id: self.id() })))?;
        self.fill()?;
        self.compare()?;
        self.expire()?;
        self.compare()?;
        limits::check(self)?;
        self.end()?;
        same("contradictions", verify::verify(&self.machine, &self.rows)?, Vec::new())
    }

    fn fill(&mut self) -> Checked {
        for _ in 0..CHANGES {
            let (key, is_marker) = (self.key(), self.draws.chance(200_000));
            self.versions.insert(0, (key.clone(), is_marker));
            self.run(if is_marker {
                Action::DeleteObjects(of_bucket!(DeleteObjects { keys: vec![key], command_id: self.id() }))
            } else {
                Action::CommitObject(of_bucket!(CommitObject { key, command_id: self.id() }))
            })?;
        }
        self.versions.sort_by_key(|(key, _)| key.clone());
        for _ in 0..UPLOADS {
            let create = of_bucket!(CreateUpload {
                key: self.key(),
                is_hidden: self.draws.chance(200_000),
                command_id: self.id()
            });
            self.uploads.extend((!create.is_hidden).then(|| (create.key.clone(), create.command_id.clone())));
            self.run(Action::CreateUpload(create))?;
        }
        Ok(())
    }

    /// Compares listings in short pages with the expected content.
    fn compare(&self) -> Checked {
        same("versions", self.list_versions("")?, (self.versions.clone(), Vec::new()))?;
        let folders: BTreeSet<_> = self.versions.iter().map(|(key, _)| key.slice(..EXPIRING.len())).collect();
        same("folders", self.list_versions("/")?, (Vec::new(), folders.into_iter().collect()))?;
        let mut list = of_bucket!(ListUploads { limit: self.page(), after_key: self.key() });
        let expected = self.uploads.iter().filter(|(key, _)| *key > list.after_key).cloned().collect();
        let mut listed = Vec::new();
        for _ in 0..STEPS_MAX {
            let page = uploads::list_uploads(&self.machine, &self.rows, &list)?;
            listed.extend(page.uploads.into_iter().map(|upload| (upload.key, upload.id)));
            let Some(last) = listed.last().filter(|_| page.more) else { break };
            (list.after_key, list.after_upload) = last.clone();
        }
        same("uploads", listed, expected)
    }

    fn list_versions(&self, delimiter: &'static str) -> Checked<Listing> {
        let mut list = of_bucket!(ListVersions { delimiter: delimiter.into(), limit: self.page() });
        let (mut listed, mut folders) = Listing::default();
        for _ in 0..STEPS_MAX {
            let page = list::list_versions(&self.machine, &self.rows, &list)?;
            listed.extend(page.versions.into_iter().map(|version| (version.key, version.is_marker)));
            folders.extend(page.prefixes);
            if page.next_key.is_empty() {
                break;
            }
            (list.after_key, list.after_version) = (page.next_key, page.next_version);
        }
        Ok((listed, folders))
    }

    /// Lets everything below [`EXPIRING`] expire. That takes three searches: for the latest versions, which get markers, for the
    /// older versions, and for the markers.
    fn expire(&mut self) -> Checked {
        let rule = wire::ExpiryRule {
            prefix: EXPIRING.into(),
            after_ms: 1,
            older_after_ms: 1,
            uploads_after_ms: 1,
            ..Default::default()
        };
        let expiry = Some(wire::ExpiryRules { rules: vec![rule] });
        self.run(Action::SetBucket(of_bucket!(SetBucket { expiry, command_id: self.id() })))?;
        for _ in 0..3 {
            let mut search = Search::default();
            for _ in 0..STEPS_MAX {
                if let Some(expired) =
                    search.next(&self.rows, self.now(), Monotonic::default(), Duration::ZERO)?
                {
                    self.run(Action::Expire(expired))?;
                }
                if !search.is_under_way() {
                    break;
                }
            }
        }
        self.versions.retain(|(key, _)| !key.starts_with(EXPIRING.as_bytes()));
        self.uploads.retain(|(key, _)| !key.starts_with(EXPIRING.as_bytes()));
        Ok(())
    }

    /// Deletes the tenant with all its data.
    fn end(&mut self) -> Checked {
        let list = wire::ListBuckets { tenant: NAME.to_owned(), ..Default::default() };
        let buckets = tenants::list::list_buckets(&self.machine, &self.rows, &list)?.buckets;
        let bucket = buckets.iter().find(|bucket| bucket.name == NAME).ok_or("the bucket is not listed")?.id;
        let kind = wire::TaskKind::DeleteTenant.into();
        let begin =
            wire::BeginTask { kind, tenant: NAME.to_owned(), command_id: self.id(), ..Default::default() };
        let Outcome::Task(wire::Task { id, .. }) = self.run(Action::BeginTask(begin))? else {
            return Err("the deletion of a tenant is no task".into());
        };
        for _ in 0..UPLOADS {
            self.run(Action::Clear(wire::Clear { task: id }))?;
        }
        let task = self.machine.task_rows().all().find(|task| task.id == id);
        same(
            "the task",
            task.map(|task| (task.state(), task.slots_done == task.slots_total)),
            Some((wire::TaskState::Done, true)),
        )?;
        for table in [tables::OBJECTS, tables::VERSIONS, tables::OPEN_UPLOADS] {
            same(
                table,
                self.rows.scan(table, &tables::rows_of(bucket), env::Order::Ascending, 1)?,
                Vec::new(),
            )?;
        }
        let keys = access_keys::list(&self.machine, &wire::ListAccessKeys::default())?.keys;
        same("access keys of a deleted tenant", keys.iter().find(|key| key.tenant == NAME), None)
    }

    /// Executes a command that has to succeed.
    fn run(&mut self, action: Action) -> Checked<Outcome> {
        Ok(self.execute(action)??)
    }

    /// Executes a command, and returns the code of its refusal.
    fn refusal(&mut self, action: Action) -> Checked<Option<ErrorCode>> {
        Ok(self.execute(action)?.err().map(|failure| failure.code))
    }

    fn execute(&mut self, action: Action) -> Checked<Result<Outcome, Failure>> {
        self.index += 1;
        let command =
            wire::Command { proposed_ms: self.now().as_millis(), action: Some(action), ..Default::default() };
        match apply(&mut self.machine, &self.rows, self.index, command)?.ok_or("a command has no outcome")? {
            Outcome::Failure(failure) => Ok(Err(refused(failure))),
            outcome => Ok(Ok(outcome)),
        }
    }

    /// The time of the next command.
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.machine.cluster_time().as_millis() + 1)
    }

    fn id(&self) -> Bytes {
        CommandId::new(self.now(), self.draws.u128()).to_wire()
    }

    fn key(&self) -> Bytes {
        format!("{}/{}", self.draws.below(6).saturating_sub(2), self.draws.below(40)).into()
    }

    fn page(&self) -> u32 {
        [1, 2, 7, 100][self.draws.index(4)]
    }
}

/// The versions of a listing, as in [`Tenancy::versions`], and its folders.
type Listing = (Vec<(Bytes, bool)>, Vec<Bytes>);

fn same<T: PartialEq + Debug>(subject: &str, found: T, expected: T) -> Checked {
    if found == expected {
        return Ok(());
    }
    Err(format!("{subject}: found {:.400}, expected {:.400}", format!("{found:?}"), format!("{expected:?}"))
        .into())
}
