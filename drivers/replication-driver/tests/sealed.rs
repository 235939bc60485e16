//! The runner over a sealed link, whose start number it keeps itself.

use std::assert_matches;
use std::collections::BTreeSet;
use std::rc::Rc;

use harness::flash_chips::{Kind, Tear};
use replication_driver::flashlog::AsyncJournal;
use replication_driver::links::sealed::OVERHEAD_BYTES;
use replication_driver::*;

use crate::boards::{Sent, TWIN, World, beside, poll_times};
use crate::fixtures::lines;
use crate::runner::{Flash, GROUP, Node, Settings, board, first_bytes, flash, open, open_with};

const KEY: &[u8; 32] = &[7; 32];
/// The last byte of the trailer of a frame that is no handshake.
const DATA: u8 = 0x10;

fn spawn(world: &World, mut runner: Node, entropy: u64) -> Settings {
    let handle = runner.handle();
    world.spawn(async move { panic!("{}", runner.run_sealed(KEY, entropy).await) });
    handle
}

/// With the two ids, this is the frame's nonce.
fn trailer(sent: &Sent) -> &[u8] {
    &sent.bytes[sent.bytes.len() - OVERHEAD_BYTES..][..14]
}

/// The start numbers that a node has used, from the message with index `first` on.
fn starts(world: &World, node: u64, first: usize) -> BTreeSet<u32> {
    let sent = world.sent.borrow();
    let own = sent[first..].iter().filter(|it| it.from.value() == node);
    own.map(|it| u32::from_le_bytes(*trailer(it).first_chunk().unwrap()))
        .collect()
}

fn assert_no_nonce_repeats(world: &World) {
    let (sent, mut nonces) = (world.sent.borrow(), BTreeSet::new());
    for it in sent.iter().filter(|it| trailer(it)[13] == DATA) {
        assert!(nonces.insert((it.from, it.to, trailer(it))));
    }
    assert!(nonces.len() > 20);
}

/// Runs a device until it has caught up, and written its number to `key` for a minute.
fn visit(world: &Rc<World>, mut runner: Node, entropy: u64, (key, number): (u8, u8)) -> Settings {
    let settings = runner.handle();
    let work = async {
        let caught_up = beside(board(world, 0).sleep(3_600), settings.caught_up()).await;
        caught_up.expect("the device catches up");
        settings.set(key, &[number]).await.unwrap();
        board(world, 0).sleep(60).await;
    };
    world
        .finish(beside(runner.run_sealed(KEY, entropy), work))
        .unwrap();
    settings
}

#[test]
fn five_boards_sync_over_sealed_links_with_loss_and_keep_it_across_a_power_cut() {
    let (world, chips) = (Rc::new(World::default()), [(); 5].map(|()| flash()));
    world.loss_period.set(4);
    let start = |node: u64, entropy| {
        let runner = open(board(&world, node), &chips[node as usize - 1]);
        spawn(&world, runner, entropy)
    };
    let all = [1, 2, 3, 4, 5].map(|node| start(node, node));
    world.finish(async {
        for key in 0..32 {
            all[usize::from(key) % 5]
                .set(key, &[key; 16])
                .await
                .unwrap();
        }
        board(&world, 0).sleep(120).await;
        all[1].remove(0).await.unwrap();
        board(&world, 0).sleep(120).await;
    });
    let expected: Vec<_> = (0..32).map(|key| (key > 0).then_some(key)).collect();
    assert!(all.iter().all(|it| first_bytes(*it) == expected));

    world.cut_power();
    chips[2].cells().forget_programming();
    chips[2].cells().bytes.fill(0xff);
    let all = [1, 2, 3, 4, 5].map(|node| start(node, node + 5));
    assert!(first_bytes(all[0]) == expected && all[2].get(1).is_none());
    world.finish(all[2].caught_up());
    assert_eq!(first_bytes(all[2]), expected);
    assert_no_nonce_repeats(&world);
    let is_plain = |it: &Sent| it.bytes.windows(16).any(|it| it == [9; 16]);
    assert!(!world.sent.borrow().iter().any(is_plain));
}

#[test]
fn a_wrong_key_shows_as_unauthentic_frames_and_a_healthy_start_does_not() {
    let world = Rc::new(World::default());
    let healthy = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash()), node));
    world.finish(board(&world, 0).sleep(60));
    for status in healthy.map(Settings::status) {
        assert!(status.is_caught_up && status.link_errors > 0, "{status:?}");
        assert_eq!(status.unauthentic_frames, 0);
    }

    let mut runner = open(board(&world, 3), &flash());
    let stranger = runner.handle();
    world.spawn(async move { panic!("{}", runner.run_sealed(&[8; 32], 3).await) });
    world.finish(healthy[0].set(0, b"a")).unwrap();
    world.finish(board(&world, 0).sleep(600));
    for status in [healthy[0], healthy[1], stranger].map(Settings::status) {
        assert!(status.unauthentic_frames > 0, "{status:?}");
    }
    assert_eq!(healthy[1].get(0).unwrap(), *b"a");
    assert!(!stranger.status().is_caught_up && stranger.get(0).is_none());
}

#[test]
fn a_replaced_device_comes_back_although_its_peers_remember_a_later_start() {
    let (world, mut objections) = (Rc::new(World::default()), 0);
    let peers = [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash()), node));
    for round in 0..8 {
        let (first, runner) = (world.sent.borrow().len(), open(board(&world, 3), &flash()));
        let replacement = visit(&world, runner, round.into(), (round, round));
        let expected: Vec<_> = (0..32).map(|key| (key <= round).then_some(key)).collect();
        assert!(
            [peers[0], peers[1], replacement]
                .map(first_bytes)
                .iter()
                .all(|it| *it == expected)
        );
        objections += starts(&world, 3, first).len() - 1;
    }
    assert!(objections >= 3, "{objections}");
    assert_no_nonce_repeats(&world);
}

#[test]
fn a_restored_device_comes_back_and_repeats_no_nonce_even_if_no_peer_remembers_it() {
    let (world, chips) = (Rc::new(World::default()), [flash(), flash()]);
    let peer = spawn(&world, open(board(&world, 1), &chips[0]), 0);
    visit(&world, open(board(&world, 2), &chips[1]), 1, (0, 1));
    let images = chips.map(|chip| chip.cells().bytes.clone());
    let restored = |node: u64| {
        let copy = Flash::with_image(Kind::Ecc, &images[node as usize - 1]);
        open(board(&world, node), &copy)
    };
    for round in 2..5 {
        visit(&world, restored(2), round.into(), (0, round));
        assert_eq!(peer.get(0).unwrap(), [round]);
    }
    let mut numbers = BTreeSet::new();
    for round in 5..8 {
        world.cut_power();
        let peer = spawn(&world, restored(1), u64::from(round) << 8);
        visit(&world, restored(2), round.into(), (0, round));
        assert_eq!(peer.get(0).unwrap(), [round]);
        numbers.insert(starts(&world, 1, 0).pop_last());
    }
    assert_eq!(numbers.len(), 1, "a start number is used again");
    assert_no_nonce_repeats(&world);
}

#[slow]
#[test]
fn the_start_number_rises_across_compaction_and_a_power_cut_at_any_flash_operation() {
    let tears = Tear::all(Kind::Ecc);
    for steps in 0.. {
        let (world, chip) = (Rc::new(World::default()), flash());
        let (mut latest, mut was_cut) = (0, false);
        for boot in 0..3 {
            let mut runner = open(board(&world, 1), &chip);
            let (settings, first) = (runner.handle(), world.sent.borrow().len());
            chip.cells().fault = (boot == 1).then_some((steps, tears[steps % tears.len()]));
            let writes = async {
                for round in 0..[30, 12, 1][boot] {
                    settings.set(0, &[round; 16]).await.unwrap();
                }
            };
            // The entropy is the same, so only the stored number distinguishes the starts.
            was_cut |= world
                .finish(beside(runner.run_sealed(KEY, 0), writes))
                .is_err();
            chip.cells().fault = None;
            chip.cells().drift();
            for number in starts(&world, 1, first) {
                assert!(number > latest, "after {steps} words and pages");
                latest = number;
            }
        }
        if !was_cut {
            return assert!(steps > 90 && starts(&world, 1, 0).len() == 3, "{steps}");
        }
    }
}

#[test]
fn the_start_record_is_that_of_the_fixture_and_outlives_firmware_that_does_not_seal() {
    let (world, chip) = (Rc::new(World::default()), flash());
    let (mut buffer, mut last) = ([0; 1024], Vec::new());
    let mut journal = || {
        let each = |record: &[u8]| last = record.to_vec();
        let opening = AsyncJournal::open_range(chip.clone(), 0..4096, &mut buffer, each);
        (
            poll_times(usize::MAX, opening).unwrap().unwrap(),
            last.clone(),
        )
    };
    let mut fixture = lines(include_str!("specimens/start-1.hex")).remove(0);
    world.finish(journal().0.append(&[&fixture])).unwrap();
    let mut runner = open(board(&world, 1), &chip);
    let settings = runner.handle();
    let writes = async {
        for round in 0..100 {
            settings.set(0, &[round; 16]).await.unwrap();
        }
    };
    world.finish(beside(runner.run_insecure(), writes)).unwrap();

    let (mut runner, first) = (open(board(&world, 1), &chip), world.sent.borrow().len());
    let second = board(&world, 0).sleep(1);
    world
        .finish(beside(runner.run_sealed(KEY, 0), second))
        .unwrap();
    assert_eq!(starts(&world, 1, first), [0x0a0b_0c0e].into());
    fixture[2] += 1;
    assert_eq!(journal().1, fixture);
}

#[test]
fn devices_that_have_gone_do_not_keep_their_sessions() {
    let world = Rc::new(World::default());
    let open = |node, peers| open_with(board(&world, node), (GROUP, peers), &flash()).unwrap();
    let hub = spawn(&world, open(1, &[]), 0);
    for node in 2..14 {
        visit(&world, open(node.into(), &[1]), node.into(), (0, node));
        assert_eq!(hub.get(0).unwrap(), [node]);
        world.finish(board(&world, 0).sleep(1_800));
    }
    assert!(starts(&world, 1, 0).len() >= 3);
    assert_no_nonce_repeats(&world);
}

#[test]
fn a_device_for_which_there_is_no_session_causes_one_start_in_each_idle_interval_at_most() {
    let world = Rc::new(World::default());
    let open = |node, peers| open_with(board(&world, node), (GROUP, peers), &flash()).unwrap();
    spawn(&world, open(1, &[2, 3, 4, 5]), 0);
    let all = [2, 3, 4, 5, 6].map(|node| spawn(&world, open(node, &[1]), node));
    for round in 0..60 {
        world.finish(all[4].set(1, &[round])).unwrap();
        world.finish(all[0].set(0, &[round])).unwrap();
        world.finish(board(&world, 0).sleep(60));
        assert!(all[..4].iter().all(|it| it.get(0).unwrap() == [round]));
    }
    assert!((2..=7).contains(&starts(&world, 1, 0).len()));
}

#[test]
fn two_devices_with_one_id_do_not_raise_their_start_numbers_for_ever() {
    let world = Rc::new(World::default());
    spawn(&world, open(board(&world, 1), &flash()), 0);
    let [mut one, mut other] = [(); 2].map(|()| open(board(&world, 2), &flash()));
    let writes = async |handles: [Settings; 2]| {
        for round in 0..200 {
            let _ = handles[round % 2].set(0, b"a").await;
            board(&world, 0).sleep(5).await;
        }
    };
    let writes = writes([one.handle(), other.handle()]);
    let both = beside(
        one.run_sealed(KEY, 1),
        beside(other.run_sealed(KEY, 2), writes),
    );
    let error = world.finish(both).and_then(|it| it).unwrap_err();
    assert_matches!(error, Error::Link(links::Error::StartReused { .. }));
    assert!(error.to_string().ends_with("give each device its own id"));
    // With four peers, each has its first start, one after a harmless objection, and five more.
    let count = starts(&world, 2, 0).len();
    assert!(count <= 2 * 7, "{count}");
}

#[test]
fn an_old_device_that_is_switched_on_again_does_not_stop_its_replacement() {
    let world = Rc::new(World::default());
    let [_, replacement] =
        [1, 2].map(|node| spawn(&world, open(board(&world, node), &flash()), node));
    for round in 0..8 {
        world.finish(board(&world, 0).sleep(1_300));
        let mut old = open(board(&world, 2), &flash());
        *old.link() = board(&world, 2 + TWIN);
        world.clear_inbox(old.link().1);
        let error = world.finish(old.run_sealed(KEY, 10 + round));
        assert_matches!(error, Error::Link(links::Error::StartReused { .. }));
        world.finish(replacement.set(0, b"a")).unwrap();
    }
}

#[test]
fn a_busy_flash_driver_does_not_stop_the_runner() {
    for is_sealed in [false, true] {
        let (world, chip) = (Rc::new(World::default()), flash());
        let mut runner = open(board(&world, 1), &chip);
        let settings = runner.handle();
        let run = async {
            match is_sealed {
                true => runner.run_sealed(KEY, 0).await,
                false => runner.run_insecure().await,
            }
        };
        // Together these failures exceed the retry limit for a single one.
        let writes = async {
            for round in 0..5 {
                chip.cells().refused = 0..12;
                settings.set(0, &[round]).await.unwrap();
                assert!(chip.cells().refused.is_empty());
            }
        };
        world.finish(beside(run, writes)).unwrap();
        assert_eq!(settings.wear().map(|it| it.bad_pages), Some(0));
    }
}

#[test]
fn a_link_without_room_for_the_seal_is_refused() {
    let world = Rc::new(World::default());
    let mut runner = open_with::<4, 39>(board(&world, 1), (GROUP, &[2]), &flash()).unwrap();
    let too_short = ConfigError::MessagesTooShort { bytes_min: 97 };
    assert_eq!(
        world.finish(runner.run_sealed(KEY, 0)),
        Error::Config(too_short)
    );
    assert_eq!(
        world.finish(runner.handle().set(0, b"a")),
        Err(WriteError::Stopped)
    );
}
