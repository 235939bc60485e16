//! A link over the chip's IEEE 802.15.4 radio, with raw frames and listen-before-talk.
//!
//! embassy-nrf's driver is not cancel-safe: dropping `receive` loses the frame that is arriving, and
//! dropping `try_send` leaves the DMA reading a buffer that is gone. It also listens only during
//! `receive`. So a task of its own drives the radio, and the link talks to it through two queues.

use core::convert::Infallible;
use core::pin::pin;

use embassy_executor::Spawner;
use embassy_futures::select::{Either, select};
use embassy_nrf::mode::Blocking;
use embassy_nrf::peripherals::RADIO;
use embassy_nrf::radio::InterruptHandler;
use embassy_nrf::radio::ieee802154::{Packet, Radio};
use embassy_nrf::rng::Rng;
use embassy_nrf::{Peri, bind_interrupts, pac};
use embassy_sync::blocking_mutex::raw::ThreadModeRawMutex;
use embassy_sync::channel::Channel;
use embassy_time::{Duration, Timer, with_timeout};
use links::fragments::Fragmented;
use links::{ADDRESS_BYTES, Addressed, Error, Transceiver};
use static_cell::StaticCell;

use crate::board::NODE;

/// From 11 to 26, the same on all boards. Choose one without a Thread or Zigbee network.
const CHANNEL: u8 = 25;
const FRAME_BYTES: usize = Packet::CAPACITY as usize;
/// The longest frame takes 4.3 ms at 250 kbit/s.
const FRAME_TIMEOUT: Duration = Duration::from_millis(5);
const QUEUE_TIMEOUT: Duration = Duration::from_millis(100);
const BACKOFF_SLOT_MICROS: u64 = 320;
/// The number of slots from which each attempt to send draws its wait.
const BACKOFF_SLOTS: [u8; 5] = [8, 16, 32, 32, 32];

static RECEIVED: Channel<ThreadModeRawMutex, Packet, 8> = Channel::new();
static TO_SEND: Channel<ThreadModeRawMutex, Packet, 4> = Channel::new();

bind_interrupts!(struct Irqs {
    RADIO => InterruptHandler<RADIO>;
});

/// Four slots for messages of 256 bytes and their checksums.
pub type Link = Fragmented<Addressed<Queues, FRAME_BYTES>, { FRAME_BYTES - ADDRESS_BYTES }, 260, 4>;

/// Spawns the radio's task, and returns the link. Not inlined, so that it takes stack only
/// during this call.
#[inline(never)]
pub fn start(
    spawner: Spawner,
    radio: Peri<'static, RADIO>,
    rng: Rng<'static, Blocking>,
) -> &'static mut Link {
    static LINK: StaticCell<Link> = StaticCell::new();
    let mut radio = Radio::new(radio, Irqs);
    radio.set_channel(CHANNEL);
    spawner.spawn(drive(radio, rng).expect("it is spawned once"));
    let link = Addressed::new(Queues(()), NODE).and_then(Fragmented::new);
    LINK.init(link.expect("the id and the sizes fit"))
}

/// The link's end of the queues.
pub struct Queues(());

impl Transceiver for Queues {
    type DriverError = Infallible;

    fn frame_bytes_max(&self) -> usize {
        FRAME_BYTES
    }

    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Error> {
        let mut packet = Packet::new();
        packet.copy_from_slice(frame);
        let queued = with_timeout(QUEUE_TIMEOUT, TO_SEND.send(packet)).await;
        queued.map_err(|_| Error::Busy)
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        let packet = RECEIVED.receive().await;
        let needed = packet.len().into();
        let front = buffer.get_mut(..needed);
        (front.ok_or(Error::BufferTooSmall { needed })?).copy_from_slice(&packet);
        Ok(needed)
    }
}

/// A frame that finds the channel busy five times is dropped, and the protocol repeats it.
#[embassy_executor::task]
async fn drive(mut radio: Radio<'static>, mut rng: Rng<'static, Blocking>) -> ! {
    loop {
        let mut packet = listen_during(&mut radio, TO_SEND.receive()).await;
        for slots in BACKOFF_SLOTS {
            let backoff = async {
                let mut random = [0];
                rng.blocking_fill_bytes(&mut random);
                // Two slots at least, in which the receiver of the last frame gets ready again.
                let slots = 2 + u64::from(random[0] % slots);
                Timer::after_micros(slots * BACKOFF_SLOT_MICROS).await;
            };
            listen_during(&mut radio, backoff).await;
            if radio.try_send(&mut packet).await.is_ok() {
                break;
            }
        }
    }
}

/// Receives frames until `work` is done, and then the rest of a frame that has begun.
async fn listen_during<T>(radio: &mut Radio<'_>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let frame_start = pac::RADIO.events_framestart();
    loop {
        let mut packet = Packet::new();
        frame_start.write_value(0);
        let (received, output) = {
            let mut receive = pin!(radio.receive(&mut packet));
            match select(&mut receive, &mut work).await {
                Either::First(result) => (Some(result), None),
                Either::Second(output) if frame_start.read() == 0 => (None, Some(output)),
                Either::Second(output) => {
                    let result = with_timeout(FRAME_TIMEOUT, receive).await;
                    (result.ok(), Some(output))
                }
            }
        };
        // The length comes from the air, and the driver does not check it.
        if received == Some(Ok(())) && packet.len() <= Packet::CAPACITY {
            // A full queue loses the frame.
            let _ = RECEIVED.try_send(packet);
        }
        if let Some(output) = output {
            return output;
        }
    }
}
