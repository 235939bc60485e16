//! Crash-consistency tests for your own Raft driver, storage and state machine.
//!
//! Raft remembers only what its driver stores. A test on a real file system does not find a missing
//! sync, because that file system never loses a write. Here the driver runs among honest peers on
//! simulated storage, loses power in every operation, and is restarted. It is then checked for the
//! vote that it gave, the term that it used and the entries that it acknowledged. Only its messages
//! count, never what it reports about itself, so any driver can be tested:
//!
//! - implement [`Rig`] for your driver, or [`Store`] for its journal alone ([`Driver`] is then the
//!   loop around it); for a `Disk` of `raft-driver`, use [`WithDisk`];
//! - run it on [`Files`], on a [`Flash`], or on a [`Medium`] of your own;
//! - call [`examine`](examine()). A [`Breach`] names the violated [`Duty`], the evidence and the
//!   crash point, and [`replay`] reproduces it.
//!
//! [`Journal`] is a store that passes. A [`Flaw`] injects one bug. [`examine_state`] checks that a
//! state machine is deterministic.
//!
//! # Limits
//!
//! One node of three is under test. A run has at most one power cut (and one more during the
//! restart), one failed operation or one flipped bit. Power is cut between operations and inside
//! one. Storage that reorders writes is tried with every subset of up to six operations, and beyond
//! that with prefixes.
//!
//! Not tested are two processes on the same storage, storage that lies about syncs, and corruption
//! of the latest record if the driver declares that it cannot tell that from a torn write. Nor is
//! the repair of a corrupt node, which is the operator's job: remove that incarnation, wait until
//! the removal is committed, wipe the node, and add it again.
//!
#![doc = include_str!("../../CONTRACT.md")]

mod application;
mod ask;
mod disk;
mod driver;
mod duty;
mod examine;
mod fault_model;
mod files;
mod flash;
mod flaw;
mod history;
mod journal;
mod power;
mod rig;
mod stage;
mod state;
mod witness;

pub use application::{Application, checksum};
pub use disk::{Applied, WithDisk};
pub use driver::{Driver, Machine, Store};
pub use duty::{Blow, Breach, Duty, Point};
pub use examine::{Options, Report, examine, replay};
pub use fault_model::{Failed, Fate, Fault, Medium, Rest, Torn, cuts};
pub use files::Files;
pub use flash::Flash;
pub use flaw::Flaw;
pub use history::History;
pub use journal::Journal;
pub use rig::{Begin, FRAME_BYTES_MAX, Input, MEMBERS_MAX, Refusal, Rig, WINDOW_BYTES};
pub use state::{Difference, Kind, examine_state};
