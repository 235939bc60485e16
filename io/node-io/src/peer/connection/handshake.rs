//! The handshake of a connection: the dialer's hello, and the acceptor's answer.
//!
//! The hello is a [`Greeting`], and so is an answer that accepts it. Each end checks the other's
//! greeting by the rules of the `peer` module. An acceptor that refuses the dialer answers with the
//! reason, so that both ends can log it.
//!
//! A *probe* is a hello that only asks for the acceptor's greeting. Restored clusters send probes
//! to find each other. A *successor* is a cluster that was restored or recovered in place of
//! another.
//!
//! A peer before the previous release is refused last, after the checks of this node and of its
//! program. Its greeting can still prove that a cluster runs, has replaced this one, or remembers
//! this node. A probe is answered in any case.

use std::time::Instant;

use super::{Connection, Phase, Role};
use crate::peer::peers::Source;
use crate::peer::wire::{APPLICATION_BYTES_MAX, HANDSHAKE_BYTES_MAX, Message, Parsed};
use crate::peer::{Closed, Greeting, Refusal, Stop};

/// The first two bytes of a TLS handshake.
const TLS_HELLO: &[u8] = &[0x16, 0x03];

impl Connection {
    /// Accepts a dialer in the phase [`Phase::Asked`], with the program's own part of the answer.
    /// A dialer that is [too old](Refusal::Outdated) is refused instead, which closes the
    /// connection.
    pub fn accept(&mut self, now: Instant, application: &[u8]) {
        let (Phase::Asked, Some(peer)) = (self.phase, &self.peer) else {
            return;
        };
        if let Err(refusal) = check_release(peer) {
            return self.close_on_error(now, Err(refusal.into()));
        }
        let to = Some(peer.node());
        let incarnation = Some(peer.identity.incarnation);
        let own = self.peers.state().greeting(to, incarnation, application);
        let sent = self.send_greeting(&own).and_then(|()| self.open());
        self.close_on_error(now, sent);
    }

    /// Refuses the other end, and logs the program's reason. A dialer in the phase
    /// [`Phase::Asked`] is sent that reason.
    pub fn refuse(&mut self, now: Instant, reason: &str) {
        self.close_on_error(now, Err(Refusal::Application(reason.to_owned()).into()));
    }

    /// Sends this node's hello or answer.
    pub(super) fn send_greeting(&mut self, own: &Greeting) -> Result<(), Closed> {
        if own.application.len() > APPLICATION_BYTES_MAX {
            let why = "this node's own part of the handshake is longer than 8 KiB";
            return Err(Refusal::Application(why.to_owned()).into());
        }
        let message = if self.is_probe {
            Message::Probe(own.clone())
        } else {
            Message::Greeting(own.clone())
        };
        self.channel.send(&message.encode());
        Ok(())
    }

    /// Reads as much of the handshake as has arrived.
    pub(super) fn advance_handshake(&mut self) -> Result<(), Closed> {
        match (self.phase, &self.role) {
            (Phase::Handshake, Role::Dialer { .. }) => self.read_answer()?,
            (Phase::Handshake, Role::Acceptor { .. }) => self.read_hello()?,
            (Phase::Asked | Phase::Open | Phase::Closed, _) => {}
        }

        // A sender that has not identified itself must not fill this node's memory.
        let is_flooded = self.channel.input.front().len() > HANDSHAKE_BYTES_MAX;
        if self.phase == Phase::Handshake && is_flooded {
            return Err(Refusal::NotAPeer.into());
        }
        Ok(())
    }

    /// The acceptor's part: reads and checks the hello, and enters the phase `Asked` if it passes.
    fn read_hello(&mut self) -> Result<(), Closed> {
        let bytes = self.channel.input.front();
        let (hello, len) = match Message::read(bytes) {
            Parsed::Incomplete => return Ok(()),
            Parsed::Done(Message::Greeting(hello), len) => (hello, len),
            Parsed::Done(Message::Probe(hello), _) => return self.answer_probe(&hello),
            Parsed::Done(Message::Version(version), _) => {
                return Err(Refusal::Version(version).into());
            }
            // Only an acceptor sends these messages.
            Parsed::Done(Message::Refused(_) | Message::Busy | Message::Duplicate(_), _) => {
                return Err(Refusal::NotAPeer.into());
            }
            Parsed::Invalid if bytes.starts_with(TLS_HELLO) => {
                return Err(Refusal::UnexpectedTls.into());
            }
            Parsed::Invalid => return Err(Refusal::NotAPeer.into()),
        };
        self.channel.input.take(len);

        // The certificate is checked first, because the later checks can stop this node.
        let hello = self.peer.insert(hello);
        self.channel.verify_node(hello.node())?;
        let state = &mut *self.peers.state();
        state.check_successor(hello, Source::Hello)?;
        state.check_predecessor(hello)?;
        state.check_greeting(hello)?;

        // Only one process at a time may be connected under the peer's id.
        let claimed = state
            .speakers
            .claim(hello.node(), hello.process, &state.members);
        let ticket = claimed.map_err(|refusal| match refusal {
            // Without a cluster, this node cannot tell which of the two processes is the member.
            Refusal::Duplicate if state.identity.cluster.is_none() => Refusal::Contested,
            refusal => refusal,
        })?;
        self.role = Role::Acceptor {
            ticket: Some(ticket),
        };
        self.phase = Phase::Asked;
        Ok(())
    }

    /// Answers a probe with this node's greeting. It always returns an error, to end the
    /// connection: `Closed::Replaced` if all went well.
    fn answer_probe(&mut self, hello: &Greeting) -> Result<(), Closed> {
        self.is_probe = true;
        self.channel.verify_node(hello.node())?;
        self.peers.state().check_successor(hello, Source::Hello)?;
        if let Some(stop) = self.peers.stop() {
            return Err(Closed::Stop(stop));
        }
        self.channel.send(&self.unaddressed_greeting());
        Err(Closed::Replaced)
    }

    /// Encodes a greeting for a node of another cluster. It names no receiver, and omits what this
    /// node remembers of it. From those, an earlier release could conclude that it was displaced.
    fn unaddressed_greeting(&self) -> Vec<u8> {
        Message::Greeting(self.peers.state().greeting(None, None, &[])).encode()
    }

    /// The dialer's part: reads and checks the answer, and opens the connection if it passes.
    fn read_answer(&mut self) -> Result<(), Closed> {
        // No answer can arrive before the TLS handshake is complete.
        let (Role::Dialer { own }, false) = (&self.role, self.channel.is_securing()) else {
            return Ok(());
        };

        let bytes = self.channel.input.front();
        let (answer, len) = match Message::read(bytes) {
            Parsed::Incomplete => return Ok(()),
            // 0x15 begins a TLS alert, so the acceptor expects TLS.
            Parsed::Invalid if bytes.starts_with(&[0x15]) => {
                return Err(Refusal::UnexpectedTls.into());
            }
            Parsed::Invalid | Parsed::Done(Message::Probe(_), _) => return Err(Closed::Unanswered),
            Parsed::Done(Message::Greeting(answer), len) => (answer, len),
            Parsed::Done(Message::Refused(why), _) => {
                return Err(Closed::RefusedByPeer(escape(&why)));
            }
            Parsed::Done(Message::Busy, _) => return Err(Closed::Deferred),
            Parsed::Done(Message::Version(version), _) => {
                return Err(Refusal::Version(version).into());
            }
            Parsed::Done(Message::Duplicate(peer), _) => {
                return Err(self.peers.state().halt(Stop::Duplicate { peer }));
            }
        };
        self.channel.input.take(len);

        // Addresses are reused, so a node at a remembered one need not have the member's name. It
        // must neither count as a successor, nor be drawn into this cluster.
        if self.is_remembered && answer.identity.cluster != own.identity.cluster {
            let why = "it has a member's former address, but is not in this cluster";
            return Err(Refusal::Application(why.to_owned()).into());
        }

        let found = answer.node();
        let is_member = |node| self.peers.state().members.contains(&node);
        if self.channel.verify_node(found).is_ok() {
            let source = if self.is_probe {
                Source::Probe
            } else if own.to.is_some_and(is_member) {
                Source::Member
            } else {
                Source::Hello
            };
            self.peers.state().check_successor(&answer, source)?;
        }
        if self.is_probe {
            // The probe has its answer, and ends here.
            self.peer = Some(answer);
            return Err(Closed::Replaced);
        }

        if let Some(wanted) = own.to.filter(|to| *to != found) {
            return Err(Refusal::Address { wanted, found }.into());
        }
        self.channel.verify_node(found)?;
        self.peers.state().check_greeting(&answer)?;
        check_release(&answer)?;
        self.peer = Some(answer);
        self.open()?;
        // The first ping tells the acceptor that its answer has passed the checks.
        self.ping()
    }

    /// Enters the phase `Open`, and checks that the connection is still valid.
    fn open(&mut self) -> Result<(), Closed> {
        self.phase = Phase::Open;
        self.silent_ticks = 0;
        self.check().map(drop)
    }

    /// Tells a dialer why it is not accepted.
    pub(super) fn send_refusal(&mut self, closed: &Closed) {
        let own = self.peers.identity().node;
        let why = match closed {
            // Such a dialer could not parse an answer, and may be an earlier release that logs the
            // bytes that it receives.
            Closed::Refused(Refusal::NotAPeer | Refusal::Slow) => return,
            Closed::Refused(refusal) => refusal.to_string(),
            Closed::Stop(_) => format!("node {own} has stopped; see its log"),
            _ => return,
        };
        let bytes = match closed {
            // The greeting carries the lineage, from which the dialer learns that it was replaced.
            Closed::Refused(Refusal::Replaced(_)) => self.unaddressed_greeting(),
            Closed::Refused(Refusal::Busy) => Message::Busy.encode(),
            Closed::Refused(Refusal::Duplicate) => Message::Duplicate(own).encode(),
            _ => Message::Refused(why).encode(),
        };
        self.channel.send(&bytes);
    }
}

/// The last check of a handshake, at both ends.
fn check_release(peer: &Greeting) -> Result<(), Refusal> {
    if peer.is_outdated() {
        return Err(Refusal::Outdated(peer.release));
    }
    Ok(())
}

/// Shortens a peer's text and escapes its control characters, so that it cannot forge log lines.
fn escape(text: &str) -> String {
    let escaped = text.chars().take(1024).map(|c| {
        if c.is_control() {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    });
    escaped.collect()
}
