//! The messages of a recoding.

use std::fmt;

use crate::change::path;
use crate::commands::Signed;
use crate::text::quoted;
use crate::time::Period;
use crate::wire::{ErasureCode, Placement, Recode, Swap, SwapExtents, SwapGroup, Swaps, Task};
use crate::{ByteSize, Statement};

impl Recode {
    /// The data and its new profile: `profile "rs-4-2" to "rs-8-3"`.
    pub fn subject(&self) -> String {
        match self.from.as_str() {
            "" => format!("bucket {} to {}", path(&self.tenant, &self.bucket), quoted(&self.to)),
            from => format!("profile {} to {}", quoted(from), quoted(&self.to)),
        }
    }
}

/// The text that operators sign.
impl fmt::Display for Recode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "recode {}", self.subject())?;
        if self.limit_bytes_per_s > 0 {
            write!(f, " at {}/s", ByteSize(self.limit_bytes_per_s))?;
        }
        if self.may_weaken {
            f.write_str(", even if the data then tolerates fewer failures")?;
        }
        write!(f, ", and keep the old shards for at least {}", Period(self.keep_ms))
    }
}

impl Task {
    /// The order of a recoding; `None` for other tasks.
    pub fn recode(&self) -> Option<&Recode> {
        self.recoding.as_ref()?.order.as_ref()
    }
}

impl Swap {
    /// The length of the old extent.
    pub fn length(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.length)
    }

    /// Whether one or two new extents have the length of the old one.
    pub fn adds_up(&self) -> bool {
        (1..=2).contains(&self.new.len())
            && self.new.iter().all(|new| new.length > 0)
            && self.new.iter().map(|new| u128::from(new.length)).sum::<u128>() == self.length().into()
    }
}

impl Swaps {
    /// The first group with this id, which is the one that the nodes have used.
    pub fn group(&self, id: u32) -> Option<&SwapGroup> {
        self.groups.iter().find(|group| group.group == id)
    }
}

impl SwapExtents {
    /// The signatures with their statement.
    pub fn signed(&self) -> Vec<Signed<'_>> {
        self.signatures.iter().map(|signature| (Statement::Swaps(&self.swaps), signature)).collect()
    }
}

impl From<&Placement> for SwapGroup {
    fn from(placement: &Placement) -> Self {
        let Placement { group, epoch, k, m, local_groups, shard_bytes, ref places, .. } = *placement;
        Self {
            group,
            epoch,
            code: Some(ErasureCode { k: k.into(), m: m.into(), local_groups }),
            shard_bytes,
            disks: places.iter().map(|place| place.disk).collect(),
            nodes: places.iter().map(|place| place.node).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{ExtentId, Timestamp};

    /// The mark in the id of a new extent is part of the format.
    #[test]
    fn golden_id() {
        let id = ExtentId::of_recoding(Timestamp::from_millis(258), u128::MAX);
        assert_eq!(&id.to_bytes(), b"\0\0\0\0\x01\x02recode\xff\xff\xff\xff");
        assert!(id.is_of_recoding() && !ExtentId::new(id.granted(), u128::MAX).is_of_recoding());
    }
}
