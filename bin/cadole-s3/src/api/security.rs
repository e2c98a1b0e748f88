//! The security settings of buckets: default encryption, the public access block and ownership controls.

use proto::wire::{PublicAccess, SetBucket};
use s3::buckets::echo;
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::requests::{malformed, sse_mode, unsupported};
use super::responses::{no_content, ok};
use super::{ApiResult, Call};

pub(super) async fn get_bucket_encryption(
    call: &Call,
    input: dto::GetBucketEncryptionInput,
) -> ApiResult<dto::GetBucketEncryptionOutput> {
    fields!(input: GetBucketEncryptionInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    if !found.encrypts {
        return Err(Error::new(
            Code::ServerSideEncryptionConfigurationNotFoundError,
            "the bucket has no default encryption configuration",
        ));
    }
    let by_default = dto::ServerSideEncryptionByDefault {
        kms_master_key_id: None,
        sse_algorithm: dto::ServerSideEncryption::from_static(dto::ServerSideEncryption::AES256),
    };
    let rule = dto::ServerSideEncryptionRule {
        apply_server_side_encryption_by_default: Some(by_default),
        bucket_key_enabled: found.echoes.get(echo::BUCKET_KEY).and_then(|text| text.parse().ok()),
        ..Default::default()
    };
    let rules = dto::ServerSideEncryptionConfiguration { rules: vec![rule] };
    ok(dto::GetBucketEncryptionOutput { server_side_encryption_configuration: Some(rules) })
}

pub(super) async fn put_bucket_encryption(
    call: &Call,
    input: dto::PutBucketEncryptionInput,
) -> ApiResult<dto::PutBucketEncryptionOutput> {
    fields!(input: PutBucketEncryptionInput { bucket, server_side_encryption_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(server_side_encryption_configuration: ServerSideEncryptionConfiguration { rules });
    let [rule] = <[_; 1]>::try_from(rules)
        .map_err(|_| malformed("an encryption configuration must have exactly one rule"))?;
    fields!(rule: ServerSideEncryptionRule {
        apply_server_side_encryption_by_default, blocked_encryption_types, bucket_key_enabled
    });
    let blocked = blocked_encryption_types.and_then(|blocked| blocked.encryption_type).unwrap_or_default();
    if blocked.iter().any(|kind| kind.as_str() != "NONE") {
        return Err(unsupported("blocking encryption types is not supported: omit BlockedEncryptionTypes"));
    }
    let by_default = apply_server_side_encryption_by_default.ok_or_else(|| {
        malformed("the rule must have ApplyServerSideEncryptionByDefault with an SSEAlgorithm")
    })?;
    fields!(by_default: ServerSideEncryptionByDefault { kms_master_key_id, sse_algorithm });
    sse_mode(Some(sse_algorithm.as_str()), kms_master_key_id.is_some(), None)?;
    let echoes = echo::set(echo::BUCKET_KEY, bucket_key_enabled);
    let set = SetBucket { encrypts: Some(true), echoes, ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    ok(dto::PutBucketEncryptionOutput {})
}

pub(super) async fn delete_bucket_encryption(
    call: &Call,
    input: dto::DeleteBucketEncryptionInput,
) -> ApiResult<dto::DeleteBucketEncryptionOutput> {
    fields!(input: DeleteBucketEncryptionInput { bucket } except { expected_bucket_owner });
    let set = SetBucket { encrypts: Some(false), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeleteBucketEncryptionOutput {})
}

pub(super) async fn get_public_access_block(
    call: &Call,
    input: dto::GetPublicAccessBlockInput,
) -> ApiResult<dto::GetPublicAccessBlockOutput> {
    fields!(input: GetPublicAccessBlockInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    let none = || {
        let text = "the bucket has no public access block";
        Error::new(Code::NoSuchPublicAccessBlockConfiguration, text)
    };
    let empty = found.echoes.contains_key(echo::ACCESS_BLOCK).then(PublicAccess::default);
    let access = found.public_access.or(empty).ok_or_else(none)?;
    let configuration = dto::PublicAccessBlockConfiguration {
        block_public_acls: Some(access.blocks_lists),
        ignore_public_acls: Some(access.ignores_lists),
        block_public_policy: Some(access.blocks_policies),
        restrict_public_buckets: Some(access.is_restricted),
    };
    let public_access_block_configuration = Some(configuration);
    ok(dto::GetPublicAccessBlockOutput { public_access_block_configuration })
}

pub(super) async fn put_public_access_block(
    call: &Call,
    input: dto::PutPublicAccessBlockInput,
) -> ApiResult<dto::PutPublicAccessBlockOutput> {
    fields!(input: PutPublicAccessBlockInput { bucket, public_access_block_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(public_access_block_configuration: PublicAccessBlockConfiguration {
        block_public_acls, block_public_policy, ignore_public_acls, restrict_public_buckets
    });
    let access = PublicAccess {
        blocks_lists: block_public_acls.unwrap_or_default(),
        ignores_lists: ignore_public_acls.unwrap_or_default(),
        blocks_policies: block_public_policy.unwrap_or_default(),
        is_restricted: restrict_public_buckets.unwrap_or_default(),
    };
    let echoes = echo::set(echo::ACCESS_BLOCK, (access == PublicAccess::default()).then_some("empty"));
    let set = SetBucket { public_access: Some(access), echoes, ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    ok(dto::PutPublicAccessBlockOutput {})
}

pub(super) async fn delete_public_access_block(
    call: &Call,
    input: dto::DeletePublicAccessBlockInput,
) -> ApiResult<dto::DeletePublicAccessBlockOutput> {
    fields!(input: DeletePublicAccessBlockInput { bucket } except { expected_bucket_owner });
    let echoes = echo::set(echo::ACCESS_BLOCK, None::<&str>);
    let set = SetBucket { public_access: Some(PublicAccess::default()), echoes, ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeletePublicAccessBlockOutput {})
}

pub(super) async fn get_bucket_ownership_controls(
    call: &Call,
    input: dto::GetBucketOwnershipControlsInput,
) -> ApiResult<dto::GetBucketOwnershipControlsOutput> {
    fields!(input: GetBucketOwnershipControlsInput { bucket } except { expected_bucket_owner });
    let found = call.context.head_bucket(&bucket).await?;
    if !found.is_owner_enforced {
        return Err(Error::new(Code::OwnershipControlsNotFoundError, "the bucket has no ownership controls"));
    }
    let object_ownership = dto::ObjectOwnership::from_static(dto::ObjectOwnership::BUCKET_OWNER_ENFORCED);
    let controls = dto::OwnershipControls { rules: vec![dto::OwnershipControlsRule { object_ownership }] };
    let ownership_controls = Some(controls);
    ok(dto::GetBucketOwnershipControlsOutput { ownership_controls })
}

/// All objects of a bucket belong to its tenant, with or without this setting.
pub(super) async fn put_bucket_ownership_controls(
    call: &Call,
    input: dto::PutBucketOwnershipControlsInput,
) -> ApiResult<dto::PutBucketOwnershipControlsOutput> {
    fields!(input: PutBucketOwnershipControlsInput { bucket, ownership_controls } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(ownership_controls: OwnershipControls { rules });
    let [dto::OwnershipControlsRule { object_ownership }] = &rules[..] else {
        return Err(malformed("ownership controls must have exactly one rule"));
    };
    check_ownership(object_ownership)?;
    let set = SetBucket { is_owner_enforced: Some(true), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    ok(dto::PutBucketOwnershipControlsOutput {})
}

pub(super) async fn delete_bucket_ownership_controls(
    call: &Call,
    input: dto::DeleteBucketOwnershipControlsInput,
) -> ApiResult<dto::DeleteBucketOwnershipControlsOutput> {
    fields!(input: DeleteBucketOwnershipControlsInput { bucket } except { expected_bucket_owner });
    let set = SetBucket { is_owner_enforced: Some(false), ..Default::default() };
    call.context.set_bucket(&bucket, set).await?;
    no_content(dto::DeleteBucketOwnershipControlsOutput {})
}

pub(super) fn check_ownership(requested: &dto::ObjectOwnership) -> Result<(), Error> {
    if requested.as_str() == dto::ObjectOwnership::BUCKET_OWNER_ENFORCED {
        return Ok(());
    }
    let text = "objects always belong to the tenant of their bucket: set the object ownership to BucketOwnerEnforced";
    Err(Error::new(Code::AccessControlListNotSupported, text))
}
