//! Messages about one instance, and the header of frames and records. `docs/WIRE.md` has the bytes.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. `N` is the
//! number of members, `W` the number of commands that each may have pending, and `K` the number of
//! independent parts of the replicated state.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::{Member, MemberSet};

use super::error::InputError;
use super::instance::{Ballot, Instance, Vector};

/// The protocol and the version of its format.
const FORMAT: u8 = 0xe1;

/// The format byte, `N`, `W`, `K` and the cluster id.
pub(super) type Header = [u8; 8];

#[expect(clippy::cast_possible_truncation, reason = "all three are at most 64")]
pub(super) const fn header<const N: usize, const W: usize, const K: usize>(cluster: u32) -> Header {
    let [a, b, c, d] = cluster.to_be_bytes();
    [FORMAT, N as u8, W as u8, K as u8, a, b, c, d]
}

/// Compares two headers. The first byte that differs decides the error.
#[inline]
pub(super) fn check_header(found: Header, expected: Header) -> Result<(), InputError> {
    // The leading zeros of the XOR count the bits that match before the first difference.
    match (u64::from_be_bytes(found) ^ u64::from_be_bytes(expected)).leading_zeros() {
        64.. => Ok(()),
        32.. => Err(InputError::OtherCluster),
        8.. => Err(InputError::OtherCapacities),
        _ => Err(InputError::UnknownFormat),
    }
}

/// The bytes that are still to be decoded.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl Reader<'_> {
    #[inline]
    pub(super) fn read<T: Canonical>(&mut self) -> Result<T, DecodeError> {
        let (value, rest) = T::take(self.0)?;
        self.0 = rest;
        Ok(value)
    }

    #[inline]
    pub(super) fn flag(&mut self) -> Result<bool, DecodeError> {
        let byte: u8 = self.read()?;
        require(byte <= 1).map(|()| byte == 1)
    }

    /// Decodes a set of members: one byte, with a bit for each.
    pub(super) fn members<const N: usize>(&mut self) -> Result<MemberSet, DecodeError> {
        let byte: u8 = self.read()?;
        require(byte >> N == 0).map(|()| MemberSet::from_bits(byte.into()))
    }

    #[inline]
    pub(super) fn instance<const N: usize>(&mut self) -> Result<Instance, DecodeError> {
        let [owner, number @ ..] = self.read::<[u8; 9]>()?;
        let number = u64::from_be_bytes(number);
        require(usize::from(owner) < N && number > 0)?;
        let owner = Member::new(owner.into()).ok_or(DecodeError::NotCanonical)?;
        Ok(Instance { owner, number })
    }

    /// Decodes a ballot: eight times the round, plus the coordinator's index. Round 0 has only
    /// ballot 0.
    #[inline]
    pub(super) fn ballot<const N: usize>(&mut self) -> Result<Ballot, DecodeError> {
        let bits: u32 = self.read()?;
        require(bits == 0 || (bits >= 8 && bits as usize % 8 < N)).map(|()| Ballot(bits))
    }

    /// Decodes the dependencies of `instance`: the highest instance number for each member. For the
    /// owner of `instance`, that number must be the one just before `instance`.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    fn deps<const N: usize>(
        &mut self,
        instance: Instance,
        deps: &mut Vector<N>,
    ) -> Result<(), DecodeError> {
        let (bytes, rest) = self
            .0
            .split_at_checked(8 * N)
            .ok_or(DecodeError::TooShort)?;
        for (bytes, number) in bytes.as_chunks().0.iter().zip(&mut deps.0) {
            *number = u64::from_be_bytes(*bytes);
        }
        self.0 = rest;
        require(deps.next(instance.owner) == instance)
    }
}

/// Fails the decoding unless the condition holds.
#[inline]
pub(super) const fn require(condition: bool) -> Result<(), DecodeError> {
    if condition {
        Ok(())
    } else {
        Err(DecodeError::NotCanonical)
    }
}

#[inline]
pub(super) fn member_byte(member: Member) -> u8 {
    u8::try_from(member.index()).unwrap_or(u8::MAX)
}

/// The bit of `member` in a [`members_byte`].
#[inline]
pub(super) const fn member_bit(member: Member) -> u8 {
    1 << (member.index() % 8)
}

/// A set of members as one byte, with a bit for each. A group has at most seven.
#[inline]
pub(super) const fn members_byte(members: MemberSet) -> u8 {
    let [byte, ..] = members.bits().to_le_bytes();
    byte
}

#[inline]
pub(super) fn put_instance(
    instance: Instance,
    buffer: &mut [u8],
) -> Result<&mut [u8], BufferTooSmall> {
    let rest = member_byte(instance.owner).put(buffer)?;
    instance.number.put(rest)
}

/// A command with its dependencies. In an `Option<Value>`, `None` can stand for the no-op. The
/// fields are borrowed, because on a microcontroller each move would call `memcpy`.
pub(super) struct Value<'a, C, const N: usize> {
    pub(super) command: &'a C,
    pub(super) deps: &'a Vector<N>,
}

/// The result of a member's validation of the value that a recovery wants to propose again.
#[derive(Clone, Copy)]
pub(super) struct Verdict {
    /// A committed instance proves that the value was not committed on the fast path.
    pub(super) is_refuted: bool,
    /// The owners of uncommitted conflicting instances that may yet prove the same, once they are
    /// committed.
    pub(super) rivals: MemberSet,
}

/// The kinds of message. Replies are named in the past tense: `Accepted` answers `Accept`.
#[derive(Clone, Copy)]
pub(super) enum Kind<'a, const N: usize> {
    PreAccept,
    /// A reply to `PreAccept`: the sender knows no further dependency.
    Agreed,
    /// A reply to `PreAccept`: the proposed dependencies, and those that the sender adds.
    Amended(&'a Vector<N>),
    Accept,
    Accepted,
    Commit,
    Recover,
    /// A reply to `Recover`. It carries a value if the sender answered `PreAccept` with `Agreed`.
    Promised,
    /// A reply to `Recover` from a member that has accepted the message's value in this earlier
    /// ballot.
    Voted(Ballot),
    /// Asks, during a recovery, for conflicts that rule out a fast-path commit of the value.
    Validate,
    Validated(Verdict),
}

/// The tag of a frame that reports its sender's progress instead of holding messages.
pub(super) const STATUS: u8 = 12;
/// The tag of a frame that holds a snapshot.
pub(super) const SNAPSHOT: u8 = 13;
/// Set in the first byte of a message that ends with a value.
const HAS_VALUE: u8 = 0x80;

/// A message about one instance.
pub(super) struct Message<'a, C, const N: usize> {
    pub(super) kind: Kind<'a, N>,
    pub(super) instance: Instance,
    pub(super) ballot: Ballot,
    pub(super) value: Option<Value<'a, C, N>>,
}

impl<'m, C: Canonical, const N: usize> Message<'m, C, N> {
    #[inline]
    pub(super) fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let tag: u8 = match self.kind {
            Kind::PreAccept => 1,
            Kind::Agreed => 2,
            Kind::Amended(_) => 3,
            Kind::Accept => 4,
            Kind::Accepted => 5,
            Kind::Commit => 6,
            Kind::Recover => 7,
            Kind::Promised => 8,
            Kind::Voted(_) => 9,
            Kind::Validate => 10,
            Kind::Validated(_) => 11,
        };
        let rest = (tag | self.value.as_ref().map_or(0, |_| HAS_VALUE)).put(buffer)?;
        let mut rest = self.ballot.0.put(put_instance(self.instance, rest)?)?;
        if let Kind::Amended(deps) = &self.kind {
            rest = deps.put(rest)?;
        } else if let Kind::Voted(ballot) = self.kind {
            rest = ballot.0.put(rest)?;
        } else if let Kind::Validated(verdict) = self.kind {
            rest = [verdict.is_refuted.into(), members_byte(verdict.rivals)].put(rest)?;
        }
        match &self.value {
            Some(value) => value.command.put(value.deps.put(rest)?),
            None => Ok(rest),
        }
    }

    pub(super) const LEN_MAX: usize = 18 + Vector::<N>::LEN_MAX + C::LEN_MAX;

    /// Decodes a message and checks that `from` may send it. The dependencies and the command are
    /// decoded into `deps` and `command`, which the message then borrows.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(super) fn read(
        reader: &mut Reader<'_>,
        from: Member,
        deps: &'m mut Vector<N>,
        command: &'m mut Option<C>,
    ) -> Result<Self, InputError> {
        let tag: u8 = reader.read()?;
        let (instance, ballot) = (reader.instance::<N>()?, reader.ballot::<N>()?);
        let (has_value, is_recovery) = (tag & HAS_VALUE != 0, ballot != Ballot::INITIAL);
        // The tags are those of `put`. Any other combination is invalid.
        let mut kind = match (tag & !HAS_VALUE, has_value, is_recovery) {
            (1, true, false) => Kind::PreAccept,
            (2, false, false) => Kind::Agreed,
            (3, false, false) => Kind::Amended(&Vector::ZERO),
            (4, true, _) | (4, false, true) => Kind::Accept,
            (5, false, _) => Kind::Accepted,
            (6, _, false) => Kind::Commit,
            (7, false, true) => Kind::Recover,
            (8, _, true) => Kind::Promised,
            (9, _, true) => Kind::Voted(reader.ballot::<N>()?),
            (10, true, true) => Kind::Validate,
            (11, false, true) => Kind::Validated(Verdict {
                is_refuted: reader.flag()?,
                rivals: reader.members::<N>()?,
            }),
            _ => return Err(DecodeError::NotCanonical.into()),
        };
        if kind.is_request() && ballot.coordinator(instance.owner) != from.index() {
            return Err(InputError::OtherMember);
        }
        let mut value = None;
        if has_value || matches!(kind, Kind::Amended(_)) {
            reader.deps(instance, deps)?;
            if has_value {
                let command = command.insert(reader.read()?);
                value = Some(Value { command, deps });
            } else {
                kind = Kind::Amended(deps);
            }
        }
        Ok(Self {
            kind,
            instance,
            ballot,
            value,
        })
    }
}

impl<const N: usize> Kind<'_, N> {
    #[inline]
    pub(super) const fn is_request(&self) -> bool {
        matches!(
            self,
            Self::PreAccept | Self::Accept | Self::Recover | Self::Validate
        )
    }
}
