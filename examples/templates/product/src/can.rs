//! A link over FDCAN, at 500 kbit/s with a data phase of 1 Mbit/s.
//!
//! The controller holds only three received frames, so the driver's interrupt moves them to a queue
//! while the executor waits for the flash. The driver also recovers from bus-off by itself.

use core::task::{Context, Poll, ready};

use embassy_stm32::can::config::{GlobalFilter, TxBufferMode};
use embassy_stm32::can::enums::BusError;
use embassy_stm32::can::filter::{Action, ExtendedFilter, ExtendedFilterSlot, FilterType};
use embassy_stm32::can::frame::FdFrame;
use embassy_stm32::can::{
    BufferedFdCanReceiver, BufferedFdCanSender, CanConfigurator, RxFdBuf, TxFdBuf,
};
use links::can::{Can, Controller, Settings};
use links::{EmbassyTimer, NodeId};
use raft_driver::runner::Preset;
use static_cell::{ConstStaticCell, StaticCell};

const BIT_RATE: u32 = 500_000;

/// The timers that fit this bus, for a group of this size.
pub const fn preset(members: usize) -> Preset {
    Preset::can(BIT_RATE, members).expect("the bit rate is one of CAN")
}

/// Frames of 64 bytes, and eight slots for messages of 256 bytes and their checksums.
type Link = Can<Queues, EmbassyTimer, 64, 260, 8>;

/// Joins the bus, and returns the link. Not inlined, so that it takes stack only during this call.
#[inline(never)]
pub fn start(mut controller: CanConfigurator<'static>, id: u8) -> &'static mut Link {
    static TO_SEND: ConstStaticCell<TxFdBuf<8>> = ConstStaticCell::new(TxFdBuf::new());
    static RECEIVED: ConstStaticCell<RxFdBuf<32>> = ConstStaticCell::new(RxFdBuf::new());
    static LINK: StaticCell<Link> = StaticCell::new();

    let settings = Settings::new(NodeId::new(id.into()));
    // An identifier is the prefix, the receiver and the sender.
    let for_this_node = ExtendedFilter {
        filter: FilterType::BitMask {
            filter: u32::from(settings.prefix) << 16 | u32::from(id) << 8,
            mask: 0x1fff_ff00,
        },
        action: Action::StoreInFifo0,
    };
    let filters = controller.properties();
    filters.set_extended_filter(ExtendedFilterSlot::_0, for_this_node);
    let config = controller.config();
    let config = config.set_global_filter(GlobalFilter::reject_all());
    // Fragments leave in order. In the default mode, `write` can destroy a queued frame.
    controller.set_config(config.set_tx_buffer_mode(TxBufferMode::Fifo));
    controller.set_bitrate(BIT_RATE);
    controller.set_fd_data_bitrate(1_000_000, false);

    let can = controller.into_normal_mode();
    let can = can.buffered_fd(TO_SEND.take(), RECEIVED.take());
    // The controller stays on as long as these exist.
    let queues = Queues(can.writer(), can.reader());
    LINK.init_with(|| Can::new(queues, EmbassyTimer, settings).expect("the id and the sizes fit"))
}

/// The driver's queues. A frame is taken from one only when it is returned, which is cancel-safe.
pub struct Queues(BufferedFdCanSender, BufferedFdCanReceiver);

impl Controller for Queues {
    type Frame = FdFrame;
    type Error = BusError;

    fn poll_transmit(
        &mut self,
        context: &mut Context<'_>,
        frame: &FdFrame,
    ) -> Poll<Result<Option<FdFrame>, BusError>> {
        while self.0.try_write(*frame).is_err() {
            ready!(self.0.poll_ready_to_send(context));
        }
        Poll::Ready(Ok(None))
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<FdFrame, BusError>> {
        self.1.poll_receive(context).map_ok(|it| it.frame)
    }
}
