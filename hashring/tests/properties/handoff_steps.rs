//! Each step of a slot handoff on its own: its result, its refusals, and recovery.

use hashring::handoff::{
    Access, Applied, Claim, Handoff, Move, Phase, Route, Run, Slots, StepError,
};

type Shard = Handoff<4, 2>;

const ALL: Slots = Slots { first: 0, last: 3 };
const MIDDLE: Slots = Slots { first: 1, last: 2 };
const INVERTED: Slots = Slots { first: 2, last: 1 };

/// The first move of shard 5, which has adopted all slots at generation 256.
const MOVE: Move = Move {
    source: 5,
    target: 7,
    number: 1,
    slots: MIDDLE,
    generation: 257,
};

const fn claim(generation: u32, owner: u16) -> Claim {
    Claim { generation, owner }
}

fn owner() -> Shard {
    let mut source = Shard::new(5);
    source.adopt(ALL).unwrap();
    source
}

fn frozen() -> Shard {
    let mut source = owner();
    assert_eq!(source.freeze(1, MIDDLE, 7), Ok(MOVE));
    source
}

/// The target of `MOVE`, with this many of its 10 bytes.
fn receiving(bytes: u64) -> Shard {
    let mut target = Shard::new(7);
    assert_eq!(target.piece(&MOVE, 0..bytes, 10), Ok(Applied::Now));
    target
}

fn routes(shard: &Shard, access: Access) -> [Route; 4] {
    [0, 1, 2, 3].map(|slot| shard.route(slot, access))
}

#[test]
fn slots_include_both_ends() {
    for (slots, expected) in [
        (MIDDLE, &[1, 2][..]),
        (Slots::one(3), &[3]),
        (INVERTED, &[]),
    ] {
        assert_eq!(slots.iter().collect::<Vec<_>>(), expected);
        assert_eq!(slots.count(), expected.len());
        assert!((0..5).filter(|slot| slots.contains(*slot)).eq(slots.iter()));
    }
}

#[test]
fn only_the_moving_slots_wait_or_change_their_route() {
    use Route::{Down, Elsewhere, Here, Wait};

    let mut source = frozen();
    assert_eq!(routes(&source, Access::Read), [Here; 4]);
    assert_eq!(routes(&source, Access::Write), [Here, Wait, Wait, Here]);
    source.give(1).unwrap();
    assert_eq!(
        routes(&source, Access::Write),
        [Here, Elsewhere(7), Elsewhere(7), Here]
    );

    assert_eq!(routes(&receiving(9), Access::Read), [Down; 4]);
    let mut target = receiving(10);
    assert_eq!(routes(&target, Access::Read), [Down, Wait, Wait, Down]);
    target.take(&MOVE).unwrap();
    assert_eq!(routes(&target, Access::Write), [Down, Here, Here, Down]);
}

#[test]
fn shard_that_lost_its_data_does_not_redirect_to_itself() {
    let mut shard = Shard::new(5);
    shard.learn(ALL, claim(256, 5));
    assert_eq!(routes(&shard, Access::Read), [Route::Down; 4]);
}

#[test]
fn refused_freeze_changes_nothing() {
    let mut source = owner();
    source.learn(Slots::one(3), claim(300, 9));
    let before = source.clone();
    for (number, slots, target, error) in [
        (0, MIDDLE, 7, StepError::Stale),
        (2, MIDDLE, 7, StepError::Stale),
        (1, MIDDLE, 5, StepError::Invalid),
        (1, INVERTED, 7, StepError::Invalid),
        (1, Slots::one(4), 7, StepError::Invalid),
        (1, ALL, 7, StepError::NotHeld),
    ] {
        assert_eq!(source.freeze(number, slots, target), Err(error));
        assert_eq!(source, before);
    }
}

#[test]
fn only_the_same_freeze_may_be_repeated() {
    let mut source = frozen();
    assert_eq!(source.freeze(1, MIDDLE, 7), Ok(MOVE));
    for (number, slots, target) in [(2, MIDDLE, 7), (1, ALL, 7), (1, MIDDLE, 8)] {
        assert_eq!(source.freeze(number, slots, target), Err(StepError::Busy));
    }
    assert_eq!(source, frozen());
}

#[test]
fn decision_may_be_repeated_but_not_changed() {
    for [decide, opposite] in [[Shard::give, Shard::thaw], [Shard::thaw, Shard::give]] {
        let mut source = frozen();
        assert_eq!(source.done(1), Err(StepError::Stale));
        assert_eq!(decide(&mut source, 2), Err(StepError::Stale));
        assert_eq!(decide(&mut source, 1), Ok(Applied::Now));
        assert_eq!(decide(&mut source, 1), Ok(Applied::Before));
        assert_eq!(opposite(&mut source, 1), Err(StepError::Stale));
        assert_eq!(source.done(2), Err(StepError::Stale));
        assert_eq!(source.settled(), 0);
        assert_eq!([source.done(1), source.done(1)], [Ok(()); 2]);
        assert_eq!((source.settled(), source.outgoing()), (1, None));
    }
}

#[test]
fn chunks_are_accepted_once_and_in_order() {
    let mut target = receiving(4);
    let misdirected = Move {
        target: 8,
        number: 2,
        ..MOVE
    };
    for (of, bytes, total, expected) in [
        (MOVE, 0..4, 10, Ok(Applied::Before)),
        (MOVE, 5..10, 10, Err(StepError::Incomplete)),
        (MOVE, 4..4, 10, Err(StepError::Invalid)),
        (MOVE, 4..11, 10, Err(StepError::Invalid)),
        (MOVE, 4..10, 11, Err(StepError::Invalid)),
        (
            Move { slots: ALL, ..MOVE },
            4..10,
            10,
            Err(StepError::Invalid),
        ),
        (misdirected, 0..4, 10, Err(StepError::Invalid)),
    ] {
        assert_eq!(target.piece(&of, bytes, total), expected);
        assert_eq!(target, receiving(4));
    }
    assert_eq!(target.piece(&MOVE, 4..10, 10), Ok(Applied::Now));
    assert_eq!(target, receiving(10));
}

#[test]
fn only_the_complete_move_is_taken_and_only_once() {
    assert_eq!(receiving(9).take(&MOVE), Err(StepError::Incomplete));
    assert_eq!(frozen().take(&MOVE), Err(StepError::Invalid));
    let mut target = receiving(10);
    let next = Move { number: 2, ..MOVE };
    assert_eq!(target.take(&next), Err(StepError::Incomplete));
    target.learn(Slots::one(1), MOVE.claim());
    target.learn(Slots::one(2), claim(512, 9));
    assert_eq!(target.take(&MOVE), Ok(Applied::Now));
    assert!(target.holds(1) && !target.holds(2));
    assert_eq!(target.take(&MOVE), Ok(Applied::Before));
    assert_eq!(target.piece(&MOVE, 0..4, 10), Err(StepError::Stale));
}

#[test]
fn hint_aborts_the_move_only_if_it_takes_a_slot_away() {
    let mut source = frozen();
    source.learn(ALL, claim(256, 5));
    assert_eq!(source, frozen());
    source.learn(MIDDLE, claim(512, 9));
    assert_eq!(source.outgoing(), Some((MOVE, Phase::Thawed)));

    source.done(1).unwrap();
    let next = source.freeze(2, Slots::one(0), 7).unwrap();
    source.learn(MIDDLE, claim(513, 8));
    assert_eq!(source.outgoing(), Some((next, Phase::Frozen)));
}

#[test]
fn recovery_skips_numbers_and_aborts_only_an_undecided_move() {
    let mut undecided = frozen();
    undecided.recover(100);
    assert_eq!(undecided.next_number(), 100);
    assert_eq!(undecided.outgoing(), Some((MOVE, Phase::Thawed)));

    let mut decided = frozen();
    decided.give(1).unwrap();
    decided.recover(1);
    assert_eq!(decided.next_number(), 2);
    assert_eq!(decided.outgoing(), Some((MOVE, Phase::Given)));
}

#[test]
fn forgetting_a_shard_ends_its_moves_and_frees_its_entry() {
    let mut source = frozen();
    source.forget(8);
    assert_eq!(source, frozen());
    source.forget(7);
    assert_eq!(source.outgoing(), None);

    let mut target = receiving(4);
    target.close(6, 3).unwrap();
    assert_eq!(target.close(8, 4), Err(StepError::Exhausted));
    target.forget(5);
    assert_eq!((target.transfers().count(), target.closed(6)), (0, 3));
    assert_eq!(target.close(8, 4), Ok(()));
}

#[test]
fn adoption_outranks_known_claims_and_survives_a_snapshot() {
    let mut shard = receiving(10);
    shard.take(&MOVE).unwrap();
    shard.adopt(Slots { first: 2, last: 3 }).unwrap();
    let runs = [
        (Slots::one(0), claim(0, 0), false),
        (MIDDLE, claim(257, 7), true),
        (Slots::one(3), claim(257 + 256, 7), true),
    ]
    .map(|(slots, claim, is_held)| Run {
        slots,
        claim,
        is_held,
    });
    assert_eq!(shard.runs().collect::<Vec<_>>(), runs);
    let inbound: Vec<_> = shard.inbound().copied().collect();
    assert_eq!(
        Shard::restore(shard.id(), 1, None, &runs, &inbound),
        Ok(shard)
    );
}
