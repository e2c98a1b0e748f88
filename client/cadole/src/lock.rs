//! Object lock.

use std::time::Duration;

use client::GetError;
use proto::limits::NULL_VERSION;
use proto::{ErrorCode, ObjectKey, Timestamp, Version, wire};

use crate::bucket::{Bucket, parse_key};
use crate::error::Error;

/// How strict a retention is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockMode {
    /// Operators can shorten or remove the retention.
    Governance,
    /// The retention cannot be shortened, not even by operators.
    Compliance,
}

/// Keeps a version from being deleted until some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How strict the retention is.
    pub mode: LockMode,
    /// The end of the retention.
    pub until: Timestamp,
}

/// The lock of a version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    /// The retention, which may have ended.
    pub retention: Option<Retention>,
    /// Whether a legal hold is set.
    pub is_held: bool,
}

impl LockMode {
    pub(crate) fn of(mode: wire::LockMode) -> Self {
        if mode == wire::LockMode::Compliance { Self::Compliance } else { Self::Governance }
    }

    fn to_wire(self) -> i32 {
        match self {
            Self::Governance => wire::LockMode::Governance,
            Self::Compliance => wire::LockMode::Compliance,
        }
        .into()
    }
}

impl From<Retention> for wire::Retention {
    fn from(retention: Retention) -> Self {
        Self { mode: retention.mode.to_wire(), until_ms: retention.until.as_millis() }
    }
}

/// In these methods, the version `None` is the latest one. If a future is dropped, its change may or may not have happened.
impl Bucket {
    /// Enables versioning and object lock for good, and sets the retention of new objects that name none. From then on, a put
    /// or delete keeps the former object as an older version.
    ///
    /// ```no_run
    /// # async fn example(bucket: cadole::Bucket) -> Result<(), cadole::Error> {
    /// let month = std::time::Duration::from_hours(30 * 24);
    /// bucket.enable_lock(Some((cadole::LockMode::Compliance, month))).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// When the period is longer than the bucket allows, or a weaker default takes two operators.
    pub async fn enable_lock(&self, default: Option<(LockMode, Duration)>) -> Result<(), Error> {
        self.set_versioning(true).await?;
        let default = default.map(|(mode, period)| wire::DefaultRetention {
            mode: mode.to_wire(),
            period_ms: u64::try_from(period.as_millis()).unwrap_or(u64::MAX),
            is_in_years: false,
        });
        self.run("enable_lock", b"", self.client().set_object_lock(Some(default.unwrap_or_default()), None))
            .await
    }

    /// Returns the lock of a version.
    ///
    /// # Errors
    ///
    /// When there is no such version, or no server answers.
    pub async fn lock_of(&self, key: impl AsRef<[u8]>, version: Option<Version>) -> Result<Lock, Error> {
        let key = parse_key(key)?;
        let describe = async {
            match self.client().describe(&key, number(version)).await {
                // The cluster knows a version that was put without versioning only as the `null` version.
                Err(GetError::NoSuchObject(_)) if version.is_some() => {
                    self.client().describe_exact(&key, version).await
                }
                found => Ok(found?.0),
            }
        };
        let lock = self.run("lock_of", key.as_bytes(), describe).await?.facts.lock.unwrap_or_default();
        let retention = lock.retention.map(|retention| Retention {
            mode: LockMode::of(retention.mode()),
            until: Timestamp::from_millis(retention.until_ms),
        });
        Ok(Lock { retention, is_held: lock.is_held() })
    }

    /// Sets or lengthens the retention of a version.
    ///
    /// # Errors
    ///
    /// [`is_locked`](Error::is_locked) when the retention would become shorter or change its mode.
    pub async fn retain(
        &self,
        key: impl AsRef<[u8]>,
        version: Option<Version>,
        retention: Retention,
    ) -> Result<(), Error> {
        let key = parse_key(key)?;
        self.run("retain", key.as_bytes(), self.set_lock(&key, version, Some(retention.into()), None)).await
    }

    /// Puts a version under a legal hold. A tenant's certificate cannot lift the hold again.
    ///
    /// # Errors
    ///
    /// When there is no such version, or the bucket has no object lock.
    pub async fn legal_hold(&self, key: impl AsRef<[u8]>, version: Option<Version>) -> Result<(), Error> {
        let key = parse_key(key)?;
        self.run("legal_hold", key.as_bytes(), self.set_lock(&key, version, None, Some(true))).await
    }

    async fn set_lock(
        &self,
        key: &ObjectKey,
        version: Option<Version>,
        retention: Option<wire::Retention>,
        hold: Option<bool>,
    ) -> Result<(), Error> {
        match self.client().set_lock(key, number(version), retention, hold).await {
            // The version may be from before the bucket had versioning. With object lock, no put replaces that one any more.
            Err(error) if error.code() == Some(ErrorCode::NoSuchObject) && version.is_some() => {
                if self.client().describe_exact(key, version).await?.is_named {
                    return Err(error.into());
                }
                Ok(self.client().set_lock(key, NULL_VERSION, retention, hold).await?)
            }
            set => Ok(set?),
        }
    }
}

pub(crate) fn number(version: Option<Version>) -> u64 {
    version.map_or(0, |version| version.0)
}
