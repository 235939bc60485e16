//! Tests of the demo as users run it, and of the same processes under fault injection.

#[macro_use]
extern crate test_tiers;

mod books;
mod demo;
mod processes;
mod stored;
