//! Frames over an SX127x LoRa radio, within a duty cycle.
//!
//! It uses the radio driver, the airtime formula and the duty cycle account of [`transports`]. The
//! transceiver waits a random time before each frame, and then listens before it talks (CSMA).
//!
//! The *duty cycle* is the share of each hour for which a radio may legally transmit. Wrap the
//! transceiver in [`Addressed`](crate::Addressed) to get a link.

use core::convert::Infallible;

use clocks::{Duration, Instant};
use embedded_hal::delay::DelayNs;
use embedded_hal::spi::SpiDevice;
use embedded_hal_async::digital::Wait;
use quorum::NodeId;
use transports::airtime::Modulation;
use transports::duty_cycle::DutyCycle;
use transports::heapless::{Deque, Vec};
use transports::radio::{self, FRAME_BYTES_MAX, Happened, Radio, Settings};

use crate::link::deliver;
use crate::timer::{until, yield_now};
use crate::{Error, Timer, Transceiver};

/// The length of a backoff slot, in symbols. Carrier sensing takes up to four symbols, and a
/// preamble is detected after two.
const SLOT_SYMBOLS: u64 = 6;
/// How often the sender senses the channel before it gives up. Between two attempts, it waits for a
/// quarter of the longest frame.
const ATTEMPTS_MAX: usize = 16;
/// Frames that arrive while the sender waits for the channel are kept, up to this many.
const INBOX_FRAMES: usize = 3;
/// Once the duty cycle is used up, the sender waits until it has airtime for this many full frames.
const RESUME_FRAMES: u64 = 8;

/// A [`Transceiver`] over an SX1276, SX1277 or SX1278.
///
/// `transmit` never waits for the duty cycle: it returns [`Error::DutyCycle`], and goes on doing so
/// until there is airtime for eight full frames, or for as many as an hour allows. In the first
/// hour, while [the budget accrues](DutyCycle::per_mille), a frame needs only its own airtime.
///
/// Sensing the channel blocks the CPU for up to four symbols, which is 4 ms at SF7 and 131 ms at
/// SF12 with 125 kHz.
pub struct Lora<Spi, Pin, Time> {
    radio: Radio<Spi>,
    /// The chip's interrupt pin.
    dio0: Pin,
    timer: Time,
    modulation: Modulation,
    duty_cycle: DutyCycle,
    /// The end of the silence that began when the duty cycle was last used up.
    silent_until: Instant,
    /// While a frame is on the air, the time by which the chip must report its end.
    sending_until: Option<Instant>,
    /// The received frames that `receive` has not returned yet.
    inbox: Deque<Vec<u8, FRAME_BYTES_MAX>, INBOX_FRAMES>,
    /// The state of the random number generator for backoffs.
    random: u64,
    /// The number of received frames that were damaged or found the inbox full.
    dropped: u32,
}

opaque!([Spi, Pin, Time] Lora<Spi, Pin, Time>, "Lora");

/// The link error for a radio on this SPI bus.
type Failure<Spi> = Error<radio::Error<<Spi as embedded_hal::spi::ErrorType>::Error>>;

impl<Spi, Pin, Time> Lora<Spi, Pin, Time>
where
    Spi: SpiDevice,
    Pin: Wait<Error = Infallible>,
    Time: Timer + DelayNs,
{
    /// Sets up the chip, which was [reset](radio::reset), and listens. `dio0` is its interrupt pin,
    /// and `node` seeds the random waits.
    ///
    /// # Errors
    ///
    /// [`Error::Driver`] with the errors of [`Radio::start`].
    pub fn start(
        spi: Spi,
        dio0: Pin,
        timer: Time,
        settings: Settings,
        mut duty_cycle: DutyCycle,
        node: NodeId,
    ) -> Result<Self, Failure<Spi>> {
        // The budget accrues from now, and not only from the first frame.
        duty_cycle.next(timer.now(), Duration::ZERO);
        Ok(Self {
            radio: Radio::start(spi, settings).map_err(Error::Driver)?,
            dio0,
            timer,
            modulation: settings.modulation,
            duty_cycle,
            silent_until: Instant::ZERO,
            sending_until: None,
            inbox: Deque::new(),
            random: node.value(),
            dropped: 0,
        })
    }

    /// How many received frames were damaged, or found no room during a `transmit`.
    pub fn dropped(&self) -> u32 {
        self.dropped
    }

    /// Handles the chip's pending event, if any: the end of a transmission, or a received frame.
    fn service(&mut self) -> Result<(), Failure<Spi>> {
        let mut frame = Vec::from_array([0; FRAME_BYTES_MAX]);
        let is_dropped = match self.radio.poll(&mut frame) {
            Ok(None) => false,
            Ok(Some(Happened::Sent)) => {
                self.sending_until = None;
                false
            }
            Ok(Some(Happened::Received(reception))) => {
                frame.truncate(reception.len);
                self.inbox.push_back(frame).is_err()
            }
            Err(radio::Error::Damaged | radio::Error::Length { .. }) => true,
            Err(error) => return Err(Error::Driver(error)),
        };
        self.dropped = self.dropped.saturating_add(is_dropped.into());
        Ok(())
    }

    /// Waits for the chip's interrupt or the deadline, and services the chip.
    async fn wait(&mut self, deadline: Instant) -> Result<(), Failure<Spi>> {
        until(&mut self.timer, deadline, self.dio0.wait_for_high()).await;
        // A pin that is stuck high must not starve other tasks.
        yield_now().await;
        self.service()
    }

    /// Waits for the end of the frame on the air, which may be that of a cancelled `transmit`.
    /// Fails if the chip has not reported the end by `sending_until`.
    async fn finish_sending(&mut self) -> Result<(), Failure<Spi>> {
        while let Some(deadline) = self.sending_until {
            self.wait(deadline).await?;
            if self.timer.now() >= deadline && self.sending_until.take().is_some() {
                return Err(Error::Driver(radio::Error::Unresponsive));
            }
        }
        Ok(())
    }

    /// The earliest time at which there is airtime for several frames in a row.
    ///
    /// Airtime comes back minute by minute. If the sender resumed at once, the first fragments of
    /// messages would use up each portion, and no message would arrive whole.
    fn next_burst(&mut self, now: Instant) -> Option<Instant> {
        let airtime = self.modulation.airtime(self.frame_bytes_max());
        // Take the longest burst that an hour's allowance can hold.
        let mut counts = (1..=RESUME_FRAMES).rev();
        counts.find_map(|count| self.duty_cycle.next(now, airtime.saturating_mul(count)))
    }

    /// A random wait of zero to 15 slots, from a linear congruential generator with Knuth's
    /// constants.
    fn backoff(&mut self) -> Duration {
        let product = self.random.wrapping_mul(6_364_136_223_846_793_005);
        self.random = product.wrapping_add(1_442_695_040_888_963_407);
        // The top four bits are the most random ones of such a generator.
        let symbols = (self.random >> 60) * SLOT_SYMBOLS;
        self.modulation.symbol_time().saturating_mul(symbols)
    }

    /// Waits until the channel is free, and keeps receiving meanwhile.
    async fn acquire_channel(&mut self) -> Result<(), Failure<Spi>> {
        let mut pause = Duration::ZERO;
        for _ in 0..ATTEMPTS_MAX {
            let wait = pause.saturating_add(self.backoff());
            let deadline = self.timer.now().saturating_add(wait);
            while self.timer.now() < deadline {
                self.wait(deadline).await?;
            }

            // Fetch any frame that has just arrived, because sending overwrites it in the chip.
            self.service()?;
            let is_busy = self.radio.is_channel_busy(&mut self.timer);
            if !is_busy.map_err(Error::Driver)? {
                return Ok(());
            }
            pause = self.modulation.airtime(FRAME_BYTES_MAX).saturating_div(4);
        }
        Err(Error::Busy)
    }
}

impl<Spi, Pin, Time> Transceiver for Lora<Spi, Pin, Time>
where
    Spi: SpiDevice,
    Pin: Wait<Error = Infallible>,
    Time: Timer + DelayNs,
{
    type DriverError = radio::Error<Spi::Error>;

    /// 255, or less if so long a frame would exceed the duty cycle of a whole hour.
    fn frame_bytes_max(&self) -> usize {
        let fits = |bytes: &usize| self.modulation.airtime(*bytes) <= self.duty_cycle.hourly();
        (1..=FRAME_BYTES_MAX).rfind(fits).unwrap_or(0)
    }

    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Failure<Spi>> {
        let now = self.timer.now();
        let airtime = self.modulation.airtime(frame.len());
        // The earliest time at which the duty cycle allows this frame, or `None` if it never will.
        let allowed = self.duty_cycle.next(now, airtime);
        let Some(until) = allowed.filter(|_| frame.len() <= FRAME_BYTES_MAX) else {
            let bytes_max = self.frame_bytes_max();
            return Err(Error::TooLong { bytes_max });
        };

        // If the duty cycle has just run out, stay silent until a whole burst is allowed. After a
        // start, that would keep the board out of its group for minutes.
        if until > now && self.silent_until <= now && !self.duty_cycle.is_accruing(now) {
            self.silent_until = self.next_burst(now).unwrap_or(until);
        }
        let until = until.max(self.silent_until);
        if until > now {
            return Err(Error::DutyCycle { until });
        }

        self.finish_sending().await?;
        self.acquire_channel().await?;

        let now = self.timer.now();
        // Record the airtime first, because the chip may be sending even if the bus reports an
        // error.
        self.duty_cycle.record(now, airtime);
        self.radio.transmit(frame).map_err(Error::Driver)?;
        // A chip that has not finished after twice the airtime counts as unresponsive.
        self.sending_until = Some(now.saturating_add(airtime.saturating_mul(2)));
        self.finish_sending().await
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Failure<Spi>> {
        loop {
            self.finish_sending().await?;
            if let Some(frame) = self.inbox.pop_front() {
                return deliver(&frame, buffer);
            }
            let Ok(()) = self.dio0.wait_for_high().await;
            // A pin that is stuck high must not starve other tasks.
            yield_now().await;
            self.service()?;
        }
    }
}
