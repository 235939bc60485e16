//! Unproven connections: those that have not sent a valid command yet.
//!
//! They are evicted for new connections when the port is full, and share one memory budget. So a
//! flood of connections that send nothing useful can neither lock out clients nor exhaust the
//! memory. The server calls `Budget::admit` for each new connection, and the connection drops its
//! `Unproven` at its first valid command.

use core::cell::Cell;
use std::rc::Rc;

use server_kit::port::Ticket;

/// The most bytes that all unproven connections together may hold beyond their initial buffers.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// The bytes that all unproven connections hold in total.
#[derive(Clone, Debug, Default)]
pub struct Budget(Rc<Cell<usize>>);

/// Marks a connection as unproven. Dropping it returns the connection's bytes to the budget.
#[derive(Debug)]
pub struct Unproven {
    budget: Budget,
    /// This connection's part of the budget's total.
    bytes: usize,
    /// The port may evict the connection while this ticket exists.
    _ticket: Ticket,
}

impl Budget {
    /// Registers a new connection, which holds no bytes yet.
    pub fn admit(&self, ticket: Ticket) -> Unproven {
        Unproven {
            budget: self.clone(),
            bytes: 0,
            _ticket: ticket,
        }
    }
}

impl Unproven {
    /// Records that the connection now holds `bytes`. Returns `false` if it has grown and the total
    /// exceeds the budget.
    pub(super) fn hold(&mut self, bytes: usize) -> bool {
        let total = self.budget.0.get() - self.bytes + bytes;
        let has_grown = bytes > self.bytes;
        self.budget.0.set(total);
        self.bytes = bytes;
        !has_grown || total <= BYTES_MAX
    }
}

impl Drop for Unproven {
    fn drop(&mut self) {
        self.hold(0);
    }
}
