//! All tests of the driver, as one program.

mod admission;
mod amnesia;
mod contract;
mod directories;
mod files;
mod forwarding;
mod letters;
mod lines;
mod members;
mod outcomes;
mod snapshots;
mod stored;
mod upgrade;
mod waiting;
mod wire;
mod world;
mod wrong_clock;
