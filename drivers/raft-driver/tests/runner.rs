//! The async runner, under deterministic simulation and on the real links.

mod aging;
mod calls;
mod channel;
mod comparison;
mod devices;
mod faults;
mod first_state;
mod hardware;
mod keys;
mod membership;
mod migration;
mod presets;
mod radio;
mod replacement;
mod reports;
mod resets;
mod sim;
mod starts;
mod states;
mod steady_writes;
mod stops;
mod storage;
mod syncs;
mod technician;
mod versions;
mod wear;
