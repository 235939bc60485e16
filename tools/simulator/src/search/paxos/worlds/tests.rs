//! The reductions must be sound: the same disk contents and histories are reached with and without
//! them.
//!
//! Pending responses may differ: a member that is asked twice during a write responds twice.

use std::collections::BTreeSet;

use super::*;
use crate::search::explore::explore_with;

/// All that the disks can hold at the same time, and what the judge remembers then.
fn met(world: World) -> BTreeSet<String> {
    let mut small = Small::<Node, Past>::new((NODES, world), world.bounds());
    let mut met = BTreeSet::new();
    let report = explore_with(&mut small, &Limits::default(), &mut |small, state, _, _| {
        let (group, past) = small.look(state);
        met.insert(format!("{:?} {past:?}", [0, 1, 2].map(|me| group.disk(me))));
    });
    assert!(report.is_closed(), "{report:?}");
    met
}

#[test]
fn what_is_forgotten_changes_nothing() {
    for (name, rounds) in [
        ("synod-duel", 1),
        ("synod-all-promise", 2),
        ("synod-slow", 1),
        ("register-duel", 2),
    ] {
        let world = SMALL.iter().find(|world| world.name == name);
        let [all, reduced] = [false, true].map(|is_reduced| {
            met(World {
                is_reduced,
                rounds,
                crashes: 0,
                ..*world.expect("there is such a world")
            })
        });
        assert!(all.len() > 20);
        assert_eq!(reduced, all, "{name}");
    }
}
