//! Which optional parts of the protocol this build includes. Firmware can leave them out to save
//! flash.
//!
//! Each part is guarded by a constant, not by `#[cfg]`, and the optimiser drops the unused code. So
//! all code is compiled in every build, the public API is always the same, and two test runs cover
//! the builds with all parts and with none. In return, every build has some error variants that
//! only reduced builds produce. `docs/flash-and-ram.md` lists the savings.
//!
//! If a part is left out, local calls that need it fail with an error that says so. Requests from
//! peers that need it are ignored, as if the node were down. A configuration with witnesses cannot
//! be ignored, so a node without that part refuses the entry and all later ones.
//!
//! Three parts are default Cargo features. The others are left out by compiler flags such as
//! `--cfg raft_core_no_events`. Only the final program can set those, not a dependency.
//!
//! Features only add, so the two switches that leave out several parts at once are variables of the
//! compiler's environment. They override the features, and no dependency can set them either.

/// The small build, which `drivers/raft-driver/small.toml` selects.
const SMALL: bool = is_set(option_env!("QUORATE_SMALL"));
/// Only the async runner uses this crate, so what it never calls is left out. The CMake build of
/// raft-c sets this.
const RUNNER_ONLY: bool = SMALL || is_set(option_env!("QUORATE_RUNNER_ONLY"));

const fn is_set(variable: Option<&str>) -> bool {
    matches!(variable, Some(value) if matches!(value.as_bytes(), b"1"))
}

/// ReadIndex and lease reads, for this node and on behalf of others.
pub(crate) const READS: bool = cfg!(feature = "reads");
/// Lease reads. Without them every read takes a round of ReadIndex.
pub(crate) const LEASES: bool = READS && !RUNNER_ONLY;
/// Quiescence of an idle group.
pub(crate) const QUIESCENCE: bool = cfg!(feature = "quiet") && !SMALL;
/// Being a witness, or having one in the group. The runner needs the second if it has taken over
/// the group of a `Node`.
pub(crate) const WITNESSES: bool = cfg!(feature = "witnesses") && !SMALL;
/// The fast path for steady-state replication (`node/fast_path.rs`). The compiler flag calls it
/// "lanes".
pub(crate) const FAST_PATH: bool = !cfg!(raft_core_no_lanes) && !SMALL;
/// Events. Without them `poll_event` returns `None`, so lost proposals are not reported.
pub(crate) const EVENTS: bool = !cfg!(raft_core_no_events);
/// Leadership transfer, as leader and as target. Without it a transfer fails at once.
pub(crate) const TRANSFER: bool = !cfg!(raft_core_no_transfer);
/// Two aids for a lagging member: serving it compacted entries from storage ("lending"), and
/// delaying compaction while it catches up. Without them both settings are ignored, and a lagging
/// member gets the snapshot.
pub(crate) const CATCH_UP: bool = !cfg!(raft_core_no_lending);
/// The first of those two aids.
pub(crate) const LENDING: bool = CATCH_UP && !RUNNER_ONLY;
