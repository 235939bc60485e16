//! Slow members and slow groups, in simulated time.

use std::collections::BTreeMap;

use paxos_core::clocks::{Duration, Instant};
use paxos_core::egalitarian::{Counters, Instance, Outcome};

use super::group::{Group, Packet, TIMEOUT};

const NEAR: Duration = Duration::from_millis(1);

const fn timeouts(count: u64) -> Duration {
    TIMEOUT.saturating_mul(count)
}

/// A group whose frames take time, with clients that send their next commands together, once all
/// have an outcome. So commands that write the same register always conflict.
struct Timed {
    group: Group,
    /// The time of a frame from or to each member. The slower end counts.
    delays: Vec<Duration>,
    /// For the first members, the register that their client writes.
    keys: Vec<u8>,
    pending: usize,
    in_flight: BTreeMap<Instant, Vec<Packet>>,
}

impl Timed {
    fn new(delays: &[Duration], keys: &[u8]) -> Self {
        let members = delays.len();
        Self {
            group: Group::new((members, if members == 7 { 2 } else { 4 })),
            delays: delays.into(),
            keys: keys.into(),
            pending: 0,
            in_flight: BTreeMap::new(),
        }
    }

    /// Returns how many commands were executed in this time.
    fn run(&mut self, time: Duration) -> u32 {
        let (group, mut executed) = (&mut self.group, 0);
        let end = group.now.saturating_add(time);
        while group.now < end {
            for (_, outcome) in group.outcomes.drain(..) {
                self.pending -= 1;
                executed += u32::from(matches!(outcome, Outcome::Executed(_)));
            }
            if self.pending == 0 {
                for (me, key) in self.keys.iter().enumerate() {
                    group.write(me, *key);
                    self.pending += 1;
                }
            }
            for packet in group.network.drain(..) {
                let delay = self.delays[packet.from].max(self.delays[packet.to]);
                let arrival = group.now.saturating_add(delay);
                self.in_flight.entry(arrival).or_default().push(packet);
            }
            let up = group.up();
            let timers = up.iter().map(|me| group.hosts[*me].machine.poll_timeout());
            let arrival = self.in_flight.keys().next().copied();
            group.now = timers.flatten().chain(arrival).fold(end, Instant::min);
            for packet in self.in_flight.remove(&group.now).unwrap_or_default() {
                group.deliver(&packet);
            }
            for me in up {
                if group.hosts[me].machine.poll_timeout() <= Some(group.now) {
                    group.hosts[me].machine.handle_timeout(group.now);
                    group.serve(me);
                }
            }
        }
        executed
    }

    fn count(&self, counter: fn(Counters) -> u32) -> u32 {
        let hosts = self.group.hosts.iter();
        hosts.map(|host| counter(host.machine.counters())).sum()
    }
}

/// Two neighbours write one register, and `impair` is applied to the third member.
fn assert_costs_little_more_than_a_dead_member(impair: fn(&mut Timed)) {
    let kill: fn(&mut Timed) = |timed| timed.group.hosts[2].is_down = true;
    let [dead, impaired] = [kill, impair].map(|change| {
        let mut timed = Timed::new(&[NEAR; 3], &[0, 0]);
        change(&mut timed);
        // By then a dead member is known to be silent.
        timed.run(timeouts(3));
        timed.run(timeouts(5))
    });
    assert!(dead >= 200, "{dead}");
    assert!(4 * impaired >= 3 * dead, "{impaired} against {dead}");
}

#[test]
fn a_conflict_does_not_wait_for_a_distant_member() {
    assert_costs_little_more_than_a_dead_member(|timed| {
        timed.delays[2] = TIMEOUT.saturating_div(4);
    });
}

#[test]
fn a_conflict_does_not_wait_for_a_member_whose_disk_hangs() {
    assert_costs_little_more_than_a_dead_member(|timed| timed.group.hosts[2].is_disk_slow = true);
}

#[test]
fn a_reply_soon_after_the_majority_still_saves_the_fast_path() {
    // The fast quorum of seven needs one of the three farther members.
    let delays = [10, 10, 10, 10, 14, 14, 14].map(Duration::from_millis);
    let mut timed = Timed::new(&delays, &[0]);
    assert!(timed.run(timeouts(5)) >= 17);
    assert_eq!(timed.count(|it| it.slow_commits), 0);
}

/// Member 0 proposes at `sent`, long after its last input, and member 1 disagrees 10 ms later.
fn waiting_for_the_fast_quorum(sent: Instant) -> (Group, Instance) {
    let mut group = Group::new((3, 4));
    group.write(1, 0);
    group.now = sent;
    let x = group.write(0, 0);
    group.now = sent.saturating_add(Duration::from_millis(10));
    group.ask(0, x, &[1]);
    (group, x)
}

#[test]
fn the_wait_for_a_fast_quorum_is_half_the_round_trip_and_is_not_hashed() {
    let [early, late] = [0, 50_000].map(|sent| {
        let (group, _) = waiting_for_the_fast_quorum(Instant::from_micros(sent));
        let node = &group.hosts[0].machine;
        let deadline = Instant::from_micros(sent + 15_001);
        assert_eq!(node.poll_timeout(), Some(deadline));
        node.fingerprint()
    });
    assert_eq!(early, late);
}

#[test]
fn the_wait_for_a_fast_quorum_ends_after_a_corrected_clock() {
    let (mut group, x) = waiting_for_the_fast_quorum(Instant::from_micros(86_400_000_000));
    group.now = Instant::ZERO;
    // Two readings correct the clock, and two timeouts end the wait.
    (0..4).for_each(|_| group.tick(&[0]));
    group.ask(0, x, &[1]);
    assert_eq!(group.hosts[0].machine.counters().slow_commits, 1);
}

#[slow]
#[test]
fn round_trips_of_many_timeouts_slow_the_group_but_do_not_stop_it() {
    for round_trip in [6, 20] {
        // Without conflicts, with conflicts, and with members that have no client.
        for (keys, trips) in [(&[0, 1, 2][..], 1), (&[0, 0, 0], 3), (&[0, 0], 3)] {
            let mut timed = Timed::new(&[timeouts(round_trip / 2); 3], keys);
            timed.run(timeouts(15 * round_trip));
            let recoveries = timed.count(|it| it.recoveries);
            let executed = timed.run(timeouts(10 * trips * round_trip));
            let case = format!("{round_trip} timeouts, keys {keys:?}: {executed} commands");
            assert!(executed as usize >= 9 * keys.len(), "{case}");
            assert_eq!(timed.count(|it| it.recoveries), recoveries, "{case}");
        }
    }
}

/// A group that has adapted to round trips of twenty timeouts.
fn backed_off() -> Timed {
    let mut timed = Timed::new(&[timeouts(10); 3], &[0, 1, 2]);
    timed.run(timeouts(200));
    timed
}

/// Member 0 fails while it proposes. Member 1 must recover its instance without a backoff.
fn assert_takes_over_promptly(mut timed: Timed, fail: fn(&mut Group)) {
    timed.keys.clear();
    timed.run(timeouts(2));
    let group = &mut timed.group;
    let x = group.write(0, 0);
    group.tell(0, x, &[1]);
    fail(group);
    group.network.clear();
    for _ in 0..4 {
        group.tick(&group.up());
        group.flush();
    }
    assert!(group.hosts[1].machine.decision(x).is_some());
}

#[test]
fn the_backoff_ends_when_round_trips_are_quick_again() {
    let mut timed = backed_off();
    timed.delays.fill(TIMEOUT.saturating_div(4));
    timed.run(timeouts(30));
    assert_takes_over_promptly(timed, |group| group.hosts[0].is_disk_slow = true);
}

#[test]
fn the_backoff_ends_on_a_member_without_clients() {
    let mut timed = backed_off();
    timed.keys.truncate(1);
    timed.delays.fill(TIMEOUT.saturating_div(4));
    timed.run(timeouts(160));
    assert_takes_over_promptly(timed, |group| group.hosts[0].is_disk_slow = true);
}

#[test]
fn a_group_that_has_been_idle_takes_over_from_a_dead_member_without_a_backoff() {
    let mut timed = backed_off();
    timed.keys.clear();
    timed.delays.fill(NEAR);
    timed.run(timeouts(160));
    assert_takes_over_promptly(timed, |group| group.hosts[0].is_down = true);
}

#[test]
fn a_group_that_stays_slow_keeps_its_backoff_while_it_is_idle() {
    let mut timed = backed_off();
    timed.keys.clear();
    timed.run(timeouts(1_000));
    let recoveries = timed.count(|it| it.recoveries);
    timed.keys.push(0);
    assert!(timed.run(timeouts(200)) >= 9);
    assert_eq!(timed.count(|it| it.recoveries), recoveries);
}

#[test]
fn a_member_that_is_cut_off_does_not_back_off() {
    let mut group = Group::new((3, 4));
    group.write(0, 0);
    (0..300).for_each(|_| group.tick(&[0]));
    // The ballot alone spaces the recoveries by up to 24 timeouts.
    assert!(group.hosts[0].machine.counters().recoveries >= 300 / 24);
}
