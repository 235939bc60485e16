//! Tests that fail in different ways. `--ignored` runs them, to check that failures are detected.

#[embedded_test::tests]
mod tests {
    use core::hint::{black_box, spin_loop};

    #[test]
    #[ignore]
    fn panic_fails() {
        assert!(black_box(false), "as it should be");
    }

    #[test]
    #[ignore]
    fn error_fails() -> Result<(), ()> {
        Err(())
    }

    #[test]
    #[ignore]
    fn fault_fails() {
        cortex_m::asm::udf();
    }

    #[test]
    #[ignore]
    #[timeout(1)]
    fn endless_loop_fails() {
        while black_box(true) {
            spin_loop();
        }
    }

    #[test]
    #[ignore]
    #[should_panic]
    fn missing_panic_fails() {}
}
