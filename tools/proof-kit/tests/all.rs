//! All tests of this crate that need no private parts, in one program.

#[macro_use]
extern crate test_tiers;

mod diagrams;
mod flawed;
mod hazards;
mod limits;
#[allow(dead_code)]
#[path = "../examples/lock.rs"]
mod lock;
mod locks;
#[allow(dead_code)]
mod readme;
mod reports;
mod search_textbook;
mod small;
mod synod;
mod textbook;
mod traces;
