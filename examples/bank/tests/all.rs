//! The demonstration as people run it, and the same processes in a worse world.

mod books;
mod demo;
mod processes;
mod stored;
