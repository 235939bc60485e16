//! Tests of the demo as users run it, and of the same processes under fault injection.

mod books;
mod demo;
mod processes;
mod stored;
