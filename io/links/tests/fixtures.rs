//! Version 1 of the formats, against fixtures that another implementation wrote from `WIRE.md`.

use harness::link_histories::fragments;
use links::start;
use node_io::testing::SimulatedDirectory;

use crate::sealed::{Node, connect, number};

pub(crate) fn frames(text: &str) -> Vec<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    let frame = |line: &str| line.as_bytes().chunks(2).map(byte).collect();
    text.lines().map(frame).collect()
}

#[test]
fn fragments_are_those_of_the_fixture() {
    let expected = frames(include_str!("specimens/fragments-1.hex"));
    assert_eq!(fragments::<8>(5, b"Hello, board"), expected);
}

#[test]
fn sealed_frames_are_those_of_the_fixture() {
    let (mut first, mut second) = (Node::new(1, 3), Node::new(2, 258));
    let mut all = connect(&mut first, &mut second).unwrap();
    for message in [b"Hello, board".to_vec(), (0..150).collect()] {
        let frame = first.seal(2, &message).unwrap();
        assert_eq!(second.open(1, &frame), Ok(Some(message)));
        all.push(frame);
    }
    assert_eq!(all, frames(include_str!("specimens/sealed-1.hex")));
}

#[test]
fn the_start_counter_of_the_fixture_is_continued() {
    let mut directory = SimulatedDirectory::new();
    directory.put("link-start", include_bytes!("specimens/link-start"));
    assert_eq!(
        start::next(&mut directory, number(1)).unwrap().number(),
        number(42)
    );
}
