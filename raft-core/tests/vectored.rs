//! `poll_draft_vectored` gives the frames of `poll_draft`, and leaves the node in the same state.

use std::cell::RefCell;
use std::collections::BTreeSet;

use clocks::Duration;
use proptest::collection::vec;
use quorum::NodeId;
use raft_core::wire::EncodeError;
use raft_core::{Ready, wire};

use crate::support::cases::check;
use crate::support::{FRAME, Frame, World};

/// What the comparison has met.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Case {
    Refusal,
    Handshake,
    Chunk,
    Entries,
    EntriesInTwoSlices,
}

/// Drains a node with both calls, compares them, and puts the frames on the network.
fn transmit(world: &mut World, id: u64, ready: Ready<'_>, buffer_bytes: usize) -> BTreeSet<Case> {
    let (now, snapshot) = (world.now, world.host(id).snapshot.clone());
    let (mut buffer, mut twin_buffer) = (vec![b'#'; buffer_bytes], vec![0; buffer_bytes]);
    let (mut twin, mut cases) = (world.raft(id).clone(), BTreeSet::new());
    loop {
        let polled = world.raft(id).poll_draft_vectored(now, ready, &mut buffer);
        if let Err(error) = polled {
            // The twin is not asked, because its fast path checks the buffer for one frame only.
            let EncodeError::BufferTooSmall { needed } = error else {
                panic!("{error}");
            };
            assert!(buffer_bytes < needed && needed <= FRAME);
            assert!(twin == *world.raft(id), "no change on error");
            cases.insert(Case::Refusal);
            return cases;
        }
        let expected = twin.poll_draft(now, ready, &mut twin_buffer);
        let Some((draft, entries)) = polled.unwrap() else {
            assert_eq!(expected, Ok(None));
            assert!(twin == *world.raft(id), "the same state afterwards");
            return cases;
        };
        cases.extend(draft.wanted().map(|_| Case::Chunk));
        let expected = expected.unwrap().unwrap().fill(0, &snapshot).unwrap();
        let head = draft.fill(0, &snapshot).unwrap();
        let [first, second] = entries.slices();
        let (to, bytes) = (head.to.value(), [head.bytes, first, second].concat());
        assert_eq!((head.to, &*bytes), (expected.to, &*expected.bytes));
        if wire::version(&bytes) != Some(wire::VERSION) {
            cases.insert(Case::Handshake);
            continue;
        }
        let frame = Frame {
            from: id,
            to,
            bytes,
        };
        if frame.is_append() {
            assert_eq!(head.bytes.len(), wire::APPEND_HEADER_BYTES, "no copy");
            cases.extend((!entries.is_empty()).then_some(Case::Entries));
            let is_split = !first.is_empty() && !second.is_empty();
            cases.extend(is_split.then_some(Case::EntriesInTwoSlices));
        }
        if !world.cut.contains(&(id, to)) {
            world.wire.push_back(frame);
        }
    }
}

/// Lets 20 ms pass, in which the leader proposes commands and each node takes a few turns.
fn step(world: &mut World, lengths: &[usize], ready: Ready<'_>, buffer_bytes: usize) -> Vec<Case> {
    world.now = world.now.saturating_add(Duration::from_millis(20));
    let (now, mut cases) = (world.now, Vec::new());
    for id in world.ids() {
        world.raft(id).handle_timeout(now).unwrap();
        for &len in lengths {
            // Followers refuse it, and so does a leader whose window is full.
            let _ = world.raft(id).propose(&vec![len as u8; len]);
        }
        cases.extend(transmit(world, id, ready, buffer_bytes));
    }
    for id in world.ids().repeat(2) {
        while let Some(frame) = world.wire.pop_front() {
            world.deliver(&frame);
        }
        world.persist(id);
        cases.extend(transmit(world, id, Ready::All, FRAME));
        world.apply(id);
        if world.raft(id).is_log_filled(40) {
            world.compact_if_possible(id);
        }
    }
    cases
}

#[test]
fn vectored_frames_have_the_bytes_of_drafts() {
    let (mut start, cases) = (World::group(3), RefCell::new(BTreeSet::new()));
    // The world has polled only for messages. A first poll for a frame enables the handshakes,
    // unless it takes the fast path, so make one while there is nothing to send.
    for id in start.ids() {
        let (now, mut buffer) = (start.now, [0; FRAME]);
        let polled = start.raft(id).poll_draft(now, Ready::All, &mut buffer);
        assert_eq!(polled, Ok(None));
    }
    // The commands, the buffer's length, the member that is not ready, and a change of the network.
    let steps = (vec(0..900_usize, 0..6), 0..FRAME + 500, 0..8_u64, 0..24_u64);
    check(cases!(256), vec(steps, 60), |steps| {
        let mut world = start.clone();
        for (lengths, buffer_bytes, busy, fault) in steps {
            match fault {
                1..=3 if world.cut.is_empty() => world.isolate(fault),
                4..=6 => world.heal(),
                _ => {}
            }
            let ready = Ready::Except(&[NodeId::new(busy)]);
            let met = step(&mut world, &lengths, ready, buffer_bytes);
            cases.borrow_mut().extend(met);
        }
    });
    assert_eq!(cases.borrow().len(), 5, "only {cases:?}");
}
