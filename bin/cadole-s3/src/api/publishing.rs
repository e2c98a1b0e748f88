//! Bucket policies, and index and error documents.

use proto::wire::Website;
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::requests::{invalid, unsupported};
use super::responses::{document, no_content, ok};
use super::{ApiResult, Call};

pub(super) async fn get_bucket_policy(
    call: &Call,
    input: dto::GetBucketPolicyInput,
) -> ApiResult<dto::GetBucketPolicyOutput> {
    fields!(input: GetBucketPolicyInput { bucket } except { expected_bucket_owner });
    ok(dto::GetBucketPolicyOutput { policy: Some(call.context.get_policy(&bucket).await?) })
}

pub(super) async fn put_bucket_policy(
    call: &Call,
    input: dto::PutBucketPolicyInput,
) -> ApiResult<dto::PutBucketPolicyOutput> {
    fields!(input: PutBucketPolicyInput { bucket, policy } except {
        checksum_algorithm, confirm_remove_self_bucket_access, content_md5, expected_bucket_owner,
    });
    call.context.set_policy(&bucket, Some(&policy)).await?;
    no_content(dto::PutBucketPolicyOutput {})
}

pub(super) async fn delete_bucket_policy(
    call: &Call,
    input: dto::DeleteBucketPolicyInput,
) -> ApiResult<dto::DeleteBucketPolicyOutput> {
    fields!(input: DeleteBucketPolicyInput { bucket } except { expected_bucket_owner });
    call.context.set_policy(&bucket, None).await?;
    no_content(dto::DeleteBucketPolicyOutput {})
}

pub(super) async fn get_bucket_policy_status(
    call: &Call,
    input: dto::GetBucketPolicyStatusInput,
) -> ApiResult<dto::GetBucketPolicyStatusOutput> {
    fields!(input: GetBucketPolicyStatusInput { bucket } except { expected_bucket_owner });
    let is_public = Some(call.context.head_bucket(&bucket).await?.exposure().has_prefixes());
    ok(dto::GetBucketPolicyStatusOutput { policy_status: Some(dto::PolicyStatus { is_public }) })
}

pub(super) async fn get_bucket_website(
    call: &Call,
    input: dto::GetBucketWebsiteInput,
) -> ApiResult<dto::GetBucketWebsiteOutput> {
    fields!(input: GetBucketWebsiteInput { bucket } except { expected_bucket_owner });
    let none = || Error::new(Code::NoSuchWebsiteConfiguration, "the bucket has no website configuration");
    let Website { index, error } = call.context.head_bucket(&bucket).await?.website.ok_or_else(none)?;
    document(&dto::GetBucketWebsiteOutput {
        index_document: Some(dto::IndexDocument { suffix: index }),
        error_document: (!error.is_empty()).then_some(dto::ErrorDocument { key: error }),
        ..Default::default()
    })
}

pub(super) async fn put_bucket_website(
    call: &Call,
    input: dto::PutBucketWebsiteInput,
) -> ApiResult<dto::PutBucketWebsiteOutput> {
    fields!(input: PutBucketWebsiteInput { bucket, website_configuration } except { checksum_algorithm, content_md5, expected_bucket_owner });
    fields!(website_configuration: WebsiteConfiguration { error_document, index_document, redirect_all_requests_to, routing_rules });
    if redirect_all_requests_to.is_some() || routing_rules.is_some_and(|rules| !rules.is_empty()) {
        return Err(unsupported(
            "RedirectAllRequestsTo and RoutingRules are not supported: redirect in a proxy",
        ));
    }
    let index = index_document.map(|document| document.suffix).filter(|name| !name.is_empty());
    let index = index.ok_or_else(|| invalid("a website configuration must have an IndexDocument"))?;
    let error = error_document.map(|document| document.key).unwrap_or_default();
    call.context.set_website(&bucket, Some(Website { index, error })).await?;
    ok(dto::PutBucketWebsiteOutput {})
}

pub(super) async fn delete_bucket_website(
    call: &Call,
    input: dto::DeleteBucketWebsiteInput,
) -> ApiResult<dto::DeleteBucketWebsiteOutput> {
    fields!(input: DeleteBucketWebsiteInput { bucket } except { expected_bucket_owner });
    call.context.set_website(&bucket, None).await?;
    no_content(dto::DeleteBucketWebsiteOutput {})
}
