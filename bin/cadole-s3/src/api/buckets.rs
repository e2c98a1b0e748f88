//! Buckets and their settings.

use proto::wire::{CorsRule, CorsRules, SetBucket, Tags, Versioning};
use s3::buckets::{NewBucket, echo};
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::requests::{self, malformed, unsupported};
use super::responses::{REGION, document, grants, no_content, ok, owner, tag_set};
use super::security::check_ownership;
use super::{ApiResult, Call};

const REGION_BYTES_MAX: usize = 255;

pub(super) async fn create_bucket(
    call: &Call,
    input: dto::CreateBucketInput,
) -> ApiResult<dto::CreateBucketOutput> {
    fields!(input: CreateBucketInput {
        acl, bucket, bucket_namespace, create_bucket_configuration, grant_full_control, grant_read, grant_read_acp, grant_write,
        grant_write_acp, object_lock_enabled_for_bucket, object_ownership,
    });
    let others = [grant_full_control, grant_read_acp, grant_write, grant_write_acp];
    call.context.check_bucket_acl(
        &bucket,
        &requests::acl(acl.as_ref().map(dto::BucketCannedACL::as_str), grant_read, others),
    )?;
    if bucket_namespace.is_some_and(|namespace| namespace.as_str() != "global") {
        return Err(unsupported(
            "regional bucket namespaces are not supported: omit x-amz-bucket-namespace; each tenant already has its own namespace",
        ));
    }
    object_ownership.as_ref().map_or(Ok(()), check_ownership)?;
    let (tags, region) = initial_settings(create_bucket_configuration.unwrap_or_default())?;
    let new = NewBucket {
        with_lock: object_lock_enabled_for_bucket == Some(true),
        is_owner_enforced: object_ownership.is_some(),
        tags: requests::tag_set(tags)?,
        region,
    };
    call.context.ensure_bucket(&bucket, new).await?;
    ok(dto::CreateBucketOutput { location: Some(format!("/{bucket}")), ..Default::default() })
}

/// The tags and the region. Clients sign with the region that a bucket reports, so a name that no signature can carry is not kept.
fn initial_settings(
    configuration: dto::CreateBucketConfiguration,
) -> Result<(dto::TagSet, Option<String>), Error> {
    fields!(configuration: CreateBucketConfiguration { bucket, location, location_constraint, tags });
    if bucket.is_some() || location.is_some() {
        return Err(unsupported(
            "directory buckets are not supported: omit Bucket and Location from CreateBucketConfiguration",
        ));
    }
    let is_usable = |name: &String| {
        (1..=REGION_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
    };
    Ok((tags.unwrap_or_default(), location_constraint.map(|name| name.as_str().to_owned()).filter(is_usable)))
}

pub(super) async fn delete_bucket(
    call: &Call,
    input: dto::DeleteBucketInput,
) -> ApiResult<dto::DeleteBucketOutput> {
    fields!(input: DeleteBucketInput { bucket } except { expected_bucket_owner });
    call.context.delete_bucket(&bucket).await?;
    no_content(dto::DeleteBucketOutput {})
}

pub(super) async fn head_bucket(
    call: &Call,
    input: dto::HeadBucketInput,
) -> ApiResult<dto::HeadBucketOutput> {
    fields!(input: HeadBucketInput { bucket } except { expected_bucket_owner });
    let region = call.context.head_bucket(&bucket).await?.echoes.remove(echo::REGION);
    let bucket_region = region.or_else(|| Some(REGION.to_owned()));
    ok(dto::HeadBucketOutput { bucket_region, ..Default::default() })
}

pub(super) async fn get_bucket_location(
    call: &Call,
    input: dto::GetBucketLocationInput,
) -> ApiResult<dto::GetBucketLocationOutput> {
    fields!(input: GetBucketLocationInput { bucket } except { expected_bucket_owner });
    let region = call.context.head_bucket(&bucket).await?.echoes.remove(echo::REGION);
    ok(dto::GetBucketLocationOutput { location_constraint: region.map(Into::into) })
}

pub(super) async fn get_bucket_versioning(
    call: &Call,
    input: dto::GetBucketVersioningInput,
) -> ApiResult<dto::GetBucketVersioningOutput> {
    fields!(input: GetBucketVersioningInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    let status = match found.versioning() {
        Versioning::Never => None,
        Versioning::Enabled => Some(dto::BucketVersioningStatus::ENABLED),
        Versioning::Suspended => Some(dto::BucketVersioningStatus::SUSPENDED),
    };
    let status = status.map(dto::BucketVersioningStatus::from_static);
    let mfa_delete = found.echoes.get(echo::MFA_DELETE).cloned().map(Into::into);
    ok(dto::GetBucketVersioningOutput { status, mfa_delete })
}

pub(super) async fn put_bucket_versioning(
    call: &Call,
    input: dto::PutBucketVersioningInput,
) -> ApiResult<dto::PutBucketVersioningOutput> {
    fields!(input: PutBucketVersioningInput { bucket, versioning_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner, mfa });
    fields!(versioning_configuration: VersioningConfiguration { mfa_delete, status });
    if mfa_delete.as_ref().is_some_and(|delete| delete.as_str() != dto::MFADelete::DISABLED) {
        return Err(unsupported("MFA delete is not supported: omit MfaDelete, or set it to Disabled"));
    }
    let versioning = match status.as_ref().map(dto::BucketVersioningStatus::as_str) {
        Some(dto::BucketVersioningStatus::ENABLED) => Versioning::Enabled,
        Some(dto::BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
        _ => return Err(malformed("the versioning Status must be Enabled or Suspended")),
    };
    let echoes = echo::set(echo::MFA_DELETE, mfa_delete.as_ref().map(dto::MFADelete::as_str));
    let set = SetBucket { versioning: Some(versioning.into()), echoes, ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    ok(dto::PutBucketVersioningOutput {})
}

pub(super) async fn get_bucket_tagging(
    call: &Call,
    input: dto::GetBucketTaggingInput,
) -> ApiResult<dto::GetBucketTaggingOutput> {
    fields!(input: GetBucketTaggingInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    if found.tags.is_empty() {
        return Err(Error::new(Code::NoSuchTagSet, "the bucket has no tags"));
    }
    document(&dto::GetBucketTaggingOutput { tag_set: tag_set(found.tags) })
}

pub(super) async fn put_bucket_tagging(
    call: &Call,
    input: dto::PutBucketTaggingInput,
) -> ApiResult<dto::PutBucketTaggingOutput> {
    fields!(input: PutBucketTaggingInput { bucket, tagging } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(tagging: Tagging { tag_set });
    let tags = requests::tag_set(tag_set)?;
    let set = SetBucket { tags: Some(Tags { tags }), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::PutBucketTaggingOutput {})
}

pub(super) async fn delete_bucket_tagging(
    call: &Call,
    input: dto::DeleteBucketTaggingInput,
) -> ApiResult<dto::DeleteBucketTaggingOutput> {
    fields!(input: DeleteBucketTaggingInput { bucket } except { expected_bucket_owner });
    let set = SetBucket { tags: Some(Tags::default()), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeleteBucketTaggingOutput {})
}

pub(super) async fn get_bucket_cors(
    call: &Call,
    input: dto::GetBucketCorsInput,
) -> ApiResult<dto::GetBucketCorsOutput> {
    fields!(input: GetBucketCorsInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    if found.cors.is_empty() {
        return Err(Error::new(Code::NoSuchCORSConfiguration, "the bucket has no CORS rules"));
    }
    let some = |list: Vec<String>| (!list.is_empty()).then_some(list);
    let to_dto = |rule: CorsRule| dto::CORSRule {
        allowed_headers: some(rule.headers),
        allowed_methods: rule.methods,
        allowed_origins: rule.origins,
        expose_headers: some(rule.exposed),
        id: Some(rule.id).filter(|id| !id.is_empty()),
        max_age_seconds: rule.max_age_s.and_then(|seconds| i32::try_from(seconds).ok()),
    };
    let cors_rules = Some(found.cors.into_iter().map(to_dto).collect());
    document(&dto::GetBucketCorsOutput { cors_rules })
}

pub(super) async fn put_bucket_cors(
    call: &Call,
    input: dto::PutBucketCorsInput,
) -> ApiResult<dto::PutBucketCorsOutput> {
    fields!(input: PutBucketCorsInput { bucket, cors_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(cors_configuration: CORSConfiguration { cors_rules });
    let rules = cors_rules.into_iter().map(parse_cors);
    let cors = Some(CorsRules { rules: rules.collect::<Result<_, Error>>()? });
    call.context.set_bucket(&bucket, SetBucket { cors, ..Default::default() }).await?;
    ok(dto::PutBucketCorsOutput {})
}

pub(super) async fn delete_bucket_cors(
    call: &Call,
    input: dto::DeleteBucketCorsInput,
) -> ApiResult<dto::DeleteBucketCorsOutput> {
    fields!(input: DeleteBucketCorsInput { bucket } except { expected_bucket_owner });
    let set = SetBucket { cors: Some(CorsRules::default()), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeleteBucketCorsOutput {})
}

pub(super) async fn get_bucket_acl(
    call: &Call,
    input: dto::GetBucketAclInput,
) -> ApiResult<dto::GetBucketAclOutput> {
    fields!(input: GetBucketAclInput { bucket } except { expected_bucket_owner });
    let is_public = call.context.head_bucket(&bucket).await?.is_opened_by_operator();
    let owner = owner(call);
    ok(dto::GetBucketAclOutput { grants: Some(grants(&owner, is_public)), owner: Some(owner) })
}

pub(super) async fn put_bucket_acl(
    call: &Call,
    input: dto::PutBucketAclInput,
) -> ApiResult<dto::PutBucketAclOutput> {
    fields!(input: PutBucketAclInput { access_control_policy, acl, bucket, grant_full_control, grant_read, grant_read_acp, grant_write, grant_write_acp } except { checksum_algorithm, content_md5, expected_bucket_owner });
    let others = [grant_full_control, grant_read_acp, grant_write, grant_write_acp];
    let mut acl = requests::acl(acl.as_ref().map(dto::BucketCannedACL::as_str), grant_read, others);
    acl.grants.extend(requests::grants(access_control_policy));
    call.context.check_bucket_acl(&bucket, &acl)?;
    call.context.head_bucket(&bucket).await?;
    ok(dto::PutBucketAclOutput {})
}

pub(super) async fn get_bucket_accelerate_configuration(
    call: &Call,
    input: dto::GetBucketAccelerateConfigurationInput,
) -> ApiResult<dto::GetBucketAccelerateConfigurationOutput> {
    fields!(input: GetBucketAccelerateConfigurationInput { bucket } except { expected_bucket_owner, request_payer });
    call.context.head_bucket(&bucket).await?;
    ok(dto::GetBucketAccelerateConfigurationOutput::default())
}

pub(super) async fn get_bucket_logging(
    call: &Call,
    input: dto::GetBucketLoggingInput,
) -> ApiResult<dto::GetBucketLoggingOutput> {
    fields!(input: GetBucketLoggingInput { bucket } except { expected_bucket_owner });
    call.context.head_bucket(&bucket).await?;
    ok(dto::GetBucketLoggingOutput::default())
}

pub(super) async fn get_bucket_notification_configuration(
    call: &Call,
    input: dto::GetBucketNotificationConfigurationInput,
) -> ApiResult<dto::GetBucketNotificationConfigurationOutput> {
    fields!(input: GetBucketNotificationConfigurationInput { bucket } except { expected_bucket_owner });
    call.context.head_bucket(&bucket).await?;
    ok(dto::GetBucketNotificationConfigurationOutput::default())
}

pub(super) async fn get_bucket_request_payment(
    call: &Call,
    input: dto::GetBucketRequestPaymentInput,
) -> ApiResult<dto::GetBucketRequestPaymentOutput> {
    fields!(input: GetBucketRequestPaymentInput { bucket } except { expected_bucket_owner });
    call.context.head_bucket(&bucket).await?;
    ok(dto::GetBucketRequestPaymentOutput { payer: Some(dto::Payer::from_static(dto::Payer::BUCKET_OWNER)) })
}

pub(super) async fn get_bucket_replication(
    call: &Call,
    input: dto::GetBucketReplicationInput,
) -> ApiResult<dto::GetBucketReplicationOutput> {
    fields!(input: GetBucketReplicationInput { bucket } except { expected_bucket_owner });
    call.context.head_bucket(&bucket).await?;
    Err(Error::new(
        Code::ReplicationConfigurationNotFoundError,
        "the bucket has no replication configuration",
    ))
}

/// Parses a rule from a request.
fn parse_cors(rule: dto::CORSRule) -> Result<CorsRule, Error> {
    const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];
    fields!(rule: CORSRule { allowed_headers, allowed_methods, allowed_origins, expose_headers, id, max_age_seconds });
    if allowed_origins.is_empty() || allowed_methods.is_empty() {
        return Err(malformed("each CORS rule must have an AllowedOrigin and an AllowedMethod"));
    }
    if let Some(method) = allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
        let text = format!("{method:?} is not a valid AllowedMethod: use one of {}", METHODS.join(", "));
        return Err(Error::new(Code::InvalidRequest, text));
    }
    let headers = allowed_headers.unwrap_or_default();
    if let Some(pattern) =
        allowed_origins.iter().chain(&headers).find(|pattern| pattern.matches('*').count() > 1)
    {
        return Err(Error::new(
            Code::InvalidRequest,
            format!("the CORS pattern {pattern:?} must not have more than one wildcard (*)"),
        ));
    }
    Ok(CorsRule {
        id: id.unwrap_or_default(),
        origins: allowed_origins,
        methods: allowed_methods,
        headers,
        exposed: expose_headers.unwrap_or_default(),
        // For browsers, a negative age is the same as 0: they keep no response.
        max_age_s: max_age_seconds.map(|seconds| u32::try_from(seconds).unwrap_or(0)),
    })
}
