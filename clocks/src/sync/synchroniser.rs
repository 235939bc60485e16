//! A sans-IO NTP client that polls several servers and estimates the time with an error bound.
//!
//! # The problem
//!
//! One answer of one server is not the time: the packet may have queued, the server may lie, and a crystal wanders off
//! before the next answer. Somebody has to ask often enough, not too often, believe the right ones, and know at every
//! moment how wrong the result can be.
//!
//! # The idea
//!
//! Each server is asked eight times in a row and then at an interval that follows from the errors themselves: asking more
//! often than the clock wanders as far as an answer is inexact finds out nothing. What the servers say goes through
//! their [filters](crate::sync::ntp::Filter) and is [selected](crate::sync::select::select) under the assumption that
//! fewer than half of the servers that are asked lie. The result is an [`Estimate`] whose error holds the truth.
//!
//! A server may not be ready when the client starts. Until it first tells the time, the pause between questions doubles only after
//! every eighth, from 2 s up to the shortest interval. The eight in a row begin with that first answer.
//!
//! An answer that cannot be true together with the earlier ones of its server takes their place: the clock there was set, as
//! by a leap second. Until most servers have answered after that, nobody here can know of it.
//!
//! It knows servers as numbers from 0; their addresses, and the socket, belong to the driver.
//!
//! # Bounds
//!
//! At most 32 servers; 1,520 bytes for four (a test says so) and 326 for each further one. A call that brings no news is
//! one comparison; a sample or a due question costs one selection, at most n³ steps for n servers and 64 for each
//! filter.
//!
//! # What it does not do
//!
//! It steers no clock: that is what [`discipline`](crate::sync::discipline) makes of the estimates. It does not look for
//! servers, and does not come back to one that refused to be asked until [`start`](Synchroniser::start) says so.
//!
//! # Deviations
//!
//! From [Mills10 §13]: there the interval grows while the steered clock keeps still. Here the local clock is never
//! steered, and what is known about it is a bound of its drift, which gives the interval without trial.

mod event;
mod server;

use core::array;

use crate::sync::ntp::{Assumptions, Kiss, Measure, Nonces, Packet, Refusal};
use crate::sync::select::{Source, Standing, select};
use crate::{Canonical, Duration, Estimate, Instant, Latest, Reading, TimerKey, TimerTable};

pub use event::Event;
use event::News;
use server::Server;

/// How a [`Synchroniser`] asks, and what it takes for granted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// About the local clock and the network.
    pub assumptions: Assumptions,
    /// The shortest interval between two questions to a server after the first eight, which are 2 s apart or this if it
    /// is less. A server that is not ready at the start is asked sooner for some minutes. By default 64 s, as public servers
    /// expect it; at least a millisecond, whatever is said here.
    pub interval_min: Duration,
    /// The longest interval. By default 1,024 s; never less than the shortest.
    pub interval_max: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            assumptions: Assumptions::default(),
            interval_min: Duration::from_secs(64),
            interval_max: Duration::from_secs(1_024),
        }
    }
}

/// The next question to a server: its timer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Question<const SERVERS: usize>(usize);

impl<const SERVERS: usize> TimerKey for Question<SERVERS> {
    const COUNT: usize = SERVERS;

    fn index(self) -> usize {
        self.0
    }

    fn from_index(index: usize) -> Option<Self> {
        (index < SERVERS).then_some(Self(index))
    }
}

/// A question for the driver to send.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit {
    /// To which server.
    pub server: usize,
    /// The datagram.
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    pub packet: [u8; Packet::LEN],
}

/// What is known of a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// The server's status in the latest selection.
    #[doc(alias = "status")]
    pub standing: Standing,
    /// What its answers say, `None` before the first.
    pub measure: Option<Measure>,
    /// How often it is asked after the first eight questions, or up to a sixteenth less often.
    pub interval: Duration,
}

/// No server has this number: they are counted from 0 and the type says how many there are.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct NoSuchServer;

impl core::fmt::Display for NoSuchServer {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("no server has this number; give the synchroniser room for more")
    }
}

impl core::error::Error for NoSuchServer {}

/// An NTP client that polls up to `SERVERS` servers and estimates the time.
///
/// - *Something happened*: [`handle_packet`](Self::handle_packet), [`handle_timeout`](Self::handle_timeout),
///   [`handle_unreachable`](Self::handle_unreachable).
/// - *The application wants*: [`start`](Self::start), [`stop`](Self::stop).
/// - *The machine wants*, once: [`poll_transmit`](Self::poll_transmit), [`poll_estimate`](Self::poll_estimate),
///   [`poll_event`](Self::poll_event); and until it is met [`poll_timeout`](Self::poll_timeout).
/// - *Questions*: [`estimate`](Self::estimate), [`status`](Self::status).
///
/// A `now` before the latest one counts as the latest. When [`Latest`] finds that the local clock
/// was corrected, as after a reading far in the future, the client starts again with every server.
///
/// ```
/// use clocks::sync::ntp::{Header, Leap, Packet, Timestamp};
/// use clocks::sync::synchroniser::{Config, Synchroniser};
/// use clocks::{Canonical, Duration, Instant, WallTime};
///
/// let mut synchroniser = Synchroniser::<4>::new(Config::default(), [3, 4]); // random numbers, new at every start
/// let mut now = Instant::ZERO;
/// synchroniser.start(now, 0)?;
///
/// let estimate = loop {
///     synchroniser.handle_timeout(now);
///     while let Some(transmit) = synchroniser.poll_transmit(now) {
///         // Here a socket would send it, and an honest server with a bare wire to it answer a millisecond later.
///         let question = Packet::from_bytes(&transmit.packet)?;
///         now = now.saturating_add(Duration::from_millis(1));
///         let wall = Timestamp::at(WallTime::from_micros(1_800_000_000_000_000 + now.as_micros()));
///         let answer = Packet {
///             header: Header::server(Leap::NoWarning),
///             stratum: 1,
///             precision: -20,
///             origin: question.transmit,
///             receive: wall,
///             transmit: wall,
///             ..Packet::default()
///         };
///         synchroniser.handle_packet(now, transmit.server, &answer.encode())?;
///     }
///     if let Some(estimate) = synchroniser.poll_estimate() {
///         break estimate; // feed the discipline, and go on
///     }
///     now = synchroniser.poll_timeout().unwrap(); // sleep
/// };
/// assert!(estimate.offset.as_micros().abs_diff(1_800_000_000_000_000) <= estimate.error.as_micros());
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("Synchronizer", "NtpClient"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Synchroniser<const SERVERS: usize> {
    config: Config,
    nonces: Nonces,
    /// By how many 1,024ths its intervals are longer than those it says: up to a sixteenth, so that clients that were
    /// switched on together do not ask together for ever. One number for all servers, and always the same, so that
    /// they are asked at the same times: answers of unlike age are compared with the clock's drift on top.
    stretch: u64,
    /// The latest time at which something happened.
    latest: Latest,
    servers: [Option<Server>; SERVERS],
    standings: [Standing; SERVERS],
    timers: TimerTable<Question<SERVERS>, SERVERS>,
    /// A bit for each server that is owed a question.
    due: u32,
    estimate: Option<Estimate>,
    /// The estimate that was polled last. If it is no longer to be believed its error is as large as can be.
    polled: Option<Estimate>,
    news: News<SERVERS>,
}

impl<const SERVERS: usize> Synchroniser<SERVERS> {
    /// A client that asks nobody yet. `seed` marks the questions: see [`Nonces::new`].
    #[must_use]
    pub fn new(config: Config, seed: [u64; 2]) -> Self {
        let mut nonces = Nonces::new(seed);
        Self {
            config,
            stretch: nonces.draw().to_bits() % 64,
            nonces,
            latest: Latest::default(),
            servers: array::from_fn(|_| None),
            standings: [Standing::Silent; SERVERS],
            timers: TimerTable::new(),
            due: 0,
            estimate: None,
            polled: None,
            news: News::new(),
        }
    }

    /// Begins to ask a server, at once and eight times in a row. For one that is asked already, begins anew and forgets
    /// what it said. Call it when the number stands for another address, after a long time without a network, and for
    /// every server after the local clock was disturbed, as by a sleep in which it stood still.
    ///
    /// # Errors
    ///
    /// [`NoSuchServer`]; nothing changed.
    pub fn start(&mut self, now: Instant, server: usize) -> Result<(), NoSuchServer> {
        let slot = self.servers.get_mut(server).ok_or(NoSuchServer)?;
        *slot = Some(Server::new(&self.config));
        let now = self.advance(now);
        self.timers.set(Question(server), now);
        self.forget(now, server);
        Ok(())
    }

    /// Asks a server no more and forgets what it said. Those that are left must agree without it: stop a server that is
    /// gone for good, since it counts among the honest ones that are missing.
    pub fn stop(&mut self, now: Instant, server: usize) {
        if let Some(slot) = self.servers.get_mut(server) {
            *slot = None;
            let now = self.advance(now);
            self.timers.clear(Question(server));
            self.forget(now, server);
        }
    }

    /// Notes which questions are due. Early and late calls do no harm.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.check_clock(now);
        if self.timers.next().is_none_or(|next| now < next) {
            return;
        }
        self.move_on(now);
        while let Some(Question(index)) = self.timers.pop_expired(now) {
            let Some(Some(server)) = self.servers.get_mut(index) else {
                continue;
            };
            let wait = server.on_due(&self.config, self.stretch);
            if server.is_unreachable() {
                self.news.unreachable(index);
            }
            self.due |= bit(index);
            self.set_timer(index, now, wait);
        }
        // What the others said is older now, perhaps too old.
        self.reselect(now);
    }

    /// Takes in a datagram that came from a server. Read the clock when it arrives: what lies between counts as delay.
    ///
    /// # Errors
    ///
    /// [`Refusal`], except for a kiss of death, which is obeyed and becomes an [`Event::Kiss`]. Nothing changed.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        server: usize,
        datagram: &[u8],
    ) -> Result<(), Refusal> {
        let (reading, now) = (now, now.max(self.latest.now()));
        let (packet, _) = Packet::take(datagram).map_err(|_| Refusal::TooShort)?;
        let Some(Some(slot)) = self.servers.get_mut(server) else {
            return Err(Refusal::Bogus);
        };
        match slot.judge(reading, now, &packet, &self.config.assumptions) {
            Ok(sample) => {
                if let Some(wait) = slot.on_sample(now, sample, &self.config) {
                    self.set_timer(server, now, wait);
                }
                self.move_on(now);
                self.news.reachable(server);
                self.reselect(now);
            }
            Err(Refusal::Kiss(kiss)) => self.on_kiss(now, server, kiss),
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Takes note that a server cannot be reached: its name has no address, a question could not be sent, or the network
    /// said so. It is asked again, less and less often.
    pub fn handle_unreachable(&mut self, now: Instant, server: usize) {
        self.advance(now);
        if let Some(Some(slot)) = self.servers.get_mut(server) {
            slot.on_unreachable();
            self.news.unreachable(server);
        }
    }

    /// The next question to send, with `now` read just before. One that gets lost is followed by the next one in time.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        self.check_clock(now);
        while self.due != 0 {
            let server = usize::try_from(self.due.trailing_zeros()).unwrap_or(0);
            self.due &= self.due - 1;
            if let Some(Some(slot)) = self.servers.get_mut(server) {
                // As it is, even if it is before the latest time seen: an early question only adds to the delay.
                let question = slot.ask(now, self.nonces.draw());
                return Some(Transmit {
                    server,
                    packet: question.encode(),
                });
            }
        }
        None
    }

    /// The estimate, whenever it is news: more exact than the one polled last has become since, or contradicting it. Each
    /// one holds later than the one before, unless the local clock was corrected in between.
    ///
    /// The next one is news whatever its error if nothing is left to compare it with: after the servers were
    /// [started](Self::start) anew, and after a contradiction, which says that one of the two was wrong. A
    /// [`bounded::Clock`](crate::bounded::Clock) that [expired](crate::bounded::Unknown::Expired) although nothing of that happened
    /// takes [`estimate`](Self::estimate).
    pub fn poll_estimate(&mut self) -> Option<Estimate> {
        let estimate = self.estimate?;
        let mut polled = estimate;
        if let Some(before) = self.polled {
            let drift = self.config.assumptions.drift;
            let contradicts = estimate.contradicts(before, drift);
            let is_better = estimate.error < before.carried_to(estimate.at, drift).error;
            if estimate.at <= before.at || !(is_better || contradicts) {
                return None;
            }
            if contradicts {
                polled.error = Duration::MAX;
            }
        }
        self.polled = Some(polled);
        Some(estimate)
    }

    /// The next thing that somebody may want to know. What is over before it was asked for is not told.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.news.next(self.estimate.is_some())
    }

    /// When [`handle_timeout`](Self::handle_timeout) wants to be called, `None` if nobody is asked.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let recheck = self.latest.poll_timeout();
        self.timers.next().into_iter().chain(recheck).min()
    }

    /// The latest estimate, `None` while no majority of the servers that are asked is known to agree, or only with an
    /// error above [`Assumptions::error_max`].
    #[inline]
    #[must_use]
    pub fn estimate(&self) -> Option<Estimate> {
        self.estimate
    }

    /// What is known of a server, `None` if it is not asked.
    #[must_use]
    pub fn status(&self, server: usize) -> Option<Status> {
        let slot = self.servers.get(server)?.as_ref()?;
        Some(Status {
            standing: *self.standings.get(server)?,
            measure: slot.measure(self.latest.now(), self.config.assumptions.drift),
            interval: slot.interval(),
        })
    }

    /// What the server said no longer counts.
    fn forget(&mut self, now: Instant, server: usize) {
        self.due &= !bit(server);
        self.news.forget(server);
        self.reselect(now);
        if self.estimate.is_none()
            && let Some(polled) = &mut self.polled
        {
            polled.error = Duration::MAX;
        }
    }

    fn advance(&mut self, now: Instant) -> Instant {
        let now = self.check_clock(now);
        self.move_on(now);
        now
    }

    fn move_on(&mut self, now: Instant) {
        if now > self.latest.now() {
            self.latest = Latest::new(now);
        }
    }

    /// Returns the time that a reading counts as, and starts again if the clock was corrected. It
    /// does not move the latest time forward, so that an early call changes nothing.
    fn check_clock(&mut self, now: Instant) -> Instant {
        let before = self.latest.now();
        if let Reading::Corrected { .. } = self.latest.observe(now.min(before)) {
            for (index, server) in self.servers.iter_mut().enumerate() {
                if let Some(server) = server {
                    server.restart(&self.config);
                    self.timers.set(Question(index), now);
                }
            }
            (self.due, self.polled) = (0, None);
            self.reselect(now);
        }
        now.max(self.latest.now())
    }

    /// At the end of all time there is no next question.
    fn set_timer(&mut self, server: usize, now: Instant, wait: Duration) {
        match now.checked_add(wait) {
            Some(deadline) => self.timers.set(Question(server), deadline),
            None => self.timers.clear(Question(server)),
        }
    }

    fn on_kiss(&mut self, now: Instant, server: usize, kiss: Kiss) {
        self.move_on(now);
        if let Kiss::Deny | Kiss::Restrict = kiss {
            self.stop(now, server);
        } else if let Some(Some(slot)) = self.servers.get_mut(server)
            && let Some(wait) = slot.on_kiss(kiss, &self.config)
        {
            self.due &= !bit(server);
            self.set_timer(server, now, wait);
        }
        self.news.kiss(server, kiss);
    }

    /// Makes the estimate anew from what all servers have said up to now.
    fn reselect(&mut self, now: Instant) {
        let assumptions = self.config.assumptions;
        let measures: [Option<Measure>; SERVERS] = array::from_fn(|server| {
            let slot = self.servers.get(server)?.as_ref()?;
            let measure = slot.measure(now, assumptions.drift)?;
            (measure.dispersion <= assumptions.error_max).then_some(measure)
        });
        // They speak of the moment of the latest sample: knowledge about now would only be less exact.
        let times = measures.iter().flatten();
        let at = times.map(|measure| measure.sample.estimate.at).max();
        let at = at.unwrap_or(now);
        let sources = measures.map(|measure| {
            measure.map(|measure| Source {
                estimate: measure.sample.estimate.carried_to(at, assumptions.drift),
                jitter: measure.jitter,
            })
        });
        let asked = self.servers.iter().flatten().count();
        let selection = select(&sources, asked.saturating_sub(1) / 2)
            .ok()
            .filter(|selection| selection.estimate.error <= assumptions.error_max);
        self.estimate = selection.as_ref().map(|selection| selection.estimate);
        self.standings =
            selection.map_or([Standing::Silent; SERVERS], |selection| selection.standings);

        let standings = self.standings.iter().enumerate();
        let liars = standings.filter(|(_, standing)| **standing == Standing::Liar);
        self.news
            .lying(liars.fold(0, |liars, (server, _)| liars | bit(server)));
    }
}

/// The bit of a server; none beyond the last that there can be.
const fn bit(server: usize) -> u32 {
    if server < 32 { 1 << server } else { 0 }
}
