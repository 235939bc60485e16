//! Raft under partial and asymmetric partitions: every permanent link failure of a small cluster.
//!
//! The random simulation draws only a few shapes of partition. Real ones are often partial: a
//! switch that forwards in one direction, or a node that can receive but not send `[Howard20]`.
//! Five nodes have 1,048,576 directed link graphs, or 9,608 up to isomorphism. That is few enough
//! to try them all: with each initial leader, with none, and after some time on another graph.
//! [`graph`] enumerates them, [`group`] runs a cluster on one, and [`judge`] checks that:
//!
//! - if some majority is fully connected in both directions, a command commits within ten election
//!   timeouts, and one leader then stays, whatever the others send;
//! - if no node has two-way links to a majority, nothing commits and the term does not grow;
//! - a leader that cannot hear a majority steps down;
//! - between these cases progress is not guaranteed, but a cluster is stuck only if every node with
//!   two-way links to a majority lacks an entry that it needs to win;
//! - a node with a two-way link to a stable leader receives what it commits.
//!
//! [`report`] counts the graphs by outcome. Delays are fixed, disks are instant, links never heal,
//! and each run has one seed for its timeouts.

pub mod graph;
pub mod group;
pub mod judge;
pub mod report;
pub mod sabotage;
