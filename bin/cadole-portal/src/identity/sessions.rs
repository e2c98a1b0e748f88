//! The sessions, which exist only in memory. A browser gets a random id, and never the ticket.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use proto::wire::{PortalProblem, PortalSignedIn};

use super::answers::Answers;
use super::provider::Account;
use crate::web::secret;

/// The lifetime of a ticket. The gateways enforce it, too.
const LIFETIME: Duration = Duration::from_secs(30 * 60);
/// An ended session is remembered as long as that of the provider may last, for its sign-out and for the forms in open tabs.
const REMEMBERED: Duration = Duration::from_secs(12 * 3_600);
const SESSIONS_MAX: usize = 20_000;
const SESSIONS_OF_ACCOUNT_MAX: usize = 10;

/// The message that the page after a form shows.
#[derive(Clone, Copy)]
pub(crate) enum Confirmation {
    Changed(&'static str),
    /// Files are back, which needs a warning of programs that synchronise.
    Restored(&'static str),
}

/// A person who has signed in.
pub(crate) struct Session {
    pub(crate) account: Account,
    /// The ticket, and the memberships at the time of the sign-in.
    pub(crate) grant: PortalSignedIn,
    pub(crate) csrf_token: String,
    pub(crate) answers: Answers,
    /// The address of the form of a restore, with the entries of its last preview.
    draft: Mutex<Option<String>>,
    confirmation: Mutex<Option<Confirmation>>,
    ends: Mutex<Instant>,
}

impl Session {
    /// `earlier` is the browser's last session. If it was the same person's, the forms in open tabs stay valid.
    pub(crate) fn new(account: Account, grant: PortalSignedIn, earlier: Option<&Self>) -> Self {
        let earlier =
            earlier.filter(|it| !account.subject.is_empty() && it.account.subject == account.subject);
        Self {
            csrf_token: earlier.map_or_else(secret::random, |it| it.csrf_token.clone()),
            draft: Mutex::new(earlier.and_then(Self::draft)),
            account,
            grant,
            answers: Answers::default(),
            confirmation: Mutex::default(),
            ends: Mutex::new(Instant::now() + LIFETIME),
        }
    }

    fn ends(&self) -> Instant {
        *locked(&self.ends)
    }

    pub(crate) fn draft(&self) -> Option<String> {
        locked(&self.draft).clone()
    }

    pub(crate) fn set_draft(&self, address: Option<String>) {
        *locked(&self.draft) = address;
    }

    /// Keeps the confirmation of a change for the next page. In a query, a link could fake it.
    pub(crate) fn confirm(&self, confirmation: Confirmation) {
        *locked(&self.confirmation) = Some(confirmation);
    }

    pub(crate) fn take_confirmation(&self) -> Option<Confirmation> {
        locked(&self.confirmation).take()
    }
}

/// The sessions by a hash of their id, so that the time of a search reveals nothing.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<String, Arc<Session>>>);

impl Sessions {
    /// Returns the id of the session. An account with too many sessions loses its oldest one.
    pub(crate) fn add(&self, session: Session) -> Result<String, PortalProblem> {
        let (id, now) = (secret::random(), Instant::now());
        let mut sessions = locked(&self.0);
        let kept = if sessions.len() < SESSIONS_MAX { REMEMBERED } else { Duration::ZERO };
        sessions.retain(|_, other| other.ends() + kept > now);
        let own = sessions.iter().filter(|(_, other)| other.account.subject == session.account.subject);
        if own.clone().count() >= SESSIONS_OF_ACCOUNT_MAX
            && let Some(oldest) = own.min_by_key(|(_, other)| other.ends()).map(|(key, _)| key.clone())
        {
            sessions.remove(&oldest);
        }
        if sessions.len() >= SESSIONS_MAX {
            return Err(PortalProblem::RateLimited);
        }
        sessions.insert(key(&id), Arc::new(session));
        Ok(id)
    }

    pub(crate) fn get(&self, id: &str) -> Option<Arc<Session>> {
        self.last(id).filter(|session| session.ends() > Instant::now())
    }

    /// The session with this id, even if it has ended.
    pub(crate) fn last(&self, id: &str) -> Option<Arc<Session>> {
        locked(&self.0).get(&key(id)).cloned()
    }

    pub(crate) fn end(&self, id: &str) {
        self.last(id).iter().for_each(|session| *locked(&session.ends) = Instant::now());
    }
}

fn key(id: &str) -> String {
    secret::derive(id, "session")
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(subject: &str) -> Session {
        Session::new(
            Account { subject: subject.to_owned(), ..Account::default() },
            PortalSignedIn::default(),
            None,
        )
    }

    /// A session ends with its lifetime, and many sign-ins of one account displace only its own sessions.
    #[test]
    fn sessions_are_bounded() {
        let sessions = Sessions::default();
        let ended = sessions.add(session("a")).unwrap();
        sessions.end(&ended);
        assert!(sessions.get(&ended).is_none() && sessions.last(&ended).is_some());
        let other = sessions.add(session("a")).unwrap();
        let many: Vec<_> = (0..30).map(|_| sessions.add(session("b")).unwrap()).collect();
        assert!(sessions.get(&other).is_some() && sessions.get(&many[29]).is_some());
        assert_eq!(locked(&sessions.0).len(), 2 + SESSIONS_OF_ACCOUNT_MAX);
    }
}
