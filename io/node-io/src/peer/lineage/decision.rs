//! Decides whether a new cluster is a successor or a copy, and whether it may be created.
//!
//! A program [proposes](Lineage::propose) a lineage, and has it [decided](Lineage::decide) before
//! it changes any data. If a separate command prepares the directory, that command stores the
//! [postponed](Lineage::postpone) proposal, because addresses may change and old members may return
//! before the first start. Every start calls [`Lineage::review`].
//!
//! A new cluster needs a stated intent. Releases up to 8 have also stored lineages without one, and
//! only for those is the intent inferred from addresses.

use std::io;
use std::net::SocketAddr;

use super::legacy::{self, Undecided};
use super::{Lineage, Predecessor, Stage};
use crate::peer::{Answer, Inquiry, Intent, Objection, Succession};
use crate::{ClusterId, Directory};

/// What the operator has said about a new cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Claim {
    /// The stated intent. A new cluster needs it, or [`replace`](Self::replace).
    pub intent: Option<Intent>,
    /// Makes the cluster a successor of this one, even while that runs.
    pub replace: Option<ClusterId>,
    /// The addresses that this node announces, to peers and to clients.
    pub own: Vec<String>,
    /// The addresses of the other initial members.
    pub listed: Vec<String>,
    /// Old members reach this node in place of one of theirs, although no address shows that. It
    /// is for a transport that routes by node id, and counts only where the intent is inferred.
    pub is_in_place: bool,
}

impl Claim {
    /// The claim of a node that announces the addresses `own`.
    pub fn new(intent: Option<Intent>, own: impl IntoIterator<Item = String>) -> Self {
        Self {
            intent,
            own: own.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// The facts that only the decision needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Proposal {
    /// The intent that the operator has stated for a postponed decision.
    pub(super) stated: Option<Intent>,
    /// All addresses of the predecessor, without those of the clusters that it had replaced.
    pub(super) places: Vec<String>,
    /// [`Claim::listed`] of a postponed decision.
    pub(super) listed: Vec<String>,
}

impl Lineage {
    /// The lineage of a cluster that is about to be created from `predecessor`. It has no effect
    /// until it is [decided](Self::decide) and [assigned](Self::assign).
    pub fn propose(predecessor: Option<Predecessor>) -> Self {
        let places = predecessor
            .iter()
            .flat_map(|old| old.addresses.clone())
            .collect();
        let proposal = Proposal {
            places,
            ..Proposal::default()
        };
        Self::from_predecessor(predecessor, proposal)
    }

    /// Tells a proposal of further addresses of the predecessor, such as those for clients. They
    /// are compared with the new cluster's, and never dialled.
    pub fn add_aliases(&mut self, addresses: impl IntoIterator<Item = String>) {
        if let Stage::Proposed(proposal) = &mut self.stage {
            proposal.places.extend(addresses);
        }
    }

    /// Names the new cluster, and the [backup](crate::peer::Settings::backup) that it begins with.
    #[must_use]
    pub fn assign(self, cluster: ClusterId, backup: Option<u64>) -> Self {
        Self {
            cluster,
            backup,
            ..self
        }
    }

    /// Keeps the claim in a proposal, so that the first start can decide with its own addresses.
    ///
    /// # Errors
    ///
    /// The claim states no intent.
    pub fn postpone(&mut self, claim: &Claim) -> Result<(), Objection> {
        let stated = claim.replace.map(|_| Intent::Successor).or(claim.intent);
        let stated = stated.ok_or(Objection::Unstated)?;
        if let Stage::Proposed(proposal) = &mut self.stage {
            proposal.listed.clone_from(&claim.listed);
            proposal.stated = Some(stated);
            self.is_explicit = claim.replace.is_some();
        }
        Ok(())
    }

    /// Returns the lineage as a successor's or a copy's. Before a cluster becomes a successor, this
    /// asks at all addresses of the old members. It stores nothing, so a dry run can call it.
    ///
    /// A decided lineage stays as it is, and nobody is asked. Only an inferred copy can still be
    /// confirmed, or promoted to a successor. A lineage that release 5 has stored in a second
    /// recovery stays undecided until a claim states its intent.
    ///
    /// # Errors
    ///
    /// The cluster must not be created or promoted, or a proposal has no stated intent.
    pub fn decide(&self, claim: &Claim, inquiry: &mut dyn Inquiry) -> Result<Self, Objection> {
        if self.is_proposal() && self.stated_intent(claim)?.is_none() {
            return Err(Objection::Unstated);
        }
        self.decide_or_infer(claim, inquiry)
    }

    /// As [`decide`](Self::decide), for a stored lineage, which may have no intent.
    fn decide_or_infer(&self, claim: &Claim, inquiry: &mut dyn Inquiry) -> Result<Self, Objection> {
        let stated = self.stated_intent(claim)?;
        match self.stage {
            Stage::Proposed(_) => {}
            Stage::Decided { intent, .. } => match stated {
                Some(_) if self.is_inferred_copy() => {}
                Some(stated) if stated != intent => return Err(Objection::Contradicts(intent)),
                Some(_) | None => return Ok(self.clone()),
            },
            Stage::Legacy => return Undecided(self).decide(claim, stated, inquiry),
        }

        let intent = self.choose_intent(claim, stated, inquiry)?;
        if intent == Intent::Successor {
            self.ask_old_members(claim, inquiry)?;
        }
        Ok(self.decided(intent, stated))
    }

    /// The stated intent, or else the one that the addresses suggest. A new copy must have no
    /// address of the original.
    pub(super) fn choose_intent(
        &self,
        claim: &Claim,
        stated: Option<Intent>,
        inquiry: &mut dyn Inquiry,
    ) -> Result<Intent, Objection> {
        let (new, old) = (self.new_addresses(claim), self.old_addresses());
        match stated {
            Some(Intent::Copy) if self.is_proposal() => match shared_address(&new, &old, inquiry) {
                Some(address) => Err(Objection::OriginalAddress { address }),
                None => Ok(Intent::Copy),
            },
            Some(intent) => Ok(intent),
            None if claim.is_in_place || shared_address(&new, &old, inquiry).is_some() => {
                Ok(Intent::Successor)
            }
            None => Ok(Intent::Copy),
        }
    }

    /// This lineage after the decision for `intent`.
    pub(super) fn decided(&self, intent: Intent, stated: Option<Intent>) -> Self {
        let is_inferred = stated.is_none();
        let mut decided = Self {
            stage: Stage::Decided {
                intent,
                is_inferred,
            },
            is_explicit: false,
            ..self.clone()
        };
        // Only an inferred copy may have to ask again.
        if !decided.is_inferred_copy() {
            decided.federation.neighbours.clear();
        }
        decided
    }

    const fn proposal(&self) -> Option<&Proposal> {
        match &self.stage {
            Stage::Proposed(proposal) => Some(proposal),
            Stage::Decided { .. } | Stage::Legacy => None,
        }
    }

    /// The addresses of the new cluster.
    fn new_addresses<'a>(&'a self, claim: &'a Claim) -> Vec<&'a String> {
        let postponed = self
            .proposal()
            .into_iter()
            .flat_map(|proposal| &proposal.listed);
        claim
            .own
            .iter()
            .chain(&claim.listed)
            .chain(postponed)
            .collect()
    }

    /// The addresses of the predecessor, and of the other clusters of its federation.
    fn old_addresses(&self) -> Vec<String> {
        let places = self
            .proposal()
            .map_or(&self.addresses, |proposal| &proposal.places);
        let neighbours = self
            .federation
            .neighbours
            .iter()
            .map(|(_, address)| address);
        places.iter().chain(neighbours).cloned().collect()
    }

    /// The intent that the operator has stated, now or for a postponed decision.
    fn stated_intent(&self, claim: &Claim) -> Result<Option<Intent>, Objection> {
        match (claim.replace, claim.intent) {
            (Some(named), _) if !self.replaces(named) => {
                let found = self.predecessor();
                Err(Objection::OtherCluster { named, found })
            }
            (Some(_), Some(Intent::Copy)) => Err(Objection::Contradicts(Intent::Copy)),
            (Some(_), _) => Ok(Some(Intent::Successor)),
            (None, Some(intent)) => Ok(Some(intent)),
            (None, None) if self.is_explicit => Ok(Some(Intent::Successor)),
            (None, None) => Ok(self.proposal().and_then(|proposal| proposal.stated)),
        }
    }

    /// Fails if a voter of a cluster that this one would stop answers, or another successor.
    pub(super) fn ask_old_members(
        &self,
        claim: &Claim,
        inquiry: &mut dyn Inquiry,
    ) -> Result<(), Objection> {
        let new = self.new_addresses(claim);
        let is_forced = claim.replace.is_some() || self.is_explicit;
        let mut own_clusters = vec![self.cluster];
        let mut rivals = Vec::new();
        let mut unidentified = None;

        for (address, answer) in inquiry.ask(&self.addresses) {
            let is_new = shared_address(&new, std::slice::from_ref(&address), inquiry).is_some();
            let (cluster, node, is_old) = match answer {
                // A proxy in front of a new member may be waiting for that member.
                Answer::Silent if is_new => continue,
                Answer::Silent | Answer::Locked => {
                    unidentified.get_or_insert(Objection::Unidentified { address });
                    continue;
                }
                Answer::Earlier(cluster) => (cluster, None, self.replaces(cluster)),
                Answer::Node(peer) => {
                    if let Some(theirs) = peer.own_lineage()
                        && theirs.is_successor_at(&peer.address)
                        && theirs.replaced.iter().any(|old| self.replaces(*old))
                        && !self.replaces_peer(&peer)
                    {
                        // A member that has lost its disk repeats its restore, and rejoins.
                        if claim.listed.contains(&peer.address) {
                            own_clusters.push(theirs.cluster);
                        }
                        rivals.push((theirs.cluster, address.clone()));
                    }
                    match peer.identity.cluster.filter(|_| !peer.is_learner) {
                        Some(cluster) => (cluster, Some(peer.node()), self.replaces_peer(&peer)),
                        None => continue,
                    }
                }
            };
            if is_old && !is_forced {
                return Err(Objection::Running {
                    cluster,
                    node,
                    address,
                });
            }
        }
        if !is_forced {
            self.ask_neighbours(inquiry)?;
        }

        let rival = rivals
            .into_iter()
            .find(|(cluster, _)| !own_clusters.contains(cluster));
        let rival = rival.map(|(cluster, address)| Objection::Rival { cluster, address });
        rival
            .or(unidentified.filter(|_| !is_forced))
            .map_or(Ok(()), Err)
    }

    /// For the dry run of a restore, after [`decide`](Self::decide): fails if a member of a cluster
    /// answers at one of the `addresses` of the new members.
    ///
    /// The decision tolerates such a member, because a node that has lost its disk repeats its
    /// restore, and rejoins. An operator who restores one machine after the other would likewise
    /// rejoin at each, and restore nothing.
    ///
    /// # Errors
    ///
    /// [`Objection::Running`] names the member.
    pub fn check_vacant(
        &self,
        claim: &Claim,
        addresses: &[String],
        inquiry: &mut dyn Inquiry,
    ) -> Result<(), Objection> {
        for (address, answer) in inquiry.ask(addresses) {
            let (cluster, node, is_old, is_learner) = match answer {
                Answer::Node(peer) => {
                    let Some(cluster) = peer.identity.cluster else {
                        continue;
                    };
                    let is_old = self.replaces_peer(&peer);
                    (cluster, Some(peer.node()), is_old, peer.is_learner)
                }
                Answer::Earlier(cluster) => (cluster, None, self.replaces(cluster), false),
                Answer::Locked | Answer::Silent => continue,
            };
            // A successor stops these members, so no node can rejoin them.
            let is_stopped = is_old && !self.is_copy() && (is_learner || claim.replace.is_some());
            if !is_stopped {
                return Err(Objection::Running {
                    cluster,
                    node,
                    address,
                });
            }
        }
        Ok(())
    }

    /// [Decides](Self::decide_at_start) and stores the lineage in the directory of a member of
    /// `cluster`. Call it at each start, before the node listens. Returns `None` for an ordinary
    /// cluster, and for one that stays undecided.
    ///
    /// If neither the lineage nor the claim has an intent, a cluster at an address of its
    /// predecessor is a successor, and any other is a copy.
    ///
    /// # Errors
    ///
    /// The directory has failed, or there is an [objection](Objection::of).
    pub fn review(
        directory: &mut dyn Directory,
        cluster: ClusterId,
        claim: &Claim,
        inquiry: &mut dyn Inquiry,
    ) -> io::Result<Option<Succession>> {
        let Some(stored) = Self::load(directory)?.filter(|stored| stored.cluster == cluster) else {
            return Ok(None);
        };
        let is_stated_copy = stored.is_copy() && !stored.is_inferred();
        if is_stated_copy && stored.stated_intent(claim)? == Some(Intent::Successor) {
            return Err(Objection::Contradicts(Intent::Copy).into());
        }
        let decided = stored.decide_or_infer(claim, inquiry);
        let decided = stored.heed_refusals(directory, claim, decided)?;
        if decided != stored {
            decided.overwrite(directory)?;
        }
        legacy::warn_if_ambiguous(&decided);
        Ok(decided.succession())
    }
}

/// One of the `new` addresses that is also among the `old` ones. Equal names match without a
/// lookup. Wildcards and failed lookups match nothing.
fn shared_address(new: &[&String], old: &[String], inquiry: &mut dyn Inquiry) -> Option<String> {
    let is_specific = |socket: &SocketAddr| !socket.ip().is_unspecified() && socket.port() != 0;
    let is_name =
        |name: &&String| !name.is_empty() && name.parse().ok().as_ref().is_none_or(is_specific);
    let mut new = new.iter().copied().filter(is_name);
    if let Some(equal) = new.clone().find(|name| old.contains(name)) {
        return Some(equal.clone());
    }

    let old = old
        .iter()
        .filter(is_name)
        .flat_map(|name| inquiry.look_up(name));
    let old: Vec<SocketAddr> = old.filter(is_specific).collect();
    let is_old = |name: &&String| {
        inquiry
            .look_up(name)
            .iter()
            .any(|socket| old.contains(socket))
    };
    new.find(is_old).cloned()
}
