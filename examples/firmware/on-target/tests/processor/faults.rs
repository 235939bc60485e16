//! A CPU fault ends the program as a panic does, because a halted CPU would report nothing.

#[embedded_test::tests]
mod tests {
    #[test]
    #[should_panic]
    fn fault_is_reported_like_a_panic() {
        cortex_m::asm::udf();
    }
}
