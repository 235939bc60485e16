//! The work with one member and with the most, in questions that the crate asks its caller.

use std::cell::Cell;

use quorum::analysis::{self, Availability};
use quorum::expression::{Builder, Expression};
use quorum::{Joint, Majority, Member, MemberSet, System, WideSet};

/// Match indexes that rise with the member, which is the worst order for a search.
#[derive(Default)]
struct Indexes {
    reads: Cell<usize>,
}

impl Indexes {
    fn of(&self, member: usize) -> u64 {
        self.reads.set(self.reads.get() + 1);
        member as u64 + 1
    }
}

/// A majority that has only the required methods of `System`.
struct Custom {
    majority: Majority,
    questions: Cell<usize>,
}

impl Custom {
    fn new(count: usize) -> Self {
        Self {
            majority: Majority::new(MemberSet::first(count)),
            questions: Cell::new(0),
        }
    }
}

impl System for Custom {
    fn members(&self) -> MemberSet {
        self.majority.members()
    }

    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.questions.set(self.questions.get() + 1);
        self.majority.is_quorum(agreeing)
    }
}

#[test]
fn joint_commit_index_reads_each_member_once_per_half() {
    for count in [1, Member::COUNT_MAX] {
        let members = MemberSet::first(count);
        let indexes = Indexes::default();
        let committed =
            Joint::new(members, Some(members)).committed(|member| indexes.of(member.index()));
        assert_eq!(committed, count.div_ceil(2) as u64);
        assert!(indexes.reads.get() <= 2 * count);
    }
}

#[test]
fn custom_system_is_asked_once_per_member() {
    for count in [1, Member::COUNT_MAX] {
        let system = Custom::new(count);
        let value = |member: Member| member.index() as u64 + 1;
        assert_eq!(system.committed(value), count.div_ceil(2) as u64);
        assert!(system.questions.take() <= count);
        assert_eq!(
            analysis::latency(&system, value),
            Some(count as u64 / 2 + 1)
        );
        assert!(system.questions.take() <= count + 1);
    }
}

#[test]
fn analysis_asks_at_most_once_per_set() {
    for count in [1, analysis::MEMBERS_MAX] {
        let system = Custom::new(count);
        let availability = Availability::of(&system).unwrap();
        assert_eq!(availability.resilience(), Some((count as u32 - 1) / 2));
        assert!(system.questions.get() <= 1 << count);
    }
}

#[test]
fn commit_index_of_640_members_takes_few_passes() {
    let members = WideSet::first(640);
    let majority: Expression<10, 10> = Builder::wide().choose_wide(321, &members).build().unwrap();
    let indexes = Indexes::default();
    assert_eq!(majority.committed_wide(|member| indexes.of(member)), 320);
    assert!(indexes.reads.get() <= 3 * 640, "{:?}", indexes.reads);
}

#[test]
fn listing_quorums_asks_about_no_set_that_holds_a_smaller_quorum() {
    let system = Custom::new(6);
    let mut memory = [0];
    let quorums = analysis::Quorums::of(&system, &mut memory).unwrap();
    assert_eq!(quorums.iter().count(), 15);
    // The sets of up to four members, after the empty and the full set as a check of the system.
    assert_eq!(system.questions.get(), 2 + (1 + 6 + 15 + 20 + 15));
}

#[test]
fn custom_system_is_not_asked_about_a_committed_value_again() {
    let system = Custom::new(5);
    assert_eq!(system.committed(|_| 7), 7);
    assert_eq!(system.questions.get(), 1);
}
