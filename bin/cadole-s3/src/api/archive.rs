//! The storage classes that Amazon S3 keeps in an archive.
//!
//! Every object is readable at once here, whatever its class is. But clients obey the label: they skip an object of an archive class,
//! or ask for its restore and wait. So the gateway tells them that the object is restored already.

use proto::wire::S3Facts;
use s3::get::GetRequest;
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::responses::ok;
use super::{ApiResult, Call};

fn has_archive_class(facts: &S3Facts) -> bool {
    [dto::StorageClass::GLACIER, dto::StorageClass::DEEP_ARCHIVE].contains(&facts.storage_class.as_str())
}

/// The header `x-amz-restore` of a get or a head. It has no expiry date, because the object stays readable.
pub(super) fn restore_header(facts: &S3Facts) -> Option<String> {
    has_archive_class(facts).then(|| r#"ongoing-request="false""#.to_owned())
}

/// Changes nothing, and answers with the status 200, by which S3 says that the object is restored already.
pub(super) async fn restore_object(
    call: &Call,
    input: dto::RestoreObjectInput,
) -> ApiResult<dto::RestoreObjectOutput> {
    fields!(input: RestoreObjectInput { bucket, key, restore_request, version_id } except { checksum_algorithm, expected_bucket_owner, request_payer });
    let restore = restore_request.unwrap_or_default();
    fields!(restore: RestoreRequest { output_location, select_parameters, type_ } except { days, description, glacier_job_parameters, tier });
    if type_.is_some() || select_parameters.is_some() || output_location.is_some() {
        let text = "a restore cannot select from an object or write it elsewhere: get the object instead";
        return Err(Error::new(Code::NotImplemented, text));
    }
    call.context.describe(&bucket, &GetRequest::new(&key, version_id.as_deref())?).await?;
    ok(dto::RestoreObjectOutput::default())
}
