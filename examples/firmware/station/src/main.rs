//! A member of a group of boards. A test program controls its clock, network and power over the
//! serial line.
#![no_std]
#![no_main]

use board::flash::Flash;
use board::serial::Serial;
use board::{ConstStaticCell, entry, exit};
use device::agent::{Agent, LINE_BYTES, RECORD_BYTES, Report, WINDOW_BYTES};
use embedded_io::Read as _;
use transports::serial::{Receiver, send};

static WINDOW: ConstStaticCell<[u8; WINDOW_BYTES]> = ConstStaticCell::new([0; WINDOW_BYTES]);
static RECORD: ConstStaticCell<[u8; RECORD_BYTES]> = ConstStaticCell::new([0; RECORD_BYTES]);

#[entry]
fn main() -> ! {
    let mut serial = Serial::start();
    let Ok(flash) = Flash::start() else {
        exit(false)
    };
    let memory: [&'static mut [u8]; 2] = [WINDOW.take(), RECORD.take()];
    let mut agent = Agent::new(memory, flash);
    let mut receiver = Receiver::<LINE_BYTES>::new();
    say(&mut serial, Report::Up);
    loop {
        let mut byte = [0];
        let Ok(_) = serial.read(&mut byte);
        if let Some(order) = receiver.accept(byte[0])
            && let Ok(order) = postcard::from_bytes(order)
        {
            agent.obey(order, &mut |report| say(&mut serial, report));
        }
    }
}

fn say(serial: &mut Serial, report: Report<'_>) {
    let mut bytes = [0; LINE_BYTES];
    // The buffers hold the longest report, and the line does not fail.
    if let Ok(report) = postcard::to_slice(&report, &mut bytes) {
        let _ = send::<LINE_BYTES, _>(serial, &[report]);
    }
}
