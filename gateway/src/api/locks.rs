//! Object lock: the defaults of buckets, retentions and legal holds.

use proto::Timestamp;
use proto::limits::DAY_MS;
use proto::wire::{DefaultRetention, Hold, Lock, LockMode, Retention};
use s3::get::GetAsked;
use s3::{Code, Refusal};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use crate::api::answers::refused;
use crate::api::{Api, answers, requests};

/// A year of a default retention has a leap day, so that no retention ends too early.
const YEAR_MS: u64 = 366 * DAY_MS;

impl Api {
    pub(super) async fn get_object_lock_configuration(
        &self,
        request: S3Request<dto::GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<dto::GetObjectLockConfigurationOutput>> {
        let found = self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        let lock = found.lock.ok_or_else(|| s3_error!(ObjectLockConfigurationNotFoundError))?;
        let rule = lock.default_retention.map(|default| {
            let count = |unit_ms| i32::try_from(default.period_ms.div_ceil(unit_ms)).ok();
            let (days, years) =
                if default.is_in_years { (None, count(YEAR_MS)) } else { (count(DAY_MS), None) };
            dto::ObjectLockRule {
                default_retention: Some(dto::DefaultRetention {
                    days,
                    years,
                    mode: Some(default.mode().to_string().into()),
                }),
            }
        });
        let object_lock_enabled = Some(dto::ObjectLockEnabled::from_static(dto::ObjectLockEnabled::ENABLED));
        let object_lock_configuration = Some(dto::ObjectLockConfiguration { object_lock_enabled, rule });
        Ok(S3Response::new(dto::GetObjectLockConfigurationOutput { object_lock_configuration }))
    }

    pub(super) async fn put_object_lock_configuration(
        &self,
        request: S3Request<dto::PutObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<dto::PutObjectLockConfigurationOutput>> {
        let work = self.work(&request).await?;
        let asked = request.input.object_lock_configuration.unwrap_or_default();
        if asked.object_lock_enabled.is_none_or(|status| status.as_str() != dto::ObjectLockEnabled::ENABLED) {
            return Err(s3_error!(
                MalformedXML,
                "ObjectLockEnabled must be Enabled: object lock cannot be switched off"
            ));
        }
        let default =
            asked.rule.map(|rule| parse_default(rule.default_retention.unwrap_or_default())).transpose()?;
        work.set_object_lock(&request.input.bucket, default.unwrap_or_default()).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutObjectLockConfigurationOutput::default()))
    }

    pub(super) async fn get_object_retention(
        &self,
        request: S3Request<dto::GetObjectRetentionInput>,
    ) -> S3Result<S3Response<dto::GetObjectRetentionOutput>> {
        let (work, input) = (self.work(&request).await?, request.input);
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        let lock = work.get_lock(&input.bucket, &asked).await.map_err(refused)?;
        lock.retention
            .ok_or_else(|| s3_error!(NoSuchObjectLockConfiguration, "the version has no retention"))?;
        let retention =
            Some(dto::ObjectLockRetention { mode: mode_of(lock), retain_until_date: end_of(lock) });
        Ok(S3Response::new(dto::GetObjectRetentionOutput { retention }))
    }

    pub(super) async fn put_object_retention(
        &self,
        request: S3Request<dto::PutObjectRetentionInput>,
    ) -> S3Result<S3Response<dto::PutObjectRetentionOutput>> {
        let (mut work, input) = (self.work(&request).await?, request.input);
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        work.asks_bypass = input.bypass_governance_retention == Some(true);
        let wanted =
            input.retention.ok_or_else(|| s3_error!(MalformedXML, "the request has no Retention"))?;
        let retention = parse_retention(
            wanted.mode.as_ref().map(dto::ObjectLockRetentionMode::as_str),
            wanted.retain_until_date,
            Code::MalformedXML,
        )?;
        work.set_retention(&input.bucket, &asked, retention.unwrap_or_default()).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutObjectRetentionOutput::default()))
    }

    pub(super) async fn get_object_legal_hold(
        &self,
        request: S3Request<dto::GetObjectLegalHoldInput>,
    ) -> S3Result<S3Response<dto::GetObjectLegalHoldOutput>> {
        let (work, input) = (self.work(&request).await?, request.input);
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        let status = hold_of(work.get_lock(&input.bucket, &asked).await.map_err(refused)?);
        let status = status
            .ok_or_else(|| s3_error!(NoSuchObjectLockConfiguration, "the version never had a legal hold"))?;
        Ok(S3Response::new(dto::GetObjectLegalHoldOutput {
            legal_hold: Some(dto::ObjectLockLegalHold { status: Some(status) }),
        }))
    }

    pub(super) async fn put_object_legal_hold(
        &self,
        request: S3Request<dto::PutObjectLegalHoldInput>,
    ) -> S3Result<S3Response<dto::PutObjectLegalHoldOutput>> {
        let (work, input) = (self.work(&request).await?, request.input);
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        let status = input.legal_hold.and_then(|hold| hold.status);
        let hold = parse_hold(
            status.as_ref().map_or("", dto::ObjectLockLegalHoldStatus::as_str),
            Code::MalformedXML,
        )?;
        work.set_hold(&input.bucket, &asked, hold == Hold::Set).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutObjectLegalHoldOutput::default()))
    }
}

/// The lock in the headers of a put, a copy or an upload.
pub(super) fn of_headers(
    mode: Option<dto::ObjectLockMode>,
    until: Option<dto::Timestamp>,
    hold: Option<dto::ObjectLockLegalHoldStatus>,
) -> S3Result<Option<Lock>> {
    let retention =
        parse_retention(mode.as_ref().map(dto::ObjectLockMode::as_str), until, Code::InvalidArgument)?;
    let hold = hold.map_or(Ok(Hold::Never), |hold| parse_hold(hold.as_str(), Code::InvalidArgument))?;
    Ok(Some(Lock { retention, hold: hold.into() }).filter(|lock| *lock != Lock::default()))
}

pub(super) fn mode_of<T: From<String>>(lock: Lock) -> Option<T> {
    Some(lock.retention?.mode().to_string().into())
}

pub(super) fn end_of(lock: Lock) -> Option<dto::Timestamp> {
    // The last second of the year 9999. No later date can be written.
    const LATEST_MS: u64 = 253_402_300_799_000;
    Some(answers::time(Timestamp::from_millis(lock.retention?.until_ms.min(LATEST_MS))))
}

pub(super) fn hold_of(lock: Lock) -> Option<dto::ObjectLockLegalHoldStatus> {
    (lock.hold() != Hold::Never)
        .then(|| dto::ObjectLockLegalHoldStatus::from_static(if lock.is_held() { "ON" } else { "OFF" }))
}

fn parse_default(asked: dto::DefaultRetention) -> S3Result<DefaultRetention> {
    let mode =
        parse_mode(asked.mode.as_ref().map_or("", dto::ObjectLockRetentionMode::as_str), Code::MalformedXML)?;
    let (count, unit_ms) = match (asked.days, asked.years) {
        (Some(days), None) => (days, DAY_MS),
        (None, Some(years)) => (years, YEAR_MS),
        _ => return Err(s3_error!(MalformedXML, "a default retention has either Days or Years")),
    };
    let count = u64::try_from(count).ok().filter(|count| *count > 0);
    let count = count
        .ok_or_else(|| refused(Refusal::new(Code::InvalidRetentionPeriod, "Days and Years are 1 or more")))?;
    Ok(DefaultRetention {
        mode: mode.into(),
        period_ms: count.saturating_mul(unit_ms),
        is_in_years: asked.years.is_some(),
    })
}

fn parse_retention(
    mode: Option<&str>,
    until: Option<dto::Timestamp>,
    code: Code,
) -> S3Result<Option<Retention>> {
    match (mode, until) {
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => Ok(Some(Retention {
            mode: parse_mode(mode, code)?.into(),
            until_ms: requests::time(until).as_millis(),
        })),
        _ => Err(refused(Refusal::new(code, "a retention needs both a mode and a date"))),
    }
}

fn parse_mode(text: &str, code: Code) -> S3Result<LockMode> {
    match text {
        "GOVERNANCE" => Ok(LockMode::Governance),
        "COMPLIANCE" => Ok(LockMode::Compliance),
        _ => Err(refused(Refusal::new(code, "the mode of a retention is GOVERNANCE or COMPLIANCE"))),
    }
}

fn parse_hold(text: &str, code: Code) -> S3Result<Hold> {
    match text {
        "ON" => Ok(Hold::Set),
        "OFF" => Ok(Hold::Lifted),
        _ => Err(refused(Refusal::new(code, "the status of a legal hold is ON or OFF"))),
    }
}
