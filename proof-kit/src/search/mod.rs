//! Bounded model checking: every reachable state of a small cluster.
//!
//! - [`space`] says what can be explored, [`explore`](mod@explore) explores it breadth first, [`lasso`] finds ways that go round
//!   for ever.
//! - [`small`] makes a space of any [`Process`](crate::Process).

pub mod explore;
pub mod lasso;
mod queue;
mod seen;
pub mod small;
pub mod space;
pub mod table;
