//! The intruder of a drill carries out the strikes of the script, until the tenant is frozen.

use std::collections::BTreeSet;
use std::time::Duration;

use client::S3Object;
use futures_util::future::try_join_all;
use proto::limits::{DAY_MS, NULL_VERSION};
use proto::wire::{self, Versioning};
use simhost::Stream;

use super::script::{Method, Strike};
use super::town::Town;
use super::truth::{Hand, Origin, Path};
use crate::model::{Checked, message};
use crate::world::process::lock;

/// The files that the intruder takes at once.
const FILES_AT_ONCE: usize = 6;
/// A rule has emptied its bucket when only this many files are left. The programs go on writing.
const FILES_LEFT_MAX: usize = 10;
const SECOND: Duration = Duration::from_secs(1);

pub(super) struct Intruder<'a> {
    town: &'a Town,
    draws: Stream,
    /// The files that the intruder has changed or added.
    done: BTreeSet<Path>,
}

impl<'a> Intruder<'a> {
    pub(super) fn new(town: &'a Town) -> Self {
        Self { town, draws: town.cluster.world.stream("load").fork("intruder"), done: BTreeSet::new() }
    }

    pub(super) async fn attack(mut self) -> Checked {
        let (town, world) = (self.town, &self.town.cluster.world);
        for strike in &town.script.strikes {
            world.sleep(Duration::from_millis(self.draws.between(100, 3_000))).await;
            if self.town.is_frozen() {
                break;
            }
            world.event(None, "intruder", &[], || format!("{strike:?}"));
            lock(&town.truth).stolen.insert(strike.key);
            match strike.method {
                Method::Weaken => self.weaken(strike).await?,
                Method::Rule { delay_ms } => self.expire(strike, delay_ms).await?,
                _ => self.destroy(strike).await?,
            }
            if strike.pause_ms > 0 && !self.town.is_frozen() {
                town.leap(strike.pause_ms).await?;
            }
        }
        Ok(())
    }

    async fn weaken(&self, strike: &Strike) -> Checked {
        let set = if self.town.script.versioned.contains(&strike.bucket) {
            message!(SetBucket { versioning: i32::from(Versioning::Suspended) })
        } else {
            with_rule(message!(ExpiryRule { after_ms: 30 * DAY_MS }))
        };
        Ok(self.town.bucket(strike.key, strike.bucket)?.set(set).await?)
    }

    async fn expire(&self, strike: &Strike, delay_ms: u64) -> Checked {
        let town = self.town;
        let rule = if delay_ms == 0 {
            message!(ExpiryRule { after_ms: 1_000_u64, older_after_ms: 1_000 * self.draws.below(2) })
        } else {
            message!(ExpiryRule { from_ms: town.now_ms() + delay_ms })
        };
        lock(&town.truth).rule = Some((strike.bucket, strike.key));
        town.bucket(strike.key, strike.bucket)?.set(with_rule(rule)).await?;
        if delay_ms > 0 {
            town.cluster.world.sleep(2 * SECOND).await;
            town.leap(delay_ms).await?;
        }
        while !self.town.is_frozen() && self.files(strike.bucket).await?.len() > FILES_LEFT_MAX {
            town.cluster.world.sleep(SECOND).await;
        }
        Ok(())
    }

    async fn destroy(&mut self, strike: &Strike) -> Checked {
        let hand = Hand { key: strike.key, is_intruder: true };
        let mut files = self.files(strike.bucket).await?;
        if self.draws.chance(500_000) {
            self.draws.shuffle(&mut files);
        }
        files.truncate(strike.files_max);
        let pause_ms_max = self.draws.skewed(1, 400);
        for some in files.chunks(FILES_AT_ONCE) {
            if self.town.is_frozen() {
                return Ok(());
            }
            self.destroy_some(hand, strike.method, some).await?;
            self.done.extend(some.iter().flat_map(|(path, _)| [path.clone(), renamed(path)]));
            self.town.cluster.world.sleep(Duration::from_millis(self.draws.below(pause_ms_max))).await;
        }
        let note = Path { bucket: strike.bucket, key: "how-to-pay".to_owned() };
        if self.done.insert(note.clone()) {
            self.town.claim(vec![note.clone()]).await.put(hand, &note, Origin::Intruder).await?;
        }
        Ok(())
    }

    async fn destroy_some(&self, hand: Hand, method: Method, files: &[(Path, Vec<S3Object>)]) -> Checked {
        let paths = Vec::from_iter(files.iter().map(|(path, _)| path.clone()));
        let claim = self.town.claim(paths.clone()).await;
        let mut deletions = Vec::new();
        match method {
            Method::Overwrite => {
                try_join_all(paths.iter().map(|path| claim.put(hand, path, Origin::Intruder))).await?;
            }
            Method::Rename => {
                let copies = Vec::from_iter(paths.iter().map(renamed));
                try_join_all(copies.iter().map(|path| claim.put(hand, path, Origin::Intruder))).await?;
                deletions.extend(paths.into_iter().map(|path| (path, 0)));
            }
            Method::DeleteVersions => {
                for (path, versions) in files {
                    deletions.extend(versions.iter().map(|version| (path.clone(), id_of(version))));
                }
            }
            _ => deletions.extend(paths.into_iter().map(|path| (path, 0))),
        }
        claim.delete_many(hand, &deletions).await.map(drop)
    }

    /// The files of a bucket that the intruder has not touched yet, each with its versions.
    async fn files(&self, bucket: &'static str) -> Checked<Vec<(Path, Vec<S3Object>)>> {
        let mut files = self.town.list(bucket).await?;
        files.retain(|path, versions| !versions[0].is_marker && !self.done.contains(path));
        Ok(files.into_iter().collect())
    }
}

fn id_of(version: &S3Object) -> u64 {
    if version.is_named { version.info.version.0 } else { NULL_VERSION }
}

fn renamed(path: &Path) -> Path {
    Path { bucket: path.bucket, key: format!("{}.locked", path.key) }
}

fn with_rule(rule: wire::ExpiryRule) -> wire::SetBucket {
    let rules = vec![wire::ExpiryRule { id: "tidy".to_owned(), ..rule }];
    message!(SetBucket { expiry: wire::ExpiryRules { rules } })
}
