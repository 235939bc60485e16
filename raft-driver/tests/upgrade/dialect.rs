//! How the example programs with a map differ.

pub(super) trait Dialect {
    /// The name of a node's directory, before its id.
    const DIRECTORY: &str;
    /// How the outcome of an acknowledged command begins.
    const DONE: &str;

    /// What the next command for the same key prints as the previous value.
    fn previous(command: &str) -> &str;
}

/// `examples/map.rs`
pub(super) struct Untyped;

impl Dialect for Untyped {
    const DIRECTORY: &str = "node";
    const DONE: &str = "Done(";

    fn previous(command: &str) -> &str {
        command
    }
}

/// A typed server prints the previous value without its key.
pub(super) struct Typed;

impl Dialect for Typed {
    const DIRECTORY: &str = "map";
    const DONE: &str = "Ok(";

    fn previous(command: &str) -> &str {
        command.split_once('=').expect("a key and a value").1
    }
}
