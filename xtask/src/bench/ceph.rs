//! A Ceph cluster on this machine, as a yardstick: one monitor, one manager and six OSDs, with the erasure code 4 + 2.
//!
//! The cluster has a configuration of its own and listens on loopback, so no existing cluster is touched. It has neither
//! authentication nor encryption, and Ceph's settings for SSDs. All three favour Ceph.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::Context;

use super::load::{Figures, Load, Workload, watched};
use super::{is_installed, wait_until};
use crate::run;

const OSDS: u32 = 6;
/// The pool in which Ceph's gateway keeps the bytes of objects. `rados bench` uses it, too.
const POOL: &str = "default.rgw.buckets.data";

/// A running cluster. Dropping it kills its daemons and removes its files.
pub(super) struct Ceph {
    dir: PathBuf,
    daemons: Vec<Child>,
}

impl Ceph {
    /// Starts a new cluster in `dir`; none if Ceph is not installed.
    pub(super) fn start(dir: &Path) -> anyhow::Result<Option<Self>> {
        if !["ceph-mon", "ceph-mgr", "ceph-osd", "rados", "radosgw"].into_iter().all(is_installed) {
            eprintln!(
                "no comparison with Ceph: install the packages ceph-mon, ceph-mgr, ceph-osd and radosgw"
            );
            return Ok(None);
        }
        eprintln!("starting Ceph");
        let mut ceph = Self { dir: dir.to_owned(), daemons: Vec::new() };
        let (cluster, monitor) = (uuid()?, format!("[v2:{}]", free_address()?));
        fs::create_dir_all(dir.join("mgr.a"))?;
        fs::write(dir.join("ceph.conf"), configuration(dir, &cluster, &monitor))?;
        ceph.run(&format!(
            "monmaptool --create --fsid {cluster} --enable-all-features --addv a {monitor} monmap"
        ))?;
        ceph.run("ceph-mon --mkfs -i a --monmap monmap")?;
        ceph.spawn("ceph-mon -i a", &[])?;
        ceph.spawn("ceph-mgr -i a", &[])?;
        for id in 0..OSDS {
            let uuid = uuid()?;
            fs::create_dir(dir.join(format!("osd.{id}")))?;
            ceph.run(&format!("ceph osd new {uuid} {id}"))?;
            ceph.run(&format!("ceph-osd -i {id} --mkfs --osd-uuid {uuid}"))?;
            ceph.spawn(&format!("ceph-osd -i {id}"), &[])?;
        }
        wait_until("all OSDs are up", || Ok(ceph.run("ceph osd stat")?.contains(&format!("{OSDS} up"))))?;
        ceph.run("ceph osd erasure-code-profile set coded plugin=isa k=4 m=2 crush-failure-domain=osd")?;
        ceph.run(&format!("ceph osd pool create {POOL} 32 32 erasure coded"))?;
        wait_until("Ceph's pool is clean", || {
            Ok(ceph
                .run(&format!("ceph pg ls-by-pool {POOL}"))
                .is_ok_and(|groups| groups.matches("active+clean").count() == 32))
        })?;
        Ok(Some(ceph))
    }

    /// Starts a gateway for HTTPS with one user, and returns its address.
    pub(super) fn start_gateway(
        &mut self,
        pem: &Path,
        (key, secret): (&str, &str),
    ) -> anyhow::Result<String> {
        self.run(&format!("radosgw-admin user create --uid=bench --display-name=bench --access-key={key} --secret-key={secret}"))?;
        let address = free_address()?;
        let frontend = format!("beast ssl_endpoint={address} ssl_certificate={}", pem.display());
        self.spawn("radosgw", &["--rgw-frontends", &frontend])?;
        Ok(address)
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.daemons.iter().map(Child::id).collect()
    }

    /// Runs `rados bench`. Gets read the objects of the last puts.
    pub(super) fn measure(&self, load: Load, workload: Workload, bytes: u32) -> anyhow::Result<Figures> {
        let Load { seconds, concurrency } = load;
        let mode = if workload == Workload::Put {
            format!("write -b {bytes}")
        } else {
            "rand --no-verify".to_owned()
        };
        let bench = format!("rados -p {POOL} bench {seconds} {mode} -t {concurrency} --no-cleanup");
        let (said, costs) = watched(&self.pids(), || self.run(&bench))?;
        let number = |key: &str| {
            let found = said.lines().find_map(|line| line.split_once(key)?.1.trim().parse::<f64>().ok());
            found.with_context(|| format!("rados bench printed no {key:?}"))
        };
        Ok(costs.figures(number(" made:")?, bytes, number("Total time run:")?))
    }

    fn run(&self, line: &str) -> anyhow::Result<String> {
        let output = self.command(line).output().with_context(|| format!("cannot start {line}"))?;
        anyhow::ensure!(
            output.status.success(),
            "{line} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn spawn(&mut self, line: &str, more: &[&str]) -> anyhow::Result<()> {
        let log = File::options().append(true).create(true).open(self.dir.join("daemons.log"))?;
        let daemon = self.command(line).arg("-f").args(more).stdout(log.try_clone()?).stderr(log).spawn()?;
        self.daemons.push(daemon);
        Ok(())
    }

    fn command(&self, line: &str) -> Command {
        let mut command = run::words(line);
        command.current_dir(&self.dir).env("CEPH_CONF", self.dir.join("ceph.conf")).env_remove("CEPH_ARGS");
        command
    }
}

impl Drop for Ceph {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            // The daemon may have ended already.
            let _ = daemon.kill().and_then(|()| daemon.wait());
        }
        // If this fails, the next run removes the files.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn configuration(dir: &Path, cluster: &str, monitor: &str) -> String {
    let dir = dir.display();
    format!(
        "[global]
fsid = {cluster}
mon host = {monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = {dir}
crash dir = {dir}
log file = {dir}/$name.log
mon cluster log file = {dir}/cluster.log
mon data = {dir}/$name
mgr data = {dir}/$name
osd data = {dir}/$name
rgw data = {dir}
mon data avail crit = 1
mon max pg per osd = 500
mgr initial modules = iostat
osd crush chooseleaf type = 0
osd pool default pg autoscale mode = off
osd memory target = 1073741824
osd op num shards = 8
osd op num threads per shard = 2
bluestore block size = 17179869184
bluestore debug enforce settings = ssd
"
    )
}

fn uuid() -> anyhow::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/uuid")?.trim().to_owned())
}

fn free_address() -> anyhow::Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
