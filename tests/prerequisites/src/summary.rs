//! The last lines of a run. A pass with skipped tests proves less, so these lines name each such test, and say how to get it.

use std::collections::BTreeSet;

use crate::{Prerequisite, SKIPPED};

/// Groups the lines of [`Prerequisite::excuse`] by their prerequisite. Other lines continue a reason, and are left out.
pub fn summary(lines: &str) -> String {
    let mut groups = String::new();
    for prerequisite in Prerequisite::ALL {
        let separator = format!(" ({}): ", prerequisite.name());
        let mut checks = BTreeSet::new();
        let mut reasons = BTreeSet::new();
        for line in lines.lines().filter_map(|line| line.strip_prefix(SKIPPED)) {
            if let Some((check, reason)) = line.split_once(&separator) {
                checks.insert(check);
                reasons.insert(reason);
            }
        }
        if checks.is_empty() {
            continue;
        }
        groups += &format!("\n{SKIPPED}for lack of `{}`, wholly or in part:\n", prerequisite.name());
        for check in checks {
            groups += &format!("    {check}\n");
        }
        for reason in reasons {
            groups += &format!("  reason: {reason}\n");
        }
        groups += &format!("  to run these checks: {}\n", prerequisite.remedy());
    }
    if groups.is_empty() { "No test lacked a prerequisite.\n".to_owned() } else { groups }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each test and each reason stands once, under its prerequisite, and the advice follows.
    #[test]
    fn skipped_tests_are_named_with_their_remedy() {
        let lines = "SKIPPED b::open (released): no 0.1.0\nSKIPPED a::cut (shm): read-only\n(second line)\n\
                     SKIPPED b::open (released): no 0.2.0\nSKIPPED a::mixed (released): no 0.1.0\n";
        let expected = "
SKIPPED for lack of `released`, wholly or in part:
    a::mixed
    b::open
  reason: no 0.1.0
  reason: no 0.2.0
  to run these checks: type `cargo xtask rebuild-release`, which builds the released versions from the git history

SKIPPED for lack of `shm`, wholly or in part:
    a::cut
  reason: read-only
  to run these checks: mount a writable /dev/shm
";
        assert_eq!(summary(lines), expected);
        assert_eq!(summary(""), "No test lacked a prerequisite.\n");
    }
}
