//! A non-blocking socket, which moves bytes between the kernel and a `Connection`.
//!
//! The reactor has one for each accepted or dialled connection. It passes `mio`'s events to
//! `handle_event`, and then calls `read` and `write`.

#![allow(unexpected_cfgs, reason = "one of them is `mio`'s")]

use std::ffi::c_int;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::time::Instant;

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Interest, Token};
use socket2::SockRef;

use super::reactor::{Context, LISTENER};
use crate::peer::{Connection, Phase};

/// The size of one read until the handshake has identified the peer.
const HANDSHAKE_READ_BYTES: usize = 4 << 10;
/// Whether a read that does not fill its buffer has drained the socket, which saves a second read.
///
/// That holds with epoll and kqueue, which report each arrival; see epoll(7). On Windows and with
/// poll(2), `mio` watches a socket again only after a call would have blocked. tokio's
/// `PollEvented` makes the same distinction.
const SHORT_READ_DRAINS: bool = cfg!(all(
    not(mio_unsupported_force_poll_poll),
    any(
        target_os = "linux",
        target_os = "android",
        target_os = "macos",
        target_os = "freebsd"
    )
));
/// Whether [`Socket::write_bulk`] may be called. The next two constants are those of Linux.
pub(super) const HAS_VECTORED_WRITES: bool = cfg!(target_os = "linux");
/// The most slices that sendmsg(2) accepts (`IOV_MAX`).
const SLICES_MAX: usize = 1024;
/// Without this flag, a write to a closed connection ends a process that does not ignore `SIGPIPE`.
/// `write_vectored` calls writev(2), which has no flags.
const MSG_NOSIGNAL: c_int = 0x4000;

/// A TCP stream and its readiness. `mio` reports only changes, so a socket counts as ready until a
/// call shows that it is not.
pub(super) struct Socket {
    pub(super) stream: TcpStream,
    token: Token,
    pub(super) is_readable: bool,
    /// The end of the stream was reported, perhaps together with data, and will not be reported
    /// again. So reading goes on until it finds that end.
    is_ending: bool,
    pub(super) is_writable: bool,
}

impl Socket {
    /// Registers the stream with the reactor's `Poll`, under a new token.
    pub(super) fn new(mut stream: TcpStream, context: &mut Context) -> io::Result<Self> {
        // On overflow, skip the tokens of the waker and the listener.
        context.last_token = context.last_token.checked_add(1).unwrap_or(LISTENER.0 + 1);
        let token = Token(context.last_token);
        let interest = Interest::READABLE | Interest::WRITABLE;
        context
            .poll
            .registry()
            .register(&mut stream, token, interest)?;

        Ok(Self {
            stream,
            token,
            is_readable: false,
            is_ending: false,
            is_writable: false,
        })
    }

    /// Records the readiness in `event`, if the event is for this socket.
    pub(super) fn handle_event(&mut self, event: &Event) {
        if event.token() == self.token {
            self.is_ending |= event.is_read_closed() || event.is_error();
            self.is_readable |= event.is_readable() || self.is_ending;
            self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
        }
    }

    /// Reads once if the socket may have input, and returns whether it tried.
    pub(super) fn read(
        &mut self,
        now: Instant,
        connection: &mut Connection,
        buffer: &mut [u8],
    ) -> bool {
        let buffer = match connection.phase() {
            _ if !self.is_readable => return false,
            Phase::Closed => return false,
            Phase::Open => buffer,
            Phase::Handshake | Phase::Asked => &mut buffer[..HANDSHAKE_READ_BYTES],
        };

        match self.stream.read(buffer) {
            Ok(0) => connection.handle_lost(now, ErrorKind::UnexpectedEof),
            Ok(len) => {
                self.is_readable = !SHORT_READ_DRAINS || len == buffer.len() || self.is_ending;
                connection.handle_input(now, &buffer[..len]);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => connection.handle_lost(now, error.kind()),
        }
        true
    }

    /// Sends a long frame with [`Connection::write_bulk`], and returns whether that has taken it.
    pub(super) fn write_bulk(
        &mut self,
        now: Instant,
        connection: &mut Connection,
        parts: &[&[u8]],
    ) -> bool {
        let mut failure = None;
        let is_taken = connection.write_bulk(now, parts, |slices| {
            let slices = &slices[..slices.len().min(SLICES_MAX)];
            let sent = SockRef::from(&self.stream).send_vectored_with_flags(slices, MSG_NOSIGNAL);
            sent.unwrap_or_else(|error| {
                failure = Some(error.kind());
                0
            })
        });
        match failure {
            None | Some(ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                // Only a write that would block makes `mio` report when there is room again.
                self.write(now, connection);
            }
            Some(kind) => connection.handle_lost(now, kind),
        }
        is_taken
    }

    /// Writes the connection's output until it is empty or the socket would block.
    pub(super) fn write(&mut self, now: Instant, connection: &mut Connection) {
        while self.is_writable && !connection.poll_output().is_empty() {
            match self.stream.write(connection.poll_output()) {
                Ok(0) => return connection.handle_lost(now, ErrorKind::WriteZero),
                Ok(len) => connection.handle_sent(len),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return connection.handle_lost(now, error.kind()),
            }
        }
    }
}
