//! A Paxos node's outgoing messages.

use std::time::Instant as Clock;

use anyhow::anyhow;
use paxos_core::multi::may_overtake;
use quorum::{MemberSet, NodeId};

use super::Engine;
use super::message::{self, Body, Whereabouts};
use super::state::State;
use crate::base::version::Version;
use crate::io::transport::Links;

impl Engine {
    pub(super) fn whereabouts(&self) -> Whereabouts {
        Whereabouts {
            epoch: self.state.seats.epoch(),
            decided: self.machine.chosen().number(),
        }
    }

    /// Tells the machine of long transfers, so that they cause no election and no repetition.
    pub(super) fn report_links(&mut self) {
        for (node, link) in self.common.links.iter() {
            let Some(member) = self.state.seats.member(node) else {
                continue;
            };
            if link.advanced().is_some() {
                self.machine.handle_contact(member);
            }
            if link.is_carrying() {
                self.machine.handle_backlog(member);
            }
        }
    }

    pub(super) fn transmit(&mut self) -> anyhow::Result<()> {
        let here = self.whereabouts();
        let seats = &self.state.seats;
        if seats.member(self.own.node).is_none() {
            return Ok(());
        }
        let is_staying = self.leadership.is_some() && !self.is_stopping && self.next.is_none();
        let is_idle =
            is_staying && self.machine.window().end == self.applied && self.reads.is_empty();
        if self
            .common
            .pacing
            .holds(is_idle.then_some(here.decided), Clock::now())
        {
            return Ok(());
        }
        self.common.links.ready(&mut self.common.ready);
        if self.versions_known_in != self.leadership {
            // A new leader sends what others have told it, which not everybody may read.
            let reads = |node| self.common.links.find(node).and_then(|link| link.reads());
            self.common
                .ready
                .retain(|node| reads(*node) >= Some(Version::LATEST));
        }
        let ready = self
            .common
            .ready
            .iter()
            .filter_map(|node| seats.member(*node));
        let mut ready = ready
            .collect::<MemberSet>()
            .difference(self.machine.lagging());
        while let Some(frame) = self
            .machine
            .poll_frame_to(ready, &mut self.frame)
            .map_err(|error| anyhow!(error))?
        {
            let node = seats.node(frame.to);
            let link = node.and_then(|node| self.common.links.find(node));
            let Some(link) = link.filter(|link| link.is_connected()) else {
                continue;
            };
            let parts = [&message::encode(here, &Body::Frame(&[]))[..], frame.bytes];
            match may_overtake(frame.bytes) {
                true => link.push_urgent(&parts),
                false => link.push_parts(&parts),
            }
            if link.is_full() {
                ready.remove(frame.to);
            }
        }
        Ok(())
    }

    pub(super) fn send_all(&self, messages: impl IntoIterator<Item = (NodeId, Body<'static>)>) {
        for (to, body) in messages {
            send(&self.common.links, self.whereabouts(), to, &body);
        }
    }

    /// An offer without a snapshot still tells a node that it was removed.
    pub(super) fn offer(&self, to: NodeId) {
        let (seats, snapshot) = (
            self.state.seats.clone(),
            self.common.log.sendable().unwrap_or_default(),
        );
        self.send_all([(to, Body::Offer(State { seats, snapshot }))]);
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
        for (node, first) in self.laggards() {
            self.send_slots(node, first, &[]);
            if !self.common.log.reaches(first.number()) {
                self.offer(node);
            }
        }
        if let Some(member) = self.machine.ahead() {
            // Or it is this node's own window that has to move on.
            self.common.cuts.run_short();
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
        | Body::Waiver(_)
        | Body::Acknowledged { .. } => &[],
    };
    link.push_parts(&[&message::encode(here, body), lent]);
}
