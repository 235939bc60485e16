//! The blocking serial line.

#[embedded_test::tests]
mod tests {
    use board::serial::Serial;
    use embedded_io::{Read, Write};

    #[test]
    fn reader_sleeps_until_a_byte_arrives() {
        let mut serial = Serial::start();
        for sent in 0..=u8::MAX {
            serial.write_all(&[sent]).unwrap();
            let mut received = [0];
            serial.read_exact(&mut received).unwrap();
            assert_eq!(received, [sent]);
        }
    }
}
