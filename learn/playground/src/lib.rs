//! A group of real nodes for a page: the page says a line, the answer is a line of JSON.
//!
//! A [`Story`] is all that a situation depends on: how many nodes, a seed, and what the visitor did when. Going back is playing
//! again from the beginning, and a link carries the whole situation. The page decides nothing.

mod causes;
mod deed;
mod door;
mod film;
mod group;
mod json;
mod news;
mod paxos;
mod perform;
mod play;
mod raft;
mod rings;
mod situations;
mod story;
mod version;

pub use deed::Deed;
pub use play::Play;
pub use story::{Kind, Story};
