//! The calls of S3 that this gateway answers, and the function of each.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use s3s::{S3, S3Request, S3Response, S3Result, dto, s3_error};

use super::{
    Call, archive, buckets, expiry, listings, locks, objects, publishing, reading, security, uploads, writing,
};

/// The calls, for `s3s`.
pub(super) struct Api;

/// Methods of [`S3`] as `async_trait` writes them, which does not look into macros.
macro_rules! operations {
    ($($module:ident::$method:ident($input:ident -> $output:ident);)*) => {
        $(
            fn $method<'a, 'async_trait>(
                &'a self,
                mut request: S3Request<dto::$input>,
            ) -> BoxFuture<'async_trait, S3Result<S3Response<dto::$output>>>
            where
                'a: 'async_trait,
                Self: 'async_trait,
            {
                Box::pin(async move {
                    let call: Arc<Call> = request.extensions.remove().ok_or_else(|| s3_error!(AccessDenied))?;
                    Ok($module::$method(&call, request.input).await.unwrap_or_else(error_response))
                })
            }
        )*
    };
}

/// A response that carries an error through `s3s`, which would drop some of its headers.
fn error_response<T: Default>(error: s3::Error) -> S3Response<T> {
    let mut response = S3Response::new(T::default());
    response.extensions.insert(error);
    response
}

impl S3 for Api {
    operations! {
        archive::restore_object(RestoreObjectInput -> RestoreObjectOutput);
        buckets::create_bucket(CreateBucketInput -> CreateBucketOutput);
        buckets::delete_bucket(DeleteBucketInput -> DeleteBucketOutput);
        buckets::head_bucket(HeadBucketInput -> HeadBucketOutput);
        buckets::get_bucket_location(GetBucketLocationInput -> GetBucketLocationOutput);
        buckets::get_bucket_versioning(GetBucketVersioningInput -> GetBucketVersioningOutput);
        buckets::put_bucket_versioning(PutBucketVersioningInput -> PutBucketVersioningOutput);
        buckets::get_bucket_tagging(GetBucketTaggingInput -> GetBucketTaggingOutput);
        buckets::put_bucket_tagging(PutBucketTaggingInput -> PutBucketTaggingOutput);
        buckets::delete_bucket_tagging(DeleteBucketTaggingInput -> DeleteBucketTaggingOutput);
        buckets::get_bucket_cors(GetBucketCorsInput -> GetBucketCorsOutput);
        buckets::put_bucket_cors(PutBucketCorsInput -> PutBucketCorsOutput);
        buckets::delete_bucket_cors(DeleteBucketCorsInput -> DeleteBucketCorsOutput);
        buckets::get_bucket_acl(GetBucketAclInput -> GetBucketAclOutput);
        buckets::put_bucket_acl(PutBucketAclInput -> PutBucketAclOutput);
        publishing::get_bucket_policy(GetBucketPolicyInput -> GetBucketPolicyOutput);
        publishing::put_bucket_policy(PutBucketPolicyInput -> PutBucketPolicyOutput);
        publishing::delete_bucket_policy(DeleteBucketPolicyInput -> DeleteBucketPolicyOutput);
        publishing::get_bucket_policy_status(GetBucketPolicyStatusInput -> GetBucketPolicyStatusOutput);
        publishing::get_bucket_website(GetBucketWebsiteInput -> GetBucketWebsiteOutput);
        publishing::put_bucket_website(PutBucketWebsiteInput -> PutBucketWebsiteOutput);
        publishing::delete_bucket_website(DeleteBucketWebsiteInput -> DeleteBucketWebsiteOutput);
        buckets::get_bucket_accelerate_configuration(GetBucketAccelerateConfigurationInput -> GetBucketAccelerateConfigurationOutput);
        buckets::get_bucket_logging(GetBucketLoggingInput -> GetBucketLoggingOutput);
        buckets::get_bucket_notification_configuration(GetBucketNotificationConfigurationInput -> GetBucketNotificationConfigurationOutput);
        buckets::get_bucket_request_payment(GetBucketRequestPaymentInput -> GetBucketRequestPaymentOutput);
        buckets::get_bucket_replication(GetBucketReplicationInput -> GetBucketReplicationOutput);
        expiry::get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput -> GetBucketLifecycleConfigurationOutput);
        expiry::put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput -> PutBucketLifecycleConfigurationOutput);
        expiry::delete_bucket_lifecycle(DeleteBucketLifecycleInput -> DeleteBucketLifecycleOutput);
        security::get_bucket_encryption(GetBucketEncryptionInput -> GetBucketEncryptionOutput);
        security::put_bucket_encryption(PutBucketEncryptionInput -> PutBucketEncryptionOutput);
        security::delete_bucket_encryption(DeleteBucketEncryptionInput -> DeleteBucketEncryptionOutput);
        security::get_public_access_block(GetPublicAccessBlockInput -> GetPublicAccessBlockOutput);
        security::put_public_access_block(PutPublicAccessBlockInput -> PutPublicAccessBlockOutput);
        security::delete_public_access_block(DeletePublicAccessBlockInput -> DeletePublicAccessBlockOutput);
        security::get_bucket_ownership_controls(GetBucketOwnershipControlsInput -> GetBucketOwnershipControlsOutput);
        security::put_bucket_ownership_controls(PutBucketOwnershipControlsInput -> PutBucketOwnershipControlsOutput);
        security::delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput -> DeleteBucketOwnershipControlsOutput);
        listings::list_buckets(ListBucketsInput -> ListBucketsOutput);
        listings::list_objects(ListObjectsInput -> ListObjectsOutput);
        listings::list_objects_v2(ListObjectsV2Input -> ListObjectsV2Output);
        listings::list_object_versions(ListObjectVersionsInput -> ListObjectVersionsOutput);
        listings::list_parts(ListPartsInput -> ListPartsOutput);
        listings::list_multipart_uploads(ListMultipartUploadsInput -> ListMultipartUploadsOutput);
        locks::get_object_lock_configuration(GetObjectLockConfigurationInput -> GetObjectLockConfigurationOutput);
        locks::put_object_lock_configuration(PutObjectLockConfigurationInput -> PutObjectLockConfigurationOutput);
        locks::get_object_retention(GetObjectRetentionInput -> GetObjectRetentionOutput);
        locks::put_object_retention(PutObjectRetentionInput -> PutObjectRetentionOutput);
        locks::get_object_legal_hold(GetObjectLegalHoldInput -> GetObjectLegalHoldOutput);
        locks::put_object_legal_hold(PutObjectLegalHoldInput -> PutObjectLegalHoldOutput);
        objects::delete_object(DeleteObjectInput -> DeleteObjectOutput);
        objects::delete_objects(DeleteObjectsInput -> DeleteObjectsOutput);
        objects::get_object_tagging(GetObjectTaggingInput -> GetObjectTaggingOutput);
        objects::put_object_tagging(PutObjectTaggingInput -> PutObjectTaggingOutput);
        objects::delete_object_tagging(DeleteObjectTaggingInput -> DeleteObjectTaggingOutput);
        objects::get_object_acl(GetObjectAclInput -> GetObjectAclOutput);
        objects::put_object_acl(PutObjectAclInput -> PutObjectAclOutput);
        reading::get_object(GetObjectInput -> GetObjectOutput);
        reading::head_object(HeadObjectInput -> HeadObjectOutput);
        reading::get_object_attributes(GetObjectAttributesInput -> GetObjectAttributesOutput);
        uploads::create_multipart_upload(CreateMultipartUploadInput -> CreateMultipartUploadOutput);
        uploads::upload_part(UploadPartInput -> UploadPartOutput);
        uploads::upload_part_copy(UploadPartCopyInput -> UploadPartCopyOutput);
        uploads::complete_multipart_upload(CompleteMultipartUploadInput -> CompleteMultipartUploadOutput);
        uploads::abort_multipart_upload(AbortMultipartUploadInput -> AbortMultipartUploadOutput);
        writing::put_object(PutObjectInput -> PutObjectOutput);
        writing::copy_object(CopyObjectInput -> CopyObjectOutput);
    }
}
