//! The three functions exported to the web page. Text passes in and out through two buffers.
#![allow(
    unsafe_code,
    unreachable_pub,
    reason = "exported names; there is no unsafe block"
)]

use core::cell::RefCell;
use core::sync::atomic::{AtomicU8, Ordering};

use crate::Play;
use crate::link::LINK_BYTES_MAX;

/// The page cuts a line off at this length. What is left of its link or trace is then still longer
/// than a link may be, and so it is refused.
const INPUT_BYTES: usize = LINK_BYTES_MAX + 64;

/// The page writes here. Atomics, because it does so behind the compiler's back.
static INPUT: [AtomicU8; INPUT_BYTES] = [const { AtomicU8::new(0) }; INPUT_BYTES];

thread_local! {
    static PLAY: RefCell<Play> = RefCell::new(Play::default());
    static OUTPUT: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The address of the input buffer, into which the page writes its line.
#[unsafe(no_mangle)]
pub extern "C" fn input() -> *const AtomicU8 {
    INPUT.as_ptr()
}

/// The size of the input buffer in bytes.
#[unsafe(no_mangle)]
pub extern "C" fn room() -> usize {
    INPUT_BYTES
}

/// Executes the first `len` bytes of the input. Returns the answer's length in the upper 32 bits,
/// and its address in the lower ones.
#[unsafe(no_mangle)]
pub extern "C" fn tell(len: usize) -> u64 {
    let line = INPUT.iter().take(len);
    let line: Vec<u8> = line.map(|byte| byte.load(Ordering::Relaxed)).collect();
    let line = String::from_utf8_lossy(&line);
    OUTPUT.with_borrow_mut(|output| {
        output.clear();
        PLAY.with_borrow_mut(|play| play.tell(&line, output));
        (output.len() as u64) << 32 | output.as_ptr() as usize as u64
    })
}
