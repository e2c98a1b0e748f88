//! The rate limits of the portal's API on one gateway.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;

use crate::rate::Rate;

const CALLS_PER_S: u64 = 20;
/// All people sign in through the address of the portal, which has its own limit for each browser.
const SIGN_INS_PER_S: u64 = 50;
/// With the free second of a [`Rate`], the calls of ten seconds may come at once.
const DEBT_MAX: Duration = Duration::from_secs(9);
const SPENDERS_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Spender {
    Address(IpAddr),
    /// The hash of a session's token. The thief of an account cannot use up the calls of its owner's session.
    Session(Bytes),
    /// The subject of a verified account.
    SignIns(String),
    Previews(String),
}

impl Spender {
    fn per_s(&self) -> u64 {
        if matches!(self, Self::Address(_)) { SIGN_INS_PER_S } else { CALLS_PER_S }
    }
}

#[derive(Debug, Default)]
pub(super) struct Budgets(BTreeMap<Spender, Rate>);

impl Budgets {
    /// Returns whether the call is admitted. A refused call costs nothing.
    pub(super) fn spend(&mut self, spender: Spender, cost: u64, now: Monotonic) -> bool {
        if self.0.len() >= SPENDERS_MAX {
            self.0.retain(|spender, rate| !rate.debt(spender.per_s(), now).is_zero());
            // A full table must not lock out a person who wants to freeze a tenant. Addresses sort first.
            while self.0.len() > SPENDERS_MAX / 2 {
                self.0.pop_first();
            }
        }
        let per_s = spender.per_s();
        let rate = self.0.entry(spender).or_default();
        let is_admitted = rate.debt(per_s, now) < DEBT_MAX;
        if is_admitted {
            rate.spend(cost, per_s, now);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A person's flood is stopped, and neither slows others nor is forgotten in a flood of addresses.
    #[test]
    fn each_spender_has_a_budget() {
        let (mut budgets, at) = (Budgets::default(), |seconds| Monotonic::new(Duration::from_secs(seconds)));
        let admitted = |budgets: &mut Budgets, name: &str, now| {
            (0..1_000).filter(|_| budgets.spend(Spender::SignIns(name.into()), 1, now)).count()
        };
        assert_eq!(admitted(&mut budgets, "a", at(1)), 200);
        for address in 0..30_000_u32 {
            assert!(budgets.spend(Spender::Address(address.to_be_bytes().into()), 100, at(1)));
            assert!(budgets.0.len() <= SPENDERS_MAX);
        }
        assert_eq!(admitted(&mut budgets, "b", at(1)), 200);
        assert_eq!(admitted(&mut budgets, "a", at(2)), 20);
    }
}
