//! Serializing and deserializing expressions.

use proptest::prelude::*;
use quorum::expression::{Builder, Expression};
use quorum::{MemberSet, WideSet};

use super::rule::{STEPS, rules};

proptest! {
    #[test]
    fn expression_survives_the_round_trip(rule in rules(16)) {
        let expression = rule.build();
        let mut bytes = [0; 4096];
        let written = postcard::to_slice(&expression, &mut bytes).unwrap();
        prop_assert_eq!(postcard::from_bytes::<Expression<STEPS>>(written), Ok(expression));
    }

    /// Anything that deserializes could have been built. A weight step has one extra field, its
    /// word.
    #[test]
    fn deserialising_is_total(
        steps in prop::collection::vec((0..4u8, 0..8u8, 0..5u8), 0..6),
        length in 0..7u8,
    ) {
        let mut bytes = vec![length.min(steps.len() as u8 + 1)];
        for (kind, first, second) in steps {
            let word = (kind == 0).then_some(second / 4);
            bytes.extend([kind].into_iter().chain(word).chain([first, second]));
        }
        if let Ok(read) = postcard::from_bytes::<Expression<4>>(&bytes) {
            prop_assert_eq!(Builder::new().group(&read).build(), Ok(read));
            prop_assert!(read.is_quorum(read.members()));
            prop_assert!(!read.is_quorum(MemberSet::EMPTY));
            prop_assert!(!read.to_string().is_empty());
        }
    }
}

/// In postcard: the count of the steps, then for each its variant and its numbers.
#[test]
fn wrong_steps_are_refused() {
    let read = |bytes: &[u8]| postcard::from_bytes::<Expression<2>>(bytes);
    let (weigh, choose, combine) = (0, 1, 2);
    assert!(read(&[1, choose, 0b111, 2]).is_ok());
    assert!(read(&[2, weigh, 0, 0b1, 2, choose, 0b110, 3]).is_ok());
    for wrong in [
        &[0][..],
        &[1, choose, 0b111, 0],
        &[1, choose, 0b111, 4],
        &[1, choose, 0, 1],
        &[1, combine, 1, 1],
        &[1, weigh, 0, 0b1, 2],
        &[2, weigh, 0, 0b1, 0, choose, 0b110, 2],
        &[2, weigh, 0, 0b1, 2, choose, 0b111, 2],
        &[2, choose, 0b1, 1, weigh, 0, 0b1, 2],
        &[2, weigh, 1, 0b1, 2, choose, 0b1, 1],
        &[2, weigh, 0, 0b1, 2, combine, 0, 1],
        &[2, choose, 0b1, 1, choose, 0b1, 1],
        &[3, choose, 0b1, 1, combine, 1, 1, combine, 1, 1],
        &[1, 3],
    ] {
        assert!(read(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn wide_set_serializes_as_its_words() {
    let set = WideSet::from_words([MemberSet::first(3), MemberSet::first(1)]);
    let mut bytes = [0; 8];
    assert_eq!(postcard::to_slice(&set, &mut bytes).unwrap(), [0b111, 0b1]);
    assert_eq!(postcard::from_bytes(&[0b111, 0b1]), Ok(set));
    assert!(postcard::from_bytes::<WideSet<3>>(&[0b111, 0b1]).is_err());
}

#[test]
fn weight_without_members_is_refused() {
    let read = |members| postcard::from_bytes::<Expression<2>>(&[2, 0, 0, members, 2, 1, 0b110, 2]);
    assert!(read(0b1).is_ok());
    assert!(read(0).is_err());
}
