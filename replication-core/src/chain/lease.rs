//! The leases between the members of a chain.
//!
//! A pong promises: "for one lease I take no part in a commit of a later view, unless you have that view too". Every later view
//! gets its copy from a member of this one. So nothing is committed behind the back of a member that holds all these promises.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Body, Config};

/// What a member knows of another one. All times are on its own clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Peer {
    heard: Instant,
    /// Until when the peer's promise holds.
    held_until: Instant,
    /// Until when the promise to the peer holds.
    promised_until: Instant,
    /// Its latest ping that has no answer yet.
    ping: Option<(u64, Instant)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Leases<const MEMBERS: usize> {
    lease: Duration,
    /// The part of a lease that its holder can count on, when its clock is slow and the other one is fast.
    safe: Duration,
    life: u64,
    peers: [Peer; MEMBERS],
    /// Members that may still read in an earlier view, on a promise of this member.
    behind: MemberSet,
    unpinged: MemberSet,
}

impl<const MEMBERS: usize> Leases<MEMBERS> {
    pub(super) fn new(config: &Config) -> Self {
        // Rounded up. The shift divides by 1,048,576, so the factor is 3 where 2 would do for a million.
        let slack = config
            .lease
            .as_micros()
            .saturating_mul(3 * u64::from(config.drift))
            >> 20;
        Self {
            lease: config.lease,
            safe: config
                .lease
                .saturating_sub(Duration::from_micros(slack + 1)),
            life: config.life,
            peers: [Peer::default(); MEMBERS],
            behind: MemberSet::EMPTY,
            unpinged: MemberSet::EMPTY,
        }
    }

    /// After a restart any member may hold a promise of the earlier life.
    pub(super) fn assume_promises(&mut self, now: Instant) {
        for peer in &mut self.peers {
            peer.promised_until = now.saturating_add(self.lease);
        }
    }

    /// The leases that it holds end with their view. Its promises stay.
    pub(super) fn enter_view(&mut self, now: Instant, me: Member) {
        for peer in &mut self.peers {
            (peer.heard, peer.held_until, peer.ping) = (now, Instant::ZERO, None);
        }
        self.behind = MemberSet::first(MEMBERS) - MemberSet::single(me);
        self.unpinged = MemberSet::EMPTY;
        self.expire(now);
    }

    /// A message of the present view has arrived, so its sender has given up all earlier leases.
    pub(super) fn hear<C>(&mut self, now: Instant, from: Member, body: &Body<C>) {
        let Some(peer) = self.peers.get_mut(from.index()) else {
            return;
        };
        peer.heard = now;
        self.behind.remove(from);
        match *body {
            Body::Ping(life, sent) => {
                peer.ping = Some((life, sent));
                peer.promised_until = now.saturating_add(self.lease);
            }
            // The lease counts from the ping, because the pong may have been long on its way.
            Body::Pong(life, sent) if life == self.life && sent <= now => {
                peer.held_until = peer.held_until.max(sent.saturating_add(self.safe));
            }
            Body::Pong(..) | Body::Entry(..) | Body::Ack => {}
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.behind = self.those(self.behind, |peer| now < peer.promised_until);
    }

    pub(super) fn mark_pings(&mut self, others: MemberSet) {
        self.unpinged = others;
    }

    /// The next ping or pong. A member that still waits grants nothing: a joining member takes a pong as leave to go on.
    pub(super) fn poll<C>(&mut self, now: Instant) -> Option<(Member, Body<C>)> {
        if let Some(to) = self.unpinged.iter().next() {
            self.unpinged.remove(to);
            return Some((to, Body::Ping(self.life, now)));
        }
        if self.is_waiting() {
            return None;
        }
        self.peers.iter_mut().enumerate().find_map(|(index, peer)| {
            let (life, sent) = peer.ping.take()?;
            Some((Member::new(index)?, Body::Pong(life, sent)))
        })
    }

    /// Whether a promise of an earlier view still binds it.
    pub(super) fn is_waiting(&self) -> bool {
        !self.behind.is_empty()
    }

    /// When the next of these promises ends.
    pub(super) fn timeout(&self) -> Option<Instant> {
        let behind = self
            .behind
            .iter()
            .filter_map(|it| self.peers.get(it.index()));
        behind.map(|peer| peer.promised_until).min()
    }

    pub(super) fn holds_all(&self, now: Instant, others: MemberSet) -> bool {
        self.those(others, |peer| now < peer.held_until) == others
    }

    /// Those of `others` that have been silent for a whole lease.
    pub(super) fn silent(&self, now: Instant, others: MemberSet) -> MemberSet {
        self.those(others, |peer| {
            now.saturating_since(peer.heard) >= self.lease
        })
    }

    fn those(&self, members: MemberSet, is: impl Fn(&Peer) -> bool) -> MemberSet {
        let members = members.iter();
        members
            .filter(|it| self.peers.get(it.index()).is_some_and(&is))
            .collect()
    }
}
