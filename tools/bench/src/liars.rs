//! The per-entry cost of Byzantine fault tolerance: `pbft-core` against `raft-core`, excluding
//! cryptography.
//!
//! Both encode every frame and acknowledge each write at once; only Raft builds its record. For
//! PBFT the count also includes the client's request to the primary, the checkpoint after every
//! four entries, and the replies of all members. Hashes, signatures and tags are stubs, because
//! their cost depends on the scheme and the hardware.

use core::hint::black_box;

use pbft_core::{
    Committed, Config, Digest, Frame, Instant, Keys, Message, Party, Replicated, Request, Service,
    Signature, Tag, Verifier,
};

use crate::contender::{
    Applied, CommitStyle, Contender, Load, Registered, Side, Source, assert_applied,
};
use crate::ours;
use crate::suite::{Cell, Group, Shape};

const ENTRIES: Group = Group {
    name: "liars",
    title: "Committing entries with Byzantine fault tolerance",
    operation: "entry",
    shape: Shape::Entries,
    contenders: &[
        &[ours::EXPLICIT],
        &[Registered::alone("pbft-core", Side::Ours, |load| {
            Box::new(Cluster::new(load))
        })],
    ],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 1] = [&ENTRIES];

const LOAD: Load = Load {
    members: 4,
    payload_bytes: 16,
    window: 1,
};
const NOW: Instant = Instant::ZERO;

/// What is measured.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    vec![(&ENTRIES, LOAD)]
}

type Replica = pbft_core::Replica<Free, 1, 8, 1, { LOAD.payload_bytes }>;

struct Free;

impl Verifier for Free {
    fn digest(&self, parts: &[&[u8]]) -> Digest {
        black_box(parts);
        black_box(Digest([1; 32]))
    }

    fn verify(&self, signer: Party, statement: &[u8], signature: &Signature) -> bool {
        black_box((signer, statement, signature));
        black_box(true)
    }
}

impl Keys for Free {
    fn sign(&self, statement: &[u8]) -> Signature {
        black_box(statement);
        black_box(Signature([1; 64]))
    }

    fn tag(&self, peer: Party, parts: &[&[u8]]) -> Tag {
        black_box((peer, parts));
        black_box(Tag([1; 16]))
    }
}

#[derive(Default)]
struct Counter(Applied);

impl Service for Counter {
    fn execute(&mut self, _: u16, command: &[u8], _: &mut [u8]) -> usize {
        self.0.apply(command);
        0
    }

    /// Nobody falls behind here, so no snapshot is ever read.
    fn save(&self, _: &mut impl FnMut(&[u8])) {}

    fn load(_: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        None
    }
}

struct Cluster {
    members: Vec<(Replica, Replicated<Counter, 1, { LOAD.payload_bytes }>)>,
    source: Source,
    number: u64,
    /// The frame on its way: written by its sender, read by its receiver.
    frame: [u8; Replica::FRAME_BYTES],
}

impl Cluster {
    fn new(load: Load) -> Self {
        assert!(load == LOAD, "the sizes are in the type");
        let group = pbft_core::Group::new(1, 4).expect("four members");
        let member = |me| {
            let replica = Replica::found(Config::new(group, me), Free, 1, NOW);
            (replica.expect("sound settings"), Replicated::default())
        };
        let mut cluster = Cluster {
            members: (0..4).map(member).collect(),
            source: Source::new(load),
            number: 0,
            frame: [0; Replica::FRAME_BYTES],
        };
        cluster.settle(0b1111);
        cluster
    }

    /// Gives turns to these members, one bit for each, and to all that they write to, until nobody has anything to say.
    fn settle(&mut self, mut busy: u32) {
        while busy != 0 {
            for at in 0..LOAD.members {
                if busy & 1 << at != 0 {
                    busy = busy & !(1 << at) | self.turn(at);
                }
            }
        }
    }

    /// Says which members got a frame.
    fn turn(&mut self, at: usize) -> u32 {
        let (replica, state) = &mut self.members[at];
        loop {
            if let Some(write) = replica.poll_persist() {
                let ticket = write.into_ticket();
                replica.handle_persisted(NOW, ticket);
            }
            match replica.poll_committed() {
                Some(Committed::Execute(_, request)) => {
                    state.execute(&request.expect("no null request"));
                    black_box(replica.reply(0, state, &mut self.frame));
                }
                Some(Committed::Checkpoint) => replica.checkpoint(state),
                Some(Committed::Save(_)) => replica.handle_saved(NOW),
                None => break,
            }
        }
        let mut receivers = 0;
        while let Some((Party::Member(to), frame)) =
            self.members[at].0.poll_transmit(&mut self.frame)
        {
            let handled = self.members[usize::from(to)].0.handle_frame(NOW, frame);
            handled.expect("a sound frame");
            receivers |= 1 << to;
        }
        receivers
    }
}

impl Contender for Cluster {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            self.number += 1;
            let primary = &mut self.members[0].0;
            let group = primary.config().group;
            let request = Request::new(group, &Free, 0, self.number, self.source.next());
            let parties = (Party::Client(0), Party::Member(0));
            let frame = Frame::encode(
                group,
                &Free,
                parties,
                &Message::Request(request),
                &mut self.frame,
            );
            let handled = primary.handle_frame(NOW, frame.expect("room for a request"));
            handled.expect("a sound frame");
            self.settle(1);
        }
    }

    fn verify(&self, batches: usize) {
        let applied = self.members.iter().map(|(_, state)| state.service().0);
        assert_applied(applied, LOAD, CommitStyle::Explicit, batches);
    }
}

#[cfg(test)]
mod tests {
    use super::{ENTRIES, LOAD};

    #[test]
    fn both_commit_what_they_are_asked_to() {
        for contender in ENTRIES.all() {
            let mut cluster = (contender.build)(LOAD);
            cluster.run(100);
            cluster.verify(100);
        }
    }
}
