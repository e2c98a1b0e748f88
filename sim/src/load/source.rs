//! The source of the bytes of a put.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::{Source, SourceError};
use env::Clock;

use super::choice::SourceBehaviour;
use crate::history::ValueId;
use crate::history::content::{Content, content};

/// Set when a source has returned all bytes and its end. The put may be committed only after that.
pub(super) type Ended = Arc<AtomicBool>;

/// Returns the bytes of a value in the given manner.
pub(super) struct ValueSource<C> {
    content: Content,
    clock: C,
    given: u64,
    piece_max: usize,
    pauses: u32,
    pause: Duration,
    stalls_at: Option<u64>,
    fails_at: Option<u64>,
    ended: Ended,
}

impl<C: Clock> ValueSource<C> {
    pub(super) fn new(value: ValueId, size: u64, behaviour: SourceBehaviour, clock: C) -> Self {
        let (piece_max, pauses, pause) = match behaviour {
            SourceBehaviour::Pieces(piece) => (piece, 0, Duration::ZERO),
            SourceBehaviour::Slow { piece, pauses, pause } => (piece, pauses, pause),
            SourceBehaviour::Stalls { pause, .. } => (usize::MAX, 0, pause),
            SourceBehaviour::OutOfService(after) => (usize::MAX, 0, 2 * after),
            SourceBehaviour::Plain | SourceBehaviour::Fails(_) => (usize::MAX, 0, Duration::ZERO),
        };
        let stalls_at = match behaviour {
            // In half of the cases, the stall comes after the last byte.
            SourceBehaviour::Stalls { first, .. } => Some(u64::try_from(first).unwrap_or(u64::MAX).min(size)),
            // A put reads a fast source at once. So half of these sources stall, and their puts are given up before the commit.
            SourceBehaviour::OutOfService(_) if value.0.is_multiple_of(2) => Some(size / 2),
            _ => None,
        };
        let fails_at = match behaviour {
            SourceBehaviour::Fails(at) => Some(at),
            _ => None,
        };
        let ended = Ended::default();
        Self {
            content: content(value, size),
            clock,
            given: 0,
            piece_max,
            pauses,
            pause,
            stalls_at,
            fails_at,
            ended,
        }
    }

    /// Leaves out the first bytes.
    pub(super) fn skip(mut self, bytes: u64) -> Self {
        while let Some(piece) =
            self.content.next_piece(usize::try_from(bytes - self.given).unwrap_or(usize::MAX))
        {
            self.given += piece.len() as u64;
        }
        self
    }

    /// The flag that is set when the source has ended.
    pub(super) fn ended(&self) -> Ended {
        self.ended.clone()
    }
}

impl SourceBehaviour {
    /// The longest time without any bytes from the source.
    pub(super) fn stalls(self) -> Duration {
        match self {
            Self::Stalls { pause, .. } => pause,
            _ => Duration::ZERO,
        }
    }

    /// The longest time that the source itself needs.
    pub(super) fn takes(self) -> Duration {
        match self {
            Self::Slow { pauses, pause, .. } => pause.saturating_mul(pauses),
            Self::Stalls { pause, .. } => pause,
            _ => Duration::ZERO,
        }
    }
}

impl<C: Clock> Source for ValueSource<C> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.pauses > 0 {
            self.pauses -= 1;
            self.clock.sleep(self.pause).await;
        }
        if self.stalls_at == Some(self.given) {
            self.stalls_at = None;
            self.clock.sleep(self.pause).await;
        }
        let fails = self.fails_at.map_or(u64::MAX, |at| at.saturating_sub(self.given));
        if fails == 0 {
            return Err(SourceError::new("the source fails on purpose"));
        }
        let until = fails.min(self.stalls_at.map_or(u64::MAX, |at| at.saturating_sub(self.given)));
        let max = max.min(self.piece_max.max(1)).min(usize::try_from(until).unwrap_or(usize::MAX));
        let piece = self.content.next_piece(max);
        match &piece {
            Some(piece) => self.given += u64::try_from(piece.len()).unwrap_or(u64::MAX),
            None => self.ended.store(true, Ordering::Relaxed),
        }
        Ok(piece)
    }
}
