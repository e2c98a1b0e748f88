//! Drain: all slots leave a disk or a node, while it still serves. The same job empties a disk that has failed or is replaced.
//!
//! | part | where |
//! | --- | --- |
//! | plan | [`plan`] refuses a drain whose slots would find no place |
//! | step | [`step`] chooses the next slots to move |
//! | progress | the state [counts each slot](state::map::tasks) that has left. [`tasks::end`](super::tasks::end) ends the task when its disks are empty |
//! | obstacle | [`obstacle`] |

pub(crate) mod obstacle;
pub(crate) mod plan;
pub(crate) mod step;
