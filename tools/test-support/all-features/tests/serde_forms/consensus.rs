//! `quorum`, `raft-core` and `hashring`.

use quorum::expression::Builder;
use quorum::systems::{Both, ElectCommit, Level, Sloppy, Threshold, fast, read_write};
use quorum::{Joint, Majority, Member, MemberSet, NodeId, Outcome, WideSet};

use super::{Fixture, check_types};

#[test]
fn quorum_keeps_its_forms() {
    let mut fixture = Fixture::open("quorum");
    check_types!(fixture;
        Member, MemberSet, NodeId, Outcome, Majority, Joint, Both<Majority, Majority>, Level,
        WideSet<2>,
    );
    let (five, nine) = (MemberSet::first(5), MemberSet::first(9));
    let [two, three, four] = [2, 3, 4].map(|size| Threshold::new(five, size).unwrap());
    fixture.check_value("Threshold", &three);
    fixture.check_value("ReadWrite", &read_write(five, 2, 4).unwrap());
    fixture.check_value("ElectCommit", &ElectCommit::new(four, two).unwrap());
    fixture.check_value("Fast", &fast(five, 3).unwrap());
    fixture.check_value("Sloppy", &Sloppy::new(five, nine, 3).unwrap());
    let weights = [(0, 300), (1, 2), (8, 1)].map(|(at, weight)| (Member::new(at).unwrap(), weight));
    let groups = Builder::<8>::new().majority(nine).weighted(302, &weights);
    fixture.check_value("Expression", &groups.any_of(2).build().unwrap());
    fixture.finish();
}

#[test]
fn raft_core_keeps_its_forms() {
    use raft_core::message::*;
    use raft_core::*;
    let mut fixture = Fixture::open("raft-core");
    check_types!(fixture;
        LogIndex, Term, EntryId, GroupId, Incarnation, Identity, Round, Role, HardState, Snapshot,
        Standing, Seat, Change, Survivor, Config, Capacity, Acknowledged,
        PreVote, PreVoteReply, Vote, VoteReply, Ack, Reject, ChunkAck, ReadRequest, ReadReply,
        Quiet, QuietReply,
        Event, DropReason, Fault, ReadFailure, Status, MemberProgress, CatchingUp, InFlight,
        session::SessionId, session::Request, session::Registered, session::OutOfOrder,
        session::AnswerTooLong, session::BufferTooSmall, session::DecodeError,
    );
    fixture.finish();
}

#[test]
fn hashring_keeps_its_forms() {
    use hashring::*;
    let mut fixture = Fixture::open("hashring");
    check_types!(fixture;
        Key, Weighted<u16>, anchor::Change<u16>, anchor::Saved<u16>, balance::Caution,
        balance::Outcome, hot::HotKey, jump::Jump, jump::JumpBack, migration::Pace,
        migration::Progress, migration::Route<u16>, plan::Move<u16>, plan::Positions, plan::Share,
        ring::Point<u16>, shards::Shard<u32, u16>,
    );
    fixture.finish();
}
