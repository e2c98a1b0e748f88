//! The site of this process, and its traffic with other sites.
//!
//! A link between two sites is slower than any link within one, so readers prefer the shards of their own site. A process that does
//! not know its site treats all shards alike, and counts nothing.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use proto::Label;

use crate::Lock;

/// The names of sites come from the metadata service, so their number needs a bound. Further sites are not counted.
const SITES_MAX: usize = 64;

/// The bytes of shards that a process has moved across the link to one site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiteTraffic {
    /// The process has received them.
    pub read_bytes: u64,
    /// The process has sent them.
    pub written_bytes: u64,
}

/// The site of one process, and its counters.
#[derive(Debug, Default)]
pub struct SiteMeter {
    own: OnceLock<Label>,
    traffic: Lock<BTreeMap<String, SiteTraffic>>,
}

impl SiteMeter {
    /// Records the site of this process. Only the first call sets it.
    pub fn set_own(&self, site: Label) {
        self.own.get_or_init(|| site);
    }

    /// Whether this process is known to stand at another site. An empty name stands for an unknown site.
    pub fn is_remote(&self, site: &str) -> bool {
        !site.is_empty() && self.own.get().is_some_and(|own| own.as_str() != site)
    }

    /// Counts bytes that came from a disk at this site.
    pub fn note_read(&self, site: &str, bytes: usize) {
        self.note(site, |traffic| traffic.read_bytes += bytes as u64);
    }

    /// Counts bytes that go to a disk at this site.
    pub fn note_written(&self, site: &str, bytes: usize) {
        self.note(site, |traffic| traffic.written_bytes += bytes as u64);
    }

    fn note(&self, site: &str, add: impl FnOnce(&mut SiteTraffic)) {
        if !self.is_remote(site) {
            return;
        }
        let mut sites = self.traffic.lock();
        if sites.len() < SITES_MAX || sites.contains_key(site) {
            add(sites.entry(site.to_owned()).or_default());
        }
    }

    /// The traffic since the start of the process, by the name of the other site.
    pub fn traffic(&self) -> BTreeMap<String, SiteTraffic> {
        self.traffic.lock().clone()
    }
}
