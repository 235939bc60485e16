//! How many nodes serve a hot key, and which of them serves a read.
//!
//! [`HotKeys`] counts requests to find the keys that would overload a single node. Such a key is
//! copied to several nodes, whose number is its *width*. The caller decides that number with
//! [`HotKeys::width`], and routes each read with [`reader`].

use super::HotKeys;
use crate::{Identifier, Key, hash};

impl<const N: usize> HotKeys<N> {
    /// How many nodes, out of `nodes`, should serve `key`. `width` is how many serve it now.
    ///
    /// They are the first nodes of its [preference list](crate::replicas::Candidates::preferred).
    /// Pass a `width` of 1 for a key that is not spread yet.
    ///
    /// The result is a power of two, or all nodes. A node's fair share is the total of all requests
    /// divided by `nodes`. The width doubles until this key's requests per serving node are at most
    /// one fair share. It halves only if they would then be at most half a fair share, so that it
    /// does not oscillate. The decision uses the lower bound on the key's requests, `requests_min`.
    #[must_use]
    pub fn width(&self, key: Key, nodes: usize, width: usize) -> usize {
        let total = u128::from(self.total());
        // `key_load / total` is the key's load in fair shares. The comparisons multiply by `total`
        // instead of dividing.
        let key_load = u128::from(self.requests(key).requests_min).saturating_mul(nodes as u128);

        let rounded_up = width.min(nodes).max(1).checked_next_power_of_two();
        let mut width = rounded_up.unwrap_or(nodes);
        while width < nodes && key_load > total.saturating_mul(width as u128) {
            width = width.saturating_mul(2);
        }
        // At half the width, each node would have `2 * key_load / (total * width)` fair shares.
        // Requiring that to be at most a half gives the factor of 4.
        while width > 1 && key_load.saturating_mul(4) <= total.saturating_mul(width as u128) {
            width /= 2;
        }
        width.min(nodes).max(1)
    }
}

/// The node of `nodes` that serves the reads of `client`, or `None` if `nodes` is empty.
///
/// `client` may identify a client, a connection or a request. Clients are spread evenly, and each
/// always gets the same node. Adding a node moves only the clients that go to it, and removing one
/// moves only its own `[Thaler98]`.
///
/// ```
/// use hashring::hot::reader;
///
/// let (narrow, wide) = ([11_u16, 21], [11, 21, 31]);
/// for client in 0..100 {
///     let (before, after) = (reader(&narrow, client), reader(&wide, client));
///     assert!(after == before || after == Some(31));
/// }
/// ```
#[must_use]
#[doc(alias = "serving_node")]
pub fn reader<I: Identifier>(nodes: &[I], client: u64) -> Option<I> {
    // This is rendezvous hashing, with the client as the key.
    let client = hash::mix64(client);
    let score = |node: I| hash::mix64(client ^ hash::mix64(node.into()));
    // If two scores are equal, the smaller identifier wins.
    let by_score = |one: &I, other: &I| score(*one).cmp(&score(*other)).then(other.cmp(one));
    nodes.iter().copied().max_by(by_score)
}
