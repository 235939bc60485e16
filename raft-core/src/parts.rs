//! What a small device can leave out of the machine: parts of the protocol. Three are features of Cargo, on by default.
//!
//! The code of a part stays where it belongs and is compiled in every build, so that none can rot. At the few places where
//! one begins it asks these constants, and the compiler drops whatever only stood behind them.
//!
//! A member without a part is one that never uses it. What its own application asks is refused with an error that says so;
//! what another member asks is not answered, as by one that is away. The one thing that it cannot pass over is a
//! configuration with witnesses: it refuses to take that, and every entry after it.
//!
//! The other parts are no features, because the first release has them without any. The owner of the program leaves one out with a
//! flag of the compiler, such as `--cfg raft_core_no_lanes`, and no other crate in the build can decide that.
//!
//! Constants, not conditional compilation, make the public functions the same in every build, and two runs of the tests
//! cover both ends. Price: errors that only a build without the part returns. What each saves stands in `docs/sizing.md`.
//! The rest (elections, replication, membership, snapshots) no group can do without.

/// Reads without a log entry, under a lease or not, for this node and for others that ask it.
pub(crate) const READS: bool = cfg!(feature = "reads");
/// Falling silent with an idle group.
pub(crate) const QUIET: bool = cfg!(feature = "quiet");
/// Being a witness, or having one in the group.
pub(crate) const WITNESSES: bool = cfg!(feature = "witnesses");
/// The straight way of the frequent frames (`node/lane.rs`).
pub(crate) const LANES: bool = !cfg!(raft_core_no_lanes);
/// Events. Without them `poll_event` has none, so the application does not hear of proposals that were lost.
pub(crate) const EVENTS: bool = !cfg!(raft_core_no_events);
/// Handing over the office, and taking it over. Without it a transfer fails at once.
pub(crate) const TRANSFER: bool = !cfg!(raft_core_no_transfer);
/// Lent entries, and compaction that waits. Without them both settings are ignored, and a member that lags gets the snapshot.
pub(crate) const LENDING: bool = !cfg!(raft_core_no_lending);
