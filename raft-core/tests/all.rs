//! Nearly all tests of this crate, in one program.

#[macro_use]
extern crate test_tiers;

mod abandoned_writes;
mod accessors;
mod adapter;
mod amnesia;
mod backoff;
mod backups;
mod basics;
mod boundaries;
mod broadcast;
mod broadcast_wire;
mod campaign_timers;
mod canonical;
mod canonical_messages;
#[cfg(feature = "reads")]
mod canonical_reads;
mod capacities;
mod catching_up;
mod compaction;
mod damaged_snapshot;
mod demotion;
mod drafts;
mod event_loop;
mod extremes;
mod failover;
mod flow;
mod found_by_simulation;
mod frames;
mod handshakes;
mod histories_elections;
mod histories_identity;
mod histories_index;
mod histories_membership;
mod histories_replication;
mod histories_restart;
mod histories_time;
mod hold;
mod hostile;
mod invalid_input;
mod invariants;
mod late_transfers;
#[cfg(feature = "reads")]
mod leases;
mod left_out;
mod lending;
mod lending_overwritten;
mod lending_snapshots;
mod lost_frames;
mod memory;
mod model_membership;
mod model_quorum;
#[cfg(feature = "reads")]
mod on_tokio;
mod outcomes;
mod paper_basics;
mod paper_election;
mod paper_replication;
mod paper_safety;
mod paper_timing;
mod priority;
#[cfg(feature = "quiet")]
mod quiet;
#[cfg(feature = "quiet")]
mod quiet_rules;
#[cfg(feature = "reads")]
mod reads;
#[cfg(feature = "reads")]
mod reads_relayed;
#[cfg(feature = "reads")]
mod reads_resolve;
#[cfg(feature = "reads")]
mod reads_rounds;
mod records;
mod recovery;
mod refusals;
mod regressions;
mod removed;
mod resize;
mod rules_group;
mod rules_hostile;
mod rules_log;
mod rules_persist;
mod rules_replies;
mod runs;
mod serde;
#[cfg(feature = "serde")]
mod serde_checks;
mod session;
mod session_capacities;
mod session_model;
mod silent_members;
mod sizing;
mod slow_links;
mod snapshots_late;
mod stored;
mod stored_sessions;
mod support;
mod texts;
mod transfers;
mod vectored;
mod wire;
mod wire_golden;
#[cfg(feature = "witnesses")]
mod witness;
#[cfg(feature = "witnesses")]
mod witness_incarnations;
#[cfg(feature = "witnesses")]
mod witness_limits;
#[cfg(feature = "witnesses")]
mod witness_standstill;
mod wrong_clock;
