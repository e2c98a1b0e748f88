//! A service that was written against the crate `cadole` of the second released version.
//!
//! Every later version must compile this program unchanged and serve it as the second version did. When the program
//! fails, correct the library or the cluster, never this program. It builds and destructures the public types that
//! allow it, matches their variants without a fallback, and moves futures into tasks.
//!
//! ```text
//! released-api-2 PROFILE
//! ```
//!
//! The environment names the cluster and the certificate of a tenant.

mod locks;
mod objects;
mod tables;

use cadole::{Cluster, Config, ConfigError, Error, ErrorCode, Remedy, S3, Tls};

/// The result of each step.
type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome {
    let profile = std::env::args().nth(1).ok_or("expected PROFILE")?;
    let cluster = connect().await?;
    let bucket = async |name| cluster.create_bucket(format!("second-release-{name}"), &profile).await;
    tokio::spawn(objects::run(bucket("objects").await?)).await??;
    tokio::spawn(locks::run(bucket("locks").await?)).await??;
    tokio::spawn(tables::run(bucket("tables").await?.object_store())).await??;

    let empty = bucket("empty").await?;
    assert!(cluster.buckets().await?.iter().any(|name| name.as_str() == empty.name()));
    cluster.delete_bucket(empty.name()).await?;
    let error = cluster.bucket(empty.name())?.head("key").await.expect_err("the bucket is gone");
    assert_eq!((error.code(), error.remedy()), (Some(ErrorCode::NoSuchBucket), Remedy::FixRequest));
    let foreign = cluster.tenant("another")?.buckets().await.expect_err("the certificate is of one tenant");
    assert_eq!(foreign.code(), Some(ErrorCode::Forbidden));
    cluster.close().await;
    println!("every step had the result of the second released version");
    Ok(())
}

async fn connect() -> Outcome<Cluster> {
    let absent = Cluster::open("/nonexistent/cadole.toml").await;
    assert!(
        matches!(absent, Err(Error::Config(ConfigError::Unreadable { path: _, error: _ }))),
        "{absent:?}"
    );
    let mut config = Config::from_env()?;
    let Tls { ca, certificate, key } = config.tls;
    config.tls = Tls { ca, certificate, key };
    config.s3 = config.s3.map(|S3 { sealing_key, endpoint }| S3 { sealing_key, endpoint });
    assert!(!config.metas.is_empty() && config.tenant.is_none());
    Ok(Cluster::connect(config).await?)
}
