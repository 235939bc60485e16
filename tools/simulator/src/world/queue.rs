//! The event queue, ordered by time and, at equal times, by the order of scheduling.
//!
//! It is a sorted list of 16-byte entries: a key made of the time and a sequence number, and the
//! packed event. There are typically 30 pending events and rarely more than 300, so shifting half
//! of them is cheaper than a heap's unpredictable branches.

use crate::world::clock::Moment;
use crate::world::network::FrameId;

/// A scheduled event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Due {
    /// A frame arrives.
    Deliver(FrameId),
    /// A host's timer fires.
    Wake(usize),
    /// A host's oldest disk operation completes. The number identifies the host's start.
    DiskDone(usize, u32),
    /// A host that was down comes back.
    Restart(usize),
    /// The links of a host take frames again.
    LinksFree(usize),
    /// A transport tells a host that it does not reach another.
    Unreachable(usize, usize),
    /// Some fault strikes.
    Fault,
    /// A partition heals.
    Heal,
    /// A host's links and clock work again.
    Relieve(usize),
    /// A client proposes commands.
    Propose,
    /// An operator changes the membership.
    Reconfigure,
    /// The faults stop.
    Calm,
    /// Checks whether the cluster has recovered.
    Look,
}

/// The number of starts of one host in a run after which the counter wraps.
const STARTS: u32 = 1 << 20;
const KINDS: u32 = 28;

impl Due {
    #[inline(always)]
    fn pack(self) -> u32 {
        let (kind, rest) = match self {
            Due::Deliver(frame) => (0, frame.number()),
            Due::Wake(host) => (1, host as u32),
            Due::DiskDone(host, start) => (2, (host as u32) * STARTS + start % STARTS),
            Due::Restart(host) => (3, host as u32),
            Due::LinksFree(host) => (4, host as u32),
            Due::Fault => (5, 0),
            Due::Heal => (6, 0),
            Due::Propose => (7, 0),
            Due::Reconfigure => (8, 0),
            Due::Calm => (9, 0),
            Due::Look => (10, 0),
            Due::Relieve(host) => (11, host as u32),
            Due::Unreachable(host, peer) => (12, (host as u32) << 8 | peer as u32),
        };
        kind << KINDS | rest
    }

    #[inline]
    fn unpack(packed: u32) -> Self {
        let rest = packed & ((1 << KINDS) - 1);
        match packed >> KINDS {
            0 => Due::Deliver(FrameId::from_number(rest)),
            1 => Due::Wake(rest as usize),
            2 => Due::DiskDone((rest / STARTS) as usize, rest % STARTS),
            3 => Due::Restart(rest as usize),
            4 => Due::LinksFree(rest as usize),
            5 => Due::Fault,
            6 => Due::Heal,
            7 => Due::Propose,
            8 => Due::Reconfigure,
            9 => Due::Calm,
            11 => Due::Relieve(rest as usize),
            12 => Due::Unreachable((rest >> 8) as usize, (rest & 255) as usize),
            _ => Due::Look,
        }
    }
}

/// A key (microseconds, then a 24-bit sequence number) and the packed event.
type Entry = (u64, u32);

const NUMBER_BITS: u32 = 24;

/// The event queue. It spans 12 days, and orders up to 16 million events at the same instant.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Sorted with the next event last.
    entries: Vec<Entry>,
    scheduled: u32,
}

crate::world::reuse::copies_in_place!(Queue { entries, scheduled });

impl Queue {
    /// Empties the queue, and keeps enough capacity for any run seen so far.
    pub(crate) fn reset(&mut self) {
        self.entries.clear();
        self.entries.reserve(1024);
        self.scheduled = 0;
    }

    /// Schedules `due`.
    #[inline(always)]
    pub(crate) fn push(&mut self, at: Moment, due: Due) {
        self.insert(at, due.pack());
    }

    fn insert(&mut self, at: Moment, due: u32) {
        self.scheduled = self.scheduled.wrapping_add(1);
        let number = u64::from(self.scheduled & ((1 << NUMBER_BITS) - 1));
        // Later times are never reached, so they are clamped.
        let micros = at.as_micros().min(u64::MAX >> NUMBER_BITS);
        let entry = (micros << NUMBER_BITS | number, due);
        let place = self.entries.partition_point(|other| other.0 > entry.0);
        self.entries.insert(place, entry);
    }

    /// When the next thing is due.
    pub(crate) fn next(&self) -> Option<Moment> {
        let first = self.entries.last()?;
        Some(Moment::from_micros(first.0 >> NUMBER_BITS))
    }

    /// Takes what is due next.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<(Moment, Due)> {
        let (key, due) = self.entries.pop()?;
        Some((Moment::from_micros(key >> NUMBER_BITS), Due::unpack(due)))
    }

    /// The frames that will arrive.
    pub(crate) fn frames(&self) -> impl Iterator<Item = FrameId> {
        self.entries
            .iter()
            .filter_map(|entry| match Due::unpack(entry.1) {
                Due::Deliver(frame) => Some(frame),
                _ => None,
            })
    }

    /// Takes all frames that will arrive.
    pub(crate) fn take_frames(&mut self) -> Vec<FrameId> {
        let frames = self.frames().collect();
        let is_frame = |entry: &Entry| matches!(Due::unpack(entry.1), Due::Deliver(_));
        self.entries.retain(|entry| !is_frame(entry));
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::random::{Random, Stream};

    #[test]
    fn what_is_due_comes_in_order_of_time_and_then_of_scheduling() {
        let mut random = Random::new(7, Stream::Network);
        let (mut queue, mut naive) = (Queue::default(), Vec::new());
        for number in 0..20_000_u32 {
            if random.chance(520) || naive.is_empty() {
                let at = Moment::from_micros(random.below(50));
                let due = Due::Deliver(FrameId::from_number(number));
                queue.push(at, due);
                naive.push((at, number, due));
            } else {
                naive.sort_by_key(|(at, number, _)| (*at, *number));
                let (at, _, due) = naive.remove(0);
                assert_eq!(queue.pop(), Some((at, due)));
            }
            assert_eq!(queue.entries.len(), naive.len());
        }
    }

    #[test]
    fn what_is_packed_comes_out_again() {
        for due in [
            Due::Deliver(FrameId::from_number(77)),
            Due::Wake(6),
            Due::DiskDone(6, STARTS - 1),
            Due::Restart(3),
            Due::LinksFree(2),
            Due::Fault,
            Due::Heal,
            Due::Propose,
            Due::Reconfigure,
            Due::Calm,
            Due::Look,
            Due::Unreachable(6, 5),
        ] {
            assert_eq!(Due::unpack(due.pack()), due);
        }
    }
}
