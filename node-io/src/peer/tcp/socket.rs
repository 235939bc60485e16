//! A non-blocking socket, which moves the bytes of a connection.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::time::Instant;

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Interest, Token};

use super::Context;
use crate::peer::{Connection, Phase};

const HANDSHAKE_READ_BYTES: usize = 4 << 10;

/// `mio` reports only changes, so a socket counts as ready until a call would block.
pub(super) struct Socket {
    pub(super) stream: TcpStream,
    token: Token,
    is_readable: bool,
    pub(super) is_writable: bool,
}

impl Socket {
    pub(super) fn new(mut stream: TcpStream, context: &mut Context) -> io::Result<Self> {
        context.tokens = context
            .tokens
            .checked_add(1)
            .unwrap_or(super::LISTENER.0 + 1);
        let (token, interest) = (
            Token(context.tokens),
            Interest::READABLE | Interest::WRITABLE,
        );
        context
            .poll
            .registry()
            .register(&mut stream, token, interest)?;
        // Frames are gathered before they get here. If this fails, so does the next call.
        let _ = stream.set_nodelay(true);
        Ok(Self {
            stream,
            token,
            is_readable: false,
            is_writable: false,
        })
    }

    pub(super) fn note(&mut self, event: &Event) {
        if event.token() == self.token {
            self.is_readable |= event.is_readable() || event.is_read_closed() || event.is_error();
            self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
        }
    }

    /// Reads once, so that a peer with much to say does not keep the others waiting.
    pub(super) fn read(
        &mut self,
        now: Instant,
        connection: &mut Connection,
        context: &mut Context,
    ) {
        if !self.is_readable {
            return;
        }
        let buffer = match connection.phase() {
            Phase::Open => &mut context.buffer[..],
            Phase::Handshake | Phase::Asked | Phase::Closed => {
                &mut context.buffer[..HANDSHAKE_READ_BYTES]
            }
        };
        match self.stream.read(buffer) {
            Ok(0) => connection.handle_lost(now, ErrorKind::UnexpectedEof),
            Ok(len) => connection.handle_input(now, &buffer[..len]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => connection.handle_lost(now, error.kind()),
        }
        context.is_unfinished |= self.is_readable;
    }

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
