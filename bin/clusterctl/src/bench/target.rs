//! The bucket and the key prefix of a measurement, and how its objects are deleted.

use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use client::{Bucket, Error, Tenant};
use env::Rng;
use os::Host;
use os::rng::OsRng;
use proto::limits::NULL_VERSION;
use proto::{BucketName, ErrorCode, ProfileName, wire};

use super::arguments::Arguments;
use crate::shared::output::note;
use crate::shared::session::Session;

/// The bucket that is created when `--bucket` is not given.
const BUCKET: &str = "clusterctl-bench";
/// The commit of a cancelled or failed put may still be in progress, and make the object visible later. So the command lists
/// the objects again after this pause.
const PAUSE: Duration = Duration::from_millis(300);

/// A bucket, and the prefix of all keys that the measurement writes there.
pub(super) struct Target {
    tenant: Tenant<Host>,
    pub(super) bucket: Bucket<Host>,
    pub(super) prefix: String,
    /// The bucket was created for this measurement.
    is_made: bool,
}

impl Target {
    /// Opens the bucket that `--bucket` names, or creates one.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or cannot be created.
    pub(super) async fn open(session: &Session, arguments: &Arguments) -> anyhow::Result<Self> {
        let tenant = session.tenant().await?;
        let (name, is_made) = match &arguments.bucket {
            Some(name) => (name.clone(), false),
            None => make(session, &tenant, arguments.profile.as_ref()).await?,
        };
        let bucket = tenant.bucket(name);
        let settings = bucket.settings().await?;
        let is_declared = is_made && session.is_operator() && declare_routine(&bucket).await?;
        if !is_declared && settings.routine.is_none() {
            note(&format!(
                "clusterctl: the measurement deletes its objects from bucket {}, which may raise the alarm MASS_DELETION",
                bucket.name()
            ));
        }
        let prefix = format!("clusterctl-bench-{:08x}/", OsRng::new().u64() >> 32);
        Ok(Self { tenant, bucket, prefix, is_made })
    }

    /// The command that deletes remaining objects.
    pub(super) fn remedy(&self) -> String {
        let (tenant, bucket) = (self.tenant.name(), self.bucket.name());
        let path = self.prefix.trim_end_matches('/');
        format!("clusterctl --tenant {tenant} object rm --recursive {bucket}/{path}")
    }

    /// Deletes all objects under the prefix, older versions included, and the bucket if it was created for this measurement.
    /// `is_settled` means that every put has ended, so no further object can appear.
    ///
    /// # Errors
    ///
    /// When an object or the bucket could not be deleted.
    pub(super) async fn clean(&self, is_settled: bool) -> anyhow::Result<()> {
        while self.delete_page().await? {}
        if !is_settled {
            tokio::time::sleep(PAUSE).await;
            while self.delete_page().await? {}
        }
        if self.is_made {
            match self.tenant.delete_bucket(self.bucket.name()).await {
                // Another measurement uses the bucket.
                Err(error) if error.code() == Some(ErrorCode::NotEmpty) => {}
                removed => removed?,
            }
        }
        Ok(())
    }

    /// Deletes the first page of objects. Returns false when there are none.
    async fn delete_page(&self) -> anyhow::Result<bool> {
        let prefix = Bytes::from(self.prefix.clone());
        let page = self.bucket.versions(wire::ListVersions { prefix, ..Default::default() }).await?;
        let version = |found: client::S3Object| {
            let version = if found.is_named { found.info.version.0 } else { NULL_VERSION };
            (found.info.key, version)
        };
        let found: Vec<_> = page.versions.into_iter().map(version).collect();
        self.bucket.delete_many(&found).await?;
        Ok(!found.is_empty())
    }
}

/// The bucket of a measurement loses all its objects, and that is no attack. Returns false below level 5.
async fn declare_routine(bucket: &Bucket<Host>) -> anyhow::Result<bool> {
    let routine = Some(wire::Routine { alarm_percent: Some(0), ..Default::default() });
    match bucket.set(wire::SetBucket { routine, ..Default::default() }).await {
        Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => Ok(false),
        set => Ok(set.map(|()| true)?),
    }
}

/// Creates the bucket. Returns its name, and false if it already existed.
async fn make(
    session: &Session,
    tenant: &Tenant<Host>,
    profile: Option<&ProfileName>,
) -> anyhow::Result<(BucketName, bool)> {
    let name: BucketName = BUCKET.parse()?;
    let profile = match profile {
        Some(profile) => profile.clone(),
        None => only_profile(session).await?,
    };
    match tenant.create_new_bucket(&name, &profile).await {
        Ok(_) => Ok((name, true)),
        Err(error) if error.code() == Some(ErrorCode::AlreadyExists) => {
            note(&format!("clusterctl: the bucket {name} already exists and will not be deleted"));
            tenant.create_bucket(&name, &profile).await?;
            Ok((name, false))
        }
        Err(error) => Err(error.into()),
    }
}

async fn only_profile(session: &Session) -> anyhow::Result<ProfileName> {
    let map = match session.admin().await?.map().await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => {
            bail!("this certificate may not list the profiles: give --profile NAME or --bucket NAME")
        }
        map => map?,
    };
    let is_companion = |id: u32| map.profiles.iter().any(|profile| profile.small_profile == id);
    let names: Vec<&str> =
        map.profiles.iter().filter(|p| !is_companion(p.id)).map(|p| p.name.as_str()).collect();
    match names[..] {
        [] => bail!("the cluster has no profile yet: create one with clusterctl profile create"),
        [name] => Ok(name.parse()?),
        _ => bail!("the cluster has several profiles: give --profile with one of {}", names.join(", ")),
    }
}

/// Reads the status and the map of the cluster. None if the certificate is not an operator's.
///
/// # Errors
///
/// When no metadata server answers.
pub(super) async fn ask_status(
    session: &Session,
) -> anyhow::Result<Option<(wire::GetStatusReply, wire::Map)>> {
    let admin = session.admin().await?;
    let asked: Result<_, Error> = async { Ok((admin.status().await?, admin.map().await?)) }.await;
    match asked {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(None),
        asked => asked.map(Some).context("cannot read how much space the cluster has"),
    }
}
