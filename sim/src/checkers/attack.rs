//! The names of the checkers for runs in which a tenant is attacked. Their code is in `run/attack` and `run/undo`.

pub(crate) const FREEZE: &str = "freeze";
pub(crate) const LIMITS: &str = "limits";
pub(crate) const GRACE: &str = "grace";
pub(crate) const LOCKS: &str = "right time";
pub(crate) const RESTORE: &str = "restore";
pub(crate) const SALVAGE: &str = "salvage";
pub(crate) const ALARM: &str = "alarm";
pub(crate) const ADVICE: &str = "advice";
