//! The clients of the site that serves.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, PutOptions};
use proto::limits::{DAY_MS, NULL_VERSION};
use proto::wire::{self, Collection, LockMode, Versioning};
use proto::{ObjectKey, Version};
use simhost::{SimEnv, Stream};

use super::model::rows_of;
use super::{MAIN, NEIGHBOUR, Sites};
use crate::model::{Checked, message};
use crate::run::attack::clients::{bytes_of, tags};
use crate::world::cluster::{PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;

/// The versioning of `switching` is enabled and suspended at random.
pub(super) const BUCKETS: [(&str, &str); 5] = [
    (TENANT, "plain"),
    (TENANT, "locked"),
    (TENANT, "switching"),
    (TENANT, "versioned"),
    (NEIGHBOUR, "versioned"),
];
pub(super) const KEYS: [&str; 4] = ["a", "a/1", "a/10", "b"];

impl Sites {
    pub(super) fn bucket(&self, site: usize, (tenant, name): (&str, &str)) -> Checked<Bucket<SimEnv>> {
        Ok(self.operators[site].tenant(tenant.parse()?).bucket(name.parse()?))
    }

    /// Creates a bucket, unless it exists.
    pub(super) async fn create(
        &self,
        site: usize,
        (tenant, bucket): (&str, &str),
    ) -> Checked<Bucket<SimEnv>> {
        let (client, with_lock) = (&self.operators[site], bucket == "locked");
        client
            .ask(message!(CreateBucket {
                tenant,
                bucket,
                with_lock,
                profile: PROFILE,
                command_id: client.command_id()
            }))
            .await?;
        let made = self.bucket(site, (tenant, bucket))?;
        if bucket == "versioned" {
            made.set(message!(SetBucket { versioning: i32::from(Versioning::Enabled) })).await?;
        }
        Ok(made)
    }

    /// The versions that exist before the vault follows.
    pub(super) async fn fill(&self) -> Checked {
        for names in BUCKETS {
            let bucket = self.create(MAIN, names).await?;
            for _ in 0..self.load.between(1, 8) {
                let put = self.put(&bucket, &key(&self.load)?).await;
                // Other files may leave the disks little room.
                if self.clusters[MAIN].plan.room.is_none() {
                    put?;
                }
            }
        }
        Ok(())
    }

    /// Changes a site at random for some time. Many changes are refused.
    pub(super) async fn work(&self, site: usize, time: Duration) {
        let (end, main) = (self.world.now() + time, &self.clusters[MAIN]);
        for _ in (0..main.plan.load.operations_max).take_while(|_| self.world.now() < end) {
            self.world.sleep(Duration::from_millis(self.load.skewed(5, 1_000))).await;
            let changed = self.change(site, &self.load).await;
            self.world.event(None, "client", &[u64::from(changed.is_ok())], || format!("{changed:?}"));
            main.count_operation(FaultClass::Vault, changed.is_ok());
        }
    }

    async fn change(&self, site: usize, draws: &Stream) -> Checked {
        let (client, names @ (tenant, name)) = (&self.operators[site], BUCKETS[draws.index(BUCKETS.len())]);
        let rows = Vec::from_iter(
            rows_of(lock(&self.model).sites[site].own(), &Collection::new(tenant, name)).clone(),
        );
        let Some(((old, _), row)) = draws.pick(rows.get(1..).unwrap_or_default()) else {
            return self.put(&self.create(site, names).await?, &key(draws)?).await;
        };
        let (bucket, key, old) = (self.bucket(site, names)?, key(draws)?, ObjectKey::parse(old.clone())?);
        let (id, command_id) = (if row.named { row.version } else { NULL_VERSION }, client.command_id());
        match draws.below(100) {
            kind if kind < 15 && name == "locked" => {
                bucket
                    .set_lock(&old, id, Some(self.retention()), draws.chance(200_000).then_some(true))
                    .await?
            }
            kind if kind < 20 && name == "switching" => {
                let versioning = i32::from([Versioning::Enabled, Versioning::Suspended][draws.index(2)]);
                bucket.set(message!(SetBucket { versioning })).await?;
            }
            0..45 => self.put(&bucket, &key).await?,
            45..55 => drop(bucket.delete(&key, Default::default()).await?),
            55..62 => drop(bucket.delete_exact(&old, Version(row.version), Default::default()).await?),
            62..70 => drop(bucket.delete_version(&old, id, Default::default()).await?),
            70..80 => bucket.set_tags(&old, id, tags(draws)).await?,
            80..84 => {
                let to = self.bucket(site, (tenant, [name, "plain"][draws.index(2)]))?;
                to.copy_object(&key, (&bucket, &old, Some(Version(row.version))), Default::default()).await?;
            }
            84..89 => {
                let copy = message!(CopyObject {
                    tenant,
                    command_id,
                    from_bucket: name,
                    from_key: old.as_bytes().clone(),
                    from_version: row.version,
                    bucket: [name, "plain"][draws.index(2)],
                    key: key.as_bytes().clone(),
                    content_type: &row.content_type,
                    s3: row.s3.clone(),
                });
                client.ask(copy).await?;
            }
            89..92 => bucket.set(message!(SetBucket { tags: wire::Tags { tags: tags(draws) } })).await?,
            92..95 => self.clusters[MAIN].add_access_key(client, &tenant.to_uppercase(), tenant).await?,
            95 => {
                client.ask(message!(DeleteAccessKey { command_id, id: tenant.to_uppercase() })).await?;
            }
            96 => {
                let quota = message!(Quota { objects: draws.between(10_000, 20_000) });
                client.ask(message!(SetTenant { tenant, command_id, quota })).await?;
            }
            _ => self.delete_bucket(site, names).await?,
        }
        Ok(())
    }

    pub(super) async fn delete_bucket(&self, site: usize, (tenant, bucket): (&str, &str)) -> Checked {
        let begin = message!(BeginTask { kind: wire::TaskKind::DeleteBucket, tenant, bucket });
        Ok(self.operators[site].admin().begin_task(begin).await.map(drop)?)
    }

    fn retention(&self) -> wire::Retention {
        let mode = [LockMode::Compliance, LockMode::Governance][self.load.index(2)];
        message!(Retention { mode, until_ms: self.now_ms() + [8_000, 30 * DAY_MS][self.load.index(2)] })
    }

    /// The content type determines the bytes. Those of an upload in parts stand for ciphertext, with a salt for each part.
    pub(super) async fn put(&self, bucket: &Bucket<SimEnv>, key: &ObjectKey) -> Checked {
        let draws = &self.load;
        let (content_type, size) = (format!("put/{}", draws.u64()), draws.skewed(10, 150_000) - 10);
        let lock =
            (bucket.name().as_str() == "locked").then(|| message!(Lock { retention: self.retention() }));
        let mut facts = message!(S3Facts { tags: tags(draws), lock });
        if draws.chance(800_000) {
            let (bytes, facts) = (bytes_of(&content_type, size), draws.chance(700_000).then_some(facts));
            let options = PutOptions { content_type, user_metadata: tags(draws), ..Default::default() };
            return Ok(bucket
                .put_with_facts(key, bytes, options, Bytes::new(), ready(Ok(facts)))
                .await
                .map(drop)?);
        }
        // Each part is an extent, and a reader gets the places of many extents in several pages.
        let further = (0..[1, 1, 4, 22][draws.index(4)]).map(|_| draws.skewed(1, 5_000));
        let sizes = Vec::from_iter([size + 1].into_iter().chain(further).chain([draws.below(3)]));
        let (mut bytes, mut parts) = (bytes_of(&content_type, sizes.iter().sum()), Vec::new());
        facts.encryption = Some(message!(Encryption { sealed_key: vec![9; 32] }));
        let upload =
            bucket.create_upload(key, message!(CreateUpload { content_type, s3: facts.clone() })).await?;
        for (number, size) in (1..).zip(sizes) {
            let encryption = message!(Encryption { sealed_key: vec![9; 32], salts: [draws.u64()] });
            let part = ready(Ok(Some(message!(S3Facts { encryption, md5: vec![5; 16] }))));
            bucket
                .put_part(key, (upload, number), bytes.split_to(size.try_into()?), None, Bytes::new(), part)
                .await?;
            parts.push(wire::NamedPart { number, md5: vec![5; 16].into() });
            facts.part_sizes.push(wire::PartSizes { parts: 1, size });
            facts.parts = number;
        }
        Ok(bucket.complete_upload(key, upload, parts, facts, Default::default()).await.map(drop)?)
    }
}

fn key(draws: &Stream) -> Checked<ObjectKey> {
    Ok(KEYS[draws.index(KEYS.len())].parse()?)
}
