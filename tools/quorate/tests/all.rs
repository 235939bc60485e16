//! Runs the program against real nodes and hosts, in this process or in its children.

#![cfg(unix)]

#[macro_use]
extern crate test_tiers;

mod backups;
mod contents;
mod disasters;
mod hosts;
mod life_cycle;
mod namespaces;
mod nodes;
mod recovery;
mod service;
mod socket;
mod support;
