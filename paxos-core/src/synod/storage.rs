//! The writes of a [`Synod`].

use clocks::Instant;
use quorum::System;

use super::acceptor::Memory;
use super::node::Synod;
use crate::durable::{ForeignTicket, Ticket, Write};

impl<V: Clone + Eq, P: System, A: System> Synod<V, P, A> {
    /// What the medium has to hold before the next promise or vote leaves.
    #[inline]
    pub const fn poll_persist(&mut self) -> Option<Write<'_, Memory<V>>> {
        self.acceptor.poll_persist()
    }

    /// The write of this ticket is on the medium.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`].
    pub fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persisted(ticket)?;
        self.hear_myself(now);
        self.pace.correct(now, self.config.patience);
        Ok(())
    }

    /// The write of this ticket failed: it is offered again, and what rests on it waits.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`].
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.acceptor.handle_persist_failed(ticket)
    }

    /// The ticket of the outstanding write was dropped, and the write is offered again. Read
    /// [`Acceptor::handle_persist_abandoned`](super::Acceptor::handle_persist_abandoned) first.
    pub const fn handle_persist_abandoned(&mut self) {
        self.acceptor.handle_persist_abandoned();
    }
}
