//! The tenants of a drill, their honest work, and the intruder.

use std::future::ready;

use bytes::Bytes;
use client::{Bucket, Cluster, PutOptions};
use futures_util::future::try_join_all;
use proto::limits::DAY_MS;
use proto::wire::{self, Collection, Versioning};
use simhost::{SimEnv, Stream};

use super::oracle::{Oracle, size_of_number};
use crate::model::{Checked, message};
use crate::run::attack::clients::bytes_of;
use crate::world::cluster::{self, PROFILE};

/// The first one is attacked. The last one is created after the first backup.
pub(super) const TENANTS: [&str; 3] = ["nantes", "brest", "vannes"];
/// The buckets of each tenant, and whether they keep versions.
pub(super) const BUCKETS: [(&str, bool); 3] = [("plain", false), ("versioned", true), ("locked", true)];
/// The files of an attack. Fewer would raise no alarm.
const ATTACKED: u64 = 110;
/// The files of each bucket that honest work changes.
const BUSY: u64 = 4;

pub(super) struct Towns {
    pub(super) oracle: Oracle,
    draws: Stream,
    puts: u64,
    /// The bucket that the intruder aims at.
    target: &'static str,
}

fn bucket(gateway: &Cluster<SimEnv>, key: &str, of: &Collection) -> Checked<Bucket<SimEnv>> {
    Ok(gateway.acting_for(key).tenant(of.tenant.parse()?).bucket(of.bucket.parse()?))
}

fn clerk(tenant: &str) -> String {
    format!("CLERK{}", tenant.to_uppercase())
}

async fn put(bucket: &Bucket<SimEnv>, key: &str, label: &str, size: u64) -> Checked<u64> {
    let options = PutOptions { content_type: label.to_owned(), ..Default::default() };
    let bytes = bytes_of(label, size);
    Ok(bucket.put_with_facts(&key.parse()?, bytes, options, Bytes::new(), ready(Ok(None))).await?.0.version.0)
}

impl Towns {
    pub(super) fn new(draws: Stream) -> Self {
        let target = BUCKETS[draws.index(2)].0;
        Self { oracle: Oracle::default(), draws, puts: 0, target }
    }

    pub(super) async fn found(main: &cluster::Cluster, operator: &Cluster<SimEnv>, tenant: &str) -> Checked {
        operator.admin().create_tenant(&tenant.parse()?).await?;
        main.add_access_key(operator, &clerk(tenant), tenant).await?;
        if tenant == TENANTS[0] {
            main.add_access_key(operator, "THIEF", tenant).await?;
        }
        for (name, is_versioned) in BUCKETS {
            let owner = operator.tenant(tenant.parse()?);
            let bucket = owner.bucket(name.parse()?);
            owner.create_bucket(bucket.name(), &PROFILE.parse()?).await?;
            if is_versioned {
                bucket.set(message!(SetBucket { versioning: i32::from(Versioning::Enabled) })).await?;
            }
        }
        let default_retention =
            message!(DefaultRetention { mode: i32::from(wire::LockMode::Compliance), period_ms: DAY_MS });
        operator
            .ask(message!(SetBucketLock {
                tenant,
                bucket: "locked",
                command_id: operator.command_id(),
                default_retention
            }))
            .await?;
        Ok(())
    }

    /// Puts the files that the intruder will find.
    pub(super) async fn fill(&mut self, gateway: &Cluster<SimEnv>) -> Checked {
        let of = Collection::new(TENANTS[0], self.target);
        let bucket = bucket(gateway, &clerk(TENANTS[0]), &of)?;
        let files = Vec::from_iter(
            (0..ATTACKED).map(|number| (format!("old/{number}"), format!("put/old-{number}"))),
        );
        let versions = try_join_all(files.iter().map(|(key, label)| put(&bucket, key, label, 4000))).await?;
        for ((key, label), version) in files.into_iter().zip(versions) {
            self.oracle.note(&of, &key, version, label, false);
        }
        Ok(())
    }

    /// Changes some files of each bucket once. A tenant that is frozen, or lost with the metadata, has no work.
    pub(super) async fn work(&mut self, gateway: &Cluster<SimEnv>, operator: &Cluster<SimEnv>) -> Checked {
        for tenant in
            operator.admin().tenants().await?.into_iter().filter(|it| TENANTS.contains(&it.name.as_str()))
        {
            if tenant.ledger.and_then(|status| status.ledger?.frozen).is_some() {
                continue;
            }
            for (name, _) in BUCKETS {
                let of = Collection::new(&tenant.name, name);
                let bucket = bucket(gateway, &clerk(&tenant.name), &of)?;
                for key in (0..BUSY).map(|number| format!("busy/{number}")) {
                    self.change(&bucket, &of, &key).await?;
                }
            }
        }
        Ok(())
    }

    async fn change(&mut self, bucket: &Bucket<SimEnv>, of: &Collection, key: &str) -> Checked {
        match self.draws.below(10) {
            0..2 => {
                let reply = bucket.delete_version(&key.parse()?, 0, Default::default()).await?;
                if reply.existed || reply.marker != 0 {
                    self.oracle.note(of, key, reply.marker, String::new(), false);
                }
            }
            kind @ 2..7 => {
                self.puts += 1;
                let (label, is_large) = (format!("put/{}", self.puts), kind > 2);
                let version = put(bucket, key, &label, size_of_number(self.puts, is_large)).await?;
                self.oracle.note(of, key, version, label, is_large);
            }
            _ => {}
        }
        Ok(())
    }

    /// The intruder replaces or deletes the old files, and leaves a note. Only large puts stay on the disks when metadata is lost.
    pub(super) async fn attack(&mut self, gateway: &Cluster<SimEnv>, is_large: bool) -> Checked {
        self.oracle.may_lack_puts = true;
        let bucket = &bucket(gateway, "THIEF", &Collection::new(TENANTS[0], self.target))?;
        let size = if is_large { 4500 } else { 30 };
        let strikes = (0..ATTACKED).map(|number| async move {
            let key = format!("old/{number}");
            if number % 5 == 0 {
                bucket.delete_version(&key.parse()?, 0, Default::default()).await?;
                return Ok(());
            }
            put(bucket, &key, "put/ransom", size).await.map(drop)
        });
        try_join_all(strikes).await?;
        put(bucket, "README", "put/ransom", size).await.map(drop)
    }
}
