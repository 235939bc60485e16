//! All tests of this crate, in one program.

mod can;
mod congestion;
mod executor;
mod fragments;
mod incarnations;
mod lora;
mod sealed;
mod serial;
mod specimens;
mod stacked;
mod udp;
