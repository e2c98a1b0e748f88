//! Judges the alarm and the result of the advice against the [`Truth`].

use std::collections::BTreeSet;
use std::time::Duration;

use client::S3Object;
use monitor::health::Problem;
use proto::limits::ALARM_VERSIONS_MIN;
use proto::wire::{self, Versioning};

use super::operator::Ending;
use super::script::{BUCKETS, SPARE_KEYS};
use super::town::{TOWN, Town};
use super::truth::{File, Origin, Path, Truth};
use crate::checkers::attack::{ADVICE, ALARM};
use crate::model::Checked;
use crate::run::attack::clients::bytes_of;
use crate::world::excuse::Excuse;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The interval at which the oracle reads the alarm.
const LOOK: Duration = Duration::from_millis(300);

pub(super) struct Oracle<'a> {
    pub(super) town: &'a Town,
}

/// The commands that the operator has run.
struct Recovery<'a> {
    endings: &'a [Ending],
    /// The files that a command has named, and has not ended with 0.
    named: BTreeSet<(&'a str, &'a [u8])>,
}

impl Oracle<'_> {
    /// No honest program is a suspect, and no advised time moves later.
    pub(super) async fn watch_alarm(&self, is_over: impl Fn() -> bool) -> Checked {
        let mut before = wire::Ledger::default();
        while !is_over() {
            let ledger = self.check_suspects().await?;
            let times = |ledger: &wire::Ledger| {
                let undo = ledger.advised_undo().map(|restore| restore.as_of_ms);
                let began = ledger.alarm.as_ref().map(|alarm| alarm.began_ms);
                [began, undo, ledger.advised_ms()].map(|time| time.unwrap_or(u64::MAX))
            };
            if times(&ledger).iter().zip(times(&before)).any(|(now, earlier)| *now > earlier) {
                let (was, is) = (before.alarms(), ledger.alarms());
                self.report(
                    ALARM,
                    format!("the beginning of the attack has moved later, from {was:?} to {is:?}"),
                );
            }
            before = ledger;
            self.town.cluster.world.sleep(LOOK).await;
        }
        Ok(())
    }

    /// Each alarm is about a key that the intruder has used.
    pub(super) async fn check_suspects(&self) -> Checked<wire::Ledger> {
        let ledger = self.town.admin.ledger(&TOWN.parse()?).await?.ledger.unwrap_or_default();
        for alarm in ledger.alarms() {
            let key = alarm.actor.clone().unwrap_or_default().access_key;
            if !lock(&self.town.truth).stolen.contains(key.as_str()) {
                self.report(ALARM, format!("honest work has raised an alarm: {alarm:?}"));
            }
        }
        Ok(ledger)
    }

    /// No client hears of the losses by a rule, so the oracle looks for the files that are gone.
    pub(super) async fn find_expired(&self) -> Checked {
        let Some((bucket, key)) = lock(&self.town.truth).rule else { return Ok(()) };
        let wanted = lock(&self.town.truth).wanted(bucket, "");
        let found = self.town.list(bucket).await?;
        let mut truth = lock(&self.town.truth);
        for (path, _) in wanted {
            if current(found.get(&path).map_or(&[], Vec::as_slice)).is_none() {
                truth.damage(key, &path, self.town.now_ms(), true);
            }
        }
        Ok(())
    }

    /// `health` names the bucket and the key of each attack above the threshold. No bucket is so large that the percentage matters.
    pub(super) fn check_alarms(&self, alarms: &[Problem]) {
        let truth = lock(&self.town.truth);
        let bursts =
            truth.missing.iter().map(|(whose, missing)| (whose, u64::try_from(*missing).unwrap_or(0)));
        let counted = truth.counted.iter().map(|(whose, lost)| (whose, *lost));
        for ((bucket, key), lost) in counted.chain(bursts).filter(|(_, lost)| *lost >= ALARM_VERSIONS_MIN) {
            let is_in_several =
                self.town.script.strikes.iter().any(|it| it.key == *key && it.bucket != *bucket);
            let names_both = |alarm: &Problem| {
                let is_of_tenant = is_in_several && !alarm.text.contains("of bucket ");
                alarm.text.contains(&format!("by access key {key}"))
                    && (is_of_tenant || alarm.text.contains(&format!("of bucket {bucket} ")))
            };
            if !alarms.iter().any(names_both) {
                self.report(
                    ALARM,
                    format!("{key} has destroyed {lost} files in {bucket}, and health says {alarms:?}"),
                );
            }
        }
        for bucket in BUCKETS {
            let lost: u64 =
                truth.counted.iter().filter(|((name, _), _)| *name == bucket).map(|(_, lost)| lost).sum();
            if lost >= ALARM_VERSIONS_MIN && alarms.is_empty() {
                self.report(
                    ALARM,
                    format!("several keys have destroyed {lost} files in {bucket}, without an alarm"),
                );
            }
        }
    }

    /// Each file is as the honest programs have left it, or a command has named it.
    pub(super) async fn check_recovery(&self, endings: &[Ending]) -> Checked {
        let recovery = Recovery::of(endings);
        let truth = std::mem::take(&mut *lock(&self.town.truth));
        for bucket in BUCKETS {
            let found = self.town.list(bucket).await?;
            if let Some(path) = found.keys().find(|path| !truth.files.contains_key(path)) {
                self.report(ADVICE, format!("nobody has written {path}"));
            }
            for (path, file) in truth.files.iter().filter(|(path, _)| path.bucket == bucket) {
                let flaw = flaw_of(file, found.get(path).map_or(&[], Vec::as_slice), &recovery);
                if flaw.is_none() && file.is_attacked() {
                    self.check_bytes(path, file).await?;
                }
                self.judge_file(path, file, flaw, &recovery);
            }
            self.check_settings(bucket, &recovery).await?;
        }
        self.check_status(&truth, &recovery);
        Ok(())
    }

    fn judge_file(&self, path: &Path, file: &File, flaw: Option<String>, recovery: &Recovery<'_>) {
        let world = &self.town.cluster.world;
        let is_named = recovery.named.contains(&(path.bucket, path.key.as_bytes()));
        let is_damaged = !file.damages.is_empty();
        let Some(flaw) = flaw else {
            match (is_damaged, is_named) {
                (true, false) => world.probe("a damaged file came back"),
                (true, true) => world.probe("a damaged file came back, and was named"),
                (false, false) => {}
                (false, true) => world.probe("a sound file was named"),
            }
            return;
        };
        let story = || format!("{path} {flaw}, after {:?}; the truth is {file:?}", recovery.commands());
        if is_named && recovery.has_to_get_right(file) {
            self.report(
                ADVICE,
                format!("the restore has only named a file that it has to get right: {}", story()),
            );
        } else if is_named && is_damaged {
            world.probe("a damaged file was only named");
        } else if is_named {
            world.probe("an honest change was undone, and named");
        } else if recovery.may_overlook(file) {
            self.town.cluster.findings.excuse(Excuse::DisguisedLoss);
        } else {
            self.report(ADVICE, format!("no command has named this file: {}", story()));
        }
    }

    async fn check_bytes(&self, path: &Path, file: &File) -> Checked {
        // Small files lie in their row, beside their label.
        if let Some(wanted) =
            file.wanted.as_ref().filter(|it| it.size > proto::limits::INLINE_BYTES_MAX as u64)
            && self.town.read(path).await? != bytes_of(&wanted.label, wanted.size)
        {
            self.report(ADVICE, format!("{path} has other bytes than {}", wanted.label));
        }
        Ok(())
    }

    /// The settings of a suspect are undone, also those that have only prepared the attack.
    async fn check_settings(&self, bucket: &str, recovery: &Recovery<'_>) -> Checked {
        let script = &self.town.script;
        // Only the first strike changes settings.
        if !recovery.undoes(script.strikes[0].key) {
            return Ok(());
        }
        let settings = self.town.settings(bucket).await?;
        let is_versioned = settings.versioning() == Versioning::Enabled;
        if is_versioned != script.versioned.contains(&bucket) || !settings.expiry.is_empty() {
            self.report(
                ADVICE,
                format!("the intruder's settings stay after {:?}: {settings:?}", recovery.commands()),
            );
        }
        Ok(())
    }

    /// A command that names every file would pass the other checks. So the plain case has to end with 0: the cluster knows the usual
    /// losses, each key of the attack is a suspect that no program works with, and nobody has touched the intruder's files.
    fn check_status(&self, truth: &Truth, recovery: &Recovery<'_>) {
        let first = &recovery.endings[0];
        let is_plain = self.town.script.has_habits()
            && truth.stolen.iter().all(|key| recovery.knows_as_stolen(key))
            && !truth.files.values().any(|file| file.is_changed_on_top);
        if is_plain && first.is_in_doubt {
            let some = &first.files[..first.files.len().min(5)];
            self.report(
                ADVICE,
                format!("`{}` has needless doubts, such as {some:?}", first.restore.command()),
            );
        }
        let world = &self.town.cluster.world;
        world.probe(if first.is_in_doubt {
            "an advised restore had doubts"
        } else {
            "an advised restore ended with 0"
        });
        if recovery.endings.len() > 1 {
            world.probe("an operator widened a restore");
        }
    }

    fn report(&self, checker: &'static str, text: String) {
        let cluster = &self.town.cluster;
        cluster.findings.report(&cluster.world, Kind::Correctness, checker, text);
    }
}

impl<'a> Recovery<'a> {
    fn of(endings: &'a [Ending]) -> Self {
        let files = endings.iter().filter(|ending| ending.is_in_doubt).flat_map(|ending| &ending.files);
        Self { endings, named: files.map(|file| (file.bucket.as_str(), &file.key[..])).collect() }
    }

    fn commands(&self) -> Vec<String> {
        self.endings.iter().map(|ending| ending.restore.command()).collect()
    }

    /// Whether the advised restore is about this key.
    fn undoes(&self, key: &str) -> bool {
        self.endings[0].restore.authors.iter().any(|actor| actor.access_key == key)
    }

    /// Whether the key is a suspect, and all its changes are the intruder's.
    fn knows_as_stolen(&self, key: &str) -> bool {
        self.undoes(key) && SPARE_KEYS.contains(&key)
    }

    /// Whether authors and times decide the fate of the file, so that naming it is not enough.
    fn has_to_get_right(&self, file: &File) -> bool {
        let mut authors = self.endings.iter().flat_map(|ending| &ending.restore.authors);
        let undoes_honest_key = authors.any(|actor| file.honest_keys.contains(actor.access_key.as_str()));
        let is_plain_damage = file.damages.iter().all(|it| self.knows_as_stolen(it.key));
        is_plain_damage && !undoes_honest_key && !file.is_changed_on_top
    }

    /// Whether nothing tells the damage from honest work: it passes for that, and its key is that of a program and has no alarm.
    fn may_overlook(&self, file: &File) -> bool {
        let mut disguised = file.damages.iter().filter(|damage| damage.disguise.is_some());
        disguised.any(|damage| !self.undoes(damage.key) && !SPARE_KEYS.contains(&damage.key))
    }
}

fn current(versions: &[S3Object]) -> Option<&str> {
    versions.first().filter(|newest| !newest.is_marker).map(|newest| newest.info.content_type.as_str())
}

/// Describes how a file differs from the result of the honest changes.
fn flaw_of(file: &File, versions: &[S3Object], recovery: &Recovery<'_>) -> Option<String> {
    let found = current(versions);
    if file
        .wanted
        .as_ref()
        .is_some_and(|wanted| wanted.origin == Origin::Spoilt && found == Some(&wanted.label))
    {
        return Some("is an edit of the intruder's bytes".to_owned());
    }
    // A file that the intruder has added harms nobody. It has to go only if the command says that it removes such files.
    let planter = file
        .present
        .as_ref()
        .filter(|it| file.is_planted && file.wanted.is_none() && found == Some(&it.label));
    let may_stay = planter
        .is_some_and(|it| !(recovery.endings[0].restore.removes_newer && recovery.knows_as_stolen(it.key)));
    if found != file.wanted.as_ref().map(|wanted| wanted.label.as_str()) && !may_stay {
        return Some(format!("is {found:?}"));
    }
    let mut labels = file.versions.values();
    let lost = labels.find(|label| versions.iter().all(|version| version.info.content_type != **label))?;
    Some(format!("lacks its version {lost}"))
}
