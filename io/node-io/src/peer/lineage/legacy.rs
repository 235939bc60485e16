//! The lineages of release 5, which stores no decision between successor and copy.
//!
//! `Lineage::new` makes such a lineage, and says how its nodes are judged. An upgraded node decides
//! it at its start, if it can.
//!
//! Release 5 knows the lines of a lineage up to `grown`. It skips the lines `copies` and
//! `original`, and so reads a copy as a cluster that has replaced nothing.

use super::{Claim, Lineage, Predecessor, Stage};
use crate::ClusterId;
use crate::peer::{Inquiry, Intent, Objection};

/// The rules of release 5, for a lineage that has no intent. They also judge a stored proposal
/// without a stated intent.
pub(super) struct Undecided<'a>(pub(super) &'a Lineage);

impl Undecided<'_> {
    /// Whether a member that announces this address acts as a successor. Old members reach a node
    /// without an address only at theirs.
    pub(super) fn is_successor_at(&self, address: &str) -> bool {
        let is_listed = self.0.addresses.iter().any(|listed| listed == address);
        self.0.is_explicit || is_listed || address.is_empty()
    }

    /// Whether the cluster, whose members have these addresses, has replaced its predecessor.
    pub(super) fn has_taken_over(&self, members: &[String]) -> bool {
        let is_successor = |address: &String| !address.is_empty() && self.is_successor_at(address);
        self.0.is_explicit || members.iter().any(is_successor)
    }

    /// As [`Lineage::decide`], for a cluster that exists already.
    pub(super) fn decide(
        &self,
        claim: &Claim,
        stated: Option<Intent>,
        inquiry: &mut dyn Inquiry,
    ) -> Result<Lineage, Objection> {
        let lineage = self.0;
        if stated.is_none() && is_ambiguous(lineage) {
            return Ok(lineage.clone());
        }

        let mut intent = lineage.choose_intent(claim, stated, inquiry)?;
        if intent == Intent::Successor {
            match lineage.ask_old_members(claim, inquiry) {
                Ok(()) => {}
                // The handshake settles it with its rival, and an unknown listener is no reason to
                // take its role away.
                Err(Objection::Rival { .. } | Objection::Unidentified { .. }) => {}
                // It has been running beside the original, and an upgrade must not end either.
                Err(_) if lineage.has_grown && stated.is_none() => intent = Intent::Copy,
                Err(objection) => return Err(objection),
            }
        }
        Ok(lineage.decided(intent, stated))
    }
}

impl Lineage {
    /// The lineage of a cluster that is created now. `backup` identifies the file that it begins
    /// with, as in [`Settings::backup`](crate::peer::Settings::backup).
    ///
    /// It has no intent, like a lineage of release 5, so its nodes are judged at each handshake.
    /// They count as a successor's if they answer a dial at an address of the predecessor, or have
    /// been told to [replace](Self::replace_explicitly) it. Prefer [`propose`](Self::propose).
    pub fn new(cluster: ClusterId, backup: Option<u64>, predecessor: Option<Predecessor>) -> Self {
        Self {
            backup,
            ..Self::from_predecessor(cluster, predecessor, Stage::Legacy)
        }
    }

    /// Makes the members dial the predecessor's addresses, and stop its members there. A cluster at
    /// new addresses is otherwise a copy, and stops no other.
    pub fn replace_explicitly(&mut self) {
        self.is_explicit = true;
    }

    /// Whether this lineage stops no node when it comes in a hello. Release 5 goes by addresses,
    /// and only an answer proves that a peer is at the address that it names.
    pub(in crate::peer) const fn is_unproven_legacy(&self) -> bool {
        self.intent().is_none() && !self.is_explicit
    }
}

/// Whether release 5 has stored this lineage in a second recovery. It then names the original even
/// if the cluster in between was only a copy, and nothing tells the two cases apart.
fn is_ambiguous(lineage: &Lineage) -> bool {
    lineage.stage == Stage::Legacy && !lineage.is_explicit && lineage.replaced.len() > 1
}

/// Before a recovery inherits from `earlier`: drops the ancestors that may still be in production.
pub(super) fn drop_doubtful_ancestors(earlier: &mut Lineage) {
    if is_ambiguous(earlier) {
        earlier.replaced.truncate(1);
    }
}

/// Asks the operator to state the intent of a lineage that cannot be decided without it.
pub(super) fn warn_if_ambiguous(lineage: &Lineage) {
    if is_ambiguous(lineage) {
        crate::log!(
            warn,
            "release 5 has not recorded whether this cluster is a copy; restart one node with \
             `--as copy` if it comes from a drill, or `--as successor` if it has replaced the original"
        );
    }
}

/// Puts a successor's own address first in the lineage of its greeting. Release 5 takes a node for
/// a successor's only if its address is listed.
pub(super) fn list_own_address(announced: &mut Lineage, address: &str) {
    let is_listed = announced.addresses.iter().any(|old| old == address);
    if announced.intent() == Some(Intent::Successor) && !is_listed {
        let old = std::mem::take(&mut announced.addresses);
        announced.extend(&[], &[address.to_owned()]);
        announced.extend(&[], &old);
    }
}
