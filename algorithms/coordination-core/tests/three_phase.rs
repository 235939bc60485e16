//! Exhaustive search of three-phase commit with three members. It is correct without a partition,
//! and fails with one.
//!
//! Time advances only when no message is in flight. So a member that does not answer in time has
//! crashed, unless a link is cut.

use coordination_core::commit::three_phase::{self, Message, Site};
use coordination_core::commit::{Decision, Vote};
use coordination_core::{Instant, Member, MemberSet};

use crate::{at, explore, ms};

const SITES: usize = 3;

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    now: Instant,
    sites: [Option<Site>; SITES],
    /// Sender, receiver and message.
    wires: Vec<(usize, usize, Message)>,
    decided: [Option<Decision>; SITES],
    crashes: u8,
    /// The member that is partitioned from the others.
    cut: Option<usize>,
    can_cut: bool,
}

impl State {
    fn judge(mut self) -> Result<Self, String> {
        for (known, site) in self.decided.iter_mut().zip(&self.sites) {
            *known = known.or(site.as_ref().and_then(Site::decision));
        }
        let has = |decision| self.decided.contains(&Some(decision));
        match has(Decision::Commit) && has(Decision::Abort) {
            true => Err("one commits, and another one aborts".into()),
            false => Ok(self),
        }
    }
}

fn next(state: &State) -> Result<Vec<State>, String> {
    let mut states = Vec::new();
    let mut is_idle = state.wires.is_empty();
    for place in 0..state.wires.len() {
        let mut next = state.clone();
        let (from, to, message) = next.wires.remove(place);
        let now = next.now;
        if let Some(site) = &mut next.sites[to] {
            site.handle_message(now, Member::new(from).unwrap(), message);
        }
        states.push(next.judge()?);
    }
    for me in 0..SITES {
        let mut next = state.clone();
        let Some(site) = &mut next.sites[me] else {
            continue;
        };
        // One message at a time: it can crash in between.
        if let Some((to, message)) = site.poll_transmit() {
            is_idle = false;
            let to = to.index();
            if state.cut.is_none_or(|cut| (cut == me) == (cut == to)) {
                next.wires.push((me, to, message));
            }
            states.push(next.judge()?);
        }
        if state.crashes > 0 {
            let mut next = state.clone();
            next.sites[me] = None;
            next.crashes -= 1;
            states.push(next);
        }
        if state.can_cut {
            let mut next = state.clone();
            (next.cut, next.can_cut) = (Some(me), false);
            states.push(next);
        }
    }
    let timeouts = state.sites.iter().flatten().filter_map(Site::poll_timeout);
    if let Some(now) = timeouts.min().filter(|_| is_idle) {
        for me in 0..SITES {
            let mut next = state.clone();
            next.now = now;
            if let Some(site) = &mut next.sites[me]
                && site.poll_timeout() == Some(now)
            {
                site.handle_timeout(now);
                states.push(next.judge()?);
            }
        }
    } else if is_idle {
        let undecided = |site: &Site| site.decision().is_none();
        if state.sites.iter().flatten().any(undecided) {
            return Err("a member blocks for ever".into());
        }
    }
    Ok(states)
}

fn visit(votes: [Vote; SITES], crashes: u8, can_cut: bool) -> Result<usize, String> {
    let all = MemberSet::first(SITES);
    let site = |me: usize| Site::new(at(0), Member::new(me).unwrap(), all, votes[me], ms(100));
    let first = State {
        now: at(0),
        sites: [0, 1, 2].map(site).map(Some),
        wires: Vec::new(),
        decided: [None; SITES],
        crashes,
        cut: None,
        can_cut,
    };
    explore(first.judge()?, next)
}

#[test]
fn without_a_partition_two_crashes_block_no_member() {
    let states = visit([Vote::Yes; SITES], 2, false).unwrap();
    println!("{states} states");
    assert!(states > 500, "{states}");
    visit([Vote::Yes, Vote::Yes, Vote::No], 2, false).unwrap();
    visit([Vote::No, Vote::Yes, Vote::Yes], 2, false).unwrap();
}

#[test]
fn three_phase_commit_must_fail_when_the_network_is_divided() {
    let found = visit([Vote::Yes; SITES], 0, true).unwrap_err();
    assert_eq!(found, "one commits, and another one aborts");
}

#[test]
fn one_pre_committed_survivor_makes_all_commit() {
    let all = MemberSet::first(SITES);
    let member = |me| Member::new(me).unwrap();
    let [mut second, mut third] =
        [1, 2].map(|me| Site::new(at(0), member(me), all, Vote::Yes, ms(100)));
    // The first member has pre-committed the third, and crashes.
    third.handle_message(
        at(0),
        member(0),
        Message::Move(three_phase::State::PreCommitted),
    );
    for now in (0..100).map(|step| at(10 * step)) {
        second.handle_timeout(now);
        while let Some((_, message)) = second.poll_transmit() {
            third.handle_message(now, member(1), message);
        }
        while let Some((to, message)) = third.poll_transmit() {
            if to == member(1) {
                second.handle_message(now, member(2), message);
            }
        }
    }
    let decisions = [second.decision(), third.decision()];
    assert_eq!(decisions, [Some(Decision::Commit); 2]);
}
