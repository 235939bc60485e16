//! The shared invariants of ARCHITECTURE.md, for the registers, the chain and causal broadcast.

use harness::replication_machines::Machine;
use proof_kit::random::Stream;
use proof_kit::{Random, Word};
use quorum::systems::Threshold;
use replication_core::quorum_register::{Client, Replica, sloppy};
use replication_core::{Duration, Instant, causal, chain};

use crate::support::holds;
use crate::{causal_simulation, chain_simulation, quorum_register_simulation};

const DAYS: Duration = Duration::from_secs(3 * 86_400);

/// Makes random calls with mostly small and sometimes maximal arguments. The callback gets the
/// machine before and after each call, the time, and whether the call was accepted.
fn walk<M: Machine>(seed: u64, mut law: impl FnMut(&M, &M, Instant, bool)) -> Vec<String> {
    let mut chance = Random::new(seed, Stream::Workload);
    let (mut machine, mut now, mut said) = (M::new(), Instant::ZERO, Vec::new());
    for _ in 0..200 {
        now = now.saturating_add(Duration::from_millis(chance.below(20)));
        let mut bytes = Vec::new();
        for _ in 0..12 {
            match chance.chance(10) {
                true => bytes.extend(proof_kit::write(&(u64::MAX - chance.below(3)))),
                false => bytes.push(chance.pick(&[0, 0, 0, 1, 1, 1, 2, 2, 3, 4, 5])),
            }
        }
        let before = machine.clone();
        if let Some(is_accepted) = machine.call(now, chance.below(256) as u8, &bytes) {
            law(&before, &machine, now, is_accepted);
        }
        if chance.chance(300) {
            machine.ring(now);
            said.extend(machine.drain(now));
        }
    }
    said
}

fn walks<M: Machine>(mut law: impl FnMut(&M, &M, Instant, bool)) {
    let said: usize = (0..20).map(|seed| walk(seed, &mut law).len()).sum();
    assert!(
        said > 100,
        "{said} messages of {}",
        std::any::type_name::<M>()
    );
}

/// Defines a test that runs for every machine.
macro_rules! law {
    ($name:ident, $body:block) => {
        #[test]
        fn $name() {
            fn of<M: Machine>() $body
            of::<Replica<u8, 4>>();
            of::<Client<u8, Threshold, Threshold>>();
            of::<sloppy::Client<u8>>();
            of::<sloppy::StandIn<u8, 4>>();
            of::<chain::Node<u8, 4, 4>>();
            of::<causal::Broadcast<u8, 4, 2>>();
        }
    };
}

/// The machine after its timer fired and all outputs were polled, and those outputs.
fn rung<M: Machine>(machine: &M, now: Instant) -> (M, Vec<String>) {
    let mut machine = machine.clone();
    machine.drain(now);
    machine.ring(now);
    let said = machine.drain(now);
    (machine, said)
}

law!(no_change_on_error, {
    walks::<M>(|before, after, _, is_accepted| {
        assert!(is_accepted || before == after, "{before:?}")
    });
});

law!(no_spin, {
    walks::<M>(|_, machine, now, _| {
        let timeout = rung(machine, now).0.timeout();
        assert!(timeout.is_none_or(|it| it > now), "{machine:?}");
    });
});

law!(early_timeout_is_a_no_op, {
    walks::<M>(|_, machine, now, _| {
        if machine.timeout().is_none_or(|it| it > now) {
            let mut rung = machine.clone();
            rung.ring(now);
            assert_eq!(rung, *machine);
        }
    });
});

law!(late_timeout_is_safe, {
    walks::<M>(|_, machine, now, _| {
        let late = now.saturating_add(DAYS);
        let (machine, said) = rung(machine, late);
        assert!(said.len() <= M::MESSAGES_MAX && machine.timeout().is_none_or(|it| it > late));
    });
});

law!(time_never_runs_back, {
    walks::<M>(|_, machine, now, _| {
        let (machine, _) = rung(machine, now);
        assert_eq!(rung(&machine, Instant::ZERO), (machine, Vec::new()));
    });
});

law!(deterministic, {
    assert_eq!(walk::<M>(1, |_, _, _, _| {}), walk::<M>(1, |_, _, _, _| {}));
});

law!(bounded_work, {
    walks::<M>(|_, machine, now, _| {
        assert!(
            machine.clone().drain(now).len() <= M::MESSAGES_MAX,
            "{machine:?}"
        )
    });
});

law!(no_panic_from_input, {
    for seed in 100..200 {
        walk::<M>(seed, |_, _, _, _| {});
    }
});

#[slow]
#[test]
fn persist_before_promise() {
    holds::<quorum_register_simulation::Peer, quorum_register_simulation::Checker>(
        Word::CrashPoints,
        6,
    );
    holds::<chain_simulation::Peer, chain_simulation::Checker>(Word::CrashPoints, 2);
    holds::<causal_simulation::Peer, causal_simulation::Checker>(Word::CrashPoints, 2);
}

/// Each simulation ends with a recovery phase, in which reads, writes and deliveries must complete.
#[slow]
#[test]
fn progress() {
    holds::<quorum_register_simulation::Peer, quorum_register_simulation::Checker>(
        Word::Storms,
        20,
    );
    holds::<chain_simulation::Peer, chain_simulation::Checker>(Word::Storms, 20);
    holds::<causal_simulation::Peer, causal_simulation::Checker>(Word::Storms, 20);
}
