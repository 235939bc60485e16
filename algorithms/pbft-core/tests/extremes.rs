//! The frames and signature checks of the smallest and the largest group, with the largest window,
//! on a test's default stack.

use std::collections::VecDeque;

use harness::pbft_keys::{CHECKED, Toy};
use pbft_core::{Client, Committed, Config, Group, Party};

use crate::{at, ms};

type Replica = pbft_core::Replica<Toy, 4, 64, 40, 160>;

/// The work of all replicas together.
#[derive(Debug, Default)]
struct Work {
    frames: u64,
    checks: u64,
    executed: u64,
}

fn start(count: u8) -> Vec<Replica> {
    let group = Group::new(7, count).unwrap();
    let found = |me| Replica::found(Config::new(group, me), Toy::member(me), 0, at(0)).unwrap();
    let mut replicas: Vec<_> = (0..count).map(found).collect();
    settle(&mut replicas);
    replicas
}

/// Delivers frames until none is left.
fn settle(replicas: &mut [Replica]) -> Work {
    let mut work = Work::default();
    let mut buffer = [0; Replica::FRAME_BYTES];
    let mut turns: VecDeque<(usize, Option<Vec<u8>>)> =
        (0..replicas.len()).map(|me| (me, None)).collect();
    while let Some((me, frame)) = turns.pop_front() {
        let replica = &mut replicas[me];
        if let Some(frame) = frame {
            replica.handle_frame(at(0), &frame).unwrap();
            work.frames += 1;
            assert!(work.frames < 10_000, "the group does not come to rest");
        }
        while let Some(write) = replica.poll_persist() {
            let ticket = write.into_ticket();
            replica.handle_persisted(at(0), ticket);
        }
        while let Some((Party::Member(to), frame)) = replica.poll_transmit(&mut buffer) {
            turns.push_back((to.into(), Some(frame.to_vec())));
        }
        while let Some(Committed::Execute(_, request)) = replica.poll_committed() {
            work.executed += u64::from(request.is_some());
        }
    }
    work.checks = CHECKED.take();
    work
}

/// Has the client with this id send a request of the maximum size.
fn request(replicas: &mut [Replica], id: u16) -> Work {
    let mut client =
        Client::<_, 160>::new(replicas[0].config().group, id, Toy::client(id), ms(500));
    client.request(at(0), 1, &[7; 160]).unwrap();
    let mut buffer = [0; Replica::FRAME_BYTES];
    while let Some((Party::Member(to), frame)) = client.poll_transmit(&mut buffer) {
        replicas[usize::from(to)]
            .handle_frame(at(0), frame)
            .unwrap();
    }
    settle(replicas)
}

#[test]
fn request_takes_two_frames_per_ordered_pair() {
    for count in [1, Group::MEMBERS_MAX] {
        let work = request(&mut start(count), 39);
        let count = u64::from(count);
        assert_eq!(work.executed, count);
        assert_eq!(work.frames, 2 * count * (count - 1));
        assert!(work.checks <= count * count, "{work:?}");
    }
}

#[test]
fn view_change_does_no_work_for_empty_slots() {
    for count in [1, Group::MEMBERS_MAX] {
        let mut replicas = start(count);
        request(&mut replicas, 0);
        replicas
            .iter_mut()
            .for_each(|replica| replica.suspect(at(0)));
        let work = settle(&mut replicas);
        assert!(
            replicas
                .iter()
                .all(|replica| replica.view() == 1 && replica.is_established())
        );

        let count = u64::from(count);
        assert!(work.frames <= 8 * count * count, "{work:?}");
        assert!(work.checks <= 4 * count * count, "{work:?}");
        assert_eq!(request(&mut replicas, 1).executed, count);
    }
}
