//! Options of a TCP socket.

use super::{Connection, Greeting, Settings};

/// A legacy connection has no pings. After a network cut the kernel retransmits ever more rarely, so
/// the connection would stay dead long after the cut has healed. Linux can give it up instead.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn bound_silence(
    socket: socket2::SockRef<'_>,
    connection: &Connection,
    settings: &Settings,
) {
    if connection.peer().is_some_and(Greeting::is_legacy) {
        // Without it the connection still works.
        #[cfg(target_os = "linux")]
        let _ = socket.set_tcp_user_timeout(Some(settings.dial_time_max()));
    }
}
