//! A bucket in another S3 store, from which an operator imports. It is slow, fails, and changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use import::{Chunks, Error, Listed, Original, Page, Result, SourceStore, Texts};
use md5::{Digest, Md5};
use proto::limits::DAY_MS;
use proto::text::hex;
use proto::wire::{Hold, Lock, LockMode, Retention};
use simhost::{Host, Stream, World};

use crate::world::cluster::Cluster;

const PAGE_ENTRIES_MAX: u64 = 40;
const CHUNK_BYTES_MAX: u64 = 200_000;

/// The attributes that a copy must keep. A marker has only a time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Attributes {
    pub(super) modified_ms: u64,
    pub(super) is_marker: bool,
    pub(super) etag: String,
    pub(super) part_sizes: Vec<u64>,
    pub(super) content_type: String,
    pub(super) metadata: Texts,
    pub(super) headers: Texts,
    pub(super) tags: Texts,
    pub(super) lock: Lock,
    pub(super) is_encrypted: bool,
}

/// A version or a marker. No two of a store have the same time, so the time is also the id.
#[derive(Clone, Default, PartialEq)]
pub struct Version {
    pub(super) attributes: Attributes,
    pub(super) bytes: Bytes,
}

/// The end of the next download that reaches an offset.
#[derive(Clone, Copy)]
pub struct Cut {
    /// The offset in the object.
    pub offset: u64,
    /// The bytes before the cut are wrong.
    pub is_damaged: bool,
}

/// The content of the store, and its faults.
#[derive(Default)]
pub struct State {
    /// The versions of each key, the oldest first.
    pub keys: BTreeMap<String, Vec<Version>>,
    /// These keys are served, but not listed.
    pub hidden: BTreeSet<String>,
    /// Requests fail at random, downloads are cut, and the store has outages.
    pub(super) is_faulty: bool,
    /// The next cut of a download.
    pub cut: Option<Cut>,
    /// The ranges of all downloads.
    pub reads: Vec<Range<u64>>,
    down_until: Duration,
    pub(super) last_ms: u64,
}

/// Clones are the same store. With versions, it also has object lock.
#[derive(Clone)]
pub struct Store {
    /// The state that all clones share.
    pub state: Arc<env::Lock<State>>,
    pub(super) has_versions: bool,
    world: World,
    /// The machine whose clock dates the versions.
    host: Host,
    draws: Stream,
}

impl Store {
    /// The store takes its times from the clock of `host`.
    pub(super) fn new(cluster: &Cluster, host: Host, has_versions: bool) -> Self {
        let world = cluster.world.clone();
        let draws = world.stream("source");
        Self { state: Arc::default(), has_versions, world, host, draws }
    }

    /// Adds a version with random bytes and attributes. It has no parts if only one size is given.
    pub fn put(&self, key: &str, sizes: &[u64], is_encrypted: bool) {
        let mut bytes = vec![0; index(sizes.iter().sum())];
        self.draws.fork(&self.draws.u64().to_string()).fill(&mut bytes);
        let part_sizes = if sizes.len() > 1 { sizes.to_vec() } else { Vec::new() };
        let attributes = Attributes {
            etag: etag(&bytes, &part_sizes),
            part_sizes,
            content_type: format!("text/x-{}", self.draws.below(10)),
            metadata: self.text("owner"),
            headers: self.text("cache-control"),
            tags: self.text("project"),
            is_encrypted,
            ..Attributes::default()
        };
        self.add(key, Version { attributes, bytes: bytes.into() });
    }

    /// Adds a marker, or removes the key of a store without versions.
    pub fn delete(&self, key: &str) {
        if self.has_versions {
            let attributes = Attributes { is_marker: true, ..Attributes::default() };
            self.add(key, Version { attributes, bytes: Bytes::new() });
        } else {
            self.state.lock().keys.remove(key);
        }
    }

    /// Makes a random change of a key. No change needs `--overwrite`: locks only get stronger, and markers stay.
    pub(super) fn change(&self, key: &str) {
        let size = || self.draws.skewed(0, 60_000);
        let is_encrypted = self.draws.chance(300_000);
        match self.draws.below(10) {
            0..4 => self.put(key, &[size()], is_encrypted),
            4 => self.put(key, &[size() + 1, size() + 1, size()], is_encrypted),
            5 => self.delete(key),
            _ => self.change_version(key),
        }
    }

    fn change_version(&self, key: &str) {
        let mut state = self.state.lock();
        let Some(versions) = state.keys.get_mut(key) else { return };
        let place = self.draws.index(versions.len());
        let attributes = &mut versions[place].attributes;
        match self.draws.below(4) {
            _ if attributes.is_marker => {}
            0 if attributes.lock == Lock::default() => drop(versions.remove(place)),
            1 if self.has_versions => attributes.lock.set_hold(Hold::Set),
            2 if self.has_versions => {
                let mode =
                    if self.draws.chance(500_000) { LockMode::Governance } else { LockMode::Compliance };
                let new = Retention { mode: mode.into(), until_ms: self.host.wall_ms() };
                attributes.lock.retention.get_or_insert(new).until_ms += DAY_MS;
            }
            _ => attributes.tags = [("changed".to_owned(), self.draws.u64().to_string())].into(),
        }
        state.keys.retain(|_, versions| !versions.is_empty());
    }

    fn add(&self, key: &str, mut version: Version) {
        let mut state = self.state.lock();
        state.last_ms = self.host.wall_ms().max(state.last_ms + 1);
        version.attributes.modified_ms = state.last_ms;
        let versions = state.keys.entry(key.to_owned()).or_default();
        versions.retain(|_| self.has_versions);
        versions.push(version);
    }

    /// One random value under this name, or none.
    fn text(&self, name: &str) -> Texts {
        self.draws
            .chance(500_000)
            .then(|| (name.to_owned(), self.draws.u64().to_string()))
            .into_iter()
            .collect()
    }

    /// Takes the time of a request, which may fail.
    async fn request(&self) -> Result<()> {
        self.world.sleep(Duration::from_millis(self.draws.below(200))).await;
        let mut state = self.state.lock();
        if state.is_faulty && self.draws.chance(1_000) {
            state.down_until = self.world.now() + Duration::from_millis(self.draws.below(5_000));
        }
        if state.is_faulty && (self.world.now() < state.down_until || self.draws.chance(50_000)) {
            return Err(Error::SourceDown("the source answers with 503".to_owned()));
        }
        Ok(())
    }

    async fn find(&self, listed: &Listed) -> Result<Version> {
        self.request().await?;
        let is_named =
            |it: &&Version| listed.id.iter().all(|id| *id == it.attributes.modified_ms.to_string());
        let state = self.state.lock();
        let versions = state.keys.get(&*String::from_utf8_lossy(&listed.key)).ok_or(Error::Changed)?;
        versions.iter().rfind(is_named).filter(|it| !it.attributes.is_marker).cloned().ok_or(Error::Changed)
    }

    /// Notes a download, and decides whether it is cut.
    fn cut_of(&self, range: &Range<u64>) -> Option<Cut> {
        let mut state = self.state.lock();
        state.reads.push(range.clone());
        if state.is_faulty && !range.is_empty() && self.draws.chance(150_000) {
            return Some(Cut { offset: self.draws.between(range.start, range.end - 1), is_damaged: false });
        }
        state.cut.take_if(|cut| range.contains(&cut.offset))
    }

    async fn next_chunk(self, mut rest: Bytes) -> Option<(Result<Bytes>, (Self, Bytes))> {
        self.world.sleep(Duration::from_millis(self.draws.below(10))).await;
        let chunk = rest.split_to(rest.len().min(index(self.draws.between(1, CHUNK_BYTES_MAX))));
        (!chunk.is_empty()).then_some((Ok(chunk), (self, rest)))
    }
}

impl SourceStore for Store {
    /// The key and the time of the last entry.
    type Cursor = (Bytes, u64);

    async fn list(
        &self,
        prefix: &str,
        with_versions: bool,
        cursor: &Self::Cursor,
    ) -> Result<Page<Self::Cursor>> {
        self.request().await?;
        let state = self.state.lock();
        let mut entries = Vec::new();
        for (key, versions) in &state.keys {
            if key.starts_with(prefix) && !state.hidden.contains(key) {
                entries.extend(versions.iter().rev().enumerate().map(|(age, version)| Listed {
                    key: key.clone().into(),
                    id: with_versions.then(|| version.attributes.modified_ms.to_string()),
                    modified_ms: version.attributes.modified_ms,
                    size: version.bytes.len() as u64,
                    etag: version.attributes.etag.clone(),
                    is_marker: version.attributes.is_marker,
                    is_latest: age == 0,
                }));
            }
        }
        entries.retain(|it| with_versions || it.is_latest && !it.is_marker);
        entries.retain(|it| {
            it.key > cursor.0 || with_versions && it.key == cursor.0 && it.modified_ms < cursor.1
        });
        let length = index(self.draws.between(1, PAGE_ENTRIES_MAX));
        let is_truncated = entries.len() > length;
        entries.truncate(length);
        let next = entries.last().filter(|_| is_truncated).map(|last| (last.key.clone(), last.modified_ms));
        Ok(Page { entries, next })
    }

    async fn is_up(&self) -> bool {
        self.request().await.is_ok()
    }

    async fn serves(&self, key: &Bytes, with_markers: bool) -> Result<bool> {
        self.request().await?;
        let state = self.state.lock();
        let latest = state.keys.get(&*String::from_utf8_lossy(key)).and_then(|versions| versions.last());
        Ok(latest.is_some_and(|it| with_markers || !it.attributes.is_marker))
    }

    async fn describe(&self, listed: &Listed) -> Result<Original> {
        let Version { attributes, bytes } = self.find(listed).await?;
        let Attributes { etag, content_type, metadata, headers, tags, lock, is_encrypted, .. } = attributes;
        let original = Original::new(listed, etag, Some(bytes.len() as u64), is_encrypted)?;
        Ok(Original { content_type, metadata, headers, tags, lock, ..original })
    }

    async fn check_lock_rights(&self, _: &Listed) -> Result<()> {
        self.request().await
    }

    async fn part_size(&self, of: &Listed, number: u32) -> Result<Option<u64>> {
        Ok(self.find(of).await?.attributes.part_sizes.get(number as usize - 1).copied())
    }

    async fn read(&self, of: &Original, range: &Range<u64>) -> Result<Chunks> {
        let version = self.find(&of.listed).await?;
        if version.attributes.etag != of.etag {
            return Err(Error::Changed);
        }
        let cut = self.cut_of(range);
        let mut bytes =
            version.bytes.slice(index(range.start)..index(cut.map_or(range.end, |cut| cut.offset)));
        if cut.is_some_and(|cut| cut.is_damaged) {
            bytes = bytes.iter().map(|byte| !byte).collect();
        }
        // Half of the cuts look like a regular end.
        let is_reset = cut.is_some() && self.draws.chance(500_000);
        let end = is_reset.then(|| Err(Error::SourceDown("the connection was reset".to_owned())));
        let chunks = stream::unfold((self.clone(), bytes), |(store, rest)| store.next_chunk(rest));
        Ok(chunks.chain(stream::iter(end)).boxed())
    }
}

fn etag(mut bytes: &[u8], part_sizes: &[u64]) -> String {
    if part_sizes.is_empty() {
        return hex(&Md5::digest(bytes)[..]);
    }
    let mut md5s = Md5::new();
    for size in part_sizes {
        md5s.update(Md5::digest(bytes.split_off(..index(*size)).unwrap_or_default()));
    }
    format!("{}-{}", hex(&md5s.finalize()[..]), part_sizes.len())
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}
