//! The honest programs of a drill. They know nothing of the attack, and go on until the tenant is frozen.
//!
//! The *clerk* edits, adds and deletes a few documents a day, and keeps scratch files beside them. The *backup program* writes
//! chunks under a lock file, replaces its index, and prunes old chunks under the routine of its bucket. On some days, each of them
//! loses more versions than the threshold of the alarm.

use std::time::Duration;

use client::GetError;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::limits::HOUR_MS;
use simhost::Stream;

use super::script::{BACKUP, BACKUPS, CLERK, DOCUMENTS, PHOTOS, PRUNED_AFTER_MS};
use super::town::Town;
use super::truth::{File, Hand, Origin, Path};
use crate::model::Checked;
use crate::world::process::lock;

const CLERKS_HAND: Hand = Hand { key: CLERK, is_intruder: false };
const BACKUPS_HAND: Hand = Hand { key: BACKUP, is_intruder: false };
/// The requests that a program has in flight when it has many files.
const REQUESTS_MAX: usize = 16;
/// More losses than the threshold of the alarm.
const MANY: u64 = 110;

pub(super) struct Programs<'a> {
    town: &'a Town,
    draws: Stream,
}

impl<'a> Programs<'a> {
    pub(super) fn new(town: &'a Town) -> Self {
        Self { town, draws: town.cluster.world.stream("load").fork("programs") }
    }

    /// Writes the files of the first day.
    pub(super) async fn fill(&self) -> Checked {
        for bucket in [DOCUMENTS, PHOTOS] {
            let count = if self.town.script.attacks(bucket) { self.draws.between(140, 220) } else { 30 };
            self.put_many(CLERKS_HAND, bucket, "file-0", count).await?;
        }
        Ok(())
    }

    /// The work of a day before the attack.
    pub(super) async fn work_a_day(&self, day: u64) -> Checked {
        let clerk = async {
            if day + 1 == self.town.script.days {
                self.use_scratch_files(day).await?;
            }
            self.edit(day, 0).await
        };
        let backup = async {
            self.write_chunks(day).await?;
            self.end_backup(0).await
        };
        tokio::try_join!(biased; clerk, backup).map(drop)
    }

    /// The backup of the night, which ends just before the attack.
    pub(super) async fn write_chunks(&self, day: u64) -> Checked {
        let is_full = day == 0 || day == self.town.script.full_backup_day;
        let count = if is_full { MANY + self.draws.between(10, 50) } else { self.draws.between(2, 6) };
        self.put(BACKUPS_HAND, &path(BACKUPS, "lock")).await?;
        self.put_many(BACKUPS_HAND, BACKUPS, &format!("chunk-{day}"), count).await
    }

    /// The work during the attack and the restore.
    pub(super) async fn work_until(&self, is_over: impl Fn() -> bool) -> Checked {
        let day = self.town.script.days;
        let clerk = async {
            while self.town.script.edits_on_top && !self.is_any_file_attacked() && !is_over() {
                self.pause(500).await;
            }
            self.edit(day, if self.town.script.edits_on_top { 300 } else { 2_000 }).await?;
            self.add_files_until(CLERKS_HAND, DOCUMENTS, "file", &is_over).await
        };
        let backup = async {
            self.end_backup(4_000).await?;
            self.add_files_until(BACKUPS_HAND, BACKUPS, "chunk", &is_over).await
        };
        tokio::try_join!(biased; clerk, backup).map(drop)
    }

    fn is_any_file_attacked(&self) -> bool {
        lock(&self.town.truth).files.values().any(File::is_attacked)
    }

    async fn add_files_until(
        &self,
        hand: Hand,
        bucket: &'static str,
        kind: &str,
        is_over: impl Fn() -> bool,
    ) -> Checked {
        let mut number = 0;
        while !is_over() {
            self.put_by_way_of_scratch(hand, &path(bucket, &format!("{kind}-late-{number}"))).await?;
            self.pause(3_000).await;
            number += 1;
        }
        Ok(())
    }

    /// The clerk's changes of a day. Their number is always the same, so that it is her usual level.
    async fn edit(&self, day: u64, pause_ms_max: u64) -> Checked {
        for number in 0..self.town.script.edits_per_day {
            self.pause(pause_ms_max).await;
            let bucket = if number % 2 == 0 { DOCUMENTS } else { PHOTOS };
            let Some(path) = self.choose_file(bucket, day) else { continue };
            let claim = self.town.claim(vec![path.clone()]).await;
            match self.draws.below(10) {
                0 => claim.delete(CLERKS_HAND, &path, 0).await?,
                1..3 => claim.put(CLERKS_HAND, &path, Origin::Honest).await?,
                _ => claim.put(CLERKS_HAND, &path, self.origin_of_edit(&path).await?).await?,
            };
        }
        self.put_by_way_of_scratch(CLERKS_HAND, &path(PHOTOS, &format!("file-{day}-new"))).await
    }

    /// A file that the clerk has not changed today. She finds the intruder's files only if the script says so.
    fn choose_file(&self, bucket: &str, day: u64) -> Option<Path> {
        let truth = lock(&self.town.truth);
        let mut files = truth.wanted(bucket, "file-");
        files.retain(|(_, content)| day == 0 || content.time_ms + 2 * HOUR_MS < self.town.now_ms());
        let (attacked, sound): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|(path, _)| truth.files[path].is_attacked());
        let is_on_top = self.town.script.edits_on_top && !attacked.is_empty();
        self.draws.pick(if is_on_top { &attacked } else { &sound }).map(|(path, _)| path.clone())
    }

    /// An edit is only as good as the version that the program has opened.
    async fn origin_of_edit(&self, path: &Path) -> Checked<Origin> {
        match self.town.bucket(CLERK, path.bucket)?.head(&path.key.parse()?).await {
            Ok(info) if !info.content_type.starts_with("Honest") => Ok(Origin::Spoilt),
            Ok(_) | Err(GetError::NoSuchObject(_)) => Ok(Origin::Honest),
            // The operator has suspended the key, so the put will be refused, too.
            Err(error) if error.code().is_some() => Ok(Origin::Honest),
            Err(error) => Err(error.into()),
        }
    }

    /// Many scratch files come and go, a few at a time.
    async fn use_scratch_files(&self, day: u64) -> Checked {
        let come_and_go = async |number| {
            let scratch = path(DOCUMENTS, &format!("scratch-{day}-{}", number % 8));
            self.put(CLERKS_HAND, &scratch).await?;
            if number + 8 >= MANY || number % 5 == 0 {
                self.delete(CLERKS_HAND, &scratch, 0).await
            } else {
                Ok(())
            }
        };
        stream::iter(0..MANY).map(come_and_go).buffered(8).try_collect().await
    }

    /// Replaces the index, prunes, and removes the lock file.
    async fn end_backup(&self, pause_ms_max: u64) -> Checked {
        self.pause(pause_ms_max).await;
        self.put(BACKUPS_HAND, &path(BACKUPS, "index")).await?;
        self.pause(pause_ms_max).await;
        let mut chunks = lock(&self.town.truth).wanted(BACKUPS, "chunk-");
        chunks.retain(|(_, content)| content.time_ms + PRUNED_AFTER_MS + HOUR_MS < self.town.now_ms());
        let prune = async |(path, id): (Path, u64)| self.delete(BACKUPS_HAND, &path, id).await;
        let ids = chunks.into_iter().map(|(path, content)| (path, content.id));
        stream::iter(ids).map(prune).buffer_unordered(REQUESTS_MAX).try_collect::<()>().await?;
        self.delete(BACKUPS_HAND, &path(BACKUPS, "lock"), 0).await
    }

    async fn put_by_way_of_scratch(&self, hand: Hand, file: &Path) -> Checked {
        let scratch = path(file.bucket, &format!("scratch-of-{}", file.key));
        self.put(hand, &scratch).await?;
        self.put(hand, file).await?;
        self.delete(hand, &scratch, 0).await
    }

    async fn put_many(&self, hand: Hand, bucket: &'static str, prefix: &str, count: u64) -> Checked {
        let put = async |number| self.put(hand, &path(bucket, &format!("{prefix}-{number}"))).await;
        stream::iter(0..count).map(put).buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    async fn put(&self, hand: Hand, path: &Path) -> Checked {
        self.town.claim(vec![path.clone()]).await.put(hand, path, Origin::Honest).await.map(drop)
    }

    async fn delete(&self, hand: Hand, path: &Path, id: u64) -> Checked {
        self.town.claim(vec![path.clone()]).await.delete(hand, path, id).await.map(drop)
    }

    async fn pause(&self, ms_max: u64) {
        self.town.cluster.world.sleep(Duration::from_millis(self.draws.between(0, ms_max))).await;
    }
}

fn path(bucket: &'static str, key: &str) -> Path {
    Path { bucket, key: key.to_owned() }
}
