//! Plans, progress and forecasts of long-running work. Nothing here changes the state.

pub mod capacity;
pub mod demand;
pub mod metadata_room;
pub(crate) mod obstacles;
pub mod pace;
pub mod plan;
pub mod purge_turns;
pub mod room;
pub mod scrub;
pub mod voters;
pub mod whatif;
