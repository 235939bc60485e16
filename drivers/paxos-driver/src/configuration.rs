//! A configuration: the members of an *epoch*, which is a period of fixed membership. A membership
//! change commits the configuration of the next epoch. The types come from `raft_core`: a `Seat` is
//! a member's identity and its `Standing`, which is voter or learner.
//!
//! Log entries, journal records and snapshot chunks all carry a configuration in this encoding. The
//! numbers are sizes in bytes:
//!
//! ```text
//! epoch 2 | for each member, ascending: node 8 | incarnation 4 | 1 for a voter, 0 for a learner
//! ```

use heapless::Vec;
use quorum::{Member, MemberSet, NodeId};
use raft_core::error::ReconfigureError;
use raft_core::{Change, Identity, Incarnation, Seat, Standing};

use crate::wire::{Reader, Writer};

/// The size of one encoded member.
const MEMBER_BYTES: usize = 13;

/// An epoch and its members. Epoch zero has no members.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Configuration<const N: usize> {
    pub(crate) epoch: u16,
    /// The members, sorted by node id. A member's position is its [`Member`] in Multi-Paxos.
    pub(crate) members: Vec<Seat, N>,
}

/// An encoded configuration, in a buffer of fixed size.
pub(crate) struct Encoded<const N: usize> {
    /// One flat buffer, declared as rows because an array's length cannot be computed from `N`. A
    /// member's encoding is shorter than its row, which leaves room for the epoch.
    bytes: [[u8; 16]; N],
    len: usize,
}

impl<const N: usize> AsRef<[u8]> for Encoded<N> {
    fn as_ref(&self) -> &[u8] {
        self.bytes
            .as_flattened()
            .get(..self.len)
            .unwrap_or_default()
    }
}

impl<const N: usize> Configuration<N> {
    /// The length of the longest encoding: the epoch, and `N` members.
    pub(crate) const BYTES_MAX: usize = 2 + N * MEMBER_BYTES;

    /// Decodes a configuration. Returns `None` if the bytes are malformed, or name more than `N`
    /// members.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let epoch = reader.u16()?;
        let mut members = Vec::<Seat, N>::new();
        while !reader.0.is_empty() {
            let identity =
                Identity::new(NodeId::new(reader.u64()?), Incarnation::new(reader.u32()?));
            // The stored byte is the index into this array, and any other value is malformed.
            let standing = *[Standing::Learner, Standing::Voter].get(usize::from(reader.u8()?))?;
            // All nodes have to agree on each member's position, so the order is strict.
            if members
                .last()
                .is_some_and(|previous| previous.identity.node >= identity.node)
            {
                return None;
            }
            members.push(Seat { identity, standing }).ok()?;
        }

        // Every epoch but zero needs a voter.
        let configuration = Configuration { epoch, members };
        (configuration.voters().is_empty() == (epoch == 0)).then_some(configuration)
    }

    pub(crate) fn encode(&self) -> Encoded<N> {
        let mut bytes = [[0; 16]; N];
        let mut out = Writer::new(bytes.as_flattened_mut());
        out.put(self.epoch.to_le_bytes());
        for Seat { identity, standing } in &self.members {
            out.put(identity.node.value().to_le_bytes())
                .put(identity.incarnation.value().to_le_bytes())
                .put([u8::from(*standing == Standing::Voter)]);
        }
        let len = out.finish().unwrap_or(0);
        Encoded { bytes, len }
    }

    /// The position of the member with this node id, whatever its incarnation.
    pub(crate) fn position(&self, node: NodeId) -> Option<usize> {
        self.members
            .iter()
            .position(|seat| seat.identity.node == node)
    }

    /// The Multi-Paxos member with this node id and this incarnation, if there is one.
    pub(crate) fn member(&self, identity: Identity) -> Option<Member> {
        Member::new(
            self.members
                .iter()
                .position(|seat| seat.identity == identity)?,
        )
    }

    /// The members whose position and seat satisfy `predicate`.
    pub(crate) fn select(&self, predicate: impl Fn(usize, &Seat) -> bool) -> MemberSet {
        self.members
            .iter()
            .enumerate()
            .filter(|(position, seat)| predicate(*position, seat))
            .filter_map(|(position, _)| Member::new(position))
            .collect()
    }

    pub(crate) fn voters(&self) -> MemberSet {
        self.select(|_, seat| seat.standing == Standing::Voter)
    }

    /// Whether `members` include a majority of the voters.
    pub(crate) fn is_majority(&self, members: MemberSet) -> bool {
        let voters = self.voters();
        2 * members.intersection(voters).len() > voters.len()
    }

    /// The configuration of the next epoch, with `identity` as its only member.
    pub(crate) fn alone(&self, identity: Identity) -> Result<Self, ReconfigureError> {
        let empty = Configuration {
            epoch: self.epoch,
            members: Vec::new(),
        };
        empty.after(&[Change::AddVoter(identity)])
    }

    /// The configuration of the next epoch, with these changes applied.
    pub(crate) fn after(&self, changes: &[Change]) -> Result<Self, ReconfigureError> {
        let mut next = self.clone();
        next.epoch = self.epoch.checked_add(1).ok_or(ReconfigureError::Full)?;
        for change in changes {
            match *change {
                Change::AddLearner(identity) => next.add(identity, Standing::Learner)?,
                Change::AddVoter(identity) => next.add(identity, Standing::Voter)?,
                Change::AddWitness(_) => return Err(ReconfigureError::WitnessesLeftOut),
                Change::Promote(node) => next.set_standing(node, Standing::Voter)?,
                Change::Demote(node) => next.set_standing(node, Standing::Learner)?,
                Change::Remove(node) => {
                    next.position(node)
                        .ok_or(ReconfigureError::NotAMember(node))?;
                    next.members.retain(|seat| seat.identity.node != node);
                }
            }
        }

        match (changes.is_empty(), next.voters().is_empty()) {
            (true, _) => Err(ReconfigureError::Malformed),
            (_, true) => Err(ReconfigureError::NoVoters),
            (false, false) => Ok(next),
        }
    }

    /// Adds a member at its sorted position.
    fn add(&mut self, identity: Identity, standing: Standing) -> Result<(), ReconfigureError> {
        if self.position(identity.node).is_some() {
            return Err(ReconfigureError::AlreadyMember(identity.node));
        }

        // Insert in order: each later member moves up by one, and the last is pushed. This avoids
        // `Vec::insert`, which can panic.
        let mut seat = Seat { identity, standing };
        for later in self
            .members
            .iter_mut()
            .filter(|other| other.identity > identity)
        {
            core::mem::swap(later, &mut seat);
        }
        self.members
            .push(seat)
            .map_err(|_| ReconfigureError::TooManyMembers { members_max: N })
    }

    /// Promotes or demotes a member. It is an error if the member already has that role.
    fn set_standing(&mut self, node: NodeId, standing: Standing) -> Result<(), ReconfigureError> {
        let seat = self
            .members
            .iter_mut()
            .find(|seat| seat.identity.node == node);
        let seat = seat.ok_or(ReconfigureError::NotAMember(node))?;
        match core::mem::replace(&mut seat.standing, standing) {
            before if before != standing => Ok(()),
            Standing::Voter => Err(ReconfigureError::AlreadyVoter(node)),
            _ => Err(ReconfigureError::AlreadyLearner(node)),
        }
    }
}
