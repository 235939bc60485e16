//! The measurement of peak RAM use.

#[embedded_test::tests]
mod tests {
    use core::hint::black_box;

    const BYTES: usize = 10_000;

    #[inline(never)]
    fn call_that_needs_much() {
        black_box(&[black_box(0xff_u8); BYTES]);
    }

    #[test]
    fn deepest_call_is_counted_after_it_has_returned() {
        let before = board::ram_bytes();
        assert!(before < BYTES, "{before} bytes are more than such a call");
        call_that_needs_much();
        assert!(board::ram_bytes() > BYTES);
    }
}
