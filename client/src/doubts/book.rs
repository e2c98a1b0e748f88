//! The list of changes whose callers have not learned the outcome. It decides, and sends no request.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, wire};

use super::Intent;

/// For this time after an error, the same change counts as its repeat, even if others have changed the key since.
const REPEAT_WITHIN: Duration = Duration::from_mins(5);
/// The cluster remembers a command for this time, and so does the book.
const KEPT_FOR: Duration = Duration::from_millis(proto::limits::GRANT_MS);
/// With this many open doubts or bytes of them, new changes are refused. Settled doubts make room, the oldest first.
const DOUBTS_MAX: usize = 4096;
const BYTES_MAX: usize = 64 << 20;

/// The way in which the caller has left a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// It got an error, with the advice to repeat the change.
    Error,
    /// It got a refusal, after an earlier attempt had got no answer.
    Refused,
    /// It has dropped the future.
    Dropped,
}

/// The fate of a command.
#[derive(Clone, Debug)]
pub(super) enum Fate {
    /// The command may still be on its way.
    Open,
    CarriedOut(Box<Reply>),
    /// The command has had no effect, and never will have.
    Withdrawn,
    /// The command can no longer arrive, but the cluster does not remember whether it has.
    Forgotten(Failure),
}

#[derive(Clone, Debug)]
pub(super) struct Doubt {
    pub(super) intent: Intent,
    pub(super) command_id: Bytes,
    pub(super) call: Call,
    pub(super) exit: Exit,
    pub(super) since: Monotonic,
    pub(super) fate: Fate,
    /// The process has read or changed the key since. It may then mean a new change, even if that looks the same.
    pub(super) is_overtaken: bool,
    /// The results of the earlier commands of a call that deletes many keys.
    pub(super) earlier: Vec<wire::DeleteObjectReply>,
}

impl Doubt {
    /// Whether the caller has just been told to repeat the change.
    pub(super) fn awaits_repeat(&self, now: Monotonic) -> bool {
        self.exit == Exit::Error && now.since(self.since) <= REPEAT_WITHIN
    }

    fn is_open(&self) -> bool {
        matches!(self.fate, Fate::Open)
    }

    fn bytes(&self) -> usize {
        self.call.encoded_len() + size_of_val(self.earlier.as_slice())
    }
}

#[derive(Default)]
pub(super) struct Book {
    /// The oldest first.
    doubts: VecDeque<Doubt>,
    bytes: usize,
    /// A task settles the open doubts.
    pub(super) has_task: bool,
}

impl Book {
    pub(super) fn is_empty(&self) -> bool {
        self.doubts.is_empty()
    }

    pub(super) fn add(&mut self, doubt: Doubt) {
        self.bytes += doubt.bytes();
        self.doubts.push_back(doubt);
    }

    /// Forgets old doubts, and checks that there is room for a further one.
    pub(super) fn make_room(&mut self, now: Monotonic) -> Result<(), Failure> {
        while self.doubts.front().is_some_and(|doubt| now.since(doubt.since) > KEPT_FOR) {
            self.remove(0);
        }
        while self.doubts.len() >= DOUBTS_MAX || self.bytes >= BYTES_MAX {
            let Some(place) = self.doubts.iter().position(|doubt| !doubt.is_open()) else {
                let text = "too many earlier changes have got no answer: repeat this one when the cluster answers again";
                return Err(Failure::new(ErrorCode::Overloaded, text));
            };
            self.remove(place);
        }
        Ok(())
    }

    /// The oldest open doubt that could collide with `intent`, or the oldest of all.
    pub(super) fn next_open(&self, intent: Option<&Intent>) -> Option<Doubt> {
        let collides = |doubt: &Doubt| intent.is_none_or(|intent| intent.overlaps(&doubt.intent));
        self.doubts.iter().find(|doubt| doubt.is_open() && collides(doubt)).cloned()
    }

    pub(super) fn settle(&mut self, command_id: &Bytes, fate: Fate) {
        let is_meant = |doubt: &Doubt| doubt.command_id == *command_id && doubt.is_open();
        let Some(place) = self.doubts.iter().position(is_meant) else { return };
        let doubt = &mut self.doubts[place];
        let has_no_effect = matches!(fate, Fate::Withdrawn) && doubt.earlier.is_empty();
        doubt.fate = fate;
        if has_no_effect || doubt.intent.details.is_none() {
            self.remove(place);
        }
    }

    /// Takes out the newest settled doubt that looks like `intent`, so that only one caller gets its result.
    pub(super) fn take_alike(&mut self, intent: &Intent) -> Option<Doubt> {
        let place = self.doubts.iter().rposition(|doubt| !doubt.is_open() && doubt.intent.is_like(intent))?;
        self.remove(place)
    }

    /// Notes a change that is no repeat.
    pub(super) fn note_change(&mut self, intent: &Intent) {
        for doubt in &mut self.doubts {
            doubt.is_overtaken |= doubt.intent.overlaps(intent);
        }
    }

    /// Notes a call that shows objects to the process.
    pub(super) fn note_read(&mut self, call: &Call) {
        let (tenant, bucket, key, is_prefix) = match call {
            Call::GetObject(get) => (&get.tenant, &get.bucket, &get.key, false),
            Call::ListObjects(wire::ListObjects { tenant, bucket, prefix, .. })
            | Call::ListVersions(wire::ListVersions { tenant, bucket, prefix, .. }) => {
                (tenant, bucket, prefix, true)
            }
            _ => return,
        };
        let is_shown = |own: &Bytes| if is_prefix { own.starts_with(key) } else { own == key };
        for Doubt { intent, is_overtaken, .. } in &mut self.doubts {
            let is_in_bucket = intent.tenant.as_str() == tenant && intent.bucket.as_str() == bucket;
            *is_overtaken |= is_in_bucket && (intent.keys.is_empty() || intent.keys.iter().any(is_shown));
        }
    }

    fn remove(&mut self, place: usize) -> Option<Doubt> {
        let doubt = self.doubts.remove(place)?;
        self.bytes -= doubt.bytes();
        Some(doubt)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Effect;
    use super::*;

    fn intent(key: &str) -> Intent {
        let keys = [Bytes::from(key.to_owned())].into_iter().filter(|key| !key.is_empty()).collect();
        Intent {
            tenant: "t".parse().unwrap(),
            bucket: "files".parse().unwrap(),
            keys,
            effect: Effect::Setting,
            details: Some(1),
        }
    }

    fn doubt(key: &str) -> Doubt {
        Doubt {
            intent: intent(key),
            command_id: key.to_owned().into(),
            call: Call::DeleteObject(Default::default()),
            exit: Exit::Error,
            since: Monotonic::default(),
            fate: Fate::Open,
            is_overtaken: false,
            earlier: Vec::new(),
        }
    }

    fn carried_out() -> Fate {
        Fate::CarriedOut(Box::new(Reply::DeleteObject(Default::default())))
    }

    /// A change waits for the doubts about its key and its bucket, and one repeat gets a result.
    #[test]
    fn a_result_goes_to_one_repeat() {
        let mut book = Book::default();
        book.add(doubt("a"));
        let waits = |book: &Book, key| book.next_open(Some(&intent(key))).is_some();
        assert_eq!(["a", "b", ""].map(|key| waits(&book, key)), [true, false, true]);
        assert!(book.take_alike(&intent("a")).is_none(), "its fate is open");
        book.settle(&"a".into(), carried_out());
        assert!(book.take_alike(&Intent { details: Some(2), ..intent("a") }).is_none());
        assert!(book.take_alike(&intent("a")).is_some() && book.is_empty());
    }

    /// No open doubt is forgotten to make room.
    #[test]
    fn the_book_is_bounded() {
        let mut book = Book::default();
        let now = Monotonic::default();
        (0..DOUBTS_MAX).for_each(|number| book.add(doubt(&number.to_string())));
        assert_eq!(book.make_room(now).unwrap_err().code, ErrorCode::Overloaded);
        book.settle(&"7".into(), carried_out());
        assert_eq!((book.make_room(now), book.doubts.len()), (Ok(()), DOUBTS_MAX - 1));
        assert_eq!((book.make_room(now.after(2 * KEPT_FOR)), book.bytes), (Ok(()), 0));
    }
}
