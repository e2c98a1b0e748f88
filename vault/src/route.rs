//! Brings the bytes of rows from another Cadole cluster.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use client::Cluster;
use env::Env;
use futures_util::future::join_all;
use futures_util::stream::{BoxStream, try_unfold};
use futures_util::{StreamExt, TryFutureExt};
use proto::Timestamp;
use proto::limits::INLINE_BYTES_MAX;
use proto::wire::{Arrival, Collection, CopyRow, GetObjectReply, LocateRows, RowName};

use crate::{Error, Origin, Transfer};

/// Reads a range of a row. Each block is verified.
pub(crate) fn read<E: Env>(
    cluster: Cluster<E>,
    of: Collection,
    name: RowName,
    located: Option<GetObjectReply>,
    range: Range<u64>,
) -> BoxStream<'static, Result<Bytes, Error>> {
    let open = async move {
        let stream = cluster.open_row(&of, &name, located, range).await?;
        Ok::<_, Error>(try_unfold(stream, |mut stream| async {
            Ok(stream.next().await?.map(|bytes| (bytes, stream)))
        }))
    };
    open.try_flatten_stream().boxed()
}

/// The way from one collection of another cluster to this cluster.
pub(crate) struct Route<E: Env> {
    pub(crate) remote: Cluster<E>,
    pub(crate) from: Collection,
    pub(crate) transfer: Arc<Transfer<E>>,
    /// The rows are new puts. Otherwise their shards tell a salvage when the versions became current at their source.
    pub(crate) is_new: bool,
}

impl<E: Env> Route<E> {
    /// Returns one result for each row.
    pub(crate) async fn fetch(&self, rows: Vec<CopyRow>) -> Result<Vec<Result<Arrival, Error>>, Error> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let locate = LocateRows {
            collection: Some(self.from.clone()),
            rows: rows.iter().map(CopyRow::name).collect(),
        };
        let located = self.remote.ask(locate).await.map_err(Error::Remote)?.objects;
        if located.len() != rows.len() {
            return Err(Error::invalid("the other site has located other versions than it was asked for"));
        }
        let inline_bytes = located.iter().map(|object| object.inline.len()).sum();
        self.transfer.link.pass(self.transfer.cluster.env().clock(), inline_bytes).await;
        Ok(join_all(rows.into_iter().zip(located).map(|(row, located)| self.fetch_one(row, located))).await)
    }

    async fn fetch_one(&self, row: CopyRow, located: GetObjectReply) -> Result<Arrival, Error> {
        let size = row.object().size;
        if size <= INLINE_BYTES_MAX as u64 && located.inline.len() as u64 == size {
            // The command checks these bytes.
            return Ok(Arrival { row: Some(row), inline: located.inline, ..Default::default() });
        }
        located.object.as_ref().ok_or(Error::Gone)?;
        match Box::pin(self.bring(&row, Some(located))).await {
            // This attempt asks the metadata service first, which tells a failed link from a damaged version.
            Err(Error::Unreadable(_)) => {
                Box::pin(self.bring(&row, None)).await.map_err(|error| error.of(row.object()))
            }
            brought => brought,
        }
    }

    async fn bring(&self, row: &CopyRow, located: Option<GetObjectReply>) -> Result<Arrival, Error> {
        let (remote, of, name) = (self.remote.clone(), self.from.clone(), row.name());
        let origin: Origin = Arc::new(move |range| {
            read(
                remote.clone(),
                of.clone(),
                name.clone(),
                located.clone().filter(|_| range.start == 0),
                range,
            )
        });
        let dated = if self.is_new { None } else { Some(Timestamp::from_millis(row.current_since_ms())) };
        let object = row.object().clone();
        let arrival = self.transfer.bring_dated(object, Some(row.object().crc32c), origin, dated).await?;
        // A transfer knows only the object, but the author and the time of the decision are parts of the row's digest.
        Ok(Arrival { row: Some(CopyRow { point: 0, ..row.clone() }), ..arrival })
    }
}
