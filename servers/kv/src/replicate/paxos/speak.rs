//! What a Paxos node tells the others.

use anyhow::anyhow;
use quorum::{MemberSet, NodeId};

use super::Engine;
use super::message::{self, Body, Whereabouts};
use crate::base::version::Version;
use crate::io::transport::Links;

impl Engine {
    pub(super) fn whereabouts(&self) -> Whereabouts {
        Whereabouts {
            epoch: self.state.seats.epoch(),
            decided: self.machine.chosen().number(),
        }
    }

    pub(super) fn transmit(&mut self) -> anyhow::Result<()> {
        let here = self.whereabouts();
        let seats = &self.state.seats;
        if seats.member(self.own.node).is_none() {
            return Ok(());
        }
        self.links.ready(&mut self.ready);
        if self.versions_known_in != self.office {
            // A new leader sends what others have told it, which not everybody may read.
            let reads = |node| self.links.find(node).and_then(|link| link.reads());
            self.ready
                .retain(|node| reads(*node) >= Some(Version::LATEST));
        }
        let ready = self.ready.iter().filter_map(|node| seats.member(*node));
        let mut ready: MemberSet = ready.collect();
        while let Some(frame) = self
            .machine
            .poll_frame_to(ready, &mut self.frame)
            .map_err(|error| anyhow!(error))?
        {
            let node = seats.node(frame.to);
            let link = node.and_then(|node| self.links.find(node));
            let Some(link) = link.filter(|link| link.is_connected()) else {
                continue;
            };
            link.push_parts(&[&message::encode(here, &Body::Frame(&[])), frame.bytes]);
            if link.is_full() {
                ready.remove(frame.to);
            }
        }
        Ok(())
    }

    pub(super) fn send_all(&self, messages: impl IntoIterator<Item = (NodeId, Body<'static>)>) {
        for (to, body) in messages {
            send(&self.links, self.whereabouts(), to, &body);
        }
    }

    pub(super) fn offer(&self, to: NodeId) {
        self.send_all([(to, Body::Offer(self.state.clone()))]);
    }

    pub(super) fn ask(&mut self, whom: NodeId) {
        if self.next.is_none() && !self.transfer.is_receiving() {
            self.send_all([(whom, Body::Ask)]);
        }
    }

    /// Offers the state to those who need it, and asks for one that this node needs.
    pub(super) fn speak_of_states(&mut self) {
        if !self.transfer.is_due() {
            return;
        }
        let again = self.transfer.tick();
        self.send_all(again);
        for member in self.machine.lagging().iter() {
            if let Some(node) = self.state.seats.node(member) {
                self.offer(node);
            }
        }
        if let Some(member) = self.machine.ahead() {
            // Or it is this node's own window that has to move on.
            self.checkpoint.run_short();
            if let Some(node) = self.state.seats.node(member) {
                self.ask(node);
            }
        }
    }
}

/// Sends a message, if its receiver can be reached: if not, it is said again.
pub(super) fn send(links: &Links, here: Whereabouts, to: NodeId, body: &Body<'_>) {
    let Some(link) = links.find(to).filter(|link| link.is_connected()) else {
        return;
    };
    let lent = match body {
        Body::Frame(bytes) | Body::Piece(_, _, bytes) => *bytes,
        Body::Ask
        | Body::Offer(_)
        | Body::Fetch(..)
        | Body::TakeOver
        | Body::Acknowledged { .. } => &[],
    };
    link.push_parts(&[&message::encode(here, body), lent]);
}
