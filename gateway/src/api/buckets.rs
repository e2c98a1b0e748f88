//! Buckets and their settings.

use proto::Timestamp;
use proto::wire::{CorsRule, CorsRules, SetBucket, Tags, Versioning};
use s3::Code;
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use crate::api::answers::{grants, owner, refused, tag_set};
use crate::api::guards::check_ownership;
use crate::api::{Api, answers, requests};

impl Api {
    pub(super) async fn list_buckets(
        &self,
        request: S3Request<dto::ListBucketsInput>,
    ) -> S3Result<S3Response<dto::ListBucketsOutput>> {
        let work = self.work(&request).await?;
        let mut buckets = work.list_buckets().await.map_err(refused)?;
        let input = request.input;
        let (prefix, after) =
            (input.prefix.unwrap_or_default(), input.continuation_token.unwrap_or_default());
        buckets.retain(|bucket| bucket.name.starts_with(&prefix) && bucket.name > after);
        let most = input.max_buckets.and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX);
        let is_cut = buckets.len() > most;
        buckets.truncate(most);
        let last = buckets.last().map(|bucket| bucket.name.clone()).filter(|_| is_cut);
        let to_dto = |bucket: proto::wire::Bucket| dto::Bucket {
            creation_date: Some(answers::time(Timestamp::from_millis(bucket.created_ms))),
            name: Some(bucket.name),
            ..Default::default()
        };
        Ok(S3Response::new(dto::ListBucketsOutput {
            buckets: Some(buckets.into_iter().map(to_dto).collect()),
            owner: Some(owner(&work)),
            continuation_token: last,
            ..Default::default()
        }))
    }

    pub(super) async fn create_bucket(
        &self,
        request: S3Request<dto::CreateBucketInput>,
    ) -> S3Result<S3Response<dto::CreateBucketOutput>> {
        let work = self.work(&request).await?;
        let acl = request.input.acl.as_ref().map(dto::BucketCannedACL::as_str);
        requests::check_acl(acl, work.is_public(&request.input.bucket))?;
        let with_lock = request.input.object_lock_enabled_for_bucket == Some(true);
        let ownership = request.input.object_ownership.as_ref();
        check_ownership(ownership)?;
        match work.create_bucket(&request.input.bucket, with_lock).await {
            // So does S3 in the region that this gateway says it is in.
            Err(refusal) if refusal.code == Code::BucketAlreadyOwnedByYou => {
                // The client must not take a bucket without object lock for one with it.
                if with_lock && work.head_bucket(&request.input.bucket).await.map_err(refused)?.lock.is_none()
                {
                    return Err(refused(refusal));
                }
            }
            created => created.map_err(refused)?,
        }
        if ownership.is_some() {
            let set = SetBucket { is_owner_enforced: Some(true), ..Default::default() };
            work.set_bucket(&request.input.bucket, set).await.map_err(refused)?;
        }
        let location = Some(format!("/{}", request.input.bucket));
        Ok(S3Response::new(dto::CreateBucketOutput { location, ..Default::default() }))
    }

    pub(super) async fn delete_bucket(
        &self,
        request: S3Request<dto::DeleteBucketInput>,
    ) -> S3Result<S3Response<dto::DeleteBucketOutput>> {
        self.work(&request).await?.delete_bucket(&request.input.bucket).await.map_err(refused)?;
        Ok(S3Response::with_status(dto::DeleteBucketOutput {}, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn head_bucket(
        &self,
        request: S3Request<dto::HeadBucketInput>,
    ) -> S3Result<S3Response<dto::HeadBucketOutput>> {
        self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        let bucket_region = Some("us-east-1".to_owned());
        Ok(S3Response::new(dto::HeadBucketOutput { bucket_region, ..Default::default() }))
    }

    pub(super) async fn get_bucket_location(
        &self,
        request: S3Request<dto::GetBucketLocationInput>,
    ) -> S3Result<S3Response<dto::GetBucketLocationOutput>> {
        self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        Ok(S3Response::new(dto::GetBucketLocationOutput::default()))
    }

    pub(super) async fn get_bucket_versioning(
        &self,
        request: S3Request<dto::GetBucketVersioningInput>,
    ) -> S3Result<S3Response<dto::GetBucketVersioningOutput>> {
        let found = self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        let status = match found.versioning() {
            Versioning::Never => None,
            Versioning::Enabled => Some(dto::BucketVersioningStatus::ENABLED),
            Versioning::Suspended => Some(dto::BucketVersioningStatus::SUSPENDED),
        };
        let status = status.map(dto::BucketVersioningStatus::from_static);
        Ok(S3Response::new(dto::GetBucketVersioningOutput { status, ..Default::default() }))
    }

    pub(super) async fn put_bucket_versioning(
        &self,
        request: S3Request<dto::PutBucketVersioningInput>,
    ) -> S3Result<S3Response<dto::PutBucketVersioningOutput>> {
        let work = self.work(&request).await?;
        let asked = request.input.versioning_configuration;
        if asked.mfa_delete.is_some_and(|delete| delete.as_str() != dto::MFADelete::DISABLED) {
            return Err(s3_error!(NotImplemented, "this gateway does not ask for a second factor"));
        }
        let versioning = match asked.status.as_ref().map(dto::BucketVersioningStatus::as_str) {
            Some(dto::BucketVersioningStatus::ENABLED) => Versioning::Enabled,
            Some(dto::BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
            _ => return Err(s3_error!(MalformedXML, "the status is Enabled or Suspended")),
        };
        let set = SetBucket { versioning: Some(versioning.into()), ..Default::default() };
        work.set_bucket(&request.input.bucket, set).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutBucketVersioningOutput {}))
    }

    pub(super) async fn get_bucket_tagging(
        &self,
        request: S3Request<dto::GetBucketTaggingInput>,
    ) -> S3Result<S3Response<dto::GetBucketTaggingOutput>> {
        let found = self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        if found.tags.is_empty() {
            return Err(s3_error!(NoSuchTagSet, "the bucket has no tags"));
        }
        Ok(S3Response::new(dto::GetBucketTaggingOutput { tag_set: tag_set(found.tags) }))
    }

    pub(super) async fn put_bucket_tagging(
        &self,
        request: S3Request<dto::PutBucketTaggingInput>,
    ) -> S3Result<S3Response<dto::PutBucketTaggingOutput>> {
        let work = self.work(&request).await?;
        let tags = requests::tag_set(request.input.tagging.tag_set)?;
        let set = SetBucket { tags: Some(Tags { tags }), ..Default::default() };
        work.set_bucket(&request.input.bucket, set).await.map_err(refused)?;
        Ok(S3Response::with_status(dto::PutBucketTaggingOutput {}, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn delete_bucket_tagging(
        &self,
        request: S3Request<dto::DeleteBucketTaggingInput>,
    ) -> S3Result<S3Response<dto::DeleteBucketTaggingOutput>> {
        let work = self.work(&request).await?;
        let set = SetBucket { tags: Some(Tags::default()), ..Default::default() };
        work.set_bucket(&request.input.bucket, set).await.map_err(refused)?;
        Ok(S3Response::with_status(dto::DeleteBucketTaggingOutput {}, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn get_bucket_cors(
        &self,
        request: S3Request<dto::GetBucketCorsInput>,
    ) -> S3Result<S3Response<dto::GetBucketCorsOutput>> {
        let found = self.work(&request).await?.head_bucket(&request.input.bucket).await.map_err(refused)?;
        if found.cors.is_empty() {
            return Err(s3_error!(NoSuchCORSConfiguration));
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
        Ok(S3Response::new(dto::GetBucketCorsOutput { cors_rules }))
    }

    pub(super) async fn put_bucket_cors(
        &self,
        request: S3Request<dto::PutBucketCorsInput>,
    ) -> S3Result<S3Response<dto::PutBucketCorsOutput>> {
        let work = self.work(&request).await?;
        let rules = request.input.cors_configuration.cors_rules.into_iter().map(parse_cors);
        let cors = Some(CorsRules { rules: rules.collect::<S3Result<_>>()? });
        work.set_bucket(&request.input.bucket, SetBucket { cors, ..Default::default() })
            .await
            .map_err(refused)?;
        Ok(S3Response::new(dto::PutBucketCorsOutput {}))
    }

    pub(super) async fn delete_bucket_cors(
        &self,
        request: S3Request<dto::DeleteBucketCorsInput>,
    ) -> S3Result<S3Response<dto::DeleteBucketCorsOutput>> {
        let work = self.work(&request).await?;
        let set = SetBucket { cors: Some(CorsRules::default()), ..Default::default() };
        work.set_bucket(&request.input.bucket, set).await.map_err(refused)?;
        Ok(S3Response::with_status(dto::DeleteBucketCorsOutput {}, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn get_bucket_acl(
        &self,
        request: S3Request<dto::GetBucketAclInput>,
    ) -> S3Result<S3Response<dto::GetBucketAclOutput>> {
        let work = self.work(&request).await?;
        work.head_bucket(&request.input.bucket).await.map_err(refused)?;
        let owner = owner(&work);
        Ok(S3Response::new(dto::GetBucketAclOutput { grants: Some(grants(&owner)), owner: Some(owner) }))
    }

    pub(super) async fn put_bucket_acl(
        &self,
        request: S3Request<dto::PutBucketAclInput>,
    ) -> S3Result<S3Response<dto::PutBucketAclOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let acl = input.acl.as_ref().map(dto::BucketCannedACL::as_str);
        requests::check_acl(acl, work.is_public(&input.bucket))?;
        requests::check_grants(input.access_control_policy, &owner(&work))?;
        work.head_bucket(&input.bucket).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutBucketAclOutput {}))
    }
}

/// A rule as a client writes it.
fn parse_cors(rule: dto::CORSRule) -> S3Result<CorsRule> {
    const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];
    if rule.allowed_origins.is_empty() || rule.allowed_methods.is_empty() {
        return Err(s3_error!(MalformedXML, "a CORS rule has an AllowedOrigin and an AllowedMethod"));
    }
    if let Some(method) = rule.allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
        return Err(s3_error!(
            InvalidRequest,
            "{method:?} is no method of a CORS rule: {}",
            METHODS.join(", ")
        ));
    }
    let headers = rule.allowed_headers.unwrap_or_default();
    let patterns = rule.allowed_origins.iter().chain(&headers);
    if let Some(pattern) = patterns.into_iter().find(|pattern| pattern.matches('*').count() > 1) {
        return Err(s3_error!(InvalidRequest, "{pattern:?} has more than one *"));
    }
    Ok(CorsRule {
        id: rule.id.unwrap_or_default(),
        origins: rule.allowed_origins,
        methods: rule.allowed_methods,
        headers,
        exposed: rule.expose_headers.unwrap_or_default(),
        max_age_s: rule.max_age_seconds.and_then(|seconds| u32::try_from(seconds).ok()),
    })
}
