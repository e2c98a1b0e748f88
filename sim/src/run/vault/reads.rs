//! Reads the bytes of recovery points and buckets, and restores a point.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::ObjectKey;
use proto::wire::{self, Collection, RowName};
use simhost::SimEnv;
use vault::{Check, CheckState, Link, Restore, RestoreCounts};

use super::contents::{Rows, own};
use super::model::rows_of;
use super::{MAIN, SECOND_SITE, Sites, report};
use crate::checkers::vault::HONEST;
use crate::history::verify::VALUE;
use crate::history::{ValueId, content};
use crate::model::{Checked, same, same_entries};
use crate::run::attack::clients::bytes_of;
use crate::world::cluster::{BUCKET, TENANT};
use crate::world::oracle;
use crate::world::process::lock;

type Client = client::Cluster<SimEnv>;

impl Sites {
    /// The points of a vault that do not expire soon: the newest of each collection, and with a long retention one more.
    fn lasting_points(&self, site: usize) -> Vec<(Collection, wire::Point, Arc<Rows>)> {
        let mut points = Vec::new();
        for (of, copy) in &lock(&self.model).sites[site].copies {
            let all = Vec::from_iter(copy.points.values());
            let chosen = all.last().into_iter().chain(self.draws.pick(&all).filter(|_| self.keeps_long));
            points.extend(
                chosen.filter(|it| !it.1.is_empty()).map(|it| (of.clone(), it.0.clone(), it.1.clone())),
            );
        }
        points
    }

    /// Reads points, and lets the product check them, too.
    pub(super) async fn read_points(&self, site: usize) -> Checked {
        let (vault, link) = (self.operators[site].clone(), Link::new(Vec::new()));
        let check = Arc::new(Check { vault, link, sample: Some(2), sealing: None });
        for (of, point, rows) in self.lasting_points(site) {
            self.read(&self.operators[site], &of, point.number, &rows).await?;
            let mut state = CheckState::default();
            check.point(&of, &point, &mut state, &mut |_| {}).await?;
            same("the findings of a check", state.findings, Vec::new())?;
        }
        Ok(())
    }

    /// Restores a point into a new bucket of the main site. A repetition has nothing to do.
    pub(super) async fn restore(&self) -> Checked {
        let mut points = self.lasting_points(SECOND_SITE);
        points.retain(|(of, _, rows)| of.is_bucket() && rows.len() > 1);
        let Some((from, point, rows)) = self.draws.pick(&points) else { return Ok(()) };
        self.create(MAIN, (TENANT, "restored")).await?;
        let restore = self.restore_of(from, point, self.operators[MAIN].clone()).await?;
        let restore = Restore { into: Collection::new(TENANT, "restored"), ..restore };
        self.carry_out(&restore, rows).await
    }

    /// Restores the newest point of the clients' bucket as docs/operators/emergencies/data-is-gone.md says. Its copies have to replace the salvaged objects.
    pub(super) async fn restore_after_salvage(&self, operator: Client) -> Checked {
        let bucket = Collection::new(TENANT, BUCKET);
        let points = self.lasting_points(SECOND_SITE);
        let (.., point, rows) = points.iter().find(|it| it.0 == bucket).ok_or("the bucket has no point")?;
        let restore = Restore { keeps_newer: true, ..self.restore_of(&bucket, point, operator).await? };
        // Objects that were deleted after the backup are back, and the manual says to delete them again.
        let target = restore.target.tenant(TENANT.parse()?).bucket(BUCKET.parse()?);
        for key in
            objects(&self.rows_of_main(&bucket)?).into_keys().filter(|key| !objects(rows).contains_key(key))
        {
            let key = ObjectKey::parse(key.to_vec())?;
            self.persist(async || Ok(target.delete(&key, Default::default()).await.map(drop)?)).await?;
        }
        self.world.probe("a vault completed a salvage");
        self.carry_out(&restore, rows).await
    }

    async fn restore_of(
        &self,
        from: &Collection,
        point: &wire::Point,
        target: Client,
    ) -> Checked<Restore<SimEnv>> {
        let reader = self.world.add_host("restorer", "reader/restore".parse()?).boot();
        Ok(Restore {
            vault: client::Cluster::connect(reader, self.options(SECOND_SITE)).await?,
            from: from.clone(),
            point: Some(point.number),
            prefix: String::new(),
            target,
            into: from.clone(),
            keeps_newer: false,
            replaces_equal: false,
            unreadable: vault::Unreadable::Replace,
            is_key: false,
            link: Link::new(Vec::new()),
        })
    }

    fn rows_of_main(&self, of: &Collection) -> Checked<Rows> {
        let latest = oracle::metadata(&self.clusters[MAIN])?;
        Ok(rows_of(&own(&latest.rows.kv), of).clone())
    }

    /// Runs a restore to its end. The bucket has to have the objects of the point's `rows` then.
    async fn carry_out(&self, restore: &Restore<SimEnv>, rows: &Rows) -> Checked {
        let run = async || {
            restore.run(&mut RestoreCounts::default()).await?;
            same(
                "the objects that are left to restore",
                restore.plan(&mut |_| {}).await?.restored.versions,
                0,
            )
        };
        self.with_a_crash(MAIN, self.persist(run)).await?;
        // After the power loss, a server may need some time to apply its log again.
        self.persist(async || {
            let found = self.rows_of_main(&restore.into)?;
            same_entries("restored object", &objects(&found), &objects(rows))?;
            self.read(&restore.target, &restore.into, 0, &found).await
        })
        .await
    }

    /// Lists a point, or with the point 0 one of the site's own buckets, and reads each version.
    pub(super) async fn read(
        &self,
        client: &Client,
        of: &Collection,
        point: u64,
        expected: &Rows,
    ) -> Checked {
        let mut rows = vault::Rows::new(client, of, point, None);
        let mut count = 0;
        while let Some(name) = rows.next().await?.map(|row| row.name()) {
            let RowName { key, version, .. } = name.clone();
            let row = expected.get(&(key, version)).ok_or_else(|| format!("{of} lists {name:?}"))?;
            if version != 0 && !row.is_marker {
                let mut stream = client.open_row(of, &name, None, 0..row.size).await?;
                let mut bytes = Vec::new();
                while let Some(piece) = stream.next().await? {
                    bytes.extend_from_slice(&piece);
                }
                // Callers repeat a read that fails, and a later success must not hide wrong bytes.
                if !is_content_of(row, &bytes) {
                    report(&self.clusters[MAIN], Err((HONEST, format!("{name:?} of {of} has wrong bytes"))));
                }
            }
            count += 1;
        }
        same("the number of listed rows", (of, count), (of, expected.len()))
    }
}

/// Whether a version has these bytes. Those of the gateway and of the guests are known only by their checksum.
fn is_content_of(row: &wire::ObjectRow, bytes: &[u8]) -> bool {
    if row.content_type.starts_with("put/") {
        return bytes == bytes_of(&row.content_type, row.size);
    }
    let value = row.user_metadata.get(VALUE).and_then(|value| value.parse().ok()).map(ValueId);
    let mut crc = codec::Crc32c::new();
    crc.update(bytes);
    crc.finish() == row.crc32c && value.is_none_or(|value| content::verify(value, row.size, 0, bytes).is_ok())
}

/// The latest version of each key, with the attributes that a restore into a bucket without locks keeps.
fn objects(rows: &Rows) -> BTreeMap<&[u8], wire::ObjectRow> {
    let mut objects = BTreeMap::new();
    for ((key, _), row) in rows.iter().filter(|(name, _)| name.1 != 0) {
        let s3 = row.s3.clone().map(|facts| wire::S3Facts { lock: None, ..facts });
        // Empty facts say the same as none.
        let s3 = s3.filter(|facts| *facts != wire::S3Facts::default());
        objects.insert(
            &key[..],
            wire::ObjectRow {
                version: 0,
                modified_ms: 0,
                named: false,
                author: 0,
                decided_ms: 0,
                s3,
                ..(**row).clone()
            },
        );
    }
    objects.retain(|_, row| !row.is_marker);
    objects
}
