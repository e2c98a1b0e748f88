//! The requests of services for their keys, which wait in the leader's memory for a gateway.
//!
//! A service repeats its request until it has an answer, so a new leader needs none of those that its predecessor had.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::limits::KEY_REPORT_MS;
use proto::prost::Message;
use proto::{ErrorCode, Failure, InvalidInput, wire};

/// A request that its service has not repeated for this time is dropped.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// One gateway may lack a sealing key that another one has. So a failure is passed on only when all have had their turn.
const FAILURE_WAITS: Duration = Duration::from_millis(KEY_REPORT_MS + 500);
/// The requests of one tenant. It cannot take the room of the others.
const TENANT_REQUESTS_MAX: usize = 64;
/// The requests in one reply to a gateway.
const PAGE_MAX: usize = 64;
/// A request or an answer has a certificate, and at most all keys of a tenant.
const MESSAGE_BYTES_MAX: usize = 8 << 10;

#[derive(Default)]
pub(crate) struct KeyRequests {
    /// By tenant, and by the public key of the request.
    tenants: BTreeMap<String, BTreeMap<Bytes, Waiting>>,
}

struct Waiting {
    request: wire::KeyRequest,
    asked_at: Monotonic,
    answer: Option<(Monotonic, wire::KeyAnswer)>,
}

impl Waiting {
    fn has_keys(&self) -> bool {
        self.answer.as_ref().is_some_and(|(_, answer)| answer.failure.is_empty())
    }
}

impl KeyRequests {
    /// Notes a request of a tenant that exists. Returns its answer if that is there.
    pub(crate) fn ask(
        &mut self,
        request: wire::KeyRequest,
        now: Monotonic,
    ) -> Result<Option<wire::KeyAnswer>, Failure> {
        if request.encoded_len() > MESSAGE_BYTES_MAX {
            return Err(InvalidInput::new("the request for keys is too long").into());
        }
        let requests = self.tenants.entry(request.tenant.clone()).or_default();
        requests.retain(|_, waiting| now.since(waiting.asked_at) < KEPT_FOR);
        let name = request.public_key.clone();
        if requests.len() >= TENANT_REQUESTS_MAX && !requests.contains_key(&name) {
            return Err(Failure::new(
                ErrorCode::Overloaded,
                "too many services of the tenant wait for its keys",
            ));
        }
        let waiting =
            requests.entry(name.clone()).or_insert(Waiting { request, asked_at: now, answer: None });
        waiting.asked_at = now;
        let has_waited = waiting.answer.as_ref().is_some_and(|(since, _)| now.since(*since) >= FAILURE_WAITS);
        if !waiting.has_keys() && !has_waited {
            return Ok(None);
        }
        Ok(requests.remove(&name).and_then(|waiting| waiting.answer).map(|(_, answer)| answer))
    }

    pub(crate) fn answer(&mut self, answer: wire::KeyAnswer, now: Monotonic) {
        let requests = self.tenants.get_mut(&answer.tenant);
        let Some(waiting) = requests.and_then(|requests| requests.get_mut(&answer.request_key)) else {
            return;
        };
        if waiting.has_keys() || answer.encoded_len() > MESSAGE_BYTES_MAX {
            return;
        }
        let since = waiting.answer.as_ref().map_or(now, |(since, _)| *since);
        waiting.answer = Some((since, answer));
    }

    /// A page of the requests that have no keys yet. Tenants take turns in it.
    pub(crate) fn waiting(&mut self, now: Monotonic) -> Vec<wire::KeyRequest> {
        self.tenants.retain(|_, requests| {
            requests.retain(|_, waiting| now.since(waiting.asked_at) < KEPT_FOR);
            !requests.is_empty()
        });
        let mut open = Vec::new();
        for requests in self.tenants.values() {
            open.extend(requests.values().filter(|waiting| !waiting.has_keys()).enumerate());
        }
        // Requests that no gateway can serve come last, so that they hide no others.
        open.sort_by_key(|(place, waiting)| (waiting.answer.is_some(), *place));
        open.into_iter().take(PAGE_MAX).map(|(_, waiting)| waiting.request.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(tenant: &str, number: usize) -> wire::KeyRequest {
        wire::KeyRequest {
            tenant: tenant.into(),
            public_key: number.to_string().into(),
            ..Default::default()
        }
    }

    /// The keys of a second gateway replace the failure of the first. A failure alone is passed on later.
    #[test]
    fn keys_are_preferred_to_a_failure() {
        let mut requests = KeyRequests::default();
        let now = Monotonic::default();
        let answer = |number: usize, failure: &str| wire::KeyAnswer {
            tenant: "t".into(),
            request_key: number.to_string().into(),
            failure: failure.into(),
            ..Default::default()
        };
        for number in [1, 2] {
            assert_eq!(requests.ask(request("t", number), now), Ok(None));
            requests.answer(answer(number, "no sealing key"), now);
            assert_eq!(requests.ask(request("t", number), now), Ok(None));
        }
        requests.answer(answer(1, ""), now);
        assert_eq!(requests.waiting(now), [request("t", 2)]);
        assert_eq!(requests.ask(request("t", 1), now), Ok(Some(answer(1, ""))));
        assert_eq!(
            requests.ask(request("t", 2), now.after(FAILURE_WAITS)),
            Ok(Some(answer(2, "no sealing key")))
        );
    }

    /// A tenant with many requests delays only itself, and its requests end.
    #[test]
    fn requests_are_bounded() {
        let mut requests = KeyRequests::default();
        let now = Monotonic::default();
        let taken = (0..1000).filter(|number| requests.ask(request("a", *number), now).is_ok()).count();
        assert_eq!(taken, TENANT_REQUESTS_MAX);
        requests.ask(request("b", 0), now).unwrap();
        assert_eq!(requests.waiting(now)[1], request("b", 0));
        assert_eq!(requests.waiting(now.after(KEPT_FOR)), []);
    }
}
