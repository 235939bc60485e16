//! The node's interface for the tasks that send to peers (`outgoing`) and receive from them
//! (`incoming`).
//!
//! Each method borrows the *engine* (the node's replica) briefly, so that those tasks hold no
//! borrow across an await. A *link* is the engine's send queue and connection state for one peer,
//! and a *hello* is a peer's handshake message. *Contact* is any sign that a peer is alive. The
//! *peer layer* is `node_io::peer`, which runs the handshakes.

use core::cell::RefMut;
use std::rc::Rc;

use node_io::peer;
use quorum::NodeId;

use super::Node;
use crate::io::transport::handshake::Hello;
use crate::io::transport::{Link, Links};
use crate::replicate::{health, timekeeping};

impl Node {
    /// Passes complete frames from a peer to the engine. Each is prefixed with its length.
    pub fn receive(&self, peer: NodeId, frames: &[u8]) {
        let mut engine = self.engine.borrow_mut();
        let mut has_noted_contact = false;

        // Reports of health and time, and histories (summaries of a committed log), are handled here.
        // They do not count as contact, because they do not show that their sender still leads or
        // follows.
        for frame in peer::frames(frames) {
            if timekeeping::receive(&mut **engine, peer, frame) {
                continue;
            }
            match engine.common_mut().receive_history(peer, frame) {
                // The frame is neither a history nor a health report, so it is for the engine.
                Ok(false) if !health::receive_report(&**engine, peer, frame) => {}
                Ok(_) => continue,
                Err(contradicted) => return self.record_failure(Err(contradicted)),
            }
            if !has_noted_contact {
                has_noted_contact = true;
                engine
                    .links()
                    .find(peer)
                    .inspect(|link| link.note_received());
            }
            if !frame.is_empty() {
                self.record_failure(engine.receive(peer, frame));
            }
        }
        drop(engine);
        self.notify();
    }

    /// Notes that more of an incomplete frame has arrived from a peer, which counts as contact.
    pub fn receive_part(&self, peer: NodeId) {
        let mut engine = self.engine.borrow_mut();
        if let Some(link) = engine.links().find(peer) {
            link.note_contact(peer::Contact::Sending);
        }
        engine.receive_part(peer);
    }

    /// The links to all peers. Drop the guard before the next await.
    pub(crate) fn links(&self) -> RefMut<'_, Links> {
        RefMut::map(self.engine.borrow_mut(), |engine| engine.links())
    }

    /// Makes the event loop end with an error if a peer's handshake has shown that this node must
    /// not run.
    pub fn check_stop(&self) {
        if let Some(stop) = self.network.peers.stop() {
            let error = self.look(|engine| self.network.stop_error(stop, engine.settings()));
            self.record_failure(Err(error));
        }
    }

    /// Handles the hello of a peer that has connected, so that it can be answered even if it is no
    /// member. Returns the link to the peer if that is new, and so needs a sending task.
    pub fn handle_hello(&self, hello: &Hello) -> Option<Rc<Link>> {
        let mut engine = self.engine.borrow_mut();
        let members = engine.members().len();
        let added = engine.links().add_non_member(hello.from.node, members);
        engine.links().hint(hello);
        added
    }

    /// The address at which to dial a peer in this `attempt`, and the encoded hello to send it.
    /// `None` if no address is known.
    pub fn address_and_hello(&self, peer: NodeId, attempt: usize) -> Option<(Box<str>, Vec<u8>)> {
        let mut engine = self.engine.borrow_mut();
        let address = engine.peer_address(peer, attempt)?;
        let settings = engine.settings();
        Some((
            address,
            Hello::encode(&settings.client(), settings.is_moved),
        ))
    }

    /// Tells the peer layer who the members are.
    pub(super) fn publish_members(&self) {
        let members = self.look(|engine| engine.members());
        self.network.peers.set_members(members);
    }
}
