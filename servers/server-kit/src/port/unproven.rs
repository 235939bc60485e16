//! The *unproven* connections of a port, oldest first: those that have not authenticated yet.
//!
//! `Port::accept` registers each new connection here, and the server drops the connection's
//! `Ticket` when the client has authenticated.
//!
//! Any host that reaches a port can fill it with silent connections. If new ones were then refused,
//! a few connections a second would lock out all clients. So the oldest unauthenticated connection
//! is evicted instead: a legitimate client authenticates at once, and is safe from then on.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::sync::oneshot;

#[derive(Debug, Default)]
struct Inner {
    /// The number of the next connection. Numbers grow, so the lowest is the oldest.
    next: u64,
    /// The eviction signal of each connection, by its number.
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

/// The unauthenticated connections of one port.
#[derive(Clone, Debug, Default)]
pub(super) struct Unproven(Rc<RefCell<Inner>>);

impl Unproven {
    /// Registers a new connection. Returns its ticket, and the receiver of its eviction signal.
    pub(super) fn add(&self) -> (Ticket, oneshot::Receiver<()>) {
        let mut inner = self.0.borrow_mut();
        let (evict, evicted) = oneshot::channel();
        let number = inner.next;
        inner.next += 1;
        inner.waiting.insert(number, evict);
        let registry = self.clone();
        (Ticket { registry, number }, evicted)
    }

    /// Tells the oldest connection to close. Returns whether there was one.
    pub(super) fn evict(&self) -> bool {
        let oldest = self.0.borrow_mut().waiting.pop_first();
        oldest.is_some_and(|(_, evict)| evict.send(()).is_ok())
    }
}

/// Marks a connection as unauthenticated, until it is dropped.
#[derive(Debug)]
pub struct Ticket {
    registry: Unproven,
    number: u64,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.registry.0.borrow_mut().waiting.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    #[test]
    fn evicts_the_oldest_unauthenticated_connection() {
        let unproven = Unproven::default();
        assert!(!unproven.evict());
        let [
            (first, mut authenticated),
            (second, mut old),
            (third, mut young),
        ] = [(); 3].map(|()| unproven.add());
        drop(first);
        assert!(unproven.evict());
        assert_eq!(authenticated.try_recv(), Err(TryRecvError::Closed));
        assert_eq!(old.try_recv(), Ok(()));
        assert_eq!(young.try_recv(), Err(TryRecvError::Empty));
        drop((second, third));
        assert!(!unproven.evict());
    }
}
