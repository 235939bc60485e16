//! The leases between the members of a chain.
//!
//! A pong grants a lease: for its duration, the sender takes no part in a commit of a later view
//! unless the holder has that view too. Every later view gets its data from a member of this one.
//! So nothing is committed without a member that holds leases from all the others.

use clocks::{Duration, Instant, Latest};
use quorum::{Member, MemberSet};

use super::{Body, Config};

/// Thresholds in heartbeats without a pong, at four heartbeats per lease. At the first, a peer no
/// longer counts as reachable. At the second it is suspected; that outlasts the lease for which a
/// peer may withhold pongs in a new view. At the third, even a member that reaches no peer suspects
/// it.
const UNREACHED: u8 = 3;
const DEAF: u8 = 13;
const ISOLATED: u8 = 21;

/// What a member knows of another one. All times are on its own clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Peer {
    heard: Instant,
    /// When the lease granted by the peer expires.
    held_until: Instant,
    /// When the lease granted to the peer expires.
    promised_until: Instant,
    /// Its latest ping that has no answer yet.
    ping: Option<(u64, Instant)>,
    /// Heartbeats since its last pong.
    unanswered: u8,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Leases<const MEMBERS: usize> {
    lease: Duration,
    /// The part of a lease that its holder can rely on if its clock is slow and the grantor's fast.
    safe: Duration,
    life: u64,
    peers: [Peer; MEMBERS],
    /// Members that may still read in an earlier view, under a lease from this member.
    behind: MemberSet,
    unpinged: MemberSet,
}

impl<const MEMBERS: usize> Leases<MEMBERS> {
    pub(super) fn new(config: &Config) -> Self {
        // Rounded up. The shift divides by 1,048,576, so the factor is 3 where 2 would do for a
        // million.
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

    /// After a restart, any member may hold a lease from the previous incarnation.
    pub(super) fn assume_promises(&mut self, now: Instant) {
        for peer in &mut self.peers {
            peer.promised_until = now.saturating_add(self.lease);
        }
    }

    /// Whether the step from `before` to `now` is so long that the reading may be wrong.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_jump(&self, before: Instant, now: Instant) -> bool {
        now.saturating_since(before) > self.lease.saturating_add(Latest::FAR)
    }

    /// Handles a clock jump in either direction, after which the elapsed time is unknown. The
    /// member drops the leases that it holds, and restarts those that it has granted.
    pub(super) fn on_jump(&mut self, before: Instant, now: Instant) {
        // Change the incarnation, because pongs to earlier pings carry times from before the jump.
        // The step is too large to collide with a later start, even if the caller counts its
        // starts.
        self.life = self.life.wrapping_add(1 << 48);
        // If the clock returns from a short step back, that is not taken for another jump.
        let is_near = !self.is_jump(now, before);
        for peer in &mut self.peers {
            (peer.heard, peer.held_until) = (now, Instant::ZERO);
            peer.promised_until = match peer.promised_until > before {
                true if is_near => peer.promised_until.max(now.saturating_add(self.lease)),
                true => now.saturating_add(self.lease),
                false => Instant::ZERO,
            };
        }
    }

    /// The leases that it holds end with their view, but those that it has granted remain.
    pub(super) fn enter_view(&mut self, now: Instant, me: Member) {
        for peer in &mut self.peers {
            (peer.heard, peer.held_until, peer.ping) = (now, Instant::ZERO, None);
            peer.unanswered = 0;
        }
        self.behind = MemberSet::first(MEMBERS) - MemberSet::single(me);
        self.unpinged = MemberSet::EMPTY;
        self.expire(now);
    }

    /// Handles a message of the current view, whose sender has therefore dropped all earlier
    /// leases. Returns whether it is a pong to a ping of this incarnation.
    pub(super) fn hear<C>(&mut self, now: Instant, from: Member, body: &Body<C>) -> bool {
        let Some(peer) = self.peers.get_mut(from.index()) else {
            return false;
        };
        peer.heard = now;
        self.behind.remove(from);
        match *body {
            Body::Ping(life, sent) => {
                peer.ping = Some((life, sent));
                peer.promised_until = now.saturating_add(self.lease);
            }
            // The lease counts from the ping, because the pong may have been delayed.
            Body::Pong(life, sent) if life == self.life && sent <= now => {
                peer.held_until = peer.held_until.max(sent.saturating_add(self.safe));
                peer.unanswered = 0;
                return true;
            }
            Body::Pong(..) | Body::Entry(..) | Body::Ack => {}
        }
        false
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.behind = self.those(self.behind, |peer| now < peer.promised_until);
    }

    pub(super) fn mark_pings(&mut self, others: MemberSet) {
        self.unpinged = others;
    }

    pub(super) fn on_heartbeat(&mut self) {
        for peer in &mut self.peers {
            peer.unanswered = peer.unanswered.saturating_add(1);
        }
    }

    /// The next ping or pong. A member that waits for old leases grants none, because a joining
    /// member takes a pong as permission to proceed.
    pub(super) fn poll<C>(&mut self, now: Instant, may_grant: bool) -> Option<(Member, Body<C>)> {
        if let Some(to) = self.unpinged.iter().next() {
            self.unpinged.remove(to);
            return Some((to, Body::Ping(self.life, now)));
        }
        if self.is_waiting() || !may_grant {
            return None;
        }
        self.peers.iter_mut().enumerate().find_map(|(index, peer)| {
            let (life, sent) = peer.ping.take()?;
            Some((Member::new(index)?, Body::Pong(life, sent)))
        })
    }

    /// Whether a lease that it granted in an earlier view may still be in use.
    pub(super) fn is_waiting(&self) -> bool {
        !self.behind.is_empty()
    }

    /// When the next of those leases expires.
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

    /// Those of `others` whose removal this member proposes.
    pub(super) fn suspects(&self, now: Instant, others: MemberSet) -> MemberSet {
        let (mut suspects, mut is_waiting) = (MemberSet::EMPTY, false);
        let mut is_isolated = others.len() > 1;
        for member in others {
            let Some(peer) = self.peers.get(member.index()) else {
                continue;
            };
            if now.saturating_since(peer.heard) >= self.lease || peer.unanswered >= DEAF {
                suspects.insert(member);
            } else if peer.unanswered < UNREACHED {
                is_isolated = false;
            }
            is_waiting |= peer.unanswered < ISOLATED;
        }
        match is_isolated && is_waiting {
            true => MemberSet::EMPTY,
            false => suspects,
        }
    }

    fn those(&self, members: MemberSet, is: impl Fn(&Peer) -> bool) -> MemberSet {
        let members = members.iter();
        members
            .filter(|it| self.peers.get(it.index()).is_some_and(&is))
            .collect()
    }
}
