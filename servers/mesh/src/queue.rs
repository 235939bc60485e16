//! The order in which waiting requests go on, after a barrier, when the journal has room, or when
//! another request has ended its turn.
//!
//! Normally the oldest goes first. Under overload, the oldest is the one whose client is about to
//! give up, so the node would work only for requests that nobody waits for. While clients give up,
//! the newest therefore goes first. No request is refused.

use core::cell::RefCell;
use std::time::Instant;

use tokio::sync::oneshot;

/// Which requests are woken first.
#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// In the order of their arrival.
    OldestFirst,
    /// In the reverse order.
    NewestFirst,
}

/// The requests that wait for one kind of event, each with the time of its arrival.
#[derive(Debug, Default)]
pub struct Queue(RefCell<Vec<(Instant, oneshot::Sender<()>)>>);

impl Queue {
    /// Returns after the next [`wake`](Self::wake).
    pub async fn wait(&self, arrived: Instant) {
        let (sender, woken) = oneshot::channel();
        self.0.borrow_mut().push((arrived, sender));
        // The queue outlives this call, so the sender is not dropped unused.
        let _ = woken.await;
    }

    /// Wakes the first request whose client still waits.
    pub fn wake_one(&self, order: Order) {
        let mut waiting = self.0.borrow_mut();
        waiting.retain(|(_, sender)| !sender.is_closed());
        let times = waiting.iter().map(|(arrived, _)| arrived).enumerate();
        let first = match order {
            Order::OldestFirst => times.min_by_key(|(_, arrived)| *arrived),
            Order::NewestFirst => times.max_by_key(|(_, arrived)| *arrived),
        };
        if let Some((index, _)) = first {
            let _ = waiting.swap_remove(index).1.send(());
        }
    }

    /// Wakes all requests. Their tasks share one thread, and run in this order.
    pub fn wake(&self, order: Order) {
        let mut waiting = self.0.take();
        waiting.sort_by_key(|(arrived, _)| *arrived);
        match order {
            Order::OldestFirst => {}
            Order::NewestFirst => waiting.reverse(),
        }
        for (_, sender) in waiting {
            // The client may be gone.
            let _ = sender.send(());
        }
    }
}
