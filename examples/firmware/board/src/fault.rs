//! Ends the program after a fatal error.
#![expect(
    unsafe_code,
    reason = "whoever handles a fault has to say that it can come at any time"
)]

use cortex_m_rt::{ExceptionFrame, exception};

/// A fault ends the program as a panic does; by default the processor would stand still, and tell nobody.
#[exception]
unsafe fn HardFault(frame: &ExceptionFrame) -> ! {
    panic!("fault at {:#x}", frame.pc())
}
