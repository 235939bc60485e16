//! The lineages of release 5, which stores no decision between successor and copy.
//!
//! The nodes of such a cluster are judged at each handshake. They count as a successor's if they
//! answer a dial at an address of the predecessor, or if the operator has named the cluster that
//! they replace. An upgraded node decides the lineage at its start, if it can.

use super::{Claim, Lineage, Stage};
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
