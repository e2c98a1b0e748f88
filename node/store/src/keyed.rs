//! A lock for each key, which exists only while a task holds it or waits for it.

use env::Lock;
use std::collections::BTreeMap;
use std::sync::Arc;

type Locks<K> = Lock<BTreeMap<K, Arc<tokio::sync::Mutex<()>>>>;

/// Locks by key. Keys that no task holds or waits for take no memory.
#[derive(Debug)]
pub struct KeyedLocks<K: Ord> {
    locks: Arc<Locks<K>>,
}

impl<K: Ord> Default for KeyedLocks<K> {
    fn default() -> Self {
        Self { locks: Arc::default() }
    }
}

impl<K: Ord + Clone> KeyedLocks<K> {
    /// Waits until no other task holds `key`. Tasks get the key in the order in which they asked.
    pub async fn lock(&self, key: K) -> KeyGuard<K> {
        let lock = self.locks.lock().entry(key.clone()).or_default().clone();
        // The guard is made before the wait, so that a dropped wait leaves nothing behind.
        let mut guard = KeyGuard { locks: self.locks.clone(), key, held: None };
        guard.held = Some(lock.lock_owned().await);
        guard
    }

    /// The number of tasks that hold a key, or wait for it.
    pub fn users(&self, key: &K) -> usize {
        // The map has one reference, too.
        self.locks.lock().get(key).map_or(0, |lock| Arc::strong_count(lock) - 1)
    }

    /// Waits until each of the wanted keys that is held now has been released.
    pub async fn wait(&self, wanted: impl Fn(&K) -> bool) {
        let held: Vec<K> = self.locks.lock().keys().filter(|key| wanted(key)).cloned().collect();
        for key in held {
            drop(self.lock(key).await);
        }
    }
}

/// Holds a key until dropped.
#[derive(Debug)]
pub struct KeyGuard<K: Ord + Clone> {
    locks: Arc<Locks<K>>,
    key: K,
    held: Option<tokio::sync::OwnedMutexGuard<()>>,
}

impl<K: Ord + Clone> Drop for KeyGuard<K> {
    fn drop(&mut self) {
        let mut locks = self.locks.lock();
        self.held = None;
        if locks.get(&self.key).is_some_and(|lock| Arc::strong_count(lock) == 1) {
            locks.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// A key is held once, other keys are free, and no lock is left behind, even by a dropped wait.
    #[test]
    fn keys_are_apart() {
        let locks = KeyedLocks::default();
        let first = locks.lock(1).now_or_never();
        assert!(first.is_some() && locks.lock(2).now_or_never().is_some());
        assert!(locks.lock(1).now_or_never().is_none());
        assert_eq!([1, 2].map(|key| locks.users(&key)), [1, 0]);
        assert!(locks.wait(|key| *key == 1).now_or_never().is_none());
        assert!(locks.wait(|key| *key != 1).now_or_never().is_some());
        drop(first);
        assert!(locks.wait(|_| true).now_or_never().is_some());
        assert!(locks.lock(1).now_or_never().is_some());
        assert!(locks.locks.lock().is_empty());
    }
}
