//! The bytes that the documentation and other processors are held against.

#[path = "../golden/vectors.rs"]
mod vectors;

#[test]
fn bytes_are_those_of_every_processor() {
    assert_eq!(vectors::check(false), Ok(()));
    assert_eq!(vectors::check(true), Err(0));
}
