//! A sans-IO NTP client that polls several servers and estimates the time with an error bound.
//!
//! A single response is not reliable: the packet may have been queued, the server may be wrong, and
//! the local clock drifts until the next one. The client schedules requests, chooses which servers
//! to trust, and maintains an error bound.
//!
//! It sends each server an initial burst of eight requests. After that, the poll interval is the
//! time in which the local clock can drift by as much as a sample's error. Polling faster would
//! gain nothing.
//!
//! Samples pass through each server's [filter](crate::sync::ntp::Filter) and then through
//! [selection](crate::sync::select::select), which assumes that fewer than half of the polled
//! servers are wrong. The result is an [`Estimate`] whose error bound covers the true time.
//!
//! A server may not be ready when the client starts. Until its first valid response, the retry
//! delay starts at 2 s and doubles after every eighth request, up to the minimum interval. The
//! burst begins with that first response.
//!
//! A sample that contradicts a server's earlier samples replaces them, because the server's clock
//! was stepped, for example by a leap second. The client cannot know of such a step until a
//! majority of the servers have responded after it.
//!
//! Servers are identified by index. The driver owns their addresses and the socket.
//!
//! # Bounds
//!
//! There are at most 32 servers. The client takes 1,520 bytes for four, and 326 for each further
//! one. A call with nothing to do costs one comparison. A sample or a due request costs one
//! selection, which takes at most n³ steps for n servers, plus 64 for each filter.
//!
//! # Limits
//!
//! It does not steer a clock; pass its estimates to a [`discipline`](crate::sync::discipline) for
//! that. It does not discover servers. After a server denies access, it is not polled again until
//! [`start`](Synchroniser::start) is called.
//!
//! # Deviations
//!
//! In [Mills10 §13] the poll interval grows while the disciplined clock is stable. Here the local
//! clock is never steered, and the interval is computed directly from its drift bound.

mod event;
mod server;

use core::array;

use crate::sync::ntp::{Assumptions, Kiss, Measure, Nonces, Packet, Refusal};
use crate::sync::select::{Source, Standing, select};
use crate::{Canonical, Duration, Estimate, Instant, Latest, Reading, TimerKey, TimerTable};

pub use event::Event;
use event::PendingEvents;
use server::Server;

/// The poll intervals and the assumptions of a [`Synchroniser`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// The assumptions about the local clock and the network.
    pub assumptions: Assumptions,
    /// The minimum poll interval. The default is 64 s, as public servers expect. Values below 1 ms
    /// count as 1 ms.
    ///
    /// The eight requests of the initial burst are 2 s apart, or this interval if it is shorter. A
    /// server that is not ready at the start is also polled faster for a few minutes.
    pub interval_min: Duration,
    /// The maximum poll interval. The default is 1,024 s. It is raised to the minimum if necessary.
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

/// The key of the timer for a server's next request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PollTimer<const SERVERS: usize>(usize);

impl<const SERVERS: usize> TimerKey for PollTimer<SERVERS> {
    const COUNT: usize = SERVERS;

    fn index(self) -> usize {
        self.0
    }

    fn from_index(index: usize) -> Option<Self> {
        (index < SERVERS).then_some(Self(index))
    }
}

/// A request for the driver to send.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit {
    /// The index of the server.
    pub server: usize,
    /// The datagram.
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    pub packet: [u8; Packet::LEN],
}

/// The state of one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Status {
    /// How the latest selection classified the server, for example as a survivor or a falseticker.
    #[doc(alias = "status")]
    pub standing: Standing,
    /// The output of its clock filter, or `None` before the first sample.
    pub measure: Option<Measure>,
    /// Its poll interval after the initial burst. The actual interval is up to 1/16 longer.
    pub interval: Duration,
}

/// The server index is not below `SERVERS`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct NoSuchServer;

impl core::fmt::Display for NoSuchServer {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("the server index is out of range; increase the synchroniser's capacity")
    }
}

impl core::error::Error for NoSuchServer {}

/// An NTP client that polls up to `SERVERS` servers and estimates the time.
///
/// - Inputs: [`handle_packet`](Self::handle_packet), [`handle_timeout`](Self::handle_timeout),
///   [`handle_unreachable`](Self::handle_unreachable).
/// - Commands: [`start`](Self::start), [`stop`](Self::stop).
/// - Outputs, each returned once: [`poll_transmit`](Self::poll_transmit),
///   [`poll_estimate`](Self::poll_estimate), [`poll_event`](Self::poll_event).
/// - The next deadline: [`poll_timeout`](Self::poll_timeout).
/// - Queries: [`estimate`](Self::estimate), [`status`](Self::status).
///
/// A `now` before the latest one seen is treated as equal to it. When [`Latest`] finds that the
/// local clock was set back, as after a reading far in the future, the client discards all samples
/// and polls every server again.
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
///         // In place of a socket, simulate a correct server that responds after 1 ms.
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
    /// The fraction by which poll intervals are lengthened, in units of 1/1,024 and below 1/16. It
    /// keeps clients that started together from polling in lockstep. It is constant and the same
    /// for all servers, so that they are polled together: comparing samples of different ages adds
    /// drift to the error.
    poll_jitter: u64,
    /// The time of the latest state change.
    latest: Latest,
    /// The state of each server, or `None` if it is not being polled.
    servers: [Option<Server>; SERVERS],
    /// How the latest selection classified each server.
    standings: [Standing; SERVERS],
    timers: TimerTable<PollTimer<SERVERS>, SERVERS>,
    /// A bitmap of the servers with a request due.
    requests_due: u32,
    /// The result of the latest selection.
    estimate: Option<Estimate>,
    /// The estimate that `poll_estimate` returned last. Its error is set to the maximum once it is
    /// no longer trusted.
    returned: Option<Estimate>,
    events: PendingEvents<SERVERS>,
}

impl<const SERVERS: usize> Synchroniser<SERVERS> {
    /// Creates a client without servers. `seed` is the key for request nonces; see [`Nonces::new`].
    #[must_use]
    pub fn new(config: Config, seed: [u64; 2]) -> Self {
        let mut nonces = Nonces::new(seed);
        Self {
            config,
            poll_jitter: nonces.draw().to_bits() % 64,
            nonces,
            latest: Latest::default(),
            servers: array::from_fn(|_| None),
            standings: [Standing::Silent; SERVERS],
            timers: TimerTable::new(),
            requests_due: 0,
            estimate: None,
            returned: None,
            events: PendingEvents::new(),
        }
    }

    /// Starts polling a server, with an immediate burst of eight requests.
    ///
    /// If the server is already being polled, its samples are discarded. Call this when the index
    /// gets a new address, and after a long network outage. Call it for every server after a
    /// disruption of the local clock, such as a sleep that stopped it.
    ///
    /// # Errors
    ///
    /// [`NoSuchServer`]; nothing changed.
    pub fn start(&mut self, now: Instant, server: usize) -> Result<(), NoSuchServer> {
        let state = self.servers.get_mut(server).ok_or(NoSuchServer)?;
        *state = Some(Server::new(&self.config));

        let now = self.advance_time(now);
        self.timers.set(PollTimer(server), now);
        self.forget_server(now, server);
        Ok(())
    }

    /// Stops polling a server and discards its samples. The remaining servers must agree without
    /// it.
    ///
    /// Stop a server that is gone for good, because until then it counts towards the size of the
    /// majority that must agree.
    pub fn stop(&mut self, now: Instant, server: usize) {
        if let Some(state) = self.servers.get_mut(server) {
            *state = None;
            let now = self.advance_time(now);
            self.timers.clear(PollTimer(server));
            self.forget_server(now, server);
        }
    }

    /// Schedules the requests that are due. Early and late calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.check_clock(now);
        if self.timers.next().is_none_or(|next| now < next) {
            return;
        }
        self.record_time(now);

        while let Some(PollTimer(index)) = self.timers.pop_expired(now) {
            let Some(Some(server)) = self.servers.get_mut(index) else {
                continue;
            };
            let wait = server.on_poll_timer(&self.config, self.poll_jitter);
            if server.is_unreachable() {
                self.events.mark_unreachable(index);
            }
            // The request is built in `poll_transmit`, which knows the actual send time.
            self.requests_due |= bit(index);
            self.set_timer(index, now, wait);
        }

        // The samples have aged, and some may no longer be usable.
        self.reselect(now);
    }

    /// Handles a datagram from a server.
    ///
    /// Read `now` as soon as it arrives, because any time in between counts as network delay.
    ///
    /// # Errors
    ///
    /// [`Refusal`]; nothing changed. A kiss-o'-death packet is not an error: the client obeys it
    /// and reports an [`Event::Kiss`].
    pub fn handle_packet(
        &mut self,
        now: Instant,
        server: usize,
        datagram: &[u8],
    ) -> Result<(), Refusal> {
        // The time is recorded only once the packet is accepted, so that a refusal changes nothing.
        let reading = now;
        let now = reading.max(self.latest.now());
        // Bytes after the packet, such as extension fields, are ignored.
        let (packet, _) = Packet::take(datagram).map_err(|_| Refusal::TooShort)?;
        let Some(Some(state)) = self.servers.get_mut(server) else {
            return Err(Refusal::Bogus);
        };

        match state.validate(reading, now, &packet, &self.config.assumptions) {
            Ok(sample) => {
                if let Some(wait) = state.on_sample(now, sample, &self.config) {
                    self.set_timer(server, now, wait);
                }
                self.record_time(now);
                self.events.mark_reachable(server);
                self.reselect(now);
            }
            Err(Refusal::Kiss(kiss)) => self.on_kiss(now, server, kiss),
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Reports that a server is unreachable, for example after a failed name lookup, a failed send
    /// or a network error. The client keeps polling it, with backoff.
    pub fn handle_unreachable(&mut self, now: Instant, server: usize) {
        self.advance_time(now);
        if let Some(Some(state)) = self.servers.get_mut(server) {
            state.on_unreachable();
            self.events.mark_unreachable(server);
        }
    }

    /// The next request to send. Read `now` just before this call.
    ///
    /// A lost request is not retransmitted; the next poll replaces it.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        self.check_clock(now);
        while self.requests_due != 0 {
            let server = usize::try_from(self.requests_due.trailing_zeros()).unwrap_or(0);
            // Clear the lowest set bit.
            self.requests_due &= self.requests_due - 1;
            if let Some(Some(state)) = self.servers.get_mut(server) {
                // Use `now` even if it is before the latest time seen. An early send time only
                // overstates the delay.
                let request_packet = state.request(now, self.nonces.draw());
                return Some(Transmit {
                    server,
                    packet: request_packet.encode(),
                });
            }
        }
        None
    }

    /// Returns a new estimate if it improves on the last one returned, or contradicts it.
    ///
    /// The comparison allows for the drift since the last estimate. Each estimate refers to a later
    /// instant than the previous one, unless the local clock was corrected in between.
    ///
    /// After the servers were [restarted](Self::start), and after a contradiction, the last
    /// estimate is no longer trusted, so the next one is returned whatever its error. If a
    /// [`bounded::Clock`](crate::bounded::Clock) [expires](crate::bounded::Unknown::Expired) in any
    /// other case, synchronise it from [`estimate`](Self::estimate).
    pub fn poll_estimate(&mut self) -> Option<Estimate> {
        let estimate = self.estimate?;
        let mut returned = estimate;
        if let Some(previous) = self.returned {
            let drift = self.config.assumptions.drift;
            let contradicts = estimate.contradicts(previous, drift);
            let is_better = estimate.error < previous.carried_to(estimate.at, drift).error;
            if estimate.at <= previous.at || !(is_better || contradicts) {
                return None;
            }
            if contradicts {
                // One of the two estimates is wrong, so do not let this one hold back the next.
                returned.error = Duration::MAX;
            }
        }
        self.returned = Some(returned);
        Some(estimate)
    }

    /// The next event. A condition that has ended before this call is not reported.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.next(self.estimate.is_some())
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), or `None` if no server is being
    /// polled.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let recheck = self.latest.poll_timeout();
        self.timers.next().into_iter().chain(recheck).min()
    }

    /// The latest estimate, or `None` unless a majority of the polled servers agree with an error
    /// of at most [`Assumptions::error_max`].
    #[inline]
    #[must_use]
    pub fn estimate(&self) -> Option<Estimate> {
        self.estimate
    }

    /// The state of a server, or `None` if it is not being polled.
    #[must_use]
    pub fn status(&self, server: usize) -> Option<Status> {
        let state = self.servers.get(server)?.as_ref()?;
        Some(Status {
            standing: *self.standings.get(server)?,
            measure: state.measure(self.latest.now(), self.config.assumptions.drift),
            interval: state.interval(),
        })
    }

    /// Drops the server's pending request and events, and selects again without its samples.
    fn forget_server(&mut self, now: Instant, server: usize) {
        self.requests_due &= !bit(server);
        self.events.forget_server(server);
        self.reselect(now);

        // If the remaining servers give no estimate, stop trusting the last one returned.
        if self.estimate.is_none()
            && let Some(returned) = &mut self.returned
        {
            returned.error = Duration::MAX;
        }
    }

    /// As [`check_clock`](Self::check_clock), and also records `now` as the latest time.
    fn advance_time(&mut self, now: Instant) -> Instant {
        let now = self.check_clock(now);
        self.record_time(now);
        now
    }

    fn record_time(&mut self, now: Instant) {
        if now > self.latest.now() {
            self.latest = Latest::new(now);
        }
    }

    /// Restarts polling if the clock was corrected, and returns `now` or the latest time, if that
    /// is later. It never advances the latest time, so that an early call changes nothing.
    fn check_clock(&mut self, now: Instant) -> Instant {
        let before = self.latest.now();
        if let Reading::Corrected { .. } = self.latest.observe(now.min(before)) {
            // All samples and deadlines refer to the clock as it was before it was set back.
            for (index, server) in self.servers.iter_mut().enumerate() {
                if let Some(server) = server {
                    server.restart(&self.config);
                    self.timers.set(PollTimer(index), now);
                }
            }
            self.requests_due = 0;
            self.returned = None;
            self.reselect(now);
        }
        now.max(self.latest.now())
    }

    /// Sets a server's poll timer, or clears it if the deadline overflows.
    fn set_timer(&mut self, server: usize, now: Instant, wait: Duration) {
        match now.checked_add(wait) {
            Some(deadline) => self.timers.set(PollTimer(server), deadline),
            None => self.timers.clear(PollTimer(server)),
        }
    }

    /// Obeys a kiss-o'-death packet, which asks the client to stop or to slow down.
    fn on_kiss(&mut self, now: Instant, server: usize, kiss: Kiss) {
        self.record_time(now);
        if let Kiss::Deny | Kiss::Restrict = kiss {
            self.stop(now, server);
        } else if let Some(Some(state)) = self.servers.get_mut(server)
            && let Some(wait) = state.on_kiss(kiss, &self.config)
        {
            // A request that is already due must wait for the longer interval too.
            self.requests_due &= !bit(server);
            self.set_timer(server, now, wait);
        }
        // This comes last, because `stop` drops the server's pending events.
        self.events.record_kiss(server, kiss);
    }

    /// Recomputes the estimate from the filters of all servers.
    fn reselect(&mut self, now: Instant) {
        let assumptions = self.config.assumptions;
        // Leave out a server with a high dispersion: its samples are too few, old or inexact.
        let measures: [Option<Measure>; SERVERS] = array::from_fn(|server| {
            let state = self.servers.get(server)?.as_ref()?;
            let measure = state.measure(now, assumptions.drift)?;
            (measure.dispersion <= assumptions.error_max).then_some(measure)
        });

        // Compare the sources at the time of the latest sample. Extrapolating to `now` would only
        // add error.
        let times = measures.iter().flatten();
        let at = times.map(|measure| measure.sample.estimate.at).max();
        let at = at.unwrap_or(now);
        let sources = measures.map(|measure| {
            measure.map(|measure| Source {
                estimate: measure.sample.estimate.carried_to(at, assumptions.drift),
                jitter: measure.jitter,
            })
        });

        // Allow for a minority of all polled servers to be wrong, not just of those with samples.
        // Otherwise a falseticker that responds first would decide the time alone.
        let polled_servers = self.servers.iter().flatten().count();
        let falsetickers_max = polled_servers.saturating_sub(1) / 2;
        let selection = select(&sources, falsetickers_max)
            .ok()
            .filter(|selection| selection.estimate.error <= assumptions.error_max);
        self.estimate = selection.as_ref().map(|selection| selection.estimate);
        self.standings =
            selection.map_or([Standing::Silent; SERVERS], |selection| selection.standings);

        let standings = self.standings.iter().enumerate();
        let falsetickers = standings.filter(|(_, standing)| **standing == Standing::Liar);
        self.events
            .set_falsetickers(falsetickers.fold(0, |bitmap, (server, _)| bitmap | bit(server)));
    }
}

/// The bitmap mask of a server, or zero if the index is out of range.
const fn bit(server: usize) -> u32 {
    if server < 32 { 1 << server } else { 0 }
}
