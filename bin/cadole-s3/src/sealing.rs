//! The file with the sealing keys. A gateway reads it again while it serves, so a rotation needs no restart.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use keys::SealingKeyRing;
use os::Host;
use proto::text::with_causes;
use s3::Gateway;
use tracing::{error, info};

const READ_EVERY: Duration = Duration::from_millis(500);

pub(crate) fn read(file: &Path) -> anyhow::Result<SealingKeyRing> {
    let made = "`clusterctl s3 sealing-key create FILE` creates the key, once for each cluster";
    let text = os::text::read(file).with_context(|| format!("{}: cannot be read; {made}", file.display()))?;
    SealingKeyRing::parse(&text).with_context(|| file.display().to_string())
}

/// Gives the gateway each new content of the file. A content counts once it is read twice, because the file may be half copied.
pub(crate) async fn follow(file: &Path, gateway: &Gateway<Host>) -> Infallible {
    let (mut taken, mut seen) = (Ok(gateway.ring()), Ok(gateway.ring()));
    loop {
        tokio::time::sleep(READ_EVERY).await;
        let path = file.to_owned();
        let Ok(found) = tokio::task::spawn_blocking(move || read(&path)).await else { continue };
        let found = found.map_err(|error| with_causes(error.as_ref()));
        if found == seen && found != taken {
            match &found {
                Ok(ring) => {
                    gateway.set_ring(ring.clone());
                    info!(keys = ring.keys().len(), "sealing keys reloaded");
                }
                Err(error) => {
                    error!(%error, "the sealing key file cannot be used; the gateway keeps its keys")
                }
            }
            taken.clone_from(&found);
        }
        seen = found;
    }
}
