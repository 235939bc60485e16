//! Making room for a read when all three batches are in use.

use super::*;
use crate::ReadFailure;
use crate::read::Reads;

#[test]
fn only_batches_with_the_same_kind_of_outcome_are_merged() {
    let confirmed = |index, until: Option<u64>| Stage::Confirmed {
        index: LogIndex::new(index),
        valid_until: until.map(at),
    };
    let timed_out = Stage::Failed(ReadFailure::TimedOut);
    for (earlier, later, merged) in [
        (
            confirmed(1, None),
            confirmed(2, None),
            Some(confirmed(2, None)),
        ),
        (
            confirmed(1, Some(5)),
            confirmed(2, Some(6)),
            Some(confirmed(2, Some(5))),
        ),
        (confirmed(1, None), confirmed(2, Some(6)), None),
        (timed_out, timed_out, Some(timed_out)),
        (timed_out, Stage::Failed(ReadFailure::LeaderChanged), None),
    ] {
        let mut reads = Reads::new();
        for (deadline, stage) in (1..).zip([earlier, Stage::Gathering, Stage::Requested]) {
            assert!(reads.add(0, stage, at(deadline)).is_some());
        }
        reads.batches_mut()[1].stage = later;
        let mut with_gap = reads.clone();
        with_gap.batches_mut()[1].first += 1;
        assert!(!with_gap.reserve());

        assert_eq!(reads.reserve(), merged.is_some());
        let first = reads.batches()[0];
        assert_eq!(first.stage, merged.unwrap_or(earlier));
        assert_eq!((first.deadline, reads.count()), (at(1), 3));
    }
}
