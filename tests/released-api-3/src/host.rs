//! The crate `os`, with its default features.

use std::fmt::{Debug, Display};
use std::path::{Path, PathBuf};

use env::{Clock, Connection, Env, Listener, Net, NetError, RecvStream, Rng, SendStream, Spawn, Task};
use os::clock::OsClock;
use os::net::{OsConnection, OsListener, OsNet, OsRecvStream, OsSendStream};
use os::rng::OsRng;
use os::spawn::{OsSpawn, OsTask};
use os::{Certificate, CredentialPaths, Credentials, CredentialsError, Host, HostOptions, StartError};
use proto::{Identity, InvalidInput, Serial, Timestamp, wire};
use serde::{Deserialize, Serialize};

use crate::signature::{any, is, send};

fn certificate() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq + Eq>() {}
    has_traits::<Certificate>();
    is(Certificate {
        identity: any::<Identity>(),
        serial: any::<Serial>(),
        not_before: any::<Timestamp>(),
        not_after: any::<Timestamp>(),
    });
    is::<Result<Certificate, CredentialsError>>(Certificate::open(any::<&Path>()));
}

fn credential_paths() {
    fn has_traits<T: Send + Sync + Clone + Debug + PartialEq + Eq + Deserialize<'static> + Serialize>() {}
    has_traits::<CredentialPaths>();
    is(CredentialPaths { ca: any::<PathBuf>(), certificate: any::<PathBuf>(), key: any::<PathBuf>() });
    is::<CredentialPaths>(CredentialPaths::of(any::<&Path>(), any::<&Identity>()));
    is::<Result<Credentials, CredentialsError>>(any::<&CredentialPaths>().credentials());
}

fn credentials() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<Credentials>();
    is::<Result<Credentials, CredentialsError>>(Credentials::load(any::<&CredentialPaths>()));
    is::<&Identity>(any::<&Credentials>().identity());
    is::<&Certificate>(any::<&Credentials>().certificate());
    is::<&CredentialPaths>(any::<&Credentials>().paths());
    is::<Timestamp>(any::<&Credentials>().not_after());
}

fn credentials_error() {
    fn has_traits<T: Send + Sync + Debug + std::error::Error + Display>() {}
    has_traits::<CredentialsError>();
    match any::<CredentialsError>() {
        CredentialsError::Read { path, error } => is::<(PathBuf, std::io::Error)>((path, error)),
        CredentialsError::Invalid { path, reason } => is::<(PathBuf, String)>((path, reason)),
        CredentialsError::Expired { path, identity, not_after } => {
            is::<(PathBuf, Identity, Timestamp)>((path, identity, not_after))
        }
        CredentialsError::NotYetValid { path, not_before, now } => {
            is::<(PathBuf, Timestamp, Timestamp)>((path, not_before, now))
        }
        CredentialsError::WrongAuthority { path, ca, reason } => {
            is::<(PathBuf, PathBuf, String)>((path, ca, reason))
        }
        CredentialsError::KeyMismatch { key, certificate, identity } => {
            is::<(PathBuf, PathBuf, Identity)>((key, certificate, identity))
        }
        CredentialsError::OtherHolder { path, found, own } => {
            is::<(PathBuf, Identity, Identity)>((path, found, own))
        }
    }
}

async fn host() {
    fn has_traits<T: Send + Sync + Clone + Env>() {}
    has_traits::<Host>();
    is::<Result<Host, StartError>>(Host::start(any::<HostOptions>()));
    is::<Host>(any::<Host>().surviving_panics());
    is::<Result<bool, CredentialsError>>(send(any::<&Host>().renew_certificate()).await);
    send(any::<&Host>().stop()).await;
}

fn host_options() {
    fn has_traits<T: Send + Sync + Clone + Debug>() {}
    has_traits::<HostOptions>();
    // Features add fields, so services cannot build the struct.
    is::<Credentials>(any::<HostOptions>().credentials);
    is::<HostOptions>(HostOptions::new(any::<Credentials>()));
}

fn start_error() {
    fn has_traits<T>()
    where
        T: Send + Sync + Clone + Debug + PartialEq + Eq + std::error::Error + Display + From<NetError>,
    {
    }
    has_traits::<StartError>();
    match any::<StartError>() {
        StartError::Net(value) => is::<NetError>(value),
    }
}

fn os_clock() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + Clock>() {}
    has_traits::<OsClock>();
    is::<OsClock>(OsClock);
    is::<OsClock>(OsClock::new());
}

fn os_connection() {
    fn has_traits<T: Send + Sync + Clone + Connection>() {}
    has_traits::<OsConnection>();
    is::<bool>(any::<&OsConnection>().is_tcp());
}

fn os_listener() {
    fn has_traits<T: Send + Sync + Listener>() {}
    has_traits::<OsListener>();
}

async fn os_net() {
    fn has_traits<T: Send + Sync + Clone + Net>() {}
    has_traits::<OsNet>();
    is::<Result<OsNet, NetError>>(OsNet::start(any::<Credentials>()));
    any::<&OsNet>().use_tcp(any::<bool>());
    is::<Credentials>(any::<&OsNet>().credentials());
    send(any::<&OsNet>().stop()).await;
}

fn os_recv_stream() {
    fn has_traits<T: Send + Sync + RecvStream>() {}
    has_traits::<OsRecvStream>();
}

fn os_send_stream() {
    fn has_traits<T: Send + Sync + SendStream>() {}
    has_traits::<OsSendStream>();
}

fn os_rng() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + Rng>() {}
    has_traits::<OsRng>();
    is::<OsRng>(OsRng);
    is::<OsRng>(OsRng::new());
}

fn os_spawn() {
    fn has_traits<T: Send + Sync + Clone + Copy + Debug + Default + Spawn>() {}
    has_traits::<OsSpawn>();
    is::<OsSpawn>(OsSpawn::new());
    is::<OsSpawn>(OsSpawn::surviving_panics());
}

fn os_task() {
    fn has_traits<T: Send + Sync + Debug + Task>() {}
    has_traits::<OsTask>();
}

fn text_module() {
    is::<std::io::Result<String>>(os::text::read(any::<&Path>()));
    is::<std::io::Result<String>>(os::text::read_pem(any::<&Path>()));
    is::<Option<String>>(os::text::typographic_mistake(any::<&str>()));
}

fn text_resolve<'a>(
    base: &Path,
    paths: impl IntoIterator<Item = (&'a str, &'a mut PathBuf)>,
) -> Result<(), InvalidInput> {
    os::text::resolve(base, paths)
}

fn os_module() {
    is::<Result<Certificate, InvalidInput>>(os::verify_signature(
        any::<&Path>(),
        any::<&[u8]>(),
        any::<&wire::Signature>(),
    ));
}

#[allow(unused_imports)]
mod reexports {
    use os::credentials::{CredentialPaths, Credentials, CredentialsError};
}
