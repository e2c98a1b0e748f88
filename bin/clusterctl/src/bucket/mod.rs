//! `clusterctl bucket`: the buckets of a tenant.

mod expiry;
mod public;
mod routine;

use clap::Subcommand;
use proto::wire::change_request::Change;
use proto::{BucketName, ProfileName, wire};
use serde::Serialize;

use crate::shared::approval::remove_empty;
use crate::shared::effects;
use crate::shared::exposure::{self, PublicJson};
use crate::shared::output::{size, table, time};
use crate::shared::quota::{Limits, tell_quota};
use crate::shared::screen::fit;
use crate::shared::session::Session;
use crate::task::{self, Deletion};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a bucket.
    Create {
        /// Name of the bucket.
        name: BucketName,
        /// The profile that encodes its objects.
        #[arg(long)]
        profile: ProfileName,
    },
    /// Set the profile of its new objects. For stored objects, see `recode`.
    Set {
        /// Name of the bucket.
        name: BucketName,
        /// The profile that encodes its objects from now on.
        #[arg(long)]
        profile: ProfileName,
        /// Only compare the room and the tolerated failures of the two profiles.
        #[arg(long)]
        dry_run: bool,
    },
    /// Set the quota.
    Quota {
        /// Name of the bucket.
        name: BucketName,
        #[command(flatten)]
        limits: Limits,
    },
    /// Show or remove its expiry rules. S3 clients set them.
    Expiry(expiry::ExpiryArguments),
    /// Show its public part, or allow or withdraw public access. S3 clients and the portal then publish.
    Public(public::Arguments),
    /// Show or declare its ordinary work, such as the pruning of old backups, which then raises no alarm.
    Routine(routine::Arguments),
    /// Remove an empty bucket, or a bucket with all its objects.
    Rm {
        /// Name of the bucket.
        name: BucketName,
        #[command(flatten)]
        deletion: Deletion,
    },
    /// List the buckets.
    Ls,
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Create { name, profile } => create_bucket(session, &name, &profile).await,
        Command::Set { name, profile, dry_run } => {
            set_bucket_profile(session, &name, &profile, dry_run).await
        }
        Command::Quota { name, limits } => limit_bucket(session, &name, limits).await,
        Command::Rm { name, deletion } => remove_bucket(session, &name, &deletion).await,
        Command::Expiry(arguments) => expiry::run(session, &arguments).await,
        Command::Public(arguments) => public::run(session, &arguments).await,
        Command::Routine(arguments) => routine::run(session, &arguments).await,
        Command::Ls => list_buckets(session).await,
    }
}

/// Makes a bucket; nothing happens when it exists with the same profile.
///
/// # Errors
///
/// When the tenant or profile does not exist, or the bucket has another profile.
async fn create_bucket(session: &Session, name: &BucketName, profile: &ProfileName) -> anyhow::Result<()> {
    let bucket = session.tenant().await?.create_bucket(name, profile).await?;
    session
        .format
        .print(&bucket_json(&bucket), || format!("bucket {name} is ready, with profile {}", bucket.profile));
    Ok(())
}

/// Sets the profile of a bucket's new objects.
///
/// # Errors
///
/// When the bucket or the profile does not exist, or the profile has no room for puts.
async fn set_bucket_profile(
    session: &Session,
    name: &BucketName,
    profile: &ProfileName,
    is_dry_run: bool,
) -> anyhow::Result<()> {
    let tenant = session.tenant().await?;
    let admin = session.admin().await?;
    let set = wire::SetBucketProfile {
        tenant: tenant.name().to_string(),
        bucket: name.to_string(),
        profile: profile.to_string(),
        ..Default::default()
    };
    let change = wire::PlanProfile { set_bucket_profile: Some(set), ..Default::default() };
    let effects = effects::of_profile_change(&admin, change).await?.and_then(|plan| plan.effects);
    let plan = fit(&Vec::from_iter(effects::lines(effects.as_ref(), 10)).join("\n"));
    let json = ProfileSetJson {
        name: name.as_str().to_owned(),
        profile: profile.as_str().to_owned(),
        effects: effects::to_json(effects.as_ref()),
    };
    if is_dry_run {
        anyhow::ensure!(
            effects.is_some(),
            "the leader makes no plan for this change: upgrade it, or check the names"
        );
        session.format.print(&json, || plan);
        return effects::check(effects.as_ref());
    }
    plan.lines().for_each(|line| session.say(line));
    effects::check(effects.as_ref())?;
    admin.set_bucket_profile(tenant.name(), name, profile).await?;
    session.format.print(&json, || {
        format!("new objects of bucket {name} get profile {profile}; stored objects keep theirs until `clusterctl recode`")
    });
    Ok(())
}

/// The reply of `bucket set`.
#[derive(Serialize)]
struct ProfileSetJson {
    name: String,
    profile: String,
    effects: Option<effects::EffectsJson>,
}

/// Prints the tenant's buckets.
///
/// # Errors
///
/// When the tenant does not exist.
async fn list_buckets(session: &Session) -> anyhow::Result<()> {
    let buckets = session.tenant().await?.buckets().await?;
    session.format.print(&buckets.iter().map(bucket_json).collect::<Vec<_>>(), || {
        let has_public = buckets.iter().any(wire::Bucket::is_public);
        let row = |b: &wire::Bucket| {
            let cells =
                [b.name.clone(), b.profile.clone(), b.objects.to_string(), size(b.bytes), time(b.created_ms)];
            cells.into_iter().chain(has_public.then(|| b.exposure().to_string())).collect()
        };
        let mut header = vec!["bucket", "profile", "objects", "bytes", "created"];
        header.extend(has_public.then_some("public"));
        table(&header, &[2, 3], buckets.iter().map(row).collect())
    });
    Ok(())
}

fn bucket_json(b: &wire::Bucket) -> BucketJson {
    BucketJson {
        id: b.id,
        name: b.name.clone(),
        profile: b.profile.clone(),
        objects: b.objects,
        bytes: b.bytes,
        created_ms: b.created_ms,
        public: exposure::to_json(b),
    }
}

/// A bucket, for `bucket create` and `bucket ls`.
#[derive(Serialize)]
struct BucketJson {
    id: u32,
    name: String,
    profile: String,
    objects: u64,
    bytes: u64,
    created_ms: u64,
    public: PublicJson,
}

/// Removes an empty bucket, or a bucket with all its objects.
///
/// # Errors
///
/// When there is no such bucket, when it has objects and `--with-objects` is not given, or when no metadata server answers.
async fn remove_bucket(session: &Session, name: &BucketName, deletion: &Deletion) -> anyhow::Result<()> {
    let tenant = session.tenant().await?;
    if deletion.with_objects {
        return task::delete(session, tenant.name(), Some(name), deletion).await;
    }
    let delete = wire::DeleteBucket {
        tenant: tenant.name().to_string(),
        bucket: name.to_string(),
        ..Default::default()
    };
    remove_empty(
        session,
        Change::DeleteBucket(delete),
        tenant.delete_bucket(name),
        &format!("bucket rm {name}"),
    )
    .await?;
    session.format.print(&RemovedJson { bucket: name.as_str().to_owned(), removed: true }, || {
        format!("bucket {name} is removed")
    });
    Ok(())
}

/// The reply of `bucket rm` for an empty bucket.
#[derive(Serialize)]
struct RemovedJson {
    bucket: String,
    removed: bool,
}

/// Sets the quota of a bucket.
///
/// # Errors
///
/// When the tenant or bucket does not exist.
async fn limit_bucket(session: &Session, name: &BucketName, limits: Limits) -> anyhow::Result<()> {
    let bucket = session.tenant().await?.bucket(name.clone());
    bucket.set(wire::SetBucket { quota: Some(limits.into()), ..Default::default() }).await?;
    tell_quota(session, &format!("bucket {name}"), bucket.settings().await?.quota, limits);
    Ok(())
}
