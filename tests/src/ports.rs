//! Reserves the ports of clusters with fixed ports.

use std::io;
use std::net::{TcpListener, UdpSocket};
use std::time::{Duration, Instant};

use cadoled::dev::Layout;

/// Longest time that another cluster on the same ports may run.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);

/// Waits until the ports of all daemons are free. No other test can take the ports while the returned TCP listener
/// exists. The listener has another loopback address than the daemons, so it does not disturb them.
pub(crate) async fn take(layout: &Layout) -> TcpListener {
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

fn try_take(layout: &Layout) -> Result<TcpListener, (&str, io::Error)> {
    let metas = layout.metas.iter().map(|meta| meta.address.as_str());
    let addresses: Vec<&str> = metas.chain(layout.nodes.iter().map(|node| node.address.as_str())).collect();
    let first = addresses.first().expect("a cluster has a daemon");
    let turn = TcpListener::bind(first.replace("127.0.0.1", "127.0.0.2")).map_err(|error| (*first, error))?;
    for address in addresses {
        UdpSocket::bind(address).map_err(|error| (address, error))?;
    }
    Ok(turn)
}
