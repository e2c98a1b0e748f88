//! Parts of the state that many readers use while one writer changes them.

use std::borrow::Borrow;
use std::fmt::{self, Debug};
use std::ops::{Deref, DerefMut, RangeBounds};
use std::sync::Arc;

/// A part of the state. Clones share one value until one of them is changed. A writer copies a value that others still read
/// before it changes the value. That is cheap only for a value that is small or rarely changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CopyOnWrite<T>(Arc<T>);

impl<T> From<T> for CopyOnWrite<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for CopyOnWrite<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

/// The entries that a change of a [`SharedMap`] copies.
const CHUNK: usize = 32;

/// An ordered map that most commands change. Clones share all entries, and a change copies only a few of them.
#[derive(Clone)]
pub(crate) struct SharedMap<K: Ord + Clone, V: Clone>(immutable_chunkmap::map::Map<K, V, CHUNK>);

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut_cow(key)
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.0.insert_cow(key, value);
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.0.remove_cow(key)
    }

    pub(crate) fn range<'a>(
        &'a self,
        keys: impl RangeBounds<K> + 'a,
    ) -> impl Iterator<Item = (&'a K, &'a V)> {
        self.0.range(keys)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.range(..)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord + Clone, V: Clone> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(immutable_chunkmap::map::Map::new())
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self(entries.into_iter().collect())
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone + Debug, V: Clone + Debug> Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The map agrees with a `BTreeMap` while it grows and shrinks, and its clones never change.
    #[test]
    fn clones_keep_their_entries() {
        let (mut map, mut model, mut clones) = (SharedMap::default(), BTreeMap::new(), Vec::new());
        let draws = simhost::Stream::new(1);
        for step in 0..60_000_u64 {
            let key = draws.below(3_000);
            match (draws.below(8), step / 10_000 % 2) {
                (0, _) => assert_eq!(
                    map.get_mut(&key).map(|value| *value += 1),
                    model.get_mut(&key).map(|value| *value += 1)
                ),
                (1.., 1) | (1, _) => assert_eq!(map.remove(&key), model.remove(&key)),
                _ => {
                    map.insert(key, step);
                    model.insert(key, step);
                }
            }
            assert!(
                map.range(key..=key + 5).eq(model.range(key..=key + 5)) && map.len() == model.len(),
                "step {step}"
            );
            clones.extend(step.is_multiple_of(997).then(|| (map.clone(), model.clone())));
        }
        assert!(clones.iter().all(|(map, model)| map.iter().eq(model)));
    }
}
