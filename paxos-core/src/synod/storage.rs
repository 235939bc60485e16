//! The storage interface of [`Synod`].
//!
//! The caller takes a [`Write`], stores the acceptor's state ([`Memory`]) from it, and reports the
//! result with the write's [`Ticket`].

use clocks::Instant;
use quorum::System;

use super::acceptor::Memory;
use super::node::Synod;
use crate::durable::{ForeignTicket, Ticket, Write};

impl<V: Clone + Eq, P: System, A: System> Synod<V, P, A> {
    /// The write that must be durable before the next promise or vote is sent.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<V>>> {
        self.acceptor.poll_persist()
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persisted(ticket)?;
        self.on_local_state_stored(now);
        // Restart the timer if the clock was set back. `patience` is the timeout.
        self.backoff.correct_clock(now, self.config.patience);
        Ok(())
    }

    /// Reports that the write of this ticket failed. It is offered again, and messages that depend
    /// on it wait.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persist_failed(ticket)
    }

    /// Reports that the ticket of the outstanding write was dropped, so that it is offered again.
    /// Read [`Acceptor::handle_persist_abandoned`](super::Acceptor::handle_persist_abandoned)
    /// first.
    pub const fn handle_persist_abandoned(&mut self) {
        self.acceptor.handle_persist_abandoned();
    }
}
