//! Runs the services as real processes. The mishap table runs them through faults.

#![cfg(target_os = "linux")]

mod cluster;
mod keys;
mod locks;
