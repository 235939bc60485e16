//! Checks that the examples stay short, and that the README shows code that runs.

use std::path::Path;

const TYPED_SERVER: &str = "examples/typed_map.rs";
const BOARD: &str = "../../examples/firmware/counter/src/main.rs";

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Without imports, attributes of the crate, blank lines and comments.
fn own_lines(text: &str) -> usize {
    let is_own = |line: &&str| {
        let line = line.trim();
        !["", "//", "use ", "#!["].iter().any(|start| {
            if start.is_empty() {
                line.is_empty()
            } else {
                line.starts_with(start)
            }
        })
    };
    text.lines().filter(is_own).count()
}

#[test]
fn a_board_takes_50_lines() {
    assert!(own_lines(&read(BOARD)) <= 50, "{}", own_lines(&read(BOARD)));
}

#[test]
fn readmes_show_the_typed_server_in_35_lines() {
    let program = read(TYPED_SERVER);
    let (_, shown) = program.split_once("\n\n").expect("a comment comes first");
    assert!(shown.lines().count() <= 35, "{shown}");
    for readme in ["README.md", "../../README.md"] {
        assert!(read(readme).contains(shown.trim()), "{readme}");
    }
}

#[test]
fn three_boards_take_40_lines_and_the_readme_shows_them() {
    let program = read("../../examples/firmware/lamps/src/lib.rs");
    assert!(own_lines(&program) <= 40, "{}", own_lines(&program));
    assert!(read("README.md").contains(&program));
}

#[test]
fn the_server_on_paxos_differs_in_its_use_line_and_the_readme_shows_it() {
    let program = read("../paxos-driver/examples/paxos_map.rs");
    let changed = read(TYPED_SERVER).replacen("use raft_driver::", "use paxos_driver::", 1);
    assert_eq!(program, changed);
    let (_, shown) = program.split_once("\n\n").expect("a comment comes first");
    let readme = read("../paxos-driver/README.md");
    let (_, examples) = readme.split_once("```rust,no_run\n").expect("an example");
    assert!(examples.starts_with(&format!("{shown}```")));
}
