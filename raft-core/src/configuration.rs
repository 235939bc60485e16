//! Who belongs to the group: the replicated configuration and its encoding.
//!
//! A configuration names the life ([`Identity`]) of every member and its [`Standing`]. While
//! voters change, both the old and the new majority must agree, `[Ongaro14 §4.3]` (joint
//! consensus), so one configuration can hold the two sets at once: a voter may be in the incoming
//! set, the outgoing one, or both.
//!
//! Some voters may be witnesses, which keep of the log what an election needs and no payload. Every
//! majority must hold a member that keeps the payloads, or a command could be committed and nobody
//! have it: a set in which witnesses alone are a majority is no configuration.
//!
//! The stickiness period is part of it, so that it is the same for all. A member whose own shortest
//! election timeout is below it waits as long as the group has agreed.
//!
//! As postcard would encode it:
//!
//! ```text
//! version u8 (1) | stickiness in µs, varint | number of seats, varint | seats, ascending by node
//! seat: node varint | incarnation varint | standing u8
//! ```

use clocks::Duration;
use quorum::NodeId;
use serde::{Deserialize, Serialize};

use crate::numbers::{NumberReader, Numbers};
use crate::parts;
use crate::types::Identity;

const VERSION: u8 = 1;
/// Version, stickiness and count.
const PROLOGUE_BYTES_MAX: usize = 1 + 10 + 2;
const SEAT_BYTES_MAX: usize = 10 + 5 + 1;

/// The longest encoding of a configuration of `members` members.
pub(crate) const fn configuration_bytes_max(members: usize) -> usize {
    PROLOGUE_BYTES_MAX + members * SEAT_BYTES_MAX
}

/// A member's suffrage: whether it votes, and whether it stores payloads.
#[doc(alias = "suffrage")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Standing {
    /// Receives the log, has no vote.
    Learner,
    /// Votes and counts; outside a joint configuration the only kind of voter.
    Voter,
    /// Joint only: a voter of the incoming set that was none before.
    Incoming,
    /// Joint only: a voter of the outgoing set that leaves the group afterwards.
    Outgoing,
    /// Joint only: a voter of the outgoing set that stays as a learner.
    Demoted,
    /// Votes and counts, and keeps no payload: it never leads, and nobody can learn from it.
    Witness,
    /// Joint only: a witness of the incoming set that was no member before.
    IncomingWitness,
    /// Joint only: a witness of the outgoing set that leaves the group afterwards.
    OutgoingWitness,
}

impl Standing {
    /// The byte that stands for it.
    const fn number(self) -> u8 {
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

    const fn from_number(number: u8) -> Option<Self> {
        match number {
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

    /// Whether it keeps no payload.
    pub const fn is_witness(self) -> bool {
        matches!(
            self,
            Standing::Witness | Standing::IncomingWitness | Standing::OutgoingWitness
        )
    }

    /// Whether it appears only while two sets of voters are in force.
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

    /// What becomes of it when the joint configuration is left; `None` is out of the group.
    pub(crate) const fn settled(self) -> Option<Standing> {
        match self {
            Standing::Learner | Standing::Demoted => Some(Standing::Learner),
            Standing::Voter | Standing::Incoming => Some(Standing::Voter),
            Standing::Witness | Standing::IncomingWitness => Some(Standing::Witness),
            Standing::Outgoing | Standing::OutgoingWitness => None,
        }
    }
}

/// One member of a configuration, with its suffrage.
#[doc(alias = "member")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Seat {
    /// Which life of which node.
    pub identity: Identity,
    /// What it may do.
    pub standing: Standing,
}

/// One membership change. Several can be made in one step, by joint consensus.
#[doc(alias("ConfChange", "ConfChangeV2"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change {
    /// Let this node in without a vote, so that it can catch up.
    AddLearner(Identity),
    /// Let this node in with a vote at once. Prefer a learner that is promoted when level: a
    /// voter that lags counts in the majority and cannot help it.
    AddVoter(Identity),
    /// Let this node in with a vote and without the payloads: it keeps of each entry index and
    /// term, and configurations. A life that was let in so can be nothing else: to make the node
    /// a full member remove it, and let a new life of it join as a learner. Feature `witnesses`.
    AddWitness(Identity),
    /// Give this learner a vote.
    Promote(NodeId),
    /// Take this voter's vote; it stays as a learner. A leader may demote itself: it leads until
    /// the others know, and then follows.
    Demote(NodeId),
    /// Let this member go.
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

    /// Whether it lets a node in.
    pub(crate) const fn adds(&self) -> bool {
        match self {
            Change::AddLearner(_) | Change::AddVoter(_) | Change::AddWitness(_) => true,
            Change::Promote(_) | Change::Demote(_) | Change::Remove(_) => false,
        }
    }
}

/// Writes a configuration of `count` seats into lent bytes, as far as it has room there.
pub(crate) fn encode<'a>(
    bytes: &'a mut [u8],
    stickiness: Duration,
    count: usize,
    seats: impl Iterator<Item = Seat>,
) -> Numbers<'a> {
    let mut numbers = Numbers::new(bytes);
    numbers.byte(VERSION);
    numbers.number(stickiness.as_micros());
    // No table has so many that this cuts anything off, and who reads counts them.
    numbers.number(u64::from(u16::try_from(count).unwrap_or(u16::MAX)));
    for seat in seats {
        numbers.identity(seat.identity);
        numbers.byte(seat.standing.number());
    }
    numbers
}

/// Whether a majority of the voters that `is_in` picks could consist of witnesses alone.
pub(crate) fn is_witness_quorum(
    seats: impl Iterator<Item = Seat>,
    is_in: fn(Standing) -> bool,
) -> bool {
    if !parts::WITNESSES {
        return false;
    }
    let (mut voters, mut witnesses) = (0_usize, 0_usize);
    for seat in seats.filter(|seat| is_in(seat.standing)) {
        voters = voters.saturating_add(1);
        witnesses = witnesses.saturating_add(usize::from(seat.standing.is_witness()));
    }
    // A majority is more than half.
    witnesses.saturating_mul(2) > voters
}

/// An encoded configuration that was checked once: the seats decode, ascend strictly, fit, some
/// member votes, and witnesses alone are no majority of either set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoded<'a> {
    pub(crate) stickiness: Duration,
    pub(crate) count: usize,
    seats: &'a [u8],
}

/// Why bytes are not a configuration that this node can hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    Malformed,
    TooLarge,
    /// It has witnesses, and [`parts::WITNESSES`] is off.
    Witnesses,
}

impl<'a> Encoded<'a> {
    /// Reads `bytes`; empty bytes are the empty configuration of a node that has not joined yet.
    pub(crate) fn decode(bytes: &'a [u8], capacity: usize) -> Result<Self, Refused> {
        if bytes.is_empty() {
            return Ok(Encoded {
                stickiness: Duration::ZERO,
                count: 0,
                seats: &[],
            });
        }
        let mut reader = NumberReader(bytes);
        let prologue = (reader.byte(), reader.number(), reader.short());
        let (Some(version), Some(stickiness), Some(count)) = prologue else {
            return Err(Refused::Malformed);
        };
        let count = count as usize;
        let encoded = Encoded {
            stickiness: Duration::from_micros(stickiness),
            count,
            seats: reader.0,
        };
        if version != VERSION {
            return Err(Refused::Malformed);
        }
        if count > capacity {
            return Err(Refused::TooLarge);
        }
        // Numbers can be written in more bytes than they take; such a one might not fit its place.
        if bytes.len() > configuration_bytes_max(count) {
            return Err(Refused::Malformed);
        }
        let (mut previous, mut votes) = (None, false);
        for _ in 0..count {
            let seat = take_seat(&mut reader).ok_or(Refused::Malformed)?;
            if previous.is_some_and(|node| node >= seat.identity.node) {
                return Err(Refused::Malformed);
            }
            previous = Some(seat.identity.node);
            if !parts::WITNESSES && seat.standing.is_witness() {
                return Err(Refused::Witnesses);
            }
            votes |= seat.standing.is_in_incoming();
        }
        let is_kept_by_nobody = |is_in| is_witness_quorum(encoded.seats(), is_in);
        if votes
            && reader.0.is_empty()
            && !is_kept_by_nobody(Standing::is_in_incoming)
            && !is_kept_by_nobody(Standing::is_in_outgoing)
        {
            Ok(encoded)
        } else {
            Err(Refused::Malformed)
        }
    }

    pub(crate) fn seats(&self) -> impl Iterator<Item = Seat> + 'a {
        let mut reader = NumberReader(self.seats);
        (0..self.count).map_while(move |_| take_seat(&mut reader))
    }
}

fn take_seat(reader: &mut NumberReader<'_>) -> Option<Seat> {
    Some(Seat {
        identity: reader.identity()?,
        standing: Standing::from_number(reader.byte()?)?,
    })
}

#[cfg(test)]
mod tests {
    use clocks::Jitter;

    use super::*;
    use crate::types::Incarnation;

    #[test]
    fn a_configuration_is_what_postcard_makes_of_it() {
        let jitter = &mut Jitter::new(7);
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
        for round in 0..10_000 {
            let node = NodeId::new(jitter.next_u64() >> jitter.below(64));
            let incarnation = u32::try_from(jitter.next_u64() >> 32).unwrap_or(0);
            let incarnation = Incarnation::new(incarnation >> jitter.below(32));
            let seat = Seat {
                identity: Identity::new(node, incarnation),
                standing: standings[round % standings.len()],
            };
            let stickiness = Duration::from_micros(jitter.next_u64() >> jitter.below(64));
            let mut scratch = [[0; configuration_bytes_max(1)]; 2];
            let [one, other] = &mut scratch;
            let encoded = encode(one, stickiness, round, [seat].into_iter());
            let len = encoded.into_bytes().unwrap().len();
            let count = u16::try_from(round).unwrap();
            let all = (VERSION, stickiness.as_micros(), count, seat);
            assert_eq!(postcard::to_slice(&all, other).as_deref(), Ok(&one[..len]));
            let mut reader = NumberReader(&one[..len]);
            let prologue = (reader.byte(), reader.number(), reader.short());
            assert_eq!(prologue, (Some(all.0), Some(all.1), Some(u32::from(all.2))));
            assert_eq!(take_seat(&mut reader), Some(seat));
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
