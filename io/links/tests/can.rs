//! The CAN link, on a model of the bus.

use std::assert_matches;

use harness::link_devices::can_bus::{Bus, Frame};
use harness::link_histories::noise;
use links::can::{Can, Settings};
use links::embedded_can::{ExtendedId, StandardId};
use links::sealed::Sealed;
use links::{EmbassyTimer, Error, Link};

use crate::executor::{Executor, Inbox, each_seed, id, listen, poll_once};
use crate::sealed::{KEY, fixed_start};

const ROUNDS: u64 = 6;

fn link<const FRAME: usize>(bus: &mut Bus<FRAME>, node: u64) -> impl Link + use<FRAME> {
    let can = Can::<_, _, FRAME, 204, 4>::new(bus.attach(), EmbassyTimer, Settings::new(id(node)));
    can.unwrap()
}

fn run<const FRAME: usize>(executor: &mut Executor, bus: &mut Bus<FRAME>, frames: u32) {
    for _ in 0..frames {
        executor.step(150);
        bus.step();
    }
}

fn message(from: u64, to: u64, round: u64) -> Vec<u8> {
    noise(from << 16 | to << 8 | round, (34 * round) as usize)
}

/// Three sealed nodes send to each other at the same moments, on a bus with 8% error frames.
/// Returns whether the bus duplicated a frame.
fn all_send_at_once<const FRAME: usize>(seed: u64) -> bool {
    let (mut executor, mut bus) = (Executor::new(), Bus::<FRAME>::noisy(seed));
    let inboxes = [1, 2, 3].map(|node| {
        let sealed = Sealed::<_, 2, 200>::new(link(&mut bus, node), id(node), &KEY, fixed_start(1));
        let (mut link, inbox) = (sealed.unwrap(), Inbox::default());
        let peers = [3, 2, 1].into_iter().filter(move |peer| *peer != node);
        let heard = inbox.clone();
        executor.spawn(async move {
            peers
                .clone()
                .for_each(|peer| link.connect(id(peer)).unwrap());
            for round in 0..=ROUNDS {
                while embassy_time::Instant::now().as_millis() < 50 * (round + 1) {
                    listen(&mut link, &heard, 2_000).await;
                }
                for to in peers.clone().filter(|_| round < ROUNDS) {
                    link.send(id(to), &message(node, to, round)).await.unwrap();
                }
            }
        });
        inbox
    });
    run(&mut executor, &mut bus, 2_400);
    for (to, inbox) in (1..).zip(inboxes) {
        let mut received = inbox.take();
        received.sort_by_key(|(from, message)| (*from, message.len()));
        let senders = (1..=3).filter(|from| *from != to);
        let sent =
            senders.flat_map(|from| (0..ROUNDS).map(move |at| (from, message(from, to, at))));
        assert_eq!(received, sent.collect::<Vec<_>>());
    }
    assert_eq!(bus.overruns, 0);
    assert!(bus.contests > 0 && bus.error_frames > 0);
    bus.duplicates > 0
}

/// Duplicates are rare, so a single seed may have none.
fn check_seeds<const FRAME: usize>() {
    let mut has_duplicated = false;
    each_seed(3, |seed| has_duplicated |= all_send_at_once::<FRAME>(seed));
    assert!(has_duplicated);
}

#[test]
fn classic_can_loses_and_repeats_nothing_under_arbitration_and_error_frames() {
    check_seeds::<8>();
}

#[test]
fn can_fd_loses_and_repeats_nothing_under_arbitration_and_error_frames() {
    check_seeds::<64>();
}

#[test]
fn displaced_frames_are_sent_even_if_the_send_is_cancelled() {
    let (mut executor, mut bus) = (Executor::new(), Bus::<8>::default());
    let (mut first, mut third) = (link(&mut bus, 1), link(&mut bus, 3));
    // Three frames fill the mailboxes, and a frame for a lower id displaces one.
    assert!(poll_once(first.send(id(3), &[3; 12])).is_ready());
    assert!(poll_once(first.send(id(2), &[2; 40])).is_pending());
    assert_eq!(bus.chips[0].borrow().displaced, 1);
    let inbox = Inbox::default();
    let heard = inbox.clone();
    executor.spawn(async move { listen(&mut first, &Inbox::default(), 9_000).await });
    executor.spawn(async move { listen(&mut third, &heard, 9_000).await });
    run(&mut executor, &mut bus, 20);
    assert_eq!(inbox.take(), [(1, vec![3; 12])]);
}

#[test]
fn other_traffic_on_the_bus_is_ignored() {
    let (mut executor, mut bus) = (Executor::new(), Bus::<8>::default());
    let (mut first, mut second) = (link(&mut bus, 1), link(&mut bus, 2));
    let inbox = Inbox::default();
    let heard = inbox.clone();
    executor.spawn(async move { listen(&mut second, &heard, 9_000).await });
    executor.finish(first.send(id(2), b"x")).unwrap();
    run(&mut executor, &mut bus, 3);
    let Frame(own, data) = bus.frames[0].clone();
    assert_eq!(own, ExtendedId::new(0x1f00_0201).unwrap().into());
    let extended = |raw| ExtendedId::new(raw).unwrap().into();
    let standard = StandardId::new(0x201).unwrap().into();
    let others = [extended(0x1f01_0201), extended(0x1f00_0301), standard];
    bus.chips[0].borrow_mut().mailboxes = others.map(|id| Frame(id, data.clone())).to_vec();
    run(&mut executor, &mut bus, 6);
    assert_eq!(
        (bus.frames.len(), inbox.take()),
        (4, vec![(1, b"x".to_vec())])
    );
}

#[test]
fn a_node_that_is_alone_or_off_the_bus_gets_errors_and_does_not_hang() {
    let (mut executor, mut bus) = (Executor::new(), Bus::<8>::default());
    let mut link = link(&mut bus, 1);
    assert_matches!(
        executor.finish(link.send(id(2), &[0; 100])),
        Err(Error::Busy)
    );
    bus.chips[0].borrow_mut().is_off = true;
    assert_matches!(
        executor.finish(link.send(id(2), &[0; 100])),
        Err(Error::Busy)
    );
    assert!(
        poll_once(link.receive(&mut [])).is_pending(),
        "other tasks run"
    );
    assert_matches!(
        executor.finish(link.receive(&mut [])),
        Err(Error::Driver(_))
    );
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let (mut bus, mut settings) = (Bus::<8>::default(), Settings::new(id(1)));
    let fd = Can::<_, _, 64, 64, 1>::new(bus.attach(), EmbassyTimer, settings);
    assert_eq!(fd.err(), Some(Error::TooLong { bytes_max: 8 }));
    let mut classic = |settings| Can::<_, _, 8, 64, 1>::new(bus.attach(), EmbassyTimer, settings);
    let too_long = poll_once(classic(settings).unwrap().send(id(2), &[0; 61]));
    assert_eq!(too_long, Err(Error::TooLong { bytes_max: 60 }).into());
    settings.prefix = 0x2000;
    assert_eq!(
        classic(settings).err(),
        Some(Error::IdOutOfRange { id_max: 0x1fff })
    );
    let large_id = classic(Settings::new(id(255))).err();
    assert_eq!(large_id, Some(Error::IdOutOfRange { id_max: 254 }));
}
