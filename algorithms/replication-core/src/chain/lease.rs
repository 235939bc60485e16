//! The leases between the members of a chain.
//!
//! A member serves reads from its own state, so it must know that the chain has not moved on
//! without it. Members therefore ping each other at every heartbeat, and a pong grants a lease. For
//! the lease's duration, the grantor takes no part in a commit of a later *view* (membership of the
//! chain), unless the holder has that view too. Every later view gets its data from a member of the
//! current one. So while a member holds leases from all others, nothing is committed without it.
//!
//! An *incarnation* is one run of a member, from a start or a clock jump to the next.

use clocks::{Duration, Instant, Latest};
use quorum::{Member, MemberSet};

use super::{Body, Config};

// These thresholds count heartbeats without a pong, at four heartbeats per lease.

/// The peer no longer counts as reachable.
const UNREACHABLE_AFTER: u8 = 3;
/// The peer is suspected. This outlasts the lease for which a peer may withhold pongs in a new
/// view.
const SUSPECT_AFTER: u8 = 13;
/// The peer is suspected even by a member that reaches no peer at all.
const ISOLATED_SUSPECT_AFTER: u8 = 21;

/// The leases between this member and one peer. Deadlines are on this member's clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Peer {
    /// When the peer's latest message arrived. A new view or a clock jump resets it.
    last_heard: Instant,
    /// When the lease granted by the peer expires.
    held_until: Instant,
    /// When the lease granted to the peer expires.
    granted_until: Instant,
    /// The incarnation and clock reading of the peer's latest unanswered ping.
    ping: Option<(u64, Instant)>,
    /// The number of heartbeats since the peer's last pong.
    unanswered: u8,
}

/// The leases that a member holds and has granted. Their pings also serve as its failure detector.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Leases<const MEMBERS: usize> {
    /// The duration of a lease, as its grantor counts it.
    lease: Duration,
    /// The part of a lease that its holder can rely on if its clock is slow and the grantor's fast.
    usable_lease: Duration,
    /// The incarnation that pings carry. Only a pong that echoes it grants a lease.
    incarnation: u64,
    peers: [Peer; MEMBERS],
    /// Members that may still read in an earlier view, under a lease from this member.
    old_holders: MemberSet,
    /// Members to which a ping is due.
    unpinged: MemberSet,
}

impl<const MEMBERS: usize> Leases<MEMBERS> {
    pub(super) fn new(config: &Config) -> Self {
        // The two clocks can drift apart by 2 × `drift` millionths of the lease. The shift divides
        // by 2²⁰, slightly more than a million, so a factor of 3 keeps the allowance large enough.
        let slack = config
            .lease
            .as_micros()
            .saturating_mul(3 * u64::from(config.drift))
            >> 20;
        Self {
            lease: config.lease,
            usable_lease: config
                .lease
                .saturating_sub(Duration::from_micros(slack + 1)),
            incarnation: config.life,
            peers: [Peer::default(); MEMBERS],
            old_holders: MemberSet::EMPTY,
            unpinged: MemberSet::EMPTY,
        }
    }

    /// Assumes that every member holds a full lease from this one. After a restart, the leases that
    /// the previous incarnation granted are unknown.
    pub(super) fn assume_granted(&mut self, now: Instant) {
        for peer in &mut self.peers {
            peer.granted_until = now.saturating_add(self.lease);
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
        self.incarnation = self.incarnation.wrapping_add(1 << 48);

        // After a short step back, the clock may return to its old value, and that return is too
        // short to count as a jump. So a granted lease must then last until its old expiry too.
        let is_short_step = !self.is_jump(now, before);
        for peer in &mut self.peers {
            peer.last_heard = now;
            peer.held_until = Instant::ZERO;
            peer.granted_until = if peer.granted_until > before {
                if is_short_step {
                    peer.granted_until.max(now.saturating_add(self.lease))
                } else {
                    now.saturating_add(self.lease)
                }
            } else {
                Instant::ZERO
            };
        }
    }

    /// Begins a new view. The leases that this member holds end with the old view, but those that
    /// it has granted remain.
    pub(super) fn enter_view(&mut self, now: Instant, me: Member) {
        for peer in &mut self.peers {
            peer.last_heard = now;
            peer.held_until = Instant::ZERO;
            peer.ping = None;
            peer.unanswered = 0;
        }

        // Start with all other members. `expire` keeps only those whose lease is still valid.
        self.old_holders = MemberSet::first(MEMBERS) - MemberSet::single(me);
        self.unpinged = MemberSet::EMPTY;
        self.expire(now);
    }

    /// Handles a message of the current view, whose sender has therefore dropped all earlier
    /// leases. Returns whether it is a pong to a ping of this incarnation.
    pub(super) fn on_message<C>(&mut self, now: Instant, from: Member, body: &Body<C>) -> bool {
        let Some(peer) = self.peers.get_mut(from.index()) else {
            return false;
        };
        peer.last_heard = now;
        self.old_holders.remove(from);

        match *body {
            Body::Ping(incarnation, sent) => {
                peer.ping = Some((incarnation, sent));
                peer.granted_until = now.saturating_add(self.lease);
            }
            // The lease counts from the ping, because the pong may have been delayed.
            Body::Pong(incarnation, sent) if incarnation == self.incarnation && sent <= now => {
                peer.held_until = peer.held_until.max(sent.saturating_add(self.usable_lease));
                peer.unanswered = 0;
                return true;
            }
            Body::Pong(..) | Body::Entry(..) | Body::Ack => {}
        }
        false
    }

    /// Stops waiting for the members whose lease from an earlier view has expired.
    pub(super) fn expire(&mut self, now: Instant) {
        self.old_holders = self.select(self.old_holders, |peer| now < peer.granted_until);
    }

    /// Schedules a ping to each of `others`.
    pub(super) fn mark_pings(&mut self, others: MemberSet) {
        self.unpinged = others;
    }

    /// Counts one more heartbeat without a pong, for each peer.
    pub(super) fn on_heartbeat(&mut self) {
        for peer in &mut self.peers {
            peer.unanswered = peer.unanswered.saturating_add(1);
        }
    }

    /// Returns the next ping or pong, and its receiver. Pongs are sent only if `may_grant` is set.
    /// A member that waits for old leases grants none, because a joining member takes a pong as
    /// permission to proceed.
    pub(super) fn poll<C>(&mut self, now: Instant, may_grant: bool) -> Option<(Member, Body<C>)> {
        if let Some(to) = self.unpinged.iter().next() {
            self.unpinged.remove(to);
            return Some((to, Body::Ping(self.incarnation, now)));
        }
        if self.is_waiting() || !may_grant {
            return None;
        }
        self.peers.iter_mut().enumerate().find_map(|(index, peer)| {
            let (incarnation, sent) = peer.ping.take()?;
            Some((Member::new(index)?, Body::Pong(incarnation, sent)))
        })
    }

    /// Whether a lease that this member granted in an earlier view may still be in use.
    pub(super) fn is_waiting(&self) -> bool {
        !self.old_holders.is_empty()
    }

    /// When the next lease from an earlier view expires.
    pub(super) fn timeout(&self) -> Option<Instant> {
        let old_holders = self
            .old_holders
            .iter()
            .filter_map(|member| self.peers.get(member.index()));
        old_holders.map(|peer| peer.granted_until).min()
    }

    /// Whether this member holds a valid lease from each of `others`.
    pub(super) fn holds_all(&self, now: Instant, others: MemberSet) -> bool {
        self.select(others, |peer| now < peer.held_until) == others
    }

    /// The members of `others` whose removal this member proposes.
    pub(super) fn suspects(&self, now: Instant, others: MemberSet) -> MemberSet {
        let mut suspects = MemberSet::EMPTY;
        let mut is_in_grace_period = false;
        let mut is_isolated = others.len() > 1;
        for member in others {
            let Some(peer) = self.peers.get(member.index()) else {
                continue;
            };
            if now.saturating_since(peer.last_heard) >= self.lease
                || peer.unanswered >= SUSPECT_AFTER
            {
                suspects.insert(member);
            } else if peer.unanswered < UNREACHABLE_AFTER {
                is_isolated = false;
            }
            is_in_grace_period |= peer.unanswered < ISOLATED_SUSPECT_AFTER;
        }

        // A member that reaches none of several peers is probably the faulty one, so it gives them
        // time to remove it first.
        if is_isolated && is_in_grace_period {
            MemberSet::EMPTY
        } else {
            suspects
        }
    }

    /// The subset of `members` that matches `predicate`.
    fn select(&self, members: MemberSet, predicate: impl Fn(&Peer) -> bool) -> MemberSet {
        let members = members.iter();
        members
            .filter(|member| self.peers.get(member.index()).is_some_and(&predicate))
            .collect()
    }
}
