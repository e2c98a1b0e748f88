//! The answers to a session's latest forms. A browser shows the answer to the second click, which must have the secret, too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use proto::wire::PortalProblem;
use proto::wire::portal_reply::Answer;

use super::sessions::locked;
use crate::failure::Failure;

/// After this time, the portal has forgotten an answer with its secret.
const KEPT: Duration = Duration::from_secs(60);

type Slot = tokio::sync::Mutex<Option<Answer>>;

/// The answers by the id of their form.
#[derive(Default)]
pub(crate) struct Answers(Mutex<BTreeMap<u64, Weak<Slot>>>);

impl Answers {
    /// Makes the call of a form, unless it has just succeeded. The call goes on if the browser drops its request.
    pub(crate) async fn once(
        &self,
        form_id: u64,
        call: impl Future<Output = Result<Answer, Failure>> + Send + 'static,
    ) -> Result<Answer, Failure> {
        let slot = self.slot(form_id);
        let mut known = slot.clone().lock_owned().await;
        if let Some(answer) = known.clone() {
            return Ok(answer);
        }
        let called = tokio::spawn(async move {
            let answer = call.await?;
            *known = Some(answer.clone());
            tokio::spawn(async move {
                tokio::time::sleep(KEPT).await;
                slot.lock().await.take();
            });
            Ok(answer)
        });
        called.await.unwrap_or_else(|_| Err(PortalProblem::Unavailable.into()))
    }

    fn slot(&self, form_id: u64) -> Arc<Slot> {
        let mut slots = locked(&self.0);
        slots.retain(|_, slot| slot.strong_count() > 0);
        let slot = slots.get(&form_id).and_then(Weak::upgrade).unwrap_or_default();
        slots.insert(form_id, Arc::downgrade(&slot));
        slot
    }
}
