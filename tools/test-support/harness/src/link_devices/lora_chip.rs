//! An SX1276 whose events a test scripts, under the real radio driver.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};

use links::embedded_hal::delay::DelayNs;
use links::embedded_hal::spi::{Operation, SpiDevice};
use links::embedded_hal::{digital, spi};
use links::embedded_hal_async::digital::Wait;
use links::lora::Lora;
use links::transports::airtime::Modulation;
use links::transports::duty_cycle::DutyCycle;
use links::transports::radio::Settings;
use links::{EmbassyTimer, Instant, NodeId, Timer};

const MODE: u8 = 0x01;
const FLAGS: u8 = 0x12;

/// What the chip has done, and how it behaves.
#[derive(Default)]
pub struct Script {
    registers: BTreeMap<u8, u8>,
    fifo: Vec<u8>,
    /// Every frame, and when it began.
    pub sent: Vec<(Instant, Vec<u8>)>,
    sending_until: Option<Instant>,
    /// Whether channel activity detection finds the channel busy.
    pub is_channel_busy: bool,
    /// It never reports the end of a frame.
    pub is_hung: bool,
    waker: Option<Waker>,
}

/// The bus and the interrupt pin of one chip.
#[derive(Clone)]
pub struct Chip(pub Rc<RefCell<Script>>, Modulation);

impl Chip {
    fn flags(&self) -> u8 {
        let mut script = self.0.borrow_mut();
        let is_over = |end: &mut Instant| *end <= EmbassyTimer.now();
        let is_sent = !script.is_hung && script.sending_until.take_if(is_over).is_some();
        let flags = script.registers.entry(FLAGS).or_default();
        *flags |= u8::from(is_sent) << 3;
        *flags
    }

    /// Receives a frame, and raises these interrupt flags: 0x50 for an intact one.
    pub fn hear(&self, frame: &[u8], flags: u8) {
        let mut script = self.0.borrow_mut();
        script.waker.take().into_iter().for_each(Waker::wake);
        script.fifo = frame.to_vec();
        script
            .registers
            .extend([(FLAGS, flags), (0x13, frame.len() as u8), (0x1c, 0x40)]);
    }
}

impl spi::ErrorType for Chip {
    type Error = Infallible;
}

impl SpiDevice for Chip {
    fn transaction(&mut self, operations: &mut [Operation<'_, u8>]) -> Result<(), Infallible> {
        let (flags, now) = (self.flags(), EmbassyTimer.now());
        let script = &mut *self.0.borrow_mut();
        match operations {
            [Operation::Write([0x80]), Operation::Write(frame)] => script.fifo = frame.to_vec(),
            [Operation::Write([0]), Operation::Read(frame)] => frame.copy_from_slice(&script.fifo),
            [Operation::Write([0x42]), Operation::Read([version])] => *version = 0x12,
            [Operation::Write([first]), Operation::Read(values)] => {
                for (register, value) in (*first..).zip(values.iter_mut()) {
                    *value = script.registers.get(&register).copied().unwrap_or(0);
                }
            }
            [Operation::Write([address, value])] => {
                let register = address & 0x7f;
                assert!(
                    register != MODE || script.sending_until.is_none(),
                    "a frame is cut off"
                );
                match (register, value) {
                    (FLAGS, _) => _ = script.registers.insert(FLAGS, flags & !value),
                    (MODE, 0x87) => {
                        let found = 0x04 | u8::from(script.is_channel_busy);
                        script.registers.insert(FLAGS, flags | found);
                    }
                    (MODE, 0x83) => {
                        let airtime = self.1.airtime(script.fifo.len());
                        script.sending_until = Some(now.saturating_add(airtime));
                        script.sent.push((now, script.fifo.clone()));
                    }
                    _ => {}
                }
            }
            operations => panic!("unexpected {operations:?}"),
        }
        Ok(())
    }
}

impl digital::ErrorType for Chip {
    type Error = Infallible;
}

/// An edge is missed if it comes while nothing waits, so only the level may be used.
macro_rules! unused {
    ($($name:ident)*) => {$(
        async fn $name(&mut self) -> Result<(), Infallible> {
            panic!(stringify!($name))
        }
    )*};
}

impl Wait for Chip {
    async fn wait_for_high(&mut self) -> Result<(), Infallible> {
        poll_fn(|context| {
            if self.flags() & 0x48 != 0 {
                return Poll::Ready(Ok(()));
            }
            let mut script = self.0.borrow_mut();
            script.waker = Some(context.waker().clone());
            if let Some(end) = script.sending_until.filter(|_| !script.is_hung) {
                // The first poll of a timer registers its alarm with the clock.
                let end = embassy_time::Instant::from_micros(end.as_micros());
                let _ = Pin::new(&mut embassy_time::Timer::at(end)).poll(context);
            }
            Poll::Pending
        })
        .await
    }

    unused!(wait_for_low wait_for_rising_edge wait_for_falling_edge wait_for_any_edge);
}

/// The mock clock, on which a blocking delay has to move the time itself.
pub struct Time;

impl Timer for Time {
    fn now(&self) -> Instant {
        EmbassyTimer.now()
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        EmbassyTimer.sleep_until(deadline).await;
    }
}

impl DelayNs for Time {
    fn delay_ns(&mut self, nanos: u32) {
        embassy_time::MockDriver::get().advance(embassy_time::Duration::from_nanos(nanos.into()));
    }
}

/// A transceiver with this duty cycle, and its chip.
pub fn start(
    node: NodeId,
    modulation: Modulation,
    duty_cycle: DutyCycle,
) -> (Lora<Chip, Chip, Time>, Chip) {
    let settings = Settings {
        frequency: 868_100_000,
        power: 14,
        sync_word: 0x12,
        modulation,
    };
    let chip = Chip(Rc::default(), modulation);
    let lora = Lora::start(chip.clone(), chip.clone(), Time, settings, duty_cycle, node);
    (lora.unwrap(), chip)
}
