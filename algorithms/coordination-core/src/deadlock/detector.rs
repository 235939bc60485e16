//! Detects cycles in the distributed wait-for graph by edge chasing (Chandy-Misra-Haas).
//!
//! A process that has waited for one timeout becomes the *initiator* of a probe, which travels
//! along the wait-for edges and records them. If the probe returns, it goes round a second time to
//! confirm that the same waits still exist. [The parent module](super) explains why that rules out
//! phantom deadlocks.

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::{Member, MemberSet};

use crate::countdown::Countdown;

/// An edge of the wait-for graph: a waiting process and the number of its wait.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Wait {
    /// The process that waits.
    pub member: Member,
    /// The wait's number, which no other wait of this process has.
    pub number: u32,
}

/// The round of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Round {
    /// The probe looks for a cycle.
    First,
    /// The probe confirms that the cycle still exists.
    Second,
}

/// The message that a process sends along its wait-for edges.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Probe<const MEMBERS: usize> {
    /// Whether the probe searches or confirms.
    pub round: Round,
    /// The edges so far. Each process waits for the next, and in a cycle the last waits for the
    /// first.
    pub path: Vec<Wait, MEMBERS>,
}

/// The deadlock detector of one process. Member numbers must be below `MEMBERS`.
///
/// The application reports its waits, and sends each wait's number with its request. After each
/// call, poll for probes and for a deadlock.
#[doc(alias("edge chasing", "Chandy-Misra-Haas"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Detector<const MEMBERS: usize> {
    me: Member,
    /// The latest wait number.
    number: u32,
    /// For each other process, the number of this process's wait for it.
    waits: [Option<u32>; MEMBERS],
    /// For each other process, the wait number of its latest request.
    requests: [u32; MEMBERS],
    /// The processes whose latest request is unanswered, so that they wait for this one.
    waiters: MemberSet,
    /// The probe to send. A later one replaces it.
    probe: Option<Probe<MEMBERS>>,
    /// The processes to which `probe` must still be sent.
    unsent: MemberSet,
    /// The detected cycle, until it is polled.
    cycle: Option<Vec<Wait, MEMBERS>>,
    /// The initiators whose first-round probe this process has handled since its latest timeout.
    searched: MemberSet,
    /// The initiators whose second-round probe this process has handled since its latest timeout.
    confirmed: MemberSet,
    countdown: Countdown,
}

impl<const MEMBERS: usize> Detector<MEMBERS> {
    /// Creates the detector of a process that is not waiting. While the process waits, it sends a
    /// probe each time the timeout `patience` expires.
    ///
    /// Wait numbers count up from `first`. After a restart, `first` must exceed all earlier
    /// numbers: use the number of starts times a million, for example.
    #[must_use]
    pub fn new(me: Member, first: u32, patience: Duration) -> Self {
        Self {
            me,
            number: first,
            waits: [None; MEMBERS],
            requests: [0; MEMBERS],
            waiters: MemberSet::EMPTY,
            probe: None,
            unsent: MemberSet::EMPTY,
            cycle: None,
            searched: MemberSet::EMPTY,
            confirmed: MemberSet::EMPTY,
            countdown: Countdown::new(Instant::ZERO, patience),
        }
    }

    /// Starts a wait for `other`. Send the returned number with the request and with each retry.
    pub fn wait(&mut self, now: Instant, other: Member) -> u32 {
        self.countdown.correct(now);
        if self.awaited().is_empty() {
            self.begin_period(now);
        }
        self.number = self.number.saturating_add(1);
        if let Some(wait) = self.waits.get_mut(other.index()) {
            *wait = Some(self.number);
        }
        self.number
    }

    /// Ends the wait for `other`, because the request was granted or withdrawn.
    pub fn stop(&mut self, other: Member) {
        if let Some(wait) = self.waits.get_mut(other.index()) {
            *wait = None;
        }
        self.unsent.remove(other);
    }

    /// Records that `from` waits for this process. Late and duplicate requests change nothing.
    pub fn handle_request(&mut self, from: Member, number: u32) {
        if let Some(latest) = self.requests.get_mut(from.index())
            && number > *latest
        {
            *latest = number;
            self.waiters.insert(from);
        }
    }

    /// Records that the request with this number was granted or withdrawn. It has no effect if
    /// there is a later request.
    pub fn answer(&mut self, other: Member, number: u32) {
        if self.requests.get(other.index()) == Some(&number) {
            self.waiters.remove(other);
        }
    }

    /// Handles a probe.
    pub fn handle_probe(&mut self, probe: Probe<MEMBERS>) {
        match probe.round {
            Round::First => self.on_first_round(probe),
            Round::Second => self.on_second_round(probe),
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.countdown.is_due(now) && !self.awaited().is_empty() {
            self.begin_period(now);
            // Start a search of this process's own.
            self.forward(Vec::new());
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.awaited().is_empty()).then_some(self.countdown.poll_timeout())
    }

    /// The next probe, and its receiver.
    pub fn poll_probe(&mut self) -> Option<(Member, Probe<MEMBERS>)> {
        let to = self.unsent.iter().next()?;
        self.unsent.remove(to);
        let mut probe = self.probe.clone()?;
        // The edge is added only now, because it differs for each receiver.
        if probe.round == Round::First {
            let wait = Wait {
                member: self.me,
                number: self.wait_number(to)?,
            };
            // A path cannot have more edges than there are members.
            probe.path.push(wait).ok()?;
        }
        Some((to, probe))
    }

    /// A detected cycle, in which each process waits for the next. Only this process reports it,
    /// and should abort.
    pub fn poll_deadlock(&mut self) -> Option<Vec<Wait, MEMBERS>> {
        self.cycle.take()
    }

    /// Restarts the timeout, and forgets which initiators were served.
    fn begin_period(&mut self, now: Instant) {
        self.countdown.restart(now);
        self.searched = MemberSet::EMPTY;
        self.confirmed = MemberSet::EMPTY;
    }

    /// The processes that this one waits for.
    fn awaited(&self) -> MemberSet {
        let waits = self.waits.iter().enumerate();
        let members = waits.filter_map(|(index, wait)| wait.and(Member::new(index)));
        members.collect()
    }

    /// The number of this process's wait for `other`, if there is one.
    fn wait_number(&self, other: Member) -> Option<u32> {
        *self.waits.get(other.index())?
    }

    /// Whether `wait` is its member's latest request to this process, and is still unanswered.
    fn keeps_waiting(&self, wait: Wait) -> bool {
        let latest = self.requests.get(wait.member.index());
        self.waiters.contains(wait.member) && latest == Some(&wait.number)
    }

    /// Queues a first-round probe with this path for all processes that this one waits for.
    fn forward(&mut self, path: Vec<Wait, MEMBERS>) {
        self.probe = Some(Probe {
            round: Round::First,
            path,
        });
        self.unsent = self.awaited();
    }

    /// Handles a probe that searches for a cycle.
    fn on_first_round(&mut self, probe: Probe<MEMBERS>) {
        // `first` is the initiator's edge, and `last` is the edge that leads to this process.
        let (Some(first), Some(last)) = (probe.path.first(), probe.path.last()) else {
            return;
        };

        // Only probes of higher initiators are forwarded, so of each cycle only the probe of the
        // highest member comes round.
        let is_own = first.member == self.me;
        let should_forward =
            first.member > self.me && !probe.path.iter().any(|wait| wait.member == self.me);
        // The probe's last edge must still exist, and each initiator is served once per timeout.
        if !((is_own || should_forward)
            && self.keeps_waiting(*last)
            && self.searched.insert(first.member))
        {
            return;
        }

        if is_own {
            // The probe has returned. The second round follows the same path.
            self.unsent = MemberSet::single(probe.path.get(1).unwrap_or(first).member);
            let round = Round::Second;
            self.probe = Some(Probe { round, ..probe });
        } else {
            self.forward(probe.path);
        }
    }

    /// Handles a probe that confirms a cycle.
    fn on_second_round(&mut self, probe: Probe<MEMBERS>) {
        let path = &probe.path;
        let Some(index) = path.iter().position(|wait| wait.member == self.me) else {
            return;
        };
        // The path is a cycle, so both neighbours wrap around.
        let before = index
            .checked_sub(1)
            .map_or(path.last(), |previous| path.get(previous));
        let next = path.get(index + 1).or(path.first());
        let (Some(mine), Some(before), Some(next)) = (path.get(index), before, next) else {
            return;
        };

        // The edges into and out of this process must be the same waits as in the first round.
        if !self.keeps_waiting(*before) || self.wait_number(next.member) != Some(mine.number) {
            return;
        }
        // Each initiator is served once per timeout.
        if !path
            .first()
            .is_some_and(|first| self.confirmed.insert(first.member))
        {
            return;
        }

        // The initiator is first in the path. Once the probe is back there, all edges are
        // confirmed.
        if index == 0 {
            self.cycle = Some(probe.path);
        } else {
            self.unsent = MemberSet::single(next.member);
            self.probe = Some(probe);
        }
    }
}
