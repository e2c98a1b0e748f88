//! A model of versioned S3 objects.

use std::collections::BTreeMap;

use proto::wire::Versioning;

use crate::history::ValueId;
use crate::history::content::fill;

/// The version id of objects without versioning.
pub(super) const NULL: &str = "null";

/// The tag of a version of a doubtful key, which is not compared.
pub(super) const ANY_TAG: u64 = u64::MAX;

/// The content of an object: consecutive values.
pub(super) type Pieces = Vec<(ValueId, u64)>;

/// All bytes of an object.
pub(super) fn bytes_of(pieces: &Pieces) -> Vec<u8> {
    let mut all = Vec::new();
    for (value, size) in pieces {
        let start = all.len();
        all.resize(start + usize::try_from(*size).unwrap_or_default(), 0);
        fill(*value, 0, all.get_mut(start..).unwrap_or_default());
    }
    all
}

/// A version of an object, or a marker.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Version {
    pub(super) id: String,
    /// `None` for a delete marker.
    pub(super) pieces: Option<Pieces>,
    pub(super) tag: Option<u64>,
    /// The object is encrypted with a key that the client provided.
    pub(super) needs_key: bool,
}

/// A key: its versions, the newest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Key {
    pub(super) versions: Vec<Version>,
    /// An operation on the key has an unknown outcome, and may still take effect.
    pub(super) is_doubtful: bool,
    /// The effect of the last operation, if it has one.
    pub(super) intent: Intent,
}

/// The effect of an operation on the versions of its key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Intent {
    #[default]
    Nothing,
    /// It adds a version with this content, or a delete marker. That may replace the version `null`.
    Add(Option<Pieces>),
    /// It deletes the version with this id.
    Remove(String),
}

impl Key {
    /// Whether a version of a doubtful key may be gone.
    pub(super) fn may_lack(&self, id: &str) -> bool {
        self.intent == Intent::Remove(id.to_owned()) || id == NULL && self.intent == Intent::Add(None)
    }

    /// The contents that the version with this id of a doubtful key may have. `None` is a delete marker.
    pub(super) fn may_have(&self, id: &str) -> Vec<Option<Pieces>> {
        let known =
            self.versions.iter().find(|version| version.id == id).map(|version| version.pieces.clone());
        match &self.intent {
            Intent::Add(pieces) if known.is_none() || id == NULL => {
                known.into_iter().chain([pieces.clone()]).collect()
            }
            _ => Vec::from_iter(known),
        }
    }
}

/// A bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct Bucket {
    pub(super) versioning: Versioning,
    /// The versioning of the bucket is unknown.
    pub(super) is_doubtful: bool,
    /// The creation or the deletion of the bucket has an unknown outcome.
    pub(super) may_be_absent: bool,
    /// The bucket is being deleted with all its objects, or has been deleted.
    pub(super) is_gone: bool,
    pub(super) keys: BTreeMap<String, Key>,
    /// The bucket's quota in bytes.
    pub(super) quota: Option<u64>,
}

impl Bucket {
    /// Adds an object or marker as the latest version.
    pub(super) fn add(&mut self, key: &str, version: Version) {
        let (versioning, key) = (self.versioning, self.keys.entry(key.to_owned()).or_default());
        match versioning {
            Versioning::Never => key.versions.clear(),
            Versioning::Suspended => key.versions.retain(|version| version.id != NULL),
            Versioning::Enabled => {}
        }
        if versioning != Versioning::Never || version.pieces.is_some() {
            key.versions.insert(0, version);
        }
    }

    pub(super) fn versions(&self, key: &str) -> &[Version] {
        self.keys.get(key).map(|key| &key.versions[..]).unwrap_or_default()
    }

    /// The expected listing of all keys that are not doubtful: key, version id, whether it is a marker.
    pub(super) fn listed(&self) -> Vec<(String, String, bool)> {
        let certain = self.keys.iter().filter(|(_, key)| !key.is_doubtful);
        certain
            .flat_map(|(name, key)| {
                key.versions
                    .iter()
                    .map(|version| (name.clone(), version.id.clone(), version.pieces.is_none()))
            })
            .collect()
    }
}
