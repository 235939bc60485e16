//! The key placement schemes, each built for a node count and a membership change.

use core::num::{NonZeroU16, NonZeroU32};

use hashring::anchor::{Anchor, Change, Place};
use hashring::jump::{Jump, JumpBack};
use hashring::maglev::{self, Maglev};
use hashring::partitions::Partitions;
use hashring::rendezvous::Rendezvous;
use hashring::ring::{Point, Ring, slots};
use hashring::{Basis, Key, Placement, basis};

/// What happens to the nodes, which are numbered from 0.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// One more comes.
    Join,
    /// The last node leaves, which is the best case for schemes that number their nodes.
    Leave,
    /// One in the middle goes.
    Fail,
}

impl Event {
    pub(super) const ALL: [Self; 3] = [Self::Join, Self::Leave, Self::Fail];

    /// Who goes.
    pub(super) fn gone(self, nodes: u16) -> Option<u16> {
        match self {
            Self::Join => None,
            Self::Leave => Some(nodes - 1),
            Self::Fail => Some(nodes / 3),
        }
    }

    /// The nodes after the change. The last node takes the position of a removed one, as required
    /// by schemes that number nodes contiguously.
    fn after(self, nodes: u16) -> Vec<u16> {
        let mut all = Vec::from_iter(0..nodes);
        match self.gone(nodes) {
            Some(gone) => drop(all.swap_remove(usize::from(gone))),
            None => all.push(nodes),
        }
        all
    }
}

/// Keys placed.
pub(super) struct Placed {
    pub(super) owner: Box<dyn Fn(Key) -> u16>,
    pub(super) bytes: usize,
}

/// A way to place keys.
pub(super) struct Way {
    pub(super) name: &'static str,
    /// What all machines must know alike.
    pub(super) basis: &'static str,
    /// Whether it claims to move nothing but the keys of the node that comes, or of the last one if that goes.
    pub(super) is_minimal: bool,
    pub(super) is_drawn: bool,
    /// Takes the nodes after the event, their number before it, and the event.
    build: fn(Vec<u16>, u16, Option<Event>) -> Placed,
}

impl Way {
    pub(super) fn place(&self, nodes: u16, event: Option<Event>) -> Placed {
        let list = event.map_or_else(|| Vec::from_iter(0..nodes), |event| event.after(nodes));
        (self.build)(list, nodes, event)
    }
}

const POINTS: NonZeroU16 = NonZeroU16::new(640).unwrap();
const PARTITIONS: usize = 16_384;
/// Enough for 500 nodes, and the same for any number of them: a table whose length changes moves nearly everything.
const ENTRIES: usize = 65_537;

/// All of them.
pub(super) const WAYS: &[Way] = &[
    Way {
        name: "hash % nodes",
        basis: basis::Count::WHAT,
        is_minimal: false,
        is_drawn: true,
        build: |list, _, _| {
            placed(0, move |key| {
                list[(key.hash() % list.len() as u64) as usize]
            })
        },
    },
    Way {
        name: "Ring, 640 points",
        basis: basis::Members::WHAT,
        is_minimal: true,
        is_drawn: true,
        build: |list, _, _| {
            let memory = vec![Point::new(0, 0_u16); slots(list.len() * 640)];
            let bytes = size_of_val(&memory[..]);
            let ring = Ring::new(memory, POINTS, list).expect("room");
            placed(bytes, move |key| ring.owner(key))
        },
    },
    Way {
        name: "Rendezvous",
        basis: basis::Members::WHAT,
        is_minimal: true,
        is_drawn: false,
        build: |list, nodes, _| {
            let all = Rendezvous::new(list).expect("nodes");
            placed(2 * usize::from(nodes), move |key| all.owner(key))
        },
    },
    Way {
        name: "Maglev",
        basis: basis::Members::WHAT,
        is_minimal: false,
        is_drawn: true,
        build: |list, _, _| {
            let mut scratch = vec![0; maglev::scratch(list.len(), ENTRIES)];
            let table = Maglev::new(vec![0; ENTRIES], &list, &mut scratch).expect("room");
            placed(2 * ENTRIES, move |key| table.owner(key))
        },
    },
    Way {
        name: "Partitions, 10 % excess",
        basis: basis::Members::WHAT,
        is_minimal: false,
        is_drawn: false,
        build: |list, _, _| {
            let source = Rendezvous::new(&list[..]).expect("nodes");
            let (owners, mut scratch) = (vec![0; PARTITIONS], vec![0; list.len()]);
            let table = Partitions::bounded(owners, &source, &list, 10, &mut scratch);
            let table = table.expect("room");
            placed(2 * PARTITIONS, move |key| table.owner(key))
        },
    },
    Way {
        name: "Anchor",
        basis: basis::History::WHAT,
        is_minimal: true,
        is_drawn: false,
        build: |_, nodes, event| {
            let places = vec![Place::unused(0); 2 * usize::from(nodes)];
            let bytes = size_of_val(&places[..]);
            let mut anchor = Anchor::new(places, &Vec::from_iter(0..nodes)).expect("room");
            if let Some(event) = event {
                let change = event
                    .gone(nodes)
                    .map_or(Change::Insert(nodes), Change::Remove);
                anchor.apply(1, change).expect("a possible change");
            }
            placed(bytes, move |key| anchor.owner(key))
        },
    },
    Way {
        name: "Jump",
        basis: basis::Count::WHAT,
        is_minimal: true,
        is_drawn: false,
        build: |list, _, _| {
            let jump = Jump::new(count(&list));
            placed(0, move |key| list[jump.owner(key) as usize])
        },
    },
    Way {
        name: "JumpBack",
        basis: basis::Count::WHAT,
        is_minimal: true,
        is_drawn: true,
        build: |list, _, _| {
            let jump = JumpBack::new(count(&list));
            placed(0, move |key| list[jump.owner(key) as usize])
        },
    },
];

fn placed(bytes: usize, owner: impl Fn(Key) -> u16 + 'static) -> Placed {
    Placed {
        owner: Box::new(owner),
        bytes,
    }
}

fn count(nodes: &[u16]) -> NonZeroU32 {
    NonZeroU32::new(nodes.len() as u32).expect("some nodes")
}
