//! Three boards on Raft.

#[path = "../src/group.rs"]
mod group;
mod scenarios;

use own_loop::raft as board;

#[test]
fn front_page_begins_with_this_board_in_at_most_70_lines() {
    let source = include_str!("../src/raft.rs");
    let (_, code) = source.split_once("\n\n").expect("a comment comes first");
    let page = include_str!("../../../README.md");
    let (_, rest) = page.split_once("```rust\n").expect("the page has code");
    let (block, _) = rest.split_once("```").expect("the block ends");

    assert_eq!(block, format!("#![no_std]\n{code}"));
    assert!(block.lines().count() <= 70);
}
