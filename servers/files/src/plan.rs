//! Decides where the copies of a chunk belong, and plans the steps that get them there. The Raft
//! leader calls [`plan()`] periodically, and executes the steps (`server::leader`). Writers call
//! [`preferred`] to place new chunks.
//!
//! Repairing, draining and filling a new server all work alike: copy the chunk to a preferred
//! server that lacks it, and when all three have it, *unlist* the other copies, which removes them
//! from the metadata. A copy is *live* if it is not known to be damaged, and its server answers.
//!
//! No step deletes a file. A copy is added before one is unlisted, and only its server's garbage
//! collection removes an unlisted file. The metadata checks each step again when it is committed,
//! so a stale plan can only waste work.

mod queue;

use std::collections::BTreeMap;

use hashring::rendezvous::WeightedRendezvous;
use hashring::replicas::Candidates;
use hashring::{Key, Weighted};
use serde::{Deserialize, Serialize};

use crate::chunk::{ChunkId, ServerId};
use crate::metadata::{COPIES, Chunk, Health, Metadata, Server, Servers, View};
pub use queue::Queue;

/// The most steps in one plan for each target server and number of live copies. The rest wait for
/// the next plan.
const STEPS_MAX: usize = 16_384;

/// Up to three eligible servers for a chunk. Where possible they are in different zones, and those
/// in one zone are on different machines. They are chosen by rendezvous hashing, weighted by disk
/// size. A draining server is never chosen.
pub fn preferred(
    servers: &Servers,
    chunk: ChunkId,
    is_eligible: impl Fn(&Server) -> bool,
) -> Vec<ServerId> {
    let eligible = servers
        .values()
        .filter(|server| !server.is_draining && is_eligible(server));
    let weighted =
        eligible.map(|server| Weighted::new(server.profile.id, server.profile.disk_gib.max(1)));
    let Ok(placement) = WeightedRendezvous::new(weighted.collect::<Vec<_>>()) else {
        return Vec::new();
    };

    let domains = |id| {
        let profile = &servers[&id].profile;
        [profile.zone.as_str(), profile.machine()].map(|name| crc32fast::hash(name.as_bytes()))
    };
    let candidates = Candidates::new(&placement, Key::of(&chunk.to_bytes()), domains);
    candidates.preferred(&mut [0; COPIES]).to_vec()
}

/// One step towards the preferred placement of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The server `to` fetches a copy of the chunk, which has `len` bytes.
    Copy {
        chunk: ChunkId,
        to: ServerId,
        len: u32,
    },
    /// The surplus copy on this server is removed from the metadata.
    Unlist(ChunkId, ServerId),
}

impl Step {
    pub fn chunk(self) -> ChunkId {
        let (Self::Copy { chunk, .. } | Self::Unlist(chunk, _)) = self;
        chunk
    }

    /// The server that receives a copy, or `None` for `Unlist`.
    fn target(self) -> Option<ServerId> {
        match self {
            Self::Copy { to, .. } => Some(to),
            Self::Unlist(..) => None,
        }
    }
}

/// Counts of chunks by their state of replication.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Census {
    /// The chunks with no, one, two, and three or more good copies on servers that answer.
    pub by_copies: [u64; COPIES + 1],
    /// The chunks for which there is a step to take.
    pub pending: u64,
}

impl Census {
    /// The number of chunks with fewer than three live copies.
    pub fn lacking(&self) -> u64 {
        self.by_copies[..COPIES].iter().sum()
    }
}

/// Examines every chunk, and returns the steps to take and a census. Chunks with the fewest live
/// copies come first, except that those with none come last.
pub fn plan(metadata: &Metadata) -> (Vec<Step>, Census) {
    let view = &metadata.view;
    // Indexed by the chunk's number of live copies.
    let mut steps = [const { Vec::new() }; COPIES + 1];
    let mut census = Census::default();
    // The number of steps so far, by live copies and target server.
    let mut counts = BTreeMap::new();

    for (id, chunk) in &metadata.chunks {
        let live = view.live_copies(chunk).min(COPIES);
        census.by_copies[live] += 1;
        if let Some(step) = step(view, *id, chunk, live) {
            census.pending += 1;
            // After a restore of the metadata, a server that is still comparing its files with it
            // may have an unlisted copy of the chunk, or lack a listed one. So the step has to
            // wait.
            let must_wait = match step {
                Step::Copy { to, .. } => view.is_sweeping(to),
                Step::Unlist(..) => chunk
                    .copies
                    .iter()
                    .any(|copy| view.is_sweeping(copy.server)),
            };
            let count = counts.entry((live, step.target())).or_insert(0);
            if !must_wait && *count < STEPS_MAX {
                *count += 1;
                steps[live].push(step);
            }
        }
    }

    // Chunks without a live copy go last. Piecing one together from damaged copies may fail for
    // ever, and must not delay the rest.
    steps.rotate_left(1);
    (steps.concat(), census)
}

/// The next step for a chunk with `live` live copies, if one is needed and can be taken now.
fn step(view: &View, id: ChunkId, chunk: &Chunk, live: usize) -> Option<Step> {
    let holds = |server| chunk.copy_on(server).is_some_and(|copy| copy.is_good);
    let wanted = preferred(&view.servers, id, |server| match server.health {
        Health::Up => true,
        // The server can keep its copy, but cannot take a new one.
        Health::ReadOnly => holds(server.profile.id),
        // The server may be restarting. Wait for it, unless only one live copy is left.
        Health::Suspect => holds(server.profile.id) && live > 1,
        Health::Down => false,
    });

    let mut holders = chunk.copies.iter().map(|copy| copy.server);
    if let Some(&to) = wanted.iter().find(|server| !holds(**server)) {
        // Any copy on a server that answers can be a source: a damaged one may have good blocks.
        return holders
            .any(|holder| view.answers(holder))
            .then_some(Step::Copy {
                chunk: id,
                to,
                len: chunk.len,
            });
    }

    // Every wanted server has a good copy. Unlist another one only if three of them answer.
    let extra = holders.find(|holder| !wanted.contains(holder))?;
    (wanted.len() == COPIES && wanted.iter().all(|server| view.answers(*server)))
        .then_some(Step::Unlist(id, extra))
}
