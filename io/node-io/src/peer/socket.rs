//! The TCP socket option that the `mio` and tokio transports share. It applies only on Linux.
//!
//! Both transports set it on a dialled socket, once its handshake has succeeded.

/// Limits the unsent bytes that the kernel buffers (`TCP_NOTSENT_LOWAT`), because urgent frames
/// cannot overtake them there. This does not limit the bytes in flight.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(super) fn bound_unsent(socket: socket2::SockRef<'_>) {
    // If this fails, urgent frames only wait longer.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_notsent_lowat(super::wire::PIECE_BYTES as u32);
}
