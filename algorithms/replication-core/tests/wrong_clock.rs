//! Every machine with a timer recovers from one reading far in the future.

use harness::replication_machines::Machine;
use proof_kit::write;
use quorum::systems::Threshold;
use replication_core::quorum_register::{Client, Message, Outcome, Tag, Version, Writer, sloppy};
use replication_core::reconcile::{Range, Session, Step};
use replication_core::{Instant, causal, chain};

use crate::support::{TIMEOUT, at, member};

const WRONG: Instant = at(86_400_000);

/// `machine` has seen the wrong time, and waits for an answer.
fn resumes<M: Machine>(mut machine: M) {
    machine.drain(WRONG);
    machine.ring(WRONG);
    machine.drain(WRONG);
    for _ in 0..2 {
        machine.ring(at(5));
        assert_eq!(
            (machine.drain(at(5)), machine.timeout()),
            (vec![], Some(at(6)))
        );
    }
    machine.ring(at(6));
    assert!(!machine.drain(at(6)).is_empty(), "{machine:?}");
    assert_eq!(machine.timeout(), Some(at(106)));
}

fn after_call<M: Machine>(choice: u8, arguments: &[u8]) -> M {
    let mut machine = M::new();
    assert_eq!(machine.call(WRONG, choice, arguments), Some(true));
    machine
}

#[test]
fn timers_resume_with_the_second_correct_reading() {
    let tag = Tag {
        counter: 1,
        writer: Writer(1),
    };
    let hint = Message::Hint(Version { tag, value: 7_u8 }, member(0));
    resumes(after_call::<Client<u8, Threshold, Threshold>>(0, &[]));
    resumes(after_call::<sloppy::Client<u8>>(0, &[]));
    resumes(after_call::<sloppy::StandIn<u8, 4>>(
        1,
        &write(&(member(2), hint)),
    ));
    resumes(<chain::Node<u8, 4, 4> as Machine>::new());

    let mut broadcast = after_call::<causal::Broadcast<u8, 4, 2>>(16, &[]);
    broadcast.drain(at(0));
    resumes(broadcast);
}

#[test]
fn deadline_from_the_wrong_future_moves_back_and_a_correct_one_stays() {
    for (begun, deadline, ends) in [
        (WRONG, WRONG.saturating_add(TIMEOUT), 102),
        (at(0), at(50), 50),
    ] {
        let mut client = <Client<u8, Threshold, Threshold> as Machine>::new();
        client.read(begun, deadline).unwrap();
        client.handle_message(
            WRONG,
            member(0),
            &Message::Stored(Tag {
                counter: 1,
                writer: Writer(1),
            }),
        );
        for millis in [1, 2, ends - 1] {
            client.handle_timeout(at(millis));
            assert_eq!(client.poll_outcome(), None);
        }
        client.handle_timeout(at(ends));
        assert_eq!(client.poll_outcome(), Some(Outcome::TimedOut));
    }
}

#[test]
fn session_repeats_its_question_after_the_clock_was_corrected() {
    let mut session = Session::<1, 2>::new(Range::ALL, 1, TIMEOUT);
    let asks = [WRONG, at(5), at(6), at(105), at(106)].map(|now| {
        session.handle_timeout(now);
        let buffer = &mut [0; 64];
        matches!(
            session.poll_step(now, &[([1], 1)][..], buffer),
            Ok(Some(Step::Ask(_)))
        )
    });
    assert_eq!(asks, [true, false, true, false, true]);
}
