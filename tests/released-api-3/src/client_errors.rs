//! The errors of the crate `client`.

use std::fmt::{Debug, Display};
use std::iter::FromIterator;
use std::time::Duration;

use client::{DeleteError, Error, GetError, PutError, Reasons, SourceError};
use env::rpc::CallError;
use proto::{ErrorCode, Failure, InvalidInput, Remedy, StripeIndex, Version};

use crate::signature::{any, is};

fn delete_error() {
    fn has_traits<T>()
    where
        T: Send + Sync + Clone + Debug + PartialEq + Eq + std::error::Error + Display + From<Error>,
    {
    }
    has_traits::<DeleteError>();
    match any::<DeleteError>() {
        DeleteError::PreconditionFailed(value) => is::<Failure>(value),
        DeleteError::Unknown(value) => is::<CallError>(value),
        DeleteError::Service(value) => is::<Error>(value),
    }
    is::<Option<ErrorCode>>(any::<&DeleteError>().code());
    is::<Remedy>(any::<&DeleteError>().remedy());
}

fn error() {
    fn has_traits<T>()
    where
        T: Send
            + Sync
            + Clone
            + Debug
            + PartialEq
            + Eq
            + std::error::Error
            + Display
            + From<InvalidInput>
            + From<CallError>,
    {
    }
    has_traits::<Error>();
    match any::<Error>() {
        Error::Invalid(value) => is::<InvalidInput>(value),
        Error::Refused(value) => is::<Failure>(value),
        Error::Unavailable(value) => is::<CallError>(value),
    }
    is::<Remedy>(any::<&Error>().remedy());
    is::<Option<ErrorCode>>(any::<&Error>().code());
}

fn get_error() {
    fn has_traits<T>()
    where
        T: Send + Sync + Clone + Debug + PartialEq + Eq + std::error::Error + Display + From<Error>,
    {
    }
    has_traits::<GetError>();
    match any::<GetError>() {
        GetError::NoSuchObject(value) => is::<Failure>(value),
        GetError::NoSuchBucket(value) => is::<Failure>(value),
        GetError::BadRange { start, end, size } => is::<(u64, u64, u64)>((start, end, size)),
        GetError::Undecodable { extent_start, stripe, reachable, needed, reasons } => {
            is::<(u64, StripeIndex, usize, usize, Reasons)>((
                extent_start,
                stripe,
                reachable,
                needed,
                reasons,
            ))
        }
        GetError::Damaged(value) => is::<String>(value),
        GetError::Changed { version } => is::<Version>(version),
        GetError::DeadlineExceeded { after, reasons } => is::<(Duration, Reasons)>((after, reasons)),
        GetError::Service(value) => is::<Error>(value),
    }
    is::<Option<ErrorCode>>(any::<&GetError>().code());
    is::<Remedy>(any::<&GetError>().remedy());
}

fn put_error() {
    fn has_traits<
        T: Send
            + Sync
            + Debug
            + std::error::Error
            + Display
            + From<InvalidInput>
            + From<SourceError>
            + From<Error>,
    >() {
    }
    has_traits::<PutError>();
    match any::<PutError>() {
        PutError::Invalid(value) => is::<InvalidInput>(value),
        PutError::PreconditionFailed(value) => is::<Failure>(value),
        PutError::Source(value) => is::<SourceError>(value),
        PutError::NotDurable { durable, needed, reasons } => {
            is::<(usize, usize, Reasons)>((durable, needed, reasons))
        }
        PutError::PlacementChanged(value) => is::<Failure>(value),
        PutError::DeadlineExceeded(value) => is::<Duration>(value),
        PutError::Unknown(value) => is::<CallError>(value),
        PutError::Service(value) => is::<Error>(value),
    }
    is::<Option<ErrorCode>>(any::<&PutError>().code());
    is::<Remedy>(any::<&PutError>().remedy());
}

fn reasons() {
    fn has_traits<T>()
    where
        T: Send + Sync + Clone + Debug + Default + PartialEq + Eq + FromIterator<String> + Display,
    {
    }
    has_traits::<Reasons>();
    is::<&[String]>(any::<&Reasons>().lines());
}

fn source_error() {
    fn has_traits<
        T: Send + Sync + Debug + std::error::Error + Display + From<Box<dyn std::error::Error + Sync + Send>>,
    >() {
    }
    has_traits::<SourceError>();
}

fn source_error_new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> SourceError {
    SourceError::new(error)
}

#[allow(unused_imports)]
mod reexports {
    use client::CallError;
}
