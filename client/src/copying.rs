//! The building blocks with which the crate `vault` copies versions between clusters. They are no part of the stable API.

use bytes::Bytes;
use env::Env;
use proto::limits::LOCATED_EXTENTS_MAX;
use proto::{CommandId, ObjectKey, Request, wire};

use crate::bucket::Bucket;
use crate::cluster::Cluster;
use crate::error::{Error, GetError, PutError};
use crate::get::ObjectStream;
use crate::options::{GetOptions, PutOptions};
use crate::put::Put;
use crate::source::Source;

/// The reason for which bytes are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A put or an import into one of the cluster's own buckets.
    #[default]
    Bucket,
    /// A restore from a vault, for which the tenant may be frozen.
    Restore,
    /// A copy in a vault.
    Vault,
}

/// Describes a range of a version to its shards, from which a salvage can rebuild the version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Piece {
    /// The bytes of the version.
    pub range: std::ops::Range<u64>,
    /// An id of the version and the number of the piece, unless the piece is the whole version.
    pub part: Option<(CommandId, u32)>,
    /// See [`ObjectHint::encryption`](proto::ObjectHint::encryption).
    pub encryption: Bytes,
    /// The time by which a salvage orders the version among the puts of its key, if that is not the present time.
    pub dated: Option<proto::Timestamp>,
}

/// Bytes that are written, and not committed.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The bytes of a small version.
    pub inline: Bytes,
    /// The places of all other bytes.
    pub extents: Vec<wire::Extent>,
    /// The number of bytes.
    pub size: u64,
    /// Their CRC-32C.
    pub crc32c: u32,
}

#[doc(hidden)]
impl<E: Env> Cluster<E> {
    /// Sends any request to the metadata service.
    pub async fn ask<R: Request>(&self, request: R) -> Result<R::Reply, Error> {
        self.session.ask(request).await
    }

    /// The level that the cluster has reached. Servers that know no vaults count as the first level.
    pub async fn level(&self) -> Result<proto::Level, Error> {
        match self.ask(wire::GetVault::default()).await {
            Err(Error::Refused(_)) => Ok(proto::Level::FIRST),
            reply => Ok(proto::Level::from_wire(reply?.level)),
        }
    }

    /// The id for a new command.
    pub fn command_id(&self) -> Bytes {
        self.session.command_id().to_wire()
    }

    /// The host of this client.
    pub fn env(&self) -> &E {
        &self.session.env
    }

    /// Opens a range of exactly one row. `located` saves the first request.
    pub async fn open_row(
        &self,
        of: &wire::Collection,
        name: &wire::RowName,
        located: Option<wire::GetObjectReply>,
        range: std::ops::Range<u64>,
    ) -> Result<ObjectStream<E>, GetError> {
        let call = wire::GetObject { from: range.start, extents_max: 16, ..name.to_get(of) };
        let (reply, extents_max) = match located {
            Some(reply) => (reply, LOCATED_EXTENTS_MAX),
            None => (self.ask(call.clone()).await?, call.extents_max),
        };
        let options = GetOptions { range: Some(range).filter(|range| !range.is_empty()), timeout: None };
        ObjectStream::described(self.session.clone(), call, reply, extents_max, options)
    }
}

#[doc(hidden)]
impl<E: Env> Bucket<E> {
    /// Writes bytes like a put. The caller has an hour to commit them.
    pub async fn store<S: Source>(
        &self,
        purpose: Purpose,
        key: &ObjectKey,
        piece: Piece,
        source: S,
    ) -> Result<Stored, PutError> {
        let options =
            PutOptions { size_hint: Some(piece.range.end - piece.range.start), ..PutOptions::default() };
        let put = Put::new(self, key, options).encrypted(piece.encryption).dated(piece.dated);
        piece
            .part
            .into_iter()
            .fold(put, |put, (id, number)| put.of_part(id, number))
            .without_commit(purpose, source)
            .await
    }
}
