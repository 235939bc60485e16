//! Compares the merging of member statuses with the rules in the papers.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// A gossiped status, with the member's incarnation.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Said {
    Alive(u32),
    Suspected(u32, u32),
    Failed(u32),
    Left(u32),
}

use Said::*;

impl Said {
    fn bytes(self) -> [u8; 4] {
        let (times, state) = match self {
            Alive(times) => (times, 0),
            Suspected(times, by) => (times, by),
            Failed(times) => (times, 6),
            Left(times) => (times, 7),
        };
        (times << 3 | state).to_be_bytes()
    }

    /// SWIM's table of what overrides what, with the counts of Lifeguard.
    fn overrides(self, known: Self) -> bool {
        match (self, known) {
            (Alive(i), Alive(j) | Suspected(j, _) | Failed(j) | Left(j)) => i > j,
            (Suspected(i, _), Alive(j)) => i >= j,
            (Suspected(i, many), Suspected(j, few)) => i > j || i == j && many > few,
            (Suspected(i, _), Failed(j) | Left(j)) => i > j,
            (Left(i), Left(j)) => i > j,
            (Left(i), Alive(j) | Suspected(j, _) | Failed(j)) => i >= j,
            // A gossiped failure counts as a suspicion by many members.
            (Failed(i), _) => Suspected(i, 4).overrides(known),
        }
    }
}

fn said() -> impl Strategy<Value = Said> {
    (1..5u32, 0..4u8, 1..=4u32).prop_map(|(times, kind, by)| match kind {
        0 => Alive(times),
        1 => Suspected(times, by),
        2 => Failed(times),
        _ => Left(times),
    })
}

proptest! {
    #[test]
    fn rumours_are_believed_as_the_papers_say(rumours in prop::collection::vec((3..9u8, said()), 0..60)) {
        let now = Instant::ZERO;
        let mut swim = Swim::<u8, 16>::new(now, 1, [], Config::new(0), 1);
        let mut model = BTreeMap::new();
        for (name, said) in rumours {
            // An ack from member 2, with one gossip record.
            let head = [0x11, 0, 0, 0, 0, 2, 0, 0, 0, 8, 0, 0, 0, 8, 2];
            let frame = [&head[..], &[name], &said.bytes()].concat();
            swim.handle_frame(now, &frame).unwrap();
            let believed = match said {
                Failed(times) => Suspected(times, 4),
                said => said,
            };
            match model.get_mut(&name) {
                Some(known) if said.overrides(*known) => *known = believed,
                Some(_) => {}
                None if matches!(said, Alive(_) | Suspected(..)) => _ = model.insert(name, said),
                None => {}
            }
            let present = swim.members().map(|it| (it.name(), it.is_suspected())).skip(1);
            let expected = model.iter().filter(|(_, it)| matches!(it, Alive(_) | Suspected(..)));
            let expected = expected.map(|(name, it)| (*name, matches!(it, Suspected(..))));
            prop_assert!(present.eq(expected));
        }
    }
}
