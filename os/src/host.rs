//! The host, which bundles all parts of this crate.

#[cfg(feature = "daemon")]
use std::path::PathBuf;

use env::{Env, NetError};

use crate::clock::OsClock;
use crate::credentials::{Credentials, CredentialsError};
#[cfg(feature = "daemon")]
use crate::disk::EngineChoice;
use crate::net::OsNet;
use crate::renewal;
use crate::rng::OsRng;
use crate::spawn::OsSpawn;
#[cfg(feature = "daemon")]
use crate::storage::Storage;

/// The configuration of a host.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// The credentials of this process.
    pub credentials: Credentials,
    /// The directory of the key-value stores; without it there are none.
    #[cfg(feature = "daemon")]
    pub kv_directory: Option<PathBuf>,
    /// The engine that serves the disks.
    #[cfg(feature = "daemon")]
    pub disk_engine: EngineChoice,
    /// Only mount points are accepted as disks, and no other directories.
    #[cfg(feature = "daemon")]
    pub only_mounted: bool,
}

impl HostOptions {
    /// A host without key-value stores.
    pub fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            #[cfg(feature = "daemon")]
            kv_directory: None,
            #[cfg(feature = "daemon")]
            disk_engine: EngineChoice::default(),
            #[cfg(feature = "daemon")]
            only_mounted: false,
        }
    }
}

#[cfg(feature = "daemon")]
impl HostOptions {
    /// Sets the directory of the key-value stores.
    #[must_use]
    pub fn kv_directory(self, directory: impl Into<PathBuf>) -> Self {
        Self { kv_directory: Some(directory.into()), ..self }
    }

    /// Sets the engine that serves the disks.
    #[must_use]
    pub fn disk_engine(self, engine: EngineChoice) -> Self {
        Self { disk_engine: engine, ..self }
    }

    /// Sets whether disks have to be mount points.
    #[must_use]
    pub fn only_mounted(self, only_mounted: bool) -> Self {
        Self { only_mounted, ..self }
    }
}

/// Why a host cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The network cannot start.
    #[error(transparent)]
    Net(#[from] NetError),
}

/// This machine, under one certificate. Clones share one host.
#[derive(Clone)]
pub struct Host {
    clock: OsClock,
    rng: OsRng,
    spawn: OsSpawn,
    net: OsNet,
    #[cfg(feature = "daemon")]
    pub(crate) storage: Storage,
}

impl Host {
    /// Starts the host. Must be called within a tokio runtime, to which its tasks then belong.
    ///
    /// From then on, the log warns daily when the certificate ends within 30 days. A certificate that was renewed on
    /// disk is used within an hour, or as soon as the metadata service refuses the old one.
    ///
    /// # Errors
    ///
    /// When no socket can be opened.
    pub fn start(options: HostOptions) -> Result<Self, StartError> {
        #[cfg(feature = "daemon")]
        let storage = Storage::new(&options, None);
        Ok(Self {
            net: start_net(options.credentials)?,
            clock: OsClock::new(),
            rng: OsRng::new(),
            spawn: OsSpawn::new(),
            #[cfg(feature = "daemon")]
            storage,
        })
    }

    /// As [`start`](Self::start), with a limit in bytes for the memory in which all key-value stores together keep
    /// blocks of their files. The limit of open files is raised, too, because stores and connections need many.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    #[cfg(feature = "daemon")]
    pub fn start_caching(options: HostOptions, bytes: usize) -> Result<Self, StartError> {
        crate::limits::raise_open_files();
        let storage = Storage::new(&options, Some(bytes));
        Ok(Self { storage, ..Self::start(options)? })
    }

    /// Starts a host for a library in a program of other authors. Its connections and tasks belong to a runtime of its own, so it can
    /// be started and dropped anywhere. A task that panics is logged, and the process goes on.
    ///
    /// # Errors
    ///
    /// When no socket can be opened, or no thread can be started.
    pub fn start_for_library(options: HostOptions) -> Result<Self, StartError> {
        let runtime = crate::own_runtime::start().map_err(|error| NetError::CannotListen {
            address: "any address".to_owned(),
            reason: format!("the threads of the library cannot start: {error}"),
        })?;
        let _entered = runtime.enter();
        let host = Self { spawn: OsSpawn::for_library(), ..Self::start(options)? };
        host.net.use_own_runtime();
        Ok(host)
    }

    /// Replaces the certificate for new connections. Existing connections go on.
    ///
    /// # Errors
    ///
    /// When the certificate belongs to another holder. Then nothing changes.
    pub fn replace_certificate(&self, credentials: &Credentials) -> Result<(), CredentialsError> {
        self.net.credentials().check_successor(credentials)?;
        self.net.renew(credentials.clone()).map_err(|reason| credentials.unusable(reason))
    }

    /// Adapts the host to a library in a program of other authors: a task that panics is logged, and the process goes
    /// on.
    #[must_use]
    pub fn surviving_panics(self) -> Self {
        Self { spawn: OsSpawn::surviving_panics(), ..self }
    }

    /// Reads the certificate, its key and the authority from their files again. New connections in both directions
    /// use them, and existing connections go on. Returns whether they have changed.
    ///
    /// # Errors
    ///
    /// When the files cannot be used, for example while only one of them has been replaced. Then nothing changes.
    pub async fn renew_certificate(&self) -> Result<bool, CredentialsError> {
        renewal::renew(&self.clock, &self.net).await
    }

    /// Closes all connections and listeners, and notifies the peers. This has to be the last call: data that was sent
    /// and has not arrived is lost. Takes at most a second.
    pub async fn stop(&self) {
        self.net.stop().await;
    }
}

fn start_net(credentials: Credentials) -> Result<OsNet, NetError> {
    let net = OsNet::start(credentials)?;
    tokio::spawn(renewal::watch(OsClock::new(), net.downgrade()));
    Ok(net)
}

impl Env for Host {
    type Clock = OsClock;
    type Rng = OsRng;
    type Spawn = OsSpawn;
    type Net = OsNet;

    fn clock(&self) -> &OsClock {
        &self.clock
    }

    fn rng(&self) -> &OsRng {
        &self.rng
    }

    fn spawn(&self) -> &OsSpawn {
        &self.spawn
    }

    fn net(&self) -> &OsNet {
        &self.net
    }
}
