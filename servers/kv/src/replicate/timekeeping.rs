//! The group's time, by which keys expire. `docs/time.md` states its guarantees.
//!
//! A wall clock can be wrong, above all just after a boot. So the members pass the time on to each
//! other, and advance it by their monotonic clocks. The log is not involved, and an idle group
//! writes nothing.
//!
//! - Each leader is the *source* of the time for its term, and begins where its own estimate stands.
//! - Every other node keeps a lower bound on the time of the newest source that it knows. A report
//!   is such a bound, however long it has travelled, and stays one because it is advanced slightly
//!   too slowly. So a change of leader can lose time, but never gains any.
//! - A node reports before it sends anything else on a connection or in a term. A majority thus
//!   knows each source that has committed a write, and one of them tells the next leader before it
//!   votes.
//! - If no voter of a new leader knows a source, a majority has restarted. Only then do wall clocks
//!   set the time, and a majority of them must agree that it is at least that late.
//!
//! The group's time may be *ahead* of the majority's wall clocks, or behind. The leader measures
//! that offset, and converts the absolute times of clients with it. Each node stores it for the
//! next full stop.
//!
//! Times are in microseconds since 1970, and `now` is a reading of this node's monotonic clock.

mod report;

use core::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use quorum::NodeId;
use tracing::{info, warn};

use super::replica::Replica;
use crate::base::timestamp::{Now, Timestamp};
use crate::base::watch::{SteadyClock, wall_clock};
use crate::io::storage;
use crate::io::transport::Links;
use report::{MICROS_MAX, Report, Source};

const MILLISECOND: i64 = 1000;
const SECOND: i64 = 1000 * MILLISECOND;
/// Wall clocks that differ by at most this much agree.
const TOLERANCE: i64 = SECOND;
/// A wall clock is reported as wrong if it is further than this from the majority's.
const SKEW_MAX: i64 = 2 * TOLERANCE;
/// How much faster or slower a leader's time runs to approach the wall clocks, in parts per million.
const SLEW: i64 = 500;
/// The rate of a lower bound. It allows for `SLEW`, and for two clocks that drift by 500 ppm each.
const LAGGING: i64 = -1500;
/// How long a leader waits for more voters after a full stop, if the present ones disagree.
const GATHERING_TIME_MAX: i64 = 2 * SECOND;
/// An older report says nothing about its sender's wall clock.
const REPORT_AGE_MAX: i64 = 3 * SECOND;
/// The interval between reports. A tick is a tenth of a second.
const REPORT_TICKS: u32 = 5;
/// A delayed report looks like a wrong clock, so a difference must outlast `REPORT_AGE_MAX`.
const DOUBT_TICKS: u32 = 35;
/// A node waits longer before it blames its own clock, because the leader may yet agree with it.
const ALARM_TICKS: u32 = 2 * DOUBT_TICKS;
/// This many reports of the source replace all other bounds. So the error of a monotonic clock that
/// has jumped neither lasts nor spreads.
const SAMPLES: usize = 8;

/// A time that advances with the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    time: i64,
    /// When it was `time`.
    since: i64,
    /// How much faster it runs, in parts per million.
    rate: i64,
}

impl Clock {
    const fn new(time: i64, since: i64, rate: i64) -> Self {
        Self { time, since, rate }
    }

    const fn at(self, now: i64) -> i64 {
        let elapsed = now - self.since;
        self.time + elapsed + elapsed * self.rate / SECOND
    }
}

/// What a node's status and metrics say about its clocks, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockFacts {
    /// How far this node's wall clock is ahead of the majority's, if a leader says so.
    pub skew: Option<i64>,
    /// Whether the skew has been too large for some seconds.
    pub is_wrong: bool,
    /// How far the group's time is ahead of the majority's wall clocks.
    pub offset: i64,
}

/// One node's knowledge of the group's time.
#[derive(Debug)]
pub(crate) struct Timekeeper {
    steady: SteadyClock,
    /// Without a source, this is only the lower bound that the log gives.
    clock: Cell<Clock>,
    source: Option<Source>,
    /// The latest reports of the source itself, oldest first.
    samples: VecDeque<Clock>,
    /// The offset from the wall clocks, in whole milliseconds.
    ahead: i64,
    stored_ahead: i64,
    /// Each peer's latest report, and when it arrived.
    reports: BTreeMap<u64, (Report, i64)>,
    /// The term, whether this node led, and the number of connections made, at the last turn.
    seen: (u64, bool, u64),
    /// When the term or the leadership last changed.
    changed_at: i64,
    /// The term in which this node is the source, while it leads.
    led_term: Option<u64>,
    ticks: u32,
    /// For how many ticks the offset has seemed wrong.
    doubt_ticks: u32,
    /// For how many ticks this node's wall clock has seemed wrong.
    skewed_ticks: u32,
}

fn wall() -> i64 {
    i64::try_from(wall_clock().as_micros()).map_or(MICROS_MAX, |wall| wall.min(MICROS_MAX))
}

fn micros(time: Timestamp) -> i64 {
    time.0
        .min((MICROS_MAX / MILLISECOND).cast_unsigned())
        .cast_signed()
        * MILLISECOND
}

const fn agree(one: i64, other: i64) -> bool {
    (one - other).abs() <= TOLERANCE
}

/// The offset in milliseconds for a difference from the wall clocks. Ordinary skew counts as none.
const fn offset(difference: i64) -> i64 {
    if difference.abs() > TOLERANCE {
        difference / MILLISECOND
    } else {
        0
    }
}

/// The group's time by a wall clock and a stored offset.
///
/// A positive offset never counts. The clock may have been set forward since it was stored, and
/// adding it would then expire keys early.
fn estimate(wall: i64, ahead: i64) -> i64 {
    wall + ahead.min(0) * MILLISECOND
}

/// The times of which a majority of `voters` says that it is at least, and at most, that late. If
/// fewer have given `times`, all of those must say so.
fn agreed_range(mut times: Vec<i64>, voters: usize) -> (i64, i64) {
    times.sort_unstable();
    let needed = times.len().min(voters / 2 + 1);
    (times[times.len() - needed], times[needed - 1])
}

/// The ids of the other voters. A leader counts as a voter itself, even while it is being removed.
fn other_voters(engine: &dyn Replica) -> Vec<u64> {
    let peers = engine.raft_facts().peers.into_iter();
    peers
        .filter(|peer| peer.is_voter)
        .map(|peer| peer.id)
        .collect()
}

impl Timekeeper {
    /// The state at a start. `ahead` is the stored offset.
    pub(super) fn new(ahead: i64) -> Self {
        let ahead = ahead.clamp(-MICROS_MAX / MILLISECOND, MICROS_MAX / MILLISECOND);
        let steady = SteadyClock::default();
        let now = steady.now().as_micros() as i64;
        Self {
            clock: Cell::new(Clock::new(0, now, LAGGING)),
            steady,
            samples: VecDeque::new(),
            source: None,
            ahead,
            stored_ahead: ahead,
            reports: BTreeMap::new(),
            seen: (0, false, 0),
            changed_at: 0,
            led_term: None,
            ticks: 0,
            doubt_ticks: 0,
            skewed_ticks: 0,
        }
    }

    /// Whether this node is the source in `term`. Until then a leader must serve no request.
    pub(super) fn is_source_in(&self, term: u64) -> bool {
        self.led_term == Some(term)
    }

    /// The current time, which is no earlier than `log_time`, the latest time in the log.
    pub(super) fn read(&self, log_time: Timestamp) -> Now {
        let now = self.now();
        let mut time = self.catch_up(log_time, now);
        let mut ahead = self.ahead;
        // A guess is good enough for the stale reads of a node that has only just started.
        if self.source.is_none() {
            let wall = wall();
            time = time.max(estimate(wall, ahead));
            ahead = offset(time - wall);
        }
        Now {
            time: Timestamp((time / MILLISECOND).cast_unsigned()).max(log_time),
            ahead,
            micros: time.rem_euclid(MILLISECOND) as u16,
        }
    }

    pub(super) fn facts(&self) -> ClockFacts {
        ClockFacts {
            skew: self.skew(self.now()).map(|skew| skew / MILLISECOND),
            is_wrong: self.skewed_ticks >= ALARM_TICKS,
            offset: self.ahead,
        }
    }

    fn now(&self) -> i64 {
        self.steady.now().as_micros() as i64
    }

    /// Advances the clock to `log_time` if it is behind, and returns its time.
    fn catch_up(&self, log_time: Timestamp, now: i64) -> i64 {
        let clock = self.clock.get();
        let time = clock.at(now);
        let logged = micros(log_time);
        if logged > time {
            self.clock.set(Clock::new(logged, now, clock.rate));
        }
        time.max(logged)
    }

    fn set_rate(&self, rate: i64, now: i64) {
        self.clock
            .update(|clock| Clock::new(clock.at(now), now, rate));
    }

    /// What the majority's wall clocks are believed to show.
    fn date(&self, now: i64) -> i64 {
        self.clock.get().at(now) - self.ahead * MILLISECOND
    }

    fn recent_report(&self, node: u64, now: i64) -> Option<&(Report, i64)> {
        self.reports
            .get(&node)
            .filter(|(_, arrival)| now - arrival < REPORT_AGE_MAX)
    }

    fn skew(&self, now: i64) -> Option<i64> {
        let is_current =
            self.led_term.is_some() || self.recent_report(self.source?.node, now).is_some();
        is_current.then(|| wall() - self.date(now))
    }

    /// Takes the best bound from the reports. A source beyond `term` waits until this node is there.
    fn adopt(&mut self, term: u64, now: i64) {
        if self.led_term.is_some() {
            return;
        }
        for (sender, (report, arrival)) in &self.reports {
            let Some(source) = report.source.filter(|source| source.term <= term) else {
                continue;
            };
            if report.source > self.source
                || (report.source == self.source && *sender == source.node)
            {
                self.ahead = report.ahead;
            }
            let reported = Clock::new(report.time, *arrival, LAGGING);
            if report.source > self.source {
                self.source = report.source;
                self.samples.clear();
                self.clock.set(reported);
            } else if report.source == self.source
                && reported.at(now) > self.clock.get().at(now)
                && !self.follows_source(now)
            {
                self.clock.set(reported);
            }
        }
    }

    fn follows_source(&self, now: i64) -> bool {
        self.samples
            .get(SAMPLES - 1)
            .is_some_and(|latest| now - latest.since < REPORT_AGE_MAX)
    }

    /// Takes a report of the source itself.
    fn sample(&mut self, time: i64, now: i64) {
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Clock::new(time, now, LAGGING));
        if let Some(best) = self.samples.iter().max_by_key(|sample| sample.at(now))
            && self.follows_source(now)
        {
            self.clock.set(*best);
        }
    }

    /// Sets the time from the wall clocks, after a full stop. Returns `false` to wait for more.
    fn start_from_wall_clocks(&mut self, others: &[u64], now: i64) -> bool {
        let mut walls = vec![wall()];
        let logged = self.clock.get().at(now);
        let mut times = vec![estimate(walls[0], self.ahead)];
        for (report, arrival) in others.iter().filter_map(|node| self.reports.get(node)) {
            let wall = report.wall + now - arrival;
            walls.push(wall);
            times.push(estimate(wall, report.ahead));
        }
        let voters = others.len() + 1;
        let (earliest, latest) = agreed_range(times, voters);
        if latest - earliest > TOLERANCE {
            if walls.len() < voters && now - self.changed_at < GATHERING_TIME_MAX {
                return false;
            }
            warn!("the voters' wall clocks disagree, so the earlier ones count the downtime");
        }

        let time = earliest.max(logged);
        self.clock.set(Clock::new(time, now, 0));
        let (earliest, latest) = agreed_range(walls, voters);
        let date = self.date(now);
        let agreed = date.clamp(earliest, latest);
        if (date - agreed).abs() > TOLERANCE {
            self.ahead = offset(time - agreed);
        }
        true
    }

    /// At the source: follows the majority's wall clocks. A difference is made up slowly, and a
    /// large one is the offset meanwhile. Only a group that `is_empty` can safely skip time.
    fn steer(&mut self, others: &[u64], is_empty: bool, now: i64) {
        let own = wall();
        let Some((earliest, latest)) = self.majority_walls(own, others, now) else {
            self.doubt_ticks = 0;
            return self.set_rate(0, now);
        };
        let date = self.date(now);
        let agreed = date.clamp(earliest, latest);

        let difference = self.clock.get().at(now) - agreed;
        self.set_rate(-difference.signum() * SLEW, now);
        // This node's own clock is never delayed, so it can confirm a change at once.
        let is_confirmed = agree(own, agreed) && !agree(own, date);
        self.doubt_ticks = if agree(agreed, date) {
            0
        } else {
            self.doubt_ticks + 1
        };
        if self.doubt_ticks > DOUBT_TICKS
            || (self.doubt_ticks > 0 && is_confirmed)
            || difference.abs() < TOLERANCE / 2
        {
            self.ahead = offset(difference);
        }
        if is_empty && self.ahead < 0 {
            self.clock.set(Clock::new(self.date(now), now, 0));
            self.ahead = 0;
        }
    }

    /// The earliest and the latest time that a majority's wall clocks allow, if a majority reports
    /// them. `own` is this node's wall clock.
    fn majority_walls(&self, own: i64, others: &[u64], now: i64) -> Option<(i64, i64)> {
        let reports = others
            .iter()
            .filter_map(|node| self.recent_report(*node, now));
        let walls = reports.map(|(report, arrival)| report.wall + now - arrival);
        let walls = Vec::from_iter(walls.chain([own]));
        let voters = others.len() + 1;
        (2 * walls.len() > voters).then(|| agreed_range(walls, voters))
    }

    /// Logs when this node's wall clock has become wrong, and when it is right again.
    fn check_wall_clock(&mut self, now: i64) {
        let Some(skew) = self.skew(now) else { return };
        if skew.abs() > SKEW_MAX {
            self.skewed_ticks = self.skewed_ticks.saturating_add(1);
            if self.skewed_ticks == ALARM_TICKS {
                warn!(
                    "this node's wall clock is {}; correct it, which needs no restart",
                    describe_skew(skew / MILLISECOND)
                );
            }
        } else if core::mem::take(&mut self.skewed_ticks) >= ALARM_TICKS {
            info!("this node's wall clock agrees with its group's again");
        }
    }

    fn send(&self, links: &Links) {
        let time = self.clock.get().at(self.now());
        Report {
            source: self.source,
            time,
            wall: wall(),
            ahead: self.ahead,
        }
        .send(links);
    }
}

/// A skew in milliseconds, as in "5.0 s behind its group's".
pub(crate) fn describe_skew(millis: i64) -> String {
    let side = if millis < 0 { "behind" } else { "ahead of" };
    format!(
        "{:.1} s {side} its group's",
        millis.unsigned_abs() as f64 / 1000.0
    )
}

/// Handles a peer's frame if it reports the time, and returns whether it does.
pub(crate) fn receive(engine: &mut dyn Replica, from: NodeId, frame: &[u8]) -> bool {
    let Some(body) = frame.strip_prefix(&report::PREFIX) else {
        return false;
    };
    let term = engine.term_number();
    let common = engine.common_mut();
    if let Some(report) = Report::decode(body) {
        let now = common.time.now();
        common.time.reports.insert(from.value(), (report, now));
        common.time.adopt(term, now);
        if report.source == common.time.source
            && report
                .source
                .is_some_and(|source| source.node == from.value())
        {
            common.time.sample(report.time, now);
        }
    } else {
        common.metrics.bad_frames.inc();
    }
    true
}

/// Follows a change of term, leadership or connections. An engine calls this before it sends.
pub(super) fn announce(engine: &mut impl Replica) {
    let (term, leads) = (engine.term_number(), engine.leads());
    let common = engine.common_mut();
    let connections = common
        .peers
        .links
        .iter()
        .map(|(_, link)| link.connections())
        .sum();
    let keeper = &mut common.time;
    let seen = core::mem::replace(&mut keeper.seen, (term, leads, connections));
    if seen == keeper.seen {
        return;
    }
    if (seen.0, seen.1) != (term, leads) {
        let now = keeper.now();
        keeper.changed_at = now;
        keeper.led_term = None;
        keeper.set_rate(LAGGING, now);
        keeper.adopt(term, now);
    }
    keeper.send(&common.peers.links);
}

/// Makes a new leader the source, once its map has the times of all earlier writes. Returns whether
/// it has just become that. An engine calls this after `announce`, in the same turn.
pub(super) fn take_over(engine: &mut impl Replica) -> bool {
    if engine.common().time.led_term.is_some()
        || !engine.leads()
        || engine.is_taking_over()
        || engine.is_loading()
    {
        return false;
    }
    let (term, others) = (engine.term_number(), other_voters(engine));
    let common = engine.common_mut();
    let keeper = &mut common.time;
    let now = keeper.now();
    keeper.catch_up(common.store.clock(), now);
    if keeper.source.is_none() && !keeper.start_from_wall_clocks(&others, now) {
        return false;
    }
    keeper.source = Some(Source {
        term,
        node: common.settings.id,
    });
    keeper.led_term = Some(term);
    keeper.samples.clear();
    keeper.doubt_ticks = 0;
    keeper.set_rate(0, now);
    keeper.send(&common.peers.links);
    true
}

/// Compares the time with the wall clocks, and reports it. Called ten times a second.
pub(crate) fn tick(engine: &mut dyn Replica) {
    let term = engine.term_number();
    let is_source = engine.leads() && engine.common().time.is_source_in(term);
    let others = is_source.then(|| other_voters(engine));
    let common = engine.common_mut();
    let keeper = &mut common.time;
    let now = keeper.now();

    keeper.catch_up(common.store.clock(), now);
    if let Some(others) = others {
        // A shard may hold keys outside its map, during a move.
        let is_empty = common.store.is_empty()
            && common.store.shard().is_none()
            && common.pending.is_empty()
            && !common.long.is_busy();
        let before = keeper.clock.get().at(now);
        keeper.steer(&others, is_empty, now);
        if keeper.clock.get().at(now) != before {
            keeper.ticks = 0;
        }
    }
    keeper.check_wall_clock(now);

    if core::mem::replace(&mut keeper.stored_ahead, keeper.ahead) != keeper.ahead {
        info!(
            "the group's time differs from its wall clocks by {} ms",
            keeper.ahead
        );
        common
            .disk
            .storage
            .submit(storage::offset::job(keeper.ahead));
        keeper.ticks = 0;
    }
    if keeper.ticks == 0 {
        keeper
            .reports
            .retain(|node, _| common.peers.links.find(NodeId::new(*node)).is_some());
        keeper.send(&common.peers.links);
    }
    keeper.ticks = (keeper.ticks + 1) % REPORT_TICKS;
}

#[test]
fn a_minority_of_clocks_cannot_make_it_later() {
    assert_eq!(agreed_range(vec![5], 1), (5, 5));
    assert_eq!(agreed_range(vec![900, 5, 6], 3), (6, 6));
    assert_eq!(agreed_range(vec![900, 5], 3), (5, 900));
    assert_eq!(agreed_range(vec![900, 5, 901, 6], 4), (6, 900));
    assert_eq!(agreed_range(vec![900, 5], 5), (5, 900));
}
