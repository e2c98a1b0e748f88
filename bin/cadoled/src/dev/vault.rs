//! The second site of `cadoled dev --vault`: another development cluster, with its own authority, and a puller.
//!
//! ```text
//! DIR/reader.toml  importer.toml          a reader and an importer of the source; the importer is for a failback
//! DIR/vault/reader.toml  importer.toml    the same for the vault
//! DIR/vault/puller/  log  pid
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use launcher::{Layout, PULLER};
use proto::wire::SitePhase;

use super::{Access, BUCKET, SAMPLE, TENANT, connect, word};

/// The directory of the vault of the cluster in `source`.
pub(super) fn directory(source: &Path) -> PathBuf {
    source.join("vault")
}

/// Makes the second site a vault, unless it is or was one: a restart must not undo a take-over. Returns whether it needs a
/// puller.
pub(super) async fn follow(cadoled: &Path, source: &Path) -> anyhow::Result<bool> {
    let dir = directory(source);
    for (site, own, other) in [(source, "main", "vault-1"), (&dir, "vault-1", "main")] {
        configure(site, "reader", other)?;
        configure(site, "importer", own)?;
    }
    fs::create_dir_all(dir.join(PULLER))?;
    let status = connect(&dir, &Layout::open(&dir)?).await?.admin().status().await?;
    if let Some(row) = status.sites.and_then(|sites| sites.vault) {
        return Ok(matches!(row.phase(), SitePhase::Converting | SitePhase::Following));
    }
    let mut command = Command::new(cadoled.with_file_name("clusterctl"));
    command.arg("--config").arg(Layout::clusterctl_config(&dir));
    command.args(["vault", "follow", "--yes"]).arg(source.join("reader.toml"));
    let output = tokio::task::spawn_blocking(move || command.output()).await?;
    let output = output.with_context(|| format!("cannot start `clusterctl` beside {}", cadoled.display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(true)
}

/// Issues a certificate, and writes `ROLE.toml` for it, unless that file exists.
fn configure(dir: &Path, role: &str, name: &str) -> anyhow::Result<()> {
    let file = format!("{role}.toml");
    if dir.join(&file).exists() {
        return Ok(());
    }
    Layout::open(dir)?.installer(dir)?.client(file, &format!("{role}/{name}").parse()?, TENANT)
}

/// The commands to try, as paragraphs.
pub(super) fn commands(source: &Path, gateway: &Access, follows: bool) -> String {
    let steps = if follows {
        format!(
            "\x20 clusterctl object put {SAMPLE} {BUCKET}/copied\n\
             \x20 clusterctl --config \"$VAULT\"/importer.toml vault pull --from \"$MAIN\"/reader.toml --once\n\
             \x20 clusterctl --config \"$VAULT\"/clusterctl.toml vault status\n\
             \x20 clusterctl --config \"$VAULT\"/clusterctl.toml vault drill --sealing-key \"$VAULT\"/s3-1/sealing.key\n\
             \x20 clusterctl vault restore {BUCKET} --from \"$VAULT\"/reader.toml --into restored --yes\n\
             \x20 cadoled dev --dir \"$MAIN\" kill all\n\
             \x20 clusterctl --config \"$VAULT\"/clusterctl.toml vault take-over --yes\n"
        )
    } else {
        "  clusterctl --config \"$VAULT\"/clusterctl.toml vault status\n".to_owned()
    };
    let state = if follows {
        "is its vault, and pulls every ten seconds"
    } else {
        "has taken over (for a new vault, stop and remove $VAULT)"
    };
    format!(
        "a second site {state}; try, in the same terminal:\n\
         \x20 MAIN={}; VAULT=$MAIN/vault\n\
         {steps}\
         \x20 clusterctl --config \"$VAULT\"/clusterctl.toml object get {BUCKET}/copied -\n\n\
         after a take-over, its gateway accepts the same access key:\n\
         \x20 . \"$VAULT\"/s3-1/env\n\
         \x20 aws --endpoint-url http://{} s3 ls s3://{BUCKET}/\n\n",
        word(source),
        gateway.address
    )
}
