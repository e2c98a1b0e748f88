//! Forecasts: the room on disks and metadata volumes, and the effect of failures. Nothing here changes the state.

pub mod capacity;
pub mod demand;
pub(crate) mod effects;
pub mod metadata_room;
pub(crate) mod profiles;
pub mod room;
pub mod voters;
pub mod whatif;
