//! Golden tests of the words that stand in rows or replies in the place of a field.
//!
//! Decisions depend on them, also those of released programs. If one changed, servers of two versions would disagree.

use proto::wire::Actor;

use crate::sites::alarms::LOST_LOCK;

#[test]
fn marks_never_change() {
    assert!(placement::labels::awaits_confirmation("its site and rack are not confirmed"));
    assert_eq!(LOST_LOCK, "its retention in COMPLIANCE mode");
    assert_eq!(Actor::EXPIRY_RULES, "expiry rules");
    assert_eq!(Actor::RESTORE, "a restore");
    assert_eq!(env::rpc::UNKNOWN_CALL, "the request names no call that this version knows");
}
