//! The calls that the gateway answers, and the decision on each parameter of their queries.
//!
//! A parameter is honoured if its route lists it, or if it belongs to a signature or stands for a header. Other names that begin
//! with `x-` are ignored: S3 leaves them to clients for their logs, and `x-id` only repeats the call. Any other parameter is refused
//! in a request that changes something, and ignored in a read, because web pages add parameters to get past caches.
//! As in S3, each version of the listing of objects ignores the markers of the other one.

use http::Method;
use proto::wire::Right;
use s3::{Code, Error};

use super::head::{Head, is_header, is_of_signature};

/// A call of S3.
pub(super) struct Route {
    name: &'static str,
    method: &'static str,
    scope: Scope,
    /// The parameter that selects the call among those of its method and scope, or nothing.
    pub(super) subresource: &'static str,
    parameters: &'static [&'static str],
    pub(super) payload: Payload,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Service,
    Bucket,
    Object,
}

/// The bytes of a call that take memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Payload {
    /// There are none, or they are those of an object, which the crate `s3` streams.
    Streamed,
    /// The request has a document. It is read only for a key with this right, or else with any grant for the bucket.
    Document(Option<Right>),
    /// The response is a listing or a long configuration.
    Listing,
}

const fn route(
    name: &'static str,
    method: &'static str,
    scope: Scope,
    subresource: &'static str,
    parameters: &'static [&'static str],
    payload: Payload,
) -> Route {
    Route { name, method, scope, subresource, parameters, payload }
}

const SETTING: Payload = Payload::Document(Some(Right::Configure));
const VERSION: &[&str] = &["versionId"];
const READING: &[&str] = &[
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];

#[rustfmt::skip]
static ROUTES: &[Route] = {
    use Payload::{Document, Listing, Streamed};
    use Scope::{Bucket, Object, Service};
    &[
        route("ListBuckets", "GET", Service, "", &["bucket-region", "continuation-token", "max-buckets", "prefix"], Listing),

        route("ListObjects", "GET", Bucket, "", &["continuation-token", "delimiter", "encoding-type", "fetch-owner", "list-type", "marker", "max-keys", "prefix", "start-after"], Listing),
        route("ListMultipartUploads", "GET", Bucket, "uploads", &["delimiter", "encoding-type", "key-marker", "max-uploads", "prefix", "upload-id-marker"], Listing),
        route("ListObjectVersions", "GET", Bucket, "versions", &["delimiter", "encoding-type", "key-marker", "max-keys", "prefix", "version-id-marker"], Listing),
        route("DeleteObjects", "POST", Bucket, "delete", &[], Document(None)),
        route("HeadBucket", "HEAD", Bucket, "", &[], Streamed),
        route("CreateBucket", "PUT", Bucket, "", &[], Document(None)),
        route("DeleteBucket", "DELETE", Bucket, "", &[], Streamed),
        route("GetBucketAcl", "GET", Bucket, "acl", &[], Streamed),
        route("PutBucketAcl", "PUT", Bucket, "acl", &[], Document(None)),
        route("GetBucketCors", "GET", Bucket, "cors", &[], Streamed),
        route("PutBucketCors", "PUT", Bucket, "cors", &[], SETTING),
        route("DeleteBucketCors", "DELETE", Bucket, "cors", &[], Streamed),
        route("GetBucketEncryption", "GET", Bucket, "encryption", &[], Streamed),
        route("PutBucketEncryption", "PUT", Bucket, "encryption", &[], SETTING),
        route("DeleteBucketEncryption", "DELETE", Bucket, "encryption", &[], Streamed),
        route("GetBucketLifecycleConfiguration", "GET", Bucket, "lifecycle", &[], Listing),
        route("PutBucketLifecycleConfiguration", "PUT", Bucket, "lifecycle", &[], SETTING),
        route("DeleteBucketLifecycle", "DELETE", Bucket, "lifecycle", &[], Streamed),
        route("GetBucketLocation", "GET", Bucket, "location", &[], Streamed),
        route("GetObjectLockConfiguration", "GET", Bucket, "object-lock", &[], Streamed),
        route("PutObjectLockConfiguration", "PUT", Bucket, "object-lock", &[], SETTING),
        route("GetBucketOwnershipControls", "GET", Bucket, "ownershipControls", &[], Streamed),
        route("PutBucketOwnershipControls", "PUT", Bucket, "ownershipControls", &[], SETTING),
        route("DeleteBucketOwnershipControls", "DELETE", Bucket, "ownershipControls", &[], Streamed),
        route("GetBucketPolicy", "GET", Bucket, "policy", &[], Streamed),
        route("PutBucketPolicy", "PUT", Bucket, "policy", &[], Document(None)),
        route("DeleteBucketPolicy", "DELETE", Bucket, "policy", &[], Streamed),
        route("GetBucketPolicyStatus", "GET", Bucket, "policyStatus", &[], Streamed),
        route("GetPublicAccessBlock", "GET", Bucket, "publicAccessBlock", &[], Streamed),
        route("PutPublicAccessBlock", "PUT", Bucket, "publicAccessBlock", &[], SETTING),
        route("DeletePublicAccessBlock", "DELETE", Bucket, "publicAccessBlock", &[], Streamed),
        route("GetBucketReplication", "GET", Bucket, "replication", &[], Streamed),
        route("GetBucketTagging", "GET", Bucket, "tagging", &[], Streamed),
        route("PutBucketTagging", "PUT", Bucket, "tagging", &[], SETTING),
        route("DeleteBucketTagging", "DELETE", Bucket, "tagging", &[], Streamed),
        route("GetBucketVersioning", "GET", Bucket, "versioning", &[], Streamed),
        route("PutBucketVersioning", "PUT", Bucket, "versioning", &[], SETTING),
        route("GetBucketWebsite", "GET", Bucket, "website", &[], Streamed),
        route("PutBucketWebsite", "PUT", Bucket, "website", &[], Document(None)),
        route("DeleteBucketWebsite", "DELETE", Bucket, "website", &[], Streamed),
        route("GetBucketAccelerateConfiguration", "GET", Bucket, "accelerate", &[], Streamed),
        route("GetBucketLogging", "GET", Bucket, "logging", &[], Streamed),
        route("GetBucketNotificationConfiguration", "GET", Bucket, "notification", &[], Streamed),
        route("GetBucketRequestPayment", "GET", Bucket, "requestPayment", &[], Streamed),

        route("GetObject", "GET", Object, "", READING, Streamed),
        route("HeadObject", "HEAD", Object, "", READING, Streamed),
        route("PutObject", "PUT", Object, "", &[], Streamed),
        route("DeleteObject", "DELETE", Object, "", VERSION, Streamed),
        route("GetObjectAcl", "GET", Object, "acl", VERSION, Streamed),
        route("PutObjectAcl", "PUT", Object, "acl", VERSION, Document(None)),
        route("GetObjectAttributes", "GET", Object, "attributes", VERSION, Listing),
        route("GetObjectLegalHold", "GET", Object, "legal-hold", VERSION, Streamed),
        route("PutObjectLegalHold", "PUT", Object, "legal-hold", VERSION, Document(Some(Right::Lock))),
        route("GetObjectRetention", "GET", Object, "retention", VERSION, Streamed),
        route("PutObjectRetention", "PUT", Object, "retention", VERSION, Document(Some(Right::Lock))),
        route("GetObjectTagging", "GET", Object, "tagging", VERSION, Streamed),
        route("PutObjectTagging", "PUT", Object, "tagging", VERSION, Document(Some(Right::Write))),
        route("DeleteObjectTagging", "DELETE", Object, "tagging", VERSION, Streamed),
        route("RestoreObject", "POST", Object, "restore", VERSION, Document(Some(Right::Read))),
        route("CreateMultipartUpload", "POST", Object, "uploads", &[], Streamed),
        route("ListParts", "GET", Object, "uploadId", &["max-parts", "part-number-marker"], Listing),
        route("UploadPart", "PUT", Object, "uploadId", &["partNumber"], Streamed),
        route("CompleteMultipartUpload", "POST", Object, "uploadId", &[], Document(Some(Right::Write))),
        route("AbortMultipartUpload", "DELETE", Object, "uploadId", &[], Streamed),
    ]
};

/// Subresources of S3 without a route. A read of one of them must not be answered with the bucket or the object.
const UNSUPPORTED_OF_BUCKETS: &[&str] = &[
    "abac",
    "analytics",
    "events",
    "intelligent-tiering",
    "inventory",
    "metadataConfiguration",
    "metadataTable",
    "metrics",
    "session",
];
const UNSUPPORTED_OF_OBJECTS: &[&str] = &["annotation", "renameObject", "select", "torrent"];

impl Route {
    /// The call that a request makes.
    pub(super) fn of(head: &Head) -> Result<&'static Self, Error> {
        let (scope, unsupported) = match (head.bucket.is_empty(), head.key.is_empty()) {
            (true, _) => (Scope::Service, &[][..]),
            (false, true) => (Scope::Bucket, UNSUPPORTED_OF_BUCKETS),
            (false, false) => (Scope::Object, UNSUPPORTED_OF_OBJECTS),
        };
        let routes = || ROUTES.iter().filter(move |route| route.scope == scope);
        let selects =
            |name: &&str| unsupported.contains(name) || routes().any(|route| route.subresource == *name);
        let mut names =
            head.query.iter().map(|(name, _)| name.as_str()).filter(|name| !name.is_empty()).filter(selects);
        let (subresource, method) = (names.next().unwrap_or_default(), &head.parts.method);
        if let Some(second) = names.next() {
            let text = format!(
                "the query selects two operations, {subresource} and {second}: send one request for each"
            );
            return Err(Error::new(Code::InvalidRequest, text));
        }
        let route = routes().find(|route| route.method == *method && route.subresource == subresource);
        let route = route.ok_or_else(|| {
            let query = if subresource.is_empty() { String::new() } else { format!(" with ?{subresource}") };
            Error::new(
                Code::NotImplemented,
                format!("this gateway does not support {method}{query} on this resource"),
            )
        })?;
        route.check_query(head)?;
        if method == Method::PUT && subresource == "uploadId" && head.parameter("partNumber").is_none() {
            // `s3s` would take the request for a put of the whole object.
            return Err(Error::new(Code::InvalidArgument, "UploadPart requires the parameter partNumber"));
        }
        route.check_headers(head)?;
        Ok(route)
    }

    /// The name that S3 has for the operation of this request.
    pub(super) fn operation(&self, head: &Head) -> &'static str {
        match self.name {
            "PutObject" if head.header("x-amz-copy-source").is_some() => "CopyObject",
            "UploadPart" if head.header("x-amz-copy-source").is_some() => "UploadPartCopy",
            "ListObjects" if head.parameter("list-type") == Some("2") => "ListObjectsV2",
            name => name,
        }
    }

    pub(super) fn reads_object(&self) -> bool {
        self.parameters == READING
    }

    pub(super) fn creates_bucket(&self) -> bool {
        self.name == "CreateBucket"
    }

    /// Whether the call only shows that a bucket exists.
    pub(super) fn describes_bucket(&self) -> bool {
        ["HeadBucket", "GetBucketLocation"].contains(&self.name)
    }

    /// Whether a policy or an ACL can open the call to anonymous clients.
    pub(super) fn may_be_public(&self) -> bool {
        self.reads_object() || self.describes_bucket() || self.name == "ListObjects"
    }

    /// Whether the request names a bucket and no parameter of its call, as a browser does that asks for the first page.
    pub(super) fn is_bare(&self, head: &Head) -> bool {
        self.subresource.is_empty() && !head.query.iter().any(|(name, _)| self.honours(name))
    }

    /// Whether this parameter replaces a header in the response to a read.
    pub(super) fn overrides_header(name: &str) -> bool {
        name.starts_with("response-") && READING.contains(&name)
    }

    /// Whether the call uses this parameter.
    pub(super) fn honours(&self, name: &str) -> bool {
        !name.is_empty() && name == self.subresource || self.parameters.contains(&name)
    }

    fn is_read(&self) -> bool {
        self.method == Method::GET || self.method == Method::HEAD
    }

    fn check_query(&self, head: &Head) -> Result<(), Error> {
        for same in head.query.chunk_by(|one, other| one.0 == other.0) {
            let [(name, _), repeats @ ..] = same else { continue };
            let lower = name.to_ascii_lowercase();
            let is_honoured = self.honours(name) || is_of_signature(&lower) || is_header(&lower);
            if is_honoured && !repeats.is_empty() {
                return Err(Error::new(
                    Code::InvalidRequest,
                    format!("the query has {name:?} more than once"),
                ));
            }
            if !is_honoured && !self.is_read() && !lower.starts_with("x-") {
                let text = format!("this operation has no parameter {name:?}: nothing was changed");
                return Err(Error::new(Code::InvalidArgument, text));
            }
        }
        Ok(())
    }

    /// Refuses headers that restrict a change, where the call would make the change without looking at them.
    pub(super) fn check_headers(&self, head: &Head) -> Result<(), Error> {
        let known: &[&str] = match (self.method, self.scope, self.subresource) {
            _ if self.is_read() => return Ok(()),
            ("PUT", Scope::Object, "uploadId") => &["if-match", "if-none-match", "x-amz-copy-source-range"],
            // Clients repeat the conditions of an upload in each of its requests. The completion checks them.
            ("PUT", Scope::Object, "") | (_, _, "uploads" | "uploadId") => &["if-match", "if-none-match"],
            ("DELETE", Scope::Object, "") => &["if-match"],
            _ => &[],
        };
        let restrictions =
            ["if-match", "if-none-match", "if-unmodified-since", "content-range", "x-amz-copy-source-range"];
        match restrictions.into_iter().find(|name| !known.contains(name) && head.header(name).is_some()) {
            Some(name) => Err(Error::new(
                Code::NotImplemented,
                format!("this operation does not support the header {name}: nothing was changed"),
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::head::tests::head;
    use super::*;

    /// The log has the names of exactly those operations that the gateway carries out.
    #[test]
    fn operations_have_their_names() {
        let variants = [
            ("PUT", "/files/k", "CopyObject"),
            ("PUT", "/files/k?uploadId=1&partNumber=1", "UploadPartCopy"),
            ("GET", "/files?list-type=2", "ListObjectsV2"),
        ];
        for (method, url, name) in variants {
            let head = head(method, url, &[("x-amz-copy-source", "files/a")]).unwrap();
            assert_eq!(Route::of(&head).unwrap().operation(&head), name);
        }
        let mut named: Vec<_> =
            ROUTES.iter().map(|route| route.name).chain(variants.map(|case| case.2)).collect();
        let lines = include_str!("../api/operations.rs").lines();
        let mut served: Vec<_> =
            lines.filter_map(|line| Some(line.split_once("Input -> ")?.0.rsplit_once('(')?.1)).collect();
        named.sort_unstable();
        served.sort_unstable();
        assert_eq!(named, served);
    }

    /// No parameter or header can turn a request into another change than the one it asks for.
    #[test]
    fn each_parameter_is_decided() {
        for (method, url, header, expected) in [
            ("GET", "/files/k?v=1&v=2&session=3", "", Ok("")),
            ("DELETE", "/files/k?uploadId=1&x-id=DeleteObject", "", Ok("uploadId")),
            ("PUT", "/files/k?X-Amz-Expires=1&x-amz-meta-a=1", "if-match", Ok("")),
            ("PUT", "/files/k?tagging&tagging", "", Err(Code::InvalidRequest)),
            ("PUT", "/files/k?tagging&retention", "", Err(Code::InvalidRequest)),
            ("GET", "/files/k?versionId=1&versionId=2", "", Err(Code::InvalidRequest)),
            ("PUT", "/files/k?uploadId=1", "", Err(Code::InvalidArgument)),
            ("PUT", "/files/k?partNumber=1", "", Err(Code::InvalidArgument)),
            ("DELETE", "/files/k?versionid=1", "", Err(Code::InvalidArgument)),
            ("PUT", "/files?logging", "", Err(Code::NotImplemented)),
            ("GET", "/files?inventory", "", Err(Code::NotImplemented)),
            ("PUT", "/files/k", "content-range", Err(Code::NotImplemented)),
            ("PUT", "/files/k", "x-amz-copy-source-range", Err(Code::NotImplemented)),
            ("DELETE", "/files/k", "if-unmodified-since", Err(Code::NotImplemented)),
        ] {
            let headers = [(header, "1")];
            let found = Route::of(&head(method, url, &headers[..usize::from(!header.is_empty())]).unwrap());
            assert_eq!(
                found.map(|route| route.subresource).map_err(|error| error.code),
                expected,
                "{method} {url}"
            );
        }
    }
}
