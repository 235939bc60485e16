//! A meter that counts seconds, and replicates its count with other meters and a server.
//!
//! The arguments `address` and `group` identify it. It sleeps until a message or a deadline
//! arrives.
#![no_std]
#![no_main]

use board::flash::Flash;
use board::line::Line;
use board::{ConstStaticCell, argument, entry, exit, println};
use clocks::Duration;
use device::member::{LETTER_BYTES_MAX, MEMORY_BYTES, Member};
use device::{GroupId, Origin};
use transports::serial::{Receiver, encode, line_bytes_max};

#[cfg(feature = "defmt")]
use defmt_semihosting as _;

const LINE_BYTES: usize = line_bytes_max(2 + LETTER_BYTES_MAX);
const SECOND: Duration = Duration::from_millis(1_000);

static WINDOW: ConstStaticCell<[u8; MEMORY_BYTES[0]]> = ConstStaticCell::new([0; MEMORY_BYTES[0]]);
static RECORD: ConstStaticCell<[u8; MEMORY_BYTES[1]]> = ConstStaticCell::new([0; MEMORY_BYTES[1]]);

#[entry]
fn main() -> ! {
    let (Some(address), Some(group), Ok(flash)) =
        (argument("address"), argument("group"), Flash::start())
    else {
        println!("no identity: pass the arguments address=2 group=123, and a flash");
        exit(false)
    };
    let (address, origin) = (address as u8, Origin::Join(GroupId::new(group)));
    // A real board takes this from its source of noise: it has to differ at every start.
    let seed = argument("seed").unwrap_or(0) ^ u64::from(address);

    let mut line = Line::start();
    let memory: [&'static mut [u8]; 2] = [WINDOW.take(), RECORD.take()];
    let started = Member::start(address, origin, flash, memory, seed, line.now());
    let Ok(mut member) = started else {
        println!("the flash holds no whole journal");
        exit(false)
    };
    let mut receiver = Receiver::<LINE_BYTES>::new();
    let mut next_second = line.now();
    loop {
        while let Some(byte) = line.read() {
            if let Some([_, from, message @ ..]) = receiver.accept(byte) {
                let now = line.now();
                member
                    .handle_letter(now, *from, message)
                    .unwrap_or_else(stop);
            }
        }
        let now = line.now();
        let mut send = |to: u8, [kind, rest]: [&[u8]; 2]| {
            let bytes = encode::<LINE_BYTES>(&[&[to, address], kind, rest]);
            bytes.iter().flatten().for_each(|byte| line.write(*byte));
        };
        if now >= next_second {
            next_second = now.saturating_add(SECOND);
            let counted = member.readings().of(address).unwrap_or(0);
            member.measure(counted + 1, &mut send);
        }
        member.serve(now, &mut send).unwrap_or_else(stop);
        line.sleep_until(
            member
                .poll_timeout()
                .map_or(next_second, |at| at.min(next_second)),
        );
    }
}

/// What the flash holds is what counts: start again.
fn stop<E: core::fmt::Debug>(failure: E) {
    println!("{failure:?}");
    exit(false)
}
