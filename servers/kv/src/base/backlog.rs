//! A buffer budget for unread replies, shared by all clients of a node.
//!
//! Many clients send a whole pipeline before they read the first reply. If the server stopped
//! reading meanwhile, the two would deadlock. So replies are buffered while the budget lasts; after
//! that, the server reads from a client again only once it has read its replies. Long transactions
//! that wait for `EXEC` count against the same budget.
//!
//! The backlog also counts the work of all clients since the replication engine last ran (its last
//! *turn*), so that expensive requests cannot keep the node from serving its peers. That work is
//! measured in [steps](super::budget).

use core::cell::Cell;
use std::rc::Rc;

use super::budget::TURN_STEPS_MAX;

/// The bytes that one client may have buffered. The server stops reading a client's requests while
/// more than this waits behind a pending reply. It also stops while more than this is unread,
/// unless the shared budget has room.
pub const KEPT_BYTES_MAX: usize = 1024 * 1024;
/// The budget of all clients together, in bytes.
pub const BACKLOG_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The shared budget. Clones refer to the same counts.
#[derive(Clone, Debug, Default)]
pub struct Backlog(Rc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    /// The sum of all clients' shares.
    bytes: Cell<usize>,
    /// The steps of the requests that were taken since the engine's last turn.
    steps: Cell<usize>,
}

/// One client's part of the backlog, which is released when this is dropped.
#[derive(Debug, Default)]
pub struct Share {
    all: Backlog,
    /// The bytes that are counted for this client.
    own: usize,
}

impl Backlog {
    /// The bytes that are buffered or reserved.
    pub fn used(&self) -> usize {
        self.0.bytes.get()
    }

    /// The bytes that are free.
    pub fn room(&self) -> usize {
        BACKLOG_BYTES_MAX.saturating_sub(self.used())
    }

    /// Whether any of the budget is free.
    pub fn has_room(&self) -> bool {
        self.0.bytes.get() < BACKLOG_BYTES_MAX
    }

    /// Charges a request's [steps](super::budget), whether they are spent now or on its reply.
    pub fn spend(&self, steps: usize) {
        self.0.steps.update(|spent| spent.saturating_add(steps));
    }

    /// Whether the engine has to take a turn before the next request of any client.
    pub fn is_turn_over(&self) -> bool {
        self.0.steps.get() >= TURN_STEPS_MAX
    }

    /// Resets the step count after a turn of the engine.
    pub fn begin_turn(&self) {
        self.0.steps.take();
    }

    /// An empty share, for a new client.
    pub fn share(&self) -> Share {
        let all = self.clone();
        Share { all, own: 0 }
    }
}

impl Share {
    /// The backlog that this share belongs to.
    pub fn backlog(&self) -> &Backlog {
        &self.all
    }

    /// Lowers the client's count of unread bytes to at most `unread`.
    pub fn lower_to(&mut self, unread: usize) {
        self.set(unread.min(self.own));
    }

    /// Sets the client's count of unread bytes. Returns whether there is room for more, which is
    /// always true for a client with none.
    #[inline]
    pub fn set(&mut self, unread: usize) -> bool {
        if unread == self.own && unread == 0 {
            return true;
        }

        let all = &self.all.0.bytes;
        all.set(all.get() - self.own + unread);
        self.own = unread;
        all.get() < BACKLOG_BYTES_MAX
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_the_room_and_give_it_back() {
        let backlog = Backlog::default();
        let [mut one, mut two] = [backlog.share(), backlog.share()];
        assert!(one.set(BACKLOG_BYTES_MAX - 1));
        assert!(!two.set(1));
        assert!(two.set(0));
        assert!(!two.set(2));
        drop(one);
        assert!(two.set(3));
        drop(two);
        assert_eq!(backlog.used(), 0);
    }
}
