//! The packets in flight in the network of a simulated cluster ([`World`](crate::World)).
//!
//! The simulation's scheduler refers to a packet by its *slot*, which is its index in the slab. A
//! trace refers to it by its link and its description, which stay meaningful when other lines of
//! the trace are removed. The description (`words`) is the text from [`Process::words`].

use crate::decision::Which;
use crate::process::Process;

#[derive(Clone, Debug, Default)]
struct Packet {
    from: usize,
    to: usize,
    /// The packet's sequence number among all packets sent, from 1. It is 0 in a free slot.
    number: u64,
    bytes: Vec<u8>,
}

/// A slab of packets. A slot is reused once its packet has arrived.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packets {
    slots: Vec<Packet>,
    /// The indexes of the slots that can be reused.
    free: Vec<u32>,
    /// The number of packets added so far.
    sent: u64,
    /// The slots of packets whose arrival is not scheduled yet.
    pub(crate) fresh: Vec<u32>,
    /// If set, collects the sender, receiver and bytes of every packet that is added. The hazard
    /// `ForeignCluster` gets the packets of its other cluster from here.
    pub(crate) capture: Option<Vec<(usize, usize, Vec<u8>)>>,
}

impl Packets {
    pub(crate) fn add(&mut self, from: usize, to: usize, bytes: Vec<u8>) {
        if let Some(capture) = &mut self.capture {
            capture.push((from, to, bytes.clone()));
        }

        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Packet::default());
            self.slots.len() as u32 - 1
        });
        self.sent += 1;
        self.slots[slot as usize] = Packet {
            from,
            to,
            number: self.sent,
            bytes,
        };
        self.fresh.push(slot);
    }

    /// Returns the sender, receiver, sequence number and bytes of a packet. The slot stays
    /// occupied, without its bytes, until `put_back` or `remove`.
    pub(crate) fn take(&mut self, slot: u32) -> Option<(usize, usize, u64, Vec<u8>)> {
        let packet = self.slots.get_mut(slot as usize)?;
        let bytes = core::mem::take(&mut packet.bytes);
        (packet.number > 0).then_some((packet.from, packet.to, packet.number, bytes))
    }

    /// Puts a packet back in flight, as a duplicate.
    pub(crate) fn put_back(&mut self, slot: u32, bytes: Vec<u8>) {
        if let Some(packet) = self.slots.get_mut(slot as usize) {
            packet.bytes = bytes;
            self.fresh.push(slot);
        }
    }

    /// A packet's sender and receiver.
    pub(crate) fn ends(&self, slot: u32) -> [usize; 2] {
        let packet = &self.slots[slot as usize];
        [packet.from, packet.to]
    }

    /// Frees a slot, and returns whether it held a packet.
    pub(crate) fn remove(&mut self, slot: u32) -> bool {
        let packet = self.slots.get_mut(slot as usize);
        let Some(packet) = packet.filter(|packet| packet.number > 0) else {
            return false;
        };
        packet.number = 0;
        self.free.push(slot);
        true
    }

    /// Identifies the packet in a slot as a trace does: by its link and its description.
    pub(crate) fn name<P: Process>(&self, slot: u32) -> Option<Which> {
        let packet = self.slots.get(slot as usize)?;
        Some(Which::Named {
            from: packet.from,
            to: packet.to,
            words: P::words(&packet.bytes),
        })
    }

    /// Finds the slot of the oldest packet on the link with the description `words`. Without an
    /// exact match, it takes the newest packet of the same kind, because the trace may mean older
    /// ones to be lost.
    pub(crate) fn find<P: Process>(&self, from: usize, to: usize, words: &str) -> Option<u32> {
        let packets = self.slots.iter().enumerate();
        let on_link = packets
            .filter(|(_, packet)| packet.number > 0 && (packet.from, packet.to) == (from, to));
        let candidates = on_link.filter_map(|(slot, packet)| {
            let description = P::words(&packet.bytes);
            let is_same_kind = kind(&description) == kind(words);
            let is_inexact = description != words;

            // Exact matches sort first, oldest to newest. The others follow, newest to oldest.
            let rank = if is_inexact {
                u64::MAX - packet.number
            } else {
                packet.number
            };
            is_same_kind.then_some((is_inexact, rank, slot as u32))
        });
        candidates.min().map(|(.., slot)| slot)
    }

    /// The slots of all packets in flight, oldest first.
    pub(crate) fn in_order(&self) -> Vec<u32> {
        let packets = (0..).zip(&self.slots);
        let packets = packets.filter(|(_, packet)| packet.number > 0);
        let mut packets: Vec<(u64, u32)> = packets
            .map(|(slot, packet)| (packet.number, slot))
            .collect();
        packets.sort_unstable();
        packets.into_iter().map(|(_, slot)| slot).collect()
    }
}

/// A packet's kind, which is the first word of its description.
pub(crate) fn kind(words: &str) -> &str {
    let end = words.find(|ch: char| !ch.is_alphanumeric() && ch != '-' && ch != '_');
    &words[..end.unwrap_or(words.len())]
}
