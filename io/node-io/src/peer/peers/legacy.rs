//! The probes of a successor at nodes of release 5.
//!
//! A node of release 5 ignores a successor that has dialled it, unless the lineage is explicit. So
//! a successor repeats its probe in that form where a replaced node has answered and not stopped.

use std::collections::BTreeSet;

use super::State;
use crate::peer::Greeting;

/// The part of a node's `State` that exists for peers of earlier releases.
#[derive(Debug, Default)]
pub(super) struct OldPeers {
    /// The probed addresses at which a replaced node has answered and not stopped. The next probe
    /// there is explicit. No other is, since it would stop a sibling too.
    unconvinced: BTreeSet<String>,
}

impl State {
    /// Makes the `hello` of a probe explicit, if the previous one has not stopped the node at
    /// `address`.
    pub(in crate::peer) fn adapt_legacy_probe(&mut self, address: &str, hello: &mut Greeting) {
        if let Some(lineage) = &mut hello.lineage {
            lineage.is_explicit |= self.old_peers.unconvinced.remove(address);
        }
    }

    /// Notes the answer to a probe of `address`.
    pub(in crate::peer) fn note_legacy_probe(&mut self, address: &str, peer: &Greeting) {
        if let (Some(theirs), Some(own)) = (peer.identity.cluster, self.own_lineage())
            && own.intent().is_some()
            && !own.is_copy()
            && own.replaces(theirs)
        {
            self.old_peers.unconvinced.insert(address.to_owned());
        }
    }
}
