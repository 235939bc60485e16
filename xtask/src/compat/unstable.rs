//! Public items whose own documentation says that they may change. They promise nothing.
//!
//! Items that are `#[doc(hidden)]` need no entry, because rustdoc does not describe them.

/// The traits of `raft_driver::protocol`, which may gain items in any release. Only the crates of
/// this repository implement them.
const TRAITS: [&str; 6] = ["Hosted", "Protocol", "Replay", "Seats", "Server", "Start"];

/// What a line of an API promises: of those traits, what a caller may use, but not the list of the
/// items that an implementation needs.
pub(super) fn stable_part(line: &str) -> &str {
    let Some(path) = line.strip_prefix("pub trait raft_driver::protocol::") else {
        return line;
    };
    let name = path.split([':', '<', ' ']).next().unwrap_or(path);
    match TRAITS.contains(&name) {
        true => line.split(" = ").next().unwrap_or(line),
        false => line,
    }
}

#[test]
fn only_the_traits_of_the_protocol_module_may_gain_required_items() {
    let protocol = "pub trait raft_driver::protocol::Start<B>: Sized";
    assert_eq!(stable_part(&format!("{protocol} = new | open")), protocol);
    let state = "pub trait raft_driver::State = apply | load";
    assert_eq!(stable_part(state), state);
}
