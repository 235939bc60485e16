//! Where the copies of a chunk belong, and the steps that get them there.
//!
//! Repairing, draining and filling a new server are the same: copy the chunk to a preferred server
//! that lacks it, and when all three have it, unlist the other copies.
//!
//! No step deletes a file. A copy is added before one is unlisted, and only its server's sweep
//! removes an unlisted file. The names check each step again, so a stale plan can only waste work.

mod queue;

use std::collections::BTreeMap;

use hashring::rendezvous::WeightedRendezvous;
use hashring::replicas::Candidates;
use hashring::{Key, Weighted};
use serde::{Deserialize, Serialize};

use crate::chunk::{ChunkId, ServerId};
use crate::names::{COPIES, Chunk, Health, Names, Server, Servers};
pub use queue::Queue;

/// For each target and degree of urgency. The rest waits for the next plan.
const STEPS_MAX: usize = 16_384;

/// Up to three eligible servers: by rendezvous hashing weighted by disk size, with zones apart.
pub fn preferred(
    servers: &Servers,
    chunk: ChunkId,
    is_eligible: impl Fn(&Server) -> bool,
) -> Vec<ServerId> {
    let eligible = servers
        .values()
        .filter(|it| !it.is_draining && is_eligible(it));
    let weighted = eligible.map(|it| Weighted::new(it.profile.id, it.profile.disk_gib.max(1)));
    let Ok(placement) = WeightedRendezvous::new(weighted.collect::<Vec<_>>()) else {
        return Vec::new();
    };
    let zone = |id| {
        [servers
            .get(&id)
            .map_or(0, |it| crc32fast::hash(it.profile.zone.as_bytes()))]
    };
    let candidates = Candidates::new(&placement, Key::of(&chunk.to_bytes()), zone);
    candidates.preferred(&mut [0; COPIES]).to_vec()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Copy {
        chunk: ChunkId,
        to: ServerId,
        len: u32,
    },
    Unlist(ChunkId, ServerId),
}

impl Step {
    pub fn chunk(self) -> ChunkId {
        let (Self::Copy { chunk, .. } | Self::Unlist(chunk, _)) = self;
        chunk
    }

    /// The server that has to store something.
    fn target(self) -> Option<ServerId> {
        match self {
            Self::Copy { to, .. } => Some(to),
            Self::Unlist(..) => None,
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Census {
    /// The chunks with no, one, two, and three or more good copies on servers that answer.
    pub by_copies: [u64; COPIES + 1],
    /// The chunks for which there is a step to take.
    pub pending: u64,
}

impl Census {
    pub fn lacking(&self) -> u64 {
        self.by_copies[..COPIES].iter().sum()
    }
}

pub fn live_copies(servers: &Servers, chunk: &Chunk) -> usize {
    let answers = |id| servers.get(&id).is_some_and(Server::answers);
    chunk
        .copies
        .iter()
        .filter(|it| it.is_good && answers(it.server))
        .count()
}

/// Looks at every chunk. The steps for those with the fewest copies come first.
pub fn plan(names: &Names) -> (Vec<Step>, Census) {
    let (mut steps, mut census) = ([const { Vec::new() }; COPIES + 1], Census::default());
    let mut counts = BTreeMap::new();
    for (id, chunk) in &names.chunks {
        let live = live_copies(&names.view.servers, chunk).min(COPIES);
        census.by_copies[live] += 1;
        if let Some(step) = step(&names.view.servers, *id, chunk, live) {
            census.pending += 1;
            // After a restore, a server that still sweeps may have the chunk, or lack a listed copy.
            let is_early = match step {
                Step::Copy { to, .. } => names.view.is_sweeping(to),
                Step::Unlist(..) => chunk
                    .copies
                    .iter()
                    .any(|it| names.view.is_sweeping(it.server)),
            };
            let count = counts.entry((live, step.target())).or_insert(0);
            if !is_early && *count < STEPS_MAX {
                *count += 1;
                steps[live].push(step);
            }
        }
    }
    // Piecing a chunk together from damaged copies may fail for ever, and must not delay the rest.
    steps.rotate_left(1);
    (steps.concat(), census)
}

fn step(servers: &Servers, id: ChunkId, chunk: &Chunk, live: usize) -> Option<Step> {
    let holds = |server| chunk.copy_on(server).is_some_and(|it| it.is_good);
    let answers = |server: &ServerId| servers.get(server).is_some_and(Server::answers);
    let wanted = preferred(servers, id, |server| match server.health {
        Health::Up => true,
        Health::ReadOnly => holds(server.profile.id),
        // It may be restarting, which is worth waiting for unless one copy is left.
        Health::Suspect => holds(server.profile.id) && live > 1,
        Health::Down => false,
    });
    let mut holders = chunk.copies.iter().map(|it| it.server);
    if let Some(&to) = wanted.iter().find(|it| !holds(**it)) {
        return holders.any(|it| answers(&it)).then_some(Step::Copy {
            chunk: id,
            to,
            len: chunk.len,
        });
    }
    let extra = holders.find(|it| !wanted.contains(it))?;
    (wanted.len() == COPIES && wanted.iter().all(answers)).then_some(Step::Unlist(id, extra))
}
