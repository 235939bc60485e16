//! The records of a node in memory, in the order of the hashes of their keys.
//!
//! Buckets are indexed by the first bits of the hash, so this is a hash table for clients and a
//! sorted store for `reconcile`. For each peer it maintains the summaries of 64 *segments*, so that
//! two nodes can confirm that they are in sync with one message and no scan.

use core::convert::Infallible;
use core::hint::black_box;

use hashring::Key;
use replication_core::reconcile::{self, Summary, digest};
use replication_core::{Member, MemberSet};

use crate::frame::{Kind, Presence, Record};
use crate::roster::{NODES_MAX, Owners};
use crate::value::Held;

/// The number of segments into which a store is divided for comparison.
pub const SEGMENTS: usize = 64;
const BUCKETS: usize = 1 << 16;
const CURSOR_SHIFT: u32 = 16;

/// A record with what is derived from it.
#[derive(Debug)]
pub struct Entry {
    hash: u64,
    digest: u64,
    /// The owners of its key. This node need not be among them. A residue has none.
    pub owners: MemberSet,
    /// The record.
    pub frame: Box<[u8]>,
}

impl Entry {
    /// The hash of its key.
    pub fn key(&self) -> Key {
        Key::new(self.hash)
    }

    /// Reads the record.
    pub fn record(&self) -> Record<'_> {
        Record::read(&self.frame).expect("checked when it was stored")
    }
}

/// All records of one node.
#[derive(Debug)]
pub struct Store {
    buckets: Vec<Vec<Entry>>,
    totals: Totals,
}

/// What follows from all entries together.
#[derive(Debug)]
struct Totals {
    me: Member,
    /// For each node and segment, of the keys that this node and that one own. A record counts under the hash of its key.
    summaries: Vec<[Summary; SEGMENTS]>,
    bytes: usize,
    live: usize,
    tombstones: usize,
    strays: usize,
}

impl Totals {
    fn new(me: Member) -> Self {
        let summaries = vec![[Summary::EMPTY; SEGMENTS]; NODES_MAX];
        Self {
            me,
            summaries,
            bytes: 0,
            live: 0,
            tombstones: 0,
            strays: 0,
        }
    }

    fn change(&mut self, entry: &Entry, by: Summary) {
        if entry.owners.contains(self.me) {
            for owner in entry.owners {
                let summary = &mut self.summaries[owner.index()][segment_of(entry.hash)];
                *summary = summary.plus(by);
            }
        }
    }

    fn add(&mut self, entry: &Entry) {
        self.change(entry, Summary::of(&entry.hash.to_be_bytes(), entry.digest));
        self.bytes += entry.frame.len();
        self.count(entry, 1);
    }

    fn remove(&mut self, entry: &Entry) {
        let summary = Summary::of(&entry.hash.to_be_bytes(), entry.digest);
        self.change(entry, Summary::EMPTY.minus(summary));
        self.bytes -= entry.frame.len();
        self.count(entry, -1);
    }

    fn count(&mut self, entry: &Entry, by: isize) {
        let count = match entry.record().presence {
            Presence::Live => &mut self.live,
            Presence::Tombstone => &mut self.tombstones,
            Presence::Residue => return,
        };
        *count = count.wrapping_add_signed(by);
        if !entry.owners.contains(self.me) {
            self.strays = self.strays.wrapping_add_signed(by);
        }
    }
}

impl Store {
    /// The empty store of this node.
    pub fn new(me: Member) -> Self {
        Self {
            buckets: (0..BUCKETS).map(|_| Vec::new()).collect(),
            totals: Totals::new(me),
        }
    }

    /// The records of a key, whose hash this is.
    pub fn held(&self, hash: Key, key: &[u8]) -> Held<'_> {
        let mut held = [None; 3];
        let records = self.with_hash(hash.hash()).map(Entry::record);
        for record in records.filter(|it| it.key == key) {
            held[record.kind as usize - 1] = Some(record);
        }
        held
    }

    /// Prefetches the records of keys that are about to be used into the CPU cache.
    ///
    /// A lookup has three dependent cache misses, which take a third of a node's time. Here the
    /// misses of many keys overlap.
    pub fn warm(&self, keys: impl Iterator<Item = Key>) {
        let hashes: Vec<u64> = keys.map(Key::hash).collect();
        let buckets = || hashes.iter().map(|hash| &self.buckets[bucket_of(*hash)]);
        black_box(buckets().map(Vec::len).sum::<usize>());
        black_box(buckets().flatten().fold(0, |all, it| all ^ it.hash));
        let frames = hashes
            .iter()
            .flat_map(|hash| self.with_hash(*hash))
            .map(|it| &it.frame);
        black_box(frames.fold(0, |all, it| all ^ it[0] ^ it[it.len() - 1]));
    }

    /// Puts a record in the place of the one with its key and kind.
    pub fn put(&mut self, hash: Key, owners: MemberSet, record: Record<'_>) {
        let (hash, digest) = (hash.hash(), digest(record.frame));
        let owners = match record.presence {
            Presence::Live | Presence::Tombstone => owners,
            Presence::Residue => MemberSet::EMPTY,
        };
        let bucket = &mut self.buckets[bucket_of(hash)];
        let is_same = |it: Record<'_>| it.kind == record.kind && it.key == record.key;
        if let Some(entry) = bucket
            .iter_mut()
            .find(|it| it.hash == hash && is_same(it.record()))
        {
            self.totals.remove(entry);
            match entry.frame.len() == record.frame.len() {
                true => entry.frame.copy_from_slice(record.frame),
                false => entry.frame = record.frame.into(),
            }
            (entry.digest, entry.owners) = (digest, owners);
            return self.totals.add(entry);
        }
        let frame = record.frame.into();
        let entry = Entry {
            hash,
            digest,
            owners,
            frame,
        };
        self.totals.add(&entry);
        bucket.insert(bucket.partition_point(|it| it.hash < hash), entry);
    }

    /// Forgets a record, and frees its memory.
    pub fn remove(&mut self, hash: Key, kind: Kind, key: &[u8]) {
        let bucket = &mut self.buckets[bucket_of(hash.hash())];
        let is_same = |it: Record<'_>| it.kind == kind && it.key == key;
        let is_meant = |it: &Entry| it.hash == hash.hash() && is_same(it.record());
        if let Some(index) = bucket.iter().position(is_meant) {
            self.totals.remove(&bucket.remove(index));
            if bucket.len() <= bucket.capacity() / 4 {
                bucket.shrink_to_fit();
            }
        }
    }

    /// Recomputes the owners of all records after a change of the roster.
    pub fn place(&mut self, owners: &Owners) {
        self.totals = Totals::new(self.totals.me);
        for entry in self.buckets.iter_mut().flatten() {
            if entry.record().presence != Presence::Residue {
                entry.owners = owners.of(Key::new(entry.hash));
            }
            self.totals.add(entry);
        }
    }

    /// The entries whose keys have this hash.
    pub fn with_hash(&self, hash: u64) -> impl Iterator<Item = &Entry> {
        self.buckets[bucket_of(hash)]
            .iter()
            .filter(move |it| it.hash == hash)
    }

    /// The records whose keys have this hash, as far as they may be sent.
    pub fn sendable(&self, hash: u64) -> impl Iterator<Item = &[u8]> {
        let entries = self.with_hash(hash).filter(|it| !it.owners.is_empty());
        entries.map(|it| &*it.frame)
    }

    /// Visits the entries in order from a cursor on, until `visit` has said that it has had enough.
    /// Returns the cursor at which to go on, or `None` at the end. The first cursor is 0.
    ///
    /// A cursor is the top 48 bits of a hash, so it stays valid whatever changes, means the same on
    /// every node, and fits into the numbers of any client.
    pub fn walk(&self, cursor: u64, mut visit: impl FnMut(&Entry) -> bool) -> Option<u64> {
        let from = cursor.checked_mul(1 << CURSOR_SHIFT)?;
        let entries = self.buckets[bucket_of(from)..].iter().flatten();
        let mut last = None;
        for entry in entries.skip_while(|it| it.hash < from) {
            let at = cursor_of(entry.key());
            if last.is_some_and(|last| last != at) {
                return Some(at);
            }
            if visit(entry) {
                last = Some(at);
            }
        }
        None
    }

    /// The entries of a segment.
    pub fn segment(&self, segment: usize) -> impl Iterator<Item = &Entry> {
        let buckets = self.buckets.chunks(BUCKETS / SEGMENTS).nth(segment);
        buckets.into_iter().flatten().flatten()
    }

    /// For each segment, the summary of what this node and `peer` both own.
    pub fn summaries(&self, peer: Member) -> &[Summary; SEGMENTS] {
        &self.totals.summaries[peer.index()]
    }

    /// The keys that this node and `peer` both own, as `reconcile` reads them: hashes of 8 bytes.
    pub fn shared(&self, peer: Member) -> Shared<'_> {
        Shared(self, [self.totals.me, peer].into_iter().collect())
    }

    /// How many records hold something.
    pub fn live(&self) -> usize {
        self.totals.live
    }

    /// How many records only remember a deletion.
    pub fn tombstones(&self) -> usize {
        self.totals.tombstones
    }

    /// How many records this node holds without owning them.
    pub fn strays(&self) -> usize {
        self.totals.strays
    }

    /// How many bytes all records have.
    pub fn bytes(&self) -> usize {
        self.totals.bytes
    }
}

/// See [`Store::shared`].
#[derive(Debug)]
pub struct Shared<'a>(&'a Store, MemberSet);

impl reconcile::Store for Shared<'_> {
    type Error = Infallible;

    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
        let (from, both) = (hash_of(from), self.1);
        // No session leaves its segment, and a sparse store would be searched to its end each time.
        let end = (segment_of(from) + 1) * (BUCKETS / SEGMENTS);
        let buckets = self.0.buckets[bucket_of(from)..end].iter();
        let groups =
            buckets.flat_map(|bucket| bucket.chunk_by(|one, other| one.hash == other.hash));
        // Records with the same hash are compared and sent together.
        groups.filter_map(move |group| {
            let shared = group.iter().filter(|it| both.is_subset(it.owners));
            let digest = shared.map(|it| it.digest).reduce(u64::wrapping_add)?;
            (group[0].hash >= from).then(|| Ok((group[0].hash.to_be_bytes(), digest)))
        })
    }
}

/// The cursor of [`Store::walk`] at which a key is visited.
pub fn cursor_of(key: Key) -> u64 {
    key.hash() >> CURSOR_SHIFT
}

/// The least hash that begins with these bytes.
pub fn hash_of(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(core::array::from_fn(|place| {
        bytes.get(place).copied().unwrap_or(0)
    }))
}

/// The hashes of a segment.
pub fn range_of(segment: usize) -> reconcile::Range<8> {
    let first =
        |segment: usize| reconcile::Key::new(&[u8::try_from(segment * (256 / SEGMENTS)).ok()?]);
    reconcile::Range {
        from: first(segment).expect("there are so many segments"),
        until: first(segment + 1),
    }
}

fn bucket_of(hash: u64) -> usize {
    (hash >> (64 - BUCKETS.ilog2())) as usize
}

fn segment_of(hash: u64) -> usize {
    bucket_of(hash) / (BUCKETS / SEGMENTS)
}
