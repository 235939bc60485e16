//! Access to a sender and its receivers at once, for frames that borrow from the sender's log.

/// All nodes of a cluster but one.
pub(crate) struct Others<'a, T> {
    before: &'a mut [T],
    after: &'a mut [T],
}

impl<'a, T> Others<'a, T> {
    /// The node at `at`, and the others.
    pub(crate) fn split(nodes: &'a mut [T], at: usize) -> (&'a mut T, Self) {
        let (before, rest) = nodes.split_at_mut(at);
        let (node, after) = rest.split_first_mut().expect("a node of the cluster");
        (node, Self { before, after })
    }

    /// The node at this position in the whole cluster.
    pub(crate) fn node(&mut self, at: usize) -> &mut T {
        match at.checked_sub(self.before.len() + 1) {
            Some(at) => &mut self.after[at],
            None => &mut self.before[at],
        }
    }
}
