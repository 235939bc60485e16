//! Holds the clients of a node that has started without the address of another node.
//!
//! Such a node may be the first of a new cluster, or a member that has restarted. In the second
//! case it must not serve alone: the others hold values that it would call absent, and would bring
//! back what it deletes. They dial its address ten times a second, so it waits a second for them.

use core::time::Duration;
use std::rc::Rc;

use tokio::task::spawn_local;
use tokio::time::sleep;

use super::Node;

/// The longest that a node waits for its former peers.
const WAIT_TIME_MAX: Duration = Duration::from_secs(1);

impl Node {
    /// Holds all commands of clients, until a former peer has sent its member list or for a second.
    pub fn await_former_peers(self: &Rc<Self>) {
        self.is_holding.send_replace(true);
        let node = Rc::clone(self);
        spawn_local(async move {
            sleep(WAIT_TIME_MAX).await;
            node.release_clients();
        });
    }

    /// Whether the commands of clients have to wait, also those that other nodes forward.
    pub fn is_holding(&self) -> bool {
        *self.is_holding.borrow()
    }

    /// Waits until the node no longer holds its clients.
    pub async fn released(&self) {
        // This cannot fail, because the node has the sender.
        let _ = self.is_holding.subscribe().wait_for(|is| !is).await;
    }

    /// Ends the wait, if there is one. The node's ranges are then fetched from the nodes that it has
    /// met.
    pub(super) fn release_clients(&self) {
        if self.is_holding.send_replace(false) {
            self.refetch_all();
        }
    }
}
