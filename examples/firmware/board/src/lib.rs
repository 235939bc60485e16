//! Board support, selected by the build target, so that firmware is independent of the board.
//!
//! Firmware depends on this crate, and starts like this:
//!
//! ```ignore
//! #![no_std]
//! #![no_main]
//!
//! #[board::entry]
//! fn main() -> ! {
//!     board::println!("{}: node {:?}", board::NAME, board::argument("id"));
//!     board::exit(true)
//! }
//! ```
//!
//! The crate provides the memory layout, startup code, critical sections and the panic handler. The
//! console, arguments and exit code use *semihosting*, which the emulator provides. On a board
//! without a debugger they halt the CPU.
#![no_std]

#[cfg(target_arch = "arm")]
mod counter;
#[cfg(target_arch = "arm")]
mod fault;
pub mod flash;
#[cfg(all(mps2, feature = "embassy"))]
pub mod keys;
#[cfg(mps2)]
pub mod line;
mod memory;
pub mod serial;
#[cfg(all(mps2, feature = "embassy"))]
pub mod tasks;

#[cfg(target_arch = "arm")]
pub use cortex_m_rt::entry;
#[cfg(target_arch = "riscv32")]
pub use riscv_rt::entry;
pub use semihosting::println;
pub use static_cell::ConstStaticCell;

#[cfg(target_arch = "arm")]
pub use counter::Counter;
pub use memory::ram_bytes;

// Linked for their critical sections of a single core.
#[cfg(target_arch = "arm")]
use cortex_m as _;
#[cfg(target_arch = "riscv32")]
use riscv as _;

/// The name of the machine in QEMU.
pub const NAME: &str = env!("BOARD");

/// Bytes of all arguments together.
const ARGUMENTS_BYTES: usize = 256;

/// Ends the emulation. The exit code is 0 for a success.
pub fn exit(success: bool) -> ! {
    semihosting::process::exit(i32::from(!success))
}

/// The number in the command line argument `name=number`, or `None` if there is none.
pub fn argument(name: &str) -> Option<u64> {
    let words = semihosting::experimental::env::args::<ARGUMENTS_BYTES>().ok()?;
    let mut numbers = words.into_iter().filter_map(|word| {
        let (key, value) = word.ok()?.split_once('=')?;
        (key == name).then(|| value.parse().ok())?
    });
    numbers.next()
}
