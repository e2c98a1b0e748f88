//! The elements of the pages. `maud` escapes each value. Only the guide bypasses that, with HTML that its renderer has escaped.

pub(crate) mod chart;
pub(crate) mod csv;
pub(crate) mod elements;
pub(crate) mod form;
pub(crate) mod guide;
pub(crate) mod layout;
pub(crate) mod typed;
