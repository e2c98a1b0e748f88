//! The peer in these tests is rustls with its own records, as in the released programs.

use std::sync::Arc;

use proptest::prelude::*;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::PrivateKeyDer;
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::*;
use crate::credentials::provider;
use crate::net::tcp::handshake::handshake;

/// Both ends of a pipe that holds `pipe_bytes`, after their handshake.
async fn pair(suite: CipherSuite, pipe_bytes: usize) -> (Records<DuplexStream>, TlsStream<DuplexStream>) {
    let mut provider = provider();
    Arc::make_mut(&mut provider).cipher_suites.retain(|offered| offered.suite() == suite);
    let own = rcgen::generate_simple_self_signed(["peer".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let server =
        ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions().unwrap();
    let mut server =
        server.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    server.send_tls13_tickets = 0;
    let mut roots = RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let mut client = client.with_root_certificates(roots).with_no_client_auth();
    client.enable_secret_extraction = true;
    let session = UnbufferedClientConnection::new(client.into(), "peer".try_into().unwrap()).unwrap();
    let (here, there) = duplex(pipe_bytes);
    let (ours, theirs) =
        tokio::join!(handshake(here, session), TlsAcceptor::from(Arc::new(server)).accept(there));
    (ours.unwrap().0, theirs.unwrap())
}

async fn transfer(from: &mut (impl AsyncWrite + Unpin), to: &mut (impl AsyncRead + Unpin), length: usize) {
    let (sent, mut received): (Vec<u8>, _) = ((0..251).cycle().take(length).collect(), vec![0; length]);
    let send = async { from.write_all(&sent).await.and(from.flush().await) };
    tokio::try_join!(send, to.read_exact(&mut received)).unwrap();
    assert!(sent == received, "{length} bytes");
}

/// Bytes pass both ways with each cipher and in any pieces, while both sides replace their keys.
#[tokio::test]
async fn rustls_understands_all_records() {
    for (suite, pipe_bytes) in provider().cipher_suites.iter().zip([1 << 20, 20_001, 61]) {
        let (mut ours, mut theirs) = pair(suite.suite(), pipe_bytes).await;
        ours.records_max = 10;
        for length in [1, 16_383, 16_384, 16_385, 700_000] {
            transfer(&mut ours, &mut theirs, length).await;
            assert!(ours.sending.sequence < 10);
            theirs.get_mut().1.refresh_traffic_keys().unwrap();
            transfer(&mut theirs, &mut ours, length).await;
            transfer(&mut ours, &mut theirs, 1).await;
            assert_eq!(ours.sending.sequence, 1, "the peer has asked for a new key");
        }
        tokio::try_join!(ours.shutdown(), theirs.shutdown()).unwrap();
        assert_eq!((ours.read(&mut [0]).await.unwrap(), theirs.read(&mut [0]).await.unwrap()), (0, 0));
    }
}

/// Changes the records "ab", "cd" and the closing alert on their way, and returns the bytes that are read before the error.
#[tokio::main(flavor = "current_thread")]
async fn read_changed(change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let (mut ours, theirs) = pair(CipherSuite::TLS13_AES_128_GCM_SHA256, 1 << 16).await;
    let ((mut socket, mut session), mut wire, mut read) = (theirs.into_inner(), Vec::new(), Vec::new());
    for text in [b"ab", b"cd"] {
        io::Write::write_all(&mut session.writer(), text).unwrap();
    }
    session.send_close_notify();
    assert_eq!(session.write_tls(&mut wire).unwrap(), 3 * RECORD);
    change(&mut wire);
    socket.write_all(&wire).await.unwrap();
    drop(socket);
    ours.read_to_end(&mut read).await.unwrap_err();
    read
}

/// The length of a record with two bytes.
const RECORD: usize = HEADER_BYTES + 2 + 1 + 16;

/// No changed, cut, repeated or reordered record is accepted.
#[test]
fn changed_records_are_errors() {
    // The legacy version in a header means nothing.
    for at in (0..3 * RECORD).filter(|at| ![1, 2].contains(&(at % RECORD))) {
        let before = &b"abcd"[..at / RECORD * 2];
        assert_eq!(read_changed(|wire| wire[at] ^= 1), before, "byte {at} is changed");
        assert_eq!(read_changed(|wire| wire.truncate(at)), before, "cut at {at}");
    }
    assert_eq!(read_changed(|wire| wire.copy_within(..RECORD, RECORD)), b"ab");
    assert_eq!(read_changed(|wire| wire.rotate_left(RECORD)), b"");
}

proptest! {
    /// An invented record is an error, whatever its type and length.
    #[test]
    fn invented_records_are_errors(kind in 20..25_u8, length in prop_oneof![0..40_u16, any::<u16>()], body: Vec<u8>) {
        let invented = [&[kind, 3, 3][..], &length.to_be_bytes(), &body].concat();
        prop_assert_eq!(read_changed(|wire| drop(wire.splice(RECORD..RECORD, invented))), b"ab");
    }
}
