//! Looks at both sites again and again, and runs a job for each collection that has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::Cluster;
use env::{BackOff, Clock, Env, Monotonic};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use proto::Timestamp;
use proto::limits::TROUBLE_BYTES_MAX;
use proto::text::with_causes;
use proto::wire::{Bookmark, Collection, Lineage, NotePull, PullState, SitePhase};
use proto::{ErrorCode, printable, wire};
use tracing::{info, warn};

use crate::gaps::Gaps;
use crate::job::{Job, Outcome};
use crate::look::{Backlog, differences, lag};
use crate::route::Route;
use crate::task::spawned;
use crate::{Error, Link, Purpose, SourceState, Transfer, VaultState};

/// The jobs that run at once, and the long ones among them. So a first copy does not delay the points of other buckets.
const JOBS_MAX: usize = 12;
const LONG_JOBS_MAX: usize = 4;
/// A job is long if it has this much to copy, or if its last turn was too short.
const LONG_BYTES: u64 = 1 << 30;
/// The pause of a collection after a failure.
const BACK_OFF: BackOff = BackOff::new(Duration::from_secs(1), Duration::from_secs(300));
/// A round gives a collection up after this many failures in a row.
const ROUND_FAILURES_MAX: u32 = 3;
/// The service leaves a gap after this many jobs have met an unreadable version, which takes about a quarter of an hour.
const GAP_FAILURES: u32 = 10;
/// The time between two looks of a round, while jobs run and while all collections wait.
const ROUND_LOOK: Duration = Duration::from_secs(2);
const ROUND_WAIT: Duration = Duration::from_millis(250);
/// Most collections whose trouble one report describes.
const TROUBLES_MAX: usize = 200;

/// Keeps a vault up to date. Two pullers of one vault waste bandwidth, and do no harm.
pub struct Puller<E: Env> {
    vault: Cluster<E>,
    /// The host with the certificate of the source, and the source's addresses.
    reader: (E, client::Options),
    source: Option<(Cluster<E>, Lineage)>,
    link: Arc<Link>,
    efforts: BTreeMap<Collection, Effort>,
    gaps: Gaps,
    jobs: FuturesUnordered<BoxFuture<'static, (Collection, Result<Outcome, Error>)>>,
    /// The time of the last look, and the link's bytes then.
    last_look: (Monotonic, u64),
}

/// The work on one changed collection.
#[derive(Default)]
struct Effort {
    stage: Stage,
    is_long: bool,
    last: Option<Outcome>,
    failures: u32,
    /// The failures at unreadable versions in a row. Once they allow gaps, they stay until the point is complete.
    unreadable: u32,
    trouble: String,
    /// The earliest time for the next job. The collection that has waited longest comes first.
    due: Option<Monotonic>,
}

#[derive(Default, PartialEq)]
enum Stage {
    /// The next look decides.
    #[default]
    Idle,
    Queued(Option<Bookmark>),
    Running,
}

impl<E: Env> std::fmt::Debug for Puller<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Puller").field("jobs", &self.jobs.len()).finish_non_exhaustive()
    }
}

impl<E: Env> Puller<E> {
    /// `vault` has the certificate of an importer, and `reader` that of a reader of the source. This sends no request.
    pub fn new(vault: Cluster<E>, reader: E, source: client::Options, link: Arc<Link>) -> Self {
        let (last_look, (efforts, jobs)) = ((vault.env().clock().now(), link.bytes()), Default::default());
        Self {
            vault,
            reader: (reader, source),
            source: None,
            link,
            efforts,
            gaps: Gaps::after_failures(GAP_FAILURES),
            jobs,
            last_look,
        }
    }

    /// Pulls for ever, and looks for changes at this interval. Failures go to the log and to the vault's status.
    pub async fn run(mut self, every: Duration) -> Infallible {
        let (clock, mut logged) = (self.vault.env().clock().clone(), None);
        loop {
            let next = clock.now().after(every);
            let trouble = self.look(|_| true).await.err().map(|error| describe(&error));
            if logged.as_ref() != Some(&trouble) {
                match &trouble {
                    Some(error) => warn!(error, "the puller waits"),
                    None => info!("the puller follows the source"),
                }
            }
            logged = Some(trouble);
            self.work(next).await;
            if !self
                .efforts
                .values()
                .any(|effort| effort.stage == Stage::Idle && effort.last == Some(Outcome::Unfinished))
            {
                clock.sleep_until(next).await;
            }
        }
    }

    /// Gives each collection a point that has all changes before this call. Returns the collections for which that has failed,
    /// with the reasons. `progress` gets each look.
    ///
    /// # Errors
    ///
    /// When a site does not answer, the cluster is no vault, or the source is not the followed one.
    pub async fn round(
        &mut self,
        progress: &mut (dyn FnMut(&Backlog) + Send),
    ) -> Result<BTreeMap<Collection, String>, Error> {
        (self.efforts, self.jobs) = Default::default();
        self.gaps = Gaps::after_failures(ROUND_FAILURES_MAX - 1);
        let (clock, mut failed) = (self.vault.env().clock().clone(), BTreeMap::new());
        let mut backlog = self.look(|_| true).await?;
        let mut open: BTreeSet<_> = backlog.changed.keys().cloned().collect();
        loop {
            progress(&backlog);
            if open.is_empty() {
                let too_many = |tenant: &String| {
                    (Collection::new(tenant, "*"), "the vault has too many buckets".to_owned())
                };
                return Ok(failed.into_iter().chain(backlog.overflowing.iter().map(too_many)).collect());
            }
            let began = clock.now();
            self.work(began.after(ROUND_LOOK)).await;
            for (name, effort) in
                self.efforts.iter().filter(|(_, effort)| effort.failures >= ROUND_FAILURES_MAX)
            {
                failed.insert(name.clone(), effort.trouble.clone());
            }
            open.retain(|name| {
                !failed.contains_key(name)
                    && self.efforts.get(name).is_some_and(|it| it.last != Some(Outcome::Complete))
            });
            if !open.is_empty() {
                clock.sleep_until(began.after(ROUND_WAIT)).await;
            }
            backlog = self.look(|name| open.contains(name)).await?;
        }
    }

    /// Finds the changed collections, reports to both sites, and queues the wanted collections.
    async fn look(&mut self, is_wanted: impl Fn(&Collection) -> bool) -> Result<Backlog, Error> {
        self.efforts
            .values_mut()
            .for_each(|effort| effort.last = effort.last.filter(|last| *last != Outcome::Unfinished));
        let clock = self.vault.env().clock().clone();
        let asked = clock.now();
        let vault = VaultState::read(&self.vault, 0).await.map_err(Error::Local)?;
        if vault.row.phase() != SitePhase::Following {
            (self.efforts, self.jobs) = Default::default();
            return Err(Error::invalid(
                "this cluster does not follow a source now: `clusterctl vault status` shows its state",
            ));
        }
        let (cluster, source) = self.read_source(&vault).await?;
        let mut changed = differences(&vault, &source);
        self.gaps.look(&vault, asked);
        changed.extend(self.gaps.due.iter().cloned());
        changed.extend(
            self.efforts
                .iter()
                .filter(|(_, effort)| effort.stage == Stage::Running)
                .map(|(name, _)| name.clone()),
        );
        self.efforts.retain(|name, _| changed.contains(name));
        let backlog = Backlog::new(&vault, &source, changed);

        // The vault has read its clock after `asked`. The client's own estimate lacks the time that the answer has waited.
        let latest =
            Timestamp::from_millis(vault.time_ms).after(clock.now().since(asked)).max(self.vault.now());
        let report = Some(backlog.report(&vault, &source, latest.as_millis()));
        let noted =
            cluster.ask(wire::NoteVault { vault: String::new(), report }).await.map_err(Error::Remote);
        let trouble = noted.as_ref().err().map(describe).unwrap_or_default();
        let mut lags: BTreeMap<_, _> =
            backlog.changed.keys().map(|name| (name, lag(&source, name))).collect();
        for (name, effort) in self.efforts.iter().filter(|(_, effort)| effort.failures > 0).take(TROUBLES_MAX)
        {
            lags.entry(name).or_default().trouble.clone_from(&effort.trouble);
        }
        let (changed, unchanged_digest) =
            (lags.into_values().collect(), backlog.unchanged_digest(&vault).to_wire());
        let frozen = source
            .collections
            .iter()
            .filter(|(name, it)| it.is_frozen && !name.is_bucket() && !name.is_audit());
        let state = PullState {
            trouble,
            frozen: frozen.filter(|_| vault.has_guards()).map(|(name, _)| name.tenant.clone()).collect(),
            overflowing: source.overflowing.into_iter().collect(),
            ..Default::default()
        };
        let source_ms = if vault.records_decisions() { source.time_ms } else { 0 };
        let note =
            NotePull { time_ms: vault.time_ms, source_ms, changed, unchanged_digest, ..Default::default() };
        self.note(state, note).await?;

        for (name, behind) in backlog.changed.iter().filter(|(name, _)| is_wanted(name)) {
            let effort = self.efforts.entry(name.clone()).or_default();
            if effort.stage != Stage::Running {
                effort.stage = Stage::Queued(vault.heads.get(name).and_then(|head| head.bookmark.clone()));
                effort.is_long |= behind.bytes >= LONG_BYTES;
            }
        }
        noted.map(|_| backlog)
    }

    /// A failure is reported to the vault. The next look then connects anew, since another cluster may have the address.
    async fn read_source(&mut self, vault: &VaultState) -> Result<(Cluster<E>, SourceState), Error> {
        let (known, (host, options)) = (self.source.take(), self.reader.clone());
        let was_connected = known.is_some();
        let read = async {
            let cluster = match known {
                Some((cluster, _)) => cluster,
                None => Cluster::connect(host, options).await.map_err(Error::Remote)?,
            };
            SourceState::read(&cluster, vault).await.map(|source| (cluster, source))
        };
        let last = vault.row.pull.clone().unwrap_or_default();
        let (error, other_source) = match read.await {
            Ok((cluster, source)) if vault.source() == Some(&source.lineage) => {
                if !was_connected {
                    self.efforts.values_mut().for_each(|effort| effort.due = None);
                }
                self.source = Some((cluster.clone(), source.lineage.clone()));
                return Ok((cluster, source));
            }
            Ok((_, SourceState { lineage, .. })) => {
                (self.efforts, self.jobs) = Default::default();
                let followed = vault.source().cloned().unwrap_or_default();
                let text = format!(
                    "the source is {lineage}, but the vault follows {followed}: see `clusterctl vault status`"
                );
                (Error::invalid(text), Some(lineage))
            }
            Err(error) => (error, last.other_source),
        };
        self.note(PullState { trouble: describe(&error), other_source, ..last }, NotePull::default()).await?;
        Err(error)
    }

    async fn note(&mut self, state: PullState, note: NotePull) -> Result<(), Error> {
        let (now, bytes) = (self.vault.env().clock().now(), self.link.bytes());
        let (then, bytes_then) = std::mem::replace(&mut self.last_look, (now, bytes));
        let rate = u128::from(bytes - bytes_then) * 1000 / now.since(then).as_millis().max(1);
        let state = Some(PullState { bytes_per_s: u64::try_from(rate).unwrap_or(u64::MAX), ..state });
        self.vault
            .ask(NotePull { command_id: self.vault.command_id(), state, ..note })
            .await
            .map(drop)
            .map_err(Error::Local)
    }

    /// Runs the queued jobs until none is left, or until `end`. Jobs go on between two calls.
    async fn work(&mut self, end: Monotonic) {
        let clock = self.vault.env().clock().clone();
        loop {
            while self.start_job(clock.now()).is_some() {}
            let Ok(Some((name, result))) =
                clock.timeout(end.since(clock.now()).max(ROUND_WAIT), self.jobs.next()).await
            else {
                return;
            };
            let effort = self.efforts.entry(name.clone()).or_default();
            *effort = match result {
                Ok(outcome) => Effort {
                    last: Some(outcome),
                    is_long: outcome == Outcome::Unfinished,
                    unreadable: if outcome != Outcome::Complete && self.gaps.are_allowed(effort.unreadable) {
                        effort.unreadable
                    } else {
                        0
                    },
                    due: Some(clock.now()),
                    ..Effort::default()
                },
                Err(error) => {
                    let (trouble, due) =
                        (describe(&error), Some(clock.now().after(BACK_OFF.pause(effort.failures))));
                    if trouble != effort.trouble {
                        warn!(collection = %name, error = trouble, "a copy has failed, and will be tried again");
                    }
                    Effort {
                        failures: effort.failures.saturating_add(1),
                        unreadable: effort
                            .unreadable
                            .saturating_add(matches!(error, Error::Unreadable(_)).into()),
                        trouble,
                        due,
                        is_long: effort.is_long,
                        ..Effort::default()
                    }
                }
            };
            if clock.now() >= end {
                return;
            }
        }
    }

    fn start_job(&mut self, now: Monotonic) -> Option<()> {
        let (remote, lineage) = self.source.clone().filter(|_| self.jobs.len() < JOBS_MAX)?;
        let long_jobs =
            self.efforts.values().filter(|effort| effort.stage == Stage::Running && effort.is_long).count();
        let is_ready = |it: &Effort| {
            matches!(it.stage, Stage::Queued(_))
                && it.due <= Some(now)
                && (!it.is_long || long_jobs < LONG_JOBS_MAX)
        };
        let (name, effort) = self
            .efforts
            .iter_mut()
            .filter(|(_, effort)| is_ready(effort))
            .min_by_key(|(_, effort)| effort.due)?;
        let Stage::Queued(bookmark) = std::mem::replace(&mut effort.stage, Stage::Running) else {
            return None;
        };
        let transfer = Transfer::new(self.vault.clone(), name.clone(), Purpose::Vault, self.link.clone());
        let name = name.clone();
        let route = Route { remote, from: name.clone(), transfer, is_new: false };
        let job = Job::new(
            route,
            lineage,
            self.gaps.start(&name, bookmark),
            self.gaps.are_allowed(effort.unreadable),
        );
        self.jobs.push(spawned(
            self.vault.env(),
            "copy a collection",
            job.run().map(|result| (name, result)).boxed(),
        ));
        Some(())
    }
}

/// The text may come from a hostile source.
fn describe(error: &Error) -> String {
    if matches!(error, Error::Write(_)) && error.code() == Some(ErrorCode::ClusterFull) {
        // The cluster's own advice is about deletes, which a vault does not have.
        return "the cluster is full: add disks, or let old points expire with a shorter --keep and by ending alarms".to_owned();
    }
    let mut text = printable(&with_causes(error)).into_owned();
    text.truncate(text.floor_char_boundary(TROUBLE_BYTES_MAX));
    text.shrink_to_fit();
    text
}
