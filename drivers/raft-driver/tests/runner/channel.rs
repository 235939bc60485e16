//! A channel that carries one frame at a time at its real bit rate, under the product's links.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use harness::link_devices::can_bus::Frame;
use links::can::{self, Can, Controller};
use links::embedded_can::Id;
use links::fragments::Fragmented;
use links::transports::airtime::{Modulation, SpreadingFactor};
use links::{Addressed, Error, Link, NodeId, Transceiver};
use raft_driver::runner::Preset;

use super::hardware::{Ether, Hardware, id};

/// How many frames a controller or a radio queues for sending.
const QUEUE_FRAMES: usize = 3;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Medium {
    /// UDP at 10 Mbit/s.
    Ethernet,
    /// Classic CAN at this bit rate, without stuff bits.
    Can(u32),
    /// The frames of the nRF52840 template.
    Ieee802154,
    Lora(SpreadingFactor),
}

impl Medium {
    fn micros(self, bytes: usize) -> u64 {
        match self {
            // The preamble, three headers, the checksum and the gap.
            Self::Ethernet => (66 + bytes as u64) * 8 / 10,
            // With an extended identifier, and the space between frames.
            Self::Can(bit_rate) => (67 + 8 * bytes as u64) * 1_000_000 / u64::from(bit_rate),
            // The preamble, the delimiter, the length and the checksum.
            Self::Ieee802154 => (8 + bytes as u64) * 32,
            Self::Lora(factor) => Modulation::usual(factor).airtime(bytes).as_micros(),
        }
    }
}

/// A frame with its identifier, of which the lowest wins the channel, and its receiver.
struct Packet(Id, usize, Vec<u8>);

#[derive(Default)]
pub(super) struct Station {
    sending: VecDeque<Packet>,
    received: VecDeque<Packet>,
    waker: Option<Waker>,
    /// How long it has occupied the channel.
    pub(super) micros: u64,
}

#[derive(Default)]
pub(super) struct Channel {
    pub(super) stations: [Station; 5],
    waker: Option<Waker>,
}

/// Delivers the frames, at the loss rate of `ether`. Frames do not collide.
pub(super) async fn carry(channel: Rc<RefCell<Channel>>, medium: Medium, ether: Rc<Ether>) {
    let mut last = 0;
    loop {
        let next = poll_fn(|context| {
            let channel = &mut *channel.borrow_mut();
            channel.waker = Some(context.waker().clone());
            // Among equal identifiers, as on a radio, the boards take turns.
            let boards = (1..=5).map(|step| (last + step) % 5);
            let offers =
                boards.filter_map(|it| Some((it, channel.stations[it].sending.front()?.0)));
            let Some((board, _)) = offers.min_by_key(|it| it.1) else {
                return Poll::Pending;
            };
            let station = &mut channel.stations[board];
            if station.sending.len() == QUEUE_FRAMES {
                station.waker.take().into_iter().for_each(Waker::wake);
            }
            let packet = station.sending.pop_front().unwrap();
            station.micros += medium.micros(packet.2.len());
            Poll::Ready((board, packet))
        });
        let (board, packet) = next.await;
        last = board;
        ether.sleep(medium.micros(packet.2.len())).await;
        if ether.ports[packet.1].borrow().is_on && ether.random(100) >= ether.loss_percent.get() {
            let station = &mut channel.borrow_mut().stations[packet.1];
            station.received.push_back(packet);
            station.waker.take().into_iter().for_each(Waker::wake);
        }
    }
}

/// The CAN controller or the radio of a board.
pub(super) struct Port(Rc<RefCell<Channel>>, usize);

impl Port {
    fn poll_push(&self, context: &Context<'_>, id: Id, to: u8, bytes: &[u8]) -> Poll<()> {
        let channel = &mut *self.0.borrow_mut();
        let station = &mut channel.stations[self.1];
        if station.sending.len() == QUEUE_FRAMES {
            station.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        (station.sending).push_back(Packet(id, usize::from(to) - 1, bytes.to_vec()));
        channel.waker.take().into_iter().for_each(Waker::wake);
        Poll::Ready(())
    }

    fn poll_pop(&self, context: &Context<'_>) -> Poll<Packet> {
        let station = &mut self.0.borrow_mut().stations[self.1];
        station.waker = Some(context.waker().clone());
        (station.received.pop_front()).map_or(Poll::Pending, Poll::Ready)
    }
}

impl Controller for Port {
    type Frame = Frame<8>;
    type Error = Infallible;

    fn poll_transmit(
        &mut self,
        context: &mut Context<'_>,
        Frame(id, bytes): &Frame<8>,
    ) -> Poll<Result<Option<Frame<8>>, Infallible>> {
        let Id::Extended(raw) = id else {
            unreachable!()
        };
        let [_, _, to, _] = raw.as_raw().to_be_bytes();
        self.poll_push(context, *id, to, bytes).map(|()| Ok(None))
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Frame<8>, Infallible>> {
        self.poll_pop(context).map(|it| Ok(Frame(it.0, it.2)))
    }
}

impl Transceiver for Port {
    type DriverError = Infallible;

    fn frame_bytes_max(&self) -> usize {
        255
    }

    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Error> {
        let id = links::embedded_can::ExtendedId::ZERO.into();
        poll_fn(|context| self.poll_push(context, id, frame[1], frame).map(Ok)).await
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        let Packet(.., frame) = poll_fn(|context| self.poll_pop(context)).await;
        buffer[..frame.len()].copy_from_slice(&frame);
        Ok(frame.len())
    }
}

/// One type for all links, so that the runner is compiled once.
#[expect(clippy::large_enum_variant, reason = "a test has a handful of them")]
pub(super) enum Stack {
    Whole(Addressed<Port, 255>),
    Can(Box<Can<Port, Hardware, 8, 260, 8>>),
    Fragments(Box<Fragmented<Addressed<Port, 125>, 123, 260, 4>>),
}

impl Stack {
    pub(super) fn new(
        channel: &Rc<RefCell<Channel>>,
        medium: Medium,
        timer: Hardware,
        preset: Preset,
    ) -> Self {
        let (port, node) = (Port(channel.clone(), timer.0), id(timer.0));
        match medium {
            Medium::Ethernet | Medium::Lora(_) => Self::Whole(Addressed::new(port, node).unwrap()),
            Medium::Can(_) => {
                let mut settings = can::Settings::new(node);
                settings.frame_timeout = preset.frame_timeout();
                Self::Can(Can::new(port, timer, settings).unwrap().into())
            }
            Medium::Ieee802154 => {
                let link = Addressed::new(port, node).and_then(Fragmented::new);
                Self::Fragments(link.unwrap().into())
            }
        }
    }
}

impl Link for Stack {
    type DriverError = Infallible;

    fn message_bytes_max(&self) -> usize {
        253
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error> {
        match self {
            Self::Whole(link) => link.send(to, message).await,
            Self::Can(link) => link.send(to, message).await,
            Self::Fragments(link) => link.send(to, message).await,
        }
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error> {
        match self {
            Self::Whole(link) => link.receive(buffer).await,
            Self::Can(link) => link.receive(buffer).await,
            Self::Fragments(link) => link.receive(buffer).await,
        }
    }
}
