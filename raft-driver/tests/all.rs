//! All tests of the driver, as one program.

mod admission;
mod amnesia;
mod bounds;
mod contract;
mod cuts;
mod directories;
mod files;
mod forwarding;
mod letters;
mod lines;
mod log;
mod members;
mod options;
mod outcomes;
mod peers;
mod read_back;
mod sizes;
mod snapshots;
mod source;
mod stored;
mod upgrade;
mod waiting;
mod wire;
mod world;
mod wrong_clock;
