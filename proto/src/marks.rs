//! Words in the messages of failures that programs rely on.
//!
//! Some causes share their [code](crate::ErrorCode) with others that need another remedy. A new code would break the `match` of
//! released programs, so clients know these causes by words that all releases have in their messages. The words must never change.

/// With `Locked`: a freeze of the tenant forbids the change.
pub const FROZEN: &str = "is frozen since";
/// With `Forbidden`: the caller's certificate is revoked.
pub const REVOKED: &str = "is revoked";
/// With `QuotaExceeded`: the tenant's deleted versions fill the room for their grace period.
pub const GRACE_FULL: &str = "no room for more deleted data";

#[cfg(test)]
mod tests {
    #[test]
    fn the_words_are_those_of_released_servers() {
        let marks = [super::FROZEN, super::REVOKED, super::GRACE_FULL];
        assert_eq!(marks, ["is frozen since", "is revoked", "no room for more deleted data"]);
    }
}
