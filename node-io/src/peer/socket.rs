//! The TCP socket options that the `mio` and tokio transports share. They apply only on Linux.
//!
//! Both transports set them on a dialled socket, once its handshake has succeeded.

use super::{Connection, Greeting, Settings};

/// Limits the unsent bytes that the kernel buffers (`TCP_NOTSENT_LOWAT`), because urgent frames
/// cannot overtake them there. This does not limit the bytes in flight.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn bound_unsent(socket: socket2::SockRef<'_>) {
    // If this fails, urgent frames only wait longer.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_notsent_lowat(super::wire::PIECE_BYTES as u32);
}

/// Makes the kernel close a legacy connection, one to an earlier release, if its data stays
/// unacknowledged (`TCP_USER_TIMEOUT`).
///
/// A legacy connection has no pings. After a network cut the kernel retransmits ever more rarely,
/// so the connection would stay dead long after the cut has healed.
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
