//! How groups share a link.

use std::assert_matches;

use super::*;

const TO: NodeId = NodeId::new(2);
const KIB: usize = 1024;

/// A link that sends only the packets that overtake its queue.
#[derive(Default)]
struct Stalled {
    queued_bytes: usize,
    urgent: Vec<Vec<u8>>,
    is_busy: bool,
}

impl Link for Stalled {
    fn send(&mut self, _: NodeId, packet: &[u8]) {
        self.queued_bytes += 4 + packet.len();
    }

    fn send_urgent(&mut self, _: NodeId, packet: &[u8]) {
        self.urgent.push(packet.to_vec());
    }

    fn is_busy(&self, _: NodeId) -> bool {
        self.is_busy
    }

    fn backlog(&self, _: NodeId) -> usize {
        self.queued_bytes
    }
}

#[derive(Default)]
struct Sender {
    link: Stalled,
    links: Links,
    backlogs: [Vec<GroupBacklog>; 3],
}

impl Sender {
    fn group(&mut self, group: u32) -> GroupLink<'_> {
        GroupLink {
            link: &mut self.link,
            links: &mut self.links,
            group,
            backlogs: &mut self.backlogs[group as usize],
            was_busy: Cell::new(false),
        }
    }

    /// Returns whether the frame has overtaken the queue.
    fn send(&mut self, group: u32, len: usize) -> bool {
        self.group(group).send(TO, &vec![0; len]);
        self.link.urgent.pop().is_some()
    }

    fn busy_groups(&mut self) -> [bool; 3] {
        [0, 1, 2].map(|group| {
            let link = self.group(group);
            let is_busy = link.is_busy(TO);
            assert_eq!(link.was_busy.get(), is_busy);
            is_busy
        })
    }
}

#[test]
fn a_short_frame_overtakes_other_groups_and_never_its_own() {
    let mut sender = Sender::default();
    assert!(!sender.send(0, 4 * KIB + 1));
    assert!(sender.send(1, 4 * KIB));
    assert!(!sender.send(0, 9));
    assert_eq!(sender.group(0).backlog(TO), 4 * KIB + 10);
    assert_eq!(sender.group(0).backlog(NodeId::new(3)), 0);

    assert!(!sender.group(0).is_delayed(TO));
    sender.links.slow.insert(TO, Instant::ZERO);
    assert!(sender.group(0).is_delayed(TO) && !sender.group(1).is_delayed(TO));

    // The queue drains up to the packet of group 1.
    assert!(!sender.send(1, 5000));
    for left in [1, 0] {
        sender.link.queued_bytes = left + 4 + HEADER_BYTES + 5000;
        assert_eq!(sender.group(0).backlog(TO), left);
    }
    assert!(sender.send(0, 9));
}

#[test]
fn a_link_is_busy_only_for_the_groups_that_have_filled_it() {
    let mut sender = Sender::default();
    sender.send(0, 1024 * KIB);
    sender.send(1, 64 * KIB);
    sender.link.queued_bytes = 1024 * KIB;
    assert_eq!(sender.busy_groups(), [true, false, false]);
    sender.link.queued_bytes -= 1;
    assert_eq!(sender.busy_groups(), [false; 3]);
    sender.link.is_busy = true;
    assert_eq!(sender.busy_groups(), [true, true, false]);
}

#[test]
fn a_long_message_of_the_host_waits_in_the_queue() {
    let Sender {
        mut link,
        mut links,
        ..
    } = Sender::default();
    // The header and the other fields take 15 bytes.
    for len in [4 * KIB, 4 * KIB + 1] {
        links.send(
            &mut link,
            TO,
            &Message::Answer(1, 2, Err("x".repeat(len - 15))),
        );
    }
    assert_eq!(link.urgent.concat().len(), 4 * KIB);
    assert_eq!(link.queued_bytes, 4 + 4 * KIB + 1);
}

#[test]
fn a_packet_of_an_unknown_kind_or_with_half_a_header_is_dropped() {
    let mut packet = [32, 7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 9];
    assert_matches!(
        Packet::read(&packet),
        Some((Some(7), Packet::Frame(2, [9])))
    );
    assert!((0..HEADER_BYTES).all(|len| Packet::read(&packet[..len]).is_none()));
    packet[0] = 34;
    assert!(Packet::read(&packet).is_none());
}
