//! A `cadoled meta` with a limit on its memory, which includes the page cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::Context;
use os::CredentialPaths;
use proto::ByteSize;
use rustix::fs::{Advice, fadvise};
use support::procfs;

use crate::Arguments;

/// The address of the first server is part of a filled state.
pub(crate) fn address(id: u64) -> String {
    format!("127.0.0.23:{}", 7100 + id)
}

/// A running server. Dropping it kills the process.
pub(crate) struct Server {
    process: Child,
    cgroup: Option<PathBuf>,
}

impl Server {
    /// Starts the server `id` on the directory `data`, none of which is in the page cache.
    pub(crate) fn start(
        arguments: &Arguments,
        id: u64,
        data: &Path,
        tls: &CredentialPaths,
    ) -> anyhow::Result<Self> {
        let CredentialPaths { ca, certificate, key } = tls;
        let listen = address(id);
        let cache = arguments.cache.map(|cache| format!("cache = {}", cache.0)).unwrap_or_default();
        let config = data.with_extension("toml");
        let text = format!(
            "[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {key:?}\n[meta]\nid = {id}\nlisten = {listen:?}\ndata = {data:?}\n{cache}\n"
        );
        fs::write(&config, text)?;
        fs::create_dir_all(data)?;
        for file in files(data)? {
            let file = File::open(file)?;
            file.sync_all()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
        let (mut command, cgroup) = limited(arguments.memory, id)?;
        let log = File::options().create(true).append(true).open(data.with_extension("log"))?;
        command.arg(&arguments.server).args(["meta", "--config"]).arg(config).stderr(log);
        let process =
            command.spawn().context("the memory cannot be limited without systemd-run: use --memory 0")?;
        Ok(Self { process, cgroup })
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.process.try_wait().is_ok_and(|status| status.is_some())
    }

    /// The processor time of the server; 0 when it has ended.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        procfs::cpu_seconds(self.process.id()).unwrap_or(0.0)
    }

    /// The resident memory now, and at most, in MiB.
    pub(crate) fn memory(&self) -> [u64; 2] {
        let pid = self.process.id();
        [procfs::resident_bytes(pid), procfs::resident_bytes_max(pid)].map(|bytes| bytes.unwrap_or(0) >> 20)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended by itself.
        drop(self.process.kill().and_then(|()| self.process.wait()));
        drop(self.cgroup.as_ref().map(fs::remove_dir));
    }
}

/// A command that runs its further arguments with this much memory, and the control group that was made for it.
fn limited(memory: ByteSize, id: u64) -> anyhow::Result<(Command, Option<PathBuf>)> {
    if memory.0 == 0 {
        return Ok((Command::new("env"), None));
    }
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let Some((_, own)) = groups.lines().find_map(|line| line.split_once(":memory:/")) else {
        // With the second version of control groups, systemd owns the hierarchy.
        let mut command = Command::new("systemd-run");
        command.args((!rustix::process::geteuid().is_root()).then_some("--user"));
        command.args([
            "--scope",
            "--quiet",
            "-p",
            "MemorySwapMax=0",
            "-p",
            &format!("MemoryMax={}", memory.0),
        ]);
        return Ok((command, None));
    };
    let cgroup =
        Path::new("/sys/fs/cgroup/memory").join(own).join(format!("cadole-{}-{id}", std::process::id()));
    let made = fs::create_dir_all(&cgroup)
        .and_then(|()| fs::write(cgroup.join("memory.limit_in_bytes"), memory.0.to_string()));
    made.with_context(|| {
        format!("cannot limit the memory in {}: run this as root, or use --memory 0", cgroup.display())
    })?;
    let mut command = Command::new("sh");
    command.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(cgroup.join("cgroup.procs"));
    Ok((command, Some(cgroup)))
}

/// The files of all stores in a data directory.
pub(crate) fn files(data: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for store in fs::read_dir(data)? {
        for file in fs::read_dir(store?.path()).into_iter().flatten() {
            files.push(file?.path());
        }
    }
    Ok(files)
}

/// Copies a data directory. The files of the tree never change, so they are linked.
pub(crate) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    for file in files(from)? {
        let copy = to.join(file.strip_prefix(from)?);
        fs::create_dir_all(copy.parent().context("no store")?)?;
        if file.extension().is_some_and(|extension| extension == "sst") {
            fs::hard_link(file, copy)?;
        } else {
            fs::copy(file, copy)?;
        }
    }
    Ok(())
}
