//! Types that were released without their last parameter: `P`, which defaults to Raft, or `M`,
//! the memory of a Multi-Paxos window, which defaults to an array.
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

/// The types that have gained `M`.
const WITH_MEMORY: [&str; 3] = [
    "paxos_core::multi::Multi<",
    "paxos_core::multi::Recovered<",
    "paxos_core::multi::Write<",
];
/// The bounds on `M` that an array of votes meets whenever `V` meets its released bounds.
const IMPLIED_FOR_MEMORY: [&str; 8] = [
    "core::clone::Clone",
    "core::fmt::Debug",
    "core::marker::Send",
    "core::marker::Sync",
    "core::marker::Unpin",
    "core::panic::unwind_safe::RefUnwindSafe",
    "core::panic::unwind_safe::UnwindSafe",
    "paxos_core::multi::WindowMemory<V>",
];
/// The ways in which `M` ends a list of generic arguments.
const MEMORY_ARGUMENTS: [&str; 3] = [
    ", M>",
    ", impl paxos_core::multi::WindowMemory<V>>",
    ", impl paxos_core::multi::WindowMemory<paxos_core::multi::Link<V>>>",
];

/// A line of an API, as it is for a program that does not name the last parameter.
pub(super) fn as_released(line: &str) -> String {
    if WITH_MEMORY.iter().any(|name| line.contains(name)) {
        let line = without_bounds(line, "M", &IMPLIED_FOR_MEMORY);
        let arguments = MEMORY_ARGUMENTS.iter();
        return arguments.fold(line, |line, argument| line.replace(argument, ">"));
    }
    let Some((_, default)) = TYPES.iter().find(|(name, _)| line.contains(name)) else {
        return line.to_owned();
    };
    without_bounds(line, "P", &IMPLIED)
        .replace(", P>", ">")
        .replace("<&P>", &format!("<&{default}>"))
        .replace("<&mut P>", &format!("<&mut {default}>"))
}

fn without_bounds(line: &str, parameter: &str, bounds: &[&str]) -> String {
    bounds.iter().fold(line.to_owned(), |line, bound| {
        line.replace(&format!(", {parameter}: {bound}"), "")
            .replace(&format!(" where {parameter}: {bound}, "), " where ")
            .replace(&format!(" where {parameter}: {bound}"), "")
    })
}

#[test]
fn a_further_bound_on_the_memory_is_a_break() {
    let line = "impl<V, M> Send for paxos_core::multi::Recovered<V, M> where M: core::marker::Send";
    let released = "impl<V> Send for paxos_core::multi::Recovered<V>";
    assert_eq!(as_released(line), released);
    assert_ne!(as_released(&format!("{line}, M: Copy")), released);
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
