//! The replicated group configuration, and its encoding.
//!
//! A configuration has one [`Seat`] per member, with its [`Identity`] and its role ([`Standing`]).
//! While voters change, both the old and the new majority must agree (joint consensus,
//! `[Ongaro14 §4.3]`). One list holds both sets: a voter may be in the incoming set, the outgoing
//! set, or both.
//!
//! Some voters may be witnesses, which store no payloads. A configuration is invalid if witnesses
//! alone are a majority of either set, because a command could then commit without any copy.
//!
//! The configuration also holds the stickiness period: how long a node refuses votes after it has
//! heard from a leader. So all members use the same period. A member whose own election timeout is
//! shorter waits for the group's period.
//!
//! The encoding is postcard's:
//!
//! ```text
//! version u8 (1) | stickiness in µs, varint | member count, varint | members, ascending by node id
//! member: node id varint | incarnation varint | role (`Standing`) u8
//! ```
//!
//! A node gets a new *incarnation* whenever it starts with empty storage.

use clocks::Duration;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::compiled;
use crate::types::Identity;
use crate::varint::{VarintReader, VarintWriter};

const VERSION: u8 = 1;
/// Version, stickiness and count.
const HEADER_BYTES_MAX: usize = 1 + 10 + 2;
/// Node id, incarnation and role.
const MEMBER_BYTES_MAX: usize = 10 + 5 + 1;

/// The longest encoding of a configuration of `members` members.
pub(crate) const fn configuration_bytes_max(members: usize) -> usize {
    HEADER_BYTES_MAX + members * MEMBER_BYTES_MAX
}

/// A member's role in the configuration: whether it votes, and whether it stores payloads.
#[doc(alias = "suffrage")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Standing {
    /// Receives the log but does not vote.
    Learner,
    /// A full voter. In a joint configuration it is in both sets.
    Voter,
    /// Joint only: a new voter, in the incoming set.
    Incoming,
    /// Joint only: a voter of the outgoing set that leaves the group afterwards.
    Outgoing,
    /// Joint only: a voter of the outgoing set that stays as a learner.
    Demoted,
    /// Votes and counts towards quorums, but stores no payloads. It never leads.
    Witness,
    /// Joint only: a new witness, in the incoming set.
    IncomingWitness,
    /// Joint only: a witness of the outgoing set that leaves the group afterwards.
    OutgoingWitness,
}

impl Standing {
    /// The encoded value.
    const fn code(self) -> u8 {
        match self {
            Standing::Learner => 0,
            Standing::Voter => 1,
            Standing::Incoming => 2,
            Standing::Outgoing => 3,
            Standing::Demoted => 4,
            Standing::Witness => 5,
            Standing::IncomingWitness => 6,
            Standing::OutgoingWitness => 7,
        }
    }

    const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Standing::Learner),
            1 => Some(Standing::Voter),
            2 => Some(Standing::Incoming),
            3 => Some(Standing::Outgoing),
            4 => Some(Standing::Demoted),
            5 => Some(Standing::Witness),
            6 => Some(Standing::IncomingWitness),
            7 => Some(Standing::OutgoingWitness),
            _ => None,
        }
    }

    /// Whether it counts in the new majority.
    pub const fn is_in_incoming(self) -> bool {
        matches!(
            self,
            Standing::Voter | Standing::Incoming | Standing::Witness | Standing::IncomingWitness
        )
    }

    /// Whether it counts in the old majority of a joint configuration.
    pub const fn is_in_outgoing(self) -> bool {
        matches!(
            self,
            Standing::Voter
                | Standing::Outgoing
                | Standing::Demoted
                | Standing::Witness
                | Standing::OutgoingWitness
        )
    }

    /// Whether it is a witness, which stores no payloads.
    pub const fn is_witness(self) -> bool {
        matches!(
            self,
            Standing::Witness | Standing::IncomingWitness | Standing::OutgoingWitness
        )
    }

    /// Whether it occurs only in a joint configuration.
    pub const fn is_transitional(self) -> bool {
        matches!(
            self,
            Standing::Incoming
                | Standing::Outgoing
                | Standing::Demoted
                | Standing::IncomingWitness
                | Standing::OutgoingWitness
        )
    }

    /// The role after joint consensus ends. `None` if the member is removed.
    pub(crate) const fn after_joint(self) -> Option<Standing> {
        match self {
            Standing::Learner | Standing::Demoted => Some(Standing::Learner),
            Standing::Voter | Standing::Incoming => Some(Standing::Voter),
            Standing::Witness | Standing::IncomingWitness => Some(Standing::Witness),
            Standing::Outgoing | Standing::OutgoingWitness => None,
        }
    }
}

/// One member of a configuration, with its role.
#[doc(alias = "member")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Seat {
    /// The member's node id and incarnation.
    pub identity: Identity,
    /// Its role.
    pub standing: Standing,
}

/// One membership change. Several can be made in one step, by joint consensus.
#[doc(alias("ConfChange", "ConfChangeV2"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change {
    /// Adds a node as a learner, so that it can catch up.
    AddLearner(Identity),
    /// Adds a node as a voter at once. Prefer to add a learner and promote it when it has caught
    /// up: a lagging voter raises the quorum size without helping to reach it.
    AddVoter(Identity),
    /// Adds a node as a witness, which votes but stores only indexes, terms and configurations.
    ///
    /// That incarnation stays a witness. To make the node a full member, remove it and add a new
    /// incarnation as a learner. Needs the feature `witnesses`.
    AddWitness(Identity),
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner. A leader may demote itself: it steps down once the others know that
    /// the change is committed.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
}

impl Change {
    pub(crate) const fn node(&self) -> NodeId {
        match self {
            Change::AddLearner(identity)
            | Change::AddVoter(identity)
            | Change::AddWitness(identity) => identity.node,
            Change::Promote(node) | Change::Demote(node) | Change::Remove(node) => *node,
        }
    }

    /// Whether it adds a member.
    pub(crate) const fn adds(&self) -> bool {
        match self {
            Change::AddLearner(_) | Change::AddVoter(_) | Change::AddWitness(_) => true,
            Change::Promote(_) | Change::Demote(_) | Change::Remove(_) => false,
        }
    }
}

/// Encodes a configuration of `count` members into `bytes`. If they are too short, the returned
/// writer still reports the length needed.
pub(crate) fn encode<'a>(
    bytes: &'a mut [u8],
    stickiness: Duration,
    count: usize,
    members: impl Iterator<Item = Seat>,
) -> VarintWriter<'a> {
    let mut writer = VarintWriter::new(bytes);
    writer.byte(VERSION);
    writer.number(stickiness.as_micros());
    // A group has at most 64 members, so the count always fits in a `u16`.
    writer.number(u64::from(u16::try_from(count).unwrap_or(u16::MAX)));
    for seat in members {
        writer.identity(seat.identity);
        writer.byte(seat.standing.code());
    }
    writer
}

/// Whether witnesses alone are a majority of the voters that `is_in` selects.
pub(crate) fn is_witness_quorum(
    members: impl Iterator<Item = Seat>,
    is_in: fn(Standing) -> bool,
) -> bool {
    if !compiled::WITNESSES {
        return false;
    }
    let (mut voters, mut witnesses) = (0_usize, 0_usize);
    for seat in members.filter(|seat| is_in(seat.standing)) {
        voters = voters.saturating_add(1);
        witnesses = witnesses.saturating_add(usize::from(seat.standing.is_witness()));
    }
    witnesses.saturating_mul(2) > voters
}

/// A validated, encoded configuration. Its members decode, are strictly ordered, and are within
/// this node's member limit. There is a voter, and witnesses alone are not a majority of either
/// set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoded<'a> {
    pub(crate) stickiness: Duration,
    pub(crate) count: usize,
    members: &'a [u8],
}

/// Why an encoded configuration is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    Malformed,
    /// It has more members than this node can hold.
    TooLarge,
    /// It has witnesses, and [`compiled::WITNESSES`] is off.
    Witnesses,
}

impl<'a> Encoded<'a> {
    /// Validates `bytes`. Empty input is the empty configuration of a node that has not joined yet.
    pub(crate) fn decode(bytes: &'a [u8], members_max: usize) -> Result<Self, Refused> {
        if bytes.is_empty() {
            return Ok(Encoded {
                stickiness: Duration::ZERO,
                count: 0,
                members: &[],
            });
        }
        let mut reader = VarintReader(bytes);
        let header = (reader.byte(), reader.number(), reader.u32());
        let (Some(version), Some(stickiness), Some(count)) = header else {
            return Err(Refused::Malformed);
        };
        let count = count as usize;
        let encoded = Encoded {
            stickiness: Duration::from_micros(stickiness),
            count,
            members: reader.0,
        };
        if version != VERSION {
            return Err(Refused::Malformed);
        }
        if count > members_max {
            return Err(Refused::TooLarge);
        }
        // Overlong varints could make it too large for its buffer.
        if bytes.len() > configuration_bytes_max(count) {
            return Err(Refused::Malformed);
        }
        let (mut previous, mut has_voter, mut has_witness) = (None, false, false);
        for _ in 0..count {
            let seat = read_member(&mut reader).ok_or(Refused::Malformed)?;
            if previous.is_some_and(|node| node >= seat.identity.node) {
                return Err(Refused::Malformed);
            }
            previous = Some(seat.identity.node);
            if !compiled::WITNESSES && seat.standing.is_witness() {
                return Err(Refused::Witnesses);
            }
            has_voter |= seat.standing.is_in_incoming();
            has_witness |= seat.standing.is_witness();
        }
        let has_witness_majority =
            |is_in| has_witness && is_witness_quorum(encoded.members(), is_in);
        if has_voter
            && reader.0.is_empty()
            && !has_witness_majority(Standing::is_in_incoming)
            && !has_witness_majority(Standing::is_in_outgoing)
        {
            Ok(encoded)
        } else {
            Err(Refused::Malformed)
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = Seat> + 'a {
        let mut reader = VarintReader(self.members);
        (0..self.count).map_while(move |_| read_member(&mut reader))
    }
}

fn read_member(reader: &mut VarintReader<'_>) -> Option<Seat> {
    Some(Seat {
        identity: reader.identity()?,
        standing: Standing::from_code(reader.byte()?)?,
    })
}

#[cfg(test)]
mod tests {
    use clocks::Jitter;

    use super::*;
    use crate::types::Incarnation;

    #[test]
    fn configuration_encoding_matches_postcard() {
        let rng = &mut Jitter::new(7);
        let standings = [
            Standing::Learner,
            Standing::Voter,
            Standing::Incoming,
            Standing::Outgoing,
            Standing::Demoted,
            Standing::Witness,
            Standing::IncomingWitness,
            Standing::OutgoingWitness,
        ];
        for case in 0..10_000 {
            let node = NodeId::new(rng.next_u64() >> rng.below(64));
            let incarnation = u32::try_from(rng.next_u64() >> 32).unwrap_or(0);
            let incarnation = Incarnation::new(incarnation >> rng.below(32));
            let seat = Seat {
                identity: Identity::new(node, incarnation),
                standing: standings[case % standings.len()],
            };
            let stickiness = Duration::from_micros(rng.next_u64() >> rng.below(64));
            let mut scratch = [[0; configuration_bytes_max(1)]; 2];
            let [ours, postcards] = &mut scratch;
            let encoded = encode(ours, stickiness, case, [seat].into_iter());
            let len = encoded.into_bytes().unwrap().len();
            let count = u16::try_from(case).unwrap();
            let fields = (VERSION, stickiness.as_micros(), count, seat);
            assert_eq!(
                postcard::to_slice(&fields, postcards).as_deref(),
                Ok(&ours[..len])
            );
            let mut reader = VarintReader(&ours[..len]);
            let header = (reader.byte(), reader.number(), reader.u32());
            assert_eq!(
                header,
                (Some(fields.0), Some(fields.1), Some(u32::from(fields.2)))
            );
            assert_eq!(read_member(&mut reader), Some(seat));
            assert_eq!(reader.0, b"");
        }
    }

    #[test]
    fn a_configuration_that_does_not_fit_says_what_it_needs() {
        let seat = Seat {
            identity: Identity::new(NodeId::new(1), Incarnation::new(1)),
            standing: Standing::Voter,
        };
        for room in 0..7 {
            let mut bytes = [0; 7];
            let period = Duration::from_micros(300);
            let encoded = encode(&mut bytes[..room], period, 1, [seat].into_iter());
            assert_eq!(encoded.needed(), 7);
            assert_eq!(encoded.into_bytes(), None, "{room} bytes");
        }
    }
}
