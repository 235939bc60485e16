//! The handshake message, with which each end of a connection identifies itself.
//!
//! The dialer's hello and the acceptor's answer are both a `Greeting`. It also tells the receiver
//! what the sender remembers of it, as a `Sighting`. `peer::wire` has the encoding.

use quorum::NodeId;

use super::Lineage;
use crate::{ClusterId, Identity, RELEASE};

/// The oldest release that can be a peer of this one.
pub(super) const RELEASE_MIN: u16 = RELEASE - 1;

/// The handshake message of one end.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Greeting {
    /// The sender.
    pub identity: Identity,
    /// The sender's latest start number, for [rollback detection](super#rollback-detection).
    pub start: Option<u64>,
    /// Random for each run of the sender. It distinguishes two processes with the same directory.
    pub process: u64,
    /// Where the sender wants to be reached.
    pub address: String,
    /// The intended receiver. A node that joins through an address may not know its id.
    pub to: Option<NodeId>,
    /// The sender's record of the receiver, from which the receiver can detect its own rollback.
    pub remembers: Option<Sighting>,
    /// The program's own part, of at most 8 KiB.
    pub application: Vec<u8>,
    /// The sender's [release](crate::RELEASE). Releases before 9 do not state it.
    pub release: Option<u16>,
    /// The sender has no vote, so it does not prevent a recovery.
    pub(super) is_learner: bool,
    /// Identifies the backup that the sender's cluster was restored from, or is about to be.
    pub(super) backup: Option<u64>,
    /// The origin of the sender's cluster, if it was restored or recovered.
    pub(super) lineage: Option<Lineage>,
    /// The federation of the sender's cluster, if it knows of one.
    pub(super) federation: Option<ClusterId>,
}

/// What one node has most recently recorded about another.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Sighting {
    /// The other node's incarnation.
    pub incarnation: u64,
    /// The latest [start number](super#rollback-detection) that the other node announced.
    pub start: u64,
    /// The address that the other node announced; empty if it is not known.
    pub address: String,
}

impl Greeting {
    /// A greeting that names the sender and nothing else.
    pub fn new(program: &str, cluster: Option<ClusterId>, node: NodeId, incarnation: u64) -> Self {
        Self {
            identity: Identity {
                program: program.to_owned(),
                cluster,
                node,
                incarnation,
            },
            start: None,
            process: 0,
            address: String::new(),
            to: None,
            remembers: None,
            application: Vec::new(),
            release: None,
            is_learner: false,
            backup: None,
            lineage: None,
            federation: None,
        }
    }

    /// The sender's id.
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// Whether the sender runs a release before the previous one, or states none. Each connection
    /// refuses such a peer at the end of its handshake. A program has to ask only if it would act
    /// on a hello before it accepts the dialer.
    pub fn is_outdated(&self) -> bool {
        self.release.is_none_or(|release| release < RELEASE_MIN)
    }
}

impl Sighting {
    /// A sighting without an address.
    pub fn new(incarnation: u64, start: u64) -> Self {
        Self {
            incarnation,
            start,
            address: String::new(),
        }
    }
}

/// Whether an address can be written as a single token in a file or a log.
pub(super) fn is_plain(address: &str) -> bool {
    address.len() <= 255 && !address.contains(|c: char| c.is_whitespace() || c.is_control())
}
