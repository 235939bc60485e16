//! Three members increment one `paxos_core::register` concurrently, with every message encoded, on
//! a lossless network.

use clocks::{Canonical, Duration, Instant};
use paxos_core::register::{Outcome, Register, State};
use paxos_core::synod::{Memory, Message};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

const MEMBERS: usize = 3;
/// Many times what the run takes: reached only if nobody makes progress.
const STEPS_MAX: usize = 10_000;

/// A member that keeps the counter.
type Counter = Register<u64, Threshold, Threshold>;

/// Lets everybody count.
///
/// # Errors
///
/// What did not happen.
pub(crate) fn run() -> Result<(), &'static str> {
    let everybody = MemberSet::first(MEMBERS);
    let rule = read_write(everybody, 2, 2).map_err(|_| "two of three do not meet")?;
    let mut counters = [0_u8, 1, 2].map(|index| {
        let config = Config {
            me: member(index.into()),
            epoch: Epoch::FIRST,
            rule,
            learners: MemberSet::EMPTY,
            patience: Duration::from_millis(50),
        };
        Counter::restore(config, Memory::BLANK, index.into())
    });
    let mut now = Instant::ZERO;
    for counter in &mut counters {
        counter.request(now).map_err(|_| "a request was refused")?;
    }
    let mut counted = [None; MEMBERS];
    for _ in 0..STEPS_MAX {
        for (index, counted) in counted.iter_mut().enumerate() {
            *counted = serve(&mut counters, index, now)?.or(*counted);
        }
        if counted.iter().all(Option::is_some) {
            counted.sort_unstable();
            let expected = counted == [Some(1), Some(2), Some(3)];
            return expected.then_some(()).ok_or("an increment is missing");
        }
        now = now.saturating_add(Duration::from_millis(1));
    }
    Err("not every member could increment")
}

/// Does all that one member wants. Returns what it counted, once that has taken effect.
fn serve(
    counters: &mut [Counter; MEMBERS],
    index: usize,
    now: Instant,
) -> Result<Option<u64>, &'static str> {
    let counter = &mut counters[index];
    counter.handle_timeout(now);
    if let Some(turn) = counter.poll_turn(now) {
        let next = turn.current().map_or(1, |state| state.value() + 1);
        turn.write(next);
    }
    if let Some(write) = counter.poll_persist() {
        let ticket = write.into_ticket();
        let stored = counter.handle_persisted(now, &ticket);
        stored.map_err(|_| "a ticket was refused")?;
    }
    while let Some(transmit) = counters[index].poll_transmit() {
        let mut frame = [0; <Message<State<u64>> as Canonical>::LEN_MAX];
        let bytes = transmit.message.to_bytes(&mut frame);
        let bytes = bytes.map_err(|_| "a message is longer than it may be")?;
        let message = Message::from_bytes(bytes).map_err(|_| "a message was not understood")?;
        let handled = counters[transmit.to.index()].handle_message(now, member(index), message);
        handled.map_err(|_| "a message was refused")?;
    }
    match counters[index].poll_outcome() {
        Some(Outcome::Applied(state)) => Ok(Some(*state.value())),
        Some(_) => Err("the outcome of a change is unknown"),
        None => Ok(None),
    }
}

fn member(index: usize) -> Member {
    Member::new(index).unwrap_or(Member::FIRST)
}
