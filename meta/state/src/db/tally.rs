//! The effects of one command on the objects of its tenant. Handlers add to the tally, and the guards judge it afterwards.

use proto::{BucketId, wire};

/// The effects of one command.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tally {
    /// The bucket in which the command has last put or changed a version.
    pub(crate) bucket: Option<BucketId>,
    pub(crate) put: wire::Quantity,
    /// The puts that have replaced no object.
    pub(crate) new_keys: u64,
    pub(crate) losses: Vec<Loss>,
    pub(crate) settings: u64,
    pub(crate) tags: u64,
    pub(crate) acls: u64,
    pub(crate) locks: u64,
    /// The command has weakened a lock or a setting, or has published a version.
    pub(crate) has_weakened: bool,
}

/// A version that was replaced, deleted or expired.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Loss {
    pub(crate) bucket: BucketId,
    pub(crate) version: u64,
    pub(crate) bytes: u64,
    pub(crate) modified_ms: u64,
    /// The author of the version, and that of its loss.
    pub(crate) put_by: u64,
    pub(crate) lost_by: u64,
    pub(crate) way: Way,
}

/// The way in which a version is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Another object has taken its place.
    Replaced,
    /// It was the current object, and is deleted or hidden by a marker.
    Deleted,
    /// It was an older version already, and is deleted.
    DeletedOlder,
    /// An expiry rule has deleted it. The rule was set at this time, or at 0 if that is unknown.
    Expired { rule_set_ms: u64 },
}

impl Tally {
    /// The sum of the losses.
    pub(crate) fn lost(&self) -> wire::Quantity {
        let mut sum = wire::Quantity::default();
        for loss in &self.losses {
            sum.add(wire::Quantity::version(loss.bytes));
        }
        sum
    }

    /// Adds a loss as a deletion. A caller who knows better [corrects its way](Self::set_way).
    pub(crate) fn lose(&mut self, bucket: BucketId, row: &wire::ObjectRow, lost_by: u64) {
        self.losses.push(Loss {
            bucket,
            version: row.version,
            bytes: row.size,
            modified_ms: row.modified_ms,
            put_by: row.author,
            lost_by,
            way: Way::Deleted,
        });
    }

    /// Sets the way of all losses but the first `known` ones.
    pub(crate) fn set_way(&mut self, known: usize, way: Way) {
        for loss in self.losses.iter_mut().skip(known) {
            loss.way = way;
        }
    }
}
