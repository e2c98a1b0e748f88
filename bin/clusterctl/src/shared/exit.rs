//! The exit statuses besides 0, 1 and 2, and the error codes that choose among them. The help lists their meanings.

use proto::ErrorCode;

pub(crate) const EXIT_NOT_FOUND: u8 = 3;
pub(crate) const EXIT_NOT_WHOLE: u8 = 4;
pub(crate) const EXIT_CANNOT_STOP: u8 = 5;
pub(crate) const EXIT_WAITS: u8 = 6;
pub(crate) const EXIT_UNREADABLE: u8 = 7;
pub(crate) const EXIT_IN_DOUBT: u8 = 8;

/// The error code of the cluster, if the error came from the cluster.
pub(crate) fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    error.chain().find_map(|cause| {
        cause
            .downcast_ref::<proto::Failure>()
            .map(|failure| failure.code)
            .or_else(|| cause.downcast_ref::<client::Error>().and_then(client::Error::code))
            .or_else(|| cause.downcast_ref::<::vault::Error>().and_then(::vault::Error::code))
            .or_else(|| cause.downcast_ref::<client::PutError>().and_then(client::PutError::code))
            .or_else(|| cause.downcast_ref::<client::GetError>().and_then(client::GetError::code))
            .or_else(|| cause.downcast_ref::<client::DeleteError>().and_then(client::DeleteError::code))
    })
}
