//! The *lineage* of a restored or recovered cluster: where its data comes from, and so which other
//! clusters must stop when they meet it.
//!
//! The new cluster is a *copy* or the *successor* of the one that its data comes from, the
//! *predecessor*. Two successors of the same cluster are *siblings*. The `peer` module states the
//! rules, and `decision` chooses between copy and successor.
//!
//! The file `lineage` and the handshake have the same lines. Numbers are hexadecimal, and a line
//! that is not known is skipped:
//!
//! ```text
//! cluster ID | backup CHECKSUM | replaces ID... | address ADDRESS... | last TERM INDEX
//! | created MICROSECONDS | explicit | grown | as INTENT | inferred
//! | proposed | place ADDRESS... | listed ADDRESS...
//! ```
//!
//! A copy writes `copies` and `original` in place of `replaces` and `address`.
//!
//! The file `replaced` keeps a node stopped. It has three ids: the node's cluster, the successor,
//! and the node of the successor that this node has met.

mod decision;
mod federation;
mod legacy;
mod refusal;

use std::time::UNIX_EPOCH;

use quorum::NodeId;

use super::greeting::is_plain;
use super::{Intent, Stop, Succession};
use crate::{ClusterId, Directory, Error, file};
pub use decision::Claim;
use decision::Proposal;
use federation::Federation;
use legacy::Undecided;
pub use refusal::forget_refusal;

const FILE: &str = "lineage";
const REPLACED_FILE: &str = "replaced";
/// These limits keep a lineage within the room that a handshake has for it.
const PREDECESSORS_MAX: usize = 8;
const ADDRESS_BYTES_MAX: usize = 4 << 10;

/// The cluster that a backup or a survivor's directory comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Predecessor {
    /// The predecessor's id.
    pub cluster: ClusterId,
    /// The addresses that its members announced.
    pub addresses: Vec<String>,
    /// The term and the index of the last entry that the new cluster has from the predecessor.
    pub last: (u64, u64),
}

/// What a restored or recovered cluster remembers of its origin. Store it at the first node, before
/// the cluster's first record. The other members learn it from their handshakes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lineage {
    /// The cluster that this lineage describes.
    pub(super) cluster: ClusterId,
    /// Identifies the backup that the cluster was restored from, if any.
    pub(super) backup: Option<u64>,
    /// The predecessor, and then the clusters that the predecessor had replaced.
    replaced: Vec<ClusterId>,
    /// The addresses of the members of those clusters.
    pub(super) addresses: Vec<String>,
    /// The term and the index of the last entry that the cluster has from its predecessor.
    last: (u64, u64),
    /// When the cluster was created, in microseconds since the Unix epoch.
    created: u64,
    /// The operator has named the cluster to replace, even if that still runs. The decision clears
    /// this.
    pub(super) is_explicit: bool,
    /// A second node has joined the cluster.
    pub(super) has_grown: bool,
    stage: Stage,
    federation: Federation,
}

/// How far the choice between successor and copy has come.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// The choice is still to be made. A proposal takes no part in handshakes.
    Proposed(Proposal),
    /// `is_inferred` says that the intent was inferred from addresses, and not stated.
    Decided { intent: Intent, is_inferred: bool },
    /// The cluster was created without a decision; see [`Undecided`].
    Legacy,
}

impl Lineage {
    /// The proposal for a cluster that is created now, and has no id yet.
    fn from_predecessor(predecessor: Option<Predecessor>, proposal: Proposal) -> Self {
        let age = UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut lineage = Self::empty(ClusterId::new(0), Stage::Proposed(proposal));
        lineage.created = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
        if let Some(predecessor) = predecessor {
            lineage.last = predecessor.last;
            lineage.extend(&[predecessor.cluster], &predecessor.addresses);
        }
        lineage
    }

    fn empty(cluster: ClusterId, stage: Stage) -> Self {
        Self {
            cluster,
            backup: None,
            replaced: Vec::new(),
            addresses: Vec::new(),
            last: (0, 0),
            created: 0,
            is_explicit: false,
            has_grown: false,
            stage,
            federation: Federation::default(),
        }
    }

    /// The cluster that this lineage describes.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The predecessor, and then the earlier clusters that this lineage names.
    pub fn ancestors(&self) -> &[ClusterId] {
        &self.replaced
    }

    /// Names a further cluster that the data comes from. A successor replaces that one too.
    pub fn add_ancestor(&mut self, cluster: ClusterId) {
        self.extend(&[cluster], &[]);
    }

    /// The cluster that this one was restored or recovered from, if that is known.
    pub fn predecessor(&self) -> Option<ClusterId> {
        self.replaced.first().copied()
    }

    /// Whether the cluster is a successor or a copy, once that is decided.
    pub fn succession(&self) -> Option<Succession> {
        let Stage::Decided {
            intent,
            is_inferred,
        } = self.stage
        else {
            return None;
        };
        Some(Succession {
            intent,
            is_inferred,
            predecessor: self.predecessor(),
            conflict: None,
        })
    }

    /// Whether the lineage is [proposed](Self::propose), and not decided yet.
    pub const fn is_proposal(&self) -> bool {
        matches!(self.stage, Stage::Proposed(_))
    }

    /// The decided intent, or the one that the operator has stated for a proposal.
    pub(super) const fn intent(&self) -> Option<Intent> {
        match &self.stage {
            Stage::Proposed(proposal) => proposal.stated,
            Stage::Decided { intent, .. } => Some(*intent),
            Stage::Legacy => None,
        }
    }

    const fn is_inferred(&self) -> bool {
        matches!(
            self.stage,
            Stage::Decided {
                is_inferred: true,
                ..
            }
        )
    }

    /// The lineage in a directory, if it has one.
    ///
    /// # Errors
    ///
    /// The file cannot be read, is damaged, or has a newer format.
    pub fn load(directory: &mut dyn Directory) -> Result<Option<Self>, Error> {
        let damaged = || Error::damaged(FILE, 0, "a line is missing or wrong");
        let parse = |bytes: Vec<u8>| Self::parse(&bytes).ok_or_else(damaged);
        file::load(directory, FILE)?.map(parse).transpose()
    }

    /// Stores the lineage atomically and durably. The refusal of an earlier lineage is forgotten.
    ///
    /// # Errors
    ///
    /// The disk is full or failed.
    pub fn store(self, directory: &mut dyn Directory) -> Result<(), Error> {
        self.overwrite(directory)?;
        forget_refusal(directory).map(drop)
    }

    /// In the directory of a survivor: takes over the clusters that the predecessor had replaced.
    /// A recovery that is repeated also keeps what its first attempt had taken over.
    pub fn inherit(&mut self, directory: &mut dyn Directory) {
        self.inherit_with_members(directory, &self.addresses.clone());
    }

    /// As [`inherit`](Self::inherit), for a proposal with addresses from a
    /// [`History`](super::History) that outlives recoveries. `members` has only those that the
    /// predecessor itself has stored.
    ///
    /// A predecessor of release 5 has no intent, and counts as a successor if one of `members` is
    /// an old address. The history must not decide that, because the history of a recovered copy
    /// can still have addresses of the original.
    pub fn inherit_with_members(&mut self, directory: &mut dyn Directory, members: &[String]) {
        // A damaged file must not prevent a recovery.
        let Ok(Some(mut earlier)) = Self::load(directory) else {
            return;
        };
        let is_of_predecessor = Some(earlier.cluster) == self.predecessor();
        let is_first_attempt = self.predecessor().is_some_and(|old| earlier.replaces(old));

        if let (Stage::Proposed(own), Stage::Proposed(first)) = (&mut self.stage, &earlier.stage)
            && is_of_predecessor
        {
            // The cluster in between has never run, so its predecessor comes first.
            own.places.clone_from(&first.places);
            own.stated = first.stated;
            self.federation = Federation {
                own: self.federation.own,
                ..earlier.federation
            };
            let between = std::mem::replace(&mut self.replaced, earlier.replaced);
            return self.extend(&between, &earlier.addresses);
        }

        let has_taken_over = match earlier.intent() {
            Some(intent) => intent == Intent::Successor,
            None => Undecided(&earlier).has_taken_over(members),
        };
        if has_taken_over && (is_of_predecessor || is_first_attempt) {
            if self.is_proposal() {
                legacy::drop_doubtful_ancestors(&mut earlier);
            }
            self.extend(&earlier.replaced, &earlier.addresses);
            self.federation.origin = earlier.federation.origin;
        }
    }

    /// Stores the lineage as it is, without merging it with the one in the directory.
    pub(super) fn overwrite(&self, directory: &mut dyn Directory) -> Result<(), Error> {
        file::store(directory, FILE, self.text().as_bytes())
    }

    /// Adds replaced clusters and their members' addresses, as far as the limits allow.
    fn extend(&mut self, replaced: &[ClusterId], addresses: &[String]) {
        for cluster in replaced {
            if !self.replaces(*cluster) {
                self.replaced.push(*cluster);
            }
        }
        self.replaced.truncate(PREDECESSORS_MAX);

        let line_bytes = |address: &String| "address \n".len() + address.len();
        let mut bytes: usize = self.addresses.iter().map(line_bytes).sum();
        for address in addresses {
            let is_new = !address.is_empty() && !self.addresses.contains(address);
            if is_new && is_plain(address) && bytes + line_bytes(address) <= ADDRESS_BYTES_MAX {
                bytes += line_bytes(address);
                self.addresses.push(address.clone());
            }
        }
    }

    /// Whether a member that announces this address acts as a successor, and may stop the nodes of
    /// the replaced clusters. Otherwise it counts as a member of a harmless copy.
    pub(super) fn is_successor_at(&self, address: &str) -> bool {
        match self.intent() {
            Some(intent) => intent == Intent::Successor,
            None => Undecided(self).is_successor_at(address),
        }
    }

    pub(super) fn is_copy(&self) -> bool {
        self.intent() == Some(Intent::Copy)
    }

    /// Whether the cluster is a copy that the operator can still promote to a successor.
    pub(super) fn is_inferred_copy(&self) -> bool {
        self.is_copy() && self.is_inferred()
    }

    /// Orders what the members of one cluster know of it, so that all end with the same. A
    /// promotion overrides an inferred copy, and nothing overrides a stated one.
    pub(super) fn authority(&self) -> (u8, bool) {
        let level = match (self.intent(), self.is_inferred()) {
            (None, _) => 0,
            (Some(Intent::Copy), true) => 1,
            (Some(Intent::Successor), true) => 2,
            (Some(Intent::Successor), false) => 3,
            (Some(Intent::Copy), false) => 4,
        };
        // A member of release 5 has dropped the predecessor of a copy.
        (level, self.predecessor().is_some())
    }

    /// The lineage for a greeting.
    pub(super) fn announced(&self) -> Option<Self> {
        let mut announced = self.clone();
        announced.federation.shorten();
        (!self.is_proposal()).then_some(announced)
    }

    /// Whether `cluster` is the predecessor, or one of the clusters that the predecessor replaced.
    /// For a copy, these are the clusters that it would replace as a successor.
    pub(super) fn replaces(&self, cluster: ClusterId) -> bool {
        self.replaced.contains(&cluster)
    }

    /// Whether `cluster`, which has the given lineage if any, has to stop when it meets this one.
    pub(super) fn supersedes(&self, cluster: ClusterId, lineage: Option<&Self>) -> bool {
        let is_weaker_sibling =
            |other: &Self| self.is_sibling_of(other) && other.rank() < self.rank();
        self.replaces(cluster) || lineage.is_some_and(is_weaker_sibling)
    }

    /// Whether both have replaced the same cluster, and neither has replaced the other.
    pub(super) fn is_sibling_of(&self, other: &Self) -> bool {
        let is_related = self.replaces(other.cluster) || other.replaces(self.cluster);
        let has_copy = self.is_copy() || other.is_copy();
        !is_related && !has_copy && other.replaced.iter().any(|cluster| self.replaces(*cluster))
    }

    /// Orders the successors of one cluster: the higher rank wins. A rank never falls, so two nodes
    /// cannot stop each other. The fields are compared in this order:
    ///
    /// 1. Whether the cluster has grown.
    /// 2. For a single node, the term and the index of its last inherited entry.
    /// 3. The time of creation. It is inverted for a single node, so that the earlier one wins.
    /// 4. The cluster's id, to break a tie.
    fn rank(&self) -> (bool, (u64, u64), u64, ClusterId) {
        if self.has_grown {
            // A later cluster at the addresses of an earlier one is a correction of it.
            (true, (0, 0), self.created, self.cluster)
        } else {
            // With equal logs the earlier one wins, because it may have taken writes already.
            (false, self.last, u64::MAX - self.created, self.cluster)
        }
    }

    /// The lines for the file and the handshake.
    pub(super) fn text(&self) -> String {
        let mut lines = vec![format!("cluster {}", self.cluster)];
        lines.extend(self.backup.map(|backup| format!("backup {backup:x}")));
        let (relation, place) = if self.is_copy() {
            ("copies", "original")
        } else {
            ("replaces", "address")
        };
        lines.extend(self.replaced.iter().map(|id| format!("{relation} {id}")));
        lines.extend(address_lines(place, &self.addresses));
        lines.push(format!("last {:x} {:x}", self.last.0, self.last.1));
        lines.push(format!("created {:016x}", self.created));
        lines.extend(self.is_explicit.then(|| "explicit".to_owned()));
        lines.extend(self.has_grown.then(|| "grown".to_owned()));
        lines.extend(self.intent().map(|intent| format!("as {intent}")));
        lines.extend(self.is_inferred().then(|| "inferred".to_owned()));
        lines.extend(self.federation.lines());
        if let Stage::Proposed(proposal) = &self.stage {
            lines.push("proposed".to_owned());
            lines.extend(address_lines("place", &proposal.places));
            lines.extend(address_lines("listed", &proposal.listed));
        }
        lines.join("\n") + "\n"
    }

    /// Parses a lineage's lines. Returns `None` if the cluster is missing or a number is invalid.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(bytes).ok()?.lines();
        let cluster = parse_hex(lines.next()?.strip_prefix("cluster ")?)?;
        let mut lineage = Self::empty(ClusterId::new(cluster), Stage::Legacy);
        let (mut intent, mut is_inferred, mut proposal) = (None, false, None);
        for line in lines {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["backup", backup] => lineage.backup = Some(parse_hex(backup)?),
                ["replaces" | "copies", cluster] => {
                    lineage.extend(&[ClusterId::new(parse_hex(cluster)?)], &[]);
                }
                ["address" | "original", address] => lineage.extend(&[], &[address.to_owned()]),
                ["last", term, index] => lineage.last = (parse_hex(term)?, parse_hex(index)?),
                ["created", time] => lineage.created = parse_hex(time)?,
                ["explicit"] => lineage.is_explicit = true,
                ["grown"] => lineage.has_grown = true,
                ["as", word] => intent = Some(word.parse().ok()?),
                ["inferred"] => is_inferred = true,
                ["within", id] => lineage.federation.own = Some(ClusterId::new(parse_hex(id)?)),
                ["from", id] => lineage.federation.origin = Some(ClusterId::new(parse_hex(id)?)),
                ["neighbour", id, address] => {
                    let neighbour = (ClusterId::new(parse_hex(id)?), address.to_owned());
                    lineage.federation.neighbours.push(neighbour);
                }
                ["proposed"] => proposal = Some(Proposal::default()),
                ["place", address] => proposal.as_mut()?.places.push(address.to_owned()),
                ["listed", address] => proposal.as_mut()?.listed.push(address.to_owned()),
                _ => {}
            }
        }
        lineage.stage = match (proposal, intent) {
            (Some(proposal), stated) => Stage::Proposed(Proposal { stated, ..proposal }),
            (None, Some(intent)) => Stage::Decided {
                intent,
                is_inferred,
            },
            (None, None) => Stage::Legacy,
        };
        Some(lineage)
    }
}

fn address_lines(key: &str, addresses: &[String]) -> impl Iterator<Item = String> {
    let plain = addresses.iter().filter(|address| is_plain(address));
    plain.map(move |address| format!("{key} {address}"))
}

fn parse_hex(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok()
}

/// Lets a node run again after [`Stop::Replaced`], and lets a start that was
/// [refused](super::Objection::RefusedBefore) ask again. Returns whether either was stored. The
/// node stops again if it reaches a member of the successor.
///
/// # Errors
///
/// The disk has failed.
pub fn resume(directory: &mut dyn Directory) -> Result<bool, Error> {
    let was_replaced = remove_file(directory, REPLACED_FILE)?;
    Ok(forget_refusal(directory)? || was_replaced)
}

/// Removes a file durably, and returns whether it existed.
fn remove_file(directory: &mut dyn Directory, name: &str) -> Result<bool, Error> {
    if directory.len(name).map_err(Error::io(name))?.is_none() {
        return Ok(false);
    }
    let synced = directory.remove(name).and_then(|()| directory.sync_names());
    synced.map_err(Error::io(name))?;
    Ok(true)
}

/// Loads the stored [`Stop::Replaced`], if it is for the cluster `own`. A cluster that was
/// recovered from the directory since then has another id, and is not stopped.
pub(super) fn load_stop(
    directory: &mut dyn Directory,
    own: Option<ClusterId>,
) -> Result<Option<Stop>, Error> {
    let Some(bytes) = file::load(directory, REPLACED_FILE)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&bytes);
    let numbers: Option<Vec<u64>> = text.split_whitespace().map(parse_hex).collect();
    let Some(&[stopped, successor, peer]) = numbers.as_deref() else {
        return Err(Error::damaged(REPLACED_FILE, 0, "a number is invalid"));
    };
    let stop = Stop::Replaced {
        peer: NodeId::new(peer),
        cluster: ClusterId::new(successor),
    };
    Ok((own == Some(ClusterId::new(stopped))).then_some(stop))
}

/// Records that the cluster `own` was replaced by `successor`, to which `peer` belongs, so that the
/// node stays stopped after a restart.
pub(super) fn store_stop(
    directory: &mut dyn Directory,
    own: ClusterId,
    (peer, successor): (NodeId, ClusterId),
) -> Result<(), Error> {
    let text = format!("{own} {successor} {:x}\n", peer.value());
    file::store(directory, REPLACED_FILE, text.as_bytes())
}
