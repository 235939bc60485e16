//! Which optional parts of the protocol this build includes. Firmware can leave them out to save
//! flash.
//!
//! Each part is guarded by a constant, not by `#[cfg]`, and the optimiser drops the unused code. So
//! all code is compiled in every build, the public API is always the same, and two test runs cover
//! the builds with all parts and with none. The cost is some error variants that only reduced
//! builds return. `docs/sizing.md` lists the savings.
//!
//! A node without a part refuses local calls that need it, with an error that says so, and ignores
//! such requests from peers as if it were down. It cannot ignore a configuration with witnesses, so
//! it refuses that entry and all after it.
//!
//! Three parts are default Cargo features. The others were unconditional in the first release, so
//! they are left out by compiler flags such as `--cfg raft_core_no_events`. Only the final program
//! can set those, not a dependency.

/// ReadIndex and lease reads, for this node and on behalf of others.
pub(crate) const READS: bool = cfg!(feature = "reads");
/// Quiescence of an idle group.
pub(crate) const QUIET: bool = cfg!(feature = "quiet");
/// Being a witness, or having one in the group.
pub(crate) const WITNESSES: bool = cfg!(feature = "witnesses");
/// The fast path for steady-state replication (`node/fast_path.rs`). Its flag says "lanes".
pub(crate) const FAST_PATH: bool = !cfg!(raft_core_no_lanes);
/// Events. Without them `poll_event` returns `None`, so lost proposals are not reported.
pub(crate) const EVENTS: bool = !cfg!(raft_core_no_events);
/// Leadership transfer, as leader and as target. Without it a transfer fails at once.
pub(crate) const TRANSFER: bool = !cfg!(raft_core_no_transfer);
/// Catch-up from storage, and holding compaction. Without them both settings are ignored, and a
/// lagging member gets the snapshot.
pub(crate) const LENDING: bool = !cfg!(raft_core_no_lending);
