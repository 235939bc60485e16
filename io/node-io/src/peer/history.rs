//! The file `peers`: what a node remembers of its own starts and of its peers.
//!
//! It is the basis of rollback detection. A node draws a random *start number* at each start and
//! each hour, and its peers record the latest in a *sighting*. If a peer shows a number that this
//! file lacks, the directory is an older copy.
//!
//! Start numbers are hexadecimal, and the lines are:
//!
//! - `own START`, for each start of this node.
//! - `node ID INCARNATION START ADDRESS`, for each peer.
//! - `told ID START`: the start number of this node that the member `ID` saw last.
//! - `settled ADDRESS`: the address at which this node last met a member of its cluster.
//! - `rolled-back ID CLUSTER`, once the peer `ID` has shown the directory to be an older copy.
//! - `upgraded`, which releases 3 to 8 have written. It is skipped.

use std::fmt::Write as _;

use quorum::NodeId;

use super::Sighting;
use super::greeting::is_plain;
use crate::sorted::SortedMap;
use crate::{Directory, Error, file};

const FILE: &str = "peers";
/// The most start numbers that are kept: more than a year of running, at one for each hour.
const STARTS_MAX: usize = 10_000;
const SIGHTINGS_MAX: usize = 1024;

/// What a node remembers of its own starts and of its peers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// The start numbers of this node, the oldest first.
    pub(super) starts: Vec<u64>,
    /// The start number that each member saw last. It is kept however many starts follow.
    pub(super) start_seen_by: SortedMap<NodeId, u64>,
    /// The latest sighting of each incarnation of each peer, the most recent last.
    pub(super) sightings: Vec<(NodeId, Sighting)>,
    /// The address that this node announced when it last met a member of its cluster.
    pub(super) settled: Option<String>,
    /// The peer that has shown this directory to be an older copy, and the id of this node's
    /// cluster at that time (zero if it had none). A new cluster that is recovered from the
    /// directory is not affected.
    pub(super) rolled_back: Option<(NodeId, u64)>,
}

impl History {
    /// The history in a directory, if it has one.
    ///
    /// # Errors
    ///
    /// The file cannot be read, is damaged, or has a newer format.
    pub fn load(directory: &mut dyn Directory) -> Result<Option<Self>, Error> {
        let parse = |bytes: Vec<u8>| {
            let parsed = str::from_utf8(&bytes).ok().and_then(Self::parse);
            parsed.ok_or_else(|| Error::damaged(FILE, 0, "a line is invalid"))
        };
        file::load(directory, FILE)?.map(parse).transpose()
    }

    /// Like [`load`](Self::load), but a file that cannot be loaded counts as absent. It is for a
    /// recovery or a salvage, which only take addresses from the history, and which a damaged file
    /// must not prevent. A node must not start with the result, or it could miss a rollback.
    pub fn load_if_intact(directory: &mut dyn Directory) -> Option<Self> {
        Self::load(directory).ok().flatten()
    }

    /// Stores the history atomically and durably.
    ///
    /// # Errors
    ///
    /// The disk is full or failed.
    pub fn store(&self, directory: &mut dyn Directory) -> Result<(), Error> {
        let mut text = String::new();
        // Writing to a string cannot fail.
        for start in &self.starts {
            let _ = writeln!(text, "own {start:x}");
        }
        for (node, sighting) in &self.sightings {
            let node = node.value();
            let incarnation = sighting.incarnation;
            let _ = writeln!(
                text,
                "node {node} {incarnation} {:x} {}",
                sighting.start, sighting.address
            );
        }
        for (node, start) in self.start_seen_by.iter() {
            let _ = writeln!(text, "told {} {start:x}", node.value());
        }
        if let Some(address) = &self.settled {
            let _ = writeln!(text, "settled {address}");
        }
        if let Some((peer, cluster)) = self.rolled_back {
            let _ = writeln!(text, "rolled-back {} {cluster:x}", peer.value());
        }
        file::store(directory, FILE, text.as_bytes())
    }

    /// Parses the file's contents, without its header and checksum. Returns `None` if a line is
    /// invalid. The `kv` server's file `lives` has the same lines.
    pub fn parse(text: &str) -> Option<Self> {
        let mut history = Self::default();
        let hexadecimal = |digits| u64::from_str_radix(digits, 16).ok();
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["own", start] => history.starts.push(hexadecimal(start)?),
                ["node", node, incarnation, start, ref address @ ..] => {
                    let mut sighting =
                        Sighting::new(incarnation.parse().ok()?, hexadecimal(start)?);
                    sighting.address = address.concat();
                    history.record_sighting(NodeId::new(node.parse().ok()?), sighting, |_| true);
                }
                ["told", node, start] => {
                    let node = NodeId::new(node.parse().ok()?);
                    history.start_seen_by.insert(node, hexadecimal(start)?);
                }
                ["settled", address] => history.settled = Some(address.to_owned()),
                ["rolled-back", peer, cluster] => {
                    let peer = NodeId::new(peer.parse().ok()?);
                    history.rolled_back = Some((peer, hexadecimal(cluster)?));
                }
                ["upgraded"] => {}
                _ => return None,
            }
        }
        Some(history)
    }

    /// Adds a start number. Store the history before the number is announced.
    pub fn add_start(&mut self, start: u64) {
        // Zero stands for "none" in the handshake.
        self.starts.push(start.max(1));

        // A number that a member remembers must stay, or that member would report a rollback.
        let is_remembered = |start: &u64| self.start_seen_by.values().any(|seen| seen == start);
        if self.starts.len() > STARTS_MAX
            && let Some(oldest) = self.starts.iter().position(|start| !is_remembered(start))
        {
            self.starts.remove(oldest);
        }
    }

    /// Declares that this address is the node's own, as [`Peers::settle`](super::Peers::settle)
    /// does for a running node. An address that no node can announce is ignored.
    pub fn settle(&mut self, announce: &str) {
        if is_plain(announce) {
            self.settled = Some(announce.to_owned());
        }
    }

    /// The address that the node announced when it last met a member of its cluster.
    pub fn own_address(&self) -> Option<&str> {
        self.settled.as_deref()
    }

    /// Whether the node has [settled](Self::settle), as one does that joins, and has recorded no
    /// peer yet. Such a node may not know its cluster's [lineage](super::Lineage).
    pub fn is_newcomer(&self) -> bool {
        self.settled.is_some() && !self.has_met_peer()
    }

    /// Whether the node has recorded a member of its cluster.
    pub fn has_met_peer(&self) -> bool {
        !self.sightings.is_empty()
    }

    /// The address that a peer announced when this node last met it.
    pub fn address_of(&self, node: NodeId) -> Option<&str> {
        self.sighting(node, None).map(|seen| seen.address.as_str())
    }

    /// The latest sighting of a node in the given incarnation, or with `None` in any.
    pub(super) fn sighting(&self, node: NodeId, incarnation: Option<u64>) -> Option<&Sighting> {
        let of_node = self.sightings.iter().filter(|(other, _)| *other == node);
        let mut sightings = of_node.map(|(_, sighting)| sighting);
        sightings.rfind(|seen| incarnation.is_none_or(|wanted| seen.incarnation == wanted))
    }

    /// Records a sighting, and returns whether it is new. If there are too many, the oldest one of
    /// a non-member is dropped.
    pub(super) fn record_sighting(
        &mut self,
        node: NodeId,
        mut sighting: Sighting,
        is_member: impl Fn(NodeId) -> bool,
    ) -> bool {
        if !is_plain(&sighting.address) {
            sighting.address.clear();
        }
        if self.sighting(node, None) == Some(&sighting) {
            return false;
        }

        // The new sighting replaces the one of the same incarnation, and goes to the end.
        let key = (node, sighting.incarnation);
        self.sightings
            .retain(|(other, seen)| (*other, seen.incarnation) != key);
        if self.sightings.len() >= SIGHTINGS_MAX {
            let non_member = self
                .sightings
                .iter()
                .position(|(other, _)| !is_member(*other));
            self.sightings.remove(non_member.unwrap_or(0));
        }
        self.sightings.push((node, sighting));
        true
    }
}
