//! All tests of mesh, in one program.

mod journal;
mod node;
mod processes;
