//! Tests of the demo as users run it, and of the same processes under fault injection.

// `#[test]` stays the standard one, so the optimised build runs the quick tests too.
#[macro_use(slow)]
extern crate test_tiers;

mod books;
mod demo;
mod processes;
mod stored;
