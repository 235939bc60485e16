//! An empty board joins only its own installation, and starts no second one.

use super::*;

/// Cuts the names off the admission messages of the first two boards, as release 9 sends them.
fn first_two_are_old((from, _, bytes): &mut Frame) {
    if *from < 2 && matches!(bytes[0], 0 | 1 | 2 | 5) {
        bytes.truncate(bytes.len() - 4);
    }
}

#[test]
fn erased_board_joins_its_own_installation_beside_another() {
    for seed in 0..4 {
        let mut field = Field::house(seed, 3);
        field.install("next door", (3, 3), FIRST);
        assert_eq!(field.order(3, spend(7)), Some(993));
        field.is_in_range = true;
        field.erase(1);
        field.settle();
        let answers = [1, 4].map(|board| field.order(board, spend(1)));
        assert_eq!(answers, [Some(899), Some(992)], "seed {seed}");
        assert_eq!(field.notices(), []);
    }
}

#[test]
fn erased_leader_follower_and_later_member_wait_for_their_own_installation() {
    for role in 0..3 {
        let mut field = Field::new(1);
        field.install("house", (4, 3), FIRST);
        let erased = [field.leader(), (field.leader() + 1) % 3, 3][role];
        assert_eq!(field.order(0, spend(100)), Some(900));
        field.install("next door", (3, 3), FIRST);
        field.is_in_range = true;

        // It hears only the boards next door.
        (0..4).for_each(|board| field.boards[board].node = None);
        field.erase(erased);
        field.run(10_000);
        assert!(field.node(erased).raft().is_none());

        let others = (0..4).filter(|board| *board != erased);
        others.for_each(|board| field.start(board));
        field.settle();
        assert_eq!(field.credits(), [900, 900, 900, 900, 1000, 1000, 1000]);
    }
}

#[test]
fn new_installation_forms_beside_another() {
    for seeds in [1, 3] {
        let mut field = Field::house(1, 3);
        // The sole seed next door hears this house's leader.
        field.boards[0].node = None;
        field.run(3_000);
        field.start(0);
        field.is_in_range = true;
        field.install("next door", (3, seeds), FIRST);
        assert_eq!(field.order(4, spend(1)), Some(999));
        assert_eq!(field.credits(), [900, 900, 900, 999, 999, 999]);
    }
}

#[test]
fn empty_board_beside_release_9_says_so_and_waits_for_one_updated_member() {
    let mut field = Field::house(1, 3);
    field.tamper = first_two_are_old;
    field.erase(2);
    field.run(6_000);
    assert!(field.node(2).raft().is_none());
    let [notice @ Notice::OtherInstallation { .. }] = field.boards[2].notices[..] else {
        panic!("{:?}", field.notices());
    };
    assert!(notice.to_string().contains("release 9"));

    // The leader stays old.
    field.tamper = match field.leader() {
        0 => |frame| {
            if frame.0 == 0 {
                first_two_are_old(frame)
            }
        },
        _ => |frame| {
            if frame.0 == 1 {
                first_two_are_old(frame)
            }
        },
    };
    field.settle();
    assert_eq!(field.order(2, spend(1)), Some(899));
}

#[test]
fn erased_sole_seed_rejoins_its_group() {
    for (seed, loss_percent) in [(1, 0), (2, 20), (3, 40)] {
        let mut field = Field::new(seed);
        field.install("house", (3, 1), FIRST);
        assert_eq!(field.order(1, spend(100)), Some(900));
        field.loss_percent = loss_percent;
        field.erase(0);
        field.settle();
        assert_eq!(field.credits(), [900; 3], "seed {seed}");
    }
}

#[test]
fn erased_sole_seed_founds_no_group_while_it_hears_one_that_does_not_answer() {
    let deaf: fn(&mut Frame) = |(from, _, bytes)| bytes.retain(|_| *from != 0);
    let old: fn(&mut Frame) = |(_, _, bytes)| {
        if bytes[0] == 1 {
            bytes.truncate(21);
        }
    };
    for tamper in [deaf, old] {
        let mut field = Field::new(1);
        field.install("house", (3, 1), FIRST);
        field.tamper = tamper;
        field.erase(0);
        field.run(10_000);
        assert!(field.node(0).raft().is_none());
    }
}

#[test]
fn empty_name_is_refused() {
    let (name, seeds) = ("", &[NodeId::new(1)]);
    let (settings, origin) = (Config::builder(seeds[0]), Origin::Seeds { name, seeds });
    let disk = || Flash::new(Medium::new(6), vec![0; 4096]);
    let memory = || (vec![0; 1024], Default::default());
    let (mut slot, now) = (None, Instant::ZERO);
    let placed = Machine::start_in(
        &mut slot,
        settings.clone(),
        origin,
        disk(),
        memory(),
        7,
        now,
    );
    assert_eq!(placed.err(), Some(Failure::EmptyName));
    let returned = Machine::start(settings, origin, disk(), memory(), 7, now);
    assert_eq!(returned.err(), Some(Failure::EmptyName));
}
