//! The task that moves the frames of one connection between its streams and its socket.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::{AlignedBuf, Lock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::frame::{Frame, HEADER_BYTES, Kind};
use super::streams::Streams;
use crate::net::error;
use crate::net::transport::{IDLE_TIMEOUT_MS, KEEP_ALIVE, Side};

/// A peer that takes no bytes for this time is lost, even if it sends some.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the peer has to close its side. A socket that is closed while bytes arrive resets the connection, and the peer may
/// lose the last frames.
const LINGER: Duration = Duration::from_millis(200);
/// After this many bytes, the reader lets other tasks run, which then find the bytes in the cache.
const TURN_BYTES: usize = 1 << 20;
/// Longer payloads are received into the buffers of the pool.
const POOLED_BYTES_MIN: usize = 16 << 10;

/// The state that a connection shares with its task.
pub(super) struct Driver {
    pub(super) streams: Lock<Streams>,
    /// Notified when a stream can be opened or accepted, and when the connection ends.
    pub(super) changed: Notify,
    /// Keep-alive periods since the peer's last bytes. Periods are counted, so that a pause of this process is not taken for the
    /// peer's silence.
    silent_periods: AtomicU32,
}

impl Driver {
    pub(super) fn new(side: Side) -> Self {
        Self {
            streams: Lock::new(Streams::new(side)),
            changed: Notify::new(),
            silent_periods: AtomicU32::new(0),
        }
    }

    pub(super) fn close(&self, reason: &str) {
        self.streams.lock().close(reason);
        self.changed.notify_waiters();
    }

    /// Serves the socket until the connection ends.
    pub(super) async fn run(&self, socket: impl AsyncRead + AsyncWrite, stopping: watch::Receiver<bool>) {
        let (input, output) = tokio::io::split(socket);
        // The reader comes last, because it uses up the task's budget while a fast peer sends.
        let reason = tokio::select! {
            biased;
            () = self.keep_alive() => error::SILENT.to_owned(),
            never = self.close_when(stopping) => match never {},
            sent = self.send(output) => sent.map_or_else(describe, |()| error::CLOSED_HERE.to_owned()),
            Err(error) = self.receive(input) => describe(error),
        };
        self.streams.lock().lose(reason);
        self.changed.notify_waiters();
    }

    /// Sends pings, and returns when the peer has been silent for too long.
    async fn keep_alive(&self) {
        let limit = Duration::from_millis(IDLE_TIMEOUT_MS.into());
        while KEEP_ALIVE * self.silent_periods.fetch_add(1, Ordering::Relaxed) < limit {
            sleep(KEEP_ALIVE).await;
            self.streams.lock().ping();
        }
    }

    async fn close_when(&self, mut stopping: watch::Receiver<bool>) -> Infallible {
        if stopping.wait_for(|stopping| *stopping).await.is_ok() {
            self.close("stopping");
        }
        std::future::pending().await
    }

    async fn send(&self, mut output: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut batch = Vec::new();
        loop {
            poll_fn(|context| self.streams.lock().has_outgoing(context.waker())).await;
            // Tasks that are ready add their frames, which then share one system call. The reader gets its turn, too.
            tokio::task::yield_now().await;
            poll_fn(|context| self.streams.lock().outgoing(&mut batch, context.waker())).await;
            if batch.is_empty() {
                timeout(WRITE_TIMEOUT, output.shutdown()).await??;
                sleep(LINGER).await;
                return Ok(());
            }
            let headers: Vec<_> = batch.iter().map(Frame::header).collect();
            let parts = headers.iter().zip(&batch).flat_map(|(header, frame)| [&header[..], &frame.payload]);
            let mut parts: Vec<_> = parts.map(IoSlice::new).collect();
            let mut rest = &mut parts[..];
            while !rest.is_empty() {
                match timeout(WRITE_TIMEOUT, output.write_vectored(rest)).await?? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    written => IoSlice::advance_slices(&mut rest, written),
                }
            }
            timeout(WRITE_TIMEOUT, output.flush()).await??;
            batch.clear();
        }
    }

    async fn receive(&self, mut input: impl AsyncRead + Unpin) -> io::Result<Infallible> {
        let mut turn_bytes = 0;
        loop {
            let mut header = [0; HEADER_BYTES];
            self.fill(&mut input, &mut header).await?;
            let (mut frame, length) = Frame::parse(&header).map_err(io::Error::other)?;
            frame.payload = self.payload(&mut input, length).await?;
            let kind = frame.kind;
            self.streams.lock().incoming(frame).map_err(io::Error::other)?;
            if matches!(kind, Kind::Open | Kind::OpenCredit | Kind::Close) {
                self.changed.notify_waiters();
            }
            turn_bytes += length;
            // The end of a stream follows its last bytes at once. A reader that has not seen it would send needless frames.
            if turn_bytes >= TURN_BYTES && kind != Kind::Data {
                turn_bytes = 0;
                tokio::task::yield_now().await;
            }
        }
    }

    async fn payload(&self, input: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
        if length < POOLED_BYTES_MIN {
            let mut payload = vec![0; length];
            self.fill(input, &mut payload).await?;
            return Ok(payload.into());
        }
        let mut payload = AlignedBuf::uncleared(length);
        self.fill(input, payload.as_mut_slice()).await?;
        Ok(payload.freeze())
    }

    /// Fills `buffer`. Each piece is a sign of life, because a whole frame may take long on a slow line.
    async fn fill(&self, input: &mut (impl AsyncRead + Unpin), mut buffer: &mut [u8]) -> io::Result<()> {
        while !buffer.is_empty() {
            match input.read(buffer).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => buffer = &mut buffer[read..],
            }
            self.silent_periods.store(0, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Describes the error of a socket for operators.
fn describe(error: io::Error) -> String {
    if is_hang_up(&error) { "the peer has ended or restarted".to_owned() } else { error.to_string() }
}

/// Whether the peer has closed its socket without a reason.
pub(in crate::net) fn is_hang_up(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

#[cfg(test)]
mod tests {
    use env::NetError;
    use tokio::io::duplex;
    use tokio::time::Instant;

    use super::*;

    /// Two idle sides keep their connection, and a silent peer is lost after five seconds.
    #[tokio::test(start_paused = true)]
    async fn only_silent_peers_are_lost() {
        let (_host, stopping) = watch::channel(false);
        let (client, server) = (Driver::new(Side::Client), Driver::new(Side::Server));
        let (here, there) = duplex(4096);
        let both =
            async { tokio::join!(client.run(here, stopping.clone()), server.run(there, stopping.clone())) };
        timeout(Duration::from_secs(600), both).await.unwrap_err();
        assert_eq!((client.streams.lock().check(), server.streams.lock().check()), (Ok(()), Ok(())));

        let (alone, (here, _there), start) = (Driver::new(Side::Client), duplex(4096), Instant::now());
        alone.run(here, stopping).await;
        assert_eq!(start.elapsed().as_secs(), 5);
        assert_eq!(alone.streams.lock().check(), Err(NetError::Lost(error::SILENT.to_owned())));
    }

    /// A peer that sends pings and reads nothing does not keep this side's frames in memory for ever.
    #[tokio::test(start_paused = true)]
    async fn peers_have_to_read() {
        let (driver, (here, mut there)) = (Driver::new(Side::Server), duplex(HEADER_BYTES));
        let pings = async {
            while there.write_all(&Frame::new(Kind::Ping, 0, 0).header()).await.is_ok() {
                sleep(KEEP_ALIVE).await;
            }
        };
        let both = async { tokio::join!(driver.run(here, watch::channel(false).1), pings) };
        timeout(2 * WRITE_TIMEOUT, both).await.unwrap();
        assert_eq!(driver.streams.lock().check(), Err(NetError::Lost("timed out".to_owned())));
    }
}
