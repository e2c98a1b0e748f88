//! Listings.

use client::{Bucket, ListOptions};
use simhost::SimEnv;

use super::choice::key_name;
use super::outcome;
use super::running::{Limit, RunningKind, RunningOperation};
use super::worker::{Service, Worker};
use crate::history::{Key, Listed, Page, PageRequest};
use crate::world::process::lock;

/// The most pages of a listing that are read.
const PAGES_MAX: u32 = 200;
/// The most retries for failed pages of a listing.
const RETRIES_MAX: u32 = 2;

impl Worker {
    /// Lists the bucket or a prefix, page by page.
    pub(super) async fn list(&self, bucket: &Bucket<SimEnv>) -> Service {
        let (prefix, delimiter, page) = self.choice.listing(&self.stream);
        let all = ListOptions { prefix, delimiter, page: Some(page), token: bytes::Bytes::new() };
        let after = self.stream.chance(200_000).then(|| key_name(self.choice.key(&self.stream)).name);
        let options = after.and_then(|key| all.clone().after(key.as_bytes())).unwrap_or(all);
        let ListOptions { prefix, delimiter, token, .. } = options.clone();
        let mut request = PageRequest { bucket: super::workload::BUCKET, prefix, delimiter, token };
        let mut listing = bucket.list(options);
        let mut retries = 0;
        for _ in 0..PAGES_MAX {
            let begun = self.begin_page(request.clone());
            match listing.next_page().await {
                Ok(Some(found)) => {
                    let Some(listed) = self.listed(page, found) else { return Service::Reached };
                    request.token = listed.token.clone();
                    begun.end_page(Some(listed));
                    if request.token.is_empty() {
                        return Service::Reached;
                    }
                }
                Ok(None) => {
                    begun.end_page(None);
                    self.broken("a listing ended after a page that was not its last");
                    return Service::Reached;
                }
                Err(error) => {
                    let ended = outcome::of_service(&error);
                    self.judge_service(&begun, &ended, &error);
                    begun.end_page(None);
                    self.cluster.world.probe(ended.probe);
                    retries += 1;
                    if retries > RETRIES_MAX {
                        return if ended.is_unavailable { Service::Unavailable } else { Service::Reached };
                    }
                }
            }
        }
        Service::Reached
    }

    fn begin_page(&self, request: PageRequest) -> RunningOperation {
        let index = lock(&self.cluster.ledger).begin_page(self.client, request, self.cluster.world.now());
        let limit = Limit::call(self.timeout());
        RunningOperation::new(&self.cluster, &self.workload, &self.env, RunningKind::Page(index), limit)
    }

    /// Checks the entries of a page and converts it for the ledger. `None` if there was an error, which has been
    /// reported.
    fn listed(&self, entries_max: usize, page: client::Page) -> Option<Page> {
        let entries = page.objects.len() + page.prefixes.len();
        if entries > entries_max {
            self.broken(format!("a page has {entries} entries; {entries_max} were asked for"));
            return None;
        }
        let mut objects = Vec::with_capacity(page.objects.len());
        for info in page.objects {
            self.check(&Key { bucket: super::workload::BUCKET, name: info.key.clone() }, &info)?;
            objects.push(Listed { name: info.key, version: info.version, size: info.size });
        }
        Some(Page { objects, prefixes: page.prefixes, token: page.token })
    }
}
