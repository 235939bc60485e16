//! Bounded model checking: every reachable state of a small cluster.
//!
//! - [`space`] defines a transition system, [`explore`](mod@explore) searches it breadth first, and
//!   [`lasso`] checks liveness.
//! - [`small`] builds the transition system of any [`Process`](crate::Process).

pub mod explore;
pub mod lasso;
mod queue;
mod seen;
pub mod small;
pub mod space;
pub mod table;
