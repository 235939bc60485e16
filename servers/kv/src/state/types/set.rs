//! The set type: distinct members, ordered by a fixed hash function.
//!
//! The order depends only on the members. So an `SSCAN` cursor is valid on every replica, and
//! `SPOP`, which draws ranks from a seed in its log entry, removes the same members everywhere.
//!
//! This file has the storage. The child modules parse the commands, apply the changes, answer the
//! reads and combine sets. The *digest* is a hash of the value that every change updates, so that
//! `WATCH` can compare values in constant time.

mod algebra;
mod answer;
mod changes;
mod command;

use std::io;

use hashring::hash::xx64;

use super::{EmitCommand, Flush, Size, ValueType, members};
use crate::state::operation::DecodeError;
use crate::state::store::member::{Hashed, Member};
use crate::state::store::{Footprint, Input, Sorted};

pub use algebra::Operator;
pub use answer::SetRead;
pub use changes::SetChange;
pub(super) use command::COMMANDS;

/// The bytes that a set counts against `--max-memory` besides its members.
const OVERHEAD: usize = 192;

/// A set of distinct members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Set {
    members: Sorted<Hashed, ()>,
    /// The wrapping sum of the hashes of all members. It does not depend on the order of insertion,
    /// so loading recomputes it.
    digest: u64,
}

impl Set {
    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether `member` is in the set.
    pub fn contains(&self, member: &[u8]) -> bool {
        self.members.find(member).is_some()
    }

    /// All members, in the same order on every replica.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.members.iter().map(|(key, ())| &*key.member)
    }

    /// Adds a member, and returns whether it is new.
    fn insert(&mut self, key: Hashed) -> bool {
        let digest = self.digest.wrapping_add(xx64(1, &key.member));
        let is_new = self.members.insert(key, ()).is_none();
        if is_new {
            self.digest = digest;
        }
        is_new
    }

    /// Removes a member and returns it, or `None` if it is not in the set.
    fn remove(&mut self, member: &[u8]) -> Option<Member> {
        let (key, ()) = self.members.remove_by(Hashed::seek(member))?;
        self.digest = self.digest.wrapping_sub(xx64(1, member));
        Some(key.member)
    }

    /// Removes and returns a pseudorandom member, or `None` if the set is empty.
    fn draw(&mut self, seed: u64) -> Option<Member> {
        let len = self.len() as u64;
        // Each draw shrinks the set, so hashing the length gives a new number from the same seed.
        let rank = xx64(seed, &len.to_le_bytes()).checked_rem(len)?;
        let (key, ()) = self.members.remove_at(rank as usize)?;
        self.digest = self.digest.wrapping_sub(xx64(1, &key.member));
        Some(key.member)
    }
}

impl Footprint for Set {
    fn footprint(&self) -> usize {
        OVERHEAD + self.members.footprint()
    }
}

impl ValueType for Set {
    const NAME: &str = "set";

    fn digest(&self) -> u64 {
        self.digest
    }

    fn save(&self, out: &mut Vec<u8>, flush: &mut Flush<'_>) {
        members::save(self.iter(), out, flush);
    }

    fn load(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut set = Self::default();
        members::load(input, |member| _ = set.insert(Hashed::new(member)))?;
        Ok(set)
    }

    fn export(&self, key: &[u8], emit: &mut EmitCommand<'_>) -> io::Result<()> {
        members::export(b"SADD", key, self.iter(), emit)
    }
}
