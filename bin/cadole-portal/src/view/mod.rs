//! The elements of the pages. `maud` escapes each value, and no code of the portal bypasses that.

pub(crate) mod chart;
pub(crate) mod csv;
pub(crate) mod elements;
pub(crate) mod form;
pub(crate) mod layout;
pub(crate) mod typed;
