//! Types that were released without their last parameter `P`, which defaults to Raft.
//!
//! That breaks no program, but changes each line about the type. So the lines are compared with the
//! default in place of `P`, and without the bounds that the default meets. For `Node`,
//! `test-support/conformance/src/released.rs` proves that it does. The default of `Driven` is one
//! concrete type, on which the simulator itself runs, and whose auto traits raft-core promises.

/// Each type, and the default of its `P`.
const TYPES: [(&str, &str); 2] = [
    ("raft_driver::Node<", "raft_core::raft::Raft<B, N>"),
    (
        "simulator::drivers::Driven<",
        "raft_core::raft::Raft<alloc::vec::Vec<u8>, MEMBERS_MAX>",
    ),
];
/// The bounds on `P` that the released bounds imply. Any other one stays, and counts as a break.
const IMPLIED: [&str; 9] = [
    "core::clone::Clone",
    "core::fmt::Debug",
    "core::marker::Send",
    "core::marker::Sync",
    "core::marker::Unpin",
    "core::panic::unwind_safe::RefUnwindSafe",
    "core::panic::unwind_safe::UnwindSafe",
    "raft_driver::protocol::Start<B>",
    "simulator::drivers::Drivable",
];

/// A line of an API, as it is for a program that does not name `P`.
pub(super) fn as_released(line: &str) -> String {
    let Some((_, default)) = TYPES.iter().find(|(name, _)| line.contains(name)) else {
        return line.to_owned();
    };
    let without = |line: String, bound: &&str| {
        line.replace(&format!(", P: {bound}"), "")
            .replace(&format!(" where P: {bound}, "), " where ")
            .replace(&format!(" where P: {bound}"), "")
    };
    (IMPLIED.iter().fold(line.to_owned(), without))
        .replace(", P>", ">")
        .replace("<&P>", &format!("<&{default}>"))
        .replace("<&mut P>", &format!("<&mut {default}>"))
}

#[test]
fn only_the_default_and_its_implied_bounds_are_left_out() {
    let line = "pub fn raft_driver::Node<B, P>::raft(&self) -> Option<&P> in impl<B, P> \
                raft_driver::Node<B, P> where B: Sized, P: raft_driver::protocol::Start<B>";
    let released = "pub fn raft_driver::Node<B>::raft(&self) -> \
                    Option<&raft_core::raft::Raft<B, N>> in impl<B> raft_driver::Node<B> where B: Sized";
    assert_eq!(as_released(line), released);
    assert_ne!(as_released(&format!("{line} + Copy")), released);
    assert_ne!(as_released(&format!("{line}, P: Copy")), released);

    let line = "impl<S, P> Send for simulator::drivers::Driven<S, P> where P: core::marker::Send";
    let released = "impl<S> Send for simulator::drivers::Driven<S>";
    assert_eq!(as_released(line), released);
    let with_more = as_released(&format!("{line}, S: Send"));
    assert_eq!(with_more, format!("{released} where S: Send"));

    let other = "pub struct raft_driver::Files<D, P>";
    assert_eq!(as_released(other), other);
}
