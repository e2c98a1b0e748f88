//! The commands that stop an attack on a tenant, examine it, and undo it. They need level 3.

pub(crate) mod freeze;
pub(crate) mod purge;
pub(crate) mod report;
pub(crate) mod restore;

use proto::{Timestamp, printable, wire};
use serde_json::{Value, json};

use crate::shared::output::{count, size};

/// A time in RFC 3339, with its milliseconds if it has any. A restore to the whole second would undo too much.
pub(crate) fn exact_time(time_ms: u64) -> String {
    Timestamp::from_millis(time_ms).to_exact_string()
}

/// `3 versions, 2 KiB`.
pub(crate) fn quantity_text(quantity: wire::Quantity) -> String {
    format!("{}, {}", count(quantity.versions, "version"), size(quantity.bytes))
}

pub(crate) fn quantity_json(quantity: wire::Quantity) -> Value {
    json!({ "versions": quantity.versions, "bytes": quantity.bytes })
}

/// A line with a label in its first column. The text may come from an intruder, so its control characters are escaped.
pub(crate) fn labelled(label: &str, text: &str) -> String {
    format!("{label:<10}{}", printable(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::arguments::parse_time;

    /// A time that a command prints can be typed again, and means the same millisecond.
    #[test]
    fn times_read_back() {
        for ms in [1_798_242_000_000, 1_798_241_999_999, 1_798_242_000_007] {
            assert_eq!(parse_time(&exact_time(ms)), Ok(Timestamp::from_millis(ms)));
        }
    }
}
