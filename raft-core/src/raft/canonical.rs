//! The canonical form of a [`Raft`] node: its state without the details that cannot affect the
//! protocol, see [`crate::canonical`].

use super::Raft;
use crate::canonical::{Form, Names};

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Writes this node's canonical form, by calling `word` with one `u64` at a time. The form is
    /// meant for model checking and for comparing nodes with different histories.
    ///
    /// Nodes in equivalent states have equal forms, regardless of their clocks and counters, and of
    /// their ids if `names` renames them. Takes O(members² + log window).
    ///
    /// ```
    /// # use clocks::{Duration, Instant};
    /// # use quorum::NodeId;
    /// use raft_core::canonical::AsTheyAre;
    /// use raft_core::{Config, Raft};
    ///
    /// let form = |now: Instant| {
    ///     let config = Config::builder(NodeId::new(1)).build().unwrap();
    ///     let raft = Raft::<_, 3>::found(config, vec![0; 4096], 7, now).unwrap();
    ///     let mut words = Vec::new();
    ///     raft.canonical(&AsTheyAre, &mut |word| words.push(word));
    ///     words
    /// };
    /// let later = Instant::ZERO.saturating_add(Duration::from_millis(5));
    /// assert_eq!(form(Instant::ZERO), form(later));
    /// ```
    #[doc(hidden)]
    pub fn canonical(&self, names: &dyn Names, word: &mut dyn FnMut(u64)) {
        let mut form = Form { names, word };
        self.view().canonical(self.memory.as_ref(), &mut form);
    }
}
