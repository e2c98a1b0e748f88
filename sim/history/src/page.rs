//! A page of a listing, and what it implies for each key.
//!
//! A page covers the keys after its token up to its last entry. The last page covers all keys up to the end of the prefix. For
//! each covered key, the page shows the object, or that there is none. It says nothing about keys that are folded into a listed
//! prefix. If such a prefix is not listed, its keys are absent.

use std::time::Duration;

use bytes::Bytes;
use proto::{ObjectKey, Version};

use super::operation::{Key, ObjectRead, Op, OpIndex, Operation, Outcome};

/// The index of a page in a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageIndex(pub usize);

/// The request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest {
    /// The number of the bucket, as in [`Key::bucket`].
    pub bucket: u32,
    /// Only keys with this prefix are listed.
    pub prefix: Bytes,
    /// The delimiter at which keys are folded, after the prefix. Empty without folding.
    pub delimiter: Bytes,
    /// The token of the previous page. Empty for the first page.
    pub token: Bytes,
}

/// An object in a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its key.
    pub name: ObjectKey,
    /// Its version.
    pub version: Version,
    /// Its size in bytes.
    pub size: u64,
}

/// A page as received from the service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Objects, in the order of their keys.
    pub objects: Vec<Listed>,
    /// The prefixes into which keys were folded, in order.
    pub prefixes: Vec<Bytes>,
    /// The token for the next page. Empty on the last page.
    pub token: Bytes,
}

/// An error in a page that is wrong for any set of objects.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PageFault {
    /// Its entries are not in order, or an entry occurs twice.
    #[error("page {}: {:?} does not come after the entry before it", .0.0, .1)]
    OutOfOrder(PageIndex, Bytes),
    /// An entry was not requested, comes after the token of the next page, or should have been folded.
    #[error("page {}: {:?} does not belong in it", .0.0, .1)]
    Misplaced(PageIndex, Bytes),
    /// The next page would begin at or before this one.
    #[error("page {}: its token {:?} does not lead on", .0.0, .1)]
    Circular(PageIndex, Bytes),
    /// A prefix is listed, but no key with this prefix was ever put.
    #[error("page {}: no key was ever put under the prefix {:?}", .0.0, .1)]
    EmptyPrefix(PageIndex, Bytes),
}

/// A page in the ledger.
#[derive(Clone, Debug)]
pub(super) struct PageRead {
    pub(super) index: PageIndex,
    pub(super) op: OpIndex,
    pub(super) client: u32,
    pub(super) request: PageRequest,
    pub(super) page: Option<Page>,
    pub(super) call: u64,
    pub(super) ret: Option<u64>,
    pub(super) began: Duration,
    pub(super) ended: Option<Duration>,
}

impl PageRead {
    /// The state of a key according to the page. `None` if the page does not cover the key, or was never received.
    pub(super) fn says_of(&self, key: &Key) -> Option<Operation> {
        let page = self.page.as_ref()?;
        let name = key.name.as_bytes();
        if key.bucket != self.request.bucket || !self.request.covers(page, name) {
            return None;
        }
        if self.request.fold(name).is_some_and(|folded| page.prefixes.contains(&folded)) {
            return None;
        }
        let entry = page.objects.iter().find(|object| object.name == key.name);
        let found = entry.map(|entry| ObjectRead { value: None, version: entry.version, size: entry.size });
        Some(Operation {
            index: self.op,
            client: self.client,
            key: key.clone(),
            op: Op::List,
            outcome: Outcome::Read(found),
            call: self.call,
            ret: self.ret,
            began: self.began,
            ended: self.ended,
        })
    }

    /// The keys of the listed objects.
    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        let objects = self.page.iter().flat_map(|page| &page.objects);
        objects.map(|object| Key { bucket: self.request.bucket, name: object.name.clone() })
    }

    /// Returns an error that is independent of the stored objects. `is_put` returns whether a key with this prefix was
    /// ever put into the bucket.
    pub(super) fn fault(&self, is_put: impl Fn(&Bytes) -> bool) -> Option<PageFault> {
        let page = self.page.as_ref()?;
        let request = &self.request;
        if !page.token.is_empty() && page.token <= request.token {
            return Some(PageFault::Circular(self.index, page.token.clone()));
        }
        let names: Vec<&Bytes> = page.objects.iter().map(|object| object.name.as_bytes()).collect();
        let folded: Vec<&Bytes> = page.prefixes.iter().collect();
        for entries in [&names, &folded] {
            if let Some(pair) = entries.windows(2).find(|pair| pair[0] >= pair[1]) {
                return Some(PageFault::OutOfOrder(self.index, pair[1].clone()));
            }
        }
        let stray = |name: &&&Bytes| !request.covers(page, name) || request.fold(name).is_some();
        if let Some(name) = names.iter().find(stray) {
            return Some(PageFault::Misplaced(self.index, (*name).clone()));
        }
        let stray =
            |name: &&&Bytes| !request.covers(page, name) || request.fold(name).as_ref() != Some(**name);
        if let Some(name) = folded.iter().find(stray) {
            return Some(PageFault::Misplaced(self.index, (*name).clone()));
        }
        let empty = folded.into_iter().find(|folded| !is_put(folded))?;
        Some(PageFault::EmptyPrefix(self.index, empty.clone()))
    }
}

impl PageRequest {
    /// Returns true if the page covers this position in the order of keys.
    fn covers(&self, page: &Page, name: &Bytes) -> bool {
        let is_behind_start = match self.fold(&self.token) {
            Some(folded) => name > &folded && !name.starts_with(&folded),
            None => self.token.is_empty() || name > &self.token,
        };
        let is_before_end = page.token.is_empty()
            || name <= &page.token
            || self.fold(&page.token).is_some_and(|folded| name.starts_with(&folded));
        name.starts_with(&self.prefix) && is_behind_start && is_before_end
    }

    /// The prefix into which a key is folded: the key up to and including the first delimiter after the prefix.
    fn fold(&self, name: &Bytes) -> Option<Bytes> {
        let rest = name.get(self.prefix.len()..).filter(|_| !self.delimiter.is_empty())?;
        let at = rest.windows(self.delimiter.len()).position(|window| window == self.delimiter)?;
        Some(name.slice(..self.prefix.len() + at + self.delimiter.len()))
    }
}
