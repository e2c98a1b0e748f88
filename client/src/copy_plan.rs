//! A copy that cannot share the bytes of its source reads them, and puts them again.

use std::time::Duration;

use bytes::Bytes;
use proto::wire::S3Facts;

use crate::error::{GetError, SourceError};
use crate::object::{Precondition, S3Object};
use crate::options::PutOptions;
use crate::source::Source;

/// The put that makes a copy. It has the metadata and the tags of the source, but not its lock.
#[derive(Debug)]
pub struct CopyPlan {
    /// The options of the put.
    pub options: PutOptions,
    /// The S3 metadata, if the copy has any.
    pub facts: Option<S3Facts>,
}

impl CopyPlan {
    /// `timeout` is the usual time limit of the client's calls.
    pub fn new(source: &S3Object, precondition: Precondition, timeout: Duration) -> Self {
        let S3Object { info, facts, .. } = source.clone();
        let S3Facts { headers, tags, storage_class, .. } = facts;
        let facts = S3Facts { headers, tags, storage_class, ..Default::default() };
        let options = PutOptions {
            content_type: info.content_type,
            user_metadata: info.user_metadata,
            precondition,
            size_hint: Some(info.size),
            // The get has its own limit for each stripe, and its error says more.
            timeout: Some(timeout.saturating_mul(2)),
        };
        Self { options, facts: if facts == S3Facts::default() { None } else { Some(facts) } }
    }
}

/// A get that gives the bytes of an object piece by piece.
pub trait Pieces: Send {
    /// The next bytes, and `None` after the last.
    fn next_piece(&mut self) -> impl Future<Output = Result<Option<Bytes>, GetError>> + Send;
}

/// A get, as the source of a put.
#[derive(Debug)]
pub struct CopySource<'a, P> {
    /// The get.
    pub pieces: P,
    /// Receives the error of the get, whose remedy differs from that for a failed source.
    pub failure: &'a mut Option<GetError>,
}

impl<P: Pieces> Source for CopySource<'_, P> {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        match self.pieces.next_piece().await {
            Ok(piece) => Ok(piece),
            Err(error) => {
                *self.failure = Some(error.clone());
                Err(SourceError::new(error))
            }
        }
    }
}
