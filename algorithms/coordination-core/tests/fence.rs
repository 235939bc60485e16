//! Which tokens a fence admits.

use std::assert_matches;

use coordination_core::fence::{Fence, Mark, Refused, Token};
use proptest::prelude::*;

fn exclusive(number: u64) -> Token {
    Token::new(number << 1).unwrap()
}

fn shared(number: u64) -> Token {
    Token::new(number << 1 | 1).unwrap()
}

/// Shows a token to the fence, and completes any write at once.
fn enter(fence: &mut Fence, token: Token) -> bool {
    if let Err(Refused::Unstored(next)) = fence.admit(token) {
        fence.handle_persisted(next);
    }
    fence.admit(token).is_ok()
}

#[test]
fn a_new_token_is_admitted_only_once_it_is_stored() {
    let mut fence = Fence::restore(Mark::BLANK);
    assert!(enter(&mut fence, exclusive(4)));
    let Err(Refused::Unstored(mark)) = fence.admit(exclusive(5)) else {
        panic!("it is new");
    };
    let before = fence.clone();
    assert_eq!(fence.admit(exclusive(5)), Err(Refused::Unstored(mark)));
    let latest = exclusive(5);
    assert_eq!(fence.admit(exclusive(4)), Err(Refused::Stale { latest }));
    assert_eq!(fence, before);
    fence.handle_persisted(mark);
    assert_eq!(fence.admit(exclusive(5)), Ok(()));
}

/// With two writes in flight, storage keeps the later one, so that must not hold the older token.
#[test]
fn the_latest_write_has_the_greatest_token() {
    let mut fence = Fence::restore(Mark::BLANK);
    let mut storage = Mark::BLANK;
    for token in [exclusive(6), exclusive(5), shared(7), shared(6)] {
        if let Err(Refused::Unstored(mark)) = fence.admit(token) {
            storage = mark;
        }
    }
    let mut fence = Fence::restore(storage);
    assert_eq!(fence.admit(shared(7)), Ok(()));
    assert_matches!(fence.admit(exclusive(6)), Err(Refused::Stale { .. }));
    assert_matches!(fence.admit(shared(5)), Err(Refused::Stale { .. }));
}

#[test]
fn an_exclusive_token_fences_all_earlier_shared_ones() {
    let mut fence = Fence::restore(Mark::BLANK);
    assert!(enter(&mut fence, exclusive(1)));
    // Readers come in any order.
    for number in [3, 2, 4, 3] {
        assert!(enter(&mut fence, shared(number)));
    }
    assert!(!enter(&mut fence, exclusive(1)));
    assert!(enter(&mut fence, exclusive(5)));
    assert!(!enter(&mut fence, shared(4)));
}

proptest! {
    /// Once an exclusive holder has passed, no earlier holder passes.
    #[test]
    fn no_holder_passes_after_its_successor(tokens in prop::collection::vec((1..12u64, any::<bool>()), 0..40)) {
        let mut fence = Fence::restore(Mark::BLANK);
        let mut passed: Vec<Token> = Vec::new();
        for (number, is_shared) in tokens {
            let token = if is_shared { shared(number) } else { exclusive(number) };
            let rivals = passed.iter().filter(|other| !(is_shared && other.is_shared()));
            let is_late = rivals.max().is_some_and(|latest| token < *latest);
            prop_assert_eq!(enter(&mut fence, token), !is_late);
            passed.extend((!is_late).then_some(token));
            if let Err(Refused::Unstored(mark)) = fence.clone().admit(exclusive(99)) {
                let bytes = postcard::to_vec(&mark).unwrap();
                prop_assert_eq!(postcard::from_bytes::<Mark>(&bytes), Ok(mark));
            }
        }
    }
}

fn mark_bytes(latest: u64, exclusive: u64) -> [u8; 16] {
    let bytes = [latest.to_le_bytes(), exclusive.to_le_bytes()].concat();
    bytes.try_into().unwrap()
}

#[test]
fn fence_restored_from_bytes_refuses_what_it_refused_before() {
    let mut fence = Fence::restore(Mark::BLANK);
    assert!(enter(&mut fence, exclusive(3)));
    let Err(Refused::Unstored(mark)) = fence.admit(shared(5)) else {
        panic!("the token is new");
    };
    let bytes = [11, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(mark.to_bytes(), bytes);

    let mut restarted = Fence::restore(Mark::from_bytes(bytes).unwrap());
    let stale = Err(Refused::Stale { latest: shared(5) });
    assert_eq!(restarted.admit(exclusive(4)), stale);
    assert_eq!(restarted.admit(shared(2)), stale);
    assert_eq!(restarted.admit(shared(4)), Ok(()));
}

#[test]
fn bytes_are_a_mark_exactly_if_a_fence_makes_it() {
    let mut made = vec![Mark::BLANK];
    for first in 1..8 {
        for second in 1..8 {
            let mut fence = Fence::restore(Mark::BLANK);
            for token in [first, second].map(|value| Token::new(value).unwrap()) {
                if let Err(Refused::Unstored(mark)) = fence.admit(token) {
                    made.push(mark);
                }
            }
        }
    }
    for latest in 0..8 {
        for exclusive in 0..8 {
            let bytes = mark_bytes(latest, exclusive);
            let expected = made.iter().copied().find(|mark| mark.to_bytes() == bytes);
            assert_eq!(Mark::from_bytes(bytes), expected, "{latest}, {exclusive}");
        }
    }
    assert_eq!(Mark::from_bytes([0; 16]), Some(Mark::BLANK));
    assert_eq!(Mark::from_bytes([0xff; 16]), None);
}
