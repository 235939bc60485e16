//! Runs a group of real nodes for a web page. The page sends a line of text and gets a line of
//! JSON.
//!
//! A story fully determines a run: the node count, a seed, and the visitor's timed actions.
//! Rewinding replays it from the start, and a link encodes all of it. The page itself decides
//! nothing.

mod action;
mod causes;
mod commands;
mod door;
mod export;
mod film;
mod group;
mod json;
mod link;
mod news;
mod paxos;
mod pending;
mod perform;
mod play;
mod raft;
mod rings;
mod scenario;
mod situations;
mod version;
mod violation;

pub use play::Play;
