//! TCP and QUIC keep the contract of the network, and strangers do not stop them.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Trust, identity};
use env::conformance::NetCase;
use env::{Connection, Env, Expect, Listener, Net, NetError, Rng, conformance};
use os::Host;
use os::ca::Issued;
use os::net::{OsConnection, OsListener};
use proto::Role;
use quinn::crypto::rustls::QuicClientConfig;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

/// The system chooses a free UDP port. On 127.0.0.1, a connection of another test may have the TCP port of the same number.
const ANY_PORT: &str = "127.0.0.4:0";

/// The contract, over IPv4 and IPv6, with a listener that offers TCP and with one that does not.
#[tokio::test(flavor = "multi_thread")]
async fn contract() {
    let trust = Trust::new();
    for (loopback, tcp) in [("127.0.0.1", true), ("127.0.0.1", false), ("[::1]", true), ("[::1]", false)] {
        // Held so that nobody else takes the port, and never read.
        let silent = UdpSocket::bind(format!("{loopback}:0")).unwrap();
        let case = NetCase {
            listening: identity("node/3"),
            connecting: identity("meta/1"),
            address: format!("{loopback}:0"),
            nobody: silent.local_addr().unwrap().to_string(),
        };
        let listening = trust.host("node/3");
        listening.net().use_tcp(tcp);
        conformance::net(&listening, &trust.host("meta/1"), &case).await;
    }
}

struct Server {
    _host: Host,
    listener: OsListener,
    address: SocketAddr,
}

impl Server {
    async fn start(trust: &Trust) -> Self {
        let host = trust.host("node/3");
        let listener = host.net().listen(ANY_PORT).await.unwrap();
        let address = listener.address().parse().unwrap();
        Self { _host: host, listener, address }
    }

    /// It accepts an ordinary client, and nobody was accepted before.
    async fn still_serves(&mut self, trust: &Trust) {
        let client = trust.host("meta/1");
        let address = self.address.to_string();
        let expect = Expect::Role(Role::Node);
        let (connected, accepted): (Result<OsConnection, _>, _) =
            tokio::join!(client.net().connect(&address, &expect), self.listener.accept());
        connected.unwrap();
        assert_eq!(accepted.unwrap().peer(), &identity("meta/1"));
    }
}

/// The TLS settings of a client with any certificate or none.
fn any_client(trust: &Trust, issued: Option<Issued>, alpn: &[u8]) -> Arc<rustls::ClientConfig> {
    let mut roots = RootCertStore::empty();
    let ca = trust.issue("operator/alice").ca_pem;
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match issued {
        None => config.with_no_client_auth(),
        Some(issued) => config
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(issued.certificate_pem.as_bytes()).unwrap()],
                PrivateKeyDer::from_pem_slice(issued.key_pem.as_bytes()).unwrap(),
            )
            .unwrap(),
    };
    config.alpn_protocols = vec![alpn.to_vec()];
    Arc::new(config)
}

/// Whether the listener sends a frame to this client over TCP.
async fn is_welcome_over_tcp(address: SocketAddr, config: Arc<rustls::ClientConfig>) -> bool {
    let (socket, name) =
        (TcpStream::connect(address).await.unwrap(), "node.cadole.internal".try_into().unwrap());
    let Ok(mut stream) = tokio_rustls::TlsConnector::from(config).connect(name, socket).await else {
        return false;
    };
    stream.read_u8().await.is_ok()
}

/// Connects over QUIC past our own checks, and says how it ended.
async fn barge_in(address: SocketAddr, config: Arc<rustls::ClientConfig>) -> String {
    let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(config).unwrap()));
    let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let connecting = endpoint.connect_with(config, address, "node.cadole.internal").unwrap();
    match connecting.await {
        Err(error) => error.to_string(),
        Ok(connection) => match connection.accept_uni().await {
            Err(error) => error.to_string(),
            Ok(_) => "accepted".to_owned(),
        },
    }
}

/// Strangers, expired certificates, none at all and other protocols are refused, whatever the other
/// side claims to have checked; the listener goes on.
#[tokio::test(flavor = "multi_thread")]
async fn strangers_are_refused() {
    let (trust, stranger) = (Trust::new(), Trust::new());
    let mut server = Server::start(&trust).await;
    let genuine = || Some(trust.issue("meta/1"));
    for (what, issued, alpn) in [
        ("another authority's certificate", Some(stranger.issue("meta/1")), &b"cadole/1"[..]),
        ("an expired certificate", Some(trust.issue_expired("meta/1")), b"cadole/1"),
        ("no certificate", None, b"cadole/1"),
        ("another protocol", genuine(), b"h3"),
    ] {
        let config = any_client(&trust, issued, alpn);
        assert!(!is_welcome_over_tcp(server.address, config.clone()).await, "{what}");
        let end = barge_in(server.address, config).await;
        assert!(end.contains("aborted by peer"), "{what}: {end}");
        server.still_serves(&trust).await;
    }
    let config = any_client(&trust, genuine(), b"cadole/1");
    assert!(is_welcome_over_tcp(server.address, config.clone()).await);
    let end = barge_in(server.address, config).await;
    assert_eq!(end, "accepted", "the genuine one is not refused");
}

/// Between two authorities, each side says that the other is not to be trusted.
#[tokio::test(flavor = "multi_thread")]
async fn other_clusters_are_untrusted() {
    let (trust, stranger) = (Trust::new(), Trust::new());
    let mut server = Server::start(&trust).await;
    let host = stranger.host("meta/1");
    let refused = host.net().connect(&server.address.to_string(), &Expect::Role(Role::Node)).await;
    assert!(matches!(&refused, Err(NetError::Untrusted { .. })), "{:?}", refused.err());
    server.still_serves(&trust).await;
}

/// Random datagrams, short and long, with and without the look of a handshake, do no harm.
#[tokio::test(flavor = "multi_thread")]
async fn garbage_does_no_harm() {
    let trust = Trust::new();
    let mut server = Server::start(&trust).await;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let rng = trust.host("meta/2");
    for round in 0..2_000_usize {
        let mut bytes = vec![0; 1 + round * 7 % 1500];
        rng.rng().fill(&mut bytes);
        if round % 2 == 0 && bytes.len() > 5 {
            // A long header of version 1: an Initial with nonsense in it.
            bytes[0] |= 0xc0;
            bytes[1..5].copy_from_slice(&[0, 0, 0, 1]);
        }
        // The receiver may be full: that is as good.
        let _ = socket.send_to(&bytes, server.address);
    }
    server.still_serves(&trust).await;
}

/// A taken port is an error; a stopped host's listener ends, and its port is free again.
#[tokio::test(flavor = "multi_thread")]
async fn listening_ends_with_the_host() {
    let trust = Trust::new();
    let host = trust.host("node/3");
    let mut listener = host.net().listen(ANY_PORT).await.unwrap();
    let address = listener.address();
    let taken = trust.host("node/4").net().listen(&address).await;
    assert!(matches!(taken, Err(NetError::CannotListen { .. })));
    let nonsense = host.net().listen("no.such.host.invalid:1").await;
    assert!(matches!(nonsense, Err(NetError::CannotListen { .. })));

    let client = trust.host("meta/1");
    let expect = Expect::Role(Role::Node);
    let (connected, accepted) = tokio::join!(client.net().connect(&address, &expect), listener.accept());
    let (connected, accepted) = (connected.unwrap(), accepted.unwrap());
    host.stop().await;
    assert!(listener.accept().await.is_none(), "no connection comes after the end");
    assert!(connected.accept().await.is_err() && accepted.accept().await.is_err());
    drop((listener, accepted));
    trust.host("node/3").net().listen(&address).await.unwrap();
}

/// Who shakes hands and then says nothing keeps nobody else waiting.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_does_not_accept_delays_nobody_forever() {
    let trust = Trust::new();
    let server = Server::start(&trust).await;
    let client = trust.host("meta/1");
    let (address, expect) = (server.address.to_string(), Expect::Role(Role::Node));
    let mut connections = Vec::new();
    let failed = loop {
        match tokio::time::timeout(Duration::from_secs(30), client.net().connect(&address, &expect)).await {
            Ok(Ok(connection)) => connections.push(connection),
            Ok(Err(error)) => break error,
            Err(_) => panic!("a connection neither came about nor failed"),
        }
        assert!(connections.len() < 1000, "connections that nobody accepts are bounded");
    };
    assert!(matches!(failed, NetError::Unreachable { .. }), "{failed}");
}

/// TCP is used exactly if both sides want it.
#[tokio::test(flavor = "multi_thread")]
async fn tcp_needs_both_sides() {
    let (trust, expect) = (Trust::new(), Expect::Role(Role::Node));
    for (listens, connects) in [(true, true), (true, false), (false, true)] {
        let (server, client) = (trust.host("node/3"), trust.host("meta/1"));
        server.net().use_tcp(listens);
        client.net().use_tcp(connects);
        let listener = server.net().listen(ANY_PORT).await.unwrap();
        // On a busy machine, QUIC may win a race.
        let mut used_tcp = false;
        for _ in 0..10 {
            used_tcp |= client.net().connect(&listener.address(), &expect).await.unwrap().is_tcp();
        }
        assert_eq!(used_tcp, listens && connects);
    }
}

/// Another program has the TCP port and never answers. The daemon starts, and its peers reach it over QUIC.
#[tokio::test(flavor = "multi_thread")]
async fn a_taken_tcp_port_does_no_harm() {
    let (trust, other) = (Trust::new(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let (host, address) = (trust.host("node/3"), other.local_addr().unwrap());
    let listener = host.net().listen(&address.to_string()).await.unwrap();
    Server { _host: host, listener, address }.still_serves(&trust).await;
}

/// Sockets that send nothing take all places for TCP handshakes. Clients are served all the same.
#[tokio::test(flavor = "multi_thread")]
async fn silent_sockets_do_no_harm() {
    let trust = Trust::new();
    let mut server = Server::start(&trust).await;
    let mut silent = Vec::new();
    for _ in 0..260 {
        silent.push(TcpStream::connect(server.address).await.unwrap());
    }
    server.still_serves(&trust).await;
}

/// The error for a storage node that does not run comes from its machine, and not from a time limit.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_does_not_run_is_noticed() {
    let address = UdpSocket::bind("127.0.0.3:0").unwrap().local_addr().unwrap().to_string();
    let error = Trust::new().host("meta/1").net().connect(&address, &Expect::Role(Role::Node)).await.err();
    assert_eq!(error, Some(NetError::Unreachable { address, reason: "no process listens there".to_owned() }));
}
