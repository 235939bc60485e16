//! Histories in which atomic commit once split a transaction, raised a false alarm or stalled.

use coordination_core::commit::three_phase::Site;
use coordination_core::commit::*;
use coordination_core::{Instant, MemberSet};

use crate::commit_node::{Node, Protocol, Stored, TIMEOUT, member};
use crate::{at, ms};

pub(crate) const PAYMENT: Transaction = Transaction(7);
const PRESUMED_COMMIT: Protocol = Protocol::TwoPhase(Presumption::Commit);
const DAY: u64 = 86_400_000;

/// The sender, and what it sent.
pub(crate) type Sent = (usize, Transmit<paxos::Message>);

pub(crate) fn is(sent: &Sent, message: Message) -> bool {
    sent.1.message == paxos::Message::Commit(message)
}

pub(crate) fn is_decided(sent: &Sent) -> bool {
    matches!(
        sent.1.message,
        paxos::Message::Commit(Message::Decided { .. })
    )
}

pub(crate) const fn told(decision: Decision, wants_answer: bool) -> Message {
    Message::Decided {
        decision,
        wants_answer,
    }
}

/// The coordinators and the two participants `a` and `b`, whose disks are fast.
pub(crate) struct Cluster {
    protocol: Protocol,
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Node>,
    pub(crate) disks: Vec<Vec<Stored>>,
    pub(crate) a: usize,
    pub(crate) b: usize,
}

impl Cluster {
    pub(crate) fn new(protocol: Protocol) -> Self {
        let a = protocol.coordinators();
        Self {
            protocol,
            now: at(0),
            nodes: (0..a + 2)
                .map(|me| Node::new(protocol, me, me as u64))
                .collect(),
            disks: vec![Vec::new(); a + 2],
            a,
            b: a + 1,
        }
    }

    fn both(&self) -> MemberSet {
        [self.a, self.b].map(member).into_iter().collect()
    }

    /// Begins the payment, for which all have 30 seconds. These participants join it and vote yes.
    pub(crate) fn begin(&mut self, voters: &[usize]) {
        let (both, until) = (self.both(), self.now.saturating_add(ms(30_000)));
        self.nodes[0].begin(self.now, PAYMENT, both, until).unwrap();
        for me in voters {
            assert!(self.join(*me) && self.nodes[*me].vote(PAYMENT, Vote::Yes));
        }
    }

    fn join(&mut self, me: usize) -> bool {
        let parties = self.protocol.parties(me, self.both());
        self.nodes[me].join(
            self.now,
            PAYMENT,
            parties,
            self.now.saturating_add(ms(30_000)),
        )
    }

    fn deliver(&mut self, (from, it): Sent) {
        let node = &mut self.nodes[it.to.index()];
        let handled = node.handle_message(self.now, member(from), it.transaction, it.message);
        assert_eq!(handled, Ok(()), "{it:?}");
    }

    /// Stores and delivers until nothing is left, and returns the messages that were held back.
    pub(crate) fn settle(&mut self, is_held: impl Fn(&Sent) -> bool) -> Vec<Sent> {
        let mut held = Vec::new();
        for _ in 0..30 {
            for me in 0..self.nodes.len() {
                self.nodes[me].fetch(self.now);
                if let Some(stored) = self.nodes[me].poll_persist() {
                    self.disks[me].push(stored);
                    self.nodes[me].handle_persisted(self.now, stored);
                }
                while let Some(it) = self.nodes[me].poll_transmit() {
                    match is_held(&(me, it)) {
                        true => held.push((me, it)),
                        false => self.deliver((me, it)),
                    }
                }
            }
        }
        held
    }

    /// Wakes every node after each of this many timeouts.
    pub(crate) fn wait(&mut self, timeouts: u32, is_held: impl Fn(&Sent) -> bool) -> Vec<Sent> {
        let mut held = self.settle(&is_held);
        for _ in 0..timeouts {
            self.now = self.now.saturating_add(TIMEOUT);
            self.nodes
                .iter_mut()
                .for_each(|it| it.handle_timeout(self.now));
            held.extend(self.settle(&is_held));
        }
        held
    }

    pub(crate) fn restart(&mut self, me: usize) {
        self.nodes[me] = Node::new(self.protocol, me, 99);
        for stored in &self.disks[me] {
            self.nodes[me].recover(self.now, *stored).unwrap();
        }
    }

    pub(crate) fn changes(&self, me: usize) -> Vec<Change> {
        self.disks[me].iter().filter_map(|it| it.change()).collect()
    }

    /// The outcomes that both participants have stored.
    pub(crate) fn outcomes(&self) -> [Option<Decision>; 2] {
        [self.a, self.b].map(|me| match self.changes(me).last() {
            Some(Change::Promise(Promise::Decided(_, decision))) => Some(*decision),
            _ => None,
        })
    }
}

#[test]
fn work_cannot_join_after_its_prepare_was_refused() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(PRESUMED_COMMIT);
        cluster.begin(&[2]);
        let slow = cluster.settle(|it| it.1.to == member(1));
        cluster.wait(1, |_| false);
        cluster.restart(0);
        if restarts {
            cluster.restart(1);
        }
        assert!(!cluster.join(1));
        cluster.deliver(slow[0]);
        cluster.wait(3, |_| false);
        assert_eq!(cluster.outcomes(), [None, Some(Decision::Abort)]);
        assert_eq!(cluster.changes(1), []);
    }
}

/// An earlier release votes no while its storage still says that it is prepared.
#[test]
fn coordinator_keeps_an_abort_that_a_no_voter_has_not_stored() {
    let mut cluster = Cluster::new(PRESUMED_COMMIT);
    cluster.begin(&[1, 2]);
    let (from, mut vote) = cluster.settle(|it| it.0 == 1)[0];
    vote.message = paxos::Message::Commit(Message::Voted(Vote::No));
    cluster.deliver((from, vote));
    cluster.settle(|it| it.1.to == member(1));
    cluster.restart(0);
    cluster.restart(1);
    cluster.settle(|it| is(it, Message::Ask));
    assert_eq!(cluster.outcomes(), [Some(Decision::Abort); 2]);
}

#[test]
fn read_only_commit_is_reported_only_once_it_is_stored() {
    let mut coordinator = Coordinator::<1>::new(Presumption::Commit, TIMEOUT);
    let reader = MemberSet::single(member(1));
    coordinator.begin(at(0), PAYMENT, reader, at(900)).unwrap();
    coordinator.handle_persisted(at(0), Record::Began(PAYMENT, reader));
    coordinator.handle_message(at(0), member(1), PAYMENT, Message::Voted(Vote::ReadOnly));
    assert_eq!(coordinator.decision(PAYMENT), None);
    coordinator.handle_persisted(at(0), Record::Over(PAYMENT));
    assert_eq!(coordinator.decision(PAYMENT), Some(Decision::Commit));
}

/// After a restart the work could be joined again, and get another vote.
#[test]
fn answers_wait_until_the_watermark_is_stored() {
    let parties = PRESUMED_COMMIT.parties(1, MemberSet::EMPTY);
    let abort = told(Decision::Abort, true);
    for (vote, question, answer) in [
        (Some(Vote::No), Message::Prepare, Message::Voted(Vote::No)),
        (Some(Vote::Yes), Message::Ask, told(Decision::Abort, false)),
        (
            Some(Vote::ReadOnly),
            Message::Prepare,
            Message::Voted(Vote::ReadOnly),
        ),
        (Some(Vote::ReadOnly), abort, Message::Acknowledged),
        (None, abort, Message::Acknowledged),
    ] {
        let mut manager = ResourceManager::<2>::new(TIMEOUT);
        if let Some(vote) = vote {
            manager.join(at(0), PAYMENT, parties, at(900)).unwrap();
            manager.vote(PAYMENT, vote).unwrap();
        }
        manager
            .handle_message(at(0), member(0), PAYMENT, question)
            .unwrap();
        assert_eq!(manager.poll_transmit(), None, "{answer:?}");
        // An answer that promises nothing neither waits nor displaces it.
        manager
            .handle_message(at(0), member(2), Transaction(9), Message::Ask)
            .unwrap();
        assert_eq!(manager.poll_transmit().unwrap().message, Message::InDoubt);
        let entry = manager.poll_persist().unwrap();
        assert_eq!(entry.watermark, PAYMENT);
        manager.handle_persisted(at(0), entry);
        assert_eq!(manager.poll_transmit().unwrap().message, answer);
        assert_eq!(
            (manager.poll_transmit(), manager.poll_persist()),
            (None, None)
        );
    }
}

#[test]
fn duplicate_work_is_refused_after_its_transaction_left_the_table() {
    let parties = PRESUMED_COMMIT.parties(1, MemberSet::EMPTY);
    let mut manager = ResourceManager::<2>::new(TIMEOUT);
    let mut join = |number| {
        manager.join(at(0), Transaction(number), parties, at(900))?;
        if number < 6 {
            manager.vote(Transaction(number), Vote::ReadOnly).unwrap();
        }
        Ok(())
    };
    // Work may arrive out of order while the table remembers.
    assert_eq!(
        [5, 3, 5, 6].map(&mut join),
        [Ok(()), Ok(()), Err(AdmitError::Known), Ok(())]
    );
    let watermark = Transaction(6);
    assert_eq!(
        [5, 4].map(&mut join),
        [Err(AdmitError::Late { watermark }); 2]
    );
    assert_eq!(
        [3, 7, 8].map(join),
        [Err(AdmitError::Known), Ok(()), Err(AdmitError::Full)]
    );
}

#[test]
fn watermark_costs_a_commit_no_write() {
    for protocol in Protocol::ALL {
        let mut cluster = Cluster::new(protocol);
        cluster.begin(&[cluster.a, cluster.b]);
        cluster.settle(|_| false);
        assert_eq!(cluster.outcomes(), [Some(Decision::Commit); 2]);
        assert_eq!(cluster.disks[cluster.a].len(), 2);
    }
}

#[test]
fn presumed_answer_to_a_late_inquiry_is_no_contradiction() {
    for protocol in Protocol::ALL {
        let mut cluster = Cluster::new(protocol);
        let (a, b) = (cluster.a, cluster.b);
        // The outcome is the one that is not presumed.
        let (voters, outcome) = match protocol {
            PRESUMED_COMMIT => (vec![a], Decision::Abort),
            _ => (vec![a, b], Decision::Commit),
        };
        cluster.begin(&voters);
        let held = cluster.wait(1, |it| is_decided(it) || is(it, Message::Inquire));
        let slow = held.into_iter().find(|it| it.0 == a).unwrap();
        cluster.wait(2, |_| false);
        for restarted in [0..a, 0..b] {
            restarted.for_each(|me| cluster.restart(me));
            cluster.deliver(slow);
            let answers = cluster.settle(is_decided);
            assert!(!is(&answers[0], told(outcome, false)), "{protocol:?}");
            cluster.deliver(answers[0]);
            assert_eq!(cluster.outcomes()[0], Some(outcome));
        }
    }
}

#[test]
fn outcome_that_cannot_be_presumed_is_still_a_contradiction() {
    let parties = PRESUMED_COMMIT.parties(1, MemberSet::single(member(2)));
    let (commit, abort) = (told(Decision::Commit, false), told(Decision::Abort, false));
    let mut prepared = Participant::<1>::new(TIMEOUT);
    prepared
        .recover(at(0), Promise::Prepared(PAYMENT, parties))
        .unwrap();
    prepared.handle_message(member(0), PAYMENT, commit).unwrap();
    assert_eq!(prepared.handle_message(member(0), PAYMENT, abort), Ok(()));
    assert_eq!(
        prepared.handle_message(member(2), PAYMENT, abort),
        Err(Contradiction)
    );

    let mut refused = Participant::<1>::new(TIMEOUT);
    refused.join(PAYMENT, parties, at(900)).unwrap();
    refused.vote(PAYMENT, Vote::No).unwrap();
    assert_eq!(
        refused.handle_message(member(0), PAYMENT, commit),
        Err(Contradiction)
    );
}

#[test]
fn quick_participant_does_not_abort_a_slow_one_before_its_deadline() {
    for protocol in Protocol::ALL {
        let mut cluster = Cluster::new(protocol);
        let b = cluster.b;
        cluster.begin(&[cluster.a]);
        assert!(cluster.join(b));
        cluster.wait(20, |_| false);
        assert!(cluster.nodes[b].vote(PAYMENT, Vote::Yes), "{protocol:?}");
        cluster.settle(|_| false);
        assert_eq!(cluster.outcomes(), [Some(Decision::Commit); 2]);
    }
}

#[test]
fn silent_coordinator_lets_a_working_peer_abort() {
    let mut cluster = Cluster::new(PRESUMED_COMMIT);
    cluster.begin(&[1]);
    assert!(cluster.join(2));
    cluster.settle(|_| false);
    cluster.wait(2, |it| it.0 == 0);
    assert_eq!(cluster.outcomes(), [Some(Decision::Abort); 2]);
}

#[test]
fn retries_continue_after_a_clock_reading_far_ahead() {
    for protocol in Protocol::ALL {
        let mut cluster = Cluster::new(protocol);
        // Every timer is set at the wrong time, and the last step of the protocol is lost.
        cluster.now = at(DAY);
        cluster.begin(&[cluster.a, cluster.b]);
        cluster.settle(|it| is_decided(it) || matches!(it.1.message, paxos::Message::Agree(_)));
        cluster.now = at(0);
        for me in [0, cluster.a] {
            cluster.nodes[me].handle_timeout(at(1));
            assert_eq!(cluster.nodes[me].poll_timeout(), Some(at(2)));
        }
        // The coordinator repeats by itself, unless the commit is presumed.
        let a = cluster.a;
        let held = cluster.wait(9, |it| {
            let is_question = is(it, Message::Inquire) || is(it, Message::Ask);
            it.0 == a || it.1.to == member(a) || is_question && protocol != PRESUMED_COMMIT
        });
        assert_eq!(
            cluster.outcomes(),
            [None, Some(Decision::Commit)],
            "{protocol:?}"
        );
        assert!(held.iter().any(|it| it.0 == a), "{protocol:?}");
    }
}

#[test]
fn deadline_that_rests_on_a_wrong_reading_moves_back_with_the_clock() {
    let mut cluster = Cluster::new(Protocol::TwoPhase(Presumption::Abort));
    cluster.now = at(DAY);
    cluster.begin(&[1]);
    cluster.now = at(0);
    // The clock is corrected at the second reading, after 0.2 s.
    cluster.wait(301, |_| true);
    assert_eq!(
        (cluster.nodes[0].decision(PAYMENT), cluster.outcomes()[0]),
        (None, None)
    );
    cluster.wait(1, |_| true);
    let abort = Some(Decision::Abort);
    assert_eq!(
        (cluster.nodes[0].decision(PAYMENT), cluster.outcomes()[0]),
        (abort, abort)
    );
}

#[test]
fn three_phase_commit_continues_after_a_clock_reading_far_ahead() {
    let mut site = Site::new(at(DAY), member(1), MemberSet::first(2), Vote::Yes, TIMEOUT);
    site.handle_timeout(at(1));
    assert_eq!(site.poll_timeout(), Some(at(2)));
    site.handle_timeout(at(2));
    assert_eq!(
        (site.poll_timeout(), site.decision()),
        (Some(at(202)), None)
    );
    site.handle_timeout(at(202));
    site.handle_timeout(at(302));
    assert_eq!(site.decision(), Some(Decision::Abort));
}

/// The members after it would take it for dead, and lead at the same time.
#[test]
fn three_phase_member_does_not_wait_for_a_replaced_leader() {
    let mut site = Site::new(at(0), member(2), MemberSet::first(4), Vote::Yes, TIMEOUT);
    site.handle_message(at(190), member(1), three_phase::Message::Ask);
    assert_eq!(site.poll_transmit().map(|(to, _)| to), Some(member(1)));
    site.handle_timeout(at(390));
    assert_eq!(
        site.poll_transmit(),
        Some((member(3), three_phase::Message::Ask))
    );
}
