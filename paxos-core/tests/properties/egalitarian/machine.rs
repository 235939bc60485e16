//! The application of the tests, and a member of any size behind one interface.

use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

use paxos_core::clocks::{BufferTooSmall, Canonical, DecodeError, Instant};
use paxos_core::egalitarian::{
    Access, Command, Config, Counters, Decision, Egalitarian, Frame, InputError, Instance, Outcome,
    Parts, ProposeError, Recovered,
};
use paxos_core::quorum::Member;
use paxos_core::{ForeignTicket, Ticket};

pub(super) const PARTS: usize = 3;
pub(super) const BUFFER_BYTES: usize = 8_192;

/// A register, with the number of its writes and a hash of their order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Register {
    pub value: u32,
    pub writes: u32,
    pub history: u32,
}

/// Sets register `key` to `to`, if it may write it and finds `from` or [`ANY`] there. It enters the
/// history of each register that it may write, together with what it has read.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Op {
    pub id: u32,
    pub key: u8,
    /// Masks of registers.
    pub reads: u8,
    pub writes: u8,
    pub from: u32,
    pub to: u32,
}

pub(super) const ANY: u32 = u32::MAX;

impl Op {
    pub(super) const fn write(key: u8, id: u32) -> Self {
        Self {
            writes: 1 << key,
            to: id,
            ..Self::read(key, id)
        }
    }

    pub(super) const fn read(key: u8, id: u32) -> Self {
        Self {
            id,
            key,
            reads: 1 << key,
            writes: 0,
            from: ANY,
            to: 0,
        }
    }

    pub(super) const fn conflicts_with(self, other: Self) -> bool {
        self.writes & (other.reads | other.writes) | self.reads & other.writes != 0
    }
}

impl Command for Op {
    type Part = Register;
    /// The value of register `key` afterwards.
    type Output = u32;

    fn access(&self) -> Access {
        (0..8).fold(Access::NONE, |access, part| {
            match (self.writes >> part & 1, self.reads >> part & 1) {
                (1, _) => access.write(part),
                (_, 1) => access.read(part),
                _ => access,
            }
        })
    }

    fn apply(&self, parts: &mut Parts<'_, Register>) -> u32 {
        let mix = |hash: u32, word: u32| (hash ^ word).wrapping_mul(0x0100_0193).rotate_left(5);
        let read = (0..PARTS).filter_map(|part| parts.get(part));
        let seen = read.fold(self.id, |hash, register| mix(hash, register.history));
        for part in 0..PARTS {
            if let Some(register) = parts.get_mut(part) {
                (register.writes, register.history) = (register.writes.wrapping_add(1), seen);
                if part == usize::from(self.key) && [ANY, register.value].contains(&self.from) {
                    register.value = self.to;
                }
            }
        }
        parts.get(self.key.into()).map_or(0, |part| part.value)
    }
}

impl Canonical for Op {
    const LEN_MAX: usize = 15;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let rest = [self.key, self.reads, self.writes].put(self.id.put(buffer)?)?;
        self.to.put(self.from.put(rest)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (id, rest) = u32::take(bytes)?;
        let ([key, reads, writes], rest) = <[u8; 3]>::take(rest)?;
        let (from, rest) = u32::take(rest)?;
        let (to, rest) = u32::take(rest)?;
        let op = Self {
            id,
            key,
            reads,
            writes,
            from,
            to,
        };
        Ok((op, rest))
    }
}

impl Canonical for Register {
    const LEN_MAX: usize = 12;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.history.put(self.writes.put(self.value.put(buffer)?)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (value, rest) = u32::take(bytes)?;
        let (writes, rest) = u32::take(rest)?;
        let (history, rest) = u32::take(rest)?;
        let register = Self {
            value,
            writes,
            history,
        };
        Ok((register, rest))
    }
}

/// A write that the driver has taken.
pub(super) struct Taken {
    pub is_full: bool,
    pub record: Vec<u8>,
    pub ticket: Ticket,
}

/// The methods of [`Egalitarian`] without its const generics, so that the harnesses compile only
/// once.
pub(super) trait Machine: Debug {
    fn propose(&mut self, op: Op) -> Result<Instance, ProposeError<Op>>;
    fn recover(&mut self, instance: Instance) -> bool;
    fn handle_frame(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<(), InputError>;
    fn handle_timeout(&mut self, now: Instant);
    fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket>;
    fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket>;
    fn handle_persist_abandoned(&mut self);
    fn take_write(&mut self, buffer: &mut [u8]) -> Option<Taken>;
    fn poll_frame<'a>(&mut self, buffer: &'a mut [u8]) -> Option<Frame<'a>>;
    fn poll_outcome(&mut self) -> Option<(Instance, Outcome<Op, u32>)>;
    fn poll_timeout(&self) -> Option<Instant>;
    fn parts(&self) -> [Register; PARTS];
    fn executed(&self) -> &[u64];
    fn decision(&self, instance: Instance) -> Option<Decision<'_, Op>>;
    fn counters(&self) -> Counters;
    fn fingerprint(&self) -> u64;
    fn boxed(&self) -> Box<dyn Machine>;
}

impl Clone for Box<dyn Machine> {
    fn clone(&self) -> Self {
        self.boxed()
    }
}

impl<const N: usize, const W: usize> Machine for Egalitarian<Op, N, W, PARTS> {
    fn propose(&mut self, op: Op) -> Result<Instance, ProposeError<Op>> {
        self.propose(op)
    }
    fn recover(&mut self, instance: Instance) -> bool {
        self.recover(instance)
    }
    fn handle_frame(&mut self, now: Instant, from: usize, frame: &[u8]) -> Result<(), InputError> {
        self.handle_frame(now, member(from), frame)
    }
    fn handle_timeout(&mut self, now: Instant) {
        self.handle_timeout(now);
    }
    fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.handle_persisted(now, ticket)
    }
    fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        self.handle_persist_failed(ticket)
    }
    fn handle_persist_abandoned(&mut self) {
        self.handle_persist_abandoned();
    }
    fn take_write(&mut self, buffer: &mut [u8]) -> Option<Taken> {
        let write = self.poll_persist()?;
        let record = write.record(&mut buffer[..Self::RECORD_BYTES_MAX]);
        Some(Taken {
            is_full: write.is_everything(),
            record: record.unwrap().to_vec(),
            ticket: write.into_ticket(),
        })
    }
    fn poll_frame<'a>(&mut self, buffer: &'a mut [u8]) -> Option<Frame<'a>> {
        let buffer = &mut buffer[..Self::FRAME_BYTES_MIN];
        self.poll_frame(buffer).unwrap()
    }
    fn poll_outcome(&mut self) -> Option<(Instance, Outcome<Op, u32>)> {
        self.poll_outcome()
    }
    fn poll_timeout(&self) -> Option<Instant> {
        self.poll_timeout()
    }
    fn parts(&self) -> [Register; PARTS] {
        *self.parts()
    }
    fn executed(&self) -> &[u64] {
        self.executed()
    }
    fn decision(&self, instance: Instance) -> Option<Decision<'_, Op>> {
        self.decision(instance)
    }
    fn counters(&self) -> Counters {
        self.counters()
    }
    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
    fn boxed(&self) -> Box<dyn Machine> {
        Box::new(self.clone())
    }
}

pub(super) fn member(index: usize) -> Member {
    Member::new(index).unwrap()
}

pub(super) fn instance(owner: usize, number: u64) -> Instance {
    let owner = member(owner);
    Instance { owner, number }
}

type Restored = Result<Box<dyn Machine>, InputError>;

pub(super) fn restore(
    shape: (usize, u64),
    config: Config,
    journal: &[&[u8]],
    start: (u64, Instant),
) -> Restored {
    fn build<const N: usize, const W: usize>(
        config: Config,
        journal: &[&[u8]],
        (seed, now): (u64, Instant),
    ) -> Restored {
        let mut recovered = Recovered::<Op, N, W, PARTS>::blank();
        // `restore` must refuse the journal even if the driver ignores this error.
        journal
            .iter()
            .for_each(|record| _ = recovered.replay(record));
        Ok(Box::new(Egalitarian::restore(
            config, recovered, seed, now,
        )?))
    }
    match shape {
        (3, 1) => build::<3, 1>(config, journal, start),
        (3, 4) => build::<3, 4>(config, journal, start),
        (5, 1) => build::<5, 1>(config, journal, start),
        (5, 4) => build::<5, 4>(config, journal, start),
        (7, 2) => build::<7, 2>(config, journal, start),
        _ => panic!("{shape:?} is not a shape of the tests"),
    }
}
