//! Types that stand for a user's own, as arguments of the generic types.

use defmt::Format;
use pbft_core::{Digest, Party, Signature, Tag};
use raft_driver::{Entry, Sink, Source};
use serde::Serialize;

/// Stands for a closure, a flash driver or a bus, which implement no formatting trait.
pub(crate) enum Opaque {}

/// Implements no formatting trait, so a `Format` impl that printed keys would not apply.
pub(crate) enum SecretKeys {}

impl pbft_core::Verifier for SecretKeys {
    fn digest(&self, _: &[&[u8]]) -> Digest {
        match *self {}
    }

    fn verify(&self, _: Party, _: &[u8], _: &Signature) -> bool {
        match *self {}
    }
}

impl pbft_core::Keys for SecretKeys {
    fn sign(&self, _: &[u8]) -> Signature {
        match *self {}
    }

    fn tag(&self, _: Party, _: &[&[u8]]) -> Tag {
        match *self {}
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timer;

impl clocks::TimerKey for Timer {
    const COUNT: usize = 1;

    fn index(self) -> usize {
        0
    }

    fn from_index(index: usize) -> Option<Self> {
        (index == 0).then_some(Timer)
    }
}

/// Counts commands.
#[derive(Clone, Default, Format, Serialize)]
pub(crate) struct Count(u8);

impl raft_driver::State for Count {
    type Answer = u8;

    fn apply(&mut self, _: &Entry<'_>) -> u8 {
        self.0 = self.0.wrapping_add(1);
        self.0
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&[self.0]);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.array().map(|[count]| Count(count))
    }
}

impl paxos_core::egalitarian::Command for Count {
    type Part = u8;
    type Output = ();

    fn access(&self) -> paxos_core::egalitarian::Access {
        paxos_core::egalitarian::Access::NONE
    }

    fn apply(&self, _: &mut paxos_core::egalitarian::Parts<'_, u8>) {}
}

impl clocks::Canonical for Count {
    const LEN_MAX: usize = 1;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], clocks::BufferTooSmall> {
        self.0.put(buffer)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), clocks::DecodeError> {
        u8::take(bytes).map(|(count, rest)| (Self(count), rest))
    }
}
