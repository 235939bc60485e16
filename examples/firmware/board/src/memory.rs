//! Measures a program's peak RAM use.
#![expect(unsafe_code, reason = "nothing safe looks at the whole stack")]

use core::ptr;

// Where the linker ends the variables, and where the stack begins that grows towards them.
unsafe extern "C" {
    static __sdata: u32;
    static __euninit: u32;
    static _stack_start: u32;
}

/// The peak RAM use so far, in bytes: static variables and the deepest stack.
///
/// The emulator zeroes memory, so the first non-zero word marks the deepest point of the stack. On
/// a board whose memory starts with random contents, the result is too high.
pub fn ram_bytes() -> usize {
    let start = &raw const _stack_start;
    let mut deepest = &raw const __euninit;
    // SAFETY: the linker puts nothing else between the two, both are aligned, and there is RAM.
    while deepest < start && unsafe { ptr::read_volatile(deepest) } == 0 {
        deepest = deepest.wrapping_add(1);
    }
    let variables = (&raw const __euninit).addr() - (&raw const __sdata).addr();
    variables + start.addr() - deepest.addr()
}
