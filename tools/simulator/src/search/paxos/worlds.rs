//! The configurations that are explored, and the one in which each invariant detects its fault.

#[cfg(test)]
mod tests;

use proof_kit::search::small::{Bounds, Small, Timers};
use proof_kit::{Breach, Driver, Fault, Judge, Law};

use super::NODES;
use super::judge::{
    AGREEMENT, HAS_PROMISES, HIDES_VOTES, IN_ORDER, KNOWN_IS_CHOSEN, ONCE, ONE_VALUE, OUTCOME,
    PROMISE_KEPT, Past, REAL_TIME, SAFE_VALUE, SENT_IS_STORED, VALUE_IS_KEPT, VOTE_IS_PROMISED,
    goes_on,
};
use super::node::{Node, Want, Wish};
use super::votes::Value;
use crate::search::explore::{Caught, Limits, Report, explore};

/// A bounded configuration to explore.
#[derive(Clone, Copy, Debug)]
pub struct World {
    /// Its name, which begins with that of the machine.
    pub name: &'static str,
    /// What it is about.
    pub purpose: &'static str,
    /// How many must promise, and how many must accept.
    pub(super) quorums: (usize, usize),
    /// Each member's requests, in order. A member without requests has no timer.
    pub(super) wishes: [&'static [Want]; NODES],
    /// Whether timers fire. Without them nothing is resent.
    has_timers: bool,
    /// The last round that may be promised.
    pub(super) rounds: u64,
    crashes: u8,
    failures: u8,
    driver: Driver,
    is_reduced: bool,
    fault: Fault,
    only: Option<&'static str>,
}

use Want::{Change, ChangeOnce, Delete, Forget, Lead, Read, Stop};

/// A single proposer, which may propose another value after a crash.
const ONE: [&[Want]; NODES] = [&[Change, Change], &[], &[]];
/// Two competing proposers.
const TWO: [&[Want]; NODES] = [&[Change], &[Change], &[]];

const WORLD: World = World {
    name: "",
    purpose: "",
    quorums: (2, 2),
    wishes: TWO,
    has_timers: true,
    rounds: 2,
    crashes: 0,
    failures: 0,
    driver: Driver::Swift,
    is_reduced: true,
    fault: Fault::None,
    only: None,
};

/// The configurations for a scale. Each takes seconds to explore fully at scale 1, and minutes at
/// 2.
pub fn worlds(scale: u8) -> Vec<World> {
    let mut worlds = SMALL.to_vec();
    if scale > 1 {
        for world in &mut worlds {
            match world.crashes {
                0 => world.crashes = 1,
                _ => world.rounds += 1,
            }
        }
    }
    worlds
}

/// Each with its name, its purpose and its bounds.
macro_rules! table {
    ($($name:literal $purpose:literal { $($bound:ident: $value:expr),* })*) => {
        &[$(World { name: $name, purpose: $purpose, $($bound: $value,)* ..WORLD }),*]
    };
}

const SMALL: &[World] = table! {
    "synod-replies" "one proposer that restarts; every message may come again at any time"
        { wishes: ONE, crashes: 1, is_reduced: false }
    "synod-duel" "two values, four ballots" {}
    "synod-all-promise" "three promise, one accepts" { quorums: (3, 1) }
    "synod-all-accept" "one promises, three accept" { quorums: (1, 3) }
    "synod-slow" "two values, writes take time, a crash" { rounds: 1, crashes: 1, driver: Driver::Slow }
    "synod-restart" "one proposer with two attempts, writes take time and fail, a crash"
        { wishes: ONE, crashes: 1, failures: 1, driver: Driver::Slow }
    "synod-lazy" "a driver that does anything at any time, a write that fails, a crash"
        { wishes: ONE, rounds: 1, crashes: 1, failures: 1, driver: Driver::Lazy, is_reduced: false }
    "witness-duel" "two values, four ballots; the third process keeps no values" {}
    "witness-slow" "the same with one round; writes take time, a crash" { rounds: 1, crashes: 1, driver: Driver::Slow }
    "witness-restart" "one proposer with two attempts, and a witness; writes take time and fail, a crash"
        { wishes: ONE, crashes: 1, failures: 1, driver: Driver::Slow }
    "register-duel" "a change each of two members, the second reads afterwards"
        { wishes: [&[Change], &[Change, Read], &[]], rounds: 3 }
    "register-restart" "two changes, and a crash" { rounds: 3, crashes: 1 }
    "register-in-a-row" "two changes of one member, and one of another"
        { wishes: [&[Change, Change], &[Change], &[]], rounds: 3 }
    "register-all-promise" "the same; three promise, one accepts"
        { quorums: (3, 1), wishes: [&[Change, Change], &[Change], &[]], rounds: 3 }
    "register-outcomes" "a change that is given up if another was faster, four rounds"
        { wishes: [&[ChangeOnce], &[Change], &[]], rounds: 4 }
    "register-stop" "an epoch ends while a member changes the value, and wants to end it too"
        { wishes: [&[Stop], &[Change, Stop], &[]], rounds: 3 }
    "register-delete" "a change that is deleted; all forget it when they may, then a member reads; every message may come again"
        { wishes: [&[Change, Delete, Forget], &[Forget, Read], &[Forget]], has_timers: false, rounds: 6, is_reduced: false }
    "tied-in-a-row" "two changes of one member of a register, and one of another; the third process keeps no values"
        { wishes: [&[Change, Change], &[Change], &[]], rounds: 3 }
    "tied-slow" "a change, then a read elsewhere, and a witness; writes take time, a crash"
        { wishes: [&[Change], &[Read], &[]], rounds: 2, crashes: 1, driver: Driver::Slow }
    "log-slow" "one leader, a command, writes take time and fail, a crash"
        { wishes: [&[Lead, Change], &[], &[]], rounds: 1, crashes: 1, failures: 1, driver: Driver::Slow }
    "log-all-promise" "two leaders and a command; three promise, one accepts"
        { quorums: (3, 1), wishes: [&[Lead, Change], &[Lead], &[]] }
    "log-window" "a leader with more commands than the window has slots"
        { wishes: [&[Lead, Change, Change, Change], &[], &[]], has_timers: false, rounds: 1 }
    "log-takeover" "a leader with a command, and another one that takes over"
        { wishes: [&[Lead, Change], &[Lead], &[]] }
};

impl World {
    /// What the members run.
    pub(super) fn kind(&self) -> &'static str {
        self.name.split('-').next().unwrap_or("")
    }

    /// The test of whether a later proposal is consistent with an earlier chosen value. For a
    /// register it must extend that value; a deletion restarts the list.
    pub(super) fn accord(&self) -> fn(earlier: Value, later: Value) -> bool {
        match self.kind() {
            "register" | "tied" if self.wishes.concat().contains(&Delete) => |_, _| true,
            "register" | "tied" => goes_on,
            _ => |earlier, later| earlier == later,
        }
    }

    fn bounds(&self) -> Bounds<Wish> {
        // Digits start at 1 and are unique per request.
        let digit = |who, nth| (nth * NODES + who + 1) as u8;
        let wishes = self.wishes.iter().enumerate().map(|(who, wants)| {
            let wishes = wants.iter().enumerate();
            wishes.map(|(nth, want)| (*want, digit(who, nth))).collect()
        });
        Bounds {
            wishes: wishes.collect(),
            timers: match self.has_timers {
                true => Timers::AtAnyMoment,
                false => Timers::Never,
            },
            crashes: self.crashes,
            failures: self.failures,
            driver: self.driver,
            is_reduced: self.is_reduced,
            fault: self.fault,
            only: self.only,
            ..Bounds::default()
        }
    }

    /// Explores it.
    pub fn explore(&self, limits: &Limits) -> Report {
        let mut small = Small::<Node, Past>::new((NODES, *self), self.bounds());
        explore(&mut small, limits)
    }

    /// Replays a counterexample step by step to explain the violation. The limits must have kept
    /// parent states.
    ///
    /// # Errors
    ///
    /// The counterexample belongs to another configuration.
    pub fn replay(&self, caught: &Caught) -> Result<Option<Breach>, String> {
        let story = self.bounds().story(caught)?;
        let mut world = story.begin::<Node, Past>((NODES, *self))?;
        world.court.only = self.only.into_iter().collect();
        for (_, decision) in story.lines {
            world.perform(decision);
        }
        Ok(world.court.breach)
    }
}

/// The invariants checked in all configurations.
pub fn laws() -> Vec<Law> {
    Past::laws()
}

/// A configuration in which an invariant detects an injected fault on its own.
#[derive(Clone, Copy, Debug)]
pub struct Seeded {
    /// The configuration's name.
    pub world: &'static str,
    /// The invariant's name.
    pub rule: &'static str,
    /// The fault, if it differs from the invariant's default one.
    fault: Option<Fault>,
}

impl Seeded {
    /// The configuration with the fault injected, if it exists.
    pub fn world(&self) -> Option<World> {
        let world = *SMALL.iter().find(|world| world.name == self.world)?;
        let law = laws().into_iter().find(|law| law.name == self.rule)?;
        Some(World {
            fault: self.fault.unwrap_or(law.seeded),
            only: Some(self.rule),
            ..world
        })
    }
}

const fn seeded(world: &'static str, rule: &'static str) -> Seeded {
    Seeded {
        world,
        rule,
        fault: None,
    }
}

/// All of them.
pub const SEEDED: &[Seeded] = &[
    seeded("synod-duel", AGREEMENT),
    seeded("synod-duel", KNOWN_IS_CHOSEN),
    seeded("synod-duel", HAS_PROMISES),
    seeded("synod-duel", SAFE_VALUE),
    seeded("synod-duel", ONE_VALUE),
    seeded("synod-duel", VOTE_IS_PROMISED),
    seeded("synod-slow", PROMISE_KEPT),
    seeded("synod-slow", SENT_IS_STORED),
    seeded("witness-duel", SAFE_VALUE),
    seeded("witness-duel", VALUE_IS_KEPT),
    seeded("register-duel", ONCE),
    Seeded {
        fault: Some(HIDES_VOTES),
        ..seeded("register-duel", REAL_TIME)
    },
    seeded("register-stop", OUTCOME),
    seeded("register-delete", REAL_TIME),
    seeded("log-slow", SENT_IS_STORED),
    seeded("log-slow", PROMISE_KEPT),
    seeded("log-slow", IN_ORDER),
];
