//! The calls of S3 that this gateway answers, and where each is done.

use futures_util::future::BoxFuture;
use s3s::{S3, S3Request, S3Response, S3Result, dto, s3_error};

use crate::api::Api;
use crate::api::answers::refused;

/// Methods of [`S3`] as `async_trait` writes them, which does not look into macros.
macro_rules! methods {
    ($self:ident, $request:ident: $($method:ident($input:ident -> $output:ident) $does:block)*) => {
        $(
            fn $method<'a, 'async_trait>(
                &'a $self,
                $request: S3Request<dto::$input>,
            ) -> BoxFuture<'async_trait, S3Result<S3Response<dto::$output>>>
            where
                'a: 'async_trait,
                Self: 'async_trait,
            {
                Box::pin(async move { $does })
            }
        )*
    };
}

/// Calls that the method of [`Api`] with the same name answers.
macro_rules! answered {
    ($($method:ident($input:ident -> $output:ident);)*) => {
        methods! { self, request: $($method($input -> $output) { Api::$method(self, request).await })* }
    };
}

/// Settings that are not supported: the answer is that of a bucket without the setting.
macro_rules! not_set {
    ($($method:ident($input:ident -> $output:ident) = $code:ident;)*) => {
        methods! { self, request: $($method($input -> $output) {
            self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
            Err(s3_error!($code))
        })* }
    };
}

impl S3 for Api {
    answered! {
        list_buckets(ListBucketsInput -> ListBucketsOutput);
        create_bucket(CreateBucketInput -> CreateBucketOutput);
        delete_bucket(DeleteBucketInput -> DeleteBucketOutput);
        head_bucket(HeadBucketInput -> HeadBucketOutput);
        get_bucket_location(GetBucketLocationInput -> GetBucketLocationOutput);
        get_bucket_versioning(GetBucketVersioningInput -> GetBucketVersioningOutput);
        put_bucket_versioning(PutBucketVersioningInput -> PutBucketVersioningOutput);
        get_bucket_tagging(GetBucketTaggingInput -> GetBucketTaggingOutput);
        put_bucket_tagging(PutBucketTaggingInput -> PutBucketTaggingOutput);
        delete_bucket_tagging(DeleteBucketTaggingInput -> DeleteBucketTaggingOutput);
        get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput -> GetBucketLifecycleConfigurationOutput);
        put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput -> PutBucketLifecycleConfigurationOutput);
        delete_bucket_lifecycle(DeleteBucketLifecycleInput -> DeleteBucketLifecycleOutput);
        get_bucket_cors(GetBucketCorsInput -> GetBucketCorsOutput);
        put_bucket_cors(PutBucketCorsInput -> PutBucketCorsOutput);
        delete_bucket_cors(DeleteBucketCorsInput -> DeleteBucketCorsOutput);
        get_bucket_acl(GetBucketAclInput -> GetBucketAclOutput);
        put_bucket_acl(PutBucketAclInput -> PutBucketAclOutput);
        get_bucket_encryption(GetBucketEncryptionInput -> GetBucketEncryptionOutput);
        put_bucket_encryption(PutBucketEncryptionInput -> PutBucketEncryptionOutput);
        delete_bucket_encryption(DeleteBucketEncryptionInput -> DeleteBucketEncryptionOutput);
        get_public_access_block(GetPublicAccessBlockInput -> GetPublicAccessBlockOutput);
        put_public_access_block(PutPublicAccessBlockInput -> PutPublicAccessBlockOutput);
        delete_public_access_block(DeletePublicAccessBlockInput -> DeletePublicAccessBlockOutput);
        get_bucket_ownership_controls(GetBucketOwnershipControlsInput -> GetBucketOwnershipControlsOutput);
        put_bucket_ownership_controls(PutBucketOwnershipControlsInput -> PutBucketOwnershipControlsOutput);
        delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput -> DeleteBucketOwnershipControlsOutput);

        put_object(PutObjectInput -> PutObjectOutput);
        get_object(GetObjectInput -> GetObjectOutput);
        head_object(HeadObjectInput -> HeadObjectOutput);
        get_object_attributes(GetObjectAttributesInput -> GetObjectAttributesOutput);
        copy_object(CopyObjectInput -> CopyObjectOutput);
        delete_object(DeleteObjectInput -> DeleteObjectOutput);
        delete_objects(DeleteObjectsInput -> DeleteObjectsOutput);
        get_object_tagging(GetObjectTaggingInput -> GetObjectTaggingOutput);
        put_object_tagging(PutObjectTaggingInput -> PutObjectTaggingOutput);
        delete_object_tagging(DeleteObjectTaggingInput -> DeleteObjectTaggingOutput);
        get_object_acl(GetObjectAclInput -> GetObjectAclOutput);
        put_object_acl(PutObjectAclInput -> PutObjectAclOutput);

        get_object_lock_configuration(GetObjectLockConfigurationInput -> GetObjectLockConfigurationOutput);
        put_object_lock_configuration(PutObjectLockConfigurationInput -> PutObjectLockConfigurationOutput);
        get_object_retention(GetObjectRetentionInput -> GetObjectRetentionOutput);
        put_object_retention(PutObjectRetentionInput -> PutObjectRetentionOutput);
        get_object_legal_hold(GetObjectLegalHoldInput -> GetObjectLegalHoldOutput);
        put_object_legal_hold(PutObjectLegalHoldInput -> PutObjectLegalHoldOutput);

        list_objects(ListObjectsInput -> ListObjectsOutput);
        list_objects_v2(ListObjectsV2Input -> ListObjectsV2Output);
        list_object_versions(ListObjectVersionsInput -> ListObjectVersionsOutput);

        create_multipart_upload(CreateMultipartUploadInput -> CreateMultipartUploadOutput);
        upload_part(UploadPartInput -> UploadPartOutput);
        upload_part_copy(UploadPartCopyInput -> UploadPartCopyOutput);
        complete_multipart_upload(CompleteMultipartUploadInput -> CompleteMultipartUploadOutput);
        abort_multipart_upload(AbortMultipartUploadInput -> AbortMultipartUploadOutput);
        list_parts(ListPartsInput -> ListPartsOutput);
        list_multipart_uploads(ListMultipartUploadsInput -> ListMultipartUploadsOutput);
    }

    not_set! {
        get_bucket_policy(GetBucketPolicyInput -> GetBucketPolicyOutput) = NoSuchBucketPolicy;
        get_bucket_website(GetBucketWebsiteInput -> GetBucketWebsiteOutput) = NoSuchWebsiteConfiguration;
        get_bucket_replication(GetBucketReplicationInput -> GetBucketReplicationOutput) = ReplicationConfigurationNotFoundError;
    }
}
