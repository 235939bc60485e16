//! The messages of the errors.

use std::error::Error;

use hashring::anchor::NotRestored;
use hashring::handoff::StepError;
use hashring::replicas::TooFewZones;
use hashring::shards::NotWhole;

type Refused = hashring::Refused<u8>;
type RefusedChange = hashring::shards::RefusedChange<u8>;

#[test]
fn errors_name_their_cause() {
    let zones = TooFewZones {
        replicas: 3,
        zones: 2,
    };
    let cases: &[(&dyn Error, &str)] = &[
        (&Refused::NoNodes, "no node would be left"),
        (&Refused::Duplicate(7), "node 7 already exists"),
        (&Refused::Unknown(7), "no node 7"),
        (&Refused::ZeroWeight(7), "node 7 has the weight 0"),
        (&Refused::Overweight, "32 bits"),
        (&Refused::NoRoom { needed: 9 }, "9 entries are needed"),
        (&NotRestored::NoRoom { needed: 9 }, "9 slots are needed"),
        (&NotRestored::Damaged, "corrupt"),
        (&StepError::Invalid, "invalid"),
        (&StepError::Busy, "another move"),
        (&StepError::NotHeld, "does not own"),
        (&StepError::Stale, "the move is over"),
        (&StepError::Incomplete, "missing"),
        (&StepError::Exhausted, "too many"),
        (&zones, "3 replicas"),
        (&zones, "only 2"),
        (&RefusedChange::Stale { generation: 4 }, "generation 4"),
        (&RefusedChange::Border, "already a shard boundary"),
        (&RefusedChange::Full, "no room"),
        (&RefusedChange::Last, "after the last"),
        (&RefusedChange::OtherOwner(7), "belongs to 7"),
        (&NotWhole::Gap { shard: 2 }, "shard 2 does not begin"),
        (&NotWhole::Full, "more shard boundaries"),
    ];
    for (error, phrase) in cases {
        assert!(error.to_string().contains(phrase), "{error:?}: {error}");
    }
}
