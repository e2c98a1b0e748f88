//! Version ids, and the listing of versions.

use client::{Bucket, S3Object};
use env::Env;
use proto::limits::NULL_VERSION;
use proto::wire::Versioning;
use proto::{ObjectKey, Version};

use crate::access::RequestContext;
use crate::encryption::show_plain_sizes;
use crate::error::{Code, Error};
use crate::list::ListRequest;

/// The id of a version that has no id of its own, because the bucket was not versioned when it was put.
pub const NULL: &str = "null";

/// The version that a request names; 0 for none, which is the latest.
///
/// # Errors
///
/// `InvalidArgument` when the text is not a valid version id.
pub fn parse(text: Option<&str>) -> Result<u64, Error> {
    match text {
        None | Some("") => Ok(0),
        Some(NULL) => Ok(NULL_VERSION),
        Some(text) => {
            let is_id = text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
            let number = u64::from_str_radix(text, 16).ok().filter(|number| is_id && *number != 0);
            let wrong = || {
                format!(
                    "{text:?} is not a valid version ID: use one that ListObjectVersions or PutObject returned"
                )
            };
            number.ok_or_else(|| Error::new(Code::InvalidArgument, wrong()))
        }
    }
}

/// The id of a version.
pub fn name(is_named: bool, version: Version) -> String {
    if is_named { format!("{:016x}", version.0) } else { NULL.to_owned() }
}

/// The version id in responses; none in a bucket that was never versioned.
pub(crate) fn version_id(versioning: Versioning, is_named: bool, version: Version) -> Option<String> {
    (versioning != Versioning::Never).then(|| name(is_named, version))
}

/// The version id in the response to a put; none unless versioning is enabled.
pub(crate) fn new_version_id(versioning: Versioning, version: Version) -> Option<String> {
    (versioning == Versioning::Enabled).then(|| name(true, version))
}

/// The version or delete marker, if there is one.
pub(crate) async fn describe<E: Env>(
    bucket: &Bucket<E>,
    key: &ObjectKey,
    version: u64,
) -> Result<Option<S3Object>, Error> {
    match bucket.describe(key, version).await.map_err(Error::from) {
        Ok((mut found, _)) => {
            show_plain_sizes(&mut found);
            Ok(Some(found))
        }
        Err(error) if error.code == Code::NoSuchKey => Ok(None),
        Err(error) => Err(error),
    }
}

impl<E: Env> RequestContext<E> {
    /// A page of versions and delete markers. It begins after the version `after_version` of the key `after`, or after all
    /// versions of that key if `after_version` is 0.
    ///
    /// # Errors
    ///
    /// `NoSuchBucket`, `AccessDenied`.
    pub async fn list_versions(
        &self,
        bucket: &str,
        request: ListRequest,
        mut after_version: u64,
    ) -> Result<client::VersionsPage, Error> {
        self.check_signed()?;
        let bucket = self.bucket(proto::wire::Right::List, bucket, &request.prefix)?;
        let Some((after_key, limit)) = request.start() else {
            bucket.settings().await?;
            return Ok(client::VersionsPage::default());
        };
        if after_version == NULL_VERSION
            && let Ok(key) = ObjectKey::parse(after_key.clone())
        {
            // If the null version is gone, its place is unknown. Then the page begins with the key's newest version, and loses none.
            let null = describe(&bucket, &key, NULL_VERSION).await?;
            after_version = null.map_or(NULL_VERSION - 1, |null| null.info.version.0);
        }
        let ask = proto::wire::ListVersions {
            prefix: request.prefix,
            delimiter: request.delimiter,
            after_version: if after_key.is_empty() { 0 } else { after_version },
            after_key,
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            ..Default::default()
        };
        let mut page = bucket.versions(ask).await?;
        page.versions.iter_mut().for_each(show_plain_sizes);
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every version id that a reply contains is accepted in requests. Other ids are refused, and never taken for the latest version.
    #[test]
    fn ids_round_trip() {
        assert_eq!(parse(Some(&name(true, Version(0x1f)))), Ok(0x1f));
        assert_eq!(parse(Some(&name(false, Version(0x1f)))), Ok(NULL_VERSION));
        assert_eq!([parse(None), parse(Some(""))], [Ok(0), Ok(0)]);
        for wrong in
            ["0", "1f", "0000000000000000", "+00000000000001f", "NULL", "3/L4kqtJlcpXroDTDmJ+rmSpXd3dIbrHY"]
        {
            assert_eq!(parse(Some(wrong)).map_err(|error| error.code), Err(Code::InvalidArgument), "{wrong}");
        }
        assert_eq!(version_id(Versioning::Never, false, Version(1)), None);
        assert_eq!(version_id(Versioning::Suspended, false, Version(1)), Some(NULL.to_owned()));
    }
}
