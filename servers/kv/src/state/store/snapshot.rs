//! The snapshot format, used on disk and to catch up a node that is far behind.
//!
//! [`Store::freeze`] takes a copy-on-write image of the map, which another thread saves while
//! writes continue. [`Store::read`] loads a snapshot as a stream. Two versions appear below: that
//! of the snapshot format, and the [`Version`] of the log's operations, which decides the format.
//!
//! # Format
//!
//! Numbers are little-endian, with their size in bytes in parentheses. Version 2 consists of:
//!
//! - the magic `kv-map\n` and the version byte;
//! - the clock (8), the number of keys (8) and the number of addresses (4);
//! - per key, in ascending order: its length (4), its value's length (4), its expiry (8, 0 for
//!   none), and both strings;
//! - per address, in ascending order of node: the node (8), two lengths (2 each), whether it stays
//!   a learner (1), and both texts;
//! - the CRC-32 of everything before (4).
//!
//! Expired keys are omitted, so two replicas that applied the same operations save the same bytes,
//! whatever either has swept. The other versions differ as follows:
//!
//! - Version 1, of which no files remain, did not record learners.
//! - Version 3 adds the [`Version`] of the operations that produced the map (1) after the version
//!   byte. It is written only once that is not the first, so an older node can be sent the snapshot
//!   for as long as it can be sent the log.
//! - Version 4 is written while there are hashes or streams. Strings are as in version 3. Before
//!   the checksum come the number of other keys (8) and, per key in ascending order, its expiry
//!   (8), the length-prefixed key, its type tag (1), and the output of `ValueType::save`.
//! - Version 5 is written from [`Version::FIFTH`] on. It adds tags for lists, sets and sorted sets,
//!   and has the number of other keys even if that is 0. From [`Version::SIXTH`] on, a flag before
//!   the clock says whether the map is a shard (1), followed if so by `Shard::save`'s output.
//!   From [`Version::SEVENTH`] on, the checksum is preceded by the length (4) and the bytes of an
//!   operation whose last part has not been applied, if there is one.
//!   The flag may then also be 2: the numbers of relayed messages follow the shard.
//!
//! The checksum detects corruption, not tampering: a snapshot comes from the local disk or a peer.
//! Loading still trusts no length, so the worst that a forged one can do is be refused.

mod sink;

use core::error::Error;
use core::fmt;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use super::entry::Entry;
use super::input::Input;
use super::order;
use super::table::Table;
use super::watch::Watches;
use super::{Address, Shard, Store};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::operation::{DecodeError, Layout, text};
use crate::state::types::Collection;
use sink::Sink;

const MAGIC: &[u8; 7] = b"kv-map\n";
/// The format of a map that only operations of the first version have changed.
const VERSION: u8 = 2;
/// The format of a map that has only strings, after operations of the second to fourth version.
const VERSION_LATER: u8 = 3;
/// The format of a map with hashes or streams, before the fifth version of operations.
const VERSION_TYPES: u8 = 4;
/// The format of any map from the fifth version of operations on.
const VERSION_LATEST: u8 = 5;

/// Why bytes cannot be loaded as a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The magic is missing: the bytes are not a snapshot.
    Foreign,
    /// Another release wrote the snapshot, in this unsupported format version.
    Version(u8),
    /// A later release wrote the snapshot, after operations of this unsupported version.
    Operations(Version),
    /// The checksum is wrong: the snapshot is corrupt or truncated.
    Checksum,
    /// The checksum is right but the contents are invalid, so this program did not write them.
    Malformed,
}

impl fmt::Display for LoadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => formatter.write_str("not a saved map"),
            Self::Version(version) => write!(
                formatter,
                "saved map of version {version}; this program reads versions {VERSION} to {VERSION_LATEST}"
            ),
            Self::Operations(version) => write!(
                formatter,
                "saved map with operations of version {version}; this program reads up to version {}",
                Version::LATEST
            ),
            Self::Checksum => formatter.write_str("saved map is damaged or cut short"),
            Self::Malformed => formatter.write_str("saved map is malformed"),
        }
    }
}

impl Error for LoadError {}

/// A point-in-time copy of the map, which another thread can save while the map keeps changing.
#[derive(Debug)]
pub struct Frozen(Store);

impl Frozen {
    /// Writes the map, sorted by key. Takes time in proportion to the map, and 16 bytes per key.
    ///
    /// # Errors
    /// Any error of `out`, or `Interrupted` if an incoming slot move has freed pieces that were
    /// still to be written.
    pub fn save(&self, out: &mut impl Write) -> io::Result<()> {
        self.0.save(out)
    }
}

impl Store {
    /// Writes the map, sorted by key. Takes time in proportion to the map, and 16 bytes per key.
    ///
    /// # Errors
    /// Any error of `out`. The store is unchanged.
    pub fn save(&self, out: &mut impl Write) -> io::Result<()> {
        self.save_entries(self.entries.iter(), 0, out)
    }

    /// Writes a snapshot of this store that has `entries` for its keys, apart from the expired
    /// ones.
    ///
    /// `shift` is added to the clock and to each timestamp, in milliseconds. It is 0 except for the
    /// keys of an incoming slot move.
    pub(super) fn save_entries<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
        shift: i64,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let (version, clock, shard) = (self.version, self.clock, self.shard());
        let mut sink = Sink::new(out);
        sink.push(&[MAGIC])?;
        if version >= Version::FIFTH {
            sink.push(&[&[VERSION_LATEST, version.number()]])?;
        }

        // The shard is written before the slow sort, because an incoming move may free its pieces
        // without waiting for this snapshot.
        if version >= Version::SIXTH {
            let relays = shard.and_then(|shard| shard.relays.to_bytes());
            // The flag is 0 without a shard, 1 for a shard, and 2 if its relay counts follow it.
            sink.push(&[&[u8::from(shard.is_some()) + u8::from(relays.is_some())]])?;
            let write = &mut |bytes: &[u8]| sink.push(&[bytes]);
            shard.map_or(Ok(()), |shard| shard.save(version, write))?;
            sink.push(&[&relays.unwrap_or_default()])?;
        }

        let live = entries.filter(|entry| entry.is_live(clock));
        let mut sorted = order::by_key(live);
        let is_collection = |(_, entry): &mut (_, &Entry)| matches!(entry, Entry::Collection(_));
        let collections: Vec<_> = sorted
            .extract_if(.., is_collection)
            .map(|(_, entry)| entry)
            .collect();

        // The older formats depend on whether there are collections, which is known only now.
        match version {
            later if later >= Version::FIFTH => {}
            Version::FIRST if collections.is_empty() => sink.push(&[&[VERSION]])?,
            later if collections.is_empty() => sink.push(&[&[VERSION_LATER, later.number()]])?,
            later => sink.push(&[&[VERSION_TYPES, later.number()]])?,
        }
        sink.push(&[&clock.saturating_add(shift).0.to_le_bytes()])?;
        sink.push(&[&length::<u64>(sorted.len())?.to_le_bytes()])?;
        sink.push(&[&length::<u32>(self.addresses.len())?.to_le_bytes()])?;

        for (_, entry) in sorted {
            let key = entry.key();
            let value = entry.value().string().unwrap_or_default();
            let expiry = entry.expiry().map(|at| at.saturating_add(shift));
            sink.push(&[
                &length::<u32>(key.len())?.to_le_bytes(),
                &length::<u32>(value.len())?.to_le_bytes(),
                // An expiry of 0 has always passed, so no live entry has one.
                &expiry.unwrap_or_default().0.to_le_bytes(),
                key,
                value,
            ])?;
        }

        for (node, address) in &self.addresses {
            sink.push(&[
                &node.to_le_bytes(),
                &length::<u16>(address.peer.len())?.to_le_bytes(),
                &length::<u16>(address.client.len())?.to_le_bytes(),
                &[u8::from(address.is_learner)],
                address.peer.as_bytes(),
                address.client.as_bytes(),
            ])?;
        }

        if version >= Version::FIFTH || !collections.is_empty() {
            sink.push(&[&length::<u64>(collections.len())?.to_le_bytes()])?;
        }
        for entry in collections {
            let mut shifted = (shift != 0).then(|| entry.clone());
            if let Some(copy) = &mut shifted {
                copy.shift_times(shift);
            }
            save_collection(shifted.as_ref().unwrap_or(entry), &mut sink)?;
        }

        if !self.staged.is_empty() {
            sink.push(&[
                &length::<u32>(self.staged.len())?.to_le_bytes(),
                &self.staged,
            ])?;
        }
        sink.finish()
    }

    /// Takes a cheap copy-on-write snapshot of the map. Until [`Store::thaw`], changes go to a
    /// delta, which makes every access a little slower.
    pub fn freeze(&mut self) -> Frozen {
        Frozen(Self {
            entries: self.entries.freeze(),
            shard: self.shard().map(|shard| Box::new(shard.for_snapshot())),
            clock: self.clock,
            version: self.version,
            addresses: self.addresses.clone(),
            staged: self.staged.clone(),
            ..Self::default()
        })
    }

    /// Once the [`Frozen`] is dropped, each call merges a bounded part of the delta. Returns
    /// whether nothing more can be merged now.
    pub fn thaw(&mut self) -> bool {
        self.entries.thaw()
    }

    /// Takes the map out, to make room for another one. The state that a node needs to reach its
    /// peers and to redirect clients stays.
    pub fn vacate(&mut self) -> Self {
        let vacant = Self {
            shard: self.shard().map(|shard| Box::new(shard.without_pieces())),
            clock: self.clock,
            addresses: self.addresses.clone(),
            version: self.version,
            ..Self::default()
        };

        // Dropping the watches marks all watched keys as modified.
        self.watches = Watches::default();
        core::mem::replace(self, vacant)
    }

    /// Reads a map that [`Store::save`] wrote.
    ///
    /// # Errors
    /// The bytes are not such a map; see [`LoadError`].
    pub fn load(mut bytes: &[u8]) -> Result<Self, LoadError> {
        let len = bytes.len() as u64;
        Self::read(&mut bytes, len).unwrap_or(Err(LoadError::Checksum))
    }

    /// Reads a saved map of `len` bytes as a stream.
    ///
    /// # Errors
    /// The outer error comes from `source`. The inner one is as for [`load`](Self::load).
    pub fn read(source: &mut dyn Read, len: u64) -> io::Result<Result<Self, LoadError>> {
        let mut loaded = read(source, len, parse)?;
        if let Some(shard) = loaded.as_mut().ok().and_then(|store| store.shard.as_mut()) {
            shard.prepare();
        }
        Ok(loaded)
    }

    /// Checks the versions and the checksum of a saved map, without building it.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    pub fn check(source: &mut dyn Read, len: u64) -> io::Result<Result<(), LoadError>> {
        read(source, len, |_, _, _| Some(()))
    }
}

/// Reads the header and the checksum, and lets `parse` read the body between them. `parse` gets the
/// version of the format and that of the operations, and returns `None` for a malformed body.
fn read<T>(
    source: &mut dyn Read,
    len: u64,
    parse: fn(&mut Input<'_>, u8, Version) -> Option<T>,
) -> io::Result<Result<T, LoadError>> {
    let mut head = Vec::new();
    Read::take(&mut *source, len.min(MAGIC.len() as u64 + 1)).read_to_end(&mut head)?;
    // The body lies between the header and the 4 bytes of the checksum.
    let (version, unread) = match (
        head.strip_prefix(MAGIC),
        len.checked_sub(head.len() as u64 + 4),
    ) {
        (None, _) => return Ok(Err(LoadError::Foreign)),
        (Some(&[version @ VERSION..=VERSION_LATEST]), Some(unread)) => (version, unread),
        (Some(&[version]), Some(_)) => return Ok(Err(LoadError::Version(version))),
        (Some(_), _) => return Ok(Err(LoadError::Checksum)),
    };

    let mut input = Input::new(&head, source, unread);
    let operations = match version {
        VERSION => Ok(Version::FIRST),
        _ => input.take().map(Version::new),
    };
    let parsed = match operations {
        Ok(later) if later > Version::LATEST => Err(LoadError::Operations(later)),
        Ok(known) => parse(&mut input, version, known).ok_or(LoadError::Malformed),
        Err(_) => Err(LoadError::Malformed),
    };

    // A wrong checksum overrides any error of parsing, which the corruption may have caused.
    let is_intact = input.finish()?;
    Ok(if is_intact {
        parsed
    } else {
        Err(LoadError::Checksum)
    })
}

/// Writes a key that holds a collection: its expiry (0 for none), the key, and the value.
fn save_collection(entry: &Entry, sink: &mut Sink<'_, impl Write>) -> io::Result<()> {
    let mut bytes = Vec::new();
    // `flush` cannot return an error, so the first one is kept here and later output is dropped.
    let mut written = Ok(());
    let mut flush = |bytes: &mut Vec<u8>| {
        if written.is_ok() {
            written = sink.push(&[bytes]);
        }
        bytes.clear();
    };

    (entry.expiry().unwrap_or_default(), entry.key()).put(&mut bytes);
    entry.value().save(&mut bytes, &mut flush);
    flush(&mut bytes);
    written
}

fn parse_collection(input: &mut Input<'_>) -> Result<Entry, DecodeError> {
    let expiry: Timestamp = input.take()?;
    let key = input.item(|rest| <&[u8] as Layout>::take(rest).map(Vec::from))?;
    let collection = Collection::load(input)?;
    Ok(Entry::with_collection(
        &key,
        collection,
        (expiry.0 != 0).then_some(expiry),
    ))
}

fn parse_string(rest: &mut &[u8]) -> Result<Entry, DecodeError> {
    let key_len = u32::take(rest)?;
    let value_len = u32::take(rest)?;
    let expiry = Timestamp::take(rest)?;
    let key = take_slice(rest, key_len)?;
    let value = take_slice(rest, value_len)?;
    Ok(Entry::new(key, value, (expiry.0 != 0).then_some(expiry)))
}

fn parse_address(rest: &mut &[u8]) -> Result<Address, DecodeError> {
    let peer_len = u16::take(rest)?;
    let client_len = u16::take(rest)?;
    Ok(Address {
        is_learner: Layout::take(rest)?,
        peer: text(take_slice(rest, peer_len.into())?)?.into(),
        client: text(take_slice(rest, client_len.into())?)?.into(),
    })
}

/// Builds a store from the body of a snapshot in format `version`. `None` if it is malformed.
fn parse(input: &mut Input<'_>, version: u8, operations: Version) -> Option<Store> {
    let mut store = Store {
        version: operations,
        ..Store::default()
    };

    // 0 is an unsharded map, 1 a shard, and 2 a shard followed by its counts of relayed messages.
    let flag: u8 = if operations >= Version::SIXTH {
        input.take().ok().filter(|flag| *flag <= 2)?
    } else {
        0
    };
    if flag > 0 {
        let shard = store
            .shard
            .insert(Box::new(Shard::load(input, operations).ok()?));
        if flag == 2 {
            shard.relays = input.take().ok()?;
        }
        store.entries = Table::by_slot();
    }

    let (clock, entries_len): (Timestamp, u64) = input.take().ok()?;
    let addresses_len: u32 = input.take().ok()?;

    // `save` writes no expired key, and no key twice.
    let mut add = |entry: Entry| entry.is_live(clock).then(|| store.insert_entry(entry));
    let mut last_key = Vec::new();
    for number in 0..entries_len {
        let entry = input.item(parse_string).ok()?;
        if number > 0 && *last_key >= *entry.key() {
            return None;
        }
        entry.key().clone_into(&mut last_key);
        add(entry)?;
    }

    let mut addresses: BTreeMap<u64, Address> = BTreeMap::new();
    for _ in 0..addresses_len {
        let node: u64 = input.take().ok()?;
        let known_last = addresses.last_key_value().map(|(last, _)| *last);
        if known_last.is_some_and(|last| last >= node) {
            return None;
        }
        addresses.insert(node, input.item(parse_address).ok()?);
    }

    if version >= VERSION_TYPES {
        for _ in 0..input.take::<u64>().ok()? {
            add(parse_collection(input).ok()?)?;
        }
    }

    if operations >= Version::SEVENTH && !input.is_empty() {
        let len = input.take().ok()?;
        store.staged = input
            .item(|rest| take_slice(rest, len).map(Vec::from))
            .ok()?;
    }

    store.clock = clock;
    store.addresses = addresses;
    // The order of the strings rules out their duplicates, but not those among collections.
    (input.is_empty() && store.entries.is_distinct()).then_some(store)
}

fn take_slice<'a>(rest: &mut &'a [u8], len: u32) -> Result<&'a [u8], DecodeError> {
    rest.split_off(..len as usize).ok_or(DecodeError::Truncated)
}

/// Converts a length to the integer type that the format has for it.
fn length<T: TryFrom<usize>>(len: usize) -> io::Result<T> {
    T::try_from(len).map_err(|_| io::Error::other("too long to be saved"))
}
