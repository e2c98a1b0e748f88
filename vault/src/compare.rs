//! Compares all rows of a source with the open point of their copy.

use std::cmp::Ordering;
use std::sync::Arc;

use env::Env;
use futures_util::{TryFutureExt, future};
use proto::limits::OPEN_POINT;
use proto::prost::Message;
use proto::wire::{CopyRow, RowName};

use crate::batch::Batch;
use crate::route::Route;
use crate::{Error, Rows};

/// A batch ends after this many rows, even if it is empty, so that the bookmark advances.
const COMPARED_MAX: usize = 10_000;

/// A walk through both lists.
pub(crate) struct Comparison<E: Env> {
    route: Arc<Route<E>>,
    source: Rows<E>,
    copy: Rows<E>,
    /// `None` at the end.
    after: Option<RowName>,
}

/// The name before all rows whose keys begin with `prefix`.
pub(crate) fn before(prefix: &str) -> RowName {
    RowName { key: prefix.to_owned().into(), version: u64::MAX, point: 0 }
}

pub(crate) fn place(row: &CopyRow) -> RowName {
    RowName { point: 0, ..row.name() }
}

impl<E: Env> Comparison<E> {
    pub(crate) fn new(route: Arc<Route<E>>, after: Option<RowName>) -> Self {
        let source = Rows::new(&route.remote, &route.from, 0, after.clone());
        let copy = Rows::new(&route.transfer.cluster, &route.from, OPEN_POINT, after.clone());
        Self { route, source, copy, after }
    }

    /// The next differences, with the name up to which all rows are compared then. The last batch has no name.
    pub(crate) async fn next(&mut self) -> Result<Option<(Batch, Option<RowName>)>, Error> {
        if self.after.is_none() {
            return Ok(None);
        }
        let (mut batch, mut read_bytes) = (Batch::default(), 0);
        for _ in 0..COMPARED_MAX {
            let (theirs, ours) = future::try_join(
                self.source.peek().map_err(Error::Remote),
                self.copy.peek().map_err(Error::Local),
            )
            .await?;
            let order = match (theirs, ours) {
                (Some(theirs), Some(ours)) => place(theirs).cmp(&place(ours)),
                (None, Some(_)) => Ordering::Greater,
                (_, None) => Ordering::Less,
            };
            if !batch.has_room(theirs) {
                break;
            }
            let theirs = if order.is_le() { self.source.take() } else { None };
            let ours = if order.is_ge() { self.copy.take() } else { None };
            self.after = theirs.as_ref().or(ours.as_ref()).map(place);
            read_bytes += theirs.as_ref().map_or(0, Message::encoded_len);
            match (theirs, ours) {
                (Some(theirs), Some(ours)) if ours.is_missing => {
                    batch.add(CopyRow { is_missing: true, ..theirs })
                }
                (Some(theirs), Some(ours)) if CopyRow { point: ours.point, ..theirs.clone() } == ours => {}
                (Some(theirs), _) => batch.add(theirs),
                (None, Some(ours)) => batch.removed.push(place(&ours)),
                (None, None) => break,
            }
        }
        self.route.transfer.link.wait(self.route.transfer.cluster.env().clock(), read_bytes).await;
        Ok(Some((batch, self.after.clone())))
    }
}
