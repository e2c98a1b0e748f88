//! The calls of S3. The library `s3s` parses their headers and documents, and the crate `s3` carries them out.
//!
//! Each call takes its input apart with [`fields`](fields::fields), so the compiler reports any field that is neither used nor ignored on purpose.

mod archive;
mod buckets;
mod call;
mod expiry;
mod fields;
mod listings;
mod locks;
mod objects;
mod operations;
mod publishing;
mod reading;
mod requests;
mod responses;
mod security;
mod uploads;
mod writing;

use std::sync::Arc;

use proto::BucketName;
use s3::Error;
use s3s::S3Response;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::validation::NameValidation;

pub(crate) use call::{Call, CheckedBody, split_source};
pub(crate) use responses::Document;

/// The result of a call.
type ApiResult<T> = Result<S3Response<T>, Error>;

/// The service for requests that [`front`](crate::front) has admitted. Each has its [`Call`] as an extension. An error of a call is
/// an extension of its response.
pub(crate) fn service() -> S3Service {
    let mut config = S3Config::default();
    // Objects may be as large as the cluster takes them.
    config.put_object_max_size = None;
    let mut builder = S3ServiceBuilder::new(operations::Api);
    builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    builder.set_validation(Names);
    builder.build()
}

/// Existing buckets may have any name that the cluster allows, shorter ones than S3's included.
struct Names;

impl NameValidation for Names {
    fn validate_bucket_name(&self, name: &str) -> bool {
        name.parse::<BucketName>().is_ok()
    }
}
