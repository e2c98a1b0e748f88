//! One step of the check that ends a recovery. Only a gateway can read the shards, so the metadata service leaves that to it.

use std::time::Duration;

use client::read_back::{Depth, ReadBack, Selection};
use env::{Clock, Env};
use proto::TenantName;
use proto::wire::{PortalCheck, PortalChecked, PortalPlace, PortalProblem};

use super::{Portal, Result, unavailable};

/// A step begins no further page after this time, or after these pages.
const STEP_TIME: Duration = Duration::from_secs(3);
const STEP_PAGES: usize = 1_000;
/// The unreadable versions that a step names. It counts all of them.
const EXAMPLES_MAX: usize = 20;

impl<E: Env> Portal<E> {
    /// Completes the answer of the metadata service.
    pub(super) async fn read_back(
        &self,
        tenant: &TenantName,
        check: PortalCheck,
        mut checked: PortalChecked,
    ) -> Result<PortalChecked> {
        let Ok(_turn) = self.checks.try_acquire() else {
            return Err(
                PortalProblem::RateLimited.because("too many checks are under way: try again in a moment")
            );
        };
        let PortalCheck { bucket, prefix, is_key, only_current, after, .. } = check;
        let selection = Selection { tenant: tenant.to_string(), bucket, prefix, is_key, only_current };
        let mut reader =
            ReadBack::new(self.gateway.cluster(), selection, Depth::Ends).await.map_err(unavailable)?;
        reader.in_short_steps(after.as_ref());
        let clock = self.gateway.env().clock();
        let began = clock.now();
        for _ in 0..STEP_PAGES {
            let Some(unreadable) = reader.next().await.map_err(unavailable)? else { break };
            checked.unreadable += unreadable.len() as u64;
            checked.examples.extend(unreadable.into_iter().map(|it| PortalPlace {
                bucket: it.of.bucket,
                key: it.object.key,
                version: it.object.version,
            }));
            checked.examples.truncate(EXAMPLES_MAX);
            if clock.now().since(began) > STEP_TIME {
                break;
            }
        }
        Ok(PortalChecked { versions: reader.findings.versions.versions, next: reader.place(), ..checked })
    }
}
