//! The member list, which every node keeps and gossips to the others.
//!
//! Each entry carries an epoch, one more than the highest that its author knew. Of two entries for
//! a node the later epoch wins, so lists merge in any order and converge after a few heartbeats. A
//! list's epoch is its highest. A departed node's entry stays as a tombstone, or an old list would
//! bring the node back.
//!
//! The list says which nodes belong to the cluster, not which are up: each node judges that by
//! itself. An entry is *declared* if a node has written it with an epoch, and *assumed* if it was
//! only taken from `--node` on the command line.

use core::fmt::Write;
use core::net::SocketAddr;
use core::str;
use std::collections::BTreeMap;

use node_io::net::Loopback;

use crate::record::{VERSION_ZERO, Version};
use crate::wire;

/// The most entries in a list, including those of nodes that have left.
pub const MEMBERS_MAX: usize = 64;
/// The cap on a node's memory as its weight on the ring, in MiB.
pub const MEMORY_MAX: u32 = 1024;

/// One node's entry in the member list.
///
/// Entries are ordered by their fields, epoch first, and the greater one wins a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The epoch in which this entry was written.
    pub epoch: u64,
    /// `false` if the node has left the cluster.
    pub is_in: bool,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its memory budget in MiB, 1 to [`MEMORY_MAX`]. It gets keys in proportion.
    pub memory: u32,
}

/// The member list, and the state that the whole cluster shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    nodes: BTreeMap<u16, Member>,
    /// The version of the latest `FLUSHALL`. It is gossiped, so a node that was down learns of it.
    flushed: Version,
}

impl Default for Members {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            flushed: VERSION_ZERO,
        }
    }
}

impl Members {
    /// The highest epoch of an entry, 0 if there is none.
    pub fn epoch(&self) -> u64 {
        let epochs = self.nodes.values().map(|member| member.epoch);
        epochs.max().unwrap_or(0)
    }

    /// The entry of a node.
    pub fn find(&self, id: u16) -> Option<&Member> {
        self.nodes.get(&id)
    }

    /// The loopback address of node `id`, if another member is on another machine.
    pub fn loopback(&self, id: u16) -> Option<Loopback> {
        let own = self.find(id)?.address;
        let mut members = self.nodes.values().filter(|member| member.is_in);
        members.find_map(|member| Loopback::find(own, &[member.address]))
    }

    /// All entries, in order of node id.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &Member)> {
        self.nodes.iter().map(|(id, member)| (*id, member))
    }

    /// Writes a node's entry in a new epoch, so that it wins over all entries that this list has
    /// seen. `memory` is in MiB, and `is_in` is `false` for a node that has left.
    pub fn declare(&mut self, id: u16, address: SocketAddr, memory: u32, is_in: bool) {
        let epoch = self.epoch().saturating_add(1);
        let member = Member {
            epoch,
            is_in,
            address,
            memory,
        };
        self.nodes.insert(id, member);
    }

    /// Adds a provisional entry with epoch 0 for a node that has none. Any declared entry replaces
    /// it.
    pub fn assume(&mut self, id: u16, address: SocketAddr, memory: u32) {
        self.nodes.entry(id).or_insert(Member {
            epoch: 0,
            is_in: true,
            address,
            memory,
        });
    }

    /// The version up to which all writes were flushed on all nodes.
    pub fn flushed(&self) -> Version {
        self.flushed
    }

    /// Records a flush of all writes up to this version.
    pub fn flush(&mut self, version: Version) {
        self.flushed = self.flushed.max(version);
    }

    /// Marks a node as departed. Returns `false` if it is not a member, or is the last one.
    pub fn mark_left(&mut self, id: u16) -> bool {
        let has_others = self
            .iter()
            .any(|(other, member)| other != id && member.is_in);
        match self.find(id).copied() {
            Some(member) if member.is_in && has_others => {
                self.declare(id, member.address, member.memory, false);
                true
            }
            _ => false,
        }
    }

    /// Merges the newer entries and the flush version of `others`. Unknown nodes are ignored once
    /// the list has [`MEMBERS_MAX`] entries.
    pub fn merge(&mut self, others: &Self) {
        self.flush(others.flushed);
        for (id, member) in &others.nodes {
            let has_room = self.nodes.len() < MEMBERS_MAX;
            match self.nodes.get_mut(id) {
                // Within one epoch the other fields break the tie, so all nodes choose the same
                // entry.
                Some(known) => *known = (*known).max(*member),
                None if has_room => {
                    self.nodes.insert(*id, *member);
                }
                None => {}
            }
        }
    }

    /// Encodes the list: a line for the flush version, then one for each node with its id, epoch,
    /// `in` or `out`, address and memory.
    pub fn text(&self) -> String {
        let Version { time, id } = self.flushed;
        let mut text = format!("{} {id}\n", time.bits());
        for (id, member) in self.iter() {
            let Member {
                epoch,
                is_in,
                address,
                memory,
            } = member;
            let state = if *is_in { "in" } else { "out" };
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{id} {epoch} {state} {address} {memory}");
        }
        text
    }

    /// Parses the output of [`text`](Self::text). Returns `None` if it is malformed or exceeds the
    /// limits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(text).ok()?.lines();
        let (time, id) = lines.next()?.split_once(' ')?;
        let flushed = wire::version(time.parse().ok()?, id.parse().ok()?);

        let mut nodes = BTreeMap::new();
        for line in lines {
            let mut fields = line.split(' ');
            let id = fields.next()?.parse().ok()?;
            let epoch = fields.next()?.parse().ok()?;
            let is_in = match fields.next()? {
                "in" => true,
                "out" => false,
                _ => return None,
            };
            let address = fields.next()?.parse().ok()?;
            let memory = fields.next()?.parse().ok()?;
            if !(1..=MEMORY_MAX).contains(&memory) || nodes.len() == MEMBERS_MAX {
                return None;
            }

            let member = Member {
                epoch,
                is_in,
                address,
                memory,
            };
            nodes.insert(id, member);
        }
        Some(Self { nodes, flushed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::net::Ipv4Addr;

    fn address(port: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, port).into()
    }

    fn list(ids: &[u16]) -> Members {
        let mut members = Members::default();
        ids.iter()
            .for_each(|id| members.declare(*id, address(*id), 64, true));
        members
    }

    #[test]
    fn lists_merge_to_the_same_in_any_order() {
        let base = list(&[1, 2, 3]);
        let mut a = base.clone();
        let mut b = base;
        // Two nodes change the same entry in the same epoch.
        assert!(a.mark_left(2));
        b.declare(2, address(9), 64, true);
        b.declare(4, address(4), 64, true);
        let before_a = a.clone();
        let before_b = b.clone();
        a.merge(&before_b);
        b.merge(&before_a);
        assert_eq!(a, b);
        assert_eq!(Members::parse(a.text().as_bytes()), Some(a));
    }

    #[test]
    fn old_list_does_not_bring_back_a_departed_node() {
        let old = list(&[1, 2]);
        let mut members = old.clone();
        assert!(members.mark_left(2));
        members.merge(&old);
        assert!(members.find(2).is_some_and(|member| !member.is_in));
        assert!(!members.mark_left(1), "somebody has to stay");
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[0-9 inout.:\n]{0,60}") {
            let _ = Members::parse(format!("0 0\n{text}").as_bytes());
        }
    }
}
