//! Addresses of members that are not at the address in the membership.
//!
//! A member that has moved sends its address each time that it asks for votes. If all members have moved at once, the
//! configuration may have their addresses. These addresses need no proof: a connection comes about only with the server that has
//! the right certificate, so a wrong address costs time and nothing else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Lock, LockGuard, Monotonic};

/// After a member has not answered at one address for this long, the next address is tried.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Addresses of members besides those in the membership. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Addresses {
    own: Arc<str>,
    places: Arc<Lock<BTreeMap<u64, Places>>>,
}

/// The possible addresses of one member.
#[derive(Debug, Default)]
struct Places {
    configured: Option<String>,
    /// The address that the member sent last.
    own: Option<String>,
    /// Number of the address that is tried; 0 is the membership's address.
    turn: usize,
    /// When the member last answered at the address that is tried, or when that address was first tried.
    since: Option<Monotonic>,
    /// The address at which the member answered last.
    answered: Option<String>,
}

impl Addresses {
    /// Takes over the configuration: the address that this server tells other members (empty for none), and the addresses of
    /// members.
    pub fn new(own: &str, members: impl IntoIterator<Item = (u64, String)>) -> Self {
        let places = |(id, address)| (id, Places { configured: Some(address), ..Places::default() });
        Self { own: own.into(), places: Arc::new(Lock::new(members.into_iter().map(places).collect())) }
    }

    /// The address that this server tells other members.
    pub(crate) fn own(&self) -> &str {
        &self.own
    }

    /// Notes the address that a member has sent.
    pub(crate) fn heard(&self, member: u64, address: &str) {
        self.places().entry(member).or_default().own = Some(address.to_owned());
    }

    /// The address to try for a member whose address in the membership is `listed`.
    pub(crate) fn choose(&self, member: u64, listed: &str) -> String {
        self.places().get(&member).map_or_else(|| listed.to_owned(), |places| places.choose(listed))
    }

    /// Notes that a member has answered at `address`.
    pub(crate) fn answered(&self, member: u64, address: &str, now: Monotonic) {
        let mut all = self.places();
        let places = all.entry(member).or_default();
        places.since = Some(now);
        if places.answered.as_deref() != Some(address) {
            places.answered = Some(address.to_owned());
        }
    }

    /// Notes that a member has not answered at `address`, where it was tried.
    pub(crate) fn silent(&self, member: u64, listed: &str, address: &str, now: Monotonic) {
        let mut all = self.places();
        let places = all.entry(member).or_default();
        let since = *places.since.get_or_insert(now);
        // Several requests may fail at once. Together they advance to the next address only once.
        if places.choose(listed) == address && now.since(since) >= SILENCE_MAX {
            (places.turn, places.since) = (places.turn + 1, Some(now));
        }
    }

    /// Notes that the member is at its address in the membership after all.
    pub(crate) fn is_at_home(&self, member: u64) {
        let mut all = self.places();
        let places = all.entry(member).or_default();
        (places.turn, places.answered) = (0, None);
    }

    /// The address at which a member answers, if it should replace the address `listed` in the membership.
    pub(crate) fn moved(&self, member: u64, listed: &str) -> Option<String> {
        let answered = self.places().get(&member)?.answered.clone()?;
        replaces(&answered, listed).then_some(answered)
    }

    /// The configured address of this server, `member`, if it should replace the address `listed` in the membership.
    pub(crate) fn own_moved(&self, member: u64, listed: &str) -> Option<String> {
        let configured = self.places().get(&member).and_then(|places| places.configured.clone());
        let own = configured.unwrap_or_else(|| self.own().to_owned());
        (!own.is_empty() && replaces(&own, listed)).then_some(own)
    }

    fn places(&self) -> LockGuard<'_, BTreeMap<u64, Places>> {
        self.places.lock()
    }
}

impl Places {
    fn choose(&self, listed: &str) -> String {
        let others = [&self.own, &self.configured].into_iter().flatten().map(String::as_str);
        let mut all: Vec<&str> = vec![listed];
        for other in others {
            if !all.contains(&other) {
                all.push(other);
            }
        }
        all.get(self.turn % all.len()).map_or_else(|| listed.to_owned(), |address| (*address).to_owned())
    }
}

/// Whether the membership should have `now` instead of `listed`, when `listed` does not work. A name stays valid when the
/// addresses behind it change, so no IP address replaces a name.
fn replaces(now: &str, listed: &str) -> bool {
    now != listed && (is_numeric(listed) || !is_numeric(now))
}

/// Whether the host of `host:port` is an IP address and not a name.
fn is_numeric(address: &str) -> bool {
    address.parse::<std::net::SocketAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::new(Duration::from_secs(seconds))
    }

    /// Another address of a member is tried only after a silence, and is kept once the member answers there.
    #[test]
    fn silent_members_are_tried_elsewhere() {
        let addresses = Addresses::new("", [(2, "10.1.0.2:1".to_owned())]);
        let choose = || addresses.choose(2, "10.0.0.2:1");
        let silent = |seconds| addresses.silent(2, "10.0.0.2:1", &choose(), at(seconds));
        assert_eq!(choose(), "10.0.0.2:1");
        (0..3).for_each(silent);
        assert_eq!(choose(), "10.0.0.2:1", "it may be slow");
        silent(3);
        assert_eq!(choose(), "10.1.0.2:1");
        addresses.silent(2, "10.0.0.2:1", "10.0.0.2:1", at(9));
        assert_eq!(choose(), "10.1.0.2:1", "a late answer for the address before");
        addresses.heard(2, "10.2.0.2:1");
        addresses.answered(2, "10.2.0.2:1", at(10));
        silent(12);
        assert_eq!(choose(), "10.2.0.2:1", "what it says itself comes before the configuration");
        silent(13);
        silent(16);
        assert_eq!(choose(), "10.0.0.2:1", "all have had their turn");
        assert_eq!(addresses.choose(3, "10.0.0.3:1"), "10.0.0.3:1");
    }

    /// The membership is corrected only for a member that answers at another address, and a name in it is never replaced by an IP
    /// address.
    #[test]
    fn members_move() {
        let addresses = Addresses::default();
        addresses.heard(2, "10.1.0.2:1");
        assert_eq!(addresses.moved(2, "10.0.0.2:1"), None, "it has only said so");
        addresses.answered(2, "10.1.0.2:1", at(1));
        assert_eq!(addresses.moved(2, "10.0.0.2:1").as_deref(), Some("10.1.0.2:1"));
        assert_eq!(addresses.moved(2, "10.1.0.2:1"), None);
        assert_eq!(addresses.moved(2, "meta-2.example.org:1"), None);
        addresses.answered(2, "meta-2.example.org:1", at(2));
        assert_eq!(addresses.moved(2, "10.0.0.2:1").as_deref(), Some("meta-2.example.org:1"));
        let own = Addresses::new("10.1.0.1:1", []);
        assert_eq!(own.own_moved(1, "10.0.0.1:1").as_deref(), Some("10.1.0.1:1"));
        assert_eq!(own.own_moved(1, "meta-1.example.org:1"), None);
        addresses.is_at_home(2);
        assert_eq!(addresses.moved(2, "10.0.0.2:1"), None);
    }
}
