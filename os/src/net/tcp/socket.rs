//! TCP sockets and their TLS handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::UnbufferedServerConnection;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::frame::{Frame, HEADER_BYTES, Kind};
use super::handshake::handshake;
use super::records::Records;
use crate::certificate::Shown;

/// The most TCP connections of a process.
const SOCKETS_MAX: usize = 8192;
/// The assumed limit of open files where the actual one is unknown: the default of macOS.
const OPEN_FILES_ASSUMED: u64 = 256;

/// Connections must not take the file descriptors that disks, stores and the surrounding program need. Further connections use
/// QUIC, which needs none.
static DESCRIPTORS: LazyLock<Semaphore> = LazyLock::new(|| {
    #[cfg(target_os = "linux")]
    let open_files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(target_os = "linux"))]
    let open_files = None;
    Semaphore::new(sockets_max(open_files))
});

fn sockets_max(open_files: Option<u64>) -> usize {
    let quarter = open_files.unwrap_or(OPEN_FILES_ASSUMED) / 4;
    usize::try_from(quarter).map_or(SOCKETS_MAX, |quarter| quarter.min(SOCKETS_MAX))
}

fn descriptor() -> io::Result<SemaphorePermit<'static>> {
    DESCRIPTORS
        .try_acquire()
        .map_err(|_| io::Error::other("too many TCP connections for the limit of open files"))
}

/// A connected socket before its handshake.
pub(in crate::net) struct Socket {
    stream: TcpStream,
    descriptor: SemaphorePermit<'static>,
}

/// A socket after its handshake.
pub(in crate::net) struct Secured {
    pub(super) stream: Records<TcpStream>,
    peer: Result<Shown, String>,
    pub(super) descriptor: SemaphorePermit<'static>,
}

impl Socket {
    pub(in crate::net) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let descriptor = descriptor()?;
        Self::new(TcpStream::connect(address).await?, descriptor)
    }

    pub(in crate::net) fn accepted(stream: TcpStream) -> io::Result<Self> {
        Self::new(stream, descriptor()?)
    }

    fn new(stream: TcpStream, descriptor: SemaphorePermit<'static>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream, descriptor })
    }

    /// The handshake of the side that connects. Returns when the listener has accepted this side.
    pub(in crate::net) async fn secure_client(
        self,
        config: Arc<ClientConfig>,
        name: &'static str,
    ) -> io::Result<Secured> {
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let session = UnbufferedClientConnection::new(config, name).map_err(io::Error::other)?;
        let (mut stream, peer) = Box::pin(handshake(self.stream, session)).await?;
        let mut welcome = [0; HEADER_BYTES];
        stream.read_exact(&mut welcome).await?;
        if welcome != Frame::new(Kind::Ping, 0, 0).header() {
            return Err(io::Error::other("the peer speaks another protocol"));
        }
        Ok(Secured { stream, peer, descriptor: self.descriptor })
    }

    /// The handshake of the side that listens.
    pub(in crate::net) async fn secure_server(self, config: Arc<ServerConfig>) -> io::Result<Secured> {
        let session = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        let (stream, peer) = Box::pin(handshake(self.stream, session)).await?;
        Ok(Secured { stream, peer, descriptor: self.descriptor })
    }
}

impl Secured {
    /// The identity in the peer's certificate, which the handshake has verified.
    pub(in crate::net) fn peer(&self) -> Result<Shown, String> {
        self.peer.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connections take a quarter of the open files, also on systems whose limit is unknown.
    #[test]
    fn most_descriptors_stay_free() {
        assert_eq!([None, Some(1024), Some(u64::MAX)].map(sockets_max), [64, 256, SOCKETS_MAX]);
    }
}
