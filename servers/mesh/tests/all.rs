//! All tests of mesh, in one program.

mod journal;
mod locate;
mod node;
mod processes;
mod stored;
mod wire;
