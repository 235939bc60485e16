//! All tests of mesh, in one program.

mod journal;
mod locate;
mod network;
mod node;
mod processes;
mod stored;
mod wire;
