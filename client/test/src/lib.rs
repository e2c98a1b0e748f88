//! A real Cadole cluster for the tests of a service: three metadata servers, and six storage nodes in three racks.
//!
//! ```no_run
//! # async fn test() -> Result<(), Box<dyn std::error::Error>> {
//! let test = cadole_test::TestCluster::start().await?;
//! test.bucket().put("a", "some text").await?;
//! test.kill("rack-1").await?;
//! assert_eq!(test.bucket().get("a").await?.bytes().await?, "some text");
//! # Ok(())
//! # }
//! ```
//!
//! The daemons are processes of the program `cadoled`, which has to be in `PATH` or in the variable `CADOLED`. Each cluster has its own
//! ports on loopback, so tests can run in parallel.

#![allow(
    clippy::disallowed_methods,
    reason = "this crate starts real processes, and never runs in the simulator"
)]

use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cadole::{Bucket, Cluster, Config};
use proto::wire;

/// The time in which a leader has to be elected, and has to hear of all nodes, even on a busy machine.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
/// The majority of the three metadata servers.
const MAJORITY: usize = 2;

const HOW_TO_GET: &str = "install the Debian package `cadole`, or run `cargo install --locked --git URL cadole-cadoled` with the URL of \
                          this crate; or name the program in the variable CADOLED";

/// A cluster did not start, or did not follow a command.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// `cadoled` is not installed.
    #[error("cannot run {}: {reason}; {HOW_TO_GET}", program.display())]
    Missing {
        /// The program that was tried.
        program: OsString,
        /// The error of the operating system.
        reason: io::Error,
    },
    /// `cadoled` has failed with this message.
    #[error("test cluster: {0}")]
    Failed(String),
    /// The cluster runs, and the library cannot use it.
    #[error(transparent)]
    Client(#[from] cadole::Error),
}

/// A failed test prints this form.
impl std::fmt::Debug for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// A running cluster with the profile `rs-4-2`, the tenant `demo`, and the empty bucket `files`.
///
/// Dropping it kills the daemons and removes their data, also during a panic. So does the end of the test's process,
/// even by SIGKILL to its process group.
#[derive(Debug)]
pub struct TestCluster {
    cluster: Cluster,
    bucket: Bucket,
    supervisor: Supervisor,
}

/// The S3 gateway of a test cluster, and an access key with all rights of the tenant: see [`TestCluster::start_gateway`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gateway {
    /// The URL, such as `http://127.0.0.1:40123`. Requests name the bucket in their path.
    pub endpoint: String,
    /// The region in signatures.
    pub region: String,
    /// The id of the access key.
    pub access_key_id: String,
    /// Its secret.
    pub secret_access_key: String,
}

impl TestCluster {
    /// Starts a cluster, and waits until it serves. Its data is in the directory for temporary files.
    ///
    /// # Errors
    ///
    /// When `cadoled` is missing or older than 0.4.0, or a daemon does not start.
    pub async fn start() -> Result<Self, Error> {
        Self::start_with(
            std::env::var_os("CADOLED").filter(|path| !path.is_empty()).unwrap_or("cadoled".into()),
        )
        .await
    }

    /// Like [`start`](Self::start), with this `cadoled`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub async fn start_with(cadoled: impl AsRef<OsStr>) -> Result<Self, Error> {
        let cadoled = cadoled.as_ref().to_owned();
        let (supervisor, config) = blocking(|| Supervisor::start(cadoled)).await?;
        let cluster = Cluster::connect(config).await?;
        Ok(Self { bucket: cluster.bucket("files")?, cluster, supervisor })
    }

    /// The cluster, with the certificate and the rights of the tenant.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The bucket `files`. It works only while this value lives, so keep the `TestCluster` in a variable.
    pub fn bucket(&self) -> Bucket {
        self.bucket.clone()
    }

    /// The tenant's configuration file, for `CADOLE_CONFIG` of a service in another process.
    pub fn config_file(&self) -> PathBuf {
        config_file(self.directory())
    }

    /// The directory of the cluster. It has the `log` of each daemon, and `clusterctl.toml` for an operator.
    pub fn directory(&self) -> &Path {
        &self.supervisor.directory
    }

    /// Kills daemons with SIGKILL, and waits until they are gone: `rack-1` to `rack-3`, `node-1` to `node-6`, `meta-1` to `meta-3`,
    /// `nodes`, `metas` or `all`. A rack has two storage nodes. Without one rack, all objects can still be read and put.
    ///
    /// # Errors
    ///
    /// When the name selects no daemon.
    pub async fn kill(&self, daemons: &str) -> Result<(), Error> {
        self.run(&["kill", "--", daemons]).await.map(drop)
    }

    /// Starts killed daemons again with their data, and waits until they serve. The names are those of [`kill`](Self::kill).
    /// While fewer than two metadata servers run, nothing serves, and this only starts the daemons.
    ///
    /// # Errors
    ///
    /// When the name selects no daemon, or a daemon does not start, or does not serve within a minute.
    pub async fn restart(&self, daemons: &str) -> Result<(), Error> {
        self.run(&["start", "--", daemons]).await?;
        let listing = self.run(&["ps"]).await?;
        let running: Vec<&str> =
            listing.lines().filter_map(|line| Some(line.split_once(" runs ")?.0.trim())).collect();
        if running.iter().filter(|name| name.starts_with("meta-")).count() < MAJORITY {
            return Ok(());
        }
        tokio::time::timeout(RESTART_TIMEOUT, self.await_nodes(&running)).await.map_err(|_| {
            failed(format!(
                "the daemons do not serve a minute after their start: see the logs in {}",
                self.directory().display()
            ))
        })?
    }

    /// Stops daemons with SIGSTOP. Unlike killed ones, they keep their connections, so calls wait for them until their time is over.
    /// The names are those of [`kill`](Self::kill).
    ///
    /// # Errors
    ///
    /// When the name selects no daemon, or `cadoled` is older than 0.5.0.
    pub async fn pause(&self, daemons: &str) -> Result<(), Error> {
        self.run(&["pause", "--", daemons]).await.map(drop)
    }

    /// Lets paused daemons go on. They may need some seconds until they serve again.
    ///
    /// # Errors
    ///
    /// As [`pause`](Self::pause).
    pub async fn resume(&self, daemons: &str) -> Result<(), Error> {
        self.run(&["resume", "--", daemons]).await.map(drop)
    }

    /// The name of the metadata server that leads, such as `meta-2`. This waits for an election.
    ///
    /// # Errors
    ///
    /// When no server leads within 30 seconds.
    pub async fn leader(&self) -> Result<String, Error> {
        let status = self.operator().await?.client().admin().status().await.map_err(cadole::Error::from)?;
        Ok(format!("meta-{}", status.leader_id))
    }

    /// Starts the S3 gateway `s3-1`, unless it runs. The library needs a gateway for [encryption](Bucket::set_encryption), too.
    ///
    /// # Errors
    ///
    /// When the program `cadole-s3` does not lie beside `cadoled`, or `cadoled` is older than 0.5.0.
    pub async fn start_gateway(&self) -> Result<Gateway, Error> {
        self.run(&["gateway"]).await?;
        let variables = std::fs::read_to_string(self.directory().join("s3-1/env")).map_err(failed)?;
        let value = |name: &str| {
            let found =
                variables.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
            found.map(str::to_owned).ok_or_else(|| failed(format!("the settings of the gateway lack {name}")))
        };
        Ok(Gateway {
            endpoint: value("AWS_ENDPOINT_URL")?,
            region: value("AWS_DEFAULT_REGION")?,
            access_key_id: value("AWS_ACCESS_KEY_ID")?,
            secret_access_key: value("AWS_SECRET_ACCESS_KEY")?,
        })
    }

    async fn operator(&self) -> Result<Cluster, Error> {
        Ok(Cluster::connect(read_config(&self.directory().join("clusterctl.toml"))?).await?)
    }

    /// Waits until the leader counts the running nodes and their disks as up. Until then, it offers them to no put.
    async fn await_nodes(&self, running: &[&str]) -> Result<(), Error> {
        let operator = self.operator().await?;
        let is_awaited =
            |node: u32, health| health != wire::Health::Up && running.contains(&&*format!("node-{node}"));
        // The health of a disk does not include that of its node.
        let is_ready = |status: wire::GetStatusReply| {
            !status.nodes.iter().flat_map(|it| &it.node).any(|node| is_awaited(node.id, node.health()))
                && !status
                    .disks
                    .iter()
                    .flat_map(|it| &it.disk)
                    .any(|disk| is_awaited(disk.node, disk.health()))
        };
        loop {
            if operator.client().admin().status().await.is_ok_and(is_ready) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Runs a command of `cadoled dev`, and returns its output.
    async fn run(&self, words: &[&str]) -> Result<String, Error> {
        let mut command = dev(&self.supervisor.program, self.directory());
        command.args(words);
        let output = blocking(move || command.output().map_err(failed)).await?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            let said = String::from_utf8_lossy(&output.stderr);
            let is_old = said.contains("unrecognized subcommand");
            Err(if is_old {
                failed(format!("it is older than 0.5.0; {HOW_TO_GET}"))
            } else {
                failed(said.trim())
            })
        }
    }
}

/// The process of `cadoled dev --temporary`, which cleans up when its standard input is closed.
#[derive(Debug)]
struct Supervisor {
    program: OsString,
    directory: PathBuf,
    child: Child,
}

impl Supervisor {
    fn start(program: OsString) -> Result<(Self, Config), Error> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().subsec_nanos();
        let name =
            format!("cadole-test-{}-{}-{nanos}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let directory = std::path::absolute(std::env::temp_dir().join(name)).map_err(failed)?;
        let mut command = dev(&program, &directory);
        // With two disks each, the nodes of two racks have room for all shards of an object.
        command.args(["--temporary", "--base-port=0", "--disks=2"]);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let child = child.map_err(|reason| Error::Missing { program: program.clone(), reason })?;
        let mut supervisor = Self { program, directory, child };
        let stdout = supervisor.child.stdout.take();
        if stdout.and_then(|stdout| BufReader::new(stdout).lines().next()).is_none() {
            let mut said = String::new();
            supervisor
                .child
                .stderr
                .iter_mut()
                .try_for_each(|stderr| stderr.read_to_string(&mut said).map(drop))
                .map_err(failed)?;
            let is_old = said.contains("unexpected argument '--temporary'");
            return Err(failed(if is_old {
                format!("it is older than 0.4.0; {HOW_TO_GET}")
            } else {
                said.trim().to_owned()
            }));
        }
        let config = read_config(&config_file(&supervisor.directory))?;
        Ok((supervisor, config))
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // This closes the standard input first.
        drop(self.child.wait());
    }
}

fn dev(program: &OsStr, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.args(["dev", "--dir"]).arg(directory);
    command
}

fn config_file(directory: &Path) -> PathBuf {
    directory.join("service.toml")
}

/// `Config::open` would let variables such as `CADOLE_METAS` lead a test to another cluster.
fn read_config(path: &Path) -> Result<Config, Error> {
    let mut config: Config =
        toml::from_str(&std::fs::read_to_string(path).map_err(failed)?).map_err(failed)?;
    for file in [&mut config.tls.ca, &mut config.tls.certificate, &mut config.tls.key] {
        *file = path.parent().unwrap_or(path).join(&*file);
    }
    Ok(config)
}

fn failed(reason: impl ToString) -> Error {
    Error::Failed(reason.to_string())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(failed)?
}
