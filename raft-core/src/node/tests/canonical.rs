//! State that affects behaviour is part of the canonical form. If it were missing, a model checker
//! would skip states without any sign of it.

use core::num::{NonZeroU8, NonZeroU32};

use clocks::Duration;
use quorum::MemberSet;

use super::*;
use crate::canonical::{AsTheyAre, Detail, Names};
use crate::flight::Inflights;
use crate::node::transfer::Transfer;
use crate::node::{IncomingSnapshot, NonMember, Timer, Votes};
use crate::slot::{Flow, ForwardedRead, ForwardedStage, QuietSignal, Replies, WantsReply};
use crate::{ChunkAck, EntryId, Fault, ReadFailure, Reject, Snapshot, Term, compiled};

fn form(raft: &TestNode, names: &dyn Names) -> Vec<u64> {
    let mut words = Vec::new();
    raft.canonical(names, &mut |word| words.push(word));
    words
}

/// Checks that `raft` and the result of each edit of it all have different forms.
#[track_caller]
fn all_differ(raft: &TestNode, edits: &[Edit]) {
    let mut forms = vec![form(raft, &AsTheyAre)];
    for edit in edits {
        let new = form(&edited(raft, edit), &AsTheyAre);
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
    let greeted = edited(&follower(), |node| node.slots[1].replies.handshake = None);
    all_differ(
        &greeted,
        &[
            |node| node.slots[1].replies.handshake = Some(WantsReply::No),
            |node| node.slots[1].replies.handshake = Some(WantsReply::Yes),
        ],
    );
}

#[test]
fn state_of_a_follower_is_in_the_form() {
    fn receive(node: &mut Node, stored: u64, storing: Option<(Instant, bool)>) {
        node.incoming = Some(IncomingSnapshot {
            leader: PEER,
            snapshot: Snapshot::default(),
            stored,
            storing,
        });
    }
    all_differ(
        &follower(),
        &[
            |node| following(node).verified = FAR,
            |node| {
                following(node).reject = Some(Reject {
                    prev: FAR,
                    hint: EntryId::ZERO,
                })
            },
            |node| {
                following(node).chunk = Some(ChunkAck {
                    index: FAR,
                    stored: 1,
                })
            },
            |node| receive(node, 0, None),
            |node| receive(node, 1, None),
            |node| receive(node, 0, Some((NOW, false))),
            |node| receive(node, 0, Some((NOW, true))),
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
fn state_of_a_leader_is_in_the_form() {
    let configure: Edit = |node| {
        node.config.quiet_after = NonZeroU8::new(10);
        node.config.lease_share = Some(1);
        node.config.hold_longest = Duration::from_secs(1);
    };
    all_differ(
        &edited(&leader(), configure),
        &[
            |node| leading(node).round_sent_max = leading(node).round,
            |node| {
                leading(node).transfer = Some(Transfer {
                    to: PEER.node,
                    sent: false,
                })
            },
            |node| {
                leading(node).transfer = Some(Transfer {
                    to: PEER.node,
                    sent: true,
                })
            },
            |node| leading(node).first_chunk_at = Some(NOW),
            |node| leading(node).first_chunk_at = Some(at(99_999)),
            |node| leading(node).last_activity = node.activity(),
            |node| leading(node).idle_ticks = 3,
            |node| leading(node).is_quiescing = true,
            |node| node.reads.lease_after = at(99_999),
            |node| peer(node).heard_at = at(99_999),
            |node| peer(node).got_chunks = true,
            |node| peer(node).got_waiver = true,
        ],
    );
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
    fn snapshot(node: &mut Node, offset: u64, sent: bool) {
        peer(node).flow = Flow::Snapshot {
            index: FAR,
            offset,
            sent,
            overdue: None,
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
            |node| snapshot(node, 0, false),
            |node| snapshot(node, 0, true),
            |node| snapshot(node, 1, true),
            |node| replicate(node, &[1], 20),
            |node| replicate(node, &[2], 20),
            |node| replicate(node, &[1, 2], 10),
            |node| replicate(node, &[1, 2], 11),
        ],
    );

    // The window cannot hold enough entries to reach this limit, so only bytes count.
    let unlimited = edited(&leader(), |node| {
        node.config.in_flight.messages = node.window.entries_max() as u16;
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
    all_differ(&edited(&leader(), |node| confirm(node, None)), &[set_timer]);
    is_ignored(&leader(), set_timer);
    is_ignored(&edited(&follower(), |node| confirm(node, None)), set_timer);
}
