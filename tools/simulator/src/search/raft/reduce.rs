//! State-space reductions, which erase details that can no longer be observed.
//!
//! Most states differ only in irrelevant details: the votes of a finished election, a response that
//! its receiver will ignore, or which of two requests was lost first.
//!
//! Each rule relies on a monotonic value. The *durable* term is one, since a node never goes back
//! behind the term on its disk.
//!
//! - **Stale responses** are dropped. A vote or acknowledgement is ignored forever if its receiver
//!   has left that term or can no longer lead it. So is a response to an abandoned pre-vote, if no
//!   more crashes are allowed.
//! - **Stale votes** are merged. A vote is read only when another node requests one in its term.
//!   That cannot happen once all nodes have that term, none campaigns in it, and no election frame
//!   is in flight.
//! - **Stale campaigns** are ended. With swift elections, no retries and no election frame in
//!   flight, a campaigning node can get no response, so it is equivalent to a follower.
//! - **Old ghost state** is erased. A term's leader and an entry's commit term are read only when a
//!   node becomes leader, which cannot happen in a term that all nodes have left.
//! - **Losses** are batched. It makes no difference when a frame is lost, so all swift frames are
//!   lost in one step rather than in every order.
//!
//! The first four are bisimulations up to the erased details: merged states have the same
//! successors. [`audit`](super::audit()) checks that on every state of fully explored profiles, and
//! the same situations are reached without the reductions.

use super::frames::Kind;
use super::ghost::{Counter, Past, Phase};
use super::group::{Action, NONE, RaftSpace, State};
use super::names::{NODES_MAX, Without};
use super::node::standing_of;
use super::profile::Reduction;
use super::step::Input;
use crate::search::space::{Space, Step};

impl RaftSpace {
    /// Bit sets of the nodes whose vote a frame in flight can reveal (low four bits) and whose
    /// campaign it can advance (high four bits).
    #[inline]
    pub(super) fn heed(&self, state: &State, frame: u32) -> u8 {
        let frame = self.nodes.frames.get(frame);
        let term_of = |place: u8| {
            let id = state.nodes[usize::from(place)];
            self.nodes.locals.view(id).term
        };
        let (asks, votes) = (16 << frame.from, 1 << frame.to);
        match frame.kind {
            Kind::PreVote => asks,
            // A request from a later term finds the vote unused.
            Kind::Vote if frame.term > term_of(frame.to) => asks,
            Kind::Vote => asks | votes,
            // A response from a later term ends the campaign, or is ignored.
            Kind::PreVoteReply | Kind::VoteReply if frame.term > term_of(frame.to) => 0,
            Kind::PreVoteReply | Kind::VoteReply => 16 << frame.to,
            // These reveal only a term. A node that obeys `TimeoutNow` campaigns in a new term.
            Kind::Ack | Kind::ReadRequest | Kind::ReadReply | Kind::TimeoutNow => 0,
            // The response tells a stale sender the term, and also whether it has the vote.
            Kind::Entries => {
                let is_told = frame.term < term_of(frame.to);
                (if is_told { votes } else { 0 })
                    | if frame.term < term_of(frame.from) {
                        asks
                    } else {
                        0
                    }
            }
        }
    }

    /// The unobservable parts of each node's state, given the bit sets from `heed`.
    #[inline]
    pub(super) fn unnoticed(&self, state: &State, heeded: u8) -> [Without; NODES_MAX] {
        let mut without = [Without::NOTHING; NODES_MAX];
        let profile = &self.nodes.profile;
        if !profile.is_reduced() {
            return without;
        }
        let views = || {
            let ids = state.nodes[..self.count].iter();
            ids.map(|id| self.nodes.locals.view(*id))
        };
        let never_again = profile.swift_elections && profile.impatient && !profile.asks_again();
        let never_again = never_again && self.phase(state) != Phase::Calm;
        let least = views().map(|view| view.durable_term).min().unwrap_or(0);
        for (place, view) in views().enumerate() {
            let stands = |other: &super::node::View| other.is_candidate && other.term == view.term;
            let others = || views().enumerate().filter(|(other, _)| *other != place);
            let is_rash = profile.reduction == Reduction::Rash;
            without[place] = Without {
                vote: is_rash
                    || !profile.slow_disks
                        && view.is_settled
                        && view.term == least
                        && heeded & 1 << place == 0
                        && (never_again || !others().any(|(_, other)| stands(other))),
                asking: never_again && heeded & 16 << place == 0,
            };
        }
        without
    }

    /// Whether a frame can never have an effect.
    #[inline]
    pub(super) fn is_dead(&self, state: &State, frame: u32) -> bool {
        let frames = &self.nodes.frames;
        let known = frames.get(frame);
        let to = self.nodes.locals.view(state.nodes[usize::from(known.to)]);
        if !self.nodes.profile.is_reduced() || !to.is_settled || known.term > to.term {
            return false;
        }
        match known.kind {
            Kind::PreVote | Kind::Vote | Kind::Entries => false,
            // Of a term that is over, and not answered.
            Kind::TimeoutNow | Kind::ReadReply => known.term < to.term,
            Kind::VoteReply => known.term < to.term || !to.is_candidate,
            Kind::Ack | Kind::ReadRequest => {
                known.term < to.term || !(to.is_candidate || to.is_leader)
            }
            Kind::PreVoteReply => {
                let crashes = self.pasts.get(state.past).counts[Counter::Crash as usize];
                let attempt = frames.attempt(frame);
                crashes >= self.nodes.profile.crashes
                    && attempt.is_some_and(|(_, attempt)| standing_of(attempt, to) == 0)
            }
        }
    }

    /// The past without what is never read again.
    pub(super) fn forget(&mut self, state: &State) -> u32 {
        let ids = state.nodes[..self.count].iter();
        let terms = ids.map(|id| self.nodes.locals.view(*id).durable_term);
        let least = terms.min().unwrap_or(0);
        if !self.nodes.profile.is_reduced() || self.pasts.oldest(state.past) >= least {
            return state.past;
        }
        let mut past = self.pasts.get(state.past).clone();
        past.forget(self.term, least);
        self.pasts.intern(past, self.term, &self.nodes.prefixes)
    }

    /// Loses all urgent frames.
    pub(super) fn lose_all(
        &self,
        state: &State,
        phase: Phase,
        steps: &mut Vec<Step<State, Action>>,
    ) {
        let mut after = *state;
        for frame in &mut after.frames {
            if *frame != NONE && self.is_urgent(*frame, phase) {
                *frame = NONE;
            }
        }
        steps.push(Step {
            action: Action {
                place: 0,
                input: Input::LoseAll,
            },
            state: after,
            print: self.fingerprint(&after),
            broken: None,
        });
    }
}

impl Past {
    /// Forgets who led the terms below `least`, and that something was committed in one of them
    /// rather than in `first`, the term of the beginning.
    fn forget(&mut self, first: u32, least: u32) {
        for (term, leader) in (first + 1..least).zip(&mut self.leaders) {
            let _ = term;
            *leader = 0;
        }
        for (_, term) in &mut self.committed {
            if *term < least {
                *term = first;
            }
        }
    }

    /// The lowest term that it remembers anything of.
    pub(super) fn oldest(&self, first: u32) -> u32 {
        let leaders = (first + 1..).zip(self.leaders);
        let led = leaders.filter(|(_, leader)| *leader != 0);
        let committed = self.committed.iter().map(|(_, term)| *term);
        let terms = led.map(|(term, _)| term).chain(committed);
        terms.filter(|term| *term > first).min().unwrap_or(u32::MAX)
    }
}
