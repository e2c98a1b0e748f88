//! Brings the copy of one collection to a new recovery point.
//!
//! A job notes the position of the source's feed, compares all rows, and then applies the changes since that position. Later jobs
//! read only the feed. When a page reaches the end of the feed, the copy equals the source's state at the time of that page. If the
//! digests then disagree, whatever the reason, the job compares all rows again.

use std::sync::Arc;
use std::time::Duration;

use client::Cluster;
use env::{Clock, Env, Monotonic};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, try_unfold};
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use proto::wire::{Arrival, Bookmark, Completion, CopyRow, ReadChangesReply};
use proto::{ErrorCode, wire};

use crate::Error;
use crate::batch::{BATCHES_AT_ONCE, Batch};
use crate::compare::{Comparison, before};
use crate::route::Route;
use crate::task::spawned;

/// After this time, a job begins no more work, so that other collections get their turn.
const TURN: Duration = Duration::from_secs(60);
/// The time between two bookmarks of a comparison.
const MARK_EVERY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The newest point has all changes before the beginning of the job.
    Complete,
    /// The turn is over.
    Unfinished,
    /// The source is still computing its digest, or the comparison has outlasted the feed.
    Waiting,
}

pub(crate) struct Job<E: Env> {
    route: Arc<Route<E>>,
    source: wire::Lineage,
    bookmark: Option<Bookmark>,
    end: Monotonic,
    /// An unreadable version enters the point without its bytes, instead of failing the job.
    leaves_gaps: bool,
}

impl<E: Env> Job<E> {
    pub(crate) fn new(
        route: Route<E>,
        source: wire::Lineage,
        bookmark: Option<Bookmark>,
        leaves_gaps: bool,
    ) -> Self {
        let end = route.transfer.cluster.env().clock().now().after(TURN);
        Self { route: Arc::new(route), source, bookmark, end, leaves_gaps }
    }

    fn vault(&self) -> &Cluster<E> {
        &self.route.transfer.cluster
    }

    fn now(&self) -> Monotonic {
        self.vault().env().clock().now()
    }

    pub(crate) async fn run(mut self) -> Result<Outcome, Error> {
        let mut has_compared = false;
        while self.now() < self.end {
            if self.bookmark.as_ref().is_some_and(|bookmark| bookmark.compared_to.is_some()) {
                self.compare().await?;
                has_compared = true;
                continue;
            }
            let (time_ms, after) =
                (self.vault().now().as_millis(), self.bookmark.as_ref().map(|it| it.position));
            let ReadChangesReply { is_gap, rows, removed, position, state, lineage, removals, source_ms } =
                self.read_changes(after).await?;
            let state = state.unwrap_or_default();
            let batches = stream::iter(Batch::split(rows, &removed, removals)).map(|batch| self.start(batch));
            let missed: Vec<bool> = batches.buffer_unordered(BATCHES_AT_ONCE).boxed().try_collect().await?;
            self.bookmark = Some(Bookmark { position, compared_to: None });
            // The next page has the deletion of a version whose bytes were gone.
            if !is_gap && Some(position) > after && (position < state.position || missed.contains(&true)) {
                self.mark(None).await?;
                continue;
            }
            if !is_gap && !state.has_digest && !self.route.from.is_audit() {
                return self.mark(None).await.map(|()| Outcome::Waiting);
            }
            if !is_gap {
                match self
                    .mark(Some(Completion { summary: state.summary, source: lineage, time_ms, source_ms }))
                    .await
                {
                    Err(error) if error.code() == Some(ErrorCode::PreconditionFailed) => {}
                    marked => return marked.map(|()| Outcome::Complete),
                }
            }
            self.bookmark = Some(Bookmark { position, compared_to: Some(before("")) });
            if has_compared && is_gap {
                return self.mark(None).await.map(|()| Outcome::Waiting);
            } else if has_compared {
                self.mark(None).await?;
                return Err(Error::invalid(
                    "the rows that the source lists do not have the digest that it states",
                ));
            }
        }
        self.mark(None).await.map(|()| Outcome::Unfinished)
    }

    async fn read_changes(&self, after: Option<u64>) -> Result<ReadChangesReply, Error> {
        let read = wire::ReadChanges { collection: Some(self.route.from.clone()), after };
        let page = self.route.remote.ask(read).await.map_err(Error::Remote)?;
        if page.lineage.as_ref() != Some(&self.source) {
            return Err(Error::invalid("the source was restored or replaced during the copy"));
        }
        Ok(page)
    }

    /// Compares rows up to the last one, or until the turn is over.
    async fn compare(&mut self) -> Result<(), Error> {
        let Bookmark { position, compared_to } = self.bookmark.clone().unwrap_or_default();
        let (job, mut reached, mut marked) = (&*self, compared_to.clone(), self.now());
        let batches =
            try_unfold(Comparison::new(self.route.clone(), compared_to), move |mut comparison| async move {
                let next = if job.now() < job.end { comparison.next().await? } else { None };
                Ok(next.map(|(batch, to)| (job.start(batch).map_ok(|_| to).boxed(), comparison)))
            });
        let mut applied = batches.try_buffered(BATCHES_AT_ONCE).boxed();
        while let Some(to) = applied.try_next().await? {
            reached = to;
            if self.now().since(marked) >= MARK_EVERY {
                self.mark_at(Some(Bookmark { position, compared_to: reached.clone() }), None).await?;
                marked = self.now();
            }
        }
        drop(applied);
        self.bookmark = Some(Bookmark { position, compared_to: reached });
        Ok(())
    }

    fn start(&self, batch: Batch) -> BoxFuture<'static, Result<bool, Error>> {
        spawned(self.vault().env(), "copy rows", apply(self.route.clone(), batch, self.leaves_gaps).boxed())
    }

    async fn mark(&self, completion: Option<Completion>) -> Result<(), Error> {
        self.mark_at(self.bookmark.clone(), completion).await
    }

    async fn mark_at(&self, bookmark: Option<Bookmark>, completion: Option<Completion>) -> Result<(), Error> {
        let (command_id, collection) = (self.vault().command_id(), Some(self.route.from.clone()));
        self.vault()
            .ask(wire::MarkCopy { command_id, collection, bookmark, completion })
            .await
            .map(drop)
            .map_err(Error::Local)
    }
}

/// Makes the changes in the open point. Returns whether a version was left out because the source no longer has its bytes.
async fn apply<E: Env>(route: Arc<Route<E>>, batch: Batch, leaves_gaps: bool) -> Result<bool, Error> {
    let (vault, collection) = (&route.transfer.cluster, Some(route.from.clone()));
    let (mut added, mut lacking, mut has_missed, mut failure) = (Vec::new(), Vec::new(), false, None);
    if !batch.added.is_empty() {
        let find = wire::FindMissing { collection: collection.clone(), rows: batch.added.clone() };
        for (row, lacks_bytes) in
            batch.added.into_iter().zip(vault.ask(find).await.map_err(Error::Local)?.lacks_bytes)
        {
            if lacks_bytes {
                lacking.push(row)
            } else {
                added.push(Arrival { row: Some(row), ..Default::default() })
            }
        }
    }
    let whole = lacking.iter().map(|row| CopyRow { is_missing: false, ..row.clone() }).collect();
    for (row, fetched) in lacking.into_iter().zip(route.fetch(whole).await?) {
        match fetched {
            Ok(arrival) => added.push(arrival),
            Err(Error::Unreadable(_)) if leaves_gaps || row.is_missing => {
                added.push(Arrival { row: Some(CopyRow { is_missing: true, ..row }), ..Default::default() });
            }
            Err(Error::Gone) => has_missed = true,
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    if !added.is_empty() || !batch.removed.is_empty() {
        let copy = wire::CopyRows {
            command_id: vault.command_id(),
            collection,
            added,
            removed: batch.removed,
            removals: batch.removals,
        };
        vault.ask(copy).await.map_err(Error::Local)?;
    }
    failure.map_or(Ok(has_missed), Err)
}
