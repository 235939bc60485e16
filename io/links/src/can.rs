//! A link over classic CAN or CAN FD.
//!
//! Messages are cut into [fragments], one in each data frame. The 29-bit identifier holds a prefix
//! (bits 28 to 16), the receiver's id (15 to 8) and the sender's id (7 to 0), so no two nodes send
//! the same identifier, and arbitration always has a winner. Other traffic can share the bus.
//!
//! A controller's receive queue holds only a few frames, and a node that loses arbitration receives
//! many while it waits. So the link goes on reassembling while it sends.

use core::future::poll_fn;
use core::task::{Context, Poll, Waker};

use clocks::Duration;
use embedded_can::{ExtendedId, Frame, Id};
use quorum::NodeId;

use crate::addressed::address;
use crate::fragments::{self, Counters, Reassembler};
use crate::timer::{until, yield_now};
use crate::{Error, Link, Timer};

/// The two addresses leave 13 bits of an identifier for the prefix.
const PREFIX_MAX: u16 = (1 << 13) - 1;
/// The lengths above 8 that a CAN FD frame can have.
const FD_LENGTHS: [usize; 7] = [12, 16, 20, 24, 32, 48, 64];
/// After this many frames in one poll, the link yields to other tasks.
const BURST_FRAMES_MAX: usize = 64;

/// A CAN controller that wakes a task. `embedded-can` has no async trait.
///
/// [`Nb`] implements it for any [`embedded_can::nb::Can`]. The repository's
/// `examples/templates/stm32g474` implements it for embassy-stm32.
///
/// **Put the controller in FIFO mode** if it has one. With embassy-stm32 that is
/// `set_tx_buffer_mode(TxBufferMode::Fifo)` for FDCAN, and `set_tx_fifo_scheduling(true)` for
/// bxCAN. In their default modes, FDCAN drops the CAN FD frames that it displaces, and bxCAN
/// displaces frames of any priority, which keeps the CPU awake while the bus is blocked.
pub trait Controller {
    /// The controller's frame type. For CAN FD, [`Frame::new`] must take up to 64 bytes.
    type Frame: Frame;
    /// The controller's error type.
    type Error: core::fmt::Debug;

    /// Queues a frame, or returns `Pending` and wakes the task when there may be room.
    ///
    /// A full controller may *displace* a queued frame, usually one of lower priority, to make
    /// room. It must return that frame, so that the link can queue it again, and must never drop
    /// it.
    fn poll_transmit(
        &mut self,
        context: &mut Context<'_>,
        frame: &Self::Frame,
    ) -> Poll<Result<Option<Self::Frame>, Self::Error>>;

    /// Returns a received frame, or wakes the task when there may be one.
    fn poll_receive(&mut self, context: &mut Context<'_>)
    -> Poll<Result<Self::Frame, Self::Error>>;
}

/// A [`Controller`] over an [`embedded_can::nb::Can`].
pub struct Nb<C, R> {
    can: C,
    /// Stores the task's waker for the controller's interrupts.
    register: R,
}

opaque!([C, R] Nb<C, R>, "Nb");

impl<C: embedded_can::nb::Can, R: FnMut(&Waker)> Nb<C, R> {
    /// Wraps `can`. `register` is called before each attempt to send or receive, and stores the
    /// waker for the controller's receive and transmit interrupts. `Waker::wake_by_ref` polls
    /// instead, and keeps the CPU awake.
    pub fn new(can: C, register: R) -> Self {
        Self { can, register }
    }
}

impl<C: embedded_can::nb::Can, R: FnMut(&Waker)> Controller for Nb<C, R> {
    type Frame = C::Frame;
    type Error = C::Error;

    fn poll_transmit(
        &mut self,
        context: &mut Context<'_>,
        frame: &C::Frame,
    ) -> Poll<Result<Option<C::Frame>, C::Error>> {
        (self.register)(context.waker());
        to_poll(self.can.transmit(frame))
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<C::Frame, C::Error>> {
        (self.register)(context.waker());
        to_poll(self.can.receive())
    }
}

/// Converts `nb`'s `WouldBlock` to `Poll::Pending`.
fn to_poll<T, E>(result: nb::Result<T, E>) -> Poll<Result<T, E>> {
    match result {
        Ok(value) => Poll::Ready(Ok(value)),
        Err(nb::Error::Other(error)) => Poll::Ready(Err(error)),
        Err(nb::Error::WouldBlock) => Poll::Pending,
    }
}

/// How a node uses the bus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Settings {
    /// This node's id, up to 254.
    pub node: NodeId,
    /// The upper 13 bits of every identifier, the same for the whole group. A lower prefix has a
    /// higher priority.
    pub prefix: u16,
    /// How long one frame may wait for room in the controller before `send` returns
    /// [`Error::Busy`]. A node that is alone on the bus waits that long in each `send`.
    pub frame_timeout: Duration,
}

impl Settings {
    /// The default settings: the prefix `0x1f00`, which yields to nearly all other traffic, and a
    /// timeout of 100 ms.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            prefix: 0x1f00,
            frame_timeout: Duration::from_millis(100),
        }
    }
}

/// A [`Link`] over a CAN bus.
///
/// `FRAME` is 8 for classic CAN, and usually 64 for CAN FD. `BYTES` and `SLOTS` are those of the
/// [`Reassembler`]. Messages that arrive during a `send` wait in their slots, so take at least two
/// for each peer.
pub struct Can<C: Controller, T, const FRAME: usize, const BYTES: usize, const SLOTS: usize> {
    port: Port<C, FRAME, BYTES, SLOTS>,
    timer: T,
    frame_timeout: Duration,
    /// The number of the latest message that was sent.
    message_number: u8,
}

opaque!(
    [C: Controller, T, const FRAME: usize, const BYTES: usize, const SLOTS: usize]
    Can<C, T, FRAME, BYTES, SLOTS>, "Can"
);

/// The controller, and the frames on their way to and from it. It is separate from the timer, so
/// that `flush` can borrow both at once.
struct Port<C: Controller, const FRAME: usize, const BYTES: usize, const SLOTS: usize> {
    controller: C,
    prefix: u16,
    /// This node's id, as it appears in identifiers.
    address: u8,
    /// The next frame for the controller. It may be a displaced frame, of an earlier message or of
    /// another protocol, so it has to outlive a cancelled `send`.
    pending: Option<C::Frame>,
    reassembler: Reassembler<FRAME, BYTES, SLOTS>,
    /// The number of errors that the controller has reported.
    errors: u32,
}

impl<C: Controller, T: Timer, const FRAME: usize, const BYTES: usize, const SLOTS: usize>
    Can<C, T, FRAME, BYTES, SLOTS>
{
    /// Creates the link of one node. The controller's filters must pass the identifiers whose upper
    /// 21 bits are the prefix and this node's id.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`], or [`Error::TooLong`] if the controller's frames cannot have
    /// `FRAME` bytes.
    pub fn new(controller: C, timer: T, settings: Settings) -> Result<Self, Error<C::Error>> {
        const {
            let is_frame_length = matches!(FRAME, 8 | 12 | 16 | 20 | 24 | 32 | 48 | 64);
            assert!(is_frame_length, "FRAME is 8 or a length of CAN FD");
        };
        if settings.prefix > PREFIX_MAX {
            let id_max = PREFIX_MAX.into();
            return Err(Error::IdOutOfRange { id_max });
        }
        // A controller for classic CAN cannot build a frame of more than 8 bytes.
        C::Frame::new(ExtendedId::ZERO, &[0; FRAME]).ok_or(Error::TooLong { bytes_max: 8 })?;

        Ok(Self {
            port: Port {
                controller,
                prefix: settings.prefix,
                address: address(settings.node)?,
                pending: None,
                reassembler: Reassembler::new(),
                errors: 0,
            },
            timer,
            frame_timeout: settings.frame_timeout,
            message_number: 0,
        })
    }

    /// The counts of the fragments and messages that reassembly has dropped.
    pub fn counters(&self) -> Counters {
        self.port.reassembler.counters()
    }

    /// How many errors the controller has reported, including those that no call returned.
    pub fn controller_errors(&self) -> u32 {
        self.port.errors
    }

    /// The controller, for example to recover from bus-off.
    pub fn controller_mut(&mut self) -> &mut C {
        &mut self.port.controller
    }

    /// Waits until the controller has taken the pending frame, or fails with [`Error::Busy`] after
    /// the frame timeout.
    async fn flush(&mut self) -> Result<(), Error<C::Error>> {
        let deadline = self.timer.now().saturating_add(self.frame_timeout);
        let flushed = poll_fn(|context| {
            // Keep receiving, or the controller's queue would overflow during the wait.
            self.port.drain(context);
            self.port.poll_flush(context)
        });
        let flushed = until(&mut self.timer, deadline, flushed).await;
        flushed.ok_or(Error::Busy)?.map_err(Error::Driver)
    }
}

impl<C: Controller, const FRAME: usize, const BYTES: usize, const SLOTS: usize>
    Port<C, FRAME, BYTES, SLOTS>
{
    /// Passes the pending frame to the controller, and then each frame that the controller
    /// displaces in turn.
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        for _ in 0..BURST_FRAMES_MAX {
            let Some(frame) = &self.pending else {
                return Poll::Ready(Ok(()));
            };
            let result = core::task::ready!(self.controller.poll_transmit(context, frame));
            // After an error the frame is dropped. Otherwise a displaced frame takes its place.
            self.pending = None;
            self.pending = self.counted(result)?;
        }

        // Some controllers displace a frame of any priority, and so never refuse one.
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Moves one frame from the controller to the reassembler.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        let result = core::task::ready!(self.controller.poll_receive(context));
        let frame = self.counted(result)?;

        // Ignore other traffic on the bus, and frames for other nodes.
        if let Id::Extended(id) = frame.id()
            && frame.is_data_frame()
        {
            let [high, low, to, from] = id.as_raw().to_be_bytes();
            if u16::from_be_bytes([high, low]) == self.prefix && to == self.address {
                let from = NodeId::new(from.into());
                self.reassembler.handle_fragment(from, frame.data());
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Empties the controller's receive queue. Errors are only counted.
    fn drain(&mut self, context: &mut Context<'_>) {
        // If the burst limit ends the loop, more frames may be waiting, so ask for another poll.
        if (0..BURST_FRAMES_MAX).all(|_| self.poll_frame(context).is_ready()) {
            context.waker().wake_by_ref();
        }
    }

    /// Counts the result if it is an error, and passes it on.
    fn counted<V>(&mut self, result: Result<V, C::Error>) -> Result<V, C::Error> {
        self.errors = self.errors.saturating_add(result.is_err().into());
        result
    }
}

impl<C: Controller, T: Timer, const FRAME: usize, const BYTES: usize, const SLOTS: usize> Link
    for Can<C, T, FRAME, BYTES, SLOTS>
{
    type DriverError = C::Error;

    fn message_bytes_max(&self) -> usize {
        fragments::message_bytes_max(FRAME, BYTES)
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<C::Error>> {
        let [high, low] = self.port.prefix.to_be_bytes();
        let id = u32::from_be_bytes([high, low, address(to)?, self.port.address]);
        let splitter = fragments::split::<FRAME, BYTES>(&mut self.message_number, message);
        let mut splitter = splitter.map_err(Error::widen)?;

        let mut bytes = [0; FRAME];
        loop {
            // The first pass sends any frame that an earlier call left behind, and the last pass
            // sends the last fragment.
            self.flush().await?;
            let Some(fragment) = splitter.next_fragment(&mut bytes) else {
                return Ok(());
            };
            // The splitter has filled the rest of `bytes` with zeros, which serve as padding.
            let len = padded_len(fragment.len());
            let parts = ExtendedId::new(id).zip(bytes.get(..len));
            let frame = parts.and_then(|(id, data)| C::Frame::new(id, data));
            self.port.pending = Some(frame.ok_or(Error::TooLong { bytes_max: 8 })?);
        }
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error<C::Error>> {
        loop {
            for _ in 0..BURST_FRAMES_MAX {
                if let Some(message) = self.port.reassembler.poll_message(buffer) {
                    return message.map_err(Error::widen);
                }
                let received = poll_fn(|context| {
                    // Send any frame that an earlier `send` left behind. An error is only counted.
                    let _ = self.port.poll_flush(context);
                    self.port.poll_frame(context)
                });
                if let Err(error) = received.await {
                    // A controller that is off the bus may fail at once, again and again. Yield, so
                    // that a caller that retries does not starve other tasks.
                    yield_now().await;
                    return Err(Error::Driver(error));
                }
            }
            yield_now().await;
        }
    }
}

/// Rounds `len` up to a valid length of a CAN frame. Up to 8, every length is valid.
fn padded_len(len: usize) -> usize {
    let longer = FD_LENGTHS.into_iter().find(|length| *length >= len);
    longer.filter(|_| len > 8).unwrap_or(len)
}
