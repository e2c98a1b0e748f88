//! The handles of the crate `client`, with their calls.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use client::{
    Admin, Bucket, Cluster, CreatedVersion, DeleteError, Error, GetError, GetOptions, ListOptions, Listing,
    ObjectInfo, ObjectStat, ObjectStream, Options, Page, Precondition, PutError, PutOptions, Receipt,
    S3Object, S3ObjectPage, Source, SourceError, Tenant, Tolerance, VersionsPage,
};
use os::Host;
use proto::{BucketName, ClusterId, CommandId, ObjectKey, ProfileName, TenantName, Timestamp, wire};

use crate::signature::{any, is, send};

async fn bucket() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Bucket<Host>>();
    is::<&BucketName>(any::<&Bucket<Host>>().name());
    is::<&TenantName>(any::<&Bucket<Host>>().tenant());
    is::<Result<ObjectStream<Host>, GetError>>(
        send(any::<&Bucket<Host>>().get(any::<&ObjectKey>(), any::<GetOptions>())).await,
    );
    is::<Result<ObjectStream<Host>, GetError>>(
        send(any::<&Bucket<Host>>().get_version(any::<&ObjectKey>(), any::<u64>(), any::<GetOptions>()))
            .await,
    );
    is::<Result<ObjectInfo, GetError>>(send(any::<&Bucket<Host>>().head(any::<&ObjectKey>())).await);
    is::<Result<(S3Object, wire::Versioning), GetError>>(
        send(any::<&Bucket<Host>>().describe(any::<&ObjectKey>(), any::<u64>())).await,
    );
    is::<Result<ObjectStat, GetError>>(send(any::<&Bucket<Host>>().stat(any::<&ObjectKey>())).await);
    is::<Result<bool, DeleteError>>(
        send(any::<&Bucket<Host>>().delete(any::<&ObjectKey>(), any::<Precondition>())).await,
    );
    is::<Result<wire::DeleteObjectReply, DeleteError>>(
        send(any::<&Bucket<Host>>().delete_version(any::<&ObjectKey>(), any::<u64>(), any::<Precondition>()))
            .await,
    );
    is::<Result<Vec<wire::DeleteObjectReply>, DeleteError>>(
        send(any::<&Bucket<Host>>().delete_many(any::<&[(ObjectKey, u64)]>())).await,
    );
    is::<Result<VersionsPage, Error>>(
        send(any::<&Bucket<Host>>().versions(any::<wire::ListVersions>())).await,
    );
    is::<Result<wire::Bucket, Error>>(send(any::<&Bucket<Host>>().settings()).await);
    is::<Result<(), Error>>(send(any::<&Bucket<Host>>().set(any::<wire::SetBucket>())).await);
    is::<Result<(), Error>>(
        send(any::<&Bucket<Host>>().set_tags(
            any::<&ObjectKey>(),
            any::<u64>(),
            any::<BTreeMap<String, String>>(),
        ))
        .await,
    );
    is::<Listing<Host>>(any::<&Bucket<Host>>().list(any::<ListOptions>()));
    is::<Bucket<Host>>(any::<Bucket<Host>>().bypassing_governance(any::<bool>()));
    is::<Result<(), Error>>(
        send(any::<&Bucket<Host>>().set_lock(
            any::<&ObjectKey>(),
            any::<u64>(),
            any::<Option<wire::Retention>>(),
            any::<Option<bool>>(),
        ))
        .await,
    );
    is::<Result<(), Error>>(
        send(
            any::<&Bucket<Host>>()
                .set_object_lock(any::<Option<wire::DefaultRetention>>(), any::<Option<u64>>()),
        )
        .await,
    );
    is::<Result<wire::FindDeletedReply, Error>>(
        send(any::<&Bucket<Host>>().find_deleted(any::<wire::FindDeleted>())).await,
    );
    is::<Result<u32, Error>>(send(any::<&Bucket<Host>>().undelete(any::<Vec<wire::Restorable>>())).await);
    is::<Result<CommandId, Error>>(
        send(any::<&Bucket<Host>>().create_upload(any::<&ObjectKey>(), any::<wire::CreateUpload>())).await,
    );
    is::<Result<CreatedVersion, Error>>(
        send(any::<&Bucket<Host>>().complete_upload(
            any::<&ObjectKey>(),
            any::<CommandId>(),
            any::<Vec<wire::NamedPart>>(),
            any::<wire::S3Facts>(),
            any::<Precondition>(),
        ))
        .await,
    );
    is::<Result<(), Error>>(
        send(any::<&Bucket<Host>>().abort_upload(any::<&ObjectKey>(), any::<CommandId>())).await,
    );
    is::<Result<wire::ListUploadsReply, Error>>(
        send(any::<&Bucket<Host>>().uploads(any::<wire::ListUploads>())).await,
    );
    is::<Result<wire::ListPartsReply, Error>>(
        send(any::<&Bucket<Host>>().parts(
            any::<&ObjectKey>(),
            any::<CommandId>(),
            any::<u32>(),
            any::<u32>(),
        ))
        .await,
    );
    is::<Result<Option<CreatedVersion>, Error>>(
        send(any::<&Bucket<Host>>().copy(
            any::<&ObjectKey>(),
            any::<&Bucket<Host>>(),
            any::<S3Object>(),
            any::<Precondition>(),
        ))
        .await,
    );
    is::<Result<Option<CreatedVersion>, Error>>(
        send(any::<&Bucket<Host>>().copy_expecting(
            any::<&ObjectKey>(),
            any::<&Bucket<Host>>(),
            any::<S3Object>(),
            any::<Precondition>(),
            any::<Option<wire::SourceExpectation>>(),
        ))
        .await,
    );
}

async fn bucket_put<S: Source>(
    bucket: &Bucket<Host>,
    key: &ObjectKey,
    source: S,
    options: PutOptions,
) -> Result<Receipt, PutError> {
    bucket.put(key, source, options).await
}

async fn bucket_put_with_facts<S, F>(
    bucket: &Bucket<Host>,
    key: &ObjectKey,
    source: S,
    options: PutOptions,
    encryption: Bytes,
    facts: F,
) -> Result<(Receipt, wire::Versioning), PutError>
where
    S: Source,
    F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
{
    bucket.put_with_facts(key, source, options, encryption, facts).await
}

async fn bucket_put_part<S, F>(
    bucket: &Bucket<Host>,
    key: &ObjectKey,
    part: (CommandId, u32),
    source: S,
    size_hint: Option<u64>,
    encryption: Bytes,
    facts: F,
) -> Result<Receipt, PutError>
where
    S: Source,
    F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
{
    bucket.put_part(key, part, source, size_hint, encryption, facts).await
}

async fn cluster() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Cluster<Host>>();
    is::<Result<Cluster<Host>, Error>>(send(Cluster::<Host>::connect(any::<Host>(), any::<Options>())).await);
    is::<Option<ClusterId>>(any::<&Cluster<Host>>().id());
    is::<Timestamp>(any::<&Cluster<Host>>().now());
    is::<Tenant<Host>>(any::<&Cluster<Host>>().tenant(any::<TenantName>()));
    is::<Cluster<Host>>(any::<&Cluster<Host>>().acting_for(any::<&str>()));
    is::<Result<wire::AccessKey, Error>>(send(any::<&Cluster<Host>>().access_key(any::<&str>())).await);
    is::<Result<(), Error>>(send(any::<&Cluster<Host>>().note_key_use(any::<Vec<wire::KeyUse>>())).await);
    is::<Result<Vec<wire::CorsRule>, Error>>(send(any::<&Cluster<Host>>().cors_rules(any::<&str>())).await);
    is::<Admin<Host>>(any::<&Cluster<Host>>().admin());
    is::<Result<wire::GetTenantKeysReply, Error>>(
        send(any::<&Cluster<Host>>().tenant_keys(any::<&TenantName>())).await,
    );
    is::<Result<wire::Sealing, Error>>(send(any::<&Cluster<Host>>().sealing()).await);
    is::<Result<wire::GetTenantKeysReply, Error>>(
        send(any::<&Cluster<Host>>().add_tenant_key(
            any::<&TenantName>(),
            any::<wire::TenantKey>(),
            any::<wire::KeyOrigin>(),
        ))
        .await,
    );
    is::<Result<wire::ReportSealingKeysReply, Error>>(
        send(any::<&Cluster<Host>>().report_sealing_keys(any::<u64>(), any::<Vec<u64>>())).await,
    );
    is::<Result<wire::PortalActReply, Error>>(
        send(any::<&Cluster<Host>>().portal_act(any::<wire::PortalAct>())).await,
    );
    is::<Result<wire::ReadPortalReply, Error>>(
        send(any::<&Cluster<Host>>().read_portal(any::<wire::ReadPortal>())).await,
    );
}

async fn listing() {
    fn has_traits<T: Send + Sync + Debug>() {}
    has_traits::<Listing<Host>>();
    is::<Result<Option<Page>, Error>>(send(any::<&mut Listing<Host>>().next_page()).await);
    is::<Result<Option<S3ObjectPage>, Error>>(send(any::<&mut Listing<Host>>().next_s3_page()).await);
}

async fn object_stream() {
    fn has_traits<T: Send + Sync + Debug>() {}
    has_traits::<ObjectStream<Host>>();
    is::<&ObjectInfo>(any::<&ObjectStream<Host>>().info());
    is::<&S3Object>(any::<&ObjectStream<Host>>().s3_object());
    is::<wire::Versioning>(any::<&ObjectStream<Host>>().versioning());
    is::<Result<(), GetError>>(any::<&mut ObjectStream<Host>>().narrow(any::<Range<u64>>()));
    is::<Tolerance>(any::<&ObjectStream<Host>>().tolerates());
    is::<Range<u64>>(any::<&ObjectStream<Host>>().range());
    is::<Result<Option<Bytes>, GetError>>(send(any::<&mut ObjectStream<Host>>().next()).await);
}

async fn tenant() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Tenant<Host>>();
    is::<&TenantName>(any::<&Tenant<Host>>().name());
    is::<Result<wire::Bucket, Error>>(
        send(any::<&Tenant<Host>>().create_bucket(any::<&BucketName>(), any::<&ProfileName>())).await,
    );
    is::<Result<wire::Bucket, Error>>(
        send(any::<&Tenant<Host>>().create_new_bucket(any::<&BucketName>(), any::<&ProfileName>())).await,
    );
    is::<Result<wire::Bucket, Error>>(
        send(any::<&Tenant<Host>>().create_bucket_with_lock(any::<&BucketName>(), any::<&ProfileName>()))
            .await,
    );
    is::<Result<(), Error>>(send(any::<&Tenant<Host>>().delete_bucket(any::<&BucketName>())).await);
    is::<Result<Vec<wire::Bucket>, Error>>(send(any::<&Tenant<Host>>().buckets()).await);
    is::<Bucket<Host>>(any::<&Tenant<Host>>().bucket(any::<BucketName>()));
}
