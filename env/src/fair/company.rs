//! Notices whether several parties use a resource.

use std::time::Duration;

use super::Party;
use crate::Monotonic;

/// A party still counts as present for this time. One that sends a request every few seconds then finds short queues each time.
const PRESENT_FOR: Duration = Duration::from_secs(10);

/// The latest users of a resource.
#[derive(Debug, Default)]
pub struct Company {
    latest: Option<(Party, Monotonic)>,
    /// The last visit of any party but the latest one.
    other_at: Option<Monotonic>,
}

impl Company {
    /// Notes a request of the party. Returns whether another party has sent one lately.
    pub fn visit(&mut self, party: &Party, now: Monotonic) -> bool {
        match &mut self.latest {
            Some((latest, at)) if latest == party => *at = now,
            latest => self.other_at = latest.replace((party.clone(), now)).map(|(_, at)| at),
        }
        self.is_shared(now)
    }

    /// Whether two or more parties have sent requests lately.
    pub fn is_shared(&self, now: Monotonic) -> bool {
        self.other_at.is_some_and(|at| now.since(at) < PRESENT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use proto::TenantTag;

    use super::*;

    /// One request of a second party counts for ten seconds, however many the first one sends meanwhile.
    #[test]
    fn a_party_is_alone_again_after_a_while() {
        let mut company = Company::default();
        let mut visit = |tag, second| {
            company.visit(&Party::Tenant(TenantTag(tag)), Monotonic::new(Duration::from_secs(second)))
        };
        assert!(!visit(1, 0) && !visit(1, 1));
        assert!(visit(2, 2) && visit(1, 3) && visit(1, 11));
        assert!(!visit(1, 12));
        assert!(!visit(2, 30));
    }
}
