//! The firmware `meter` as two embassy tasks: one counts seconds, and the other replicates the
//! count.
//!
//! Arguments, messages and flash format are the same, so a board can switch between the two.
#![no_std]
#![no_main]

use board::flash::Flash;
use board::line::Line;
use board::{ConstStaticCell, argument, entry, exit, println, tasks};
use device::member::{LETTER_BYTES_MAX, MEMORY_BYTES, Member};
use device::{GroupId, Origin};
use embassy_futures::select::{Either3, select3};
use embassy_sync::blocking_mutex::raw::CriticalSectionRawMutex;
use embassy_sync::signal::Signal;
use embassy_time::{Duration, Instant, Ticker, Timer};
use transports::serial::{Receiver, encode, line_bytes_max};

const LINE_BYTES: usize = line_bytes_max(2 + LETTER_BYTES_MAX);

static WINDOW: ConstStaticCell<[u8; MEMORY_BYTES[0]]> = ConstStaticCell::new([0; MEMORY_BYTES[0]]);
static RECORD: ConstStaticCell<[u8; MEMORY_BYTES[1]]> = ConstStaticCell::new([0; MEMORY_BYTES[1]]);
static COUNTED: Signal<CriticalSectionRawMutex, ()> = Signal::new();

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
    let Ok(member) = started else {
        println!("the flash holds no whole journal");
        exit(false)
    };
    tasks::run(|spawner| {
        // Each is spawned once, so there is room for it.
        let _ = count().map(|task| spawner.spawn(task));
        let _ = agree(address, member, line).map(|task| spawner.spawn(task));
    })
}

#[embassy_executor::task]
async fn count() {
    let mut seconds = Ticker::every(Duration::from_secs(1));
    loop {
        seconds.next().await;
        COUNTED.signal(());
    }
}

#[embassy_executor::task]
async fn agree(address: u8, mut member: Member<&'static mut [u8], Flash>, mut line: Line) {
    let mut receiver = Receiver::<LINE_BYTES>::new();
    loop {
        let wake = member.poll_timeout();
        let wake = wake.map_or(Instant::MAX, |at| Instant::from_micros(at.as_micros()));
        let timeout = Timer::at(wake);
        let happened = select3(line.receive(), COUNTED.wait(), timeout).await;
        let now = line.now();
        let mut send = |to: u8, [kind, rest]: [&[u8]; 2]| {
            let bytes = encode::<LINE_BYTES>(&[&[to, address], kind, rest]);
            bytes.iter().flatten().for_each(|byte| line.write(*byte));
        };
        match happened {
            Either3::First(byte) => {
                let Some([_, from, message @ ..]) = receiver.accept(byte) else {
                    continue;
                };
                member
                    .handle_letter(now, *from, message)
                    .unwrap_or_else(stop);
            }
            Either3::Second(()) => {
                let counted = member.readings().of(address).unwrap_or(0);
                member.measure(counted + 1, &mut send);
            }
            Either3::Third(()) => {}
        }
        member.serve(now, &mut send).unwrap_or_else(stop);
    }
}

/// What the flash holds is what counts: start again.
fn stop<E: core::fmt::Debug>(failure: E) {
    println!("{failure:?}");
    exit(false)
}
