//! Options of a TCP socket.

use super::{Connection, Greeting, Settings};

/// Keeps the bytes that are not yet sent out of the kernel, where nothing can overtake them. This does
/// not limit the bytes in flight.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn bound_unsent(socket: socket2::SockRef<'_>) {
    // If this fails, urgent frames only wait longer.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_notsent_lowat(super::wire::PIECE_BYTES as u32);
}

/// A legacy connection has no pings. After a network cut the kernel retransmits ever more rarely, so
/// the connection would stay dead long after the cut has healed. Linux can give it up instead.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn bound_silence(
    socket: socket2::SockRef<'_>,
    connection: &Connection,
    settings: &Settings,
) {
    if connection.peer().is_some_and(Greeting::is_legacy) {
        // If this fails, the connection still works.
        #[cfg(target_os = "linux")]
        let _ = socket.set_tcp_user_timeout(Some(settings.dial_time_max()));
    }
}
