//! Object lock: the defaults of buckets, retentions and legal holds.

use proto::Timestamp;
use proto::limits::DAY_MS;
use proto::wire::{DefaultRetention, Hold, Lock, LockMode, Retention};
use s3::get::GetRequest;
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::requests::{self, malformed};
use super::responses::{self, ok};
use super::{ApiResult, Call};

/// A year of a default retention has a leap day, so that no retention ends too early.
const YEAR_MS: u64 = 366 * DAY_MS;

pub(super) async fn get_object_lock_configuration(
    call: &Call,
    input: dto::GetObjectLockConfigurationInput,
) -> ApiResult<dto::GetObjectLockConfigurationOutput> {
    fields!(input: GetObjectLockConfigurationInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    let lock = found.lock.ok_or_else(|| {
        Error::new(Code::ObjectLockConfigurationNotFoundError, "Object Lock is not enabled for the bucket")
    })?;
    let rule = lock.default_retention.map(|default| {
        let count = |unit_ms| i32::try_from(default.period_ms.div_ceil(unit_ms)).ok();
        let (days, years) = if default.is_in_years { (None, count(YEAR_MS)) } else { (count(DAY_MS), None) };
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
    ok(dto::GetObjectLockConfigurationOutput { object_lock_configuration })
}

pub(super) async fn put_object_lock_configuration(
    call: &Call,
    input: dto::PutObjectLockConfigurationInput,
) -> ApiResult<dto::PutObjectLockConfigurationOutput> {
    fields!(input: PutObjectLockConfigurationInput { bucket, object_lock_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner, request_payer, token });
    let requested = object_lock_configuration.unwrap_or_default();
    fields!(requested: ObjectLockConfiguration { object_lock_enabled, rule });
    if object_lock_enabled.is_none_or(|status| status.as_str() != dto::ObjectLockEnabled::ENABLED) {
        return Err(malformed("ObjectLockEnabled must be Enabled: Object Lock cannot be disabled"));
    }
    let default = rule.map(|dto::ObjectLockRule { default_retention }| {
        parse_default(default_retention.unwrap_or_default())
    });
    let default = default.transpose()?;
    call.context.set_object_lock(&bucket, default.unwrap_or_default()).await?;
    ok(dto::PutObjectLockConfigurationOutput::default())
}

pub(super) async fn get_object_retention(
    call: &Call,
    input: dto::GetObjectRetentionInput,
) -> ApiResult<dto::GetObjectRetentionOutput> {
    fields!(input: GetObjectRetentionInput { bucket, key, version_id } except { expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let lock = call.context.get_lock(&bucket, &request).await?;
    lock.retention.ok_or_else(|| {
        Error::new(Code::NoSuchObjectLockConfiguration, "the version has no retention period")
    })?;
    let retention = Some(dto::ObjectLockRetention { mode: mode_of(lock), retain_until_date: end_of(lock) });
    ok(dto::GetObjectRetentionOutput { retention })
}

pub(super) async fn put_object_retention(
    call: &Call,
    input: dto::PutObjectRetentionInput,
) -> ApiResult<dto::PutObjectRetentionOutput> {
    fields!(input: PutObjectRetentionInput { bucket, bypass_governance_retention, key, retention, version_id } except { checksum_algorithm, content_md5, expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let context = call.context.with_bypass(bypass_governance_retention == Some(true));
    let requested = retention.ok_or_else(|| malformed("the request must have a Retention element"))?;
    fields!(requested: ObjectLockRetention { mode, retain_until_date });
    let retention = parse_retention(
        mode.as_ref().map(dto::ObjectLockRetentionMode::as_str),
        retain_until_date,
        Code::MalformedXML,
    )?;
    context.set_retention(&bucket, &request, retention.unwrap_or_default()).await?;
    ok(dto::PutObjectRetentionOutput::default())
}

pub(super) async fn get_object_legal_hold(
    call: &Call,
    input: dto::GetObjectLegalHoldInput,
) -> ApiResult<dto::GetObjectLegalHoldOutput> {
    fields!(input: GetObjectLegalHoldInput { bucket, key, version_id } except { expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let status = hold_of(call.context.get_lock(&bucket, &request).await?);
    let status = status.ok_or_else(|| {
        Error::new(Code::NoSuchObjectLockConfiguration, "the version never had a legal hold")
    })?;
    ok(dto::GetObjectLegalHoldOutput { legal_hold: Some(dto::ObjectLockLegalHold { status: Some(status) }) })
}

pub(super) async fn put_object_legal_hold(
    call: &Call,
    input: dto::PutObjectLegalHoldInput,
) -> ApiResult<dto::PutObjectLegalHoldOutput> {
    fields!(input: PutObjectLegalHoldInput { bucket, key, legal_hold, version_id } except { checksum_algorithm, content_md5, expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let status = legal_hold.and_then(|dto::ObjectLockLegalHold { status }| status);
    let hold =
        parse_hold(status.as_ref().map_or("", dto::ObjectLockLegalHoldStatus::as_str), Code::MalformedXML)?;
    call.context.set_hold(&bucket, &request, hold == Hold::Set).await?;
    ok(dto::PutObjectLegalHoldOutput::default())
}

/// The lock in the headers of a put, a copy or an upload.
pub(super) fn of_headers(
    (mode, until, hold): (
        Option<dto::ObjectLockMode>,
        Option<dto::Timestamp>,
        Option<dto::ObjectLockLegalHoldStatus>,
    ),
) -> Result<Option<Lock>, Error> {
    let retention =
        parse_retention(mode.as_ref().map(dto::ObjectLockMode::as_str), until, Code::InvalidArgument)?;
    let hold = hold.map_or(Ok(Hold::Never), |hold| parse_hold(hold.as_str(), Code::InvalidArgument))?;
    Ok(Some(Lock { retention, hold: hold.into() }).filter(|lock| *lock != Lock::default()))
}

pub(super) fn mode_of<T: From<String>>(lock: Lock) -> Option<T> {
    Some(lock.retention?.mode().to_string().into())
}

pub(super) fn end_of(lock: Lock) -> Option<dto::Timestamp> {
    Some(responses::time(Timestamp::from_millis(lock.retention?.until_ms)))
}

pub(super) fn hold_of(lock: Lock) -> Option<dto::ObjectLockLegalHoldStatus> {
    (lock.hold() != Hold::Never)
        .then(|| dto::ObjectLockLegalHoldStatus::from_static(if lock.is_held() { "ON" } else { "OFF" }))
}

fn parse_default(requested: dto::DefaultRetention) -> Result<DefaultRetention, Error> {
    fields!(requested: DefaultRetention { days, mode, years });
    let mode =
        parse_mode(mode.as_ref().map_or("", dto::ObjectLockRetentionMode::as_str), Code::MalformedXML)?;
    let (count, unit_ms) = match (days, years) {
        (Some(days), None) => (days, DAY_MS),
        (None, Some(years)) => (years, YEAR_MS),
        _ => return Err(malformed("DefaultRetention must have either Days or Years")),
    };
    let count = u64::try_from(count).ok().filter(|count| *count > 0);
    let count =
        count.ok_or_else(|| Error::new(Code::InvalidRetentionPeriod, "Days or Years must be at least 1"))?;
    Ok(DefaultRetention {
        mode: mode.into(),
        period_ms: count.saturating_mul(unit_ms),
        is_in_years: years.is_some(),
    })
}

fn parse_retention(
    mode: Option<&str>,
    until: Option<dto::Timestamp>,
    code: Code,
) -> Result<Option<Retention>, Error> {
    match (mode, until) {
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => Ok(Some(Retention {
            mode: parse_mode(mode, code)?.into(),
            until_ms: requests::time(until).as_millis(),
        })),
        _ => Err(Error::new(code, "a retention must have both a mode and a retain-until date")),
    }
}

fn parse_mode(text: &str, code: Code) -> Result<LockMode, Error> {
    match text {
        "GOVERNANCE" => Ok(LockMode::Governance),
        "COMPLIANCE" => Ok(LockMode::Compliance),
        _ => Err(Error::new(code, "the retention mode must be GOVERNANCE or COMPLIANCE")),
    }
}

fn parse_hold(text: &str, code: Code) -> Result<Hold, Error> {
    match text {
        "ON" => Ok(Hold::Set),
        "OFF" => Ok(Hold::Lifted),
        _ => Err(Error::new(code, "the legal hold status must be ON or OFF")),
    }
}
