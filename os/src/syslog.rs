//! Messages to the machine's syslog daemon, in the form of syslog(3).

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

/// The facility `authpriv` (10) with the severity `notice` (5): RFC 5424, section 6.2.1.
const PRIORITY: u8 = 10 * 8 + 5;

/// Sends one line to the socket, without waiting. The syslog daemon adds the time and the host.
///
/// # Errors
///
/// When no daemon listens there, or its queue is full.
pub fn notice(socket: &Path, program: &str, text: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender
        .send_to(format!("<{PRIORITY}>{program}[{}]: {text}", std::process::id()).as_bytes(), socket)
        .map(drop)
}
