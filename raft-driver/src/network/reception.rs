//! What happens on the transport's thread.

use std::boxed::Box;
use std::net::SocketAddr;
use std::string::{String, ToString as _};
use std::sync::{Arc, Mutex};
use std::thread;

use node_io::peer::{Greeting, Handler, Stop};
use quorum::NodeId;

use super::bootstrap::Witness;
use super::{Sender, lock};
use crate::book::{Arrived, Book, is_address};

/// The way from the transport's thread to the node's.
pub(crate) trait Inbox: Send {
    /// The frame may be dropped.
    fn deliver(&self, from: NodeId, frame: &[u8]);

    /// The transport has ended: for this reason, or by a panic.
    fn halt(&self, stop: Option<Stop>);
}

pub(super) struct Reception {
    pub(super) sender: Sender,
    pub(super) book: Arc<Mutex<Book>>,
    pub(super) inbox: Box<dyn Inbox>,
    pub(super) announce: String,
    pub(super) witness: Witness,
}

impl Handler for Reception {
    fn address(&mut self, node: NodeId) -> Option<String> {
        lock(&self.book).next_address(node)
    }

    fn handle_hello(&mut self, peer: &Greeting, remote: SocketAddr) -> Result<(), String> {
        let address = match self.sender {
            Sender::Tcp(_) => peer.address.clone(),
            // An answer to the source also reaches a node that listens on all of its addresses.
            Sender::Udp(_) => remote.to_string(),
        };
        if !is_address(&address) {
            return Err("its address is not of the form host:port; correct it".into());
        }
        lock(&self.book).note(peer.node(), address);
        if let (Some(cluster), Some(seen)) = (peer.identity.cluster, &peer.remembers)
            && seen.address == self.announce
        {
            self.witness.get_or_init(|| (peer.node(), cluster));
        }
        Ok(())
    }

    fn handle_frame(&mut self, from: NodeId, frame: &[u8]) {
        let arrived = lock(&self.book).take(frame);
        match arrived {
            Arrived::Letter => self.inbox.deliver(from, frame),
            Arrived::Answer(answer) => self.sender.send(from, &answer),
            Arrived::Noted => {}
        }
    }

    fn handle_stop(&mut self, stop: Stop) {
        self.inbox.halt(Some(stop));
    }
}

impl Drop for Reception {
    fn drop(&mut self) {
        if thread::panicking() {
            self.inbox.halt(None);
        }
    }
}
