//! Expiry rules of buckets, which S3 calls lifecycle.

use std::collections::BTreeMap;

use env::{Env, Rng};
use proto::limits::DAY_MS;
use proto::wire::{ExpiryRule, ExpiryRules, SetBucket};
use s3::{Code, Error};
use s3s::dto;
use s3s::xml::Serialize;

use super::fields::fields;
use super::requests::{self, invalid, malformed, optional, unsupported};
use super::responses::{self, no_content, ok, tag_set, with_document};
use super::{ApiResult, Call};
use crate::xml;

/// The smallest size of objects that rules move to another storage class. No rule does that here, so every bucket has the default.
/// Terraform waits until it reads this value back.
fn transition_minimum() -> Option<dto::TransitionDefaultMinimumObjectSize> {
    Some("all_storage_classes_128K".to_owned().into())
}

pub(super) async fn get_bucket_lifecycle_configuration(
    call: &Call,
    input: dto::GetBucketLifecycleConfigurationInput,
) -> ApiResult<dto::GetBucketLifecycleConfigurationOutput> {
    fields!(input: GetBucketLifecycleConfigurationInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    if found.expiry.is_empty() {
        return Err(Error::new(
            Code::NoSuchLifecycleConfiguration,
            "the bucket has no lifecycle configuration",
        ));
    }
    let rules = Some(found.expiry.into_iter().map(|rule| rule_to_dto(rule, call.day_ms)).collect());
    let mut output = dto::GetBucketLifecycleConfigurationOutput {
        rules,
        transition_default_minimum_object_size: transition_minimum(),
    };
    let document = xml::write(|xml| output.serialize(xml))?;
    output.rules = None;
    with_document(document, output)
}

pub(super) async fn put_bucket_lifecycle_configuration(
    call: &Call,
    input: dto::PutBucketLifecycleConfigurationInput,
) -> ApiResult<dto::PutBucketLifecycleConfigurationOutput> {
    fields!(input: PutBucketLifecycleConfigurationInput { bucket, lifecycle_configuration, transition_default_minimum_object_size } except { checksum_algorithm, expected_bucket_owner });
    if transition_default_minimum_object_size.is_some()
        && transition_default_minimum_object_size != transition_minimum()
    {
        return Err(unsupported(
            "storage class transitions are not supported: omit x-amz-transition-default-minimum-object-size",
        ));
    }
    let requested =
        lifecycle_configuration.map(|dto::BucketLifecycleConfiguration { rules }| rules).unwrap_or_default();
    if requested.is_empty() {
        return Err(malformed(
            "a lifecycle configuration must have at least one rule: use DeleteBucketLifecycle to remove all rules",
        ));
    }
    let mut rules =
        requested.into_iter().map(|rule| parse(rule, call.day_ms)).collect::<Result<Vec<_>, Error>>()?;
    for rule in rules.iter_mut().filter(|rule| rule.id.is_empty()) {
        rule.id = format!("{:016x}", call.context.env().rng().u64());
    }
    let set = SetBucket { expiry: Some(ExpiryRules { rules }), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    ok(dto::PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: transition_minimum(),
    })
}

pub(super) async fn delete_bucket_lifecycle(
    call: &Call,
    input: dto::DeleteBucketLifecycleInput,
) -> ApiResult<dto::DeleteBucketLifecycleOutput> {
    fields!(input: DeleteBucketLifecycleInput { bucket } except { expected_bucket_owner });
    let set = SetBucket { expiry: Some(ExpiryRules::default()), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeleteBucketLifecycleOutput {})
}

/// Parses a rule from a request.
fn parse(rule: dto::LifecycleRule, day_ms: u64) -> Result<ExpiryRule, Error> {
    fields!(rule: LifecycleRule {
        abort_incomplete_multipart_upload, expiration, filter, id, noncurrent_version_expiration, noncurrent_version_transitions,
        prefix, status, transitions,
    });
    if transitions.is_some() || noncurrent_version_transitions.is_some() {
        return Err(unsupported(
            "storage class transitions are not supported: remove Transition and NoncurrentVersionTransition from the rules",
        ));
    }
    let ms = |days| ms(days, day_ms);
    let is_off = match status.as_str() {
        dto::ExpirationStatus::ENABLED => false,
        dto::ExpirationStatus::DISABLED => true,
        _ => return Err(malformed("the Status of a lifecycle rule must be Enabled or Disabled")),
    };
    let mut parsed = ExpiryRule { id: id.unwrap_or_default(), is_off, ..Default::default() };
    match (filter, prefix) {
        (Some(_), Some(_)) => {
            return Err(malformed("a lifecycle rule must not have both a Filter and a Prefix"));
        }
        (None, None) => {
            return Err(malformed("a lifecycle rule must have a Filter: use an empty one for all objects"));
        }
        (None, Some(prefix)) => (parsed.is_plain, parsed.prefix) = (true, prefix.into()),
        (Some(filter), None) => set_filter(&mut parsed, filter)?,
    }
    if let Some(expiration) = expiration {
        fields!(expiration: LifecycleExpiration { date, days, expired_object_delete_marker });
        let is_marker = expired_object_delete_marker.is_some();
        match (days, date, is_marker) {
            (Some(days), None, false) => parsed.after_ms = ms(days)?,
            (None, Some(date), false) => parsed.from_ms = midnight(date)?,
            (None, None, true) => parsed.markers = expired_object_delete_marker == Some(true),
            _ => {
                let text = "an Expiration must have exactly one of Days, Date and ExpiredObjectDeleteMarker";
                return Err(malformed(text));
            }
        }
    }
    if let Some(older) = noncurrent_version_expiration {
        fields!(older: NoncurrentVersionExpiration { newer_noncurrent_versions, noncurrent_days });
        parsed.older_after_ms = ms(noncurrent_days.ok_or_else(|| malformed("NoncurrentDays is missing"))?)?;
        parsed.older_kept =
            optional("NewerNoncurrentVersions", newer_noncurrent_versions)?.unwrap_or_default();
    }
    if let Some(dto::AbortIncompleteMultipartUpload { days_after_initiation }) =
        abort_incomplete_multipart_upload
    {
        parsed.uploads_after_ms = ms(days_after_initiation.unwrap_or_default())?;
    }
    Ok(parsed)
}

fn set_filter(rule: &mut ExpiryRule, filter: dto::LifecycleRuleFilter) -> Result<(), Error> {
    fields!(filter: LifecycleRuleFilter { and, object_size_greater_than, object_size_less_than, prefix, tag });
    let tags = tag.map(|tag| vec![tag]);
    let alone =
        dto::LifecycleRuleAndOperator { object_size_greater_than, object_size_less_than, prefix, tags };
    // S3 wants all conditions inside `And`, but clients also put some beside it. Each of them counts.
    [Some(alone), and].into_iter().flatten().try_for_each(|conditions| narrow(rule, conditions))
}

/// Adds conditions to those that the rule has.
fn narrow(rule: &mut ExpiryRule, conditions: dto::LifecycleRuleAndOperator) -> Result<(), Error> {
    fields!(conditions: LifecycleRuleAndOperator { object_size_greater_than, object_size_less_than, prefix, tags });
    rule.larger_than = rule.larger_than.max(optional("ObjectSizeGreaterThan", object_size_greater_than)?);
    let smaller_than = optional("ObjectSizeLessThan", object_size_less_than)?;
    rule.smaller_than = rule.smaller_than.into_iter().chain(smaller_than).min();
    let prefix = prefix.unwrap_or_default();
    if prefix.as_bytes().starts_with(&rule.prefix) {
        rule.prefix = prefix.into();
    } else if !rule.prefix.starts_with(prefix.as_bytes()) {
        return Err(malformed("the Filter has two prefixes, and no key can begin with both"));
    }
    let added = requests::tag_set(tags.unwrap_or_default())?;
    rule.tags = requests::distinct_tags(std::mem::take(&mut rule.tags).into_iter().chain(added))?;
    Ok(())
}

fn ms(days: i32, day_ms: u64) -> Result<u64, Error> {
    match u64::try_from(days) {
        Ok(days @ 1..) => Ok(days.saturating_mul(day_ms)),
        _ => Err(invalid("the number of days in a lifecycle rule must be at least 1")),
    }
}

fn midnight(date: dto::Timestamp) -> Result<u64, Error> {
    match requests::time(date).as_millis() {
        time @ 1.. if time.is_multiple_of(DAY_MS) => Ok(time),
        _ => Err(invalid("the Date of an Expiration must be at midnight UTC")),
    }
}

/// Converts a rule for a response.
fn rule_to_dto(rule: ExpiryRule, day_ms: u64) -> dto::LifecycleRule {
    let days = |ms: u64| (ms > 0).then(|| i32::try_from(ms.div_ceil(day_ms)).unwrap_or(i32::MAX));
    let status = if rule.is_off { dto::ExpirationStatus::DISABLED } else { dto::ExpirationStatus::ENABLED };
    let expiration =
        (rule.after_ms > 0 || rule.from_ms > 0 || rule.markers).then(|| dto::LifecycleExpiration {
            days: days(rule.after_ms),
            date: (rule.from_ms > 0).then(|| responses::time(proto::Timestamp::from_millis(rule.from_ms))),
            expired_object_delete_marker: rule.markers.then_some(true),
        });
    let older = days(rule.older_after_ms).map(|days| dto::NoncurrentVersionExpiration {
        newer_noncurrent_versions: (rule.older_kept > 0)
            .then(|| i32::try_from(rule.older_kept).unwrap_or(i32::MAX)),
        noncurrent_days: Some(days),
    });
    let prefix = String::from_utf8_lossy(&rule.prefix).into_owned();
    let filter = (!rule.is_plain)
        .then(|| filter_to_dto(prefix.clone(), rule.tags, rule.larger_than, rule.smaller_than));
    dto::LifecycleRule {
        abort_incomplete_multipart_upload: days(rule.uploads_after_ms)
            .map(|days| dto::AbortIncompleteMultipartUpload { days_after_initiation: Some(days) }),
        expiration,
        filter,
        id: Some(rule.id),
        noncurrent_version_expiration: older,
        noncurrent_version_transitions: None,
        prefix: rule.is_plain.then_some(prefix),
        status: dto::ExpirationStatus::from_static(status),
        transitions: None,
    }
}

/// One condition stands alone, several in `And`.
fn filter_to_dto(
    prefix: String,
    tags: BTreeMap<String, String>,
    larger_than: Option<u64>,
    smaller_than: Option<u64>,
) -> dto::LifecycleRuleFilter {
    let prefix = (!prefix.is_empty()).then_some(prefix);
    let conditions = [prefix.is_some(), larger_than.is_some(), smaller_than.is_some()];
    let count = conditions.into_iter().filter(|is_there| *is_there).count() + tags.len();
    let (larger, smaller) = (larger_than.map(responses::number), smaller_than.map(responses::number));
    let mut tags = tag_set(tags);
    if count > 1 {
        let and = dto::LifecycleRuleAndOperator {
            object_size_greater_than: larger,
            object_size_less_than: smaller,
            prefix,
            tags: (!tags.is_empty()).then_some(tags),
        };
        return dto::LifecycleRuleFilter { and: Some(and), ..Default::default() };
    }
    dto::LifecycleRuleFilter {
        object_size_greater_than: larger,
        object_size_less_than: smaller,
        // An empty filter is one for all objects.
        prefix: prefix.or_else(|| (count == 0).then(String::new)),
        tag: tags.pop(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(name: &str) -> dto::Tag {
        dto::Tag { key: Some(name.to_owned()), value: Some("x".to_owned()) }
    }

    /// Clients read rules as they wrote them; Terraform compares them.
    #[test]
    fn rules_come_back() {
        let rule = |filter, prefix: Option<&str>, days| dto::LifecycleRule {
            abort_incomplete_multipart_upload: None,
            expiration: Some(dto::LifecycleExpiration { days: Some(days), ..Default::default() }),
            filter,
            id: Some("a".to_owned()),
            noncurrent_version_expiration: None,
            noncurrent_version_transitions: None,
            prefix: prefix.map(ToOwned::to_owned),
            status: dto::ExpirationStatus::from_static(dto::ExpirationStatus::ENABLED),
            transitions: None,
        };
        let filter = dto::LifecycleRuleFilter::default;
        let and = dto::LifecycleRuleAndOperator {
            object_size_greater_than: Some(5),
            prefix: Some("logs/".to_owned()),
            tags: Some(vec![tag("a"), tag("b")]),
            ..Default::default()
        };
        let beside = |prefix: &str| {
            let both = dto::LifecycleRuleFilter {
                prefix: Some(prefix.to_owned()),
                and: Some(and.clone()),
                ..filter()
            };
            parse(rule(Some(both), None, 1), DAY_MS).ok().map(|rule| rule.prefix)
        };
        assert_eq!(
            ["logs/a", "log", "tmp/"].map(beside),
            [Some("logs/a".into()), Some("logs/".into()), None]
        );
        for good in [
            rule(None, Some("logs/"), 31),
            rule(Some(dto::LifecycleRuleFilter { prefix: Some(String::new()), ..filter() }), None, 1),
            rule(Some(dto::LifecycleRuleFilter { tag: Some(tag("a")), ..filter() }), None, 1),
            rule(Some(dto::LifecycleRuleFilter { and: Some(and), ..filter() }), None, 1),
        ] {
            assert_eq!(rule_to_dto(parse(good.clone(), DAY_MS).unwrap(), DAY_MS), good);
        }
        for wrong in [rule(None, Some(""), 0), rule(None, None, 1), rule(Some(filter()), Some(""), 1)] {
            assert!(parse(wrong, DAY_MS).is_err());
        }
    }
}
