//! An intruder controls the main site: it floods the vault, deletes everything, and forges answers.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::wire::change_request::Change;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::wire::{self, Collection, CopyRow};
use simhost::Stream;

use super::load::{BUCKETS, KEYS};
use super::model::{Model, rows_of};
use super::{Blame, MAIN, NEIGHBOUR, Outcome, SECOND, SECOND_SITE, Sites};
use crate::checkers::vault::{HONEST, IMMUTABLE, LIVE};
use crate::model::{Checked, ensure, message, same, same_entries};
use crate::world::cluster::TENANT;
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::traffic::Mutation;

/// Changes the answers of the source.
struct Liar {
    draws: Stream,
    /// The liar knows the rows that it has sent, so it can state their digest.
    model: Arc<Mutex<Model>>,
    /// The only lie is that the source was restored from a backup.
    is_restored: bool,
}

impl Sites {
    pub(super) async fn attack(&self) -> Outcome {
        self.encrypt().await.blame(HONEST)?;
        self.flood().await.blame(LIVE)?;
        self.change_lineage().await.blame(IMMUTABLE)?;
        lock(&self.model).has_lies = true;
        self.lie(Some(false));
        self.pull(SECOND_SITE, true);
        self.with_a_crash(SECOND_SITE, self.work(MAIN, 6 * SECOND)).await;
        for names in BUCKETS {
            // A bucket with locks stays, but the liar hides its versions.
            drop(self.delete_bucket(MAIN, names).await);
        }
        self.work(MAIN, 3 * SECOND).await;
        self.pull(SECOND_SITE, false);
        self.lie(None);
        Ok(())
    }

    fn lie(&self, is_restored: Option<bool>) {
        let (Some(traffic), model) = (self.clusters[MAIN].traffic(), self.model.clone()) else { return };
        lock(&traffic.state).mutation = is_restored
            .map(|is_restored| Box::new(Liar { draws: self.draws.fork("lies"), model, is_restored }) as _);
    }

    /// The vault raises its alarm once the intruder has overwritten half of a tenant's versions. Each has a key of its own, since the
    /// versions of one key that follow each other within an hour pass for scratch objects.
    async fn encrypt(&self) -> Checked {
        let bucket = self.create(MAIN, (NEIGHBOUR, "letters")).await?;
        let own = lock(&self.model).sites[MAIN].own().clone();
        let others = own.iter().filter(|(of, _)| of.tenant == NEIGHBOUR && of.is_bucket());
        let files = others.map(|(_, rows)| rows.len()).sum::<usize>().max(KEYS.len());
        let overwrite = async || {
            for number in 0..files {
                self.persist(async || self.put(&bucket, &number.to_string().parse()?).await).await?;
            }
            self.rounds(SECOND_SITE).await
        };
        overwrite().await?;
        let accept =
            Change::AcceptChanges(message!(AcceptChanges { tenant: NEIGHBOUR, alarm_percent: 10_u32 }));
        self.operators[SECOND_SITE].admin().request_change(accept).await?;
        overwrite().await?;
        let has_alarm = lock(&self.model).sites[SECOND_SITE].alarms.contains(NEIGHBOUR);
        ensure!(has_alarm, "{files} files were replaced, and the vault has no alarm");
        Ok(())
    }

    /// A tenant that has used up its budget falls behind alone.
    async fn flood(&self) -> Checked {
        let kv = oracle::rows(&self.clusters[SECOND_SITE]).swap_remove(0).kv;
        let spent = super::contents::sites::<wire::TenantCopy>(&kv, 2)
            .filter_map(|it| Some((it.tenant, it.spent?.quantity?.versions)));
        let spent = std::collections::BTreeMap::from_iter(spent);
        let [own, other] = [TENANT, NEIGHBOUR].map(|tenant| spent.get(tenant).copied().unwrap_or(0));
        let budget = own.max(other) + 5;
        self.follow(SECOND_SITE, budget).await?;
        let put = async |tenant, number: u64| {
            self.persist(async || {
                self.put(&self.create(MAIN, (tenant, "flood")).await?, &number.to_string().parse()?).await
            })
            .await
        };
        for number in own..budget {
            put(TENANT, number).await?;
        }
        self.rounds(SECOND_SITE).await?;
        put(TENANT, budget).await?;
        put(NEIGHBOUR, 0).await?;
        self.rounds(SECOND_SITE).await?;
        {
            let [source, vault] = &lock(&self.model).sites;
            let (points, [own, other]) =
                (vault.points_as_of(u64::MAX), [TENANT, NEIGHBOUR].map(|it| Collection::new(it, "flood")));
            ensure!(
                rows_of(&points, &own) != rows_of(source.own(), &own),
                "a tenant is copied beyond its budget"
            );
            same_entries(
                "the neighbour of a flood",
                rows_of(&points, &other),
                rows_of(source.own(), &other),
            )?;
        }
        self.world.probe("a flood used up a budget");
        self.follow(SECOND_SITE, 0).await
    }

    /// The vault copies nothing from another lineage, although the flood has left it behind.
    async fn change_lineage(&self) -> Checked {
        let flood = Collection::new(TENANT, "flood");
        let newest = || rows_of(&lock(&self.model).sites[SECOND_SITE].points_as_of(u64::MAX), &flood).len();
        let before = newest();
        self.lie(Some(true));
        drop(self.rounds(SECOND_SITE).await);
        same("the rows in the vault after a restore of the source", newest(), before)
    }
}

impl Liar {
    fn number(&self, honest: u64) -> u64 {
        [0, 1, honest.wrapping_add(1), honest / 2, 1 << 40, u64::MAX][self.draws.index(6)]
    }

    fn forge(&self, rows: &mut Vec<CopyRow>) {
        rows.retain(|_| self.draws.chance(850_000));
        for row in rows {
            let is_settings = row.is_record() && row.object().key.is_empty();
            let object = row.object.get_or_insert_default();
            match self.draws.below(40) {
                30.. if is_settings => *row = CopyRow::of_record("", &wire::BucketRecord::default()),
                _ if object.version == 0 => {}
                0..3 => object.named ^= true,
                3..6 => object.s3 = None,
                6..9 => {
                    *object =
                        message!(Object { key: object.key.clone(), version: object.version, is_marker: true })
                }
                9..12 => {
                    let retention = message!(Retention {
                        mode: wire::LockMode::Compliance,
                        until_ms: self.number(object.modified_ms)
                    });
                    object.s3.get_or_insert_default().lock =
                        Some(message!(Lock { retention, hold: wire::Hold::Set }));
                }
                12 => object.version = self.number(object.version),
                13 => object.modified_ms = self.number(object.modified_ms),
                14 => object.size = self.number(object.size),
                15 => object.crc32c ^= 1,
                16 if row.author != 0 => row.author ^= 1,
                _ => {}
            }
        }
    }
}

impl Mutation for Liar {
    fn request(&mut self, _: &mut Call) -> bool {
        false
    }

    fn reply(&mut self, asked: &Call, reply: &mut Reply) -> bool {
        let restoration = Some(message!(Restoration { state_ms: 1_u64 }));
        match (asked, reply) {
            (_, Reply::ListCollections(list)) if self.is_restored && self.draws.chance(500_000) => {
                list.lineage.get_or_insert_default().restoration = restoration
            }
            (_, Reply::ReadChanges(page)) if self.is_restored => {
                page.lineage.get_or_insert_default().restoration = restoration
            }
            (_, Reply::ListCollections(list)) => {
                list.time_ms = if self.is_restored { list.time_ms } else { self.number(list.time_ms) };
                list.collections.iter_mut().for_each(|it| it.position = self.number(it.position));
            }
            (Call::ListRows(list), Reply::ListRows(page)) if list.point == 0 => self.forge(&mut page.rows),
            (_, Reply::LocateRows(located)) if self.draws.chance(100_000) => {
                self.draws.shuffle(&mut located.objects)
            }
            (Call::ReadChanges(read), Reply::ReadChanges(page)) if self.draws.chance(600_000) => {
                let heads = &lock(&self.model).sites[SECOND_SITE].heads;
                let head = heads.iter().find(|head| head.collection == read.collection);
                page.state.get_or_insert_default().summary = head.and_then(|head| head.open.clone());
                (page.rows, page.removed, page.is_gap) = Default::default();
            }
            (_, Reply::ReadChanges(page)) => {
                self.forge(&mut page.rows);
                (page.position, page.is_gap) = (self.number(page.position), self.draws.chance(700_000));
            }
            _ => return false,
        }
        true
    }

    fn payload(&mut self, _: &Call, _: bool, _: u64, _: &Bytes) -> Option<Bytes> {
        None
    }
}
