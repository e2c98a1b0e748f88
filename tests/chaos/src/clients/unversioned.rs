//! S3 on a bucket without versioning: puts, deletes, gets and listings.
//!
//! The answers have no version ids, which the ledger needs. So one client has the bucket to itself, and changes between the gateways.
//! No two of its puts have the same size, so a size names a put.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use anyhow::ensure;
use bytes::Bytes;
use http::Method;
use load::{Promise, draw_size, lock};
use simhost::Stream;

use super::http::Endpoint;

pub(super) const KEYS: [&str; 7] = ["a", "a/1", "a/2", "a0", "b/1", "b/2/1", "c"];

/// The size of an object, or `None` if the key has none.
type Content = Option<u64>;

#[derive(Debug, Default)]
struct Register {
    current: Content,
    /// Each unanswered change may take effect once, at any later time.
    unanswered: Vec<Content>,
}

impl Register {
    /// Returns whether a read may find this content.
    fn observe(&mut self, found: Content) -> bool {
        if found != self.current
            && let Some(index) = self.unanswered.iter().position(|it| *it == found)
        {
            self.current = self.unanswered.remove(index);
        }
        found == self.current
    }
}

#[derive(Default)]
pub(super) struct Unversioned {
    pub(super) endpoints: Vec<Endpoint>,
    registers: Mutex<BTreeMap<String, Register>>,
    sizes: Mutex<BTreeSet<u64>>,
}

impl Unversioned {
    /// Runs a random operation through a random gateway.
    pub(super) async fn any(&self, draws: &Stream) -> anyhow::Result<()> {
        let endpoint = &self.endpoints[draws.index(self.endpoints.len())];
        let key = KEYS[draws.index(KEYS.len())];
        match draws.below(8) {
            0..3 => {
                let size = (draw_size(draws)..).find(|size| lock(&self.sizes).insert(*size));
                self.change(endpoint, key, size).await
            }
            3 => self.change(endpoint, key, None).await,
            4..6 => self.get(endpoint, key).await,
            _ => self.list(endpoint, draws.between(1, 5)).await,
        }
    }

    async fn change(&self, endpoint: &Endpoint, key: &str, content: Content) -> anyhow::Result<()> {
        let method = if content.is_some() { Method::PUT } else { Method::DELETE };
        let body = content.map(|size| load::Content::new(size, size).bytes()).unwrap_or_default();
        let result =
            endpoint.send(method, key, &Vec::new(), body).await.and_then(super::http::Answer::success);
        let mut registers = lock(&self.registers);
        let register = registers.entry(key.to_owned()).or_default();
        if result.is_ok() {
            register.current = content
        } else {
            register.unanswered.push(content)
        }
        result.map(drop)
    }

    pub(super) async fn get(&self, endpoint: &Endpoint, key: &str) -> anyhow::Result<()> {
        let answer = endpoint.send(Method::GET, key, &Vec::new(), Bytes::new()).await?;
        if answer.is("NoSuchKey") {
            return self.observe(key, None);
        }
        let answer = answer.success()?;
        let size = answer.header("content-length")?.parse()?;
        self.observe(key, Some(size))?;
        ensure!(
            load::Content::new(size, size).bytes().starts_with(&answer.body),
            Promise::BYTES.broken(format!("unversioned/{key} has other bytes than its put of {size} bytes"))
        );
        ensure!(answer.is_complete, "unversioned/{key}: the download broke off");
        Ok(())
    }

    async fn list(&self, endpoint: &Endpoint, page_keys: u64) -> anyhow::Result<()> {
        let mut listed = BTreeMap::<String, u64>::new();
        let mut token = String::new();
        loop {
            let page = endpoint.list(&format!("list-type=2&max-keys={page_keys}{token}")).await?;
            for (key, size) in page.elements("Key").into_iter().zip(page.elements("Size")) {
                let is_next = KEYS.contains(&key.as_str()) && listed.keys().all(|earlier| *earlier < key);
                ensure!(
                    is_next,
                    Promise::ORDER.broken(format!("unversioned/{key} is listed after {listed:?}"))
                );
                listed.insert(key, size.parse()?);
            }
            let Ok(next) = page.element("NextContinuationToken") else { break };
            token = format!("&continuation-token={}", next.replace('+', "%2B"));
        }
        KEYS.into_iter().try_for_each(|key| self.observe(key, listed.get(key).copied()))
    }

    fn observe(&self, key: &str, found: Content) -> anyhow::Result<()> {
        let mut registers = lock(&self.registers);
        let register = registers.entry(key.to_owned()).or_default();
        ensure!(
            register.observe(found),
            Promise::ORDER.broken(format!("unversioned/{key} has the size {found:?}, after {register:?}"))
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_content_never_returns() {
        let mut register = Register { current: Some(1), unanswered: vec![Some(2), None] };
        let allowed = [Some(1), Some(3), None, Some(1), Some(2), None].map(|found| register.observe(found));
        assert_eq!(allowed, [true, false, true, false, true, false]);
    }
}
