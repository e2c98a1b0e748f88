//! The API that the features of `os` add in 0.3.0. `tests/released-api-3` has the rest, and explains the rules.

// The compiler is the test, so nothing is called.
#![allow(dead_code, unreachable_code, clippy::extra_unused_type_parameters)]

#[path = "../../../released-api-3/src/signature.rs"]
mod signature;

use std::convert::Infallible;
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use env::{DaemonEnv, Disk, DiskFile, Disks, Histogram, Kv, KvRead, Kvs, Snapshots};
use os::ca::{Authority, AuthorityError, Issued, Token};
use os::disk::{EngineChoice, OsDisk, OsDisks, OsFile};
use os::flush_times::FlushTimes;
use os::http::{Exchange, Limits, Server};
use os::kv::{OsKv, OsKvs};
use os::power::{Measured, PowerSensors};
use os::{Certificate, CredentialPaths, Credentials, Host, HostOptions, StartError};
use proto::{Identity, InvalidInput};
use tokio::net::TcpListener;

use signature::{any, is, send};

fn host() {
    fn has_traits<T: DaemonEnv>() {}
    has_traits::<Host>();
    is::<Result<Host, StartError>>(Host::start_caching(any::<HostOptions>(), any::<usize>()));
}

fn host_options() {
    is(HostOptions {
        credentials: any::<Credentials>(),
        kv_directory: any::<Option<PathBuf>>(),
        disk_engine: any::<EngineChoice>(),
        only_mounted: any::<bool>(),
    });
    is::<HostOptions>(any::<HostOptions>().disk_engine(any::<EngineChoice>()));
    is::<HostOptions>(any::<HostOptions>().only_mounted(any::<bool>()));
}

fn host_options_kv_directory(host_options: HostOptions, directory: impl Into<PathBuf>) -> HostOptions {
    host_options.kv_directory(directory)
}

fn authority() {
    fn has_traits<T: Send + Sync>() {}
    has_traits::<Authority>();
    is::<Result<Token, AuthorityError>>(any::<&Authority>().token(
        any::<&Identity>(),
        any::<&str>(),
        any::<Duration>(),
        any::<Duration>(),
    ));
    is::<Result<Authority, AuthorityError>>(Authority::init(any::<&Path>()));
    is::<Result<Authority, AuthorityError>>(Authority::open(any::<&Path>()));
    is::<&str>(any::<&Authority>().certificate_pem());
    is::<Result<Issued, AuthorityError>>(any::<&Authority>().issue(
        any::<&Identity>(),
        any::<Duration>(),
        any::<&[String]>(),
    ));
    is::<Result<Issued, AuthorityError>>(any::<&Authority>().issue_at(
        any::<&Identity>(),
        any::<SystemTime>(),
        any::<Duration>(),
    ));
    is::<Result<Vec<Certificate>, AuthorityError>>(any::<&Authority>().issued());
}

fn authority_error() {
    fn has_traits<T: Send + Sync + Debug + std::error::Error + Display>() {}
    has_traits::<AuthorityError>();
    match any::<AuthorityError>() {
        AuthorityError::Exists { path } => is::<PathBuf>(path),
        AuthorityError::Missing { path } => is::<PathBuf>(path),
        AuthorityError::Io { path, error } => is::<(PathBuf, std::io::Error)>((path, error)),
        AuthorityError::Invalid { path, reason } => is::<(PathBuf, String)>((path, reason)),
        AuthorityError::Remote { address, reason } => is::<(String, String)>((address, reason)),
        AuthorityError::Refused { identity, reason } => is::<(Identity, String)>((identity, reason)),
    }
}

fn issued() {
    fn has_traits<T: Send + Sync>() {}
    has_traits::<Issued>();
    is(Issued {
        identity: any::<Identity>(),
        ca_pem: any::<String>(),
        certificate_pem: any::<String>(),
        key_pem: any::<String>(),
    });
    is::<Result<CredentialPaths, AuthorityError>>(any::<&Issued>().write(any::<&Path>()));
}

fn token() {
    fn has_traits<T: Send + Sync + Clone + PartialEq + Eq + Display + FromStr<Err = InvalidInput>>() {}
    has_traits::<Token>();
    is::<Identity>(any::<Token>().identity);
    is::<String>(any::<Token>().address);
}

async fn ca_module() {
    is::<Result<(), AuthorityError>>(send(os::ca::join(any::<&Token>(), any::<&CredentialPaths>())).await);
    is::<Result<(), AuthorityError>>(send(os::ca::renew(any::<&str>(), any::<&Credentials>())).await);
    is::<Result<(), AuthorityError>>(os::ca::replace(any::<&Path>(), any::<&[u8]>(), any::<u32>()));
    is::<Infallible>(send(os::ca::serve(any::<Authority>(), any::<TcpListener>())).await);
}

fn engine_choice() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + PartialEq + Eq>() {}
    has_traits::<EngineChoice>();
    match any::<EngineChoice>() {
        EngineChoice::Best => {}
        EngineChoice::Threads => {}
    }
}

fn os_disk() {
    fn has_traits<T: Send + Sync + Clone + Debug + Disk>() {}
    has_traits::<OsDisk>();
}

fn os_disks() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + Disks>() {}
    has_traits::<OsDisks>();
    is::<OsDisks>(OsDisks::new(any::<EngineChoice>()));
    is::<OsDisks>(any::<OsDisks>().only_mounted());
}

fn os_file() {
    fn has_traits<T: Send + Sync + Clone + Debug + AsRawFd + DiskFile>() {}
    has_traits::<OsFile>();
}

fn disk_module() {
    is::<std::io::Result<bool>>(os::disk::is_mount_point(any::<&Path>()));
}

fn flush_times() {
    fn has_traits<T: Send + Sync + Debug + Default>() {}
    has_traits::<FlushTimes>();
    is::<[&FlushTimes; 2]>([&os::flush_times::DISKS, &os::flush_times::STORES]);
    is::<Histogram>(any::<&FlushTimes>().histogram());
}

fn exchange() {
    fn has_traits<T: Send + Sync + Clone>() {}
    has_traits::<Exchange>();
}

fn exchange_admit(exchange: &Exchange, resource: impl Send + 'static) {
    exchange.admit(resource)
}

fn limits() {
    fn has_traits<T: Send + Sync + Clone + Default>() {}
    has_traits::<Limits>();
    is(Limits {
        connections_max: any::<usize>(),
        window_bytes: any::<u32>(),
        count: any::<Arc<dyn Fn(&'static str) + Send + Sync>>(),
    });
}

async fn server() {
    fn has_traits<T: Send + Sync>() {}
    has_traits::<Server>();
    is::<std::io::Result<Server>>(
        send(Server::bind(any::<&str>(), any::<Option<(PathBuf, PathBuf)>>())).await,
    );
    is::<std::io::Result<Server>>(
        send(Server::bind_for_members(
            any::<&str>(),
            any::<Option<(PathBuf, PathBuf)>>(),
            any::<&Credentials>(),
        ))
        .await,
    );
    is::<bool>(any::<&Server>().is_https());
    is::<SocketAddr>(any::<&Server>().address());
    is::<Server>(any::<Server>().with_limits(any::<Limits>()));
}

fn os_kv() {
    fn has_traits<T: Send + Sync + Clone + KvRead + Snapshots + Kv + Debug>() {}
    has_traits::<OsKv>();
}

fn os_kvs() {
    fn has_traits<T: Send + Sync + Clone + Debug + Kvs>() {}
    has_traits::<OsKvs>();
    is::<OsKvs>(OsKvs::new(any::<Option<PathBuf>>()));
    is::<OsKvs>(any::<OsKvs>().caching(any::<usize>()));
}

fn measured() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + PartialEq + Eq>() {}
    has_traits::<Measured>();
    match any::<Measured>() {
        Measured::Machine(value) => is::<u64>(value),
        Measured::Processors(value) => is::<u64>(value),
    }
}

fn power_sensors() {
    fn has_traits<T: Send + Sync + Debug>() {}
    has_traits::<PowerSensors>();
    is::<PowerSensors>(PowerSensors::new(any::<PathBuf>()));
    is::<Option<Measured>>(any::<&mut PowerSensors>().read(any::<Duration>()));
}

fn syslog_module() {
    is::<std::io::Result<()>>(os::syslog::notice(any::<&Path>(), any::<&str>(), any::<&str>()));
}
