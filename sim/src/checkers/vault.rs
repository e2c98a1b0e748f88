//! The names of the checkers for runs with a vault. Their code is in `run/vault`.

pub(crate) const EXACT: &str = "exact";
pub(crate) const IMMUTABLE: &str = "immutable";
pub(crate) const HONEST: &str = "honest";
pub(crate) const LIVE: &str = "live";
pub(crate) const HARMLESS: &str = "harmless";
pub(crate) const REVERSIBLE: &str = "reversible";
pub(crate) const RECOVERED: &str = "recovered";
