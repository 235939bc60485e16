//! Advances the requests of a connection that wait for a long time.
//!
//! There are three kinds: a blocking read or pop such as `XREAD BLOCK` or `BLPOP` (`blocked`), a
//! `WAIT` for followers (`wait`), and requests that were forwarded to the leader (`forwarder`).
//! `Connection::poll` calls `poll_waiting` in its loop. While a request blocks, the client's later
//! requests stay in the read buffer, so that they keep their order.

use core::task::{Context, Poll};
use std::io;

use resp::encode::Encoder;

use super::{Connection, State};
use crate::base::backlog::KEPT_BYTES_MAX;
use crate::replicate::blocking::Progress;
use crate::run::forward::FAREWELL;
use crate::run::node::Node;

impl Connection {
    /// Whether a waiting request holds back the later ones.
    pub(super) fn is_blocked(&self) -> bool {
        let is_forwarded = self
            .forwarder
            .as_ref()
            .is_some_and(|forwarder| forwarder.is_blocked());
        self.blocked.is_some() || self.wait.is_some() || is_forwarded
    }

    /// Whether the client has closed its side while its request was blocked. This reads ahead
    /// before the request is tried again, so that nothing is popped for a client that is known to
    /// have gone.
    pub(super) fn has_left_while_blocked(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        // A request is idle while it waits for data, and has no attempt in flight.
        let is_idle = self
            .blocked
            .as_ref()
            .is_some_and(|blocked| blocked.is_idle());
        while is_idle && self.state == State::Open && self.end - self.start < KEPT_BYTES_MAX {
            match self.poll_read(context)? {
                Poll::Ready(0) => return Ok(true),
                Poll::Ready(_) => {}
                Poll::Pending => break,
            }
        }
        Ok(false)
    }

    /// Advances all waiting requests. Returns the progress of the one that blocks the connection,
    /// if any does.
    pub(super) fn poll_waiting(
        &mut self,
        node: &Node,
        context: &mut Context<'_>,
    ) -> Option<Progress> {
        let local = self.poll_blocked(node, context);
        let local = local.or_else(|| self.poll_wait(node, context));
        let forwarded = self.poll_forwarder(node, context);
        local.or(forwarded)
    }

    /// After the last reply on a closing connection, tells a forwarding node that its remaining
    /// requests were not taken, so that it may repeat them.
    pub(super) fn send_farewell(&mut self) {
        let is_over =
            self.state == State::Closing && self.outbox.waiting() == 0 && !self.is_blocked();
        if is_over && self.session.is_forwarder() && !self.has_sent_farewell {
            self.has_sent_farewell = true;
            self.outbox.push(FAREWELL);
        }
    }

    /// Advances a blocking read or pop, and returns its progress. `None` if there is no such
    /// request.
    fn poll_blocked(&mut self, node: &Node, context: &mut Context<'_>) -> Option<Progress> {
        let blocked = self.blocked.as_mut()?;
        if self.state == State::Closing {
            // The node is closing the connection, and the pop has taken nothing. As in Redis, it
            // gets no reply: no client expects a null before its timeout.
            if blocked.is_unsent_pop() && !self.has_input_ended {
                self.blocked = None;
                return Some(Progress::Done);
            }
            blocked.give_up();
        }

        let progress = match node.with_engine(|engine| blocked.poll(engine, &self.outbox, context))
        {
            // Like any request that finds no room on a closing connection, it gets no reply.
            Progress::NoRoom if self.state == State::Closing => Progress::Done,
            progress => progress,
        };
        if progress == Progress::Done {
            self.blocked = None;
        }
        Some(progress)
    }

    /// Advances a `WAIT`, and returns its progress. `None` if there is no such request.
    fn poll_wait(&mut self, node: &Node, context: &mut Context<'_>) -> Option<Progress> {
        let wait = self.wait.as_mut()?;
        if self.state == State::Closing {
            wait.give_up();
        }

        let Poll::Ready(count) = node.look(|engine| wait.poll(engine, context)) else {
            return Some(Progress::Waiting);
        };
        let protocol = self.session.protocol();
        self.outbox
            .reply(|out| Encoder::new(out, protocol).count(count));
        self.wait = None;
        Some(Progress::Done)
    }

    /// Advances the requests that were forwarded to the leader. Returns the progress of the
    /// blocking one among them, or `None` if none was blocking.
    fn poll_forwarder(&mut self, node: &Node, context: &mut Context<'_>) -> Option<Progress> {
        let forwarder = self.forwarder.as_mut()?;
        if self.state == State::Closing {
            forwarder.give_up();
        }

        let was_blocked = forwarder.is_blocked();
        forwarder.poll(node, context);
        if forwarder.is_blocked() {
            Some(Progress::Waiting)
        } else {
            was_blocked.then_some(Progress::Done)
        }
    }
}
