//! State that affects behaviour is part of the canonical form. If it were missing, a model checker
//! would skip states without any sign of it.

use core::num::{NonZeroU8, NonZeroU32};

use clocks::Duration;
use quorum::MemberSet;

use super::*;
use crate::canonical::{AsTheyAre, Detail, Names};
use crate::flight::Inflights;
use crate::message::{ChunkAck, Reject};
use crate::node::transfer::Transfer;
use crate::node::{IncomingSnapshot, NonMember, Timer, Votes};
use crate::slot::{AckAge, Flow, ForwardedRead, ForwardedStage, Notice, QuietSignal, Replies};
use crate::window::Window;
use crate::{EntryId, EntryKind, Fault, ReadFailure, Snapshot, Standing, Term, compiled};

const OTHER: Identity = Identity::new(NodeId::new(9), Incarnation::new(9));
const LATER: Round = Round::new(9);

fn form(raft: &TestNode, names: &dyn Names) -> Vec<u64> {
    let mut words = Vec::new();
    raft.canonical(names, &mut |word| words.push(word));
    words
}

/// Checks that `raft` and the result of each edit of it all have different forms.
#[track_caller]
fn all_differ(raft: &TestNode, edits: &[Edit]) {
    all_differ_with(&AsTheyAre, raft, edits);
}

#[track_caller]
fn all_differ_with(names: &dyn Names, raft: &TestNode, edits: &[Edit]) {
    let mut forms = vec![form(raft, names)];
    for edit in edits {
        let new = form(&edited(raft, edit), names);
        let equal = forms.iter().position(|earlier| *earlier == new);
        assert_eq!(equal, None, "edit {}, counted from 1", forms.len());
        forms.push(new);
    }
}

#[track_caller]
fn is_ignored(raft: &TestNode, edit: Edit) {
    assert_eq!(
        form(raft, &AsTheyAre),
        form(&edited(raft, edit), &AsTheyAre)
    );
}

fn receive(node: &mut Node, stored: u64, storing: Option<(Instant, bool)>) {
    node.incoming = Some(IncomingSnapshot {
        leader: PEER,
        snapshot: Snapshot::default(),
        stored,
        storing,
    });
}

#[test]
fn each_setting_of_the_protocol_is_in_the_form() {
    all_differ(
        &follower(),
        &[
            |node| node.config.id = OTHER.node,
            |node| node.config.election_timeout_min = Duration::ZERO,
            |node| node.config.election_timeout_max = Duration::ZERO,
            |node| node.config.heartbeat_interval = Duration::ZERO,
            |node| node.config.frame_bytes_max = 7,
            |node| node.config.lease_share = Some(1),
            |node| node.config.lease_share = Some(2),
            |node| node.config.in_flight.messages = 7,
            |node| node.config.in_flight.bytes = 7,
            |node| node.config.uncommitted_bytes_max = 7,
            |node| node.config.lends = true,
            |node| node.config.hold_longest = Duration::from_secs(7),
            |node| node.config.hold_percent = 7,
            |node| node.config.priority = 1,
        ],
    );
}

#[test]
fn state_that_all_roles_share_is_in_the_form() {
    all_differ(
        &follower(),
        &[
            |node| node.commit = FAR,
            |node| node.delivered = FAR,
            |node| node.dirty_since = Some(NOW),
            |node| node.write.is_stalled = true,
            |node| node.leader = Some(OTHER.node),
            |node| node.fault = Some(Fault::WindowDamaged),
            |node| node.membership.index = FAR,
            |node| node.membership.was_voter ^= true,
            |node| node.membership.removal_entry.index = FAR,
            |node| node.membership.removal_entry.term = Term::MAX,
            |node| node.membership.stickiness = Duration::ZERO,
            |node| node.slots[1].identity.node = OTHER.node,
            |node| node.slots[1].identity.incarnation = OTHER.incarnation,
            |node| node.slots[1].standing = Standing::Voter,
            |node| node.snapshot.last.index = FAR,
            |node| node.snapshot.checksum = 7,
            |node| node.reads.is_waiting = true,
            |node| node.reads.request_due = true,
            |node| _ = node.replies_to(OTHER),
            |node| node.replies_to(OTHER).unwrap().vote = true,
            |node| {
                _ = node.replies_to(Identity {
                    node: PEER.node,
                    ..OTHER
                })
            },
        ],
    );
    if compiled::QUIESCENCE {
        all_differ(&follower(), &[|node| node.is_quiet = true]);
    }
    let asked = edited(&follower(), |node| {
        node.slots[1].replies.pre_vote = Some(true);
        node.slots[1].capacity.version = 2;
    });
    all_differ(
        &asked,
        &[
            |node| node.slots[1].replies.attempt = 7,
            |node| node.slots[1].capacity.commands_version = 7,
            |node| node.slots[1].capacity.members_max = 7,
            |node| node.slots[1].capacity.has_witnesses ^= true,
            |node| node.slots[1].capacity.entry_bytes_max = 7,
            |node| node.slots[1].capacity.uncommitted_bytes_max = 7,
        ],
    );
}

#[test]
fn contents_of_the_window_are_in_the_form() {
    let with = |window_bytes, base_term, [base, staged, command]: [u8; 3]| {
        let mut raft = edited(&follower(), |node| receive(node, 0, None));
        raft.memory = vec![0; window_bytes];
        let (window, memory) = (&mut raft.node.window, &mut raft.memory);
        *window = Window::new(window_bytes, 3).unwrap();
        window.reset(EntryId::new(FAR, Term::new(base_term)));
        window.set_base_configuration(memory, &[base]).unwrap();
        window.stage_configuration(memory, &[staged]).unwrap();
        window
            .append(memory, Term::MAX, EntryKind::Command, &[command])
            .unwrap();
        form(&raft, &AsTheyAre)
    };
    let plain = with(2048, 1, [0; 3]);
    assert_ne!(with(4096, 1, [0; 3]), plain);
    assert_ne!(with(2048, 2, [0; 3]), plain);
    for bytes in [[1, 0, 0], [0, 1, 0], [0, 0, 1]] {
        assert_ne!(with(2048, 1, bytes), plain, "{bytes:?}");
    }
}

#[test]
fn settings_storage_and_pending_replies_are_in_the_form() {
    all_differ(
        &follower(),
        &[
            |node| node.config.persist_timeout = Duration::ZERO,
            |node| node.config.quiet_after = NonZeroU8::new(10),
            |node| node.config.quiet_after = NonZeroU8::new(11),
            |node| node.storage.enter_term(Term::MAX),
            |node| node.snapshot.size = 7,
            |node| node.election.sticky_until = NOW,
            |node| node.election.sticky_until_by_old_clock = at(100_001),
            |node| node.sending.failover.0 = 1,
            |node| node.sending.failover.0 = 2,
            |node| node.slots[1].capacity.version = 2,
            |node| node.slots[1].capacity.version = 3,
            |node| node.slots[1].replies.vote = true,
            |node| node.slots[1].replies.pre_vote = Some(false),
            |node| node.slots[1].replies.pre_vote = Some(true),
            |node| node.slots[1].replies.quiet = Some(QuietSignal::Ask),
            |node| node.slots[1].replies.quiet = Some(QuietSignal::Agree),
            |node| {
                let (identity, replies) = (PEER, Replies::REMOVAL_NOTICE);
                node.non_members
                    .push(NonMember { identity, replies })
                    .unwrap();
            },
        ],
    );
    let greeted = edited(&follower(), |node| node.slots[1].replies.notice = None);
    all_differ(
        &greeted,
        &[
            |node| node.slots[1].replies.notice = Some(Notice::HandshakeAnswer),
            |node| node.slots[1].replies.notice = Some(Notice::HandshakeRequest),
            |node| node.slots[1].replies.notice = Some(Notice::Acknowledged),
        ],
    );
}

#[test]
fn state_of_a_follower_is_in_the_form() {
    fn reject(node: &mut Node, prev: LogIndex, hint: LogIndex) {
        let hint = EntryId::new(hint, Term::ZERO);
        following(node).reject = Some(Reject { prev, hint });
    }
    fn acknowledge_chunk(node: &mut Node, index: LogIndex, stored: u64) {
        following(node).chunk = Some(ChunkAck { index, stored });
    }
    all_differ(
        &follower(),
        &[
            |node| following(node).verified = FAR,
            |node| following(node).leader = OTHER,
            |node| following(node).verified_sent = FAR,
            |node| following(node).round = LATER,
            |node| following(node).round_sent = LATER,
            |node| following(node).quiet_round = LATER,
            |node| following(node).resend_ack = true,
            |node| following(node).room_sent = 7,
            |node| reject(node, FAR, FAR),
            |node| reject(node, FAR, LogIndex::ZERO),
            |node| reject(node, LogIndex::ZERO, FAR),
            |node| acknowledge_chunk(node, FAR, 0),
            |node| acknowledge_chunk(node, FAR, 1),
            |node| acknowledge_chunk(node, LogIndex::ZERO, 0),
            |node| receive(node, 0, None),
            |node| receive(node, 1, None),
            |node| receive(node, 0, Some((NOW, false))),
            |node| receive(node, 0, Some((NOW, true))),
        ],
    );
    all_differ(
        &edited(&follower(), |node| receive(node, 0, None)),
        &[
            |node| node.incoming.as_mut().unwrap().leader = OTHER,
            |node| node.incoming.as_mut().unwrap().snapshot.size = 7,
        ],
    );
    let running = edited(&follower(), |node| {
        node.election.timeout = Duration::ZERO;
        node.timers.set(Timer::Election, at(100_001));
    });
    all_differ(
        &running,
        &[
            |node| node.timers.set(Timer::Election, NOW),
            |node| node.clear_timers(),
        ],
    );
}

#[test]
fn campaign_is_in_the_form_unless_the_caller_omits_it() {
    struct WithoutCampaign;
    impl Names for WithoutCampaign {
        fn keeps(&self, detail: Detail) -> bool {
            detail != Detail::Asking
        }
    }
    fn campaign(node: &mut Node, granted: u64, refused: u64) {
        node.role = Role::Candidate(Votes {
            granted: MemberSet::from_bits(granted),
            refused: MemberSet::from_bits(refused),
            is_transfer: false,
        });
    }
    let idle = edited(&follower(), |node| node.role = Role::Follower(None));
    let campaigns: [Edit; 5] = [
        |node| node.role = Role::PreCandidate(Votes::default()),
        |node| campaign(node, 0, 0),
        |node| campaign(node, 1, 0),
        |node| campaign(node, 2, 0),
        |node| campaign(node, 0, 1),
    ];
    all_differ(&idle, &campaigns);
    for edit in campaigns {
        assert_eq!(
            form(&edited(&idle, edit), &WithoutCampaign),
            form(&idle, &AsTheyAre)
        );
    }
    assert_eq!(
        form(&leader(), &WithoutCampaign),
        form(&leader(), &AsTheyAre)
    );
}

#[test]
fn timers_of_a_campaign_are_in_a_timed_form() {
    struct Timed;
    impl Names for Timed {
        fn is_timed(&self) -> bool {
            true
        }
    }
    let candidate = edited(&follower(), |node| {
        node.role = Role::Candidate(Votes::default())
    });
    all_differ_with(
        &Timed,
        &candidate,
        &[
            |node| node.election.started = at(99_999),
            |node| node.timers.set(Timer::Heartbeat, at(100_001)),
            |node| node.timers.set(Timer::Heartbeat, at(100_002)),
            |node| node.sending.vote_request_due = MemberSet::first(1),
            |node| {
                node.role = Role::Candidate(Votes {
                    is_transfer: true,
                    ..Votes::default()
                })
            },
        ],
    );
}

#[test]
fn state_of_a_leader_is_in_the_form() {
    fn transfer(node: &mut Node, to: NodeId, sent: bool) {
        leading(node).transfer = Some(Transfer { to, sent });
    }
    fn start_round(node: &mut Node, round: u64, start: Instant) {
        leading(node).round_starts.record(Round::new(round), start);
    }
    let configure: Edit = |node| {
        node.config.quiet_after = NonZeroU8::new(10);
        node.config.lease_share = Some(1);
        node.config.hold_longest = Duration::from_secs(1);
    };
    all_differ(
        &edited(&leader(), configure),
        &[
            |node| leading(node).round_sent_max = leading(node).round,
            |node| transfer(node, PEER.node, false),
            |node| transfer(node, PEER.node, true),
            |node| transfer(node, OTHER.node, true),
            |node| leading(node).term_start = FAR,
            |node| leading(node).round = LATER,
            |node| leading(node).step_down_round = Some(LATER),
            |node| leading(node).has_sent_timeout_now = true,
            |node| start_round(node, 8, NOW),
            |node| start_round(node, 9, NOW),
            |node| start_round(node, 9, at(99_999)),
            |node| node.timers.set(Timer::Heartbeat, NOW),
            |node| node.timers.set(Timer::Quorum, NOW),
            |node| node.timers.set(Timer::Transfer, NOW),
            |node| node.sending.append_due = MemberSet::EMPTY,
            |node| leading(node).first_chunk_at = Some(NOW),
            |node| leading(node).first_chunk_at = Some(at(99_999)),
            |node| leading(node).last_activity = node.activity(),
            |node| leading(node).idle_ticks = 3,
            |node| leading(node).is_quiescing = true,
            |node| leading(node).is_woken_for_absent = true,
            |node| node.reads.lease_after = at(99_999),
            |node| peer(node).heard_at = at(99_999),
            |node| peer(node).matched = FAR,
            |node| peer(node).next = FAR,
            |node| peer(node).room = 7,
            |node| peer(node).commit_sent = FAR,
            |node| peer(node).round_sent = LATER,
            |node| peer(node).last_ack = AckAge::Current,
            |node| peer(node).last_ack = AckAge::Previous,
            |node| peer(node).got_chunks = true,
            |node| peer(node).got_waiver = true,
        ],
    );
    let answered = edited(&leader(), |node| peer(node).round_acked = Round::new(8));
    all_differ(&answered, &[|node| peer(node).round_acked = LATER]);
    is_ignored(&leader(), |node| node.slots[0].progress.next = FAR);
    for without_lease in [leader(), edited(&follower(), configure)] {
        is_ignored(&without_lease, |node| node.reads.lease_after = at(99_999));
    }
}

#[test]
fn replication_state_is_in_the_form() {
    fn fetch(node: &mut Node, is_requested: bool, overdue: u32) {
        let overdue = NonZeroU32::new(overdue);
        peer(node).flow = Flow::Fetch {
            is_requested,
            overdue,
        };
    }
    fn snapshot(node: &mut Node, [index, offset]: [u64; 2], sent: bool, overdue: u32) {
        peer(node).flow = Flow::Snapshot {
            index: LogIndex::new(index),
            offset,
            sent,
            overdue: NonZeroU32::new(overdue),
        };
    }
    fn replicate(node: &mut Node, ends: &[u64], bytes: u32) {
        let mut flight = Inflights::NONE;
        for end in ends {
            flight.on_sent(LogIndex::new(*end), bytes);
        }
        peer(node).flow = Flow::Replicate(flight);
    }
    let limited = edited(&leader(), |node| {
        node.config.in_flight.messages = 2;
        leading(node).round = Round::new(9);
    });
    all_differ(
        &limited,
        &[
            |node| peer(node).flow = Flow::Probe { sent: true },
            |node| fetch(node, false, 0),
            |node| fetch(node, true, 0),
            |node| fetch(node, true, 7),
            |node| fetch(node, true, 8),
            |node| snapshot(node, [1, 0], false, 0),
            |node| snapshot(node, [1, 0], true, 0),
            |node| snapshot(node, [1, 1], true, 0),
            |node| snapshot(node, [2, 1], true, 0),
            |node| snapshot(node, [2, 1], true, 7),
            |node| replicate(node, &[1], 20),
            |node| replicate(node, &[2], 20),
            |node| replicate(node, &[1, 2], 10),
            |node| replicate(node, &[1, 2], 11),
            // Two older appends up to index 2, where `&[2]` has one.
            |node| {
                replicate(node, &[1, 2, 2], 10);
                if let Flow::Replicate(flight) = &mut peer(node).flow {
                    flight.on_acked(LogIndex::new(1), LogIndex::new(2), Some(20));
                }
            },
        ],
    );

    // The window cannot hold enough entries to reach this limit, so only bytes count.
    let unlimited = edited(&leader(), |node| {
        node.config.in_flight.messages = node.window.entries_max() as u16;
        node.config.in_flight.bytes = u32::MAX - 1;
        replicate(node, &[1], 20);
    });
    is_ignored(&unlimited, |node| replicate(node, &[1, 2], 10));
}

#[test]
fn stages_of_reads_are_in_the_form() {
    fn forward(node: &mut Node, number: u64, stage: ForwardedStage) {
        let request = ForwardedRead {
            nonce: 1,
            number,
            stage,
        };
        *peer(node).forwarded_read.get_mut().unwrap() = Some(request);
    }
    fn confirm(node: &mut Node, valid_until: Option<Instant>) {
        add_read(
            node,
            Stage::Confirmed {
                index: FAR,
                valid_until,
            },
        );
    }
    fn fail(node: &mut Node, reason: ReadFailure) {
        add_read(node, Stage::Failed(reason));
    }
    if !compiled::READS {
        return;
    }
    all_differ(
        &leader(),
        &[
            |node| forward(node, 1, ForwardedStage::Gathering),
            |node| forward(node, 2, ForwardedStage::Gathering),
            |node| forward(node, 1, ForwardedStage::Round(Round::new(1))),
            |node| forward(node, 1, ForwardedStage::Confirmed),
            |node| confirm(node, None),
            |node| confirm(node, Some(NOW)),
            |node| confirm(node, Some(at(100_001))),
            |node| fail(node, ReadFailure::LeaderChanged),
            |node| fail(node, ReadFailure::TimedOut),
            |node| fail(node, ReadFailure::Witness),
            |node| fail(node, ReadFailure::Faulted(Fault::WindowDamaged)),
        ],
    );

    let set_timer: Edit = |node| node.timers.set(Timer::Read, at(100_007));
    all_differ(
        &edited(&leader(), |node| confirm(node, None)),
        &[set_timer, |node| node.timers.set(Timer::Read, NOW)],
    );
    is_ignored(&leader(), set_timer);
    is_ignored(&edited(&follower(), |node| confirm(node, None)), set_timer);
}
