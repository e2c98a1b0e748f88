//! Forecasts: the room on disks and metadata volumes, and the effect of failures. Nothing here changes the state.

pub mod capacity;
pub mod demand;
pub mod metadata_room;
pub mod room;
pub mod voters;
pub mod whatif;
