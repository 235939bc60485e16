//! Unauthenticated connections, oldest first.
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
    next: u64,
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

/// The unproven connections of one port.
#[derive(Clone, Debug, Default)]
pub(super) struct Unproven(Rc<RefCell<Inner>>);

impl Unproven {
    /// A new connection: its ticket, and what says that it has to go.
    pub(super) fn add(&self) -> (Ticket, oneshot::Receiver<()>) {
        let mut inner = self.0.borrow_mut();
        let (evict, evicted) = oneshot::channel();
        let number = inner.next;
        inner.next += 1;
        inner.waiting.insert(number, evict);
        let of = self.clone();
        (Ticket { of, number }, evicted)
    }

    /// Lets the oldest go; says whether there was one.
    pub(super) fn evict(&self) -> bool {
        let oldest = self.0.borrow_mut().waiting.pop_first();
        oldest.is_some_and(|(_, evict)| evict.send(()).is_ok())
    }
}

/// Marks a connection as unauthenticated, until it is dropped.
#[derive(Debug)]
pub struct Ticket {
    of: Unproven,
    number: u64,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.of.0.borrow_mut().waiting.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    #[test]
    fn the_oldest_has_to_go_and_who_has_proved_itself_stays() {
        let unproven = Unproven::default();
        assert!(!unproven.evict());
        let [(first, mut proven), (second, mut old), (third, mut young)] =
            [(); 3].map(|()| unproven.add());
        drop(first);
        assert!(unproven.evict());
        assert_eq!(proven.try_recv(), Err(TryRecvError::Closed));
        assert_eq!(old.try_recv(), Ok(()));
        assert_eq!(young.try_recv(), Err(TryRecvError::Empty));
        drop((second, third));
        assert!(!unproven.evict());
    }
}
