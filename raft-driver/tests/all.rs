//! All tests of the driver, as one program.

mod admission;
mod contract;
mod files;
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
