//! All tests of this crate that need no private parts, in one program.

mod flawed;
mod hazards;
#[allow(dead_code)]
#[path = "../examples/lock.rs"]
mod lock;
mod locks;
mod pictures;
#[allow(dead_code)]
mod readme;
mod reports;
mod search_textbook;
mod small;
mod stories;
mod synod;
mod textbook;
