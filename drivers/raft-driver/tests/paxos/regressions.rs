//! Regression tests for bugs that need an exact order of events.

use std::time::Duration;

use paxos_driver::protocol::{Replay as _, Start};
use paxos_driver::server::{Context, InMemory, Settings};
use paxos_driver::testing::Cluster;
use paxos_driver::{Disk, Flash, Inline, Paxos, Protocol as _};

use super::{CATCH_UP_REQUEST, CHUNK, COMMIT, ENTRIES, STATUS, trio};
use crate::world::{Frame, List, World, name};

/// In a status frame: the offset of the flags, the flag that says that the receiver is a member,
/// and the field with the maximum frame length.
const FLAGS: usize = 27;
const IS_MEMBER: u8 = 1 << 5;
const FRAME_BYTES: usize = 60;

impl World {
    fn last_sent(&self, kind: u8, from: usize, to: usize) -> Frame {
        let is_meant = |it: &&Frame| (it.kind(), it.from, it.to) == (kind, from, name(to));
        self.sent.iter().rfind(is_meant).unwrap().clone()
    }

    fn transfer(&mut self, from: usize, to: usize) {
        let paxos = self.nodes[from].as_mut().unwrap().raft_mut().unwrap();
        paxos.transfer(self.now, name(to)).unwrap();
    }
}

#[test]
fn votes_after_a_gap_do_not_make_a_lagging_survivor_look_best() {
    let (mut world, [leader, behind, other]) = trio();
    let gap = world.paxos(behind).commit();
    world.cut = vec![behind];
    world.commit(leader, 3);
    world.heal();
    world.lose(|it| it.kind() == CATCH_UP_REQUEST);
    world.cut = vec![other];
    world.commit(leader, 2);
    let [behind, other] = [behind, other].map(|place| {
        let mut recovered = Paxos::<_, Inline<256>, 5, 8>::recovered(vec![0; 4096]).unwrap();
        let mut disk = Flash::<_, _, 16_384>::new(world.flashes[place].clone(), vec![0; 16_385]);
        Disk::<List>::open(&mut disk, &mut |record| recovered.replay(record).unwrap()).unwrap();
        recovered.survivor().unwrap()
    });
    assert_eq!(behind.last.index, gap);
    assert!(other.is_better_than(&behind));
}

#[test]
fn a_source_that_sends_and_does_not_hear_is_replaced() {
    let (mut world, [deaf, behind, level]) = trio();
    world.cut = vec![behind];
    let commands = world.commit(deaf, 20);
    world.heal();
    world.lose(move |it| it.to == name(deaf));
    world.run_until(|it| it.paxos(level).is_leader() || it.paxos(behind).is_leader());
    assert_eq!(world.node(behind).state().0, commands);
}

#[test]
fn an_answer_to_a_non_member_reports_the_membership_that_it_got_meanwhile() {
    let mut world = World::new(4, 3, 1);
    world.nodes[3] = None;
    world.settle();
    world.run(20);
    let behind = (world.leader().unwrap() + 1) % 3;
    world.lose(move |it| it.to == name(behind) && (it.kind() == ENTRIES || it.from == 3));
    world.cut = vec![behind];
    world.start(3);
    world.run_until(|it| it.is_led(3));
    world.cut.clear();
    world.run(300);

    let status = world.last_sent(STATUS, 3, behind);
    let entries = world.last_sent(ENTRIES, world.leader().unwrap(), behind);
    world.sent.clear();
    world.deliver(&status);
    world.deliver(&entries);
    world.serve(behind);
    let answers = world
        .sent
        .iter()
        .filter(|it| (it.kind(), it.to) == (STATUS, name(3)));
    let flags: Vec<u8> = answers.map(|it| it.bytes[FLAGS] & IS_MEMBER).collect();
    // The answer, a status for the new epoch, and another once that epoch is stored.
    assert_eq!(flags, [IS_MEMBER; 3]);
}

#[test]
fn a_member_accepts_a_transfer_after_a_lapsed_one() {
    let (mut world, [leader, behind, _]) = trio();
    world.cut = vec![behind];
    world.commit(leader, 10);
    world.heal();
    world.lose(|it| it.kind() == ENTRIES);
    world.run(100);
    world.transfer(leader, behind);
    world.run(1500);
    assert_eq!(world.leader(), Some(leader));
    world.heal();
    world.run(300);
    world.transfer(leader, behind);
    world.run_until(|it| it.leader() == Some(behind));
}

#[test]
fn the_short_frames_of_one_member_keep_no_vote_from_the_others() {
    let (mut world, [leader, small, _]) = trio();
    world.nodes[small] = None;
    world.run(10);
    let id = world.execute(leader);
    let mut status = world.last_sent(STATUS, small, leader);
    status.bytes[FRAME_BYTES..][..4].copy_from_slice(&55_u32.to_le_bytes());
    world.deliver(&status);
    world.run(20);
    assert!(world.is_done(id));
}

#[test]
fn entries_are_delivered_only_once_a_stored_record_has_freed_their_room() {
    let (mut world, [leader, follower, _]) = trio();
    let before = world.paxos(leader).commit();
    world.lose(move |it| it.to == name(follower) && it.field(COMMIT) > before.value());
    world.commit(leader, 1);
    world.run(10);
    let news = world.last_sent(super::VOTES, leader, follower);
    let (now, node) = (world.now, world.nodes[follower].as_mut().unwrap());
    let paxos = node.raft_mut().unwrap();
    paxos.rewrite();
    let ticket = paxos.poll_record(&mut |_, _| ()).unwrap();
    paxos.handle_frame(now, name(leader), &news.bytes).unwrap();
    assert!(paxos.commit() > before && paxos.poll_committed().is_none());
    paxos.handle_persisted(now, ticket).unwrap();
    assert!(paxos.poll_committed().is_some());
}

#[test]
fn a_member_that_never_catches_up_leaves_room_for_a_long_command() {
    let mut world = World::new(3, 3, 1);
    world.window_bytes = 512;
    (0..3).for_each(|place| world.wipe(place));
    world.settle();
    let leader = world.leader().unwrap();
    world.cut = vec![(leader + 1) % 3];
    world.commit(leader, 1);
    world.heal();
    world.lose(|it| [ENTRIES, CHUNK].contains(&it.kind()));
    world.run(200);
    for _ in 0..60 {
        world.commit(leader, 1);
        // The longest command takes 191 of the 512 bytes.
        assert!(!world.paxos(leader).is_log_filled(63));
    }
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Nothing;

impl InMemory for Nothing {
    type Command = String;
    type Answer = ();
    fn apply(&mut self, _: String, _: &Context) {}
}

#[test]
fn a_winner_without_room_for_its_marker_lets_another_member_lead() {
    let command = "x".repeat(100_000);
    for seed in 0..6 {
        let settings = Settings::new()
            .command_bytes_max(1 << 17)
            .window_bytes(1 << 20);
        let mut cluster = Cluster::with_settings(3, settings, seed, |_| Nothing);
        cluster.set_time_limit(Duration::from_secs(60));
        assert_eq!(cluster.leader(), 1);
        // It stops applying commands, and then its window fills.
        cluster.delay_jobs(2, "apply", Duration::from_secs(3600));
        let commit = |cluster: &Cluster<Nothing>, id| cluster.raft(id).unwrap().commit();
        while commit(&cluster, 2) == commit(&cluster, 1) {
            cluster
                .block_on(cluster.handle(1).execute(&command))
                .unwrap();
            cluster.run_for(Duration::from_millis(10));
        }
        cluster.kill(1);
        cluster.run_until(|it| it.raft(3).unwrap().is_leader());
    }
}
