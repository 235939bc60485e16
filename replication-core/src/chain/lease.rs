//! The leases between the members of a chain.
//!
//! A pong grants a lease: for its duration, the sender takes no part in a commit of a later view
//! unless the holder has that view too. Every later view gets its data from a member of this one.
//! So nothing is committed without a member that holds leases from all the others.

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
    heard: Instant,
    /// When the lease granted by the peer expires.
    held_until: Instant,
    /// When the lease granted to the peer expires.
    promised_until: Instant,
    /// The incarnation and clock reading of the peer's latest unanswered ping.
    ping: Option<(u64, Instant)>,
    /// The number of heartbeats since the peer's last pong.
    unanswered: u8,
}

/// The leases that a member holds and has granted. Their pings also serve as its failure detector.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Leases<const MEMBERS: usize> {
    lease: Duration,
    /// The part of a lease that its holder can rely on if its clock is slow and the grantor's fast.
    safe: Duration,
    /// The incarnation that pings carry. Only a pong that echoes it grants a lease.
    life: u64,
    peers: [Peer; MEMBERS],
    /// Members that may still read in an earlier view, under a lease from this member.
    behind: MemberSet,
    /// Members to which a ping is due.
    unpinged: MemberSet,
}

impl<const MEMBERS: usize> Leases<MEMBERS> {
    pub(super) fn new(config: &Config) -> Self {
        // The allowance for the drift of both clocks, rounded up. The shift divides by 1,048,576,
        // so the factor is 3 where 2 would do for a million.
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

        // If the clock returns from a short step back, that is not taken for another jump. So a
        // granted lease must then also keep its old expiry.
        let is_near = !self.is_jump(now, before);
        for peer in &mut self.peers {
            peer.heard = now;
            peer.held_until = Instant::ZERO;
            peer.promised_until = if peer.promised_until > before {
                if is_near {
                    peer.promised_until.max(now.saturating_add(self.lease))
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
            peer.heard = now;
            peer.held_until = Instant::ZERO;
            peer.ping = None;
            peer.unanswered = 0;
        }

        // Start with all other members. `expire` keeps only those whose lease is still valid.
        self.behind = MemberSet::first(MEMBERS) - MemberSet::single(me);
        self.unpinged = MemberSet::EMPTY;
        self.expire(now);
    }

    /// Handles a message of the current view, whose sender has therefore dropped all earlier
    /// leases. Returns whether it is a pong to a ping of this incarnation.
    pub(super) fn on_message<C>(&mut self, now: Instant, from: Member, body: &Body<C>) -> bool {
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

    /// Stops waiting for the members whose lease from an earlier view has expired.
    pub(super) fn expire(&mut self, now: Instant) {
        self.behind = self.select(self.behind, |peer| now < peer.promised_until);
    }

    /// Schedules a ping to each of `others`.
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

    /// Whether a lease that this member granted in an earlier view may still be in use.
    pub(super) fn is_waiting(&self) -> bool {
        !self.behind.is_empty()
    }

    /// When the next lease from an earlier view expires.
    pub(super) fn timeout(&self) -> Option<Instant> {
        let behind = self
            .behind
            .iter()
            .filter_map(|member| self.peers.get(member.index()));
        behind.map(|peer| peer.promised_until).min()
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
            if now.saturating_since(peer.heard) >= self.lease || peer.unanswered >= SUSPECT_AFTER {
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
