//! Repeated changes of a 16-byte `paxos_core::register` by one of three members.

use board::Counter;
use clocks::{Canonical, Duration, Instant};
use paxos_core::register::{Register, State};
use paxos_core::synod::{Memory, Message};
use paxos_core::{Config, Epoch};
use quorum::systems::{Threshold, read_write};
use quorum::{Member, MemberSet};

use crate::say;

const MEMBERS: usize = 3;
/// Changes before the one that counts.
const CHANGES: usize = 4;

type Value = [u8; 16];
type Kept = Register<Value, Threshold, Threshold>;

/// Counts and prints what each member spends on a change.
///
/// # Errors
///
/// What did not happen.
pub(crate) fn report(counter: &Counter) -> Result<(), &'static str> {
    let everybody = MemberSet::first(MEMBERS);
    let rule = read_write(everybody, 2, 2).map_err(|_| "two of three do not meet")?;
    let mut registers = [0_u8, 1, 2].map(|index| {
        let config = Config {
            me: member(index.into()),
            epoch: Epoch::FIRST,
            rule,
            learners: MemberSet::EMPTY,
            patience: Duration::from_millis(50),
        };
        Kept::restore(config, Memory::BLANK, index.into())
    });
    let mut spent = [0; MEMBERS];
    for _ in 0..CHANGES {
        spent = change(counter, &mut registers)?;
    }
    say(
        "paxos-core",
        "a register of 16 bytes changed again: who changes it",
        spent[0],
    );
    say("paxos-core", "the same: another member", spent[1]);
    Ok(())
}

/// The first member changes the value. Returns what each has spent.
fn change(
    counter: &Counter,
    registers: &mut [Kept; MEMBERS],
) -> Result<[u32; MEMBERS], &'static str> {
    let now = Instant::ZERO;
    let (count, requested) = counter.count(|| registers[0].request(now));
    requested.map_err(|_| "a request was refused")?;
    let mut spent = [count, 0, 0];
    let mut awake = [true, false, false];
    while let Some(index) = awake.iter().position(|awake| *awake) {
        awake[index] = false;
        let (count, served) = counter.count(|| serve(&mut registers[index], now));
        served?;
        spent[index] += count;
        loop {
            let mut frame = [0; <Message<State<Value>> as Canonical>::LEN_MAX];
            let (count, sent) = counter.count(|| {
                let transmit = registers[index].poll_transmit()?;
                Some((transmit.to, transmit.message.to_bytes(&mut frame)))
            });
            spent[index] += count;
            let Some((to, bytes)) = sent else { break };
            let bytes = bytes.map_err(|_| "a message is longer than it may be")?;
            let (count, handled) = counter.count(|| {
                let message = Message::from_bytes(bytes).ok()?;
                registers[to.index()]
                    .handle_message(now, member(index), message)
                    .ok()
            });
            handled.ok_or("a message was refused")?;
            spent[to.index()] += count;
            awake[to.index()] = true;
        }
    }
    let (count, outcome) = counter.count(|| registers[0].poll_outcome().is_some());
    spent[0] += count;
    outcome.then_some(spent).ok_or("the change has no outcome")
}

fn serve(register: &mut Kept, now: Instant) -> Result<(), &'static str> {
    if let Some(turn) = register.poll_turn(now) {
        turn.write(*b"valve 3 set 0.75");
    }
    if let Some(write) = register.poll_persist() {
        let ticket = write.into_ticket();
        let stored = register.handle_persisted(now, &ticket);
        stored.map_err(|_| "a ticket was refused")?;
    }
    Ok(())
}

fn member(index: usize) -> Member {
    Member::new(index).unwrap_or(Member::FIRST)
}
