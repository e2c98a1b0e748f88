//! Reserves the fixed ports of a cluster that exists already. The launcher reserves the ports that it chooses for a new one.

use std::io;
use std::net::{TcpListener, UdpSocket};
use std::time::{Duration, Instant};

use launcher::Layout;
use launcher::ports::RESERVATIONS;

/// Longest time that another cluster on the same ports may run.
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL: Duration = Duration::from_millis(200);

/// Waits until the ports of all daemons are free. No other test can take the ports while the returned TCP listeners
/// exist. They have another loopback address than the daemons, so they do not disturb them.
pub(crate) async fn take(layout: &Layout) -> Vec<TcpListener> {
    let start = Instant::now();
    loop {
        match try_take(layout) {
            Ok(turn) => return turn,
            Err((address, error)) if start.elapsed() > TIMEOUT => panic!(
                "{address} is taken ({error}), and this cluster cannot use another address: \
                 `ss -lnptu` says which program listens there; end it and run this test again"
            ),
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}

fn try_take(layout: &Layout) -> Result<Vec<TcpListener>, (&str, io::Error)> {
    let metas = layout.metas.iter().map(|meta| meta.address.as_str());
    let nodes = layout.nodes.iter().map(|node| node.address.as_str());
    let gateways = layout.gateways.iter().map(|gateway| gateway.address.as_str());
    let addresses = metas.chain(nodes).chain(gateways);
    let reserve = |address: &str| {
        let listener = TcpListener::bind(address.replace("127.0.0.1", RESERVATIONS))?;
        UdpSocket::bind(address).map(|_| listener)
    };
    addresses.map(|address| reserve(address).map_err(|error| (address, error))).collect()
}
