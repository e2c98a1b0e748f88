//! The puts that neither the backup nor the vault has may still be on the disks.

use std::collections::BTreeMap;

use backup::salvage::{Event, Fate, Found, Options, Salvage};
use env::Env;
use monitor::text::count;
use proto::text::quoted;
use proto::wire::{self, Collection, TaskKind};

use crate::guide::{Error, Guide, Next, Progress, Step, Work, time};

/// The salvage may have brought an attack back if it has put this many objects of a tenant, and a tenth of them.
const SUSPICIOUS_MIN: u64 = 10;

/// The salvaged puts of one tenant that somebody may have to look at.
#[derive(Default)]
struct Tally {
    /// This includes the work of earlier runs, so that a repeated command ends with the same doubt.
    back: u64,
    suspect: u64,
    open_ends: u64,
}

impl<E: Env> Guide<E> {
    pub(crate) async fn look_for_lost_puts(&self) -> Result<Option<Next>, Error> {
        let Some(last) = Self::recent_restore(&self.site.admin().status().await?) else { return Ok(None) };
        let finding = format!(
            "the metadata was restored to {}, and the disks may have later puts",
            time(last.state_ms)
        );
        let selection = match self.options.salvages_until {
            Some(until) => format!("the puts since {} are left out, for all tenants", time(until.as_millis())),
            None => "the shards do not tell who wrote them: after an attack without an alarm, stop here, and add --until TIME".to_owned(),
        };
        let plan = vec![
            "objects above 4 KiB that exist only on the disks are brought back, with new ids, and without their locks, tags and metadata".to_owned(),
            selection,
            "they get the default retention of their bucket, which nobody can undo in COMPLIANCE mode".to_owned(),
            "a scrub repairs the slots that have moved since the backup".to_owned(),
        ];
        Ok(Some(Next::Step(Step { finding, plan, work: Work::Salvage })))
    }

    pub(crate) async fn salvage(&mut self, progress: Progress<'_>) -> Result<(), Error> {
        let attacks = self.own_attacks().await?.into_iter().chain(self.attacks.values().cloned());
        let attacked_ms = attacks.map(|undo| (undo.tenant, undo.as_of_ms)).collect();
        let options = Options {
            attacked_ms,
            before: self.options.salvages_until,
            sealing: self.options.sealing.clone(),
            ..Options::default()
        };
        let salvage = Salvage::new(self.site.clone(), options).await?;
        let restoration = salvage.restoration();
        let mut tallies = BTreeMap::<String, Tally>::new();
        let summary = salvage
            .run(|event| match event {
                Event::Listed { done, disks } => progress(&format!("listing the disks: {done} of {disks}")),
                Event::Version(found) => {
                    let tally = tallies.entry(found.name.tenant.to_string()).or_default();
                    self.count_put(&found, tally);
                }
            })
            .await?;

        if let Some(until) = self.options.salvages_until {
            self.account.site.doubt(format!(
                "the disks may have puts since {}, which are left out. For each tenant that was not attacked: \
                 clusterctl --tenant TENANT meta salvage",
                time(until.as_millis())
            ));
        }
        for (disk, problem) in summary.silent_disks {
            self.account
                .site
                .doubt(format!("disk {disk} may have further puts, and was not listed ({problem}): start it, or if it is lost, type `clusterctl disk replace {disk}`"));
        }
        for tenant in self.site.admin().tenants().await? {
            let account = self.account.of(&tenant.name);
            if self
                .gap
                .as_ref()
                .is_none_or(|gap| gap.vault.points.keys().all(|name| name.tenant != tenant.name))
            {
                account.lacks_changes_after(restoration.state_ms);
            }
            let Some(tally) = tallies.get(&tenant.name) else { continue };
            let salvage = format!("clusterctl --tenant {} meta salvage", tenant.name);
            if tally.back >= SUSPICIOUS_MIN.max(tenant.objects / 10) {
                account.doubt(format!(
                    "{} came back from the disks, and the shards do not tell who wrote them: have the owner look at some",
                    count(tally.back, "put")
                ));
            }
            if tally.suspect > 0 {
                let puts = count(tally.suspect, "put");
                account.doubt(format!("the disks have {puts} from the time of the attack, which are left out: {salvage} --dry-run"));
            }
            if tally.open_ends > 0 {
                let puts = count(tally.open_ends, "put");
                account.doubt(format!(
                    "the disks have {puts} that may be cut short, and are left out: {salvage} --open-ends"
                ));
            }
        }
        self.account.advise("back up the metadata, and repeat the revocations of certificates and the freezes since the backup");
        self.begin_scrub(restoration.restored_ms()).await
    }

    fn count_put(&mut self, Found { name, fate, .. }: &Found, tally: &mut Tally) {
        let of = Collection::new(name.tenant.as_str(), name.bucket.as_str());
        let is_deleted =
            self.gap.as_ref().and_then(|gap| gap.point(&of)).is_some_and(|point| point.is_empty());
        let reason = match fate {
            Fate::Superseded | Fate::Exists | Fate::OfRemovedTenant => return,
            Fate::NoBucket if is_deleted => return,
            Fate::TakenBack { .. } | Fate::AlreadyBack => {
                tally.back += 1;
                return self.account.of(&of.tenant).salvaged += 1;
            }
            Fate::Rebuilt => return self.account.of(&of.tenant).repaired += 1,
            Fate::Suspect => return tally.suspect += 1,
            Fate::OpenEnd => return tally.open_ends += 1,
            Fate::Incomplete(problem) => {
                let text = format!(
                    "a put of {} is incomplete, and was probably never acknowledged: {problem}",
                    quoted(name.path())
                );
                return self.account.of(&of.tenant).doubt(text);
            }
            Fate::Covered => {
                "a client has written the key since: see `clusterctl meta salvage --dry-run`".to_owned()
            }
            Fate::NoBucket => {
                "its bucket is later than all copies: create it with its settings, and repeat this command"
                    .to_owned()
            }
            Fate::OfLaterTenant => {
                "it belongs to a later tenant of this name: see `clusterctl meta salvage --dry-run`"
                    .to_owned()
            }
            Fate::Failed(problem) => problem.clone(),
        };
        self.account.of(&of.tenant).lose(1, [format!("a put of {}: {reason}", quoted(name.path()))]);
    }

    async fn begin_scrub(&mut self, restored_ms: u64) -> Result<(), Error> {
        let tasks = self.site.admin().tasks().await?.tasks;
        if tasks.iter().any(|task| task.is_active() && task.state() == wire::TaskState::Paused) {
            self.account.advise(
                "a task is paused as it was at the backup: resume it, since its slots may lack shards",
            );
        }
        if tasks.iter().any(|task| task.kind() == TaskKind::Scrub && task.created_ms >= restored_ms) {
            return Ok(());
        }
        match self
            .site
            .admin()
            .begin_task(wire::BeginTask { kind: TaskKind::Scrub.into(), ..Default::default() })
            .await
        {
            Err(client::Error::Refused(failure)) => {
                self.account.advise(format!("type `clusterctl scrub start` later: {}", failure.message))
            }
            begun => drop(begun?),
        }
        Ok(())
    }
}
