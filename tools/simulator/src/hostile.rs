//! Byzantine input for one Raft node: structure-aware fuzzing of its messages and stored records.
//!
//! A Raft library that trusts its peers crashes on the first bad message: a commit index beyond the
//! log, an entry without a predecessor, an index near overflow. Byte-level fuzzing rarely gets that
//! far, because almost no input decodes. Here messages are well formed, and each field is
//! [generated](draw) adversarially. The node begins in one of about twenty [start states](opening).
//! Messages are interleaved with timeouts, failed writes, proposals, reads, leadership transfers,
//! compactions and restarts from corrupt journals. After each input the [rules] are checked: the
//! invariants that a node can keep whatever its peers send.
//!
//! A seed determines an [episode]. A failing one is [shrunk](mod@shrink) to the few inputs that it
//! needs, and printed with the command that replays it.
//!
//! An episode clones two kilobytes and does not allocate unless it keeps a journal. Cheap rules are
//! checked after every input. `check_invariants` and the survival of all committed entries are
//! checked at the end of each episode, and after every input in one episode out of 32. Agreement
//! among *correct* nodes is left to the cluster simulation.

mod begun;
pub mod draw;
pub mod episode;
pub mod input;
mod local_input;
pub mod opening;
pub mod past;
pub mod quietly;
pub mod rules;
pub mod shrink;
pub mod subject;
pub mod traitor;

pub use begun::Begun;
pub use episode::{Failure, Manner, Sabotage, Stage, Tally};
pub use rules::{Broken, Rule};
pub use shrink::{Shrunk, shrink};
