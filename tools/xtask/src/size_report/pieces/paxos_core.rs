//! Of `paxos-core`.

use super::{Piece, piece};

/// A replicated log whose members can be changed, as three members have it.
const LOG: &str = "\
type Log = multi::Multi<[u8; 16], quorum::Majority, quorum::Majority, 3, 8>;
type Linked = multi::Multi<multi::Link<[u8; 16]>, quorum::Majority, quorum::Majority, 3, 8>;";

/// A window that the caller provides.
const MEMORY: &str = "type Memory = &'static mut [multi::SlotVote<[u8; 16]>];";

/// Stands in for `Box<[u8]>`, which needs an allocator.
const BOXED: &str = "\
struct Boxed(&'static [u8]);
impl From<&[u8]> for Boxed {
    fn from(_: &[u8]) -> Self {
        Self(black_box(&[]))
    }
}
impl AsRef<[u8]> for Boxed {
    fn as_ref(&self) -> &[u8] {
        self.0
    }
}";

/// A command of 16 bytes for Egalitarian Paxos, which replaces one of four parts.
const SET: &str = "\
#[derive(Clone)]
struct Set([u8; 16]);
impl egalitarian::Command for Set {
    type Part = [u8; 16];
    type Output = ();
    fn access(&self) -> egalitarian::Access {
        egalitarian::Access::NONE.write(self.0[0].into())
    }
    fn apply(&self, parts: &mut egalitarian::Parts<'_, [u8; 16]>) {
        if let Some(part) = parts.get_mut(self.0[0].into()) {
            *part = self.0;
        }
    }
}
impl clocks::Canonical for Set {
    const LEN_MAX: usize = 16;
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], clocks::BufferTooSmall> {
        clocks::Canonical::put(&self.0, buffer)
    }
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), clocks::DecodeError> {
        clocks::Canonical::take(bytes).map(|(value, rest)| (Self(value), rest))
    }
}";

pub(super) const PIECES: &[Piece] = &[
    piece(
        "paxos-core",
        "Ballot",
        &[
            "first",
            "next",
            "epoch",
            "round",
            "member",
            "Epoch::new",
            "Epoch::number",
            "Epoch::next",
        ],
    ),
    piece(
        "paxos-core",
        "elect::Election<quorum::Majority, quorum::Majority, 3>",
        &[
            "restore",
            "leader",
            "is_content",
            "Config::<quorum::Majority, quorum::Majority>::new",
            "observe",
            "campaign",
            "handle_message",
            "handle_timeout",
            "poll_timeout",
            "poll_transmit",
        ],
    ),
    piece(
        "paxos-core",
        "synod::Witness<quorum::Majority, quorum::Majority>",
        &[
            "restore",
            "handle_message::<[u8; 16]>",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "poll_transmit::<[u8; 16]>",
        ],
    ),
    piece(
        "paxos-core",
        "synod::Synod<[u8; 16], quorum::Majority, quorum::Majority>",
        &[
            "restore",
            "with_witnesses",
            "chosen",
            "propose",
            "ask",
            "handle_message",
            "handle_timeout",
            "poll_timeout",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "poll_transmit",
            "Write::<'static, synod::Memory<[u8; 16]>>::fact",
            "Write::<'static, synod::Memory<[u8; 16]>>::into_ticket",
        ],
    ),
    piece(
        "paxos-core",
        "synod::Acceptor<[u8; 16]>",
        &[
            "restore",
            "memory",
            "stored",
            "handle_prepare",
            "handle_accept",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "poll_transmit",
            "synod::Memory::<[u8; 16]>::promised",
            "synod::Memory::<[u8; 16]>::vote",
        ],
    ),
    piece(
        "paxos-core",
        "synod::Proposer",
        &[
            "new",
            "observe",
            "latest",
            "prepare::<[u8; 16]>",
            "synod::Preparation::<[u8; 16]>::ballot",
            "synod::Preparation::<[u8; 16]>::promised",
            "synod::Preparation::<[u8; 16]>::handle_promise",
            "synod::Preparation::<[u8; 16]>::handle_unseen",
            "(|preparation, rule| preparation.chosen(rule).copied()) as fn(&synod::Preparation<[u8; 16]>, &quorum::Majority) -> Option<[u8; 16]>",
            "(|preparation, rule| preparation.permit(rule)) as fn(synod::Preparation<[u8; 16]>, &quorum::Majority) -> Result<synod::Permit<[u8; 16]>, synod::Preparation<[u8; 16]>>",
            "synod::Permit::<[u8; 16]>::found",
            "synod::Permit::<[u8; 16]>::accept",
            "synod::Permit::<[u8; 16]>::ballot",
        ],
    ),
    piece(
        "paxos-core",
        "synod::Learner<[u8; 16]>",
        &[
            "new",
            "vote",
            "accepted",
            "handle_accepted",
            "handle_vote",
            "(|learner, rule| learner.chosen(rule).copied()) as fn(&State, &quorum::Majority) -> Option<[u8; 16]>",
        ],
    ),
    piece(
        "paxos-core",
        "register::Register<[u8; 16], quorum::Majority, quorum::Majority>",
        &[
            "restore",
            "request",
            "poll_turn",
            "poll_outcome",
            "handle_message",
            "handle_timeout",
            "poll_timeout",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "poll_transmit",
            "register::Turn::<'static, [u8; 16], quorum::Majority, quorum::Majority>::current",
            "register::Turn::<'static, [u8; 16], quorum::Majority, quorum::Majority>::write",
            "register::Turn::<'static, [u8; 16], quorum::Majority, quorum::Majority>::keep",
        ],
    ),
    piece(
        "paxos-core",
        "register::Register<[u8; 16], quorum::Majority, quorum::Majority>",
        &[
            "with_witnesses",
            "resting",
            "register::Turn::<'static, [u8; 16], quorum::Majority, quorum::Majority>::delete",
            "register::Turn::<'static, [u8; 16], quorum::Majority, quorum::Majority>::stop",
            "register::State::<[u8; 16]>::value",
            "register::State::<[u8; 16]>::origin",
            "register::State::<[u8; 16]>::is_deleted",
            "synod::Memory::<register::State<[u8; 16]>>::enter",
            "synod::Memory::<register::State<[u8; 16]>>::above_in",
            "synod::Memory::<register::State<[u8; 16]>>::forget",
        ],
    )
    .rest(),
    piece(
        "paxos-core",
        "multi::Multi<[u8; 16], quorum::Majority, quorum::Majority, 3, 8>",
        &[
            "restore",
            "propose",
            "handle_frame",
            "handle_timeout",
            "poll_timeout",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "poll_frame",
            "poll_chosen",
            "compact",
            "multi::Recovered::<[u8; 16], 8>::blank",
            "multi::Recovered::<[u8; 16], 8>::replay",
            "multi::Write::<'static, [u8; 16], 8>::record",
            "multi::Write::<'static, [u8; 16], 8>::into_ticket",
        ],
    ),
    piece(
        "paxos-core",
        "multi::Multi<[u8; 16], quorum::Majority, quorum::Majority, 3, 8>",
        &[
            "role",
            "is_leader",
            "leader",
            "ballot",
            "window",
            "chosen",
            "applied",
            "is_over",
            "stop",
            "persist_everything",
            "poll_short_frame_to",
            "catch_up_frame",
            "vote",
            "multi::Recovered::<[u8; 16], 8>::vote",
            "read",
            "read_state",
            "campaign",
            "with_lease",
            "is_fresh",
            "resign",
            "handle_peer_down",
            "fail_over",
            "with_persist_timeout",
            "is_stalled",
            "enter",
            "snapshot_due",
            "can_compact",
            "lagging",
            "held",
            "has_lost",
            "ahead",
            "install",
            "multi::Recovered::<[u8; 16], 8>::enter",
            "multi::Write::<'static, [u8; 16], 8>::promised",
            "multi::Write::<'static, [u8; 16], 8>::base",
            "(|write| write.slots().count()) as fn(&multi::Write<'_, [u8; 16], 8>) -> usize",
            "multi::Write::<'static, [u8; 16], 8>::everything",
            "multi::Slot::new",
            "multi::Slot::number",
            "multi::Slot::plus",
            "multi::Slot::since",
        ],
    )
    .rest(),
    piece(
        "paxos-core",
        "multi::Multi<[u8; 16], quorum::Majority, quorum::Majority, 3, 8, Memory>",
        &[
            "restore",
            "propose",
            "enter_in",
            "into_memory",
            "multi::Recovered::<[u8; 16], 8, Memory>::blank_in",
            "multi::Recovered::<[u8; 16], 8, Memory>::enter_in_place",
            "multi::Recovered::<[u8; 16], 8, Memory>::into_memory",
        ],
    )
    .with(MEMORY)
    .noted(", only to start and propose in a borrowed window"),
    piece(
        "paxos-core",
        "multi::Multi<Bytes<16>, quorum::Majority, quorum::Majority, 3, 8>",
        &[
            "poll_frame_vectored",
            "(|node, now, from, head, entry| node.handle_frame_parts(now, from, head, entry).is_ok()) as fn(&mut State, clocks::Instant, quorum::Member, &[u8], Option<multi::Entry<Bytes<16>>>) -> bool",
            "multi::VectoredFrame::<'static, Bytes<16>, 8>::to",
            "multi::VectoredFrame::<'static, Bytes<16>, 8>::head",
            "multi::VectoredFrame::<'static, Bytes<16>, 8>::len_bytes",
            "(|frame| frame.slices().map(<[u8]>::len).max()) as fn(&multi::VectoredFrame<'_, Bytes<16>, 8>) -> Option<usize>",
            "(|frame| frame.entries().last().copied()) as fn(&multi::VectoredFrame<'_, Bytes<16>, 8>) -> Option<multi::Entry<Bytes<16>>>",
            "(|write, scratch| write.record_vectored(scratch).ok()?.map(<[u8]>::len).max()) as fn(&multi::Write<'_, Bytes<16>, 8>, &mut [u8]) -> Option<usize>",
        ],
    )
    .noted(", only vectored frames and records"),
    piece(
        "paxos-core",
        "HeapBytes<Boxed, 4096>",
        &[
            "new",
            "<State as core::ops::Deref>::deref",
            "<State as clocks::Canonical>::from_bytes",
            "<State as clocks::Canonical>::to_bytes",
            "<State as Vectored>::put_prefix",
        ],
    )
    .with(BOXED)
    .noted(", without the allocator"),
    piece(
        "paxos-core",
        "Bytes<64>",
        &[
            "new",
            "extend",
            "<State as core::ops::Deref>::deref",
            "<State as clocks::Canonical>::from_bytes",
            "<State as clocks::Canonical>::to_bytes",
        ],
    ),
    piece(
        "paxos-core",
        "multi::Survey",
        &[
            "new",
            "(|survey, now, node| survey.read(now, node)) as fn(&mut State, clocks::Instant, &Log) -> multi::SurveyTicket",
            "(|survey, ticket, node| survey.read_state(ticket, node)) as fn(&State, &mut multi::SurveyTicket, &Log) -> multi::ReadState",
            "(|survey, now, from, frame, node| survey.handle_frame(now, from, frame, node)) as fn(&mut State, clocks::Instant, quorum::Member, &[u8], &Log)",
            "(|survey, now, node| survey.handle_timeout(now, node)) as fn(&mut State, clocks::Instant, &mut Log)",
            "poll_timeout",
            "(|survey, buffer, node| survey.poll_frame(buffer, node).is_ok()) as fn(&mut State, &mut [u8], &Log) -> bool",
            "multi::is_read_query",
        ],
    )
    .with(LOG),
    piece(
        "paxos-core",
        "multi::Chain",
        &[
            "(|chain, node, command| chain.propose(node, command).ok()) as fn(&mut State, &mut Linked, [u8; 16]) -> Option<multi::Slot>",
            "(|chain, node, next| chain.stop(node, next).ok()) as fn(&mut State, &mut Linked, [u8; 16]) -> Option<multi::Slot>",
            "(|chain, chosen| chain.admit(chosen).copied()) as fn(&mut State, &multi::Chosen<'_, multi::Link<[u8; 16]>>) -> Option<[u8; 16]>",
        ],
    )
    .with(LOG),
    piece(
        "paxos-core",
        "egalitarian::Egalitarian<Set, 3, 8, 4>",
        &[
            "restore",
            "propose",
            "recover",
            "poll_outcome",
            "handle_frame",
            "poll_frame",
            "handle_timeout",
            "poll_timeout",
            "poll_persist",
            "handle_persisted",
            "handle_persist_failed",
            "handle_persist_abandoned",
            "parts",
            "executed",
            "decision",
            "counters",
            "egalitarian::Recovered::<Set, 3, 8, 4>::blank",
            "egalitarian::Recovered::<Set, 3, 8, 4>::replay",
            "egalitarian::Write::<'static, Set, 3, 8, 4>::is_everything",
            "egalitarian::Write::<'static, Set, 3, 8, 4>::everything",
            "egalitarian::Write::<'static, Set, 3, 8, 4>::record",
            "egalitarian::Write::<'static, Set, 3, 8, 4>::into_ticket",
            "egalitarian::Access::read",
            "egalitarian::Access::write",
            "egalitarian::Access::conflicts_with",
            "egalitarian::Parts::<'static, [u8; 16]>::get",
            "egalitarian::Parts::<'static, [u8; 16]>::get_mut",
        ],
    )
    .with(SET)
    .noted(", with commands and parts of 16 bytes"),
    piece(
        "paxos-core",
        "[u8; 64]",
        &[
            "<synod::Message<[u8; 16]> as clocks::Canonical>::from_bytes",
            "<synod::Message<[u8; 16]> as clocks::Canonical>::to_bytes",
            "<synod::Message<register::State<[u8; 16]>> as clocks::Canonical>::from_bytes",
            "<synod::Message<register::State<[u8; 16]>> as clocks::Canonical>::to_bytes",
            "<synod::Memory<register::State<[u8; 16]>> as clocks::Canonical>::from_bytes",
            "<synod::Memory<register::State<[u8; 16]>> as clocks::Canonical>::to_bytes",
            "<register::Floor as clocks::Canonical>::from_bytes",
            "<register::Floor as clocks::Canonical>::to_bytes",
            "<elect::Message as clocks::Canonical>::from_bytes",
            "<elect::Message as clocks::Canonical>::to_bytes",
            "<multi::Entry<[u8; 16]> as clocks::Canonical>::from_bytes",
            "<multi::Entry<[u8; 16]> as clocks::Canonical>::to_bytes",
            "<multi::Chain as clocks::Canonical>::from_bytes",
            "<multi::Chain as clocks::Canonical>::to_bytes",
        ],
    )
    .noted(", into which values are written and from which they are read"),
];
