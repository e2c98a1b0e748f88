//! Undoes some of the changes of a bucket's settings or a version's properties, from the newest change to the oldest.
//!
//! A value that others have set stays, even if it equals a value that an intruder set before them. So a comparison of values is not
//! enough, and the walk remembers which values others have changed.

/// The state of one walk through a history.
#[derive(Default)]
pub(super) struct Rewind {
    /// The present change is undone.
    pub(super) is_undone: bool,
    /// The names of the values that the newer changes of others have set.
    kept: Vec<&'static str>,
}

impl Rewind {
    /// Takes one value through the present change.
    pub(super) fn value<T: Clone + PartialEq>(
        &mut self,
        name: &'static str,
        value: &mut T,
        before: &T,
        after: &T,
    ) {
        if before == after || self.kept.contains(&name) {
            return;
        }
        if self.is_undone {
            value.clone_from(before);
        } else {
            self.kept.push(name);
        }
    }
}
