//! Healthy loads that must not be refused, and other overloads than that of ordinary commands.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use raft_driver::server::Call;

use super::super::SECOND;
use super::{CAPACITY, COMMAND_TIME, Clients, TICK, Trio};

const MILLISECOND: Duration = Duration::from_millis(1);

/// Polls a call once, as a task does that begins to wait for it.
fn polled<T>(mut call: Call<T>) -> Call<T> {
    let mut context = Context::from_waker(Waker::noop());
    assert!(Pin::new(&mut call).poll(&mut context).is_pending());
    call
}

impl Trio {
    /// Makes the state of a member hang, or go on.
    fn delay_state(&mut self, at: usize, delay: Duration) {
        self.cluster.delay_jobs(self.ids[at], "apply", delay);
    }
}

#[slow]
#[test]
fn costly_commands_at_a_distance_fail_no_call() {
    let mut trio = Trio::new();
    trio.cluster.set_latency(40 * MILLISECOND, 40 * MILLISECOND);
    (1..=3).for_each(|id| trio.cluster.set_command_time(id, MILLISECOND / 5));
    let node = trio.node(1).with_timeout(SECOND);
    for step in 0..1000 {
        // Two commands in a second take a quarter of a second each.
        if step % 25 == 0 {
            let delay = if step % 50 == 0 {
                Duration::ZERO
            } else {
                Duration::MAX
            };
            (0..3).for_each(|at| trio.delay_state(at, delay));
        }
        trio.clients[1].call(10, || node.execute(&trio.command));
        trio.cluster.run_for(10 * MILLISECOND);
    }
    (0..3).for_each(|at| trio.delay_state(at, Duration::ZERO));
    trio.cluster.run_for(SECOND);
    trio.clients[1].assert_served(10_000);
}

#[slow]
#[test]
fn a_pause_of_the_leaders_state_fails_no_call_at_a_follower() {
    let mut trio = Trio::new();
    let node = trio.node(1).with_timeout(SECOND);
    for tick in 0..150 {
        match tick {
            30 => trio.delay_state(0, Duration::MAX),
            68 => trio.delay_state(0, Duration::ZERO),
            _ => {}
        }
        trio.clients[1].call(6, || node.execute(&trio.command));
        trio.cluster.run_for(TICK);
    }
    trio.clients[1].assert_served(900);
    assert_eq!(node.status().counters.commands_forwarded, 900);
}

#[slow]
#[test]
fn an_overload_ends_although_a_light_load_goes_on() {
    let mut trio = Trio::new();
    trio.overload([3 * CAPACITY, 0, 0]);
    trio.offer([CAPACITY / 10, 0, 0], 5);
    trio.outcomes();
    trio.offer([4 * CAPACITY, 0, 0], 2);
    trio.cluster.run_for(7 * SECOND);
    trio.clients[0].assert_served(8 * CAPACITY);
}

#[slow]
#[test]
fn a_flood_of_reads_is_served_at_the_capacity_and_commands_go_on() {
    for reads in [15, 30, 100] {
        let mut trio = Trio::new();
        (1..=3).for_each(|id| trio.cluster.set_read_time(id, COMMAND_TIME));
        let (node, hasty) = (trio.node(1), trio.node(1).with_timeout(SECOND));
        let mut readers = Clients::new();
        let mut recent = VecDeque::new();
        for tick in 0..400 {
            if tick == 300 {
                readers.outcomes();
            }
            readers.call(reads - 1, || node.read(|_| ()));
            recent.push_back(node.read(|_| ()));
            if recent.len() > 40 {
                let read = recent.pop_front().unwrap();
                assert!(tick < 300 || read.is_finished(), "{reads}");
                readers.open.push(read);
            }
            trio.clients[1].call(u64::from(tick % 3 == 0), || hasty.execute(&trio.command));
            trio.cluster.run_for(TICK);
        }
        let outcomes = readers.outcomes();
        assert!(outcomes.ok >= 9 * CAPACITY, "{reads}: {outcomes:?}");
        assert!(node.status().is_ready());
        trio.cluster.run_for(SECOND);
        trio.clients[1].assert_served(134);
    }
}

#[slow]
#[test]
fn floods_of_reads_and_of_commands_share_the_state() {
    let mut trio = Trio::new();
    (1..=3).for_each(|id| trio.cluster.set_read_time(id, COMMAND_TIME));
    let node = trio.node(0);
    let mut readers = Clients::new();
    for tick in 0..400 {
        if tick == 200 {
            (_, _) = (readers.outcomes(), trio.outcomes());
        }
        readers.call(100, || node.read_local(|_| ()));
        trio.clients[0].call(30, || node.execute(&trio.command));
        trio.cluster.run_for(TICK);
    }
    let served = [readers.outcomes().ok, trio.outcomes()[0].ok];
    assert!(served.iter().all(|ok| *ok >= 8 * CAPACITY), "{served:?}");
}

/// Makes this many calls in each tick, for this many ticks, and drops each after a second. Returns
/// how many of them have succeeded by then.
fn offer_and_drop(trio: &mut Trio, at: usize, calls: usize, ticks: u64) -> u64 {
    let node = trio.node(at);
    let mut open = VecDeque::new();
    let mut served = 0;
    for _ in 0..ticks {
        open.extend((0..calls).map(|_| polled(node.execute(&trio.command))));
        trio.cluster.run_for(TICK);
        let old = open.drain(..open.len().saturating_sub(9 * calls));
        served += old.filter(Call::is_finished).flat_map(Call::wait).count();
    }
    served as u64
}

#[slow]
#[test]
fn the_capacity_is_served_to_callers_that_drop_their_calls() {
    for (at, calls) in [(0, 15), (1, 30), (0, 100)] {
        let mut trio = Trio::new();
        offer_and_drop(&mut trio, at, calls, 100);
        let served = offer_and_drop(&mut trio, at, calls, 109);
        assert!(served >= 9 * CAPACITY, "{calls}: {served}");
    }
}

#[test]
fn only_a_waiting_command_that_was_polled_and_dropped_is_cancelled() {
    let mut trio = Trio::new();
    let node = trio.node(0);
    drop(polled(node.execute(&trio.command)));
    trio.cluster.run_for(TICK);

    trio.clients[0].call(3 * CAPACITY, || node.execute(&trio.command));
    let waiting = [(); 10].map(|()| polled(node.execute(&trio.command)));
    (0..5).for_each(|_| drop(node.execute(&trio.command)));
    trio.cluster.run_for(SECOND / 2);
    drop(waiting);
    trio.cluster.run_for(3 * SECOND);

    trio.clients[0].assert_served(3 * CAPACITY);
    let applied = trio.cluster.assert_converged_by(|count| count.0);
    assert_eq!(applied, 1 + 3 * CAPACITY + 5);
}

#[slow]
#[test]
fn dropped_calls_below_the_capacity_cause_no_busy() {
    let mut trio = Trio::new();
    trio.cluster.set_latency(TICK, TICK);
    let node = trio.node(1);
    for tick in 0..150 {
        match tick {
            30 => trio.delay_state(1, Duration::MAX),
            60 => trio.delay_state(1, Duration::ZERO),
            _ => {}
        }
        (0..6).for_each(|_| drop(polled(node.execute(&trio.command))));
        trio.clients[1].call(2, || node.execute(&trio.command));
        trio.cluster.run_for(TICK);
    }
    trio.cluster.run_for(SECOND);
    trio.clients[1].assert_served(300);
}

#[slow]
#[test]
fn the_capacity_is_served_with_a_timeout_of_100_ms() {
    for (calls, members) in [(3, 0..3), (6, 1..2), (20, 0..1), (20, 0..3)] {
        let mut trio = Trio::new();
        (1..=3).for_each(|id| trio.cluster.set_command_time(id, 2 * MILLISECOND));
        let nodes = Vec::from_iter(members.map(|at| trio.node(at).with_timeout(TICK)));
        let mut nodes = nodes.iter().cycle();
        for step in 0..1000 {
            if step == 500 {
                trio.outcomes();
            }
            trio.clients[0].call(calls, || nodes.next().unwrap().execute(&trio.command));
            trio.cluster.run_for(4 * MILLISECOND);
        }
        let outcomes = trio.outcomes()[0];
        assert!(outcomes.ok >= 900, "{calls}: {outcomes:?}");
    }
}

#[slow]
#[test]
fn an_import_starves_no_ordinary_call_and_finishes() {
    // The calls of the second load are hasty, and those of the third exceed the capacity.
    for (timeout, calls, served_min) in [(10, 1, 450), (1, 1, 430), (10, 30, 1200)] {
        let mut trio = Trio::new();
        let patient = trio.node(0).with_timeout(45 * SECOND);
        let node = trio.node(0).with_timeout(timeout * SECOND);
        let mut import = Clients::new();
        import.call(30 * CAPACITY, || patient.execute(&trio.command));
        for _ in 0..450 {
            trio.clients[0].call(calls, || node.execute(&trio.command));
            trio.cluster.run_for(TICK);
        }
        import.assert_served(30 * CAPACITY);
        let outcomes = trio.outcomes()[0];
        assert!(outcomes.ok >= served_min, "{calls}: {outcomes:?}");
    }
}

#[slow]
#[test]
fn an_import_starves_no_hasty_call_at_another_member() {
    for (importer, other) in [(0, 1), (1, 0), (1, 2)] {
        let mut trio = Trio::new();
        let patient = trio.node(importer).with_timeout(45 * SECOND);
        let hasty = trio.node(other).with_timeout(SECOND);
        let mut import = Clients::new();
        import.call(30 * CAPACITY, || patient.execute(&trio.command));
        for _ in 0..350 {
            trio.clients[other].call(1, || hasty.execute(&trio.command));
            trio.cluster.run_for(TICK);
        }
        import.assert_served(30 * CAPACITY);
        let outcomes = trio.outcomes()[other];
        assert!(outcomes.ok >= 335, "{importer} {other}: {outcomes:?}");
    }
}

#[slow]
#[test]
fn pulses_below_the_capacity_are_served_again_after_a_pause() {
    for at in [0, 1] {
        let mut trio = Trio::new();
        let node = trio.node(at).with_timeout(SECOND);
        for tick in 0..200 {
            match tick {
                30 => trio.delay_state(at, Duration::MAX),
                42 => trio.delay_state(at, Duration::ZERO),
                100 => assert_ne!(trio.outcomes()[at].ok, 10 * 76),
                _ => {}
            }
            // Each call arrives alone, so each can be refused.
            for _ in 0..76 * u64::from(tick % 10 == 0) {
                trio.clients[at].call(1, || node.execute(&trio.command));
                trio.cluster.run_for(Duration::ZERO);
            }
            trio.cluster.run_for(TICK);
        }
        trio.clients[at].assert_served(10 * 76);
    }
}

#[slow]
#[test]
fn the_capacity_is_served_to_callers_that_back_off_after_a_refusal() {
    for backoff_ticks in [2, 5, 10] {
        let mut trio = Trio::new();
        let node = trio.node(1).with_timeout(5 * SECOND);
        // How many callers make their next call in this tick, and in the following ones.
        let mut ready = VecDeque::from(vec![0; backoff_ticks]);
        ready[0] = 10 * CAPACITY;
        let (mut ok, mut unknown) = (0, 0);
        for tick in 0..400 {
            let calls = ready.pop_front().unwrap();
            trio.clients[1].call(calls, || node.execute(&trio.command));
            trio.cluster.run_for(TICK);
            let outcomes = trio.outcomes()[1];
            ready.push_back(outcomes.busy + outcomes.unavailable + outcomes.unknown);
            ready[0] += outcomes.ok;
            if tick >= 100 {
                (ok, unknown) = (ok + outcomes.ok, unknown + outcomes.unknown);
            }
        }
        assert!(ok >= 27 * CAPACITY, "{backoff_ticks}: {ok}");
        assert!(unknown <= CAPACITY / 2, "{backoff_ticks}: {unknown}");
    }
}
