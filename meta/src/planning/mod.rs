//! Plans, progress and forecasts of long-running work. Nothing here changes the state.

pub mod capacity;
pub mod demand;
pub mod metadata_room;
pub mod room;
pub mod voters;
pub mod whatif;
