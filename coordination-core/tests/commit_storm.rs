//! Transactions in storms and small worlds of the proof kit, with each presumption.

use coordination_core::commit::{
    Coordinator, Message, Participant, Parties, Presumption, Promise, Record, Transaction, Vote,
};
use coordination_core::{Member, MemberSet};
use proof_kit::search::small::Bounds;
use proof_kit::*;

use crate::commit_laws::{Fact, HASTY, Jury, Laws, store, vote};
use crate::ms;

const PATIENCE: Duration = ms(100);

#[derive(Clone)]
enum Role {
    Decides(Coordinator<3>, Option<Record>),
    TakesPart(Participant<3>, Option<Promise>),
}

#[derive(Clone)]
struct Peer {
    fault: &'static str,
    members: usize,
    me: usize,
    /// The latest transaction that it has begun, or joined.
    latest: u64,
    role: Role,
}

type Packet = (Transaction, Message);

impl Peer {
    fn on_packet(
        &mut self,
        now: Instant,
        from: usize,
        (transaction, message): Packet,
        out: &mut Out<Fact>,
    ) {
        let from = Member::new(from).unwrap();
        match &mut self.role {
            Role::Decides(coordinator, _) => {
                let message = match message {
                    Message::Voted(_) if self.fault == HASTY => Message::Voted(Vote::Yes),
                    message => message,
                };
                coordinator.handle_message(now, from, transaction, message);
            }
            Role::TakesPart(participant, _) => {
                // The question brings the work along. It is done once, and not if the outcome comes first.
                let is_new = message == Message::Prepare && transaction.0 > self.latest;
                let is_early = transaction.0.is_multiple_of(2);
                if transaction.0 > self.latest {
                    self.latest = transaction.0;
                    out.keep(1, &self.latest);
                }
                if is_new {
                    let mut participants = MemberSet::first(self.members);
                    participants.remove(Member::FIRST);
                    participants.remove(Member::new(self.me).unwrap());
                    let parties = Parties {
                        coordinators: MemberSet::single(Member::FIRST),
                        participants,
                    };
                    let until = now.saturating_add(PATIENCE);
                    let joined = participant.join(transaction, parties, until);
                    if joined.is_ok() && is_early {
                        participant
                            .vote(transaction, vote(transaction, self.me))
                            .unwrap();
                    }
                }
                // Somebody may have forgotten: that is for the laws to notice.
                let _ = participant.handle_message(from, transaction, message);
                if is_new && !is_early {
                    let _ = participant.vote(transaction, vote(transaction, self.me));
                }
            }
        }
    }

    fn work(&mut self, out: &mut Out<Fact>) {
        loop {
            let transmit = match &mut self.role {
                Role::Decides(coordinator, writing) => {
                    store(writing, coordinator.poll_persist(), out);
                    coordinator.poll_transmit()
                }
                Role::TakesPart(participant, writing) => {
                    store(writing, participant.poll_persist(), out);
                    participant.poll_transmit()
                }
            };
            let Some(it) = transmit else {
                return;
            };
            out.say(it.to.index(), &(it.transaction, it.message));
        }
    }
}

impl Process for Peer {
    type Plan = Presumption;
    type Wish = ();
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Presumption) {
        let all = [
            Presumption::Nothing,
            Presumption::Abort,
            Presumption::Commit,
        ];
        (3 + chance.index(2), chance.pick(&all))
    }

    fn start(seat: Seat<'_, Presumption>) -> Self {
        let role = match seat.me {
            0 => {
                let mut coordinator = Coordinator::new(*seat.plan, PATIENCE);
                for record in seat.disk.records(0) {
                    // There is room, unless writes were lost: that is for the laws to notice.
                    let _ = coordinator.recover(seat.now, read(record).unwrap());
                }
                Role::Decides(coordinator, None)
            }
            _ => {
                let mut participant = Participant::new(PATIENCE);
                for promise in seat.disk.records(0) {
                    let _ = participant.recover(seat.now, read(promise).unwrap());
                }
                Role::TakesPart(participant, None)
            }
        };
        Peer {
            fault: seat.fault,
            members: seat.members,
            me: seat.me,
            latest: seat.disk.last(1).unwrap_or(0),
            role,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, ()>, out: &mut Out<Fact>) {
        match (input, &mut self.role) {
            (Input::Packet(from, packet), _) => {
                if let Some(packet) = read(packet) {
                    self.on_packet(now, from, packet, out);
                }
            }
            (Input::Wish(()), Role::Decides(coordinator, _)) => {
                let transaction = Transaction(self.latest + 1);
                let mut participants = MemberSet::first(self.members);
                participants.remove(Member::FIRST);
                let until = now.saturating_add(PATIENCE.saturating_mul(2));
                if coordinator
                    .begin(now, transaction, participants, until)
                    .is_ok()
                {
                    self.latest += 1;
                    out.keep(1, &self.latest);
                }
            }
            (Input::Wish(()), Role::TakesPart(..)) => {}
            (Input::Time, Role::Decides(coordinator, _)) => coordinator.handle_timeout(now),
            (Input::Time, Role::TakesPart(participant, _)) => participant.handle_timeout(now),
            (Input::Written(_, is_stored), Role::Decides(coordinator, writing)) => {
                if let Some(record) = writing.take().filter(|_| is_stored) {
                    coordinator.handle_persisted(now, record);
                    let (Record::Began(it, _) | Record::Decided(it, ..) | Record::Over(it)) =
                        record;
                    let decision = coordinator.decision(it);
                    decision
                        .into_iter()
                        .for_each(|decision| out.tell(Fact::Decided(it, decision)));
                }
            }
            (Input::Written(_, is_stored), Role::TakesPart(participant, writing)) => {
                if let Some(promise) = writing.take().filter(|_| is_stored) {
                    participant.handle_persisted(now, promise);
                    if let Promise::Decided(transaction, decision) = promise {
                        out.tell(Fact::Decided(transaction, decision));
                    }
                }
            }
        }
        self.work(out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match &self.role {
            Role::Decides(coordinator, _) => coordinator.poll_timeout(),
            Role::TakesPart(participant, _) => participant.poll_timeout(),
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        match &self.role {
            Role::Decides(coordinator, writing) => {
                print.value(&(self.latest, coordinator, writing))
            }
            Role::TakesPart(participant, writing) => {
                print.value(&(self.latest, participant, writing))
            }
        }
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet>(packet)
    }
}

impl Jury for Peer {
    const COORDINATORS: usize = 1;
}

#[test]
fn laws_of_commit_hold_in_storms() {
    crate::storms::<Peer, Laws>(1_000);
}

#[test]
fn laws_of_commit_hold_wherever_a_member_crashes_while_it_writes() {
    crate::crash_points::<Peer, Laws>(20);
}

#[test]
fn each_law_of_commit_notices_its_fault_alone() {
    crate::faults::<Peer, Laws>();
    // Whoever decides before that is stored, or stores nothing, is noticed too.
    for seeded in [Fault::ReportsEarly, Fault::LosesWrites] {
        let law = law("one-decision", "", seeded);
        assert!(noticed::<Peer, Laws>(&law, 1_000).is_some(), "{law:?}");
    }
}

/// One transaction, every order of events, two crashes. Timers end at any moment.
#[test]
fn laws_of_commit_hold_in_every_state_of_small_worlds() {
    for (name, presumption) in [
        ("nothing", Presumption::Nothing),
        ("abort", Presumption::Abort),
        ("commit", Presumption::Commit),
    ] {
        let bounds = Bounds {
            wishes: vec![vec![()]],
            crashes: 2,
            is_reduced: true,
            ..Bounds::default()
        };
        crate::search::<Peer, Laws>(name, (3, presumption), bounds);
    }
}
