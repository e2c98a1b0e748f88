//! S3's error codes, and the mapping of the cluster's errors to them.

use std::error::Error as _;
use std::fmt;

use client::{CallError, DeleteError, GetError, PutError};
use env::NetError;
use keys::KeyError;
use keys::cipher::NotAuthentic;
use proto::{ErrorCode, InvalidInput, Remedy};

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $status:literal;)*) => {
        /// An S3 error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($(#[$doc])* $name,)*
        }

        impl Code {
            /// The code as it appears in responses.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// The HTTP status of a response with this code.
            pub const fn status(self) -> u16 {
                match self { $(Self::$name => $status,)* }
            }
        }
    };
}

codes! {
    /// An access control list would grant something to others.
    AccessControlListNotSupported = 400;
    /// The access key may not do this.
    AccessDenied = 403;
    /// The body does not match its checksum.
    BadDigest = 400;
    /// The tenant has a bucket of this name.
    BucketAlreadyOwnedByYou = 409;
    /// The bucket has objects.
    BucketNotEmpty = 409;
    /// Another request changed the object while this one was under way.
    ConditionalRequestConflict = 409;
    /// The object exceeds the maximum size.
    EntityTooLarge = 400;
    /// A part in the middle of an upload is too short.
    EntityTooSmall = 400;
    /// The body differs from its declared length.
    IncompleteBody = 400;
    /// The outcome of the request is unknown, or the cluster has a fault.
    InternalError = 500;
    /// There is no such access key, or it has expired.
    InvalidAccessKeyId = 403;
    /// A value breaks a rule.
    InvalidArgument = 400;
    /// The bucket name is not valid.
    InvalidBucketName = 400;
    /// Object lock and the versioning of the bucket do not fit together.
    InvalidBucketState = 409;
    /// `Content-MD5` is not valid.
    InvalidDigest = 400;
    /// A part was not uploaded, or has a different ETag or checksum.
    InvalidPart = 400;
    /// The parts are not listed in ascending order.
    InvalidPartOrder = 400;
    /// The policy of a form cannot be parsed.
    InvalidPolicyDocument = 400;
    /// The range begins after the end of the object.
    InvalidRange = 416;
    /// The request lacks something, or contradicts itself.
    InvalidRequest = 400;
    /// A default retention is zero or negative.
    InvalidRetentionPeriod = 400;
    /// Tags break a rule.
    InvalidTag = 400;
    /// The path or the query cannot be parsed.
    InvalidURI = 400;
    /// The key is longer than keys may be.
    KeyTooLongError = 400;
    /// A form cannot be parsed.
    MalformedPOSTRequest = 400;
    /// A bucket policy cannot be parsed, or is outside the supported subset.
    MalformedPolicy = 400;
    /// A list has too few entries or too many.
    MalformedXML = 400;
    /// A document or the fields of a form are too long.
    MaxMessageLengthExceeded = 400;
    /// The user metadata is too long.
    MetadataTooLarge = 400;
    /// The version is a delete marker, or a form was posted to the wrong URL.
    MethodNotAllowed = 405;
    /// The request does not declare the length of its body.
    MissingContentLength = 411;
    /// No such bucket.
    NoSuchBucket = 404;
    /// The bucket has no policy.
    NoSuchBucketPolicy = 404;
    /// The bucket has no CORS rules.
    NoSuchCORSConfiguration = 404;
    /// No object under the key.
    NoSuchKey = 404;
    /// The bucket has no expiry rules.
    NoSuchLifecycleConfiguration = 404;
    /// The version has no retention, or no legal hold.
    NoSuchObjectLockConfiguration = 404;
    /// The bucket has no public access block.
    NoSuchPublicAccessBlockConfiguration = 404;
    /// The bucket has no tags.
    NoSuchTagSet = 404;
    /// No such upload.
    NoSuchUpload = 404;
    /// No such version.
    NoSuchVersion = 404;
    /// The bucket has no website configuration.
    NoSuchWebsiteConfiguration = 404;
    /// The gateway does not support the call or the option.
    NotImplemented = 501;
    /// The client has the current object.
    NotModified = 304;
    /// The bucket has no object lock.
    ObjectLockConfigurationNotFoundError = 404;
    /// The bucket has no ownership controls.
    OwnershipControlsNotFoundError = 404;
    /// A condition of the request does not hold.
    PreconditionFailed = 412;
    /// The tenant or bucket would have more than its quota allows.
    QuotaExceeded = 403;
    /// The bucket is not replicated.
    ReplicationConfigurationNotFoundError = 404;
    /// The time of the request is too far from the gateway's.
    RequestTimeTooSkewed = 403;
    /// The body of the request has stopped arriving.
    RequestTimeout = 400;
    /// The bucket does not encrypt its objects.
    ServerSideEncryptionConfigurationNotFoundError = 400;
    /// The cluster refuses the gateway's certificate; another gateway may serve the request.
    ServiceUnavailable = 503;
    /// The signature does not match the request and the secret.
    SignatureDoesNotMatch = 403;
    /// The cluster cannot serve the request now; the client should retry.
    SlowDown = 503;
}

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The code that programs act on.
    pub code: Code,
    /// The problem and its remedy, for users.
    pub message: String,
    /// Further headers of the response.
    pub headers: Vec<(&'static str, String)>,
}

impl Error {
    /// An error without further headers.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), headers: Vec::new() }
    }

    /// A value that breaks a rule.
    pub(crate) fn invalid(error: &InvalidInput) -> Self {
        Self::new(Code::InvalidArgument, error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.code.name())
    }
}

impl std::error::Error for Error {}

impl From<InvalidInput> for Error {
    fn from(error: InvalidInput) -> Self {
        Self::invalid(&error)
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        // A gateway makes only calls that its role allows, so these errors are about its certificate, and not about the request.
        if error.code() == Some(ErrorCode::Forbidden)
            || matches!(
                error,
                client::Error::Unavailable(CallError::Net { error: NetError::Untrusted { .. }, .. })
            )
        {
            let text =
                format!("the cluster refuses this gateway, so try another one or tell an operator: {error}");
            return Self::new(Code::ServiceUnavailable, text);
        }
        let code = match (error.code(), error.remedy()) {
            (Some(ErrorCode::NoSuchBucket | ErrorCode::NoSuchTenant), _) => Code::NoSuchBucket,
            (Some(ErrorCode::NoSuchObject), _) => Code::NoSuchKey,
            (Some(ErrorCode::NoSuchAccessKey), _) => Code::InvalidAccessKeyId,
            (Some(ErrorCode::NoSuchUpload), _) => Code::NoSuchUpload,
            (Some(ErrorCode::PreconditionFailed), _) => Code::PreconditionFailed,
            (Some(ErrorCode::QuotaExceeded), _) => Code::QuotaExceeded,
            (Some(ErrorCode::Locked | ErrorCode::ApprovalNeeded | ErrorCode::KeyErased), _) => {
                Code::AccessDenied
            }
            (Some(ErrorCode::WrongBucketState), _) => Code::InvalidBucketState,
            (Some(ErrorCode::NotEmpty), _) => Code::BucketNotEmpty,
            (Some(ErrorCode::AlreadyExists), _) => Code::BucketAlreadyOwnedByYou,
            (Some(ErrorCode::ClusterFull | ErrorCode::NoLegalPlace), _) => Code::SlowDown,
            // The gateway has dated the command, so a repeat by the client gets a new date.
            (Some(ErrorCode::CommandExpired), _) => Code::SlowDown,
            // The cached tenant key expires within seconds.
            (Some(ErrorCode::StaleKey), _) => Code::SlowDown,
            (_, Remedy::FixRequest) => Code::InvalidArgument,
            (_, Remedy::AskOperator) => Code::InternalError,
            _ => Code::SlowDown,
        };
        Self::new(code, error.to_string())
    }
}

impl From<PutError> for Error {
    fn from(error: PutError) -> Self {
        let code = match error {
            PutError::Service(error) => return error.into(),
            PutError::Source(error) => {
                // Either a check of the body has failed, or the client has disconnected.
                let known = error.source().and_then(|cause| cause.downcast_ref::<Self>());
                return known.cloned().unwrap_or_else(|| Self::new(Code::IncompleteBody, error.to_string()));
            }
            PutError::Invalid(_) => Code::InvalidArgument,
            PutError::PreconditionFailed(_) => Code::PreconditionFailed,
            PutError::Unknown(_) => Code::InternalError,
            PutError::NotDurable { .. } | PutError::PlacementChanged(_) | PutError::DeadlineExceeded(_) => {
                Code::SlowDown
            }
        };
        Self::new(code, error.to_string())
    }
}

impl From<GetError> for Error {
    fn from(error: GetError) -> Self {
        let code = match error {
            GetError::Service(error) => return error.into(),
            GetError::NoSuchObject(_) => Code::NoSuchKey,
            GetError::NoSuchBucket(_) => Code::NoSuchBucket,
            GetError::BadRange { .. } => Code::InvalidRange,
            GetError::Damaged(_) => Code::InternalError,
            GetError::Undecodable { .. } | GetError::Changed { .. } | GetError::DeadlineExceeded { .. } => {
                Code::SlowDown
            }
        };
        Self::new(code, error.to_string())
    }
}

impl From<DeleteError> for Error {
    fn from(error: DeleteError) -> Self {
        let code = match error {
            DeleteError::Service(error) => return error.into(),
            DeleteError::PreconditionFailed(_) => Code::PreconditionFailed,
            DeleteError::Unknown(_) => Code::InternalError,
        };
        Self::new(code, error.to_string())
    }
}

impl From<KeyError> for Error {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Cluster(error) => error.into(),
            KeyError::Erased(..) => Self::new(Code::AccessDenied, error.to_string()),
            _ => Self::new(Code::InternalError, error.to_string()),
        }
    }
}

impl From<NotAuthentic> for Error {
    fn from(error: NotAuthentic) -> Self {
        Self::new(Code::InternalError, error.message())
    }
}

#[cfg(test)]
mod tests {
    use client::SourceError;
    use proto::Failure;

    use super::*;

    /// The code alone tells a client whether to retry.
    #[test]
    fn codes_fit() {
        let refused = |code| Error::from(client::Error::Refused(Failure::new(code, "x"))).code;
        assert_eq!(refused(ErrorCode::NoSuchTenant), Code::NoSuchBucket);
        assert_eq!(refused(ErrorCode::InvalidRequest), Code::InvalidArgument);
        assert_eq!(refused(ErrorCode::UpgradeNeeded), Code::InternalError);
        assert_eq!(refused(ErrorCode::ClusterFull), Code::SlowDown);
        assert_eq!((Code::SlowDown.name(), Code::SlowDown.status()), ("SlowDown", 503));
    }

    /// A freeze, a suspension or a full quota ends a request for good, with the cluster's sentence. A refused gateway is not the
    /// client's mistake.
    #[test]
    fn refusals_keep_their_sentence() {
        for (code, name, status) in [
            (ErrorCode::Locked, "AccessDenied", 403),
            (ErrorCode::QuotaExceeded, "QuotaExceeded", 403),
            (ErrorCode::Forbidden, "ServiceUnavailable", 503),
        ] {
            let refusal = || client::Error::from(CallError::Failed(Failure::new(code, "the reason")));
            let errors: [Error; 4] = [
                refusal().into(),
                PutError::Service(refusal()).into(),
                GetError::Service(refusal()).into(),
                DeleteError::Service(refusal()).into(),
            ];
            for error in errors {
                assert_eq!((error.code.name(), error.code.status()), (name, status));
                assert!(error.message.contains("the reason"), "{error}");
            }
        }
        let error =
            NetError::Untrusted { address: "a:1".into(), reason: "the certificate has expired".into() };
        let error = client::Error::Unavailable(CallError::Net { address: "a:1".into(), error });
        assert_eq!(Error::from(error).code, Code::ServiceUnavailable);
    }

    /// A tenant and an operator read the same text about a changed object.
    #[test]
    fn changed_objects_have_one_text() {
        let error = NotAuthentic::Part(2);
        let text = "part 2 of the encrypted object is not authentic: tell an operator, and restore the object (InternalError)";
        assert_eq!(error.to_string(), text);
        assert_eq!(Error::from(error).to_string(), text);
    }

    /// A checksum mismatch reaches the client with its own code, not as a generic failure of the source.
    #[test]
    fn errors_pass_through() {
        let digest = Error::new(Code::BadDigest, "the MD5 is another one");
        let error = PutError::Source(SourceError::new(digest.clone()));
        assert_eq!(Error::from(error), digest);
        let error = PutError::Source(SourceError::new("the connection was lost"));
        assert_eq!(Error::from(error).code, Code::IncompleteBody);
    }
}
