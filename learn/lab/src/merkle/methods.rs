//! Ways for one replica to find the keys in which another differs, and what each costs.

use std::cell::Cell;
use std::convert::Infallible;

use anyhow::Result;
use clocks::{Duration, Instant};
use replication_core::reconcile::{Range, Session, Step, Store, Tree, answer, digest};

use super::hash_tree::{self, Digest, HashTree};

pub(super) const LEAVES: usize = 1_024;
pub(super) const FRAME_BYTES: usize = 1_400;

/// A key, and the digest of its value.
pub(super) type Item = ([u8; 8], u64);

/// A sorted store with both kinds of tree, which a real one would update at each write.
#[derive(Debug)]
pub(super) struct Replica {
    items: Vec<Item>,
    pub(super) buckets: Vec<Vec<Item>>,
    pub(super) hashes: HashTree,
    sums: Tree<LEAVES>,
}

pub(super) fn bucket_of(position: u64) -> usize {
    (position >> (64 - LEAVES.ilog2())) as usize
}

pub(super) fn hash_bucket(items: &[Item]) -> Digest {
    let words = Vec::from_iter(
        items
            .iter()
            .flat_map(|(key, value)| [*key, value.to_be_bytes()]),
    );
    hash_tree::leaf(words.as_flattened())
}

impl Replica {
    pub(super) fn new(items: Vec<Item>) -> Self {
        let (mut buckets, mut sums) = (vec![Vec::new(); LEAVES], Tree::weighted());
        for &(key, value) in &items {
            buckets[bucket_of(digest(&key))].push((key, value));
            sums.insert(digest(&key), &key, value);
        }
        let hashes = HashTree::new(&Vec::from_iter(buckets.iter().map(|it| hash_bucket(it))));
        Self {
            items,
            buckets,
            hashes,
            sums,
        }
    }
}

#[derive(Default)]
pub(super) struct Cost {
    pub(super) bytes: usize,
    pub(super) round_trips: usize,
    /// On both replicas.
    pub(super) keys_read: usize,
    pub(super) found: usize,
}

impl Cost {
    fn transfer(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.round_trips += bytes.div_ceil(FRAME_BYTES);
    }

    fn list(
        mut self,
        here: &Replica,
        there: &Replica,
        buckets: impl IntoIterator<Item = usize>,
    ) -> Self {
        let pairs = Vec::from_iter(
            buckets
                .into_iter()
                .flat_map(|it| here.buckets[it].iter().zip(&there.buckets[it])),
        );
        self.transfer(pairs.len() * size_of::<Item>());
        self.keys_read = 2 * pairs.len();
        self.found = pairs.iter().filter(|(ours, theirs)| ours != theirs).count();
        self
    }

    /// Runs a session of `replication-core`, and returns the keys that it reports.
    fn reconcile<S: Store<Error = Infallible> + Copy>(
        &mut self,
        here: S,
        there: S,
    ) -> Result<Vec<Vec<u8>>> {
        let mut session = Session::<8, 256>::new(Range::ALL, 1, Duration::from_secs(1));
        let (mut question, mut reply, mut keys) = ([0; FRAME_BYTES], [0; FRAME_BYTES], Vec::new());
        while let Some(step) = session.poll_step(Instant::ZERO, here, &mut question)? {
            match step {
                Step::Ask(frame) => {
                    let reply = answer::<8, _>(there, frame, &mut reply)?;
                    self.bytes += frame.len() + reply.len();
                    self.round_trips += 1;
                    session.handle_frame(reply)?;
                }
                Step::Differs(key, _) => keys.push(key.to_vec()),
            }
        }
        Ok(keys)
    }
}

/// A store that counts the keys that are read from it.
#[derive(Clone, Copy)]
struct Counted<'a>(&'a [Item], &'a Cell<usize>);

impl Store for Counted<'_> {
    type Error = Infallible;

    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
        let first = self.0.partition_point(|(key, _)| &key[..] < from);
        self.0[first..]
            .iter()
            .inspect(|_| self.1.update(|it| it + 1))
            .copied()
            .map(Ok)
    }
}

pub(super) const METHODS: [&str; 4] = [
    "list of all keys",
    "Merkle tree of hashes",
    "Merkle tree of sums",
    "range summaries",
];

/// The cost of each of [`METHODS`], for replicas with the same keys.
pub(super) fn compare(here: &Replica, there: &Replica) -> Result<[Cost; 4]> {
    let [all, mut hashes, mut sums, mut ranges]: [Cost; 4] = Default::default();

    let (buckets, levels) = here.hashes.compare(&there.hashes);
    for count in levels {
        hashes.transfer(count * size_of::<Digest>());
    }

    let leaves = sums.reconcile(&here.sums, &there.sums)?;
    let leaves = leaves
        .iter()
        .map(|it| bucket_of(*Tree::<LEAVES>::positions(it).start()));

    let reads = Cell::new(0);
    ranges.found = ranges
        .reconcile(Counted(&here.items, &reads), Counted(&there.items, &reads))?
        .len();
    ranges.keys_read = reads.get();

    Ok([
        all.list(here, there, 0..LEAVES),
        hashes.list(here, there, buckets),
        sums.list(here, there, leaves),
        ranges,
    ])
}
