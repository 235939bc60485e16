//! Detects cycles in the distributed wait-for graph.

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
    /// No other wait of this process has the same number.
    pub number: u32,
}

/// The round of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Round {
    /// It looks for a cycle.
    First,
    /// It confirms that the cycle still exists.
    Second,
}

/// The message that a process sends along its wait-for edges.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Probe<const MEMBERS: usize> {
    /// Whether it searches or confirms.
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
    /// The wait of this process for each other one.
    waits: [Option<u32>; MEMBERS],
    /// The latest request of each other process.
    requests: [u32; MEMBERS],
    /// The processes whose latest request is unanswered.
    open: MemberSet,
    probe: Option<Probe<MEMBERS>>,
    unsent: MemberSet,
    circle: Option<Vec<Wait, MEMBERS>>,
    /// The initiators whose first round this process has served since its latest timeout.
    searched: MemberSet,
    /// The same for the second round.
    confirmed: MemberSet,
    countdown: Countdown,
}

impl<const MEMBERS: usize> Detector<MEMBERS> {
    /// Creates the detector of a process that is not waiting. It probes after each `patience` of
    /// waiting.
    ///
    /// Wait numbers count up from `first`. After a restart that must exceed all earlier numbers:
    /// use the number of starts times a million, for example.
    #[must_use]
    pub fn new(me: Member, first: u32, patience: Duration) -> Self {
        Self {
            me,
            number: first,
            waits: [None; MEMBERS],
            requests: [0; MEMBERS],
            open: MemberSet::EMPTY,
            probe: None,
            unsent: MemberSet::EMPTY,
            circle: None,
            searched: MemberSet::EMPTY,
            confirmed: MemberSet::EMPTY,
            countdown: Countdown::new(Instant::ZERO, patience),
        }
    }

    /// Starts a wait for `other`. Send the returned number with the request and with each retry.
    pub fn wait(&mut self, now: Instant, other: Member) -> u32 {
        self.countdown.correct(now);
        if self.waited().is_empty() {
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
            self.open.insert(from);
        }
    }

    /// Records that the request with this number was granted or withdrawn. It has no effect if
    /// there is a later request.
    pub fn answer(&mut self, other: Member, number: u32) {
        if self.requests.get(other.index()) == Some(&number) {
            self.open.remove(other);
        }
    }

    /// Handles a probe.
    pub fn handle_probe(&mut self, probe: Probe<MEMBERS>) {
        match probe.round {
            Round::First => self.on_first(probe),
            Round::Second => self.on_second(probe),
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.countdown.is_due(now) && !self.waited().is_empty() {
            self.begin_period(now);
            self.pass_on(Vec::new());
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.waited().is_empty()).then_some(self.countdown.poll_timeout())
    }

    /// The next probe, and its receiver.
    pub fn poll_probe(&mut self) -> Option<(Member, Probe<MEMBERS>)> {
        let to = self.unsent.iter().next()?;
        self.unsent.remove(to);
        let mut probe = self.probe.clone()?;
        if probe.round == Round::First {
            let wait = Wait {
                member: self.me,
                number: self.wait_for(to)?,
            };
            // A path cannot have more edges than there are members.
            probe.path.push(wait).ok()?;
        }
        Some((to, probe))
    }

    /// A detected cycle, in which each process waits for the next. Only this process reports it,
    /// and should abort.
    pub fn poll_deadlock(&mut self) -> Option<Vec<Wait, MEMBERS>> {
        self.circle.take()
    }

    fn begin_period(&mut self, now: Instant) {
        self.countdown.restart(now);
        (self.searched, self.confirmed) = (MemberSet::EMPTY, MemberSet::EMPTY);
    }

    fn waited(&self) -> MemberSet {
        let waits = self.waits.iter().enumerate();
        let members = waits.filter_map(|(index, wait)| wait.and(Member::new(index)));
        members.collect()
    }

    fn wait_for(&self, other: Member) -> Option<u32> {
        *self.waits.get(other.index())?
    }

    /// Whether exactly this wait is still open at this process.
    fn keeps_waiting(&self, wait: Wait) -> bool {
        let latest = self.requests.get(wait.member.index());
        self.open.contains(wait.member) && latest == Some(&wait.number)
    }

    fn pass_on(&mut self, path: Vec<Wait, MEMBERS>) {
        self.probe = Some(Probe {
            round: Round::First,
            path,
        });
        self.unsent = self.waited();
    }

    fn on_first(&mut self, probe: Probe<MEMBERS>) {
        let (Some(first), Some(last)) = (probe.path.first(), probe.path.last()) else {
            return;
        };
        // Of each cycle only the probe of the highest member comes round.
        let is_own = first.member == self.me;
        let is_new = first.member > self.me && !probe.path.iter().any(|it| it.member == self.me);
        if !((is_own || is_new) && self.keeps_waiting(*last) && self.searched.insert(first.member))
        {
            return;
        }
        if is_own {
            // The probe has returned. The second round follows the same path.
            self.unsent = MemberSet::single(probe.path.get(1).unwrap_or(first).member);
            let round = Round::Second;
            self.probe = Some(Probe { round, ..probe });
        } else {
            self.pass_on(probe.path);
        }
    }

    fn on_second(&mut self, probe: Probe<MEMBERS>) {
        let path = &probe.path;
        let Some(place) = path.iter().position(|wait| wait.member == self.me) else {
            return;
        };
        let before = place.checked_sub(1).map_or(path.last(), |it| path.get(it));
        let next = path.get(place + 1).or(path.first());
        let (Some(mine), Some(before), Some(next)) = (path.get(place), before, next) else {
            return;
        };
        if !self.keeps_waiting(*before) || self.wait_for(next.member) != Some(mine.number) {
            return;
        }
        if !path
            .first()
            .is_some_and(|first| self.confirmed.insert(first.member))
        {
            return;
        }
        if place == 0 {
            self.circle = Some(probe.path);
        } else {
            self.unsent = MemberSet::single(next.member);
            self.probe = Some(probe);
        }
    }
}
