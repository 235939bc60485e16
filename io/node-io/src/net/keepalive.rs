//! How soon the kernel ends a connection whose other end has vanished.

use std::io;
#[cfg(not(windows))]
pub(super) use std::os::fd::AsFd as Socket;
#[cfg(windows)]
pub(super) use std::os::windows::io::AsSocket as Socket;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

/// A connection ends after this many unanswered probes.
const PROBES: u32 = 5;

/// How soon a connection ends after its other end has vanished. The other end's kernel answers the
/// probes, so an idle or suspended program keeps its connection.
///
/// Probes are sent only while no data is in flight. On Linux, the times of the two kinds for nodes
/// also limit how long data may wait (`TCP_USER_TIMEOUT`), even for a reader with full buffers.
/// Systems other than Linux, macOS and Windows use their own interval and number of probes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Keepalive {
    /// After 2 minutes. Every socket begins with this.
    Client,
    /// After 8 s, for a node that waits for another node's replies on a connection without pings.
    ToNode,
    /// After 20 s, for the other end of such a connection.
    FromNode,
}

impl Keepalive {
    /// Sets this on a TCP stream of `std`, `mio` or tokio.
    ///
    /// # Errors
    ///
    /// The operating system refuses an option, as some do once the connection has ended.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    pub fn apply(self, stream: &impl Socket) -> io::Result<()> {
        let seconds = match self {
            Self::Client => [60, 12],
            Self::ToNode => [3, 1],
            Self::FromNode => [10, 2],
        };
        let [idle, interval] = seconds.map(Duration::from_secs);
        let total = idle + PROBES * interval;

        let probing = TcpKeepalive::new().with_time(idle);
        #[cfg(any(target_os = "linux", target_os = "macos", windows))]
        let probing = probing.with_interval(interval).with_retries(PROBES);
        let socket = SockRef::from(stream);
        socket.set_tcp_keepalive(&probing)?;

        // A client may leave its replies unread for as long as it likes.
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout((self != Self::Client).then_some(total))?;
        Ok(())
    }
}
