//! `raft_driver::Node` was released without its last parameter `P`, which defaults to Raft.
//!
//! `xtask/src/compat/defaulted.rs` compares its API without the bounds on `P`. That is sound only
//! if the default meets them wherever the released bounds hold, which this module proves.

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};

use raft_core::Raft;
use raft_driver::{Disk, Node, Place, State};

/// Fails to compile unless the node has each trait whenever its released parameters have it.
macro_rules! assert_inherited {
    ($($bound:ident),+) => {$(
        const _: () = {
            const fn holds<T: $bound>() {}
            const fn node<S: $bound, D: $bound, C: $bound, B: $bound, W: $bound, const N: usize, const F: usize>() {
                holds::<Node<S, D, C, B, W, N, F>>();
            }
            node::<(), (), (), (), (), 5, 256>();
        };
    )+};
}

assert_inherited!(Clone, Debug, Send, Sync, Unpin, RefUnwindSafe, UnwindSafe);

/// Fails to compile unless the released bounds give the node its methods, with Raft as `P`.
pub fn methods<S, D, C, B, W, const N: usize, const F: usize>(
    node: &Node<S, D, C, B, W, N, F>,
) -> Option<&Raft<B, N>>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
{
    node.raft()
}
