//! Operations of the central crates on large inputs. `cargo xtask counts` runs each test under
//! callgrind, and counts the instructions inside [`counted_call`].

use std::hint::black_box;

use clocks::Instant;
use clocks::hybrid::Time;
use hashring::interop::{cassandra, redis};
use hashring::plan::Plan;
use hashring::replicas::Zones;
use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement, Rendezvous};
use quorum::systems::Threshold;
use quorum::{Majority, MemberSet, NodeId, System};
use raft_core::{Change, Config, Raft, Ready};

#[inline(never)]
fn counted_call(call: &mut dyn FnMut()) {
    black_box(call)();
}

fn counted<T>(mut call: impl FnMut() -> T) -> T {
    let mut result = None;
    counted_call(&mut || result = Some(call()));
    result.unwrap()
}

/// A ring of 1,000 nodes, with room for one more.
fn ring() -> Ring<u16, Vec<Point<u16>>> {
    let memory = vec![Point::default(); slots(1_001 * 16)];
    Ring::new(memory, 16.try_into().unwrap(), 0..1_000).unwrap()
}

#[test]
fn three_replicas_in_two_zones() {
    let zones = Zones::new(ring(), |node| [u32::from(node % 2)]);
    let (candidates, mut slots) = (zones.candidates(Key::from("user:42")), [0; 3]);
    assert_eq!(counted(|| candidates.preferred(&mut slots).len()), 3);
    assert_ne!(slots[0] % 2, slots[1] % 2);
}

#[test]
fn plan_for_one_more_node() {
    let (old, mut new) = (ring(), ring());
    new.insert(1_000).unwrap();
    assert_eq!(counted(|| Plan::new(&old, &new).moves().count()), 16);
}

#[test]
fn redis_slot_of_a_long_key() {
    // Leading zeros do not change this CRC.
    let key = [&[0; 1_021][..], b"foo"].concat();
    assert_eq!(counted(|| redis::slot(&key)), 12_182);
}

#[test]
fn cassandra_token_of_a_long_key() {
    let key = [b'k'; 1_024];
    let token = counted(|| cassandra::token(&key));
    assert_eq!(token, -2_040_431_554_020_832_279);
}

#[test]
fn three_holders_by_rendezvous() {
    let nodes = Rendezvous::new(Vec::from_iter(0..64_u16)).unwrap();
    let key = Key::from("user:42");
    let offers = Vec::from_iter(nodes.offers(key).take(3));
    assert_eq!(counted(|| nodes.holders::<3>(key)).nodes(), offers);
}

#[test]
fn commit_index_of_40_voters() {
    let voters = Majority::new(MemberSet::first(40));
    let matched = |member: quorum::Member| member.index() as u64 * 17 % 40;
    assert_eq!(counted(|| voters.committed(matched)), 19);
}

#[test]
fn commit_index_of_a_threshold() {
    let voters = Threshold::new(MemberSet::first(40), 30).unwrap();
    let matched = |member: quorum::Member| member.index() as u64 * 17 % 40;
    assert_eq!(counted(|| voters.committed(matched)), 10);
}

#[test]
fn timestamp_to_text_and_back() {
    let time = <Time>::from_bits(1_767_225_600_000_123 << 12 | 7);
    assert_eq!(counted(|| time.to_string().parse()), Ok(time));
}

type Member = Raft<Vec<u8>, 33>;
const NOW: Instant = Instant::from_micros(5_000_000);

/// Stores and delivers until no member has work left.
fn settle(members: &mut [Member]) {
    let (mut buffer, mut is_busy) = ([0; 1_400], true);
    while std::mem::take(&mut is_busy) {
        for from in 0..members.len() {
            if let Some(ticket) = members[from].poll_persist().map(|it| it.into_ticket()) {
                members[from].handle_persisted(NOW, ticket).unwrap();
                is_busy = true;
            }
            let sender = members[from].identity().node;
            while let Ok(Some(draft)) = members[from].poll_draft(NOW, Ready::All, &mut buffer) {
                let frame = draft.fill(0, &[]).unwrap();
                let to = &mut members[frame.to.value() as usize];
                assert_eq!(to.handle_frame(NOW, sender, frame.bytes), Ok(None));
                is_busy = true;
            }
        }
    }
}

#[test]
fn change_among_33_members() {
    let config = |id| Config::builder(NodeId::new(id)).frame_bytes_max(1_400);
    let (config, window) = (|id| config(id).build().unwrap(), || vec![0; 1 << 16]);
    let first = Member::found(config(0), window(), 1, Instant::ZERO).unwrap();
    let join = |id| Member::join(config(id), first.group(), window(), id, NOW).unwrap();
    let mut members: Vec<_> = (1..33).map(join).collect();
    let added = members.iter().map(|it| Change::AddVoter(it.identity()));
    let added: Vec<_> = added.collect();
    members.insert(0, first);
    members[0].handle_timeout(NOW).unwrap();
    settle(&mut members);
    members[0].force_change(&added).unwrap();
    settle(&mut members);

    counted(|| {
        let demotion = Change::Demote(NodeId::new(32));
        members[0].change(NOW, &[demotion]).unwrap();
        settle(&mut members);
    });
    assert!(members[31].is_voter() && !members[32].is_voter() && !members[0].is_joint());
}
