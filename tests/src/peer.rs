//! Peers that use the protocol in ways that the library would not.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use env::rpc::{CallError, Caller, Local, Reply, Target};
use env::{Connection, Env, Expect, Net, NetError, RecvStream, SendStream};
use os::ca::Authority;
use os::{CredentialPaths, Credentials, Host, HostOptions};
use proto::wire::request::Call;
use proto::{Identity, Role, frame, wire};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Longest time that a peer waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A client with a certificate.
pub struct Peer {
    host: Host,
    caller: Caller<Host>,
}

impl Peer {
    /// Creates a peer with a new certificate of the CA in `ca`.
    pub fn of(ca: &Path, identity: &str) -> Self {
        Self::with(&issue(ca, identity))
    }

    /// Creates a peer with the certificate in these files.
    pub fn with(paths: &CredentialPaths) -> Self {
        let credentials = Credentials::load(paths).expect("credentials");
        let host = Host::start(HostOptions::new(credentials)).expect("a host");
        Self { caller: Caller::new(host.clone(), Local::new()), host }
    }

    /// Sends a call without any retry or search for the leader.
    ///
    /// # Errors
    ///
    /// The error in the answer, or a timeout.
    pub async fn call(&self, address: &str, role: Role, call: Call) -> Result<Reply, CallError> {
        self.call_with(address, role, call, Bytes::new()).await
    }

    /// Sends a call with a payload.
    ///
    /// # Errors
    ///
    /// The error in the answer, or a timeout.
    pub async fn call_with(
        &self,
        address: &str,
        role: Role,
        call: Call,
        payload: Bytes,
    ) -> Result<Reply, CallError> {
        let target = Target { address: address.to_owned(), expect: Expect::Role(role) };
        self.caller.call(&target, call, vec![payload], TIMEOUT).await
    }

    /// Names this cluster in its greetings, as daemons do.
    #[must_use]
    pub fn in_cluster(self, cluster: Option<proto::ClusterId>) -> Self {
        self.caller.local().join(cluster.expect("a founded cluster")).expect("the first cluster");
        self
    }

    /// Sends a snapshot of one chunk.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub async fn send_snapshot(
        &self,
        address: &str,
        snapshot: wire::RaftSnapshot,
        chunk: &wire::SnapshotChunk,
    ) -> Result<(), CallError> {
        let target = Target { address: address.to_owned(), expect: Expect::Role(Role::Meta) };
        let mut chunk = frame::encode(chunk).ok();
        self.caller
            .call_streaming(&target, Call::RaftSnapshot(snapshot), TIMEOUT, || Ok(chunk.take()))
            .await
            .map(drop)
    }

    /// Connects with a valid greeting, then sends `bytes` on a new stream. Returns the whole answer, or how the stream
    /// ended.
    ///
    /// # Errors
    ///
    /// When the connection fails, or the peer resets the stream.
    pub async fn send_raw(
        &self,
        address: &str,
        role: Role,
        bytes: &[u8],
        end: StreamEnd,
    ) -> Result<Vec<u8>, NetError> {
        let connection = self.host.net().connect(address, &Expect::Role(role)).await?;
        let (mut send, mut recv) = connection.open().await?;
        let hello = wire::Hello { version_min: 1, version_max: 1, ..Default::default() };
        send.write(frame::encode(&hello).expect("small")).await?;
        send.finish()?;
        read_all(&mut recv).await?;
        let (mut send, mut recv) = connection.open().await?;
        send.write(Bytes::copy_from_slice(bytes)).await?;
        match end {
            StreamEnd::Finish => send.finish()?,
            StreamEnd::Reset => {
                drop(send);
                return Ok(Vec::new());
            }
            StreamEnd::Open => {
                let answer = read_all(&mut recv).await;
                drop(send);
                return answer;
            }
        }
        read_all(&mut recv).await
    }

    /// Connects and sends `bytes` instead of a greeting.
    ///
    /// # Errors
    ///
    /// When the connection fails, or the peer resets the stream.
    pub async fn greet_raw(&self, address: &str, role: Role, bytes: &[u8]) -> Result<Vec<u8>, NetError> {
        let connection = self.host.net().connect(address, &Expect::Role(role)).await?;
        let (mut send, mut recv) = connection.open().await?;
        send.write(Bytes::copy_from_slice(bytes)).await?;
        send.finish()?;
        read_all(&mut recv).await
    }

    /// Tries to connect, without sending a call.
    ///
    /// # Errors
    ///
    /// The reason why the peer refuses the connection.
    pub async fn connect(&self, address: &str, role: Role) -> Result<(), NetError> {
        let connection = self.host.net().connect(address, &Expect::Role(role)).await?;
        // The client may consider itself connected before the server has checked its certificate.
        let (mut send, mut recv) = connection.open().await?;
        let hello = wire::Hello { version_min: 1, version_max: 1, ..Default::default() };
        send.write(frame::encode(&hello).expect("small")).await?;
        send.finish()?;
        read_all(&mut recv).await.map(|_| ())
    }
}

/// The end of a raw stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// The sender finishes the stream.
    Finish,
    /// The sender resets the stream, as if its process had died.
    Reset,
    /// The stream stays open without further data.
    Open,
}

async fn read_all<R: RecvStream>(recv: &mut R) -> Result<Vec<u8>, NetError> {
    let mut all = Vec::new();
    while let Some(bytes) = recv.read(1 << 20).await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

/// Issues a certificate that is valid for a year.
pub fn issue(ca: &Path, identity: &str) -> CredentialPaths {
    issue_from(ca, identity, SystemTime::now(), DAY * 365)
}

/// Issues a certificate that is valid from `start`.
pub fn issue_from(ca: &Path, identity: &str, start: SystemTime, validity: Duration) -> CredentialPaths {
    let identity: Identity = identity.parse().expect("an identity");
    let authority = Authority::open(ca).expect("an authority");
    write(ca, &authority.issue_at(&identity, start, validity).expect("a certificate"))
}

/// Issues a certificate of the tenant `demo` with these limits.
pub fn issue_confined(ca: &Path, limits: &proto::Confinement) -> CredentialPaths {
    let identity: Identity = "tenant/demo".parse().expect("an identity");
    let authority = Authority::open(ca).expect("an authority");
    write(ca, &authority.issue_confined(&identity, limits, DAY).expect("a certificate"))
}

fn write(ca: &Path, issued: &os::ca::Issued) -> CredentialPaths {
    // Each certificate gets its own directory. Two calls in the same directory would both create the CA's certificate.
    static NUMBERS: AtomicU64 = AtomicU64::new(0);
    let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
    issued.write(&ca.with_file_name(format!("more-certs-{number}"))).expect("written")
}

/// Decodes the failure in a raw answer.
pub fn failure_in(answer: &[u8]) -> Option<proto::Failure> {
    let header = Bytes::copy_from_slice(answer.get(frame::LENGTH_BYTES..)?);
    match frame::decode::<wire::Response>(header).ok()?.result? {
        wire::response::Result::Failure(failure) => Some(proto::Failure::from_wire(failure)),
        _ => None,
    }
}

/// The serial number of a certificate.
pub fn serial(paths: &CredentialPaths) -> Bytes {
    os::Certificate::open(&paths.certificate).expect("a certificate").serial.to_wire()
}
