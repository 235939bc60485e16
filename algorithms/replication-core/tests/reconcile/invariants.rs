//! The shared invariants of ARCHITECTURE.md. A session stores and promises nothing, so
//! `persist_before_promise` does not apply.

use super::*;

const NOW: Instant = Instant::from_micros(1_000_000);
const DEADLINE: Instant = NOW.saturating_add(TIMEOUT);

/// A session in the middle of an exchange, with a question in flight.
#[derive(Clone, PartialEq, Debug)]
struct Waiting {
    session: Session<KEY, 256>,
    stores: [Items; 2],
    found: Found,
    question: Vec<u8>,
    reply: Vec<u8>,
}

impl Waiting {
    fn new() -> Self {
        let mut waiting = Self {
            session: session(),
            stores: stores(400, 20, counted),
            found: Vec::new(),
            question: Vec::new(),
            reply: Vec::new(),
        };
        assert!(waiting.poll(NOW));
        waiting.session.handle_frame(&waiting.reply).unwrap();
        assert!(waiting.poll(NOW));
        waiting
    }

    /// Polls until there is nothing more, and says whether there was a question.
    fn poll(&mut self, now: Instant) -> bool {
        let (mut buffer, mut reply, mut questions) = ([0; 200], [0; 200], 0);
        while let Some(step) = self
            .session
            .poll_step(now, &self.stores[0][..], &mut buffer)
            .unwrap()
        {
            match step {
                Step::Ask(frame) => {
                    self.reply = answer::<KEY, _>(&self.stores[1][..], frame, &mut reply)
                        .unwrap()
                        .into();
                    (self.question, questions) = (frame.into(), questions + 1);
                }
                Step::Differs(key, side) => self.found.push((key.to_vec(), side)),
            }
        }
        assert!(questions <= 1);
        questions == 1
    }

    fn ends_well(mut self) {
        while !self.session.is_done() {
            self.session.handle_frame(&self.reply).unwrap();
            self.poll(NOW);
        }
        assert_eq!(self.found, difference(&self.stores[0], &self.stores[1]));
    }
}

#[test]
fn no_change_on_error() {
    let mut waiting = Waiting::new();
    let Waiting {
        question,
        reply,
        stores,
        ..
    } = waiting.clone();
    let head = &reply[..8];
    for frame in [
        &[][..],
        &question,
        head,
        &reply[..reply.len() - 1],
        &[&reply[..], &[7]].concat(),
        &[&[0x21], &reply[1..]].concat(),
        // Bounds that do not rise, more shared bytes than there are, a key that is too long, a
        // range after the endless one.
        &[head, &[4, 0, 1, 5, 4, 0, 1, 5]].concat(),
        &[head, &[4, 1, 1, 5]].concat(),
        &[head, &[4, 0, 17], &[1; 17]].concat(),
        &[head, &[0x84, 0x84]].concat(),
    ] {
        assert_eq!(
            waiting.session.handle_frame(frame),
            Err(Malformed),
            "{frame:?}"
        );
    }
    let small = &mut [0; FRAME_MIN - 1];
    let step = waiting.session.poll_step(NOW, &stores[0][..], small);
    assert_eq!(step, Err(Error::BufferTooSmall));
    assert_eq!(waiting, Waiting::new());

    assert_eq!(
        answer::<KEY, _>(&stores[1][..], &question, small),
        Err(Error::BufferTooSmall)
    );
    for frame in [&reply, &[&question[..8], &[0x84]].concat()] {
        assert_eq!(
            answer::<KEY, _>(&stores[1][..], frame, &mut [0; 99]),
            Err(Error::Malformed)
        );
    }
}

#[test]
fn repeated_and_foreign_answers_change_nothing() {
    let mut waiting = Waiting::new();
    let mut foreign = waiting.reply.clone();
    foreign[1] ^= 1;
    waiting.session.handle_frame(&foreign).unwrap();
    assert_eq!(waiting, Waiting::new());

    let old = waiting.reply.clone();
    waiting.session.handle_frame(&old).unwrap();
    waiting.poll(NOW);
    let before = waiting.clone();
    waiting.session.handle_frame(&old).unwrap();
    assert_eq!(waiting, before);
}

#[test]
fn answer_about_a_range_that_is_settled_is_ignored() {
    let (mut session, mut buffer, store) = (session::<2>(), [0; 64], &Items::new()[..]);
    let Ok(Some(Step::Ask(question))) = session.poll_step(NOW, store, &mut buffer) else {
        panic!("no question");
    };
    // The empty key is missing here.
    let mut reply = [&[0x11], &question[1..8], &[0x85]].concat();
    for expected in [Some(Step::Differs(Key::FIRST, Side::OnlyThere)), None] {
        session.handle_frame(&reply).unwrap();
        assert_eq!(session.poll_step(NOW, store, &mut buffer), Ok(expected));
        reply[4] += 1;
    }
}

#[test]
fn no_spin() {
    let mut waiting = Waiting::new();
    waiting.session = Session::new(Range::ALL, 1, Duration::from_micros(0));
    for micros in 0..3 {
        let now = Instant::from_micros(micros);
        waiting.session.handle_timeout(now);
        assert!(waiting.poll(now) && waiting.session.poll_timeout() > Some(now));
    }
}

#[test]
fn early_timeout_is_a_no_op() {
    let mut waiting = Waiting::new();
    assert_eq!(waiting.session.poll_timeout(), Some(DEADLINE));
    waiting
        .session
        .handle_timeout(DEADLINE.saturating_sub(Duration::from_micros(1)));
    assert!(!waiting.poll(NOW));
    assert_eq!(waiting, Waiting::new());
}

#[test]
fn late_timeout_is_safe() {
    let (mut waiting, late) = (
        Waiting::new(),
        NOW.saturating_add(Duration::from_secs(999_999)),
    );
    waiting.session.handle_timeout(late);
    assert!(waiting.poll(late));
    assert_eq!(waiting.question, Waiting::new().question);
    assert_eq!(
        waiting.session.poll_timeout(),
        Some(late.saturating_add(TIMEOUT))
    );
    waiting.ends_well();
}

#[test]
fn time_never_runs_back() {
    let mut waiting = Waiting::new();
    waiting.session.handle_timeout(DEADLINE);
    assert!(waiting.poll(Instant::ZERO));
    assert_eq!(
        waiting.session.poll_timeout(),
        Some(DEADLINE.saturating_add(TIMEOUT))
    );
}

#[test]
fn deterministic() {
    assert_eq!(Waiting::new(), Waiting::new());
}

#[test]
fn progress() {
    Waiting::new().ends_well();
}

/// Three passes, and a search of 13 reads for each range that a session can hold.
#[test]
fn bounded_work() {
    let [here, there] = stores(4_000, 10, counted);
    let reads = Cell::new(0);
    let store = |items| counting(items, &reads);
    let (mut session, mut question, mut reply) = (session::<256>(), [0; 1_400], [0; 1_400]);
    let is_bounded = || reads.take() <= 3 * 4_000 + 13 * 256;
    while let Some(step) = session.poll_step(NOW, store(&here), &mut question).unwrap() {
        assert!(is_bounded());
        if let Step::Ask(frame) = step {
            session
                .handle_frame(answer::<KEY, _>(store(&there), frame, &mut reply).unwrap())
                .unwrap();
            assert!(is_bounded());
        }
    }
    assert!(session.is_done());
}

fn counting<'a>(items: &'a Items, reads: &'a Cell<usize>) -> impl Store<Error = Infallible> {
    let read = move |index: usize| {
        reads.set(reads.get() + 1);
        Ok((&items[index].0, items[index].1))
    };
    Indexed {
        len: items.len(),
        read,
    }
}

proptest! {
    /// Real frames with a few changed bytes get past the first checks. The reported keys must still
    /// ascend.
    #[test]
    fn no_panic_from_input(damage in vec(vec((5..200_usize, prop_oneof![0..9_u8, any::<u8>()]), 0..3), 1..12)) {
        let mut waiting = Waiting::new();
        for changes in damage {
            let (mut question, mut reply) = (waiting.question.clone(), waiting.reply.clone());
            for (at, byte) in changes {
                for frame in [&mut question, &mut reply] {
                    let len = frame.len();
                    frame[at % len] = byte;
                }
            }
            let answered = answer::<KEY, _>(&waiting.stores[1][..], &question, &mut [0; 99]).map(drop);
            core::assert_matches!(answered, Ok(()) | Err(Error::Malformed));
            let _ = waiting.session.handle_frame(&reply);
            waiting.poll(NOW);
        }
        for _ in 0..200 {
            waiting.session.handle_frame(&waiting.reply).unwrap();
            waiting.poll(NOW);
        }
        prop_assert!(waiting.session.is_done() && waiting.found.is_sorted_by(|a, b| a.0 < b.0));
    }
}
