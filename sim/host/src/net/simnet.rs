//! The network of one process, which can connect and listen.

use std::future::pending;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use env::{Expect, Net, NetError};
use proto::{InvalidInput, Role, Timestamp, wire};

use super::conn::{Conn, Side};
use super::connection::SimConnection;
use super::listener::{Inbox, SimListener};
use super::wait::STALLED;
use crate::host::{HostId, Life};
use crate::world::lock;

/// Time limit for a new connection, as in `os`.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Times at which the first message of a handshake is sent. They correspond to quinn's probe timeouts, which double
/// each time, with the initial round-trip estimate of 100 ms from `os`.
const ATTEMPTS_MS: [u64; 4] = [0, 300, 900, 2_100];
/// The longest time to wait until the previous listener releases an address, as in `os`.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a peer that is refused because of its identity briefly sees a connection, in a million.
const GLIMPSE_PPM: u32 = 500_000;
/// The port of all outgoing connections.
const CLIENT_PORT: u16 = 39_999;

/// The network as one process sees it. Clones share it.
#[derive(Clone)]
pub struct SimNet(Life);

/// Parses an address of the form `h<id>:<port>`.
fn parse(address: &str) -> Option<(HostId, u16)> {
    let (host, port) = address.strip_prefix('h')?.split_once(':')?;
    Some((HostId(host.parse().ok()?), port.parse().ok()?))
}

/// A signature needs no key here: no other module can call this function.
fn seal(holder: Option<wire::Holder>, message: &[u8]) -> wire::Signature {
    let mut hasher = DefaultHasher::new();
    (&holder, message).hash(&mut hasher);
    let value = hasher.finish().to_le_bytes().to_vec().into();
    wire::Signature { holder, certificate_end_ms: u64::MAX, value, ..Default::default() }
}

impl SimNet {
    pub(crate) fn new(life: Life) -> Self {
        Self(life)
    }

    /// Repeats the handshake until one succeeds.
    async fn reach(&self, to: HostId, port: u16) -> Arc<Inbox> {
        let began = self.0.world().now();
        for attempt_ms in ATTEMPTS_MS {
            let at = began + Duration::from_millis(attempt_ms);
            if at > self.0.world().now() {
                self.0.world().sleep_until(at).await;
            }
            if let Some(inbox) = self.shake_hands(to, port).await {
                return inbox;
            }
        }
        pending().await
    }

    /// A handshake takes one and a half round trips. After that, the peer knows the caller's identity.
    async fn shake_hands(&self, to: HostId, port: u16) -> Option<Arc<Inbox>> {
        let (world, from) = (self.0.world(), self.0.host.id());
        let mut at = world.now();
        for (from, to) in [(from, to), (to, from), (from, to)] {
            at = world.network().transit(from, to, at);
        }
        if at == STALLED {
            return None;
        }
        world.sleep_until(at).await;
        let network = world.network();
        let is_open = network.cut_of(from, to).is_none() && network.cut_of(to, from).is_none();
        network.inbox(to, port).filter(|inbox| is_open && !network.has_firewall(to) && inbox.answers())
    }

    /// Creates both ends of a new connection, and puts the listener's end into its inbox.
    fn join(&self, inbox: &Inbox, address: &str) -> (Arc<Conn>, SimConnection) {
        let world = self.0.world();
        let conn = world.network().new_conn([self.0.clone(), inbox.life().clone()], inbox.port());
        let from = format!("{}:{CLIENT_PORT}", self.0.host().address());
        inbox.push(SimConnection::new(conn.clone(), Side::Listening, from));
        let peer = inbox.life().host.id();
        world.event(Some(self.0.host.id()), "net.connected", &[u64::from(peer.0), conn.id()], || {
            format!("connection {} to {address} ({})", conn.id(), inbox.life().host.identity())
        });
        (conn.clone(), SimConnection::new(conn, Side::Connecting, address.to_owned()))
    }

    async fn connect_one(
        &self,
        address: &str,
        to: HostId,
        port: u16,
        expect: &Expect,
    ) -> Result<SimConnection, NetError> {
        let world = self.0.world();
        if expect.role() == Role::Node
            && let Some(at) = world.network().refusal(self.0.host.id(), to, port, world.now())
        {
            world.sleep_until(at).await;
            return Err(NetError::Unreachable {
                address: address.to_owned(),
                reason: "no process listens there".to_owned(),
            });
        }
        let inbox = self.reach(to, port).await;
        let peer = inbox.life().host.identity();
        if !expect.accepts(peer) {
            // The handshake checks the role in the certificate. The name is checked only after it.
            if expect.role() == peer.role() && world.network().chance(GLIMPSE_PPM) {
                drop(self.join(&inbox, address));
            }
            let reason = format!("{expect} was expected: {peer} is there, not {expect}");
            return Err(NetError::Untrusted { address: address.to_owned(), reason });
        }
        let (conn, connection) = self.join(&inbox, address);
        let welcome = conn.transit(false, Side::Listening, world.now());
        world.sleep_until(welcome).await;
        if conn.is_lost(Side::Connecting) {
            let reason = "the connection was lost at once".to_owned();
            return Err(NetError::Unreachable { address: address.to_owned(), reason });
        }
        Ok(connection)
    }
}

impl Net for SimNet {
    type Listener = SimListener;
    type Connection = SimConnection;

    async fn connect(&self, address: &str, expect: &Expect) -> Result<SimConnection, NetError> {
        if !self.0.step("net.connect", false) {
            pending::<()>().await;
        }
        let unreachable = |reason: String| NetError::Unreachable { address: address.to_owned(), reason };
        let (to, port) = parse(address).ok_or_else(|| unreachable("the name has no address".to_owned()))?;
        let connected = tokio::select! {
            biased;
            connected = self.connect_one(address, to, port, expect) => connected,
            () = self.0.world().sleep(CONNECT_TIMEOUT) => {
                Err(unreachable(format!("no answer within {} ms", CONNECT_TIMEOUT.as_millis())))
            }
        };
        if !self.0.step("net.connect", true) {
            pending::<()>().await;
        }
        connected
    }

    fn sign(&self, message: &[u8]) -> Result<wire::Signature, InvalidInput> {
        Ok(seal(Some(wire::Holder::new(self.0.host.identity(), &self.0.host.serial())), message))
    }

    fn verify(&self, message: &[u8], signature: &wire::Signature) -> Result<(), InvalidInput> {
        let is_genuine = *signature == seal(signature.holder.clone(), message);
        is_genuine.then_some(()).ok_or_else(|| InvalidInput::new("a signature is not genuine"))
    }

    fn certificate_end(&self) -> Option<Timestamp> {
        *lock(&self.0.host.certificate_end)
    }

    async fn listen(&self, address: &str) -> Result<SimListener, NetError> {
        if !self.0.step("net.listen", false) {
            pending::<()>().await;
        }
        let cannot =
            |reason: &str| NetError::CannotListen { address: address.to_owned(), reason: reason.to_owned() };
        let (host, port) = parse(address).ok_or_else(|| cannot("the name has no address"))?;
        if host != self.0.host.id() {
            return Err(cannot("the address is not this host's"));
        }
        let network = self.0.world().network();
        let mut inbox = network.bind(&self.0, port);
        if inbox.is_none() {
            self.0.world().sleep(LISTEN_TIMEOUT).await;
            inbox = network.bind(&self.0, port);
        }
        inbox.map(SimListener).ok_or_else(|| cannot("the address is in use"))
    }
}
