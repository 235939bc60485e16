//! Decides whether the reachable nodes can give a whole answer about all keys: a scan, a backup or
//! a count. Each check fails with the reply for the client.

use node_io::Directory;
use replication_core::MemberSet;

use super::Node;
use crate::roster::{COPIES, Id};

impl<D: Directory> Node<D> {
    /// Checks that every key has a reachable owner.
    ///
    /// # Errors
    /// Keys could be missed.
    pub fn check_keys_reached(&self) -> Result<(), &'static str> {
        self.check_admitted()?;
        let (present, away) = self.count_members();
        // As long as fewer members are away than a key has owners, every key has a reachable one.
        if away >= COPIES || (away > 0 && present == 0) {
            return Err("TRYAGAIN all owners of some keys are unreachable; see MESH.NODES");
        }
        Ok(())
    }

    /// Checks that every write that was acknowledged with a copy is on a reachable node.
    ///
    /// # Errors
    /// Such writes could be missed.
    pub fn check_writes_reached(&self) -> Result<(), &'static str> {
        self.check_admitted()?;
        let (present, away) = self.count_members();
        // Two members can have gone on without the others. So can one of two.
        if away >= 2 || (away == 1 && present <= 1) {
            return Err(
                "TRYAGAIN the nodes that are away may have writes that the others lack; wait for \
                 them, or run `mesh backup` with --partial",
            );
        }
        Ok(())
    }

    /// Returns the number of keys in the mesh.
    ///
    /// # Errors
    /// This node does not hold all of them.
    pub fn count_keys(&self) -> Result<usize, &'static str> {
        self.check_admitted()?;
        let members = self.view().members;
        if members.len() > COPIES || !members.contains(self.id.member()) {
            Err("ERR this node owns only some keys; count with SCAN, or see mesh_keys in INFO")
        } else if self.is_new() || self.meta.settled.len() > COPIES {
            Err("TRYAGAIN this node has not received all keys yet; use another node")
        } else {
            Ok(self.store.live())
        }
    }

    /// This node and the peers that it [reaches](Self::reaches).
    pub(super) fn reached(&self) -> MemberSet {
        let nodes = Id::all().filter(|node| *node == self.id || self.reaches(*node));
        nodes.map(Id::member).collect()
    }

    /// Returns how many members are reached, and how many are not. A new node has not received its
    /// keys yet, so reaching it does not count. A removed node counts as away until the members
    /// have caught up without it, because its keys have fewer copies among them until then.
    fn count_members(&self) -> (usize, usize) {
        let (members, reached) = (self.view().members, self.reached());
        let present = Id::all().filter(|node| (members & reached).contains(node.member()));
        let established = present.filter(|node| !self.progress_of(*node).0.is_empty());
        let holders = members | (self.meta.settled & self.view().admitted);
        (established.count(), (holders - reached).len())
    }
}
