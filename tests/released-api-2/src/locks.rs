//! Retentions and legal holds.

use std::time::Duration;

use cadole::{Bucket, Lock, LockMode, Retention};

use crate::Outcome;

const HOUR: Duration = Duration::from_secs(3600);

pub async fn run(bucket: Bucket) -> Outcome {
    bucket.enable_lock(Some((LockMode::Governance, HOUR))).await?;
    let first = bucket.put("minutes", "draft").await?.version;
    let Lock { retention, is_held } = bucket.lock_of("minutes", None).await?;
    let Retention { mode, until } = retention.ok_or("the default retention is missing")?;
    match mode {
        LockMode::Governance => assert!(!is_held),
        LockMode::Compliance => return Err("the default retention has another mode".into()),
    }

    let strict = |until| Retention { mode: LockMode::Compliance, until };
    let later = until.after(HOUR);
    bucket.put("minutes", "signed").retain(strict(later)).legal_hold().await?;
    assert_eq!(
        bucket.lock_of("minutes", None).await?,
        Lock { retention: Some(strict(later)), is_held: true }
    );
    assert!(bucket.retain("minutes", None, strict(until)).await.is_err_and(|error| error.is_locked()));
    bucket.retain("minutes", None, strict(later.after(HOUR))).await?;
    bucket.legal_hold("minutes", Some(first)).await?;
    assert_eq!(bucket.lock_of("minutes", Some(first)).await?, Lock { retention, is_held: true });
    Ok(())
}
