//! Connections that have not sent a valid command yet. They give way to new connections when the
//! port is full, and share one budget of memory.

use core::cell::Cell;
use std::rc::Rc;

use server_kit::port::Ticket;

/// What all of them may hold beyond their first buffers.
const BYTES_MAX: usize = 64 * 1024 * 1024;

/// The bytes that these connections hold in total.
#[derive(Clone, Debug, Default)]
pub struct Budget(Rc<Cell<usize>>);

/// One such connection, until it is dropped.
#[derive(Debug)]
pub struct Unproven {
    budget: Budget,
    bytes: usize,
    _ticket: Ticket,
}

impl Budget {
    /// Counts a new connection.
    pub fn admit(&self, ticket: Ticket) -> Unproven {
        Unproven {
            budget: self.clone(),
            bytes: 0,
            _ticket: ticket,
        }
    }
}

impl Unproven {
    /// Notes what the connection holds now. Says whether it may.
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
