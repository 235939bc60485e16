//! The runner's flash, link, timer and waker. They are built from the C program's callbacks, and
//! from the time and the frames that it passes in.
//!
//! The *runner* is the async Raft node of `raft-driver`, and the *host* is the C program. A
//! *packet* is the unit that the program sends and receives: a whole message, or one fragment of
//! it.
//!
//! Nothing here registers a waker: every poll polls every future, and the program polls after each
//! frame and at the deadline.

use core::cell::Cell;
use core::ffi::{c_int, c_void};
use core::future::poll_fn;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Poll, RawWaker, RawWakerVTable, Waker};

use links::fragments::{self, CHECKSUM_BYTES, Splitter};
use links::{Instant, Link, NodeId, Timer};
use raft_driver::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};

use crate::error::Error;
use crate::sizes::{
    FLASH_PAGE_BYTES, FLASH_WORD_BYTES, FRAME_BYTES, IS_FRAGMENTED, MEMBERS, MTU_BYTES,
};
use crate::types::{self, Config, NOBODY, short_id};

/// The longest frame that is sent or received.
pub(crate) const PACKET_BYTES: usize = if IS_FRAGMENTED {
    MTU_BYTES
} else {
    FRAME_BYTES
};
/// The deadline while no timer runs.
pub(crate) const NEVER: Instant = Instant::from_micros(u64::MAX);

/// The C program's callbacks, none of which is null, and the context that each call gets.
pub(crate) struct Callbacks {
    context: *mut c_void,
    read: types::Read,
    write: types::Write,
    erase: types::Erase,
    send: types::Send,
    done: types::Done,
}

impl Callbacks {
    /// Copies the callbacks from the configuration. Returns `None` if one is null.
    ///
    /// # Safety
    ///
    /// While the result lives, the callbacks are safe to call with the context and with the
    /// arguments that the header describes.
    pub(crate) unsafe fn of(config: &Config) -> Option<Self> {
        Some(Self {
            context: config.context,
            read: config.read?,
            write: config.write?,
            erase: config.erase?,
            send: config.send?,
            done: config.done?,
        })
    }
}

/// The node's view of the C program. The flash, the link and the timer share it by reference.
pub(crate) struct Host {
    callbacks: Callbacks,
    /// The exclusive end of the journal's flash range, which serves as the flash's capacity.
    flash_end: u32,
    /// The time that was passed to the latest poll.
    pub(crate) now: Cell<Instant>,
    /// The earliest deadline that a future has waited for in this round.
    pub(crate) deadline: Cell<Instant>,
    /// Whether a future has asked to be polled again. It is atomic because a `Waker` must be
    /// `Sync`. Only loads and stores are used, because some CPUs have no other atomic operations.
    pub(crate) is_woken: AtomicBool,
    /// The sender and the length of the frame in `inbox`.
    pub(crate) arrived: Cell<Option<(NodeId, usize)>>,
    /// The packet that `quorate_receive` has passed in, until the runner takes it.
    inbox: [Cell<u8>; PACKET_BYTES],
}

impl Host {
    pub(crate) fn new(callbacks: Callbacks, flash_end: u32) -> Self {
        Self {
            callbacks,
            flash_end,
            now: Cell::new(Instant::ZERO),
            deadline: Cell::new(NEVER),
            is_woken: AtomicBool::new(false),
            arrived: Cell::new(None),
            inbox: [const { Cell::new(0) }; PACKET_BYTES],
        }
    }

    /// Copies a received frame to the inbox, which holds one frame until the next poll.
    pub(crate) fn deliver(&self, from: NodeId, frame: &[u8]) -> Result<(), Error> {
        if self.arrived.get().is_some() {
            return Err(Error::Busy);
        }
        self.inbox
            .iter()
            .zip(frame)
            .for_each(|(to, from)| to.set(*from));
        self.arrived.set(Some((from, frame.len())));
        Ok(())
    }

    /// Reports the result of a call to the program's `done` callback.
    pub(crate) fn done(&self, token: u32, result: Result<u32, Error>) {
        let (code, answer) = result.map_or_else(|error| (error as c_int, 0), |answer| (0, answer));
        // SAFETY: `Callbacks::of` requires this call to be safe.
        unsafe { (self.callbacks.done)(self.callbacks.context, token, code, answer) }
    }

    /// A waker that sets `is_woken`.
    pub(crate) fn waker(&'static self) -> Waker {
        // The functions are `clone`, `wake`, `wake_by_ref` and `drop`.
        static TABLE: RawWakerVTable =
            RawWakerVTable::new(|flag| RawWaker::new(flag, &TABLE), wake, wake, |_| {});
        unsafe fn wake(flag: *const ()) {
            // SAFETY: the data of every waker with this table is the `&'static AtomicBool` below.
            unsafe { &*flag.cast::<AtomicBool>() }.store(true, Ordering::Relaxed);
        }
        // SAFETY: the table's functions own nothing, and only store to an atomic.
        unsafe { Waker::new((&raw const self.is_woken).cast(), &TABLE) }
    }
}

/// Converts the return code of a flash callback, in which 0 means success.
fn flash_result(code: c_int) -> Result<(), NorFlashErrorKind> {
    (code == 0).then_some(()).ok_or(NorFlashErrorKind::Other)
}

/// Implements both the flash and the timer. The runner takes each by value, so it gets two copies.
#[derive(Clone, Copy)]
pub(crate) struct Port(pub(crate) &'static Host);

impl ErrorType for Port {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Port {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        let Callbacks { context, read, .. } = self.0.callbacks;
        // SAFETY: `Callbacks::of` requires this call to be safe, and the pointer and the length are
        // those of a slice.
        flash_result(unsafe { read(context, at, bytes.as_mut_ptr().cast(), bytes.len()) })
    }

    fn capacity(&self) -> usize {
        self.0.flash_end as usize
    }
}

impl NorFlash for Port {
    const WRITE_SIZE: usize = FLASH_WORD_BYTES;
    const ERASE_SIZE: usize = FLASH_PAGE_BYTES;

    fn write(&mut self, at: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        let Callbacks { context, write, .. } = self.0.callbacks;
        // SAFETY: `Callbacks::of` requires this call to be safe, and the pointer and the length are
        // those of a slice.
        flash_result(unsafe { write(context, at, bytes.as_ptr().cast(), bytes.len()) })
    }

    fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        let Callbacks { context, erase, .. } = self.0.callbacks;
        // SAFETY: `Callbacks::of` requires this call to be safe.
        flash_result(unsafe { erase(context, from, to.saturating_sub(from) as usize) })
    }
}

impl Timer for Port {
    fn now(&self) -> Instant {
        self.0.now.get()
    }

    fn sleep_until(&mut self, deadline: Instant) -> impl Future<Output = ()> {
        let host = self.0;
        poll_fn(move |_| {
            if host.now.get() >= deadline {
                return Poll::Ready(());
            }
            // `quorate_poll` returns the earliest deadline, and the program polls again by then.
            host.deadline.set(host.deadline.get().min(deadline));
            Poll::Pending
        })
    }
}

// A build without fragments never uses the reassembler, so it gets the smallest one.
const SLOT_BYTES: usize = CHECKSUM_BYTES + if IS_FRAGMENTED { FRAME_BYTES } else { 1 };
const SLOTS: usize = if IS_FRAGMENTED { MEMBERS } else { 1 };
pub(crate) type Reassembler = fragments::Reassembler<PACKET_BYTES, SLOT_BYTES, SLOTS>;

/// The link. If the MTU is below a frame's size, it sends fragments in the format of
/// [`fragments::Fragmented`]. That type itself is not used, because its constructor would put all
/// slots on the stack.
pub(crate) struct HostLink {
    pub(crate) host: &'static Host,
    pub(crate) reassembler: &'static mut Reassembler,
    /// The number of the latest message that was sent in fragments.
    pub(crate) number: u8,
}

impl HostLink {
    /// Passes one packet to the program's `send` callback.
    fn send_packet(&self, to: NodeId, packet: &[u8]) -> Result<(), links::Error<()>> {
        let Callbacks { context, send, .. } = &self.host.callbacks;
        let to = short_id(Some(to));
        if to == NOBODY {
            return Err(links::Error::UnknownPeer);
        }
        // SAFETY: `Callbacks::of` requires this call to be safe, and the pointer and the length are
        // those of a slice.
        match unsafe { send(*context, to, packet.as_ptr().cast(), packet.len()) } {
            0 => Ok(()),
            _ => Err(links::Error::Driver(())),
        }
    }

    /// Sends a message as a series of packets. Not inlined, so that the packet buffer takes stack
    /// only during this call.
    #[inline(never)]
    fn send_fragments(&mut self, to: NodeId, message: &[u8]) -> Result<(), links::Error<()>> {
        self.number = self.number.wrapping_add(1);
        let splitter = Splitter::<PACKET_BYTES>::new(self.number, message);
        let mut splitter = splitter.map_err(|error| error.map_driver(drop))?;
        let mut packet = [0; PACKET_BYTES];
        while let Some(fragment) = splitter.next_fragment(&mut packet) {
            self.send_packet(to, fragment)?;
        }
        Ok(())
    }

    /// Takes the packet from the inbox. If it is or completes a message, that message is left in
    /// `buffer`, and its sender and length are returned. The runner's buffer fits any frame.
    fn take_message(&mut self, buffer: &mut [u8]) -> Option<(NodeId, usize)> {
        let (from, len) = self.host.arrived.take()?;
        let packet = buffer.get_mut(..len)?;
        packet
            .iter_mut()
            .zip(&self.host.inbox)
            .for_each(|(to, from)| *to = from.get());
        if !IS_FRAGMENTED {
            return Some((from, len));
        }
        self.reassembler.handle_fragment(from, packet);
        self.reassembler.poll_message(buffer)?.ok()
    }
}

impl Link for HostLink {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        FRAME_BYTES
    }

    fn send(
        &mut self,
        to: NodeId,
        message: &[u8],
    ) -> impl Future<Output = Result<(), links::Error<()>>> {
        poll_fn(move |_| {
            Poll::Ready(if IS_FRAGMENTED {
                self.send_fragments(to, message)
            } else {
                self.send_packet(to, message)
            })
        })
    }

    fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> impl Future<Output = Result<(NodeId, usize), links::Error<()>>> {
        poll_fn(move |_| {
            self.take_message(buffer)
                .map(Ok)
                .map_or(Poll::Pending, Poll::Ready)
        })
    }
}
