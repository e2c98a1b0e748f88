//! The commands for sealing keys and tenant keys. `docs/encryption.md` is their manual.

use anyhow::Context;
use keys::{KeyId, TenantKeychain};
use proto::wire::change_request::Change;

use crate::shared::key_file::KeyFile;
use crate::shared::output::note;
use crate::shared::session::Session;
use crate::tenant::erase;

/// Prepares the approval of a change of keys. The cluster cannot tell a wrap from garbage, so the second operator opens each one.
pub(crate) async fn review(session: &Session, change: &Change) -> anyhow::Result<()> {
    const NEEDS_FILE: &str =
        "do not approve this request until your copy of the newest sealing key file opens its keys";
    let ring = || KeyFile::configured(session).map(|file| file.ring).context(NEEDS_FILE);
    match change {
        Change::RetireSealingKeys(asked) => {
            let checked =
                keys::rotation::retirement(&session.connect().await?, &ring()?).await.context(NEEDS_FILE)?;
            anyhow::ensure!(
                checked == *asked,
                "the keys have changed since the request: reject it, and repeat `clusterctl s3 sealing-key rotate`"
            );
            note("your sealing key file opens all wraps that replace older ones");
        }
        Change::UndoErasure(undo) => {
            for key in &undo.keys {
                TenantKeychain::new(ring()?).add(&undo.tenant, key).context(NEEDS_FILE)?;
            }
        }
        Change::EraseTenant(erase) => {
            erase::Plan::read(&session.connect().await?, &erase.tenant.parse()?, |key| {
                erase.keys.contains(&key.id)
            })
            .await?
            .text()
            .lines()
            .for_each(note);
        }
        _ => {}
    }
    Ok(())
}

/// The ids as operators type them.
pub(crate) fn names(ids: impl IntoIterator<Item = u64>) -> Vec<String> {
    ids.into_iter().map(|id| KeyId(id).to_string()).collect()
}
