//! Gets and heads.

use std::ops::Range;
use std::time::Duration;

use client::{Bucket, GetError, GetOptions, ObjectInfo, ObjectStream, Selection};
use env::{Clock, Env};
use proto::{ErrorCode, Remedy};
use simhost::SimEnv;

use super::availability::Need;
use super::choice::key_name;
use super::outcome;
use super::running::{Limit, RunningOperation};
use super::verify::{Reading, range_of};
use super::worker::{Service, Worker};
use crate::history::{Key, ObjectRead, Op, Outcome, ValueId};
use crate::world::process::lock;

/// How often a reader follows the advice to read on after an error, in a million.
const RESUME_PPM: u32 = 500_000;

/// The behaviour of a reader.
#[derive(Clone, Copy)]
struct ReaderBehaviour {
    /// Pause after the first piece.
    rest: Duration,
    /// The reader stops after this many pieces.
    pieces_max: u32,
}

/// The data that was received from a stream.
struct Taken {
    found: ObjectRead,
    reading: Reading,
    pieces: u32,
}

impl Worker {
    /// Reads the object or a range of it, and checks every byte.
    pub(super) async fn get(
        &self,
        bucket: &Bucket<SimEnv>,
        number: u64,
        range: Option<Range<u64>>,
    ) -> Service {
        let key = key_name(number);
        let limit = Limit::call(self.timeout());
        let begun = self.begin(&key, Op::Get { range: range.clone() }, limit);
        let options = GetOptions { range: range.clone(), timeout: None };
        let opened = match self.selection(number, range.as_ref()) {
            Some(selection) => match bucket.select(&key.name, selection, options).await {
                Ok(stream) if selection.version.or(selection.if_version) != Some(stream.info().version) => {
                    self.broken(format!("{key}: {selection:?} has found {}", stream.info().version));
                    return Service::Reached;
                }
                // The key has another version now, or none.
                Err(error)
                    if matches!(
                        error.code(),
                        Some(ErrorCode::NoSuchObject | ErrorCode::PreconditionFailed)
                    ) =>
                {
                    return Service::Reached;
                }
                opened => opened,
            },
            None => bucket.get(&key.name, options).await,
        };
        let mut stream = match opened {
            Ok(stream) => stream,
            Err(error) => return self.get_failed(begun, number, range.as_ref(), Need::Shards(&key), &error),
        };
        let behaviour = self.behaviour();
        let mut taken = None;
        let mut has_resumed = false;
        let mut rest = behaviour.rest;
        loop {
            // Until the first piece arrives, the stream may change to a newer version of the object.
            let version = stream.info().version;
            let bytes = stream.range().end.saturating_sub(stream.range().start);
            begun.set_limit(self.limit(self.timeout(), bytes, self.timeout() + rest));
            match stream.next().await {
                Ok(Some(bytes)) => {
                    if self.take(&key, &stream, range.as_ref(), &mut taken, &bytes).is_none() {
                        return Service::Reached;
                    }
                    let pieces = taken.as_ref().map_or(0, |taken| taken.pieces);
                    if pieces >= behaviour.pieces_max {
                        self.cluster.world.probe("a get was given up half-way");
                        break;
                    }
                    if pieces == 1 && !behaviour.rest.is_zero() {
                        self.env.clock().sleep(behaviour.rest).await;
                    }
                }
                Ok(None) => {
                    // Objects and ranges without bytes have no pieces, so they are checked here.
                    let nothing = bytes::Bytes::new();
                    if self.take(&key, &stream, range.as_ref(), &mut taken, &nothing).is_none() {
                        return Service::Reached;
                    }
                    if let Some(Err(text)) = taken.as_ref().map(|taken| taken.reading.end()) {
                        self.broken(text);
                    }
                    break;
                }
                Err(error) => {
                    let need = if stream.info().version == version {
                        Need::Shards(&key)
                    } else {
                        Need::ReplacedShards
                    };
                    let may_resume =
                        error.remedy() == Remedy::Retry && !matches!(error, GetError::Changed { .. });
                    if may_resume && !has_resumed && self.stream.chance(RESUME_PPM) {
                        self.check_get_error(&begun, number, range.as_ref(), need, &error);
                        self.cluster.world.probe("a read was repeated after an error");
                        has_resumed = true;
                        rest += self.cluster.world.now() - begun.began();
                        continue;
                    }
                    return self.get_broke_off(begun, number, range.as_ref(), need, taken, &error);
                }
            }
        }
        let found = taken.map(|taken| taken.found);
        if let Some(found) = found {
            self.saw(number, found.version, found.size);
        }
        begun.end(Outcome::Read(found));
        Service::Reached
    }

    /// Some gets ask for the version that was seen last, and name a range at its end as a suffix.
    fn selection(&self, number: u64, range: Option<&Range<u64>>) -> Option<Selection> {
        let (version, size) = self.seen(number);
        let size = size.filter(|_| self.stream.chance(150_000))?;
        let mut selection = Selection::default();
        *if self.stream.chance(500_000) { &mut selection.version } else { &mut selection.if_version } =
            version;
        selection.suffix =
            range.filter(|range| range.start < size && range.end >= size).map(|range| size - range.start);
        Some(selection)
    }

    /// Gets the metadata of the object.
    pub(super) async fn head(&self, bucket: &Bucket<SimEnv>, number: u64) -> Service {
        let key = key_name(number);
        let begun = self.begin(&key, Op::Head, Limit::call(self.timeout()));
        match bucket.head(&key.name).await {
            Ok(info) => {
                let Some(value) = self.check(&key, &info) else { return Service::Reached };
                self.saw(number, info.version, info.size);
                begun.end(Outcome::Read(Some(found(&info, value))));
                Service::Reached
            }
            Err(error) => self.get_failed(begun, number, None, Need::Shards(&key), &error),
        }
    }

    fn behaviour(&self) -> ReaderBehaviour {
        let rest = if self.stream.chance(50_000) { self.stream.between(1, 2_000) } else { 0 };
        let pieces_max = if self.stream.chance(30_000) { self.stream.between(1, 4) } else { u64::MAX };
        ReaderBehaviour {
            rest: Duration::from_millis(rest),
            pieces_max: u32::try_from(pieces_max).unwrap_or(u32::MAX),
        }
    }

    /// Checks a piece, and with the first piece the metadata of the object. `None` if there was an error, which has
    /// been reported.
    fn take(
        &self,
        key: &Key,
        stream: &ObjectStream<SimEnv>,
        asked: Option<&Range<u64>>,
        taken: &mut Option<Taken>,
        bytes: &[u8],
    ) -> Option<()> {
        let info = stream.info();
        let taken = match taken {
            Some(taken) => taken,
            None => taken.insert(self.first_piece(key, stream, asked)?),
        };
        if taken.found.version != info.version {
            let before = taken.found.version;
            self.broken(format!("{key}: a get of {before} went on with bytes of {}", info.version));
            return None;
        }
        taken.pieces = taken.pieces.saturating_add(1);
        let right = taken.reading.take(&lock(&self.cluster.ledger), bytes);
        right.map_err(|text| self.broken(text)).ok()
    }

    fn first_piece(
        &self,
        key: &Key,
        stream: &ObjectStream<SimEnv>,
        asked: Option<&Range<u64>>,
    ) -> Option<Taken> {
        let info = stream.info();
        let value = self.check(key, info)?;
        let range = match range_of(asked, info.size) {
            Ok(range) if range == stream.range() => range,
            Ok(range) => {
                self.broken(format!("{key}: {asked:?} gives bytes {:?}, not {range:?}", stream.range()));
                return None;
            }
            Err(text) => {
                self.broken(format!("{key}: {text}"));
                return None;
            }
        };
        let reading = Reading::new(key, value, info.size, range);
        Some(Taken { found: found(info, value), reading, pieces: 0 })
    }

    /// Records a get that failed. If it had already returned bytes, it still counts as a read of that version.
    fn get_broke_off(
        &self,
        begun: RunningOperation,
        number: u64,
        asked: Option<&Range<u64>>,
        need: Need<'_>,
        taken: Option<Taken>,
        error: &GetError,
    ) -> Service {
        let Some(taken) = taken else { return self.get_failed(begun, number, asked, need, error) };
        self.check_get_error(&begun, number, asked, need, error);
        let ended = outcome::of_get(error);
        self.failed(begun, outcome::Ended { outcome: Outcome::Read(Some(taken.found)), ..ended }, error)
    }

    fn get_failed(
        &self,
        begun: RunningOperation,
        number: u64,
        asked: Option<&Range<u64>>,
        need: Need<'_>,
        error: &GetError,
    ) -> Service {
        self.check_get_error(&begun, number, asked, need, error);
        let ended = outcome::of_get(error);
        if ended.outcome == Outcome::Read(None) {
            self.gone(number);
        }
        self.failed(begun, ended, error)
    }

    /// Reports errors that are impossible under the present faults.
    fn check_get_error(
        &self,
        begun: &RunningOperation,
        number: u64,
        asked: Option<&Range<u64>>,
        need: Need<'_>,
        error: &GetError,
    ) {
        let key = key_name(number);
        match error {
            GetError::Damaged(_) => self.broken(format!("{key}: {error}")),
            GetError::Undecodable { .. } | GetError::DeadlineExceeded { .. } => {
                self.unanswered(begun, need, error)
            }
            GetError::NoSuchBucket(_) => self.broken(format!("{key}: its bucket was acknowledged; {error}")),
            GetError::BadRange { size, .. } if range_of(asked, *size).is_ok() => {
                self.broken(format!("{key}: {asked:?} was refused: {error}"));
            }
            _ => {}
        }
    }
}

fn found(info: &ObjectInfo, value: ValueId) -> ObjectRead {
    ObjectRead { value: Some(value), version: info.version, size: info.size }
}
