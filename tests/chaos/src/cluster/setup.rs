//! Installs and founds the cluster, with the steps of the manual.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use launcher::{Installer, MetaServer, S3Gateway, StorageNode};
use os::{CredentialPaths, Credentials, Host, HostOptions};
use proto::{Identity, MetaId, NodeId, wire};
use tokio::runtime::Handle;

use super::{Cluster, DEADLINE, Layout, Machine, Role, disks, network};
use crate::journal::Journal;
use crate::schedule::{DISKS, GATEWAYS, METAS, NODES, RACKS};
use crate::system::{retry, run, words};

/// The tenant of the load.
pub(crate) const TENANT: &str = "chaos";
/// The tenant of the user's command.
pub(crate) const GUEST: &str = "guest";
/// The secret of both access keys.
pub(crate) const SECRET: &str = "only-for-the-cluster-of-a-chaos-test";
pub(crate) const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);
/// Deleted objects are purged during the run.
pub(crate) const GRACE: &str = "protect grace 20s --yes";
/// A node cuts a small disk into small segments. With these, the light load often needs new segments, and meets full disks.
const FIRST_CAPACITY: &str = "32MiB";
const CAPACITY: &str = "1GiB";
/// With these values, disks become out and followers need snapshots within the time of a long fault.
const META_SETTINGS: &str = "[meta]\ndown_after_ms = 6000\nout_after_ms = 15000\nsnapshot_every_entries = 300\nlog_entries_kept = 100";
const GATEWAY_SETTINGS: &str = "[https]\ncertificate = 'viewer-https.crt'\nkey = 'viewer-https.key'";

/// The id of a tenant's access key.
pub(crate) fn access_key(tenant: &str) -> String {
    format!("CADOLETEST{}", tenant.to_uppercase())
}

impl Cluster {
    /// Creates the machines in `dir`, with one spare machine for a metadata server.
    pub(crate) fn create(
        dir: &Path,
        programs: PathBuf,
        layout: Layout,
        is_isolated: bool,
        journal: Arc<Journal>,
        runtime: Handle,
    ) -> anyhow::Result<Self> {
        let images = is_isolated.then(|| dir.join("images"));
        // On loopback, each run has its own addresses, so that runs can share a machine.
        let [low, high, ..] = std::process::id().to_le_bytes();
        let mut subnet = format!("127.{}.{low}", high.max(1));
        if let Some(images) = &images {
            fs::create_dir(images)?;
            run(words("mount -t tmpfs images").arg(images))?;
            // libfaketime leaves files there, which are named after process ids.
            run(&mut words("mount -t tmpfs shared /dev/shm"))?;
            network::create()?;
            network::SUBNET.clone_into(&mut subnet);
        }
        let mut machines = Vec::new();
        for (role, count, first) in
            [(Role::Meta, METAS + 1, 10), (Role::Node, NODES, 20), (Role::Gateway, GATEWAYS, 30)]
        {
            for number in 1..=u8::try_from(count)? {
                let machine = Machine::create(
                    role,
                    number,
                    format!("{subnet}.{}", first + number),
                    dir,
                    images.as_deref(),
                )?;
                machine.install(&programs);
                machines.push(machine);
            }
        }
        let metas = machines.iter().filter(|machine| machine.role == Role::Meta);
        let installer = Installer::create(dir, metas.map(Machine::address).collect())?;
        let (operator, leader) = Default::default();
        Ok(Self {
            layout,
            dir: dir.to_owned(),
            programs,
            machines,
            is_isolated,
            journal,
            runtime,
            installer,
            operator,
            leader,
        })
    }

    /// Installs the programs of a released version on all machines. Returns whether the version has gateways.
    pub(crate) fn install_release(&self, release: &Path) -> anyhow::Result<bool> {
        let programs = self.dir.join("released");
        fs::create_dir(&programs)?;
        let has_gateways = release.join("cadole-s3.zst").exists();
        for name in ["cadoled"].into_iter().chain(has_gateways.then_some("cadole-s3")) {
            run(words("zstd --decompress -o")
                .arg(programs.join(name))
                .arg(release.join(format!("{name}.zst"))))?;
            fs::set_permissions(programs.join(name), fs::Permissions::from_mode(0o755))?;
        }
        self.machines.iter().for_each(|machine| machine.install(&programs));
        Ok(has_gateways)
    }

    pub(crate) fn create_profile(&self, name: &str) -> anyhow::Result<()> {
        retry(DEADLINE, || {
            Ok(self.runtime.block_on(self.admin()?.create_profile(profile(self.layout, name)))?)
        })
        .map(drop)
    }

    /// Starts the metadata servers and the nodes, and creates the profile, the tenants and their buckets.
    pub(crate) fn found(&self) -> anyhow::Result<()> {
        let metas: Vec<&Machine> = self.of(Role::Meta).take(METAS).collect();
        metas.iter().copied().chain(self.of(Role::Node)).try_for_each(|machine| self.commission(machine))?;
        self.installer.client(format!("{GUEST}.toml"), &format!("tenant/{GUEST}").parse()?, GUEST)?;
        self.installer.client("operator.toml", &"operator/alice".parse()?, TENANT)?;
        let operator = self.dir.join("operator.toml");
        fs::write(&operator, fs::read_to_string(&operator)? + "[s3]\nsealing_key = 'sealing.key'\n")?;
        // Released gateways read only the first format of the file.
        let is_released = self.dir.join("released/cadole-s3").exists();
        self.clusterctl(if is_released {
            "s3 sealing-key sealing.key"
        } else {
            "s3 sealing-key create sealing.key"
        })?;
        self.clusterctl("meta backup-key backup.key")?;
        let members: Vec<String> =
            metas.iter().map(|meta| format!("{}={}", meta.id(), meta.address())).collect();
        self.operate(&format!("meta bootstrap {}", members.join(" ")))?;
        let operator = self.connect("operator/monitor", Duration::from_secs(2))?;
        self.operator.get_or_init(|| operator);
        retry(DEADLINE, || {
            ensure!(disks(&self.status()?).count() == NODES * DISKS, "not all disks have registered");
            Ok(())
        })?;
        for node in self.of(Role::Node) {
            node.restart(|| node.daemon.set(&format!("node.disk.capacity = {CAPACITY:?}")))?;
        }
        self.wait_until_whole()?;
        let [profile, _] = self.layout.profiles();
        self.create_profile(profile)?;
        for (tenant, buckets) in
            [(TENANT, &["plain", "versioned", "unversioned", "salvaged"][..]), (GUEST, &["files"])]
        {
            self.operate(&format!("tenant create {tenant}"))?;
            for bucket in buckets {
                self.operate(&format!("--tenant {tenant} bucket create {bucket} --profile {profile}"))?;
            }
        }
        Ok(())
    }

    /// Sets up object lock, the access keys and the gateways, all of which need level 2.
    pub(crate) fn start_gateways(&self) -> anyhow::Result<()> {
        fs::write(self.dir.join("secret"), SECRET)?;
        self.operate(GRACE)?;
        self.operate("lock bucket versioned --yes")?;
        for tenant in [TENANT, GUEST] {
            self.operate(&format!(
                "--tenant {tenant} s3 key add --import {} --secret-file secret",
                access_key(tenant)
            ))?;
        }
        self.of(Role::Gateway).try_for_each(|gateway| self.commission(gateway))
    }

    /// Gives a machine its certificate and its configuration, and starts its daemon.
    pub(crate) fn commission(&self, machine: &Machine) -> anyhow::Result<()> {
        let (id, address) = (machine.id(), machine.address());
        match machine.role {
            Role::Meta => self
                .installer
                .meta(&machine.name, &MetaServer { id: MetaId(id), address })?
                .set(META_SETTINGS)?,
            Role::Node => {
                let rack =
                    format!("rack-{}", if self.layout == Layout::Sites { id } else { place_of_node(id) })
                        .parse()?;
                let node = StorageNode { id: NodeId(id.try_into()?), rack, address };
                let settings = format!(
                    "[node]\nonly_mounted = {}\ndisk.capacity = {FIRST_CAPACITY:?}",
                    self.is_isolated
                );
                self.installer.node(&node, DISKS.try_into()?)?.set(&settings)?;
            }
            Role::Gateway => {
                let names = std::slice::from_ref(&machine.ip);
                self.installer
                    .authority()
                    .issue(&"viewer/https".parse()?, VALIDITY, names)?
                    .write(&machine.home)?;
                let gateway = S3Gateway { name: machine.name.clone(), address };
                self.installer
                    .gateway(&gateway, self.layout.profiles()[0], "../sealing.key")?
                    .set(GATEWAY_SETTINGS)?;
            }
        }
        if self.layout == Layout::Sites {
            machine.daemon.set(&match machine.role {
                // The spare server stands at a fourth site.
                Role::Meta => format!("meta.site = 'site-{id}'\nmeta.rack = 'servers'"),
                Role::Node => format!("node.site = 'site-{}'", place_of_node(id)),
                Role::Gateway => format!("site = 'site-{id}'"),
            })?;
        }
        machine.set_in_service(true);
        machine.start()
    }

    /// Issues a certificate, whose files replace the holder's earlier ones.
    pub(crate) fn issue(&self, identity: &Identity, validity: Duration) -> anyhow::Result<CredentialPaths> {
        self.installer.issue(identity, validity)
    }

    /// Connects a new client of the library.
    pub(crate) fn connect(&self, identity: &str, timeout: Duration) -> anyhow::Result<client::Cluster<Host>> {
        let credentials = Credentials::load(&self.issue(&identity.parse()?, VALIDITY)?)?;
        let connect = async || {
            let options = client::Options { timeout, ..client::Options::new(self.meta_addresses()) };
            Ok(client::Cluster::connect(Host::start(HostOptions::new(credentials.clone()))?, options).await?)
        };
        retry(DEADLINE, || self.runtime.block_on(connect())).context("cannot connect to the cluster")
    }

    /// Removes the large files. The daemons must have ended.
    pub(crate) fn remove_data(&self) {
        let volumes =
            self.machines.iter().flat_map(|machine| &machine.volumes).filter(|volume| volume.image.is_none());
        for dir in volumes.map(|volume| volume.path.clone()).chain([self.dir.join("released")]) {
            // Files that are left only take space.
            let _ = fs::remove_dir_all(dir);
        }
    }

    fn meta_addresses(&self) -> Vec<String> {
        self.of(Role::Meta).map(Machine::address).collect()
    }
}

/// The number of a node's rack or site, from 1.
fn place_of_node(id: u64) -> u64 {
    (id - 1) / (NODES / RACKS) as u64 + 1
}

/// With small shards and few groups, a light load has objects of several stripes, and objects in each slot.
fn profile(layout: Layout, name: &str) -> wire::CreateProfile {
    let (k, m, failure_domain, further_disks) = match layout {
        Layout::Racks => (4, 2, wire::Domain::Rack, 0),
        Layout::Sites => (3, 3, wire::Domain::Site, 1),
    };
    wire::CreateProfile {
        name: name.to_owned(),
        k: if name == layout.profiles()[0] { k } else { k - 1 },
        m,
        further_disks,
        shard_bytes: 64 << 10,
        failure_domain: failure_domain.into(),
        slots_per_disk: 16,
        ..Default::default()
    }
}
